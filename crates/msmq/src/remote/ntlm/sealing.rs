//! Sealing with extended session security and key exchange (MS-NLMP 3.4.3, 3.4.4.2).

use rc4::{Rc4, StreamCipher};
use subtle::ConstantTimeEq;

use super::keys::{self, Key};
use crate::remote::{Fragment, SecurityError};

pub(super) const SIGNATURE_SIZE: usize = 16;

/// The keys, key streams and sequence numbers of a completed login.
pub(super) struct Session {
    sending: Direction,
    receiving: Direction,
}

struct Direction {
    signing_key: Key,
    stream: Rc4,
    sequence: u32,
}

impl Session {
    pub(super) fn new(session_key: &Key) -> Self {
        Self {
            sending: Direction::new(session_key, "client-to-server"),
            receiving: Direction::new(session_key, "server-to-client"),
        }
    }

    pub(super) fn seal(&mut self, fragment: Fragment<'_>) -> Vec<u8> {
        let checksum = self.sending.checksum(&fragment);
        let Fragment { body, .. } = fragment;
        self.sending.stream.apply_keystream(body);
        self.sending.signature(checksum).to_vec()
    }

    pub(super) fn unseal(&mut self, fragment: Fragment<'_>, signature: &[u8]) -> Result<(), SecurityError> {
        self.receiving.stream.apply_keystream(fragment.body);
        let checksum = self.receiving.checksum(&Fragment { ..fragment });
        if self.receiving.signature(checksum).ct_eq(signature).into() {
            Ok(())
        } else {
            Err(SecurityError::Signature("the answer was changed, repeated or sealed with another key".to_owned()))
        }
    }
}

impl Direction {
    fn new(session_key: &Key, name: &str) -> Self {
        Self {
            signing_key: keys::derive(session_key, &format!("{name} signing")),
            stream: keys::rc4(&keys::derive(session_key, &format!("{name} sealing"))),
            sequence: 0,
        }
    }

    /// Version 2 signs header and trailer even if header signing was not agreed (MS-NLMP 3.4.6).
    fn checksum(&self, clear: &Fragment<'_>) -> [u8; 8] {
        let parts = [&self.sequence.to_le_bytes(), clear.header, clear.body, clear.trailer];
        let mac = keys::hmac(&self.signing_key, &parts);
        std::array::from_fn(|at| mac[at])
    }

    /// Encrypts the checksum with the key stream that follows the body, and advances the sequence number.
    fn signature(&mut self, mut checksum: [u8; 8]) -> [u8; SIGNATURE_SIZE] {
        self.stream.apply_keystream(&mut checksum);
        let mut signature = [0; SIGNATURE_SIZE];
        signature[0] = 1; // The version.
        signature[4..12].copy_from_slice(&checksum);
        signature[12..].copy_from_slice(&self.sequence.to_le_bytes());
        self.sequence = self.sequence.wrapping_add(1);
        signature
    }
}
