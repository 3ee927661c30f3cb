//! Encodes and decodes the attribute values that MSMQ stores in Active Directory. No I/O.
//!
//! * [`read_sign_certificates`]: `mSMQSignCertificates` of a user or computer, MQUSERSIGNCERTS (MS-MQMQ 2.2.21).
//! * [`read_public_keys`]: `mSMQEncryptKey` of a queue manager, MQDSPUBLICKEYS (MS-MQMQ 2.2.2).
//! * [`access_list`]: a queue's send permissions, from its `nTSecurityDescriptor` (MS-DTYP 2.4.6).
//!
//! A damaged entry is skipped as long as the length fields are consistent. An access list is rejected as a whole
//! instead, because a skipped entry could authorize a sender.

mod acl;
mod public_keys;
mod security_descriptor;
mod sign_certificates;

pub use public_keys::{read_public_keys, write_public_keys};
pub use security_descriptor::{BadDescriptor, access_list};
pub(crate) use sign_certificates::{SignCertificates, sign_certificate_identifier};
pub use sign_certificates::{add_sign_certificate, read_sign_certificates, write_sign_certificates};

/// Error: an attribute value cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// The value is shorter than its header.
    #[error("{value} has {size} bytes; the minimum is {least}")]
    TooShort {
        /// Name of the structure in the specification.
        value: &'static str,
        /// Actual size in bytes.
        size: usize,
        /// Minimum size in bytes.
        least: usize,
    },
    /// The declared length is smaller than the header.
    #[error("{value} declares a length of {announced} bytes; the minimum is {least}")]
    Length {
        /// Name of the structure in the specification.
        value: &'static str,
        /// Declared size in bytes.
        announced: u32,
        /// Minimum size in bytes.
        least: usize,
    },
    /// The declared entries extend past the end of the value, so no entry can be appended.
    #[error("{value} is damaged, so an appended entry would be unreadable")]
    Damaged {
        /// Name of the structure in the specification.
        value: &'static str,
    },
}

/// Consumes a little-endian `u32`.
fn take_u32(bytes: &mut &[u8]) -> Option<u32> {
    let (number, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(u32::from_le_bytes(*number))
}

/// Consumes `size` bytes.
fn take<'a>(bytes: &mut &'a [u8], size: usize) -> Option<&'a [u8]> {
    let (taken, rest) = bytes.split_at_checked(size)?;
    *bytes = rest;
    Some(taken)
}
