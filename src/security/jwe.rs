mod content;
mod received;
mod serialized;

use aes_gcm::aead::{AeadInOut, KeyInit};
use aes_gcm::{Aes256Gcm, Nonce};
use base64ct::{Base64UrlUnpadded, Encoding};
use rand::TryCryptoRng;
pub use received::{BadJwe, DecryptedJwe, ReceivedJwe};
use zeroize::Zeroizing;

use super::PublicKey;

/// A body in the compact form of JSON Web Encryption (RFC 7516), using RSA-OAEP-256 for the key and A256GCM for the
/// content. Unlike MSMQ's own format, it is widely supported and detects tampering.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jwe(String);

/// An error in creating a JWE.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the receiver's key is too short for RSA-OAEP-256 (it needs 784 bits), or the random number generator failed")]
pub struct JweEncryptError;

const HEADER: &str = r#"{"alg":"RSA-OAEP-256","enc":"A256GCM"}"#;
const KEY_SIZE: usize = 32;
const NONCE_SIZE: usize = 12;

impl Jwe {
    /// Encrypts a body for `receiver` with a fresh content key.
    pub fn seal<R: TryCryptoRng + ?Sized>(
        plaintext: &[u8],
        receiver: &PublicKey,
        random: &mut R,
    ) -> Result<Self, JweEncryptError> {
        let mut key = Zeroizing::new([0; KEY_SIZE]);
        let mut nonce = [0; NONCE_SIZE];
        random.try_fill_bytes(&mut key[..]).map_err(|_| JweEncryptError)?;
        random.try_fill_bytes(&mut nonce).map_err(|_| JweEncryptError)?;
        let wrapped = receiver.encrypt_oaep(&key[..], random).ok_or(JweEncryptError)?;
        let header = Base64UrlUnpadded::encode_string(HEADER.as_bytes());
        let mut body = plaintext.to_vec();
        let tag = Aes256Gcm::new(&(*key).into())
            .encrypt_inout_detached(&Nonce::from(nonce), header.as_bytes(), body.as_mut_slice().into())
            .map_err(|_| JweEncryptError)?;
        let parts = [&wrapped[..], &nonce, &body, &tag].map(Base64UrlUnpadded::encode_string);
        Ok(Self(format!("{header}.{}", parts.join("."))))
    }

    /// Returns the compact serialization.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::security::{Keyring, PrivateKey};

    fn key() -> PrivateKey {
        PrivateKey::from_pem(include_str!("../../tests/fixtures/vectors/keys/qm-local-1024.pem")).unwrap()
    }

    fn other_key() -> PrivateKey {
        PrivateKey::from_pem(include_str!("../../tests/fixtures/vectors/keys/qm-other-1024.pem")).unwrap()
    }

    fn open(text: &str, key: &PrivateKey) -> Option<Bytes> {
        let decrypted =
            ReceivedJwe::read(text.as_bytes())?.open(&Keyring::new(key), PublicKey::MIN_BITS, &mut rand::rng());
        Some(decrypted.ok()??.0.plaintext)
    }

    #[test]
    fn only_the_recipient_can_decrypt() {
        for body in [&b""[..], b"body", &vec![7; 100_000]] {
            let jwe = Jwe::seal(body, key().public(), &mut rand::rng()).unwrap();
            assert_eq!(jwe.as_str().matches('.').count(), 4);
            assert_eq!(open(jwe.as_str(), &key()).unwrap(), body);
            assert_eq!(open(jwe.as_str(), &other_key()), None);
        }
    }

    #[test]
    fn altering_any_part_fails_decryption() {
        let jwe = Jwe::seal(b"body", key().public(), &mut rand::rng()).unwrap();
        let parts: Vec<&str> = jwe.as_str().split('.').collect();
        for part in 0..parts.len() {
            for at in [0, parts[part].len() / 2] {
                let mut altered: Vec<String> = parts.iter().map(|part| (*part).to_owned()).collect();
                let letter = if altered[part].as_bytes()[at] == b'A' { "B" } else { "A" };
                altered[part].replace_range(at..=at, letter);
                assert!(open(&altered.join("."), &key()).is_none(), "{part} {at}");
            }
        }
    }
}
