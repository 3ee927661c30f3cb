//! Encodes and decodes `mSMQSignCertificates`, the certificates of a user or computer.

use bytes::Bytes;
use msmq::wire::Guid;

use super::super::digest;
use super::{Malformed, take, take_u32};

/// Name of the structure, for error messages.
const NAME: &str = "MQUSERSIGNCERTS";
/// Size of `CertificateCount` in bytes.
const HEADER_SIZE: usize = 4;
/// Size of the MQUSERSIGNCERT header before the certificate, in bytes (MS-MQMQ 2.2.22).
const ENTRY_HEADER_SIZE: usize = 16 /* Digest */ + 16 /* Identifier */ + 4 /* CertificateLength */;

/// The certificates registered for a user or a computer (`mSMQSignCertificates`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SignCertificates {
    /// The DER-encoded certificates, in their stored order.
    pub certificates: Vec<Bytes>,
    /// Number of skipped entries: those without a certificate, and one more if the value is truncated.
    pub damaged: usize,
}

/// Parses the certificates of MQUSERSIGNCERTS (MS-MQMQ 2.2.21).
///
/// Checks only each certificate's outer DER framing, since callers compare it with the one in a message. The stored
/// digest is ignored: it serves only for lookups.
pub fn read_sign_certificates(value: &[u8]) -> Result<SignCertificates, Malformed> {
    let mut rest = value;
    let count = take_u32(&mut rest).ok_or(too_short(value))?;
    let mut read = SignCertificates::default();
    for _ in 0..count {
        let Some(certificate) = take_certificate(&mut rest) else {
            // The start of any later entry is unknown.
            read.damaged += 1;
            break;
        };
        if is_framed(certificate) {
            read.certificates.push(Bytes::copy_from_slice(certificate));
        } else {
            read.damaged += 1;
        }
    }
    Ok(read)
}

/// Encodes exactly these certificates as MQUSERSIGNCERTS. Their identifiers are never checked, and are derived from
/// their digests.
pub fn write_sign_certificates(certificates: &[Bytes]) -> Vec<u8> {
    let size: usize = certificates.iter().map(|certificate| ENTRY_HEADER_SIZE + certificate.len()).sum();
    let mut value = Vec::with_capacity(HEADER_SIZE + size);
    value.extend_from_slice(&(certificates.len() as u32).to_le_bytes());
    for certificate in certificates {
        append(&mut value, sign_certificate_identifier(certificate), certificate);
    }
    value
}

/// Returns the identifier under which the bridge registers a certificate.
pub(crate) fn sign_certificate_identifier(certificate: &[u8]) -> Guid {
    Guid::derived(Guid::NULL, &digest(certificate).to_string())
}

/// Appends a certificate to the attribute value, leaving existing entries unchanged even if they are damaged. The
/// caller chooses `identifier`. A `value` of `None` is an empty list.
///
/// # Errors
/// Fails if the value's length fields extend past its end, because an appended certificate would not be found.
pub fn add_sign_certificate(value: Option<&[u8]>, identifier: Guid, certificate: &[u8]) -> Result<Vec<u8>, Malformed> {
    let value = value.unwrap_or(&[0; HEADER_SIZE]);
    let mut rest = value;
    let count = take_u32(&mut rest).ok_or(too_short(value))?;
    let damaged = Malformed::Damaged { value: NAME };
    for _ in 0..count {
        take_certificate(&mut rest).ok_or(damaged.clone())?;
    }
    let count = count.checked_add(1).ok_or(damaged)?;
    // Drop any bytes after the last entry.
    let entries = value.get(HEADER_SIZE..value.len() - rest.len()).unwrap_or_default();
    let mut added = Vec::with_capacity(HEADER_SIZE + entries.len() + ENTRY_HEADER_SIZE + certificate.len());
    added.extend_from_slice(&count.to_le_bytes());
    added.extend_from_slice(entries);
    append(&mut added, identifier, certificate);
    Ok(added)
}

fn append(value: &mut Vec<u8>, identifier: Guid, certificate: &[u8]) {
    value.extend_from_slice(&digest(certificate).0);
    value.extend_from_slice(&identifier.to_wire());
    value.extend_from_slice(&(certificate.len() as u32).to_le_bytes());
    value.extend_from_slice(certificate);
}

/// Consumes the next entry and returns its certificate. Returns `None` if the value is truncated.
fn take_certificate<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    take(rest, 16 /* Digest */ + 16 /* Identifier */)?;
    let size = take_u32(rest)?;
    take(rest, usize::try_from(size).ok()?)
}

/// Returns whether the bytes are exactly one DER SEQUENCE, as every certificate is (RFC 5280 4.1).
fn is_framed(certificate: &[u8]) -> bool {
    match certificate {
        [0x30, size @ 0x00..=0x7F, content @ ..] | [0x30, 0x81, size, content @ ..] => {
            content.len() == usize::from(*size)
        }
        [0x30, 0x82, high, low, content @ ..] => content.len() == usize::from(u16::from_be_bytes([*high, *low])),
        [0x30, 0x83, high, middle, low, content @ ..] => {
            u32::try_from(content.len()) == Ok(u32::from_be_bytes([0, *high, *middle, *low]))
        }
        _ => false,
    }
}

const fn too_short(value: &[u8]) -> Malformed {
    Malformed::TooShort { value: NAME, size: value.len(), least: HEADER_SIZE }
}
