use aes::{Aes128, Aes192, Aes256};
use aes_gcm::aead::consts::U12;
use aes_gcm::aead::{AeadInOut, Nonce, Tag};
use aes_gcm::{Aes128Gcm, Aes256Gcm, AesGcm};
use cbc::cipher::{Array, BlockCipherDecrypt, BlockModeDecrypt, InnerIvInit, KeyInit};
use hmac::{Hmac, Mac};
use sha2::{Sha256, Sha384, Sha512};

/// The content encryption algorithm of a JWE (RFC 7518 5.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ContentEncryption {
    A128Gcm,
    A192Gcm,
    A256Gcm,
    A128CbcHs256,
    A192CbcHs384,
    A256CbcHs512,
}

/// The encrypted content of a JWE, with its IV, tag and authenticated data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct EncryptedContent {
    pub(super) initialization_vector: Vec<u8>,
    pub(super) ciphertext: Vec<u8>,
    pub(super) tag: Vec<u8>,
    /// Additional authenticated data.
    pub(super) associated: Vec<u8>,
}

impl ContentEncryption {
    /// Parses the value of `enc`. Returns `None` if it is not supported.
    pub(super) fn of(enc: &str) -> Option<Self> {
        Some(match enc {
            "A128GCM" => Self::A128Gcm,
            "A192GCM" => Self::A192Gcm,
            "A256GCM" => Self::A256Gcm,
            "A128CBC-HS256" => Self::A128CbcHs256,
            "A192CBC-HS384" => Self::A192CbcHs384,
            "A256CBC-HS512" => Self::A256CbcHs512,
            _ => return None,
        })
    }

    /// Decrypts the content. Returns `None` if the key length is wrong or authentication fails.
    pub(super) fn open(self, key: &[u8], sealed: &EncryptedContent) -> Option<Vec<u8>> {
        match self {
            Self::A128Gcm => open_gcm::<Aes128Gcm>(key, sealed),
            Self::A192Gcm => open_gcm::<AesGcm<Aes192, U12>>(key, sealed),
            Self::A256Gcm => open_gcm::<Aes256Gcm>(key, sealed),
            Self::A128CbcHs256 => open_cbc::<Aes128, Hmac<Sha256>>(key, 32, sealed),
            Self::A192CbcHs384 => open_cbc::<Aes192, Hmac<Sha384>>(key, 48, sealed),
            Self::A256CbcHs512 => open_cbc::<Aes256, Hmac<Sha512>>(key, 64, sealed),
        }
    }
}

/// Decrypts AES-GCM (RFC 7518 5.3).
fn open_gcm<C: AeadInOut + KeyInit>(key: &[u8], sealed: &EncryptedContent) -> Option<Vec<u8>> {
    let cipher = C::new_from_slice(key).ok()?;
    let nonce = Nonce::<C>::try_from(sealed.initialization_vector.as_slice()).ok()?;
    let tag = Tag::<C>::try_from(sealed.tag.as_slice()).ok()?;
    let mut text = sealed.ciphertext.clone();
    cipher.decrypt_inout_detached(&nonce, &sealed.associated, text.as_mut_slice().into(), &tag).ok()?;
    Some(text)
}

/// Decrypts AES-CBC with HMAC (RFC 7518 5.2.2.2): the first half of the key is for the MAC, the second for the cipher.
/// The MAC is verified first, so that there is no padding oracle.
fn open_cbc<C: BlockCipherDecrypt + KeyInit, M: Mac + KeyInit>(
    key: &[u8],
    key_size: usize,
    sealed: &EncryptedContent,
) -> Option<Vec<u8>> {
    let EncryptedContent { initialization_vector, ciphertext, tag, associated } = sealed;
    if key.len() != key_size || tag.len() != key_size / 2 {
        return None;
    }
    let (code_key, cipher_key) = key.split_at(key_size / 2);
    let mut code = <M as KeyInit>::new_from_slice(code_key).ok()?;
    code.update(associated);
    code.update(initialization_vector);
    code.update(ciphertext);
    code.update(&(associated.len() as u64 * 8).to_be_bytes());
    code.verify_truncated_left(tag).ok()?;

    let vector = Array::try_from(initialization_vector.as_slice()).ok()?;
    let mut text = ciphertext.clone();
    let (blocks, rest) = Array::slice_as_chunks_mut(&mut text);
    if !rest.is_empty() {
        return None;
    }
    cbc::Decryptor::inner_iv_init(C::new_from_slice(cipher_key).ok()?, &vector).decrypt_blocks(blocks);
    let padding = *text.last()?;
    let end = text.len().checked_sub(padding.into())?;
    let is_padding = (1..=16).contains(&padding) && text.get(end..)?.iter().all(|byte| *byte == padding);
    text.truncate(end);
    is_padding.then_some(text)
}
