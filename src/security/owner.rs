//! Verifies that the signing certificate belongs to the sender (MS-MQQB 3.1.5.8.3, second half).

use bytes::Bytes;
use msmq::wire::{Malformed, SecurityHeader, SenderId, UserMessage};

use super::{Authenticity, Certificate};

/// The sender that a message claims, and whether its certificate is registered for that sender. The signature itself is
/// not verified yet. Only [`ClaimedSender::of`] creates it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimedSender {
    sender: SenderId,
    /// The message's certificate, if it is registered for the sender.
    registered: Option<Bytes>,
}

/// A message's sender, and whether it is authenticated. Only [`ClaimedSender::owner`] creates it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SenderIdentity {
    sender: SenderId,
    proven: bool,
}

/// The result of looking up a sender's certificates in the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryAnswer<'a> {
    /// There is no such user or machine.
    Unknown,
    /// The certificates, in DER, that are registered for the sender; there may be none.
    Certificates(&'a [Bytes]),
    /// The registration is damaged; these are the certificates that could be read.
    Damaged(&'a [Bytes]),
}

/// The reason why a certificate is not accepted as the sender's. Reported to the sender as a bad signature.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WrongOwner {
    /// The directory does not know the sender.
    #[error("the sender is not in the directory")]
    UnknownSender,
    /// The sender is known, but not with this certificate.
    #[error("the certificate is not registered for the sender")]
    OtherCertificate,
    /// The sender's registration is damaged, and its readable part does not contain this certificate.
    #[error(
        "the certificates registered for the sender are damaged in the directory, and none of the readable ones \
         matches"
    )]
    DamagedRegistration,
    /// The sender ID is malformed.
    #[error("the sender id is malformed: {0}")]
    Malformed(Malformed),
}

impl ClaimedSender {
    /// Determines the claimed sender of `message`, whose signature comes with `certificate`.
    ///
    /// A signed message with a sender ID is accepted only if the directory registers exactly this certificate for this
    /// sender. Otherwise an attacker could alter a message and sign it again with another certificate. `ask` is called
    /// only for such messages.
    pub fn of<'a>(
        message: &UserMessage,
        certificate: Option<&Certificate>,
        ask: impl FnOnce(&SenderId) -> DirectoryAnswer<'a>,
    ) -> Result<Self, WrongOwner> {
        let sender = message.security.as_ref().map_or(Ok(SenderId::None), SecurityHeader::sender);
        let sender = sender.map_err(WrongOwner::Malformed)?;
        let Some(certificate) = certificate.filter(|_| sender != SenderId::None) else {
            return Ok(Self { sender, registered: None });
        };
        match ask(&sender) {
            DirectoryAnswer::Unknown => Err(WrongOwner::UnknownSender),
            // Compare byte for byte, as 3.1.5.8.3 requires; an MD5 digest is not collision resistant.
            DirectoryAnswer::Certificates(registered) | DirectoryAnswer::Damaged(registered)
                if registered.contains(certificate.der()) =>
            {
                Ok(Self { sender, registered: Some(certificate.der().clone()) })
            }
            DirectoryAnswer::Certificates(_) => Err(WrongOwner::OtherCertificate),
            DirectoryAnswer::Damaged(_) => Err(WrongOwner::DamagedRegistration),
        }
    }

    /// Returns the claimed sender.
    pub const fn sender(&self) -> &SenderId {
        &self.sender
    }

    /// Whether the directory has the certificate for this sender.
    pub const fn is_registered(&self) -> bool {
        self.registered.is_some()
    }

    /// Combines the claim with the signature check. The sender is authenticated if the registered certificate signed
    /// the message.
    pub fn owner(self, authenticity: &Authenticity) -> SenderIdentity {
        let signed_with = authenticity.proof().map(|proof| proof.certificate().der());
        let proven = self.registered.is_some() && signed_with == self.registered.as_ref();
        SenderIdentity { sender: self.sender, proven }
    }
}

impl SenderIdentity {
    /// Returns the sender ID, which may be only a claim.
    pub const fn sender(&self) -> &SenderId {
        &self.sender
    }

    /// Returns whether the signature and the directory authenticate the sender.
    pub const fn is_proven(&self) -> bool {
        self.proven
    }
}
