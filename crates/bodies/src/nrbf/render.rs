//! Writes the objects as JSON.

use super::class::Class;
use super::collection::{self, Contents, Correction, EntryForm};
use super::graph::{ObjectGraph, Value, Values, integer};
use super::items::{Entries, Entry, Items, too_few_items};
use super::record::Array;
use super::references::{Kind, Occurrence, References};
use super::scalar::Scalar;
use crate::decode_error::{BodyDecodeError, malformed, unsupported};
use crate::json::JsonWriter;
use crate::{JsonShape, limits};

/// The member of the root that lists the pieces of long chains.
const MOVED_OBJECTS: &str = "$objects";

pub(super) fn json(graph: &ObjectGraph, shape: JsonShape) -> Result<Vec<u8>, BodyDecodeError> {
    let mut renderer = JsonRenderer {
        graph,
        shape,
        json: JsonWriter::new(limits::result_size(graph.body_size())),
        references: References::new(graph.objects(), shape),
    };
    if let Err(error) = renderer.directly() {
        let has_cycle = shape == JsonShape::Stable && renderer.references.has_repeat();
        if !has_cycle && renderer.json.depth() < limits::DEPTH {
            return Err(error);
        }
        renderer.survey()?;
        renderer.as_surveyed()?;
    }
    Ok(renderer.json.into_text())
}

struct JsonRenderer<'g, 'a> {
    graph: &'g ObjectGraph<'a>,
    shape: JsonShape,
    json: JsonWriter,
    references: References,
}

/// The passes, which [`super::references`] explains.
impl JsonRenderer<'_, '_> {
    fn directly(&mut self) -> Result<(), BodyDecodeError> {
        self.value(self.graph.root()?)?;
        // Only after one pass is it known which objects need an `$id` at their first occurrence. Most bodies have none.
        if self.references.has_repeat() {
            self.restart();
            self.value(self.graph.root()?)?;
        }
        Ok(())
    }

    /// Visits every object. The JSON is discarded, but its size limit bounds the time and memory.
    fn survey(&mut self) -> Result<(), BodyDecodeError> {
        self.references.start_survey();
        self.restart();
        self.value(self.graph.root()?)?;
        while let Some((object, _)) = self.references.dequeue() {
            self.instance(object, None)?;
        }
        self.references.finish_survey();
        Ok(())
    }

    fn as_surveyed(&mut self) -> Result<(), BodyDecodeError> {
        self.restart();
        let root = self.graph.root()?;
        self.value(root)?;
        if !self.references.has_queued() {
            return Ok(());
        }
        let has_room = |class: &Class| {
            !class.is_plain_collection() && class.members.iter().all(|member| member.name != MOVED_OBJECTS)
        };
        if matches!(root, Value::Object(root) if self.graph.class(root).is_some_and(has_room)) {
            self.json.reopen();
        } else {
            self.restart();
            self.json.open('{')?;
            self.json.key(&["$root"])?;
            self.value(root)?;
        }
        self.json.key(&[MOVED_OBJECTS])?;
        self.json.open('[')?;
        while let Some((object, id)) = self.references.dequeue() {
            self.instance(object, Some(id))?;
        }
        self.json.close(']')?;
        self.json.close('}')
    }

    fn restart(&mut self) {
        self.json.clear();
        self.references.restart();
        self.graph.reset_budget();
    }
}

impl<'g, 'a> JsonRenderer<'g, 'a> {
    fn value(&mut self, value: Value<'a>) -> Result<(), BodyDecodeError> {
        match value {
            Value::Null => self.json.raw("null"),
            Value::Text(text) => self.json.string(text),
            Value::Primitive(primitive, bytes) => Scalar::primitive(primitive, bytes)?.write(&mut self.json),
            Value::Object(object) => match Scalar::of(self.graph, value)? {
                Some(scalar) => scalar.write(&mut self.json),
                None => self.object(object),
            },
        }
    }

    fn object(&mut self, object: usize) -> Result<(), BodyDecodeError> {
        let class = self.graph.class(object);
        let kind = if class.is_none_or(Class::is_plain_collection) { Kind::Collection } else { Kind::Instance };
        let id = match self.references.enter(object, kind, self.json.depth())? {
            Occurrence::Write(id) => id,
            Occurrence::Refer(id) => {
                self.json.open('{')?;
                self.json.key(&["$ref"])?;
                self.json.number(id)?;
                return self.json.close('}');
            }
        };
        match (class, kind) {
            (None, _) => self.array(object, id)?,
            (_, Kind::Instance) => self.instance(object, id)?,
            (_, Kind::Collection) => match collection::contents(self.graph, object, self.shape)? {
                Some(contents) => self.contents(contents, id)?,
                None => self.members(object, id)?,
            },
        }
        self.references.leave(object);
        Ok(())
    }

    fn instance(&mut self, object: usize, id: Option<u32>) -> Result<(), BodyDecodeError> {
        let outer = self.references.replace_owner(object as u32);
        self.members(object, id)?;
        self.references.replace_owner(outer);
        Ok(())
    }

    /// Writes an object's type, then its members by name.
    fn members(&mut self, object: usize, id: Option<u32>) -> Result<(), BodyDecodeError> {
        let Some(class) = self.graph.class(object) else { return Ok(()) };
        self.open_object(id)?;
        self.json.key(&["$type"])?;
        self.json.string(&class.name)?;
        if class.collection.is_some() {
            self.collection_members(object, class)?;
        } else {
            let mut values = self.graph.members(object);
            for member in &class.members {
                self.json.key(&[&member.name])?;
                self.value(values.member(member)?)?;
            }
        }
        self.json.close('}')
    }

    /// Writes the members of a collection that is not plain. The literal shape has them all. The stable shape has those
    /// that a subclass adds, and the contents as `$values`.
    fn collection_members(&mut self, object: usize, class: &Class<'a>) -> Result<(), BodyDecodeError> {
        let contents = match self.shape {
            JsonShape::Literal => None,
            JsonShape::Stable => collection::contents(self.graph, object, self.shape)?,
        };
        let mut corrections = match (&contents, class.collection) {
            (None, Some(class)) => collection::without_spare_capacity(self.graph, object, class)?,
            _ => Vec::new(),
        };
        let mut values = self.graph.members(object);
        for (index, member) in class.members.iter().enumerate() {
            let value = values.member(member)?;
            if member.is_internal && contents.is_some() {
                continue;
            }
            self.json.key(&[&member.name])?;
            match corrections.iter().position(|(member, _)| *member == index) {
                Some(position) => self.correction(corrections.swap_remove(position).1)?,
                None => self.value(value)?,
            }
        }
        let Some(contents) = contents else { return Ok(()) };
        self.json.key(&["$values"])?;
        self.contents(contents, None)
    }

    fn correction(&mut self, correction: Correction<'g, 'a>) -> Result<(), BodyDecodeError> {
        match correction {
            Correction::Items(items) => self.contents(Contents::Items(items), None),
            Correction::Bytes(mut items) => {
                let mut bytes = Vec::new();
                while let Some(Value::Primitive(_, byte)) = items.next()? {
                    bytes.extend_from_slice(byte);
                }
                self.json.base64(&bytes)
            }
            Correction::Zero => self.json.raw("0"),
        }
    }

    fn open_object(&mut self, id: Option<u32>) -> Result<(), BodyDecodeError> {
        self.json.open('{')?;
        let Some(id) = id else { return Ok(()) };
        self.json.key(&["$id"])?;
        self.json.number(id)
    }

    /// Writes an array's brackets, within an object with `$id` and `$values` if it has an id.
    fn in_brackets(
        &mut self,
        id: Option<u32>,
        write: impl FnOnce(&mut Self) -> Result<(), BodyDecodeError>,
    ) -> Result<(), BodyDecodeError> {
        if id.is_some() {
            self.open_object(id)?;
            self.json.key(&["$values"])?;
        }
        self.json.open('[')?;
        write(self)?;
        self.json.close(']')?;
        if id.is_some() {
            self.json.close('}')?;
        }
        Ok(())
    }

    fn array(&mut self, object: usize, id: Option<u32>) -> Result<(), BodyDecodeError> {
        let Some((array, mut values)) = self.graph.array(object)? else {
            return malformed("an object in the .NET binary data is neither a class instance nor an array");
        };
        self.in_brackets(id, |renderer| renderer.dimension(&array, 0, &mut values))
    }

    /// Writes one dimension of an array as nested JSON arrays.
    fn dimension(
        &mut self,
        array: &Array,
        dimension: usize,
        values: &mut Values<'_, 'a>,
    ) -> Result<(), BodyDecodeError> {
        let innermost = dimension + 1 == array.lengths.len();
        for _ in 0..array.lengths[dimension] {
            if innermost {
                self.value(values.next()?)?;
            } else {
                self.json.open('[')?;
                self.dimension(array, dimension + 1, values)?;
                self.json.close(']')?;
            }
        }
        Ok(())
    }

    fn contents(&mut self, contents: Contents<'g, 'a>, id: Option<u32>) -> Result<(), BodyDecodeError> {
        match contents {
            Contents::Items(mut items) => self.in_brackets(id, |renderer| {
                while let Some(item) = items.next()? {
                    renderer.value(item)?;
                }
                Ok(())
            }),
            Contents::Bits(words, count) => self.in_brackets(id, |renderer| renderer.bits(words, count)),
            Contents::Entries(entries, EntryForm::Object) => {
                self.open_object(id)?;
                self.entries(entries, EntryForm::Object)?;
                self.json.close('}')
            }
            Contents::Entries(entries, form) => self.in_brackets(id, |renderer| renderer.entries(entries, form)),
        }
    }

    fn bits(&mut self, mut words: Items<'g, 'a>, count: u32) -> Result<(), BodyDecodeError> {
        for first in (0..count).step_by(32) {
            let Some(word) = integer(words.next()?) else { return too_few_items() };
            for bit in 0..(count - first).min(32) {
                Scalar::Boolean(word >> bit & 1 == 1).write(&mut self.json)?;
            }
        }
        Ok(())
    }

    fn entries(&mut self, mut entries: Entries<'g, 'a>, form: EntryForm) -> Result<(), BodyDecodeError> {
        let (mut has_null_key, mut has_empty_key) = (false, false);
        loop {
            let (key, value) = match entries.next(self.graph)? {
                Entry::Pair(key, value) => (key, value),
                Entry::Invalid => return malformed("a dictionary in the .NET binary data has an invalid entry"),
                Entry::End if has_null_key && has_empty_key => {
                    return unsupported("a collection in the .NET binary data has both a null key and an empty one");
                }
                Entry::End => return Ok(()),
            };
            match (form, key) {
                (EntryForm::Keys, _) => self.value(key)?,
                (EntryForm::Values, _) => self.value(value)?,
                (EntryForm::Pairs, _) => {
                    self.json.open('{')?;
                    self.json.key(&["key"])?;
                    self.value(key)?;
                    self.json.key(&["value"])?;
                    self.value(value)?;
                    self.json.close('}')?;
                }
                (EntryForm::Object, Value::Text(name)) => {
                    has_empty_key |= name.is_empty();
                    self.json.key(&[name])?;
                    self.value(value)?;
                }
                // Only a `NameValueCollection` allows this.
                (EntryForm::Object, Value::Null) => {
                    has_null_key = true;
                    self.json.key(&[""])?;
                    self.value(value)?;
                }
                (EntryForm::Object, _) => {
                    return malformed("a dictionary in the .NET binary data has a key of the wrong type");
                }
            }
        }
    }
}
