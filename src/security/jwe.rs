mod content;
mod received;
mod serialized;

use aes_gcm::aead::{AeadInOut, KeyInit};
use aes_gcm::{Aes256Gcm, Nonce, Tag};
use base64ct::{Base64UrlUnpadded, Encoding};
use bytes::Bytes;
use rand::TryCryptoRng;
pub use received::{BadJwe, DecryptedJwe, ReceivedJwe};
use serde::Deserialize;
use zeroize::Zeroizing;

use super::{PrivateKey, PublicKey};

/// A body in the compact form of JSON Web Encryption (RFC 7516), using RSA-OAEP-256 for the key and A256GCM for the
/// content. Unlike MSMQ's own format, it is widely supported and detects tampering.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jwe(String);

/// An error in creating a JWE.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the receiver's key is too short for RSA-OAEP-256 (it needs 784 bits), or the random number generator failed")]
pub struct JweEncryptError;

/// An error in decrypting a compact JWE.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JweDecryptError {
    /// The text is not five base64url parts with a JSON header.
    #[error("the text is not a JWE in compact form")]
    Form,
    /// The JWE uses an unsupported algorithm, compression or critical extension.
    #[error("the JWE uses {0}; expected RSA-OAEP-256 with A256GCM, without compression or critical extensions")]
    Algorithm(String),
    /// Any other failure. The causes are deliberately indistinguishable.
    #[error("cannot decrypt the JWE: it is damaged or encrypted for another receiver")]
    Closed,
}

/// The JWE header fields that are checked.
#[derive(Deserialize)]
struct Header {
    alg: String,
    enc: String,
    zip: Option<String>,
    crit: Option<Vec<String>>,
}

const HEADER: &str = r#"{"alg":"RSA-OAEP-256","enc":"A256GCM"}"#;
const KEY_SIZE: usize = 32;
const NONCE_SIZE: usize = 12;
const TAG_SIZE: usize = 16;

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

    /// Decrypts a compact JWE with the first of `keys` that works.
    pub fn open<'a, R: TryCryptoRng + ?Sized>(
        text: &str,
        keys: impl IntoIterator<Item = &'a PrivateKey>,
        random: &mut R,
    ) -> Result<Bytes, JweDecryptError> {
        let mut parts = text.split('.');
        let mut part = || parts.next().ok_or(JweDecryptError::Form);
        let header = part()?;
        let mut decoded = || Base64UrlUnpadded::decode_vec(part()?).map_err(|_| JweDecryptError::Form);
        let (wrapped, nonce, body, tag) = (decoded()?, decoded()?, decoded()?, decoded()?);
        if parts.next().is_some() {
            return Err(JweDecryptError::Form);
        }
        read_header(header)?;
        let nonce = <[u8; NONCE_SIZE]>::try_from(nonce).map_err(|_| JweDecryptError::Form)?;
        let tag = <[u8; TAG_SIZE]>::try_from(tag).map_err(|_| JweDecryptError::Form)?;
        for key in keys {
            let Some(key) = key.decrypt_oaep(&wrapped, random) else { continue };
            let Ok(cipher) = Aes256Gcm::new_from_slice(&key) else { continue };
            let mut plaintext = body.clone();
            let opened = cipher.decrypt_inout_detached(
                &Nonce::from(nonce),
                header.as_bytes(),
                plaintext.as_mut_slice().into(),
                &Tag::from(tag),
            );
            if opened.is_ok() {
                return Ok(plaintext.into());
            }
        }
        Err(JweDecryptError::Closed)
    }
}

fn read_header(header: &str) -> Result<(), JweDecryptError> {
    let header = Base64UrlUnpadded::decode_vec(header).map_err(|_| JweDecryptError::Form)?;
    let header: Header = serde_json::from_slice(&header).map_err(|_| JweDecryptError::Form)?;
    let expected = header.alg == "RSA-OAEP-256" && header.enc == "A256GCM";
    if expected && header.zip.is_none() && header.crit.is_none() {
        return Ok(());
    }
    let zip = header.zip.map_or_default(|zip| format!(", compressed by {zip}"));
    Err(JweDecryptError::Algorithm(format!("{} with {}{zip}", header.alg, header.enc)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> PrivateKey {
        PrivateKey::from_pem(include_str!("../../tests/fixtures/vectors/keys/qm-local-1024.pem")).unwrap()
    }

    fn other_key() -> PrivateKey {
        PrivateKey::from_pem(include_str!("../../tests/fixtures/vectors/keys/qm-other-1024.pem")).unwrap()
    }

    fn open(text: &str) -> Result<Bytes, JweDecryptError> {
        Jwe::open(text, [&other_key(), &key()], &mut rand::rng())
    }

    #[test]
    fn only_the_recipient_can_decrypt() {
        for body in [&b""[..], b"body", &vec![7; 100_000]] {
            let jwe = Jwe::seal(body, key().public(), &mut rand::rng()).unwrap();
            assert_eq!(jwe.as_str().matches('.').count(), 4);
            assert_eq!(open(jwe.as_str()).unwrap(), body);
            let opened = Jwe::open(jwe.as_str(), [&other_key()], &mut rand::rng());
            assert_eq!(opened, Err(JweDecryptError::Closed));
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
                assert!(open(&altered.join(".")).is_err(), "{part} {at}");
            }
        }
    }

    #[test]
    fn malformed_or_unsupported_jwes_give_a_specific_error() {
        let jwe = Jwe::seal(b"body", key().public(), &mut rand::rng()).unwrap();
        let rest = jwe.as_str().split_once('.').unwrap().1;
        for text in
            ["", ".", "....", "a.b.c", &format!("{}.", jwe.as_str()), &format!("%.{rest}"), &format!("e30.{rest}")]
        {
            assert_eq!(open(text), Err(JweDecryptError::Form), "{text}");
        }
        for header in [
            r#"{"alg":"RSA1_5","enc":"A256GCM"}"#,
            r#"{"alg":"RSA-OAEP-256","enc":"A128CBC-HS256"}"#,
            r#"{"alg":"RSA-OAEP-256","enc":"A256GCM","zip":"DEF"}"#,
            r#"{"alg":"RSA-OAEP-256","enc":"A256GCM","crit":["exp"]}"#,
        ] {
            let text = format!("{}.{rest}", Base64UrlUnpadded::encode_string(header.as_bytes()));
            assert!(matches!(open(&text), Err(JweDecryptError::Algorithm(_))), "{header}");
        }
        // The header is authenticated byte for byte, so an equivalent one fails.
        let header = r#"{"enc":"A256GCM","alg":"RSA-OAEP-256"}"#;
        let text = format!("{}.{rest}", Base64UrlUnpadded::encode_string(header.as_bytes()));
        assert_eq!(open(&text), Err(JweDecryptError::Closed));
    }
}
