//! Random access to the serialized objects and their values.

use std::cell::Cell;

use super::class::{Class, Member};
use super::names::without_field_prefix;
use super::primitive::{Primitive, signed, unsigned};
use super::record::{self, Array, ValueEncoding};
use super::scan::{ObjectLocation, ObjectShape, scan};
use crate::cursor::Cursor;
use crate::decode_error::{BodyDecodeError, excessive, malformed, unsupported};
use crate::{JsonShape, limits};

/// An index of the objects in a `BinaryFormatter` body, by object id.
#[derive(Debug)]
pub(super) struct ObjectGraph<'a> {
    body: &'a [u8],
    classes: Vec<Class<'a>>,
    /// The objects, sorted by id.
    locations: Vec<ObjectLocation>,
    root: i32,
    /// The remaining work budget. Without it, shared objects could make a small body take unbounded time.
    work: Cell<usize>,
}

/// The value of a member or an array element.
#[derive(Clone, Copy, Debug)]
pub(super) enum Value<'a> {
    Null,
    Primitive(Primitive, &'a [u8]),
    Text(&'a str),
    /// An array or class instance, by its index in the graph.
    Object(usize),
}

/// Returns the value of an integer below 64 bits, of an `Int64`, or the ticks of a `TimeSpan`.
pub(super) fn integer(value: Option<Value>) -> Option<i64> {
    match value? {
        Value::Primitive(Primitive::Byte | Primitive::UInt32, bytes) => Some(unsigned(bytes).cast_signed()),
        Value::Primitive(Primitive::Int16 | Primitive::Int32 | Primitive::Int64 | Primitive::TimeSpan, bytes) => {
            Some(signed(bytes))
        }
        _ => None,
    }
}

/// Returns an integer that can be a length or an index.
pub(super) fn length(value: Option<Value>) -> Option<u32> {
    integer(value).and_then(|length| u32::try_from(length).ok())
}

impl<'a> ObjectGraph<'a> {
    pub(super) fn read(body: &'a [u8], shape: JsonShape) -> Result<Self, BodyDecodeError> {
        if u32::try_from(body.len()).is_err() {
            return excessive("the .NET binary data is larger than 4 GiB");
        }
        let mut cursor = Cursor { body, at: 0 };
        cursor.byte()?;
        let [root, _, major, minor] = [cursor.int()?, cursor.int()?, cursor.int()?, cursor.int()?];
        if (major, minor) != (1, 0) {
            return unsupported(format!("the .NET binary data has version {major}.{minor} instead of 1.0"));
        }
        let (classes, mut locations) = scan(cursor, shape)?;
        locations.sort_unstable_by_key(|place| place.id);
        if locations.is_sorted_by(|a, b| a.id < b.id) {
            let graph = Self { body, classes, locations, root, work: Cell::new(0) };
            graph.reset_budget();
            return Ok(graph);
        }
        malformed("two objects in the .NET binary data have the same id")
    }

    /// Resets the work budget for a new pass over the objects.
    pub(super) fn reset_budget(&self) {
        self.work.set(limits::result_size(self.body.len()));
    }

    /// Reads a string and charges the budget, because a long string is validated again for each reference to it.
    fn text(&self, cursor: &mut Cursor<'a>) -> Result<Value<'a>, BodyDecodeError> {
        let text = cursor.text()?;
        self.charge_budget(text.len() / 4)?;
        Ok(Value::Text(text))
    }

    pub(super) fn charge_budget(&self, steps: usize) -> Result<(), BodyDecodeError> {
        match self.work.get().checked_sub(steps) {
            Some(left) => {
                self.work.set(left);
                Ok(())
            }
            None => excessive("the .NET binary data has too many references to shared objects"),
        }
    }

    pub(super) fn body_size(&self) -> usize {
        self.body.len()
    }

    pub(super) fn objects(&self) -> usize {
        self.locations.len()
    }

    pub(super) fn root(&self) -> Result<Value<'a>, BodyDecodeError> {
        self.referenced(self.root)
    }

    fn find(&self, id: i32) -> Result<usize, BodyDecodeError> {
        self.locations
            .binary_search_by_key(&id, |place| place.id)
            .or_else(|_| malformed(format!("object {id} of the .NET binary data is missing")))
    }

    fn referenced(&self, id: i32) -> Result<Value<'a>, BodyDecodeError> {
        let object = self.find(id)?;
        if self.locations[object].shape != ObjectShape::Text {
            return Ok(Value::Object(object));
        }
        self.text(&mut self.cursor(object))
    }

    fn cursor(&self, object: usize) -> Cursor<'a> {
        Cursor { body: self.body, at: self.locations[object].start as usize }
    }

    pub(super) fn class(&self, object: usize) -> Option<&Class<'a>> {
        match self.locations[object].shape {
            ObjectShape::Class(class) => self.classes.get(class as usize),
            _ => None,
        }
    }

    /// Returns a reader for an object's member values, in declaration order.
    pub(super) fn members(&self, object: usize) -> Values<'_, 'a> {
        Values { graph: self, cursor: self.cursor(object), kind: ValueEncoding::Record, nulls: 0, is_in_pair: false }
    }

    /// Returns the values of the members with these names, which omit a leading `_` or `m_`.
    pub(super) fn pick<const N: usize>(
        &self,
        object: usize,
        names: [&str; N],
    ) -> Result<[Option<Value<'a>>; N], BodyDecodeError> {
        self.select(object, |_, member| names.iter().position(|name| *name == without_field_prefix(member.written)))
    }

    /// Returns the values of some members. `slot` maps a member and its index to its position in the result.
    pub(super) fn select<const N: usize>(
        &self,
        object: usize,
        slot: impl Fn(usize, &Member) -> Option<usize>,
    ) -> Result<[Option<Value<'a>>; N], BodyDecodeError> {
        let mut selected = [None; N];
        let Some(class) = self.class(object) else { return Ok(selected) };
        let mut values = self.members(object);
        for (index, member) in class.members.iter().enumerate() {
            let value = values.member(member)?;
            if let Some(slot) = slot(index, member) {
                selected[slot] = Some(value);
            }
        }
        Ok(selected)
    }

    /// Returns the header and the elements of a value that is an array.
    pub(super) fn as_array(
        &self,
        value: Option<Value<'a>>,
    ) -> Result<Option<(Array<'a>, Values<'_, 'a>)>, BodyDecodeError> {
        match value {
            Some(Value::Object(object)) => self.array(object),
            _ => Ok(None),
        }
    }

    pub(super) fn array(&self, object: usize) -> Result<Option<(Array<'a>, Values<'_, 'a>)>, BodyDecodeError> {
        if self.locations[object].shape != ObjectShape::Array {
            return Ok(None);
        }
        let mut cursor = self.cursor(object);
        let record = cursor.byte()?;
        let (_, array) = record::array(record, &mut cursor)?;
        let kind = array.kind;
        Ok(Some((array, Values { graph: self, cursor, kind, nulls: 0, is_in_pair: false })))
    }
}

/// A sequential reader of member or element values. The caller knows how many there are.
#[derive(Debug, Clone)]
pub(super) struct Values<'g, 'a> {
    graph: &'g ObjectGraph<'a>,
    cursor: Cursor<'a>,
    kind: ValueEncoding,
    nulls: u32,
    /// Whether the last character was a surrogate pair, which fills two array elements. The second is returned as
    /// empty.
    is_in_pair: bool,
}

impl<'a> Values<'_, 'a> {
    pub(super) fn member(&mut self, member: &Member<'a>) -> Result<Value<'a>, BodyDecodeError> {
        self.kind = member.kind;
        self.is_in_pair = false;
        self.next()
    }

    pub(super) fn next(&mut self) -> Result<Value<'a>, BodyDecodeError> {
        self.graph.charge_budget(1)?;
        if self.nulls > 0 {
            self.nulls -= 1;
            return Ok(Value::Null);
        }
        if let ValueEncoding::Primitive(primitive) = self.kind {
            let bytes = if self.is_in_pair { &[] } else { primitive.take(&mut self.cursor)? };
            self.is_in_pair = primitive.is_surrogate_pair(bytes);
            return Ok(Value::Primitive(primitive, bytes));
        }
        loop {
            return Ok(match self.cursor.byte()? {
                record::NULL => Value::Null,
                // The first pass has verified that no run is empty.
                record::NULLS_256 => {
                    self.nulls = u32::from(self.cursor.byte()?).saturating_sub(1);
                    Value::Null
                }
                record::NULLS => {
                    self.nulls = self.cursor.count()?.saturating_sub(1);
                    Value::Null
                }
                record::REFERENCE => self.graph.referenced(self.cursor.int()?)?,
                record::PRIMITIVE => {
                    let primitive = Primitive::read(&mut self.cursor)?;
                    Value::Primitive(primitive, primitive.take(&mut self.cursor)?)
                }
                record::STRING => {
                    self.cursor.int()?;
                    self.graph.text(&mut self.cursor)?
                }
                record::LIBRARY => {
                    self.cursor.int()?;
                    self.cursor.text_bytes()?;
                    self.graph.charge_budget(1)?;
                    continue;
                }
                // An inline class or array record. All their headers begin with the object id.
                _ => {
                    let object = self.graph.find(self.cursor.int()?)?;
                    self.cursor.at = self.graph.locations[object].end as usize;
                    Value::Object(object)
                }
            });
        }
    }

    /// Skips `count` values.
    pub(super) fn skip(&mut self, mut count: u32) -> Result<(), BodyDecodeError> {
        if let ValueEncoding::Primitive(primitive) = self.kind
            && let Some(width) = primitive.width()
        {
            self.cursor.take(width.saturating_mul(count as usize))?;
            return Ok(());
        }
        while count > 0 {
            let nulls = self.nulls.min(count);
            self.nulls -= nulls;
            count -= nulls;
            if count > 0 {
                self.next()?;
                count -= 1;
            }
        }
        Ok(())
    }

    /// Returns the contents of an array with one-byte elements.
    pub(super) fn bytes(mut self, count: u32) -> Result<&'a [u8], BodyDecodeError> {
        self.cursor.take(count as usize)
    }

    /// Returns the offset of the next value, for reading it later; `None` within a run of nulls.
    pub(super) fn mark(&self) -> Option<u32> {
        (self.nulls == 0).then_some(self.cursor.at as u32)
    }

    pub(super) fn at(&self, mark: Option<u32>) -> Result<Value<'a>, BodyDecodeError> {
        let Some(mark) = mark else { return Ok(Value::Null) };
        Self { cursor: Cursor { body: self.cursor.body, at: mark as usize }, nulls: 0, ..self.clone() }.next()
    }
}
