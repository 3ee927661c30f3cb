//! The hashes, signature versions and ciphers that a route can require.

use crate::security::Cipher;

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
