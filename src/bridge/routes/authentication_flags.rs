use msmq::wire::UserMessage;

use crate::bridge::services::senders::Signer;
use crate::security::{Authenticity, SenderIdentity, SignatureVersion};

/// The authentication result of a message at arrival. It is stored with the message, because the directory may change
/// later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is a header of the message")]
pub(crate) struct AuthenticationFlags {
    /// The signature is valid and the certificate belongs to the sender.
    pub authenticated: bool,
    /// The signature is valid, but the certificate's owner is not verified.
    pub certificate_verified: bool,
    /// The certificate belongs to the sender, or a trusted authority has issued it to a sender without an ID. The
    /// signature is not verified, because a transparent route has no plaintext.
    pub certificate_checked: bool,
    /// The version of the signature that was verified.
    pub signature: Option<SignatureVersion>,
    /// The message has a signature that could not be parsed, so nothing is verified.
    pub signature_unread: bool,
}

impl AuthenticationFlags {
    const AUTHENTICATED: u8 = 0x1;
    const CERTIFICATE_VERIFIED: u8 = 0x2;
    const VERSION_SHIFT: u32 = 2;
    /// Reuses the bit: `AUTHENTICATED` never occurs without a signature version.
    const SIGNATURE_UNREAD: u8 = Self::AUTHENTICATED;
    /// A version never occurs without a result. Version 0.7.0 does not read these bits as proof of anything.
    const CERTIFICATE_CHECKED: u8 = 1 << Self::VERSION_SHIFT;

    /// Derives the marks from the results of the signature and owner checks.
    pub(crate) fn of(authenticity: &Authenticity, owner: &SenderIdentity) -> Self {
        let proof = authenticity.proof();
        Self {
            authenticated: proof.is_some() && owner.is_proven(),
            certificate_verified: proof.is_some() && !owner.is_proven(),
            signature: proof.map(crate::security::VerifiedSignature::version),
            ..Self::default()
        }
    }

    /// Returns who has signed the message with these marks, if its signature or its certificate was checked.
    pub(crate) fn signer(self, message: &UserMessage) -> Option<Signer> {
        let is_registered = self.authenticated || self.certificate_checked;
        (is_registered || self.certificate_verified).then(|| Signer::of(message, is_registered))?
    }

    /// Encodes the marks in the four bits that the store keeps.
    pub(crate) fn to_bits(self) -> u8 {
        if self.signature_unread {
            return Self::SIGNATURE_UNREAD;
        }
        if self.certificate_checked {
            return Self::CERTIFICATE_CHECKED;
        }
        let version = match self.signature {
            None => 0,
            Some(SignatureVersion::V1) => 1,
            Some(SignatureVersion::V2) => 2,
            Some(SignatureVersion::V3) => 3,
        };
        let mut bits = version << Self::VERSION_SHIFT;
        if self.authenticated {
            bits |= Self::AUTHENTICATED;
        }
        if self.certificate_verified {
            bits |= Self::CERTIFICATE_VERIFIED;
        }
        bits
    }

    /// Decodes the stored marks of a message. An operator can move a message for Windows to a route, with its
    /// `OutgoingMarks`. Those claim a signature version only for an unsigned message.
    pub(crate) fn of_stored(message: &UserMessage, bits: u8) -> Self {
        if message.is_signed() && bits != Self::CERTIFICATE_VERIFIED { Self::from_bits(bits) } else { Self::default() }
    }

    fn from_bits(bits: u8) -> Self {
        match bits {
            Self::SIGNATURE_UNREAD => return Self { signature_unread: true, ..Self::default() },
            Self::CERTIFICATE_CHECKED => return Self { certificate_checked: true, ..Self::default() },
            _ => {}
        }
        let signature = match bits >> Self::VERSION_SHIFT & 0x3 {
            1 => Some(SignatureVersion::V1),
            2 => Some(SignatureVersion::V2),
            3 => Some(SignatureVersion::V3),
            _ => None,
        };
        Self {
            authenticated: bits & Self::AUTHENTICATED != 0,
            certificate_verified: bits & Self::CERTIFICATE_VERIFIED != 0,
            signature,
            ..Self::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use msmq::wire::{Guid, MessageId, QueueField, SecurityHeader, SecurityItem};

    use super::*;
    use crate::bridge::routes::outgoing_marks::OutgoingMarks;

    #[test]
    fn flags_round_trip_through_four_bits() {
        for bits in 0..16 {
            assert_eq!(AuthenticationFlags::from_bits(bits).to_bits(), bits);
        }
    }

    #[test]
    fn the_marks_of_an_outgoing_message_prove_nothing() {
        let id = MessageId { source: Guid::NULL, ordinal: 1 };
        let mut message = UserMessage::new(id, 0, Guid::NULL, QueueField::PrivateOnDestination(1));
        let checked = OutgoingMarks { keeps_failed: true, checks_arrival: true, is_request: true };
        assert_eq!(AuthenticationFlags::of_stored(&message, checked.to_bits()), AuthenticationFlags::default());
        let signature = SecurityItem::new(vec![1; 128].into());
        message.security = Some(SecurityHeader { signature, ..SecurityHeader::default() });
        let signed = OutgoingMarks { keeps_failed: true, ..OutgoingMarks::default() };
        assert_eq!(AuthenticationFlags::of_stored(&message, signed.to_bits()), AuthenticationFlags::default());
    }
}
