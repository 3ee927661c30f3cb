//! The ciphers of bodies (MS-MQMQ 2.2.19.3, MS-MQQB 3.1.7.1.5): CBC with an IV of zeros and PKCS#5 padding, or the bare
//! RC4 stream.

use std::fmt;

use aes::{Aes128, Aes192, Aes256};
use cbc::cipher::{
    Array, BlockCipherDecrypt, BlockCipherEncrypt, BlockModeDecrypt, BlockModeEncrypt, InnerIvInit, KeyInit,
    StreamCipher,
};
use rc2::Rc2;
use rc4::Rc4;
use subtle::{Choice, ConstantTimeEq, ConstantTimeLess};

/// A body cipher, as identified by the `EncryptionAlgorithm` field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Cipher {
    /// AES with a 128-bit key (FIPS 197).
    Aes128,
    /// AES with a 192-bit key (FIPS 197).
    Aes192,
    /// AES with a 256-bit key (FIPS 197).
    Aes256,
    /// RC2 with a 40-bit or 128-bit key (RFC 2268).
    Rc2,
    /// The RC4 stream cipher with a 40-bit or 128-bit key.
    Rc4,
}

/// How an RC2 or RC4 key is applied, where the specification is ambiguous.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum KeyForm {
    /// The key as transported, with all bits effective. This is the default.
    AsTransported,
    /// A 40-bit key with eleven zero bytes of salt.
    ZeroSalt,
    /// RC2 with 40 effective bits, however long the key.
    Effective40,
}

/// The forms that senders are known to use. They decide only where the message itself does not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KnownKeyForms {
    /// For 40-bit keys of RC2 and RC4.
    pub(crate) of_40_bits: Option<KeyForm>,
    /// For 128-bit keys of RC2.
    pub(crate) of_128_bits: Option<KeyForm>,
}

impl Cipher {
    /// Every cipher.
    pub const ALL: [Self; 5] = [Self::Aes128, Self::Aes192, Self::Aes256, Self::Rc2, Self::Rc4];

    /// The cipher of an `EncryptionAlgorithm` field.
    pub const fn from_calg(calg: u32) -> Option<Self> {
        Some(match calg {
            0x660E => Self::Aes128,
            0x660F => Self::Aes192,
            0x6610 => Self::Aes256,
            0x6602 => Self::Rc2,
            0x6801 => Self::Rc4,
            _ => return None,
        })
    }

    /// The value of an `EncryptionAlgorithm` field.
    pub const fn calg(self) -> u32 {
        match self {
            Self::Aes128 => 0x660E,
            Self::Aes192 => 0x660F,
            Self::Aes256 => 0x6610,
            Self::Rc2 => 0x6602,
            Self::Rc4 => 0x6801,
        }
    }

    /// Returns the name used in the configuration.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Aes128 => "aes128",
            Self::Aes192 => "aes192",
            Self::Aes256 => "aes256",
            Self::Rc2 => "rc2",
            Self::Rc4 => "rc4",
        }
    }

    /// Returns the block size in bytes; 1 for a stream cipher.
    pub(super) const fn block_size(self) -> usize {
        match self {
            Self::Aes128 | Self::Aes192 | Self::Aes256 => 16,
            Self::Rc2 => 8,
            Self::Rc4 => 1,
        }
    }

    /// Returns whether `length` is a valid ciphertext length.
    pub(super) const fn may_have_length(self, length: usize) -> bool {
        match self {
            Self::Rc4 => true,
            _ => length > 0 && length.is_multiple_of(self.block_size()),
        }
    }

    /// Returns the ways in which a key of `key_size` bytes may have been applied, the default first.
    pub(super) const fn key_forms(self, key_size: usize) -> &'static [KeyForm] {
        match (self, key_size) {
            (Self::Rc2, 16) => &[KeyForm::AsTransported, KeyForm::Effective40],
            (Self::Rc2 | Self::Rc4, 5) => &[KeyForm::AsTransported, KeyForm::ZeroSalt],
            _ => &[KeyForm::AsTransported],
        }
    }

    /// Encrypts `plaintext`. Returns `None` if the key length is invalid for this cipher.
    pub(super) fn encrypt(self, key: &[u8], plaintext: &[u8]) -> Option<Vec<u8>> {
        let block = self.block_size();
        let mut text = Vec::with_capacity(plaintext.len() + block);
        text.extend_from_slice(plaintext);
        if self != Self::Rc4 {
            let padding = block - plaintext.len() % block;
            text.resize(plaintext.len() + padding, padding as u8);
        }
        match self {
            Self::Aes128 => encrypt_cbc(Aes128::new_from_slice(key).ok()?, &mut text),
            Self::Aes192 => encrypt_cbc(Aes192::new_from_slice(key).ok()?, &mut text),
            Self::Aes256 => encrypt_cbc(Aes256::new_from_slice(key).ok()?, &mut text),
            Self::Rc2 => encrypt_cbc(rc2(key, KeyForm::AsTransported)?, &mut text),
            Self::Rc4 => Rc4::new_from_slice(key).ok()?.apply_keystream(&mut text),
        }
        Some(text)
    }

    /// Decrypts `ciphertext`, which must have a [valid length](Self::may_have_length). Returns `None` if the key length
    /// is invalid for this cipher. The padding is checked but not removed, so that a wrong key takes as long as the
    /// right one.
    pub(super) fn decrypt(self, key: &[u8], form: KeyForm, ciphertext: &[u8]) -> Option<Decrypted> {
        let mut text = ciphertext.to_vec();
        match self {
            Self::Aes128 => decrypt_cbc(Aes128::new_from_slice(key).ok()?, &mut text),
            Self::Aes192 => decrypt_cbc(Aes192::new_from_slice(key).ok()?, &mut text),
            Self::Aes256 => decrypt_cbc(Aes256::new_from_slice(key).ok()?, &mut text),
            Self::Rc2 => decrypt_cbc(rc2(key, form)?, &mut text),
            Self::Rc4 => match form {
                KeyForm::ZeroSalt => Rc4::new_from_slice(&salted(key)?).ok()?.apply_keystream(&mut text),
                _ => Rc4::new_from_slice(key).ok()?.apply_keystream(&mut text),
            },
        }
        let (padding, well_padded) = match self {
            Self::Rc4 => (0, Choice::from(1)),
            _ => padding(&text, self.block_size()),
        };
        Some(Decrypted { text, padding, well_padded })
    }
}

/// Formats as the name used in the configuration.
impl fmt::Display for Cipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The raw output of a decryption, which is garbage if the key was wrong.
pub(super) struct Decrypted {
    text: Vec<u8>,
    /// Padding length in bytes; meaningless unless `well_padded`.
    padding: u8,
    pub(super) well_padded: Choice,
}

impl Decrypted {
    /// Returns the padding length. A longer padding is less likely to be valid by chance.
    pub(super) const fn padding(&self) -> u8 {
        self.padding
    }

    /// The text without its padding.
    pub(super) fn into_plaintext(mut self) -> Vec<u8> {
        self.text.truncate(self.text.len().saturating_sub(self.padding.into()));
        self.text
    }
}

/// Returns the padding length of `text` and whether the padding is valid (RFC 2898 6.1.1): n bytes of value n, from 1
/// to the block size. Runs in constant time.
fn padding(text: &[u8], block: usize) -> (u8, Choice) {
    let last = text.get(text.len().saturating_sub(block)..).unwrap_or_default();
    let count = last.last().copied().unwrap_or_default();
    let mut good = !count.ct_eq(&0) & count.ct_lt(&(block as u8 + 1));
    for (from_end, byte) in last.iter().rev().enumerate() {
        let is_padding = (from_end as u8).ct_lt(&count);
        good &= !is_padding | byte.ct_eq(&count);
    }
    (count, good)
}

fn encrypt_cbc<C: BlockCipherEncrypt>(cipher: C, text: &mut [u8]) {
    let (blocks, _) = Array::slice_as_chunks_mut(text);
    cbc::Encryptor::inner_iv_init(cipher, &Array::default()).encrypt_blocks(blocks);
}

fn decrypt_cbc<C: BlockCipherDecrypt>(cipher: C, text: &mut [u8]) {
    let (blocks, _) = Array::slice_as_chunks_mut(text);
    cbc::Decryptor::inner_iv_init(cipher, &Array::default()).decrypt_blocks(blocks);
}

/// Creates an RC2 cipher with the effective key length that `form` selects.
fn rc2(key: &[u8], form: KeyForm) -> Option<Rc2> {
    match (form, key.len()) {
        (KeyForm::AsTransported, 5 | 16) => Some(Rc2::new_with_eff_key_len(key, key.len() * 8)),
        (KeyForm::Effective40, 5 | 16) => Some(Rc2::new_with_eff_key_len(key, 40)),
        (KeyForm::ZeroSalt, 5) => Some(Rc2::new_with_eff_key_len(&salted(key)?, 40)),
        _ => None,
    }
}

/// Extends a 40-bit key with a salt of zeros.
fn salted(key: &[u8]) -> Option<[u8; 16]> {
    let mut salted = [0; 16];
    salted.first_chunk_mut::<5>()?.copy_from_slice(key.first_chunk::<5>()?);
    Some(salted)
}
