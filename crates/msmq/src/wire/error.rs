use std::fmt;

/// A violation of the published packet layout. It closes the session that delivered the packet (MS-MQQB 3.1.5.1.3).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed packet: {field}: {reason}")]
pub struct Malformed {
    /// The field, in the specification's spelling, such as `UserHeader.Flags.DQ`.
    pub field: &'static str,
    /// The problem with the field.
    pub reason: MalformedReason,
}

impl Malformed {
    /// All values of [`Malformed::part`].
    pub const PARTS: [&str; 14] = [
        "BaseHeader",
        "InternalHeader",
        "EstablishConnection",
        "ConnectionParameters",
        "SessionHeader",
        "SessionAck",
        "UserHeader",
        "SecurityHeader",
        "TransactionHeader",
        "MessagePropertiesHeader",
        "SoapHeader",
        "MultiQueueFormatHeader",
        "DebugHeader",
        "other",
    ];

    /// Returns the header or packet type that contains the field.
    pub fn part(&self) -> &'static str {
        let is_of = |part: &&&str| self.field.starts_with(**part);
        // The `MQF…` structures are sub-headers of the multi-queue format header.
        let of_list = || if self.field.starts_with("MQF") { "MultiQueueFormatHeader" } else { "other" };
        Self::PARTS.iter().find(is_of).copied().unwrap_or_else(of_list)
    }

    pub(super) const fn ends(field: &'static str, needed: u64, left: usize) -> Self {
        Self { field, reason: MalformedReason::Ends { needed, left } }
    }

    pub(super) const fn value(field: &'static str, value: u64) -> Self {
        Self { field, reason: MalformedReason::Value(value) }
    }

    pub(super) const fn size(field: &'static str, found: u64, least: u64, most: u64) -> Self {
        Self { field, reason: MalformedReason::Size { found, least, most } }
    }

    pub(super) const fn because(field: &'static str, words: &'static str) -> Self {
        Self { field, reason: MalformedReason::Because(words) }
    }
}

/// The problem with a malformed field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MalformedReason {
    /// The packet ends before the field does.
    Ends {
        /// The number of bytes that the field needs.
        needed: u64,
        /// The number of bytes left in the packet.
        left: usize,
    },
    /// The value is outside what the specification allows.
    Value(u64),
    /// A size is outside its limits.
    Size {
        /// The size found.
        found: u64,
        /// The smallest legal size.
        least: u64,
        /// The largest legal size.
        most: u64,
    },
    /// A string lacks its terminating NUL.
    NoNul,
    /// A UTF-16 string has an odd number of bytes.
    OddLength(usize),
    /// Any other problem, as text.
    Because(&'static str),
}

impl fmt::Display for MalformedReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ends { needed, left } => write!(f, "needs {needed} bytes, {left} left"),
            Self::Value(value) => write!(f, "value 0x{value:X} is not allowed"),
            Self::Size { found, least, most } => write!(f, "size {found} is not between {least} and {most}"),
            Self::NoNul => f.write_str("no NUL at the end"),
            Self::OddLength(length) => write!(f, "{length} bytes are not a whole number of characters"),
            Self::Because(words) => f.write_str(words),
        }
    }
}
