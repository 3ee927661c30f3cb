//! Signature versions, and the possible layouts of the signed bytes where the specification is ambiguous.

use std::fmt;

/// The version of an MSMQ signature, which determines the signed fields (MS-MQMQ 2.5).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SignatureVersion {
    /// Covers correlation ID, application value, body, label, response queue and administration queue (2.5.1).
    V1,
    /// Adds source, delivery, priority, journaling, acknowledgments, class, body type, connector and destination
    /// (2.5.2).
    V2,
    /// Adds the extension, and covers the list of destinations instead of a single one (2.5.3).
    V3,
}

impl SignatureVersion {
    /// `SecurityHeader.Flags.AS` as a receiver sets it (MS-MQQB 3.1.5.8.3).
    pub const fn signature_type(self) -> u8 {
        match self {
            Self::V1 => 0x1,
            Self::V2 => 0x3,
            Self::V3 => 0x5,
        }
    }
}

impl fmt::Display for SignatureVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::V1 => "1.0",
            Self::V2 => "2.0",
            Self::V3 => "3.0",
        })
    }
}

/// The layout of a signature: one choice for each ambiguity in the specification. `Display` formats it for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent ambiguity in the specification")]
pub struct SignatureLayout {
    /// How queue names are encoded.
    pub queue_names: QueueNames,
    /// Whether the label includes its NUL (A-03; by default it does).
    pub label_with_nul: bool,
    /// Whether an absent connector type is hashed as 16 zero bytes (A-03; by default it is omitted).
    pub absent_connector_as_zeros: bool,
    /// Whether a response queue marked as equal to the administration queue is hashed as that queue (A-03; by default
    /// it is omitted).
    pub same_as_admin_repeated: bool,
    /// Which lists a 3.0 signature covers.
    pub lists: FormatNameLists,
    /// Whether the ciphertext is signed instead of the plaintext (A-01; by default it is not).
    pub ciphertext: bool,
    /// Whether the hash is wrapped in a `DigestInfo` (A-01; by default it is).
    pub digest_info: bool,
    /// Whether the signature is big-endian (A-01; by default it is little-endian).
    pub big_endian: bool,
}

/// The encoding of queue names in the signed bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum QueueNames {
    /// The property form: the format name as UTF-16 text, `DIRECT=OS:host\private$\q`, with its NUL.
    Property,
    /// The wire form: the field as in the packet, without padding.
    Wire,
    /// The wire form with its padding.
    WireWithPadding,
    /// Direct names without `Count`, with their NUL.
    Name,
    /// Direct names without `Count` and NUL.
    NameWithoutNul,
    /// The property form without its NUL.
    PropertyWithoutNul,
    /// The property form, GUIDs and numbers in lower case.
    PropertyLower,
    /// The property form, numbers without leading zeros.
    PropertyShort,
    /// The property form, in lower case and without leading zeros.
    PropertyLowerShort,
}

impl QueueNames {
    /// All encodings, in the order in which verification tries them.
    pub(super) const ALL: [Self; 9] = [
        Self::Property,
        Self::Wire,
        Self::WireWithPadding,
        Self::Name,
        Self::NameWithoutNul,
        Self::PropertyWithoutNul,
        Self::PropertyLower,
        Self::PropertyShort,
        Self::PropertyLowerShort,
    ];
}

/// The queue lists that a 3.0 signature covers as `FormatNameList`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FormatNameLists {
    /// The destinations.
    Destination,
    /// The destinations with the list's padding.
    DestinationWithPadding,
    /// Destinations, administration and response queues.
    All,
    /// All three lists, each with its padding.
    AllWithPadding,
}

impl FormatNameLists {
    pub(super) const ALL: [Self; 4] =
        [Self::Destination, Self::DestinationWithPadding, Self::All, Self::AllWithPadding];
}

impl SignatureLayout {
    /// Creates the default layout with the given encoding of queue names.
    pub(super) const fn new(queue_names: QueueNames) -> Self {
        Self {
            queue_names,
            label_with_nul: true,
            absent_connector_as_zeros: false,
            same_as_admin_repeated: false,
            lists: FormatNameLists::Destination,
            ciphertext: false,
            digest_info: true,
            big_endian: false,
        }
    }
}

/// Formats the queue name encoding and any non-default choices: `queues=property label=without-nul`.
impl fmt::Display for SignatureLayout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.queue_names {
            QueueNames::Property => "queues=property",
            QueueNames::Wire => "queues=wire",
            QueueNames::WireWithPadding => "queues=wire-with-padding",
            QueueNames::Name => "queues=name",
            QueueNames::NameWithoutNul => "queues=name-without-nul",
            QueueNames::PropertyWithoutNul => "queues=property-without-nul",
            QueueNames::PropertyLower => "queues=property-lower-case",
            QueueNames::PropertyShort => "queues=property-short",
            QueueNames::PropertyLowerShort => "queues=property-lower-case-short",
        })?;
        let lists = match self.lists {
            FormatNameLists::Destination => "",
            FormatNameLists::DestinationWithPadding => " lists=destination-with-padding",
            FormatNameLists::All => " lists=all",
            FormatNameLists::AllWithPadding => " lists=all-with-padding",
        };
        f.write_str(lists)?;
        for (differs, words) in [
            (!self.label_with_nul, " label=without-nul"),
            (self.absent_connector_as_zeros, " connector=zeros"),
            (self.same_as_admin_repeated, " response=admin-queue"),
            (self.ciphertext, " body=ciphertext"),
            (!self.digest_info, " digest-info=none"),
            (self.big_endian, " byte-order=big-endian"),
        ] {
            if differs {
                f.write_str(words)?;
            }
        }
        Ok(())
    }
}
