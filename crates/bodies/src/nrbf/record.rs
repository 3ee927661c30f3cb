//! The record types (MS-NRBF 2.1.2.1), and the headers of classes and arrays.

use super::class::{Class, Member};
use super::primitive::Primitive;
use crate::cursor::Cursor;
use crate::decode_error::{BodyDecodeError, excessive, malformed};
use crate::{JsonShape, limits};

pub(super) const HEADER: u8 = 0;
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

/// The encoding of the values of a member or an array.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ValueEncoding {
    Primitive(Primitive),
    /// Each value has its own record.
    Record,
}

/// The header of a serialized array: its dimensions and element type.
#[derive(Debug)]
pub(super) struct Array<'a> {
    pub(super) lengths: Vec<u32>,
    pub(super) kind: ValueEncoding,
    /// The name of the element type if it is a string or a system class; otherwise empty.
    pub(super) element: &'a [u8],
}

pub(super) const STRING_TYPE: &[u8] = b"System.String";

impl Array<'_> {
    /// Returns the number of elements. Saturates, because the declared lengths may have any product.
    pub(super) fn size(&self) -> u64 {
        self.lengths.iter().fold(1, |size, length| size.saturating_mul(u64::from(*length)))
    }

    /// Returns the length of an array with one dimension.
    pub(super) fn length(&self) -> Option<u32> {
        if let [length] = self.lengths[..] { Some(length) } else { None }
    }

    pub(super) fn has_bytes(&self) -> bool {
        self.kind == ValueEncoding::Primitive(Primitive::Byte)
    }
}

/// Reads a class definition after its object id (MS-NRBF 2.3.1).
pub(super) fn class<'a>(
    record: u8,
    cursor: &mut Cursor<'a>,
    names: &mut usize,
    shape: JsonShape,
) -> Result<Class<'a>, BodyDecodeError> {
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
        members.push(Member::new(cursor.text()?));
    }
    if matches!(record, SYSTEM_CLASS_AND_TYPES | CLASS_AND_TYPES) {
        let types = cursor.take(count)?;
        for (member, binary_type) in members.iter_mut().zip(types) {
            (member.kind, _) = value_type(*binary_type, cursor)?;
        }
    }
    if matches!(record, CLASS | CLASS_AND_TYPES) {
        cursor.int()?;
    }
    Class::new(name, members, shape)
}

/// Reads the additional information of a binary type (MS-NRBF 2.3.1.2). Returns the value encoding, and the name of
/// a string or a system class.
fn value_type<'a>(binary_type: u8, cursor: &mut Cursor<'a>) -> Result<(ValueEncoding, &'a [u8]), BodyDecodeError> {
    let mut name: &[u8] = &[];
    match binary_type {
        0 => return Ok((ValueEncoding::Primitive(Primitive::read(cursor)?), name)),
        1 => name = STRING_TYPE,
        // An object, and arrays of objects and strings.
        2 | 5 | 6 => {}
        3 => name = cursor.text_bytes()?,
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
    Ok((ValueEncoding::Record, name))
}

/// Reads an array header and returns the object id and the array's layout (MS-NRBF 2.4).
pub(super) fn array<'a>(record: u8, cursor: &mut Cursor<'a>) -> Result<(i32, Array<'a>), BodyDecodeError> {
    let id = cursor.int()?;
    if record != ARRAY {
        let lengths = vec![cursor.count()?];
        let kind = match record {
            PRIMITIVE_ARRAY => ValueEncoding::Primitive(Primitive::read(cursor)?),
            _ => ValueEncoding::Record,
        };
        let element = if record == STRING_ARRAY { STRING_TYPE } else { &[] };
        return Ok((id, Array { lengths, kind, element }));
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
    let (kind, element) = value_type(cursor.byte()?, cursor)?;
    Ok((id, Array { lengths, kind, element }))
}
