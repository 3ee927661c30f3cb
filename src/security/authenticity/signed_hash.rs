//! The hash inside a signature (RFC 8017 8.2.2).

use std::fmt;

use super::{BadSignature, NO_SIGNATURE};
use crate::security::{HashAlgorithm, PublicKey};

/// The hash recovered from a signature with a certificate's key.
#[derive(Clone, Debug)]
pub(super) struct SignedHash {
    pub(super) hash: Vec<u8>,
    pub(super) place: SignaturePosition,
    pub(super) digest_info: bool,
    pub(super) big_endian: bool,
}

/// The position of a signature within its field. The field is meant for one signature, but the Windows runtime
/// passes two to its queue manager in one buffer (MS-MQMP 3.1.5.2): a 1.0 signature or four zero bytes, followed by a
/// 2.0 signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SignaturePosition {
    /// The signature fills the field.
    Alone,
    /// The signature follows other data.
    End,
    /// The signature precedes other data.
    Beginning,
}

/// Formats the suffix for the `reading` log field.
impl fmt::Display for SignaturePosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Alone => "",
            Self::End => " place=end",
            Self::Beginning => " place=beginning",
        })
    }
}

impl SignedHash {
    /// Recovers the hashes from the signatures in `value`: at most two, with at most two RSA operations each.
    pub(super) fn open_all(value: &[u8], key: &PublicKey, hash: HashAlgorithm) -> Result<Vec<Self>, BadSignature> {
        let size = key.size();
        if value.len() == size {
            let alone = Self::open(value, SignaturePosition::Alone, key, hash).ok_or(BadSignature::NotOpened(hash))?;
            return Ok(vec![alone]);
        }
        let (beginning, end) = parts(value, size);
        let places = [(SignaturePosition::End, end), (SignaturePosition::Beginning, beginning)];
        let found = places.into_iter().filter_map(|(place, value)| Self::open(value?, place, key, hash));
        let found: Vec<_> = found.collect();
        if found.is_empty() {
            return Err(BadSignature::Length { found: value.len(), modulus: size });
        }
        Ok(found)
    }

    /// Tries little-endian, then big-endian, each with or without a `DigestInfo`.
    fn open(value: &[u8], place: SignaturePosition, key: &PublicKey, hash: HashAlgorithm) -> Option<Self> {
        let mut reversed = value.to_vec();
        reversed.reverse();
        for (value, big_endian) in [(&reversed[..], false), (value, true)] {
            let Some(encoded) = key.open_signature(value) else { continue };
            let Some(content) = unpad(&encoded) else { continue };
            let (digest, digest_info) = match content.strip_prefix(hash.digest_info()) {
                Some(digest) => (digest, true),
                None => (content, false),
            };
            if digest.len() == hash.size() {
                return Some(Self { hash: digest.to_vec(), place, digest_info, big_endian });
            }
        }
        None
    }
}

/// Splits an oversized field into its signature-sized first and last parts, where they exist.
fn parts(value: &[u8], size: usize) -> (Option<&[u8]>, Option<&[u8]>) {
    match value.strip_prefix(&NO_SIGNATURE) {
        Some(rest) if rest.len() == size => (None, Some(rest)),
        _ => match value.split_at_checked(size) {
            Some((beginning, end)) if end.len() == size => (Some(beginning), Some(end)),
            _ => (None, None),
        },
    }
}

/// Removes the signature padding `00 01 FF … FF 00`, which must have at least eight `FF` bytes.
fn unpad(encoded: &[u8]) -> Option<&[u8]> {
    let padded = encoded.strip_prefix(&[0, 1])?;
    let padding = padded.iter().take_while(|byte| **byte == 0xFF).count();
    if padding < 8 {
        return None;
    }
    padded.get(padding..)?.strip_prefix(&[0])
}
