//! The hashes, signature versions and ciphers that a route can require.

use crate::config::reading::raw::Section;
use crate::security::{Cipher, KeyForm, KnownKeyForms};

/// `from.min_hash`: a signature's hash algorithm, ordered from weakest to strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hash {
    /// MD2. Signatures with it are always refused.
    Md2,
    /// MD4. Signatures with it are always refused.
    Md4,
    /// MD5.
    Md5,
    /// SHA-1.
    Sha1,
    /// SHA-256.
    Sha256,
    /// SHA-512.
    Sha512,
}

/// `from.min_signature`: a signature version. Later versions cover more of the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signature {
    /// Version 1.0.
    V1,
    /// Version 2.0.
    V2,
    /// Version 3.0.
    V3,
}

/// An element of `from.ciphers`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CipherChoice {
    /// AES with 128 bits.
    Aes128,
    /// AES with 192 bits.
    Aes192,
    /// AES with 256 bits.
    Aes256,
    /// RC2.
    Rc2,
    /// RC4.
    Rc4,
    /// Allows the other ciphers with an RSA key of less than 1024 bits.
    Rsa512,
}

impl CipherChoice {
    /// The default of `from.ciphers`.
    pub const DEFAULT: [Self; 3] = [Self::Aes128, Self::Aes192, Self::Aes256];

    /// The shortest RSA key that `rsa512` admits.
    pub(crate) const SHORT_KEY_BITS: usize = 512;

    pub(crate) const fn of(cipher: Cipher) -> Self {
        match cipher {
            Cipher::Aes128 => Self::Aes128,
            Cipher::Aes192 => Self::Aes192,
            Cipher::Aes256 => Self::Aes256,
            Cipher::Rc2 => Self::Rc2,
            Cipher::Rc4 => Self::Rc4,
        }
    }

    /// Returns the cipher, or `None` for `rsa512`, which is a key length.
    pub(crate) fn cipher(self) -> Option<Cipher> {
        Cipher::ALL.into_iter().find(|cipher| Self::of(*cipher) == self)
    }
}

/// Returns the `from.ciphers` line that allows these choices.
pub(crate) fn ciphers_line(choices: impl Iterator<Item = CipherChoice>) -> String {
    let words: Vec<_> =
        choices.map(|choice| format!("\"{}\"", choice.cipher().map_or("rsa512", Cipher::name))).collect();
    format!("from.ciphers = [{}]", words.join(", "))
}

/// Reads `from.key_salt` and `from.rc2_effective_bits`.
pub(super) fn read_key_forms(from: &Section<'_>) -> KnownKeyForms {
    let salt = from.choice("key_salt", &[("zero", KeyForm::ZeroSalt), ("none", KeyForm::AsTransported)]);
    let bits = from.integer("rc2_effective_bits", 0..=u64::MAX).and_then(|bits| match bits.value {
        40 => Some(KeyForm::Effective40),
        128 => Some(KeyForm::AsTransported),
        other => {
            from.error("rc2_effective_bits", bits.line, format!("{other} is not 40 or 128"));
            None
        }
    });
    KnownKeyForms { of_40_bits: salt.map(|salt| salt.value), of_128_bits: bits }
}
