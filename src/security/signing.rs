use bytes::Bytes;
use msmq::wire::{Guid, SecurityHeader, SecurityItem, UserMessage, WideText};
use rand::TryCryptoRng;

use super::signed_fields::signed_bytes;
use super::{Certificate, HashAlgorithm, PrivateKey, QueueNames, SignatureLayout, SignatureVersion};

/// Signs messages with a private key and its certificate (MS-MQQB 3.1.7.1.4).
///
/// Sign a message when it is complete and before it is encrypted: the signature covers the plaintext. No version
/// covers the sender ID, which the caller must set.
#[derive(Debug)]
pub struct Signer<'a> {
    /// The private key.
    pub key: &'a PrivateKey,
    /// The certificate with the matching public key.
    pub certificate: &'a Certificate,
    /// The hash algorithm.
    pub hash: HashAlgorithm,
    /// How queue names are encoded in the signed bytes.
    pub form: SignatureForm,
}

/// The encoding of queue names when signing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SignatureForm {
    /// Format names as text. All published descriptions suggest that Windows uses this.
    #[default]
    Property,
    /// The fields as they appear in the packet.
    Wire,
}

/// Why a message can't be signed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignError {
    /// The hash algorithm is MD2 or MD4.
    #[error("signing with {0} is not supported")]
    ObsoleteHash(HashAlgorithm),
    /// The message gives a queue by its number on the administration queue's machine, but not that machine's GUID.
    /// The format name that the signature covers is therefore unknown.
    #[error("a queue of the message has no format name to sign")]
    NoName,
    /// A version 3.0 signature requires a message addressed to multiple queues.
    #[error("a 3.0 signature needs a message with lists of queues")]
    NoLists,
    /// The certificate does not match the private key.
    #[error("the certificate does not match the signing key")]
    OtherKey,
    /// The key is too short for the hash, or the random number generator failed.
    #[error("the key is too short for a {0} signature, or the random number generator failed")]
    Failed(HashAlgorithm),
}

impl<'a> Signer<'a> {
    /// Signs with SHA-512, the only hash that Windows accepts by default (MS-MQQB, note 1), if it fits the key.
    pub(crate) fn for_windows(key: &'a PrivateKey, certificate: &'a Certificate, form: SignatureForm) -> Self {
        const MIN_BITS_FOR_SHA512: usize = 752;
        let hash =
            if key.public().bits() < MIN_BITS_FOR_SHA512 { HashAlgorithm::Sha256 } else { HashAlgorithm::Sha512 };
        Self { key, certificate, hash, form }
    }
}

impl Signer<'_> {
    /// Signs `message`, and sets its signature, certificate and hash algorithm.
    pub fn sign<R: TryCryptoRng + ?Sized>(
        &self,
        message: &mut UserMessage,
        version: SignatureVersion,
        random: &mut R,
    ) -> Result<(), SignError> {
        let bytes = self.signed_bytes(message, version, QueueNames::Property)?;
        self.complete(message, version, &bytes, random)
    }

    /// The cheap part of signing. Gives the message its final size with a signature of zeros, so that it can be
    /// encrypted and measured. Returns the bytes for [`Self::complete`].
    pub(crate) fn reserve(&self, message: &mut UserMessage, version: SignatureVersion) -> Result<Vec<u8>, SignError> {
        // Windows spells GUIDs in lower case.
        let bytes = self.signed_bytes(message, version, QueueNames::PropertyLower)?;
        self.attach(message, version, vec![0; self.key.public().size()].into());
        Ok(bytes)
    }

    /// The expensive part of signing, whose success does not depend on the message.
    pub(crate) fn complete<R: TryCryptoRng + ?Sized>(
        &self,
        message: &mut UserMessage,
        version: SignatureVersion,
        bytes: &[u8],
        random: &mut R,
    ) -> Result<(), SignError> {
        let mut value = self.key.sign(self.hash, bytes, random).ok_or(SignError::Failed(self.hash))?;
        value.reverse();
        self.attach(message, version, value.into());
        Ok(())
    }

    fn signed_bytes(
        &self,
        message: &UserMessage,
        version: SignatureVersion,
        spelling: QueueNames,
    ) -> Result<Vec<u8>, SignError> {
        if self.certificate.key() != self.key.public() {
            return Err(SignError::OtherKey);
        }
        if version == SignatureVersion::V3 && message.multi_queue.is_none() {
            return Err(SignError::NoLists);
        }
        self.hash.start().ok_or(SignError::ObsoleteHash(self.hash))?;
        signed_bytes(message, version, self.form.reading(spelling)).ok_or(SignError::NoName)
    }

    fn attach(&self, message: &mut UserMessage, version: SignatureVersion, value: Bytes) {
        message.properties.hash_algorithm = self.hash.calg();
        let security = message.security.get_or_insert_default();
        security.flags |= SecurityHeader::DATA_PRESENT | SecurityHeader::DEFAULT_PROVIDER;
        security.sender_certificate = SecurityItem::new(self.certificate.der().clone());
        match (version, &mut message.multi_queue) {
            (SignatureVersion::V3, Some(multi_queue)) => multi_queue.signature.value = value,
            _ => security.signature = SecurityItem::new(value),
        }
    }
}

/// Writes the defaults of absent signed fields into the message. A receiver then computes the same hash whether it
/// omits an absent field or hashes its default.
pub(crate) fn fill_signed_defaults(message: &mut UserMessage, version: SignatureVersion) {
    message.properties.label.get_or_insert_with(|| WideText::from_text(""));
    if version != SignatureVersion::V1 {
        message.user.connector_type.get_or_insert(Guid::NULL);
    }
}

impl SignatureForm {
    const fn reading(self, spelling: QueueNames) -> SignatureLayout {
        match self {
            // An application that uses one queue for both purposes has set both properties.
            Self::Property => SignatureLayout { same_as_admin_repeated: true, ..SignatureLayout::new(spelling) },
            Self::Wire => SignatureLayout::new(QueueNames::Wire),
        }
    }
}
