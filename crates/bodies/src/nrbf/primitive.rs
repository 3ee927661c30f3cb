use crate::cursor::Cursor;
use crate::decode_error::{BodyDecodeError, malformed};

/// A .NET primitive type, whose values have no record of their own (MS-NRBF 2.1.2.3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Primitive {
    Boolean,
    Byte,
    Char,
    Decimal,
    Double,
    Int16,
    Int32,
    Int64,
    SByte,
    Single,
    TimeSpan,
    DateTime,
    UInt16,
    UInt32,
    UInt64,
}

impl Primitive {
    pub(super) fn read(cursor: &mut Cursor) -> Result<Self, BodyDecodeError> {
        Ok(match cursor.byte()? {
            1 => Self::Boolean,
            2 => Self::Byte,
            3 => Self::Char,
            5 => Self::Decimal,
            6 => Self::Double,
            7 => Self::Int16,
            8 => Self::Int32,
            9 => Self::Int64,
            10 => Self::SByte,
            11 => Self::Single,
            12 => Self::TimeSpan,
            13 => Self::DateTime,
            14 => Self::UInt16,
            15 => Self::UInt32,
            16 => Self::UInt64,
            number => return malformed(format!("the .NET binary data has the unknown primitive type {number}")),
        })
    }

    /// Returns the size of a value in bytes; `None` for variable-length types.
    pub(super) fn width(self) -> Option<usize> {
        match self {
            Self::Boolean | Self::Byte | Self::SByte => Some(1),
            Self::Int16 | Self::UInt16 => Some(2),
            Self::Int32 | Self::UInt32 | Self::Single => Some(4),
            Self::Int64 | Self::UInt64 | Self::Double | Self::TimeSpan | Self::DateTime => Some(8),
            Self::Char | Self::Decimal => None,
        }
    }

    /// Returns whether a character has four UTF-8 bytes, which .NET counts as two characters.
    pub(super) fn is_surrogate_pair(self, bytes: &[u8]) -> bool {
        self == Self::Char && bytes.len() == 4
    }

    /// Reads the bytes of the value at the cursor.
    pub(super) fn take<'a>(self, cursor: &mut Cursor<'a>) -> Result<&'a [u8], BodyDecodeError> {
        match (self, self.width()) {
            (_, Some(width)) => cursor.take(width),
            (Self::Decimal, _) => cursor.text_bytes(),
            _ => {
                let length = match cursor.peek() {
                    Some(0xc0..=0xdf) => 2,
                    Some(0xe0..=0xef) => 3,
                    Some(0xf0..) => 4,
                    _ => 1,
                };
                cursor.take(length)
            }
        }
    }
}

/// Decodes a little-endian number of up to eight bytes.
pub(super) fn unsigned(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

pub(super) fn signed(bytes: &[u8]) -> i64 {
    let unused = 64 - 8 * bytes.len().clamp(1, 8);
    (unsigned(bytes) << unused).cast_signed() >> unused
}
