use std::fmt;

use bytes::Bytes;
use msmq::wire::{SecurityHeader, SecurityItem, UserMessage};
use rand::TryCryptoRng;
use zeroize::Zeroizing;

use super::simple_blob::SimpleBlob;
use super::{Cipher, Provider, PublicKey};

/// A symmetric key for one receiver, with its wrapped form (MS-MQQB 3.1.7.1.5). Reused for many bodies; see
/// [`SendKeyCache`](super::SendKeyCache).
pub struct BodyEncryptionKey {
    provider: Provider,
    cipher: Cipher,
    octets: Zeroizing<Vec<u8>>,
    encryption_key: Bytes,
}

/// Why a body can't be encrypted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncryptError {
    /// The provider does not support the cipher, such as AES with the base provider.
    #[error("the {provider} provider does not support {cipher}")]
    NoSuchCipher {
        /// The provider.
        provider: Provider,
        /// The unsupported cipher.
        cipher: Cipher,
    },
    /// The RSA key is too short, or the random number generator failed.
    #[error("the receiver's key is too short, or the random number generator failed")]
    Failed,
    /// The message is already encrypted.
    #[error("the message is already encrypted")]
    Encrypted,
}

impl BodyEncryptionKey {
    /// Generates a symmetric key and wraps it for `receiver`.
    pub fn generate<R: TryCryptoRng + ?Sized>(
        provider: Provider,
        cipher: Cipher,
        receiver: &PublicKey,
        random: &mut R,
    ) -> Result<Self, EncryptError> {
        let size = provider.key_size(cipher).ok_or(EncryptError::NoSuchCipher { provider, cipher })?;
        let mut octets = Zeroizing::new(vec![0; size]);
        random.try_fill_bytes(&mut octets).map_err(|_| EncryptError::Failed)?;
        let value = receiver.encrypt(&octets, random).ok_or(EncryptError::Failed)?;
        Ok(Self { provider, cipher, octets, encryption_key: SimpleBlob::encode(cipher, &value) })
    }

    /// Returns the provider, which determines the privacy level.
    pub const fn provider(&self) -> Provider {
        self.provider
    }

    /// The cipher.
    pub const fn cipher(&self) -> Cipher {
        self.cipher
    }

    /// Encrypts the body of `message` and sets its encryption fields. Sign the message first.
    ///
    /// An unsigned message names the provider explicitly; in a signed one the privacy level implies it.
    pub fn seal(&self, message: &mut UserMessage) -> Result<(), EncryptError> {
        if message.is_encrypted() {
            return Err(EncryptError::Encrypted);
        }
        let signed = message.is_signed();
        let properties = &mut message.properties;
        let body = self.cipher.encrypt(&self.octets, &properties.body).ok_or(EncryptError::Failed)?;
        let body_type = properties.body_type;
        properties.set_body(body.into(), body_type);
        properties.encryption_algorithm = self.cipher.calg();
        properties.privacy_level = self.provider.privacy_level();

        let security = message.security.get_or_insert_default();
        security.flags |= SecurityHeader::ENCRYPTED | SecurityHeader::DATA_PRESENT;
        security.encryption_key = SecurityItem::new(self.encryption_key.clone());
        if !signed {
            security.flags &= !SecurityHeader::DEFAULT_PROVIDER;
            security.provider_info = SecurityItem::new(self.provider.info());
        }
        Ok(())
    }
}

/// Omits the key.
impl fmt::Debug for BodyEncryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BodyEncryptionKey({}, {})", self.provider, self.cipher)
    }
}
