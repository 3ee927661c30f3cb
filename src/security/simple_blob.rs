use bytes::Bytes;
use msmq::wire::UserMessage;

use super::{Cipher, Provider, PublicKey};

/// `bType` SIMPLEBLOB, `bVersion`, reserved.
const PREFIX: [u8; 4] = [0x01, 0x02, 0x00, 0x00];
/// The algorithm of the key that encrypts the key: `CALG_RSA_KEYX`.
const KEY_EXCHANGE: [u8; 4] = [0x00, 0xA4, 0x00, 0x00];

/// A symmetric key wrapped with the receiver's public key, as sent in a message (MS-MQQB 2.4.2).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SimpleBlob {
    /// `sessionKeyAlgorithm`.
    pub(super) calg: u32,
    /// `encryptedKey`: little-endian, as long as the modulus, or longer with zeros at its end.
    pub(super) value: Bytes,
}

impl SimpleBlob {
    const HEADER_SIZE: usize = PREFIX.len() + 4 /* sessionKeyAlgorithm */ + KEY_EXCHANGE.len();

    /// Decodes a blob. Its bytes are public, so this need not run in constant time.
    pub(super) fn decode(bytes: &Bytes) -> Option<Self> {
        let (calg, rest) = bytes.strip_prefix(&PREFIX)?.split_first_chunk()?;
        rest.strip_prefix(&KEY_EXCHANGE)?;
        Some(Self { calg: u32::from_le_bytes(*calg), value: bytes.slice(Self::HEADER_SIZE..) })
    }

    /// Encodes a blob from a big-endian, modulus-sized value.
    pub(super) fn encode(cipher: Cipher, value: &[u8]) -> Bytes {
        let mut blob = Vec::with_capacity(Self::HEADER_SIZE + value.len());
        blob.extend_from_slice(&PREFIX);
        blob.extend_from_slice(&cipher.calg().to_le_bytes());
        blob.extend_from_slice(&KEY_EXCHANGE);
        blob.extend(value.iter().rev());
        blob.into()
    }

    /// Returns the value without its padding, of which a sender can add any amount. It keeps whole words of eight bytes,
    /// because a valid value may end in a zero, and must differ from the invalid one without it.
    pub(super) fn unpadded_value(&self) -> Bytes {
        let significant = self.value.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        self.value.slice(..significant.next_multiple_of(8).min(self.value.len()))
    }

    /// Returns the big-endian value for a modulus of `size` bytes, or `None` if it is shorter or has non-zero bytes
    /// beyond that size.
    pub(super) fn value_for(&self, size: usize) -> Option<Vec<u8>> {
        let (value, beyond) = self.value.split_at_checked(size)?;
        beyond.iter().all(|byte| *byte == 0).then(|| value.iter().rev().copied().collect())
    }
}

/// Why no private key can decrypt a body. The texts name the AMQP headers from which a publisher's fields come.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidEncryption {
    #[error(
        "msmq-dest-symm-key has no valid 12-byte header: 01 02 00 00, the algorithm in little-endian, and 00 A4 00 00"
    )]
    NoHeader,
    #[error("the 12-byte header of msmq-dest-symm-key names another algorithm than msmq-encryption-alg")]
    OtherAlgorithm,
    #[error("msmq-dest-symm-key is too short to be encrypted with RSA")]
    ShortKey,
    #[error("msmq-privacy-level does not permit {0}; it is 5 for AES, and 3 or 1 for RC2 and RC4")]
    PrivacyLevel(Cipher),
    #[error("its body does not consist of whole blocks of {0}")]
    BodyLength(Cipher),
}

/// Checks the wrapped key of an encrypted message against its other fields, which needs no private key.
pub(crate) fn check_encryption(message: &UserMessage) -> Result<(), InvalidEncryption> {
    let Some(security) = message.security.as_ref().filter(|security| security.is_encrypted()) else { return Ok(()) };
    let properties = &message.properties;
    let blob = SimpleBlob::decode(&security.encryption_key.data).ok_or(InvalidEncryption::NoHeader)?;
    if blob.calg != properties.encryption_algorithm {
        return Err(InvalidEncryption::OtherAlgorithm);
    }
    if blob.value.len() < PublicKey::MIN_BITS / 8 {
        return Err(InvalidEncryption::ShortKey);
    }
    // The receiver may know more ciphers than the bridge.
    let Some(cipher) = Cipher::from_calg(blob.calg) else { return Ok(()) };
    let provider = Provider::of_privacy_level(properties.privacy_level);
    provider.and_then(|provider| provider.key_size(cipher)).ok_or(InvalidEncryption::PrivacyLevel(cipher))?;
    if !properties.body.is_empty() && !cipher.may_have_length(properties.body.len()) {
        return Err(InvalidEncryption::BodyLength(cipher));
    }
    Ok(())
}
