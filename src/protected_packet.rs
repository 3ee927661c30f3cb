//! The one check that a message for another machine has the protection that its route demands.

use bytes::Bytes;
use msmq::wire::UserMessage;

use crate::config::{Protection, ReturnRoute};
use crate::security::Cipher;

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
    /// Returns the protection that satisfies all of `routes`.
    pub(crate) fn of<'a>(routes: impl IntoIterator<Item = &'a ReturnRoute>) -> Self {
        let mut required = Self::default();
        for route in routes {
            let Protection::Own { sign, encrypt } = route.protection else { continue };
            required.signature |= sign.is_some();
            required.cipher = std::cmp::max_by_key(required.cipher, encrypt, |cipher| strength(*cipher));
        }
        required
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

/// A packet with the protection that its routes demand. A route can neither store nor resend any other.
#[derive(Clone, Debug)]
pub(crate) struct ProtectedPacket(Bytes);

impl ProtectedPacket {
    /// `packet` is the encoding of `message`. A new message has one route, and a replayed one can have none or several.
    pub(crate) fn new<'a>(
        packet: Bytes,
        message: &UserMessage,
        routes: impl IntoIterator<Item = &'a ReturnRoute>,
    ) -> Result<Self, MissingProtection> {
        RequiredProtection::of(routes).check(message).map(|()| Self(packet))
    }

    pub(crate) const fn bytes(&self) -> &Bytes {
        &self.0
    }
}
