use std::borrow::Cow;
use std::cell::Cell;
use std::collections::{HashMap, HashSet};

use super::known::KnownClass;
use super::primitive::Primitive;
use crate::cursor::Cursor;
use crate::decode_error::{BodyDecodeError, excessive, malformed, unsupported};
use crate::limits;

/// The record types (MS-NRBF 2.1.2.1).
mod record {
    pub(super) const CLASS_WITH_ID: u8 = 1;
    pub(super) const SYSTEM_CLASS: u8 = 2;
    pub(super) const CLASS: u8 = 3;
    pub(super) const SYSTEM_CLASS_AND_TYPES: u8 = 4;
    pub(super) const CLASS_AND_TYPES: u8 = 5;
    pub(super) const STRING: u8 = 6;
    pub(super) const ARRAY: u8 = 7;
    pub(super) const PRIMITIVE: u8 = 8;
    pub(super) const REFERENCE: u8 = 9;
    pub(super) const NULL: u8 = 10;
    pub(super) const END: u8 = 11;
    pub(super) const LIBRARY: u8 = 12;
    pub(super) const NULLS_256: u8 = 13;
    pub(super) const NULLS: u8 = 14;
    pub(super) const PRIMITIVE_ARRAY: u8 = 15;
    pub(super) const OBJECT_ARRAY: u8 = 16;
    pub(super) const STRING_ARRAY: u8 = 17;
    pub(super) const METHOD_CALL: u8 = 21;
    pub(super) const METHOD_RETURN: u8 = 22;
}

/// The encoding of the values of a member or an array.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ValueEncoding {
    Primitive(Primitive),
    /// Each value has its own record.
    Record,
}

#[derive(Debug)]
pub(super) struct Member<'a> {
    /// The name as serialized, such as `Base+<Name>k__BackingField`.
    pub(super) written: &'a str,
    /// Whether another member of the class has the same short name.
    pub(super) ambiguous: bool,
    kind: ValueEncoding,
}

impl<'a> Member<'a> {
    /// Returns the base class prefix (empty unless the name is ambiguous) and the member's name in the source code.
    pub(super) fn name(&self) -> (&'a str, &'a str) {
        let (base, name) = split_base(self.written);
        (if self.ambiguous { base } else { "" }, property(name))
    }
}

/// Splits `Base+Member` after the plus sign.
fn split_base(written: &str) -> (&str, &str) {
    match written.rfind('+') {
        Some(plus) if plus + 1 < written.len() => written.split_at(plus + 1),
        _ => ("", written),
    }
}

/// Returns the property name for the compiler-generated backing field of an auto-property, and other names unchanged.
fn property(name: &str) -> &str {
    name.strip_prefix('<').and_then(|name| name.strip_suffix(">k__BackingField")).unwrap_or(name)
}

#[derive(Debug)]
pub(super) struct Class<'a> {
    /// The name as `Type.ToString()` prints it, without assemblies.
    pub(super) name: Cow<'a, str>,
    pub(super) members: Box<[Member<'a>]>,
    pub(super) role: KnownClass,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ObjectShape {
    Text,
    Array,
    /// A class instance, with the index of its class in the graph.
    Class(u32),
}

/// The id, byte range and shape of one serialized object.
#[derive(Debug)]
struct ObjectLocation {
    id: i32,
    /// The offset of the record for an array, or of the data after the header for other objects.
    start: u32,
    end: u32,
    shape: ObjectShape,
}

/// The header of a serialized array: its dimensions and element encoding.
#[derive(Debug)]
pub(super) struct Array {
    pub(super) lengths: Vec<u32>,
    pub(super) kind: ValueEncoding,
}

impl Array {
    /// Returns the number of elements. Saturates, because the declared lengths may have any product.
    pub(super) fn size(&self) -> u64 {
        self.lengths.iter().fold(1, |size, length| size.saturating_mul(u64::from(*length)))
    }
}

/// An index of the objects in a `BinaryFormatter` body, by object id.
#[derive(Debug)]
pub(super) struct ObjectGraph<'a> {
    body: &'a [u8],
    classes: Vec<Class<'a>>,
    /// The objects, sorted by id.
    places: Vec<ObjectLocation>,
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

impl<'a> ObjectGraph<'a> {
    pub(super) fn read(body: &'a [u8]) -> Result<Self, BodyDecodeError> {
        if u32::try_from(body.len()).is_err() {
            return excessive("the .NET binary data is larger than 4 GiB");
        }
        let mut cursor = Cursor { body, at: 0 };
        cursor.byte()?;
        let [root, _, major, minor] = [cursor.int()?, cursor.int()?, cursor.int()?, cursor.int()?];
        if (major, minor) != (1, 0) {
            return unsupported(format!("the .NET binary data has version {major}.{minor} instead of 1.0"));
        }
        let mut scan = RecordScanner {
            cursor,
            classes: Vec::new(),
            by_id: HashMap::new(),
            places: Vec::new(),
            open: Vec::new(),
            names: 0,
        };
        scan.run()?;
        let RecordScanner { classes, mut places, .. } = scan;
        places.sort_unstable_by_key(|place| place.id);
        if places.is_sorted_by(|a, b| a.id < b.id) {
            let graph = Self { body, classes, places, root, work: Cell::new(0) };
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
        self.places.len()
    }

    pub(super) fn root(&self) -> Result<Value<'a>, BodyDecodeError> {
        self.referenced(self.root)
    }

    fn find(&self, id: i32) -> Result<usize, BodyDecodeError> {
        self.places
            .binary_search_by_key(&id, |place| place.id)
            .or_else(|_| malformed(format!("object {id} of the .NET binary data is missing")))
    }

    fn referenced(&self, id: i32) -> Result<Value<'a>, BodyDecodeError> {
        let object = self.find(id)?;
        if self.places[object].shape != ObjectShape::Text {
            return Ok(Value::Object(object));
        }
        self.text(&mut self.cursor(object))
    }

    fn cursor(&self, object: usize) -> Cursor<'a> {
        Cursor { body: self.body, at: self.places[object].start as usize }
    }

    pub(super) fn class(&self, object: usize) -> Option<&Class<'a>> {
        match self.places[object].shape {
            ObjectShape::Class(class) => self.classes.get(class as usize),
            _ => None,
        }
    }

    /// Returns a reader for an object's member values, in declaration order.
    pub(super) fn members(&self, object: usize) -> Values<'_, 'a> {
        Values { graph: self, cursor: self.cursor(object), kind: ValueEncoding::Record, nulls: 0, is_in_pair: false }
    }

    pub(super) fn array(&self, object: usize) -> Result<Option<(Array, Values<'_, 'a>)>, BodyDecodeError> {
        if self.places[object].shape != ObjectShape::Array {
            return Ok(None);
        }
        let mut cursor = self.cursor(object);
        let record = cursor.byte()?;
        let (_, array) = array(record, &mut cursor)?;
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
                    self.cursor.at = self.graph.places[object].end as usize;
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

/// The first pass: locates all objects and checks that the records are consistent.
struct RecordScanner<'a> {
    cursor: Cursor<'a>,
    classes: Vec<Class<'a>>,
    /// Class indexes by the id of the object that defined the class, which is how later objects refer to it.
    by_id: HashMap<i32, u32>,
    places: Vec<ObjectLocation>,
    /// The stack of classes and arrays whose values are being read.
    open: Vec<OpenContainer>,
    /// The number of classes and members declared so far.
    names: usize,
}

struct OpenContainer {
    place: usize,
    read: u64,
    size: u64,
    kind: ContainerKind,
}

#[derive(Clone, Copy)]
enum ContainerKind {
    Class(u32),
    Array(ValueEncoding),
}

impl RecordScanner<'_> {
    fn run(&mut self) -> Result<(), BodyDecodeError> {
        loop {
            let Some(open) = self.open.last_mut() else {
                if self.top_level()? {
                    continue;
                }
                return Ok(());
            };
            if open.read == open.size {
                self.places[open.place].end = self.cursor.at as u32;
                self.open.pop();
                continue;
            }
            let kind = match open.kind {
                ContainerKind::Class(class) => self.classes[class as usize].members[open.read as usize].kind,
                ContainerKind::Array(kind) => kind,
            };
            match (kind, open.kind) {
                (ValueEncoding::Record, _) => self.value()?,
                (ValueEncoding::Primitive(primitive), ContainerKind::Array(_)) if primitive.width().is_some() => {
                    let size = usize::try_from(open.size).unwrap_or(usize::MAX);
                    self.cursor.take(size.saturating_mul(primitive.width().unwrap_or(1)))?;
                    open.read = open.size;
                }
                (ValueEncoding::Primitive(primitive), ContainerKind::Array(_)) => {
                    let bytes = primitive.take(&mut self.cursor)?;
                    self.count(1 + u32::from(primitive.is_surrogate_pair(bytes)))?;
                }
                (ValueEncoding::Primitive(primitive), ContainerKind::Class(_)) => {
                    primitive.take(&mut self.cursor)?;
                    open.read += 1;
                }
            }
        }
    }

    /// Reads one top-level record. Returns `false` at the end of the message.
    fn top_level(&mut self) -> Result<bool, BodyDecodeError> {
        match self.cursor.byte()? {
            record::END => return Ok(false),
            record::LIBRARY => self.library()?,
            record::METHOD_CALL | record::METHOD_RETURN => {
                return unsupported("the .NET binary data is a .NET Remoting call, not an object");
            }
            record => self.object(record)?,
        }
        Ok(true)
    }

    fn library(&mut self) -> Result<(), BodyDecodeError> {
        self.cursor.int()?;
        self.cursor.text_bytes()?;
        Ok(())
    }

    /// Reads a value that has its own record, within the current class or array.
    fn value(&mut self) -> Result<(), BodyDecodeError> {
        let count = match self.cursor.byte()? {
            record::LIBRARY => return self.library(),
            record::NULL => 1,
            record::NULLS_256 => u32::from(self.cursor.byte()?),
            record::NULLS => self.cursor.count()?,
            record::REFERENCE => {
                self.cursor.int()?;
                1
            }
            record::PRIMITIVE => {
                Primitive::read(&mut self.cursor)?.take(&mut self.cursor)?;
                1
            }
            record => {
                self.count(1)?;
                return self.object(record);
            }
        };
        self.count(count)
    }

    fn count(&mut self, values: u32) -> Result<(), BodyDecodeError> {
        let Some(open) = self.open.last_mut() else { return Ok(()) };
        open.read += u64::from(values);
        if values == 0 || open.read > open.size {
            return malformed("an array in the .NET binary data has more or fewer values than it declares");
        }
        Ok(())
    }

    fn object(&mut self, record: u8) -> Result<(), BodyDecodeError> {
        let start = self.cursor.at - 1;
        match record {
            record::STRING => {
                let id = self.cursor.int()?;
                let start = self.cursor.at as u32;
                self.cursor.text_bytes()?;
                self.places.push(ObjectLocation { id, start, end: self.cursor.at as u32, shape: ObjectShape::Text });
                Ok(())
            }
            record::CLASS_WITH_ID => {
                let (id, like) = (self.cursor.int()?, self.cursor.int()?);
                match self.by_id.get(&like) {
                    Some(class) => self.open_class(id, *class),
                    None => malformed("an object in the .NET binary data refers to an undefined class"),
                }
            }
            record::SYSTEM_CLASS | record::CLASS | record::SYSTEM_CLASS_AND_TYPES | record::CLASS_AND_TYPES => {
                let id = self.cursor.int()?;
                let class = class(record, &mut self.cursor, &mut self.names)?;
                let number = self.classes.len() as u32;
                self.classes.push(class);
                self.by_id.insert(id, number);
                self.open_class(id, number)
            }
            record::ARRAY | record::PRIMITIVE_ARRAY | record::OBJECT_ARRAY | record::STRING_ARRAY => {
                let (id, array) = array(record, &mut self.cursor)?;
                self.open(id, start, ObjectShape::Array, array.size(), ContainerKind::Array(array.kind))
            }
            record => malformed(format!("the .NET binary data has an unexpected record of type {record}")),
        }
    }

    fn open_class(&mut self, id: i32, class: u32) -> Result<(), BodyDecodeError> {
        let size = self.classes[class as usize].members.len() as u64;
        self.open(id, self.cursor.at, ObjectShape::Class(class), size, ContainerKind::Class(class))
    }

    fn open(
        &mut self,
        id: i32,
        start: usize,
        shape: ObjectShape,
        size: u64,
        kind: ContainerKind,
    ) -> Result<(), BodyDecodeError> {
        if self.open.len() == limits::DEPTH {
            return excessive(format!("objects in the .NET binary data are nested more than {} deep", limits::DEPTH));
        }
        self.open.push(OpenContainer { place: self.places.len(), read: 0, size, kind });
        self.places.push(ObjectLocation { id, start: start as u32, end: 0, shape });
        Ok(())
    }
}

/// Reads a class definition after its object id (MS-NRBF 2.3.1).
fn class<'a>(record: u8, cursor: &mut Cursor<'a>, names: &mut usize) -> Result<Class<'a>, BodyDecodeError> {
    let name = cursor.text()?;
    let count = cursor.count()? as usize;
    if count > cursor.body.len() - cursor.at {
        return malformed("a class in the .NET binary data declares more members than there are bytes");
    }
    *names += 1 + count;
    if *names > limits::NAMES {
        return excessive(format!("the .NET binary data declares more than {} classes and members", limits::NAMES));
    }
    let mut members = Vec::with_capacity(count);
    for _ in 0..count {
        members.push(Member { written: cursor.text()?, ambiguous: false, kind: ValueEncoding::Record });
    }
    if matches!(record, record::SYSTEM_CLASS_AND_TYPES | record::CLASS_AND_TYPES) {
        let types = cursor.take(count)?;
        for (member, binary_type) in members.iter_mut().zip(types) {
            member.kind = kind(*binary_type, cursor)?;
        }
    }
    if matches!(record, record::CLASS | record::CLASS_AND_TYPES) {
        cursor.int()?;
    }
    mark_ambiguous(&mut members)?;
    let role = KnownClass::of(name, &members);
    Ok(Class { name: type_name(name), members: members.into(), role })
}

/// Returns the value encoding for a binary type, and skips its additional type information (MS-NRBF 2.3.1.2).
fn kind(binary_type: u8, cursor: &mut Cursor) -> Result<ValueEncoding, BodyDecodeError> {
    match binary_type {
        0 => return Primitive::read(cursor).map(ValueEncoding::Primitive),
        // String, object, and arrays of them.
        1 | 2 | 5 | 6 => {}
        // A system class.
        3 => {
            cursor.text_bytes()?;
        }
        // Another class, with its library.
        4 => {
            cursor.text_bytes()?;
            cursor.int()?;
        }
        // An array of primitives.
        7 => {
            cursor.byte()?;
        }
        number => return malformed(format!("the .NET binary data has the unknown type code {number}")),
    }
    Ok(ValueEncoding::Record)
}

/// Marks members whose short names collide, and rejects names that are reserved in the JSON output.
fn mark_ambiguous(members: &mut [Member]) -> Result<(), BodyDecodeError> {
    let short = |member: &Member| property(split_base(member.written).1).to_owned();
    let mut names = HashSet::with_capacity(members.len());
    let mut twice = HashSet::new();
    for member in members.iter() {
        let name = property(split_base(member.written).1);
        if matches!(name, "$type" | "$id" | "$ref" | "$values") {
            return unsupported(format!("a member is named {name}, which is reserved in the JSON output"));
        }
        if !names.insert(name) {
            twice.insert(short(member));
        }
    }
    if twice.is_empty() {
        return Ok(());
    }
    for member in members.iter_mut() {
        member.ambiguous = twice.contains(&short(member));
    }
    let mut names = HashSet::with_capacity(members.len());
    if members.iter().all(|member| names.insert(member.name())) {
        return Ok(());
    }
    malformed("a class in the .NET binary data has two members with the same name")
}

/// Reads an array header and returns the object id and the array's layout (MS-NRBF 2.4).
fn array(record: u8, cursor: &mut Cursor) -> Result<(i32, Array), BodyDecodeError> {
    let id = cursor.int()?;
    if record != record::ARRAY {
        let lengths = vec![cursor.count()?];
        let kind = match record {
            record::PRIMITIVE_ARRAY => ValueEncoding::Primitive(Primitive::read(cursor)?),
            _ => ValueEncoding::Record,
        };
        return Ok((id, Array { lengths, kind }));
    }
    let (shape, rank) = (cursor.byte()?, cursor.count()?);
    // .NET arrays have at most 32 dimensions.
    if !(1..=32).contains(&rank) || shape > 5 {
        return malformed("an array in the .NET binary data has an invalid shape");
    }
    let lengths = (0..rank).map(|_| cursor.count()).collect::<Result<Vec<_>, _>>()?;
    // Shapes 3 and above have lower bounds, which JSON cannot express; skip them.
    if shape >= 3 {
        cursor.take(4 * rank as usize)?;
    }
    let binary_type = cursor.byte()?;
    Ok((id, Array { lengths, kind: kind(binary_type, cursor)? }))
}

/// Removes the assemblies from generic arguments: ``Box`1[[System.Int32, mscorlib, …]]`` becomes
/// ``Box`1[System.Int32]``.
fn type_name(written: &str) -> Cow<'_, str> {
    if !written.contains("[[") {
        return written.into();
    }
    let mut name = String::with_capacity(written.len());
    let mut rest = written;
    while let Some(place) = rest.find(['[', ',']) {
        let (before, found) = rest.split_at(place);
        name.push_str(before);
        rest = if let Some(arguments) = found.strip_prefix("[[") {
            name.push('[');
            arguments
        } else if found.starts_with(',') {
            // The assembly name extends to the end of the argument, which is followed by the next argument or the end
            // of the list.
            let end = found.find(']').map_or("", |end| &found[end + 1..]);
            match end.strip_prefix(",[") {
                Some(next) => {
                    name.push(',');
                    next
                }
                None => end,
            }
        } else {
            // An array's brackets.
            let (brackets, after) = found.split_at(found.find(']').map_or(found.len(), |end| end + 1));
            name.push_str(brackets);
            after
        };
    }
    name.push_str(rest);
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_are_named_without_assemblies() {
        let int = "[System.Int32, mscorlib, Version=4.0.0.0, Culture=neutral, PublicKeyToken=b77a5c561934e089]";
        let boxed = format!("[Shop.Box`1[{int}], Shop, Version=1.0.0.0]");
        for (written, name) in [
            ("Shop.Order".to_owned(), "Shop.Order"),
            (format!("Shop.Box`1[{int}]"), "Shop.Box`1[System.Int32]"),
            (format!("Shop.Pair`2[{int},{boxed}]"), "Shop.Pair`2[System.Int32,Shop.Box`1[System.Int32]]"),
            (format!("Shop.Pair`2[{boxed},{int}][]"), "Shop.Pair`2[Shop.Box`1[System.Int32],System.Int32][]"),
            ("Shop.Box`1[[System.Int32[,], mscorlib]]".to_owned(), "Shop.Box`1[System.Int32[,]]"),
            ("[[,".to_owned(), "["),
        ] {
            assert_eq!(type_name(&written), name, "{written}");
        }
    }
}
