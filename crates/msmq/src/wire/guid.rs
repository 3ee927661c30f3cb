use std::fmt;
use std::hash::{Hash, Hasher};
use std::str::FromStr;

use uuid::Uuid;

/// A globally unique identifier (MS-DTYP 2.3.4), as used for queue managers, public queues and connector types.
///
/// The first three parts are little-endian on the wire.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Guid(Uuid);

impl Guid {
    /// The null GUID: "this machine" in a `QueueManagerAddress`, "not known" in a `ServerGuid`.
    pub const NULL: Self = Self(Uuid::nil());

    /// Decodes the 16-byte wire form.
    pub const fn from_wire(bytes: [u8; 16]) -> Self {
        Self(Uuid::from_bytes_le(bytes))
    }

    /// Returns the 16-byte wire form.
    pub const fn to_wire(self) -> [u8; 16] {
        self.0.to_bytes_le()
    }

    /// Creates a version 4 GUID from 16 random bytes.
    pub fn from_random(bytes: [u8; 16]) -> Self {
        Self(uuid::Builder::from_random_bytes(bytes).into_uuid())
    }

    /// Creates a version 5 GUID, which is determined by `parent` and `name`.
    pub fn derived(parent: Self, name: &str) -> Self {
        Self(Uuid::new_v5(&parent.0, name.as_bytes()))
    }

    /// Returns whether this is the null GUID.
    pub const fn is_null(self) -> bool {
        self.0.is_nil()
    }

    /// A faster `to_string`.
    pub fn to_text(self) -> String {
        self.0.hyphenated().encode_lower(&mut Uuid::encode_buffer()).to_owned()
    }
}

/// One number is hashed faster than an array with its length.
impl Hash for Guid {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u128(self.0.as_u128());
    }
}

/// Lower case with hyphens, no braces: the form of message ids. Format names print `{:X}`, the upper case form.
impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::LowerHex::fmt(self.0.as_hyphenated(), f)
    }
}

impl fmt::UpperHex for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::UpperHex::fmt(self.0.as_hyphenated(), f)
    }
}

impl fmt::Debug for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The error for text that is not a GUID.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("\"{0}\" is not a GUID: 8-4-4-4-12 hexadecimal digits are expected")]
pub struct NotAGuid(String);

/// Accepts either case, with or without braces.
impl FromStr for Guid {
    type Err = NotAGuid;

    fn from_str(text: &str) -> Result<Self, NotAGuid> {
        let bare = text.strip_prefix('{').and_then(|t| t.strip_suffix('}')).unwrap_or(text);
        // `Uuid` also reads the 32-digit and URN forms, which MSMQ does not have.
        if bare.len() != 36 {
            return Err(NotAGuid(text.to_owned()));
        }
        Uuid::try_parse(bare).map(Self).map_err(|_| NotAGuid(text.to_owned()))
    }
}

/// A message identifier: the source queue manager and its message counter (MS-MQMQ 2.2.18.1.3).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessageId {
    /// The queue manager that originated the message.
    pub source: Guid,
    /// Unique among that queue manager's messages until it wraps.
    pub ordinal: u32,
}

impl MessageId {
    /// Size on the wire.
    pub const SIZE: usize = 16 /* QueueManagerGuid */ + 4 /* Ordinal */;

    /// Decodes the 20-byte wire form, as found in a correlation id.
    pub fn from_wire(bytes: [u8; Self::SIZE]) -> Self {
        let (guid, ordinal) = bytes.split_at(16);
        let mut source = [0; 16];
        source.copy_from_slice(guid);
        let mut number = [0; 4];
        number.copy_from_slice(ordinal);
        Self { source: Guid::from_wire(source), ordinal: u32::from_le_bytes(number) }
    }

    /// Returns the 20-byte wire form.
    pub fn to_wire(self) -> [u8; Self::SIZE] {
        let mut bytes = [0; Self::SIZE];
        bytes[..16].copy_from_slice(&self.source.to_wire());
        bytes[16..].copy_from_slice(&self.ordinal.to_le_bytes());
        bytes
    }

    /// A faster `to_string`, with one allocation.
    pub fn to_text(self) -> String {
        let mut text = String::with_capacity(36 /* GUID */ + 1 + 10 /* digits */);
        text.push_str(self.source.0.hyphenated().encode_lower(&mut Uuid::encode_buffer()));
        text.push('\\');
        let (mut digits, mut rest) = ([0; 10], self.ordinal);
        let digits = &mut digits[..=rest.checked_ilog10().unwrap_or(0) as usize];
        for digit in digits.iter_mut().rev() {
            (*digit, rest) = (b'0' + (rest % 10) as u8, rest / 10);
        }
        text.extend(digits.iter().map(|digit| char::from(*digit)));
        text
    }
}

/// One write is faster than one for each field.
impl Hash for MessageId {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write(&self.to_wire());
    }
}

/// The error for text that is not a message identifier.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("GUID\\NUMBER is expected, such as c778ca24-7c5a-4060-80c0-aeee428d53ae\\17")]
pub struct NotAMessageId(());

/// Accepts the forms that Windows prints: .NET shows the ordinal as a signed number, and COM shows the GUID in braces
/// and upper case.
impl FromStr for MessageId {
    type Err = NotAMessageId;

    fn from_str(text: &str) -> Result<Self, NotAMessageId> {
        let parsed = text.split_once('\\').and_then(|(source, ordinal)| {
            let (source, ordinal) = (source.trim().parse().ok()?, ordinal.trim());
            let signed = || ordinal.parse().map(i32::cast_unsigned);
            Some(Self { source, ordinal: ordinal.parse().or_else(|_| signed()).ok()? })
        });
        parsed.ok_or(NotAMessageId(()))
    }
}

/// Prints `guid\ordinal`, in lower case and unsigned, as used for the AMQP `message-id`.
impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\\{}", self.source, self.ordinal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn to_text_equals_to_string() {
        let source = Guid::from_wire(std::array::from_fn(|index| 0xA0 + index as u8));
        assert_eq!(source.to_text(), source.to_string());
        for id in [0, 9, 10, 1_234_567, u32::MAX].map(|ordinal| MessageId { source, ordinal }) {
            assert_eq!(id.to_text(), id.to_string());
        }
    }
}
