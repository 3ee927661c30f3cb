//! Wrap tokens (RFC 4121, 4.2.6.2) in the form that RPC uses (MS-KILE 3.4.5.4.1).
//!
//! The encrypted text is confounder, body, filler and a copy of the token header. The body stays in the fragment, and
//! the signature has the rest: token header, filler, copy, checksum, confounder.

use hmac::{Hmac, KeyInit, Mac};
use msmq::remote::{Fragment, SecurityError};
use rskrb5::crypto::{self, AesSha1Etype};
use rskrb5::keytab::EncryptionKey;
use sha1::Sha1;
use zeroize::Zeroizing;

use crate::errors::unavailable;

const HEADER_LEN: usize = 16;
const CONFOUNDER_LEN: usize = 16;
const CHECKSUM_LEN: usize = 12;
/// Windows needs one block of filler, although AES in this mode needs none.
const FILLER: [u8; 16] = [0xff; 16];
/// The right rotation count. It does not include the filler.
const ROTATION: [u8; 2] = 28_u16.to_be_bytes();
pub(crate) const SIGNATURE_LEN: usize = HEADER_LEN + FILLER.len() + HEADER_LEN + CHECKSUM_LEN + CONFOUNDER_LEN;

const SENT_BY_ACCEPTOR: u8 = 1;
const SEALED: u8 = 2;
const ACCEPTOR_SUBKEY: u8 = 4;

#[derive(Clone, Copy)]
pub(crate) enum Sender {
    Initiator,
    Acceptor,
}

/// The keys and the counter for the fragments that one side sends.
pub(crate) struct Direction {
    cipher: AesSha1Etype,
    encryption_key: Zeroizing<Vec<u8>>,
    integrity: Hmac<Sha1>,
    flags: u8,
    sequence: u64,
}

/// Returns the cipher of a key, if it is AES.
pub(crate) fn cipher(key: &EncryptionKey) -> Result<AesSha1Etype, SecurityError> {
    AesSha1Etype::from_etype_id(key.etype).ok_or_else(|| {
        unavailable(format_args!(
            "the session key has encryption type {}, not AES; enable AES for the machine's account",
            key.etype
        ))
    })
}

impl Direction {
    pub(crate) fn new(
        sender: Sender,
        key: &EncryptionKey,
        is_acceptor_subkey: bool,
        sequence: u32,
    ) -> Result<Self, SecurityError> {
        // The key usages of RFC 4121, section 2.
        let (usage, origin) = match sender {
            Sender::Initiator => (24, 0),
            Sender::Acceptor => (22, SENT_BY_ACCEPTOR),
        };
        let cipher = cipher(key)?;
        // RFC 3961, 5.3.
        let derive = |purpose| cipher.derive_key(&key.value, &[0, 0, 0, usage, purpose]).map(Zeroizing::new);
        let encryption_key = derive(0xaa).map_err(|error| failed(&error))?;
        let integrity = Hmac::new_from_slice(&derive(0x55).map_err(|error| failed(&error))?).map_err(unavailable)?;
        let flags = origin | SEALED | if is_acceptor_subkey { ACCEPTOR_SUBKEY } else { 0 };
        Ok(Self { cipher, encryption_key, integrity, flags, sequence: sequence.into() })
    }

    #[expect(clippy::needless_pass_by_value, reason = "a fragment is a set of references")]
    pub(crate) fn seal(
        &mut self,
        fragment: Fragment<'_>,
        confounder: [u8; CONFOUNDER_LEN],
    ) -> Result<Vec<u8>, SecurityError> {
        let filler_len = (FILLER.len() as u16).to_be_bytes();
        let copy = self.header(filler_len, [0; 2]);
        let clear = [&confounder, &*fragment.body, &FILLER, &copy].concat();
        let checksum = self.checksum(&fragment, split(&clear, fragment.body.len())?).finalize().into_bytes();
        let (_, encrypted) = self.cipher.encrypt_data(&self.encryption_key, &clear).map_err(|error| failed(&error))?;
        let [confounder, body, rest] = split(&encrypted, fragment.body.len())?;
        fragment.body.copy_from_slice(body);
        let signature = [&self.header(filler_len, ROTATION), rest, &checksum[..CHECKSUM_LEN], confounder].concat();
        self.sequence = self.sequence.wrapping_add(1);
        Ok(signature)
    }

    /// Leaves the body unchanged unless it is authentic.
    #[expect(clippy::needless_pass_by_value, reason = "a fragment is a set of references")]
    pub(crate) fn unseal(&mut self, fragment: Fragment<'_>, signature: &[u8]) -> Result<(), SecurityError> {
        let malformed = || invalid("the Kerberos token is malformed");
        let (header, rest) = signature.split_first_chunk::<HEADER_LEN>().ok_or_else(malformed)?;
        let (rest, confounder) = rest.split_last_chunk::<CONFOUNDER_LEN>().ok_or_else(malformed)?;
        let (rest, checksum) = rest.split_last_chunk::<CHECKSUM_LEN>().ok_or_else(malformed)?;
        let filler_len = [header[4], header[5]];
        let expected = self.header(filler_len, ROTATION);
        if header[2] & SEALED == 0 {
            return Err(invalid("the fragment is not encrypted"));
        }
        if header[..8] != expected[..8] || rest.len() != usize::from(u16::from_be_bytes(filler_len)) + HEADER_LEN {
            return Err(malformed());
        }
        if *header != expected {
            return Err(invalid("the fragment is out of sequence"));
        }
        let encrypted = [confounder, &*fragment.body, rest].concat();
        let clear = self.cipher.decrypt_data(&self.encryption_key, &encrypted).map_err(|error| failed(&error))?;
        let parts @ [_, body, rest] = split(&clear, fragment.body.len())?;
        let is_authentic = self.checksum(&fragment, parts).verify_truncated_left(checksum).is_ok();
        // Only the copy is protected. Its rotation count need not be that of the header.
        let is_copy = |copy: &[u8; HEADER_LEN]| copy[..6] == header[..6] && copy[8..] == header[8..];
        if !is_authentic || !rest.last_chunk().is_some_and(is_copy) {
            return Err(invalid("the Kerberos checksum is wrong"));
        }
        fragment.body.copy_from_slice(body);
        self.sequence = self.sequence.wrapping_add(1);
        Ok(())
    }

    fn header(&self, filler_len: [u8; 2], rotation: [u8; 2]) -> [u8; HEADER_LEN] {
        let mut header = [0; HEADER_LEN];
        header[..4].copy_from_slice(&[0x05, 0x04, self.flags, 0xff]);
        header[4..6].copy_from_slice(&filler_len);
        header[6..8].copy_from_slice(&rotation);
        header[8..].copy_from_slice(&self.sequence.to_be_bytes());
        header
    }

    fn checksum(&self, fragment: &Fragment<'_>, [confounder, body, rest]: [&[u8]; 3]) -> Hmac<Sha1> {
        let (header, trailer) =
            if fragment.signs_header { (fragment.header, fragment.trailer) } else { (&[][..], &[][..]) };
        [confounder, header, body, trailer, rest].into_iter().fold(self.integrity.clone(), Mac::chain_update)
    }
}

/// Splits a clear or encrypted text into confounder, body and the rest.
fn split(text: &[u8], body_len: usize) -> Result<[&[u8]; 3], SecurityError> {
    let parts = text
        .split_at_checked(CONFOUNDER_LEN)
        .and_then(|(confounder, rest)| rest.split_at_checked(body_len).map(|(body, rest)| [confounder, body, rest]));
    parts.ok_or_else(|| invalid("the Kerberos token is too short"))
}

fn invalid(reason: &str) -> SecurityError {
    SecurityError::Signature(reason.to_owned())
}

fn failed(error: &crypto::Error) -> SecurityError {
    unavailable(format_args!("cannot use the Kerberos session key: {error}"))
}
