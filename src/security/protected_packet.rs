//! The one check that a message for another machine has the protection that its route demands.

use bytes::Bytes;

use super::Cipher;
use crate::mqqb::wire::UserMessage;

/// The least protection that a message must have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RequiredProtection {
    pub(crate) signature: bool,
    pub(crate) cipher: Option<Cipher>,
}

/// What a message lacks. The texts follow the words "it is".
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum MissingProtection {
    #[error("not encrypted with {}", .0.name())]
    Cipher(Cipher),
    #[error("not signed")]
    Signature,
}

impl RequiredProtection {
    /// Returns the protection that satisfies both.
    pub(crate) fn and(self, other: Self) -> Self {
        let cipher = std::cmp::max_by_key(self.cipher, other.cipher, |cipher| strength(*cipher));
        Self { signature: self.signature || other.signature, cipher }
    }

    pub(crate) fn check(self, message: &UserMessage) -> Result<(), MissingProtection> {
        let cipher = Cipher::from_calg(message.properties.encryption_algorithm).filter(|_| message.is_encrypted());
        // A signature is all zeros until its RSA operation has run.
        let is_signed = || message.security.iter().any(|header| header.signature.data.iter().any(|byte| *byte != 0));
        match self.cipher {
            Some(required) if strength(cipher) < strength(self.cipher) => Err(MissingProtection::Cipher(required)),
            _ if self.signature && !is_signed() => Err(MissingProtection::Signature),
            _ => Ok(()),
        }
    }
}

const fn strength(cipher: Option<Cipher>) -> u8 {
    match cipher {
        None => 0,
        Some(Cipher::Rc4) => 1,
        Some(Cipher::Rc2) => 2,
        Some(Cipher::Aes128) => 3,
        Some(Cipher::Aes192) => 4,
        Some(Cipher::Aes256) => 5,
    }
}

/// A packet that has passed [`RequiredProtection::check`]. A route can neither store nor resend any other. The default
/// is empty.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProtectedPacket(Bytes);

impl ProtectedPacket {
    /// `packet` is the encoding of `message`.
    pub(crate) fn new(
        packet: Bytes,
        message: &UserMessage,
        required: RequiredProtection,
    ) -> Result<Self, MissingProtection> {
        required.check(message).map(|()| Self(packet))
    }

    #[cfg(test)]
    pub(crate) fn unchecked(packet: impl Into<Bytes>) -> Self {
        Self(packet.into())
    }

    pub(crate) const fn bytes(&self) -> &Bytes {
        &self.0
    }
}
