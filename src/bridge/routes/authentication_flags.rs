use crate::security::{Authenticity, SenderIdentity, SignatureVersion};

/// The authentication result of a message at arrival. It is stored with the message, because the directory may change
/// later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AuthenticationFlags {
    /// The signature is valid and the certificate belongs to the sender.
    pub authenticated: bool,
    /// The signature is valid, but the certificate's owner is not verified.
    pub certificate_verified: bool,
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
    /// In an outgoing queue: keep the message as a dead letter if it expires. Unambiguous, as it names no signature version.
    pub(crate) const KEEP_EXPIRED: u8 = Self::CERTIFICATE_VERIFIED;

    /// Derives the marks from the results of the signature and owner checks.
    pub(crate) fn of(authenticity: &Authenticity, owner: &SenderIdentity) -> Self {
        let proof = authenticity.proof();
        Self {
            authenticated: proof.is_some() && owner.is_proven(),
            certificate_verified: proof.is_some() && !owner.is_proven(),
            signature: proof.map(crate::security::VerifiedSignature::version),
            signature_unread: false,
        }
    }

    /// Encodes the marks in the four bits that the store keeps.
    pub(crate) fn to_bits(self) -> u8 {
        if self.signature_unread {
            return Self::SIGNATURE_UNREAD;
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

    /// Decodes the marks from their stored bits.
    pub(crate) fn from_bits(bits: u8) -> Self {
        if bits == Self::KEEP_EXPIRED {
            return Self::default();
        }
        if bits == Self::SIGNATURE_UNREAD {
            return Self { signature_unread: true, ..Self::default() };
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
            signature_unread: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_round_trip_through_four_bits() {
        assert_eq!(AuthenticationFlags::from_bits(AuthenticationFlags::KEEP_EXPIRED), AuthenticationFlags::default());
        for bits in (0..16).filter(|bits| *bits != AuthenticationFlags::KEEP_EXPIRED) {
            let marks = AuthenticationFlags::from_bits(bits);
            assert_eq!(marks.to_bits(), bits);
        }
    }
}
