use bytes::Bytes;
use rand::TryCryptoRng;

use super::signed_fields::{ending, hash_beginning};
use super::{Certificate, HashAlgorithm, PrivateKey, QueueNames, SignatureLayout, SignatureVersion};
use crate::mqqb::wire::{SecurityHeader, SecurityItem, UserMessage};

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

impl Signer<'_> {
    /// Signs `message`, and sets its signature, certificate and hash algorithm.
    pub fn sign<R: TryCryptoRng + ?Sized>(
        &self,
        message: &mut UserMessage,
        version: SignatureVersion,
        random: &mut R,
    ) -> Result<(), SignError> {
        if self.certificate.key() != self.key.public() {
            return Err(SignError::OtherKey);
        }
        if version == SignatureVersion::V3 && message.multi_queue.is_none() {
            return Err(SignError::NoLists);
        }
        let mut hash = self.hash.start().ok_or(SignError::ObsoleteHash(self.hash))?;
        hash_beginning(message, &message.properties.body, &mut hash);
        hash.update(&ending(message, version, self.form.reading()).ok_or(SignError::NoName)?);
        let value = self.key.sign(self.hash.digest_info(), &hash.finish(), random);
        let mut value = value.ok_or(SignError::Failed(self.hash))?;
        value.reverse();
        let value = Bytes::from(value);

        message.properties.hash_algorithm = self.hash.calg();
        let security = message.security.get_or_insert_default();
        security.flags |= SecurityHeader::DATA_PRESENT | SecurityHeader::DEFAULT_PROVIDER;
        security.sender_certificate = SecurityItem::new(self.certificate.der().clone());
        match (version, &mut message.multi_queue) {
            (SignatureVersion::V3, Some(multi_queue)) => multi_queue.signature.value = value,
            _ => security.signature = SecurityItem::new(value),
        }
        Ok(())
    }
}

impl SignatureForm {
    const fn reading(self) -> SignatureLayout {
        match self {
            // An application that uses one queue for both purposes has set both properties.
            Self::Property => {
                SignatureLayout { same_as_admin_repeated: true, ..SignatureLayout::new(QueueNames::Property) }
            }
            Self::Wire => SignatureLayout::new(QueueNames::Wire),
        }
    }
}
