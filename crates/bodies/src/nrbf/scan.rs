//! The first pass: locates all objects and checks that the records are consistent.

use std::collections::HashMap;

use super::class::Class;
use super::primitive::Primitive;
use super::record::{self, ValueEncoding};
use crate::cursor::Cursor;
use crate::decode_error::{BodyDecodeError, excessive, malformed, unsupported};
use crate::{JsonShape, limits};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ObjectShape {
    Text,
    Array,
    /// A class instance, with the index of its class in the graph.
    Class(u32),
}

/// The id, byte range and shape of one serialized object.
#[derive(Debug)]
pub(super) struct ObjectLocation {
    pub(super) id: i32,
    /// The offset of the record for an array, or of the data after the header for other objects.
    pub(super) start: u32,
    pub(super) end: u32,
    pub(super) shape: ObjectShape,
}

/// Reads the records after the header. Returns the classes, and the objects in the order of their records.
pub(super) fn scan(cursor: Cursor, shape: JsonShape) -> Result<(Vec<Class>, Vec<ObjectLocation>), BodyDecodeError> {
    let mut scanner = RecordScanner {
        cursor,
        shape,
        classes: Vec::new(),
        by_id: HashMap::new(),
        locations: Vec::new(),
        open: Vec::new(),
        names: 0,
    };
    scanner.run()?;
    Ok((scanner.classes, scanner.locations))
}

struct RecordScanner<'a> {
    cursor: Cursor<'a>,
    shape: JsonShape,
    classes: Vec<Class<'a>>,
    /// Class indexes by the id of the object that defined the class, which is how later objects refer to it.
    by_id: HashMap<i32, u32>,
    locations: Vec<ObjectLocation>,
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
                self.locations[open.place].end = self.cursor.at as u32;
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
                self.locations.push(ObjectLocation { id, start, end: self.cursor.at as u32, shape: ObjectShape::Text });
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
                let class = record::class(record, &mut self.cursor, &mut self.names, self.shape)?;
                let number = self.classes.len() as u32;
                self.classes.push(class);
                self.by_id.insert(id, number);
                self.open_class(id, number)
            }
            record::ARRAY | record::PRIMITIVE_ARRAY | record::OBJECT_ARRAY | record::STRING_ARRAY => {
                let (id, array) = record::array(record, &mut self.cursor)?;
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
        self.open.push(OpenContainer { place: self.locations.len(), read: 0, size, kind });
        self.locations.push(ObjectLocation { id, start: start as u32, end: 0, shape });
        Ok(())
    }
}
