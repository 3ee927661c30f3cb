//! Scans AMQP-encoded values without trusting their lengths (AMQP 1.0, 1.2).

use crate::{MAX_DEPTH, MAX_VALUES};

/// Format codes (1.6).
#[expect(missing_docs, reason = "the names are those of the specification")]
pub mod code {
    pub const DESCRIBED: u8 = 0x00;
    pub const NULL: u8 = 0x40;
    pub const TRUE: u8 = 0x41;
    pub const FALSE: u8 = 0x42;
    pub const UINT0: u8 = 0x43;
    pub const ULONG0: u8 = 0x44;
    pub const LIST0: u8 = 0x45;
    pub const UBYTE: u8 = 0x50;
    pub const BYTE: u8 = 0x51;
    pub const SMALL_UINT: u8 = 0x52;
    pub const SMALL_ULONG: u8 = 0x53;
    pub const SMALL_INT: u8 = 0x54;
    pub const SMALL_LONG: u8 = 0x55;
    pub const BOOLEAN: u8 = 0x56;
    pub const USHORT: u8 = 0x60;
    pub const SHORT: u8 = 0x61;
    pub const UINT: u8 = 0x70;
    pub const INT: u8 = 0x71;
    pub const FLOAT: u8 = 0x72;
    pub const CHAR: u8 = 0x73;
    pub const ULONG: u8 = 0x80;
    pub const LONG: u8 = 0x81;
    pub const DOUBLE: u8 = 0x82;
    pub const TIMESTAMP: u8 = 0x83;
    pub const DECIMAL64: u8 = 0x84;
    pub const UUID: u8 = 0x98;
    pub const BINARY8: u8 = 0xA0;
    pub const STRING8: u8 = 0xA1;
    pub const SYMBOL8: u8 = 0xA3;
    pub const BINARY32: u8 = 0xB0;
    pub const STRING32: u8 = 0xB1;
    pub const SYMBOL32: u8 = 0xB3;
    pub const LIST8: u8 = 0xC0;
    pub const MAP8: u8 = 0xC1;
    pub const LIST32: u8 = 0xD0;
    pub const MAP32: u8 = 0xD1;
    pub const ARRAY8: u8 = 0xE0;
    pub const ARRAY32: u8 = 0xF0;
    /// Set in the codes whose length and count take four bytes.
    pub const WIDE: u8 = 0x10;
}

/// The sections of a message, with their descriptors (3.2).
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the names are those of the specification")]
pub enum Section {
    Header = 0x70,
    DeliveryAnnotations,
    Annotations,
    Properties,
    ApplicationProperties,
    Data,
    Sequence,
    Value,
    Footer,
}

const SECTIONS: [(Section, &str); 9] = [
    (Section::Header, "amqp:header:list"),
    (Section::DeliveryAnnotations, "amqp:delivery-annotations:map"),
    (Section::Annotations, "amqp:message-annotations:map"),
    (Section::Properties, "amqp:properties:list"),
    (Section::ApplicationProperties, "amqp:application-properties:map"),
    (Section::Data, "amqp:data:binary"),
    (Section::Sequence, "amqp:amqp-sequence:list"),
    (Section::Value, "amqp:amqp-value:*"),
    (Section::Footer, "amqp:footer:map"),
];

const MAX_DESCRIPTORS: usize = 3;

/// One encoded AMQP value: its format code and data, without descriptors and length prefix.
#[derive(Clone, Copy)]
pub struct EncodedValue<'a> {
    /// One of [`code`].
    pub code: u8,
    /// The bytes after the length.
    pub data: &'a [u8],
}

impl<'a> EncodedValue<'a> {
    /// The value of a field that is left out.
    const NULL: Self = Self { code: code::NULL, data: &[] };

    /// Takes the next value from `input`.
    pub fn take(input: &mut &'a [u8]) -> Option<Self> {
        Self::take_as(constructor(input)?, input)
    }

    /// Takes the next section of a message from `input`.
    pub fn take_section(input: &mut &'a [u8]) -> Option<(Section, Self)> {
        *input = input.strip_prefix(&[code::DESCRIBED])?;
        let descriptor = Self::take(input)?;
        let (number, name) = (descriptor.unsigned(), descriptor.text());
        let (section, _) =
            SECTIONS.into_iter().find(|known| number == Some(known.0 as u64) || name == Some(known.1))?;
        Some((section, Self::take(input)?))
    }

    fn take_as(code: u8, input: &mut &'a [u8]) -> Option<Self> {
        let size = match code >> 4 {
            0..=3 => return None,
            4 => 0,
            fixed @ 5..=9 => 1 << (fixed - 5),
            _ => length(code, input)?,
        };
        Some(Self { code, data: input.split_off(..size)? })
    }

    /// Returns whether this is a list, a map or an array.
    pub const fn is_compound(self) -> bool {
        self.code >= code::LIST8 || self.code == code::LIST0
    }

    /// Returns the values of a list or array, or the alternating keys and values of a map.
    pub fn children(self) -> Option<Vec<Self>> {
        let is_array = match self.code {
            code::LIST0 | code::NULL => return Some(Vec::new()),
            code::LIST8 | code::LIST32 | code::MAP8 | code::MAP32 => false,
            code::ARRAY8 | code::ARRAY32 => true,
            _ => return None,
        };
        let mut rest = self.data;
        let count = length(self.code, &mut rest).filter(|count| *count <= self.data.len().min(2 * MAX_VALUES))?;
        let shared = if is_array && !rest.is_empty() { Some(constructor(&mut rest)?) } else { None };
        let mut children = Vec::with_capacity(count);
        for _ in 0..count {
            children.push(Self::take_as(shared.or_else(|| constructor(&mut rest))?, &mut rest)?);
        }
        let is_odd_map = matches!(self.code, code::MAP8 | code::MAP32) && count % 2 == 1;
        (rest.is_empty() && !is_odd_map).then_some(children)
    }

    /// Returns the first `N` fields of a list, with null for missing ones.
    pub fn fields<const N: usize>(self) -> Option<[Self; N]> {
        let fields = self.children()?;
        Some(std::array::from_fn(|index| fields.get(index).copied().unwrap_or(Self::NULL)))
    }

    /// Returns the map entries whose keys are strings or symbols.
    pub fn entries(self) -> Option<Vec<(&'a str, Self)>> {
        let children = self.children()?;
        Some(children.as_chunks().0.iter().filter_map(|[key, value]| Some((key.text()?, *value))).collect())
    }

    /// Returns whether all nested lengths are consistent and the depth is within the limit.
    pub fn is_sound(self, depth: usize) -> bool {
        let are_sound = |children: Vec<Self>| children.iter().all(|child| child.is_sound(depth + 1));
        !self.is_compound() || (depth < MAX_DEPTH && self.children().is_some_and(are_sound))
    }

    /// Returns a string or a symbol.
    pub fn text(self) -> Option<&'a str> {
        let is_text = matches!(self.code, code::STRING8 | code::STRING32 | code::SYMBOL8 | code::SYMBOL32);
        str::from_utf8(is_text.then_some(self.data)?).ok()
    }

    /// Returns an unsigned integer.
    pub fn unsigned(self) -> Option<u64> {
        use code::{SMALL_UINT, SMALL_ULONG, UBYTE, UINT, UINT0, ULONG, ULONG0, USHORT};
        matches!(self.code, UINT0 | ULONG0 | UBYTE | SMALL_UINT | SMALL_ULONG | USHORT | UINT | ULONG)
            .then(|| big_endian(self.data))
    }

    /// Returns a signed integer, or the milliseconds of a timestamp.
    pub fn signed(self) -> Option<i64> {
        use code::{BYTE, INT, LONG, SHORT, SMALL_INT, SMALL_LONG, TIMESTAMP};
        matches!(self.code, BYTE | SMALL_INT | SMALL_LONG | SHORT | INT | LONG | TIMESTAMP).then(|| {
            let unused = 64 - 8 * self.data.len();
            (big_endian(self.data) << unused).cast_signed() >> unused
        })
    }

    /// Returns whether this is the boolean true.
    pub fn is_true(self) -> bool {
        self.code == code::TRUE || (self.code == code::BOOLEAN && self.data != [0])
    }
}

/// Skips any descriptors and returns the format code.
fn constructor(input: &mut &[u8]) -> Option<u8> {
    for _ in 0..=MAX_DESCRIPTORS {
        match *input.split_off_first()? {
            code::DESCRIBED => {
                EncodedValue::take_as(*input.split_off_first()?, input).filter(|item| !item.is_compound())?
            }
            code => return Some(code),
        };
    }
    None
}

fn length(code: u8, input: &mut &[u8]) -> Option<usize> {
    let width = if code & code::WIDE == 0 { 1 } else { 4 };
    Some(big_endian(input.split_off(..width)?) as usize)
}

pub(super) fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}
