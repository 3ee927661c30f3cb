//! Decryption of message bodies (MS-MQQB 3.1.5.8.3).

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use msmq::wire::{Guid, UserMessage};
use rand::TryCryptoRng;
use subtle::{Choice, ConstantTimeEq};
use zeroize::Zeroizing;

use super::key_cache::KeyId;
use super::simple_blob::SimpleBlob;
use super::{Cipher, KeyFingerprint, KeyForm, Keyring, KnownKeyForms, PrivateKey, Provider};

/// A plaintext body: either never encrypted or successfully decrypted. Only [`ClearBody::of`] and [`EncryptedBody::open`]
/// create it.
#[derive(Clone, PartialEq, Eq)]
pub struct ClearBody {
    plaintext: Bytes,
    sealed_with: Option<EncryptionParameters>,
    private_key: Option<KeyFingerprint>,
    alternative: Option<(Bytes, KeyForm)>,
    /// Whether `alternative` may as well be the right plaintext.
    is_ambiguous: bool,
}

/// By how many bytes one valid padding must be longer than another to decide between two key forms. A wrong form gives
/// a valid padding of three bytes once in 16 million times.
const DECISIVE_PADDING: u8 = 2;

/// The parameters with which a body was encrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EncryptionParameters {
    /// The provider selected by the privacy level.
    pub provider: Provider,
    /// The cipher.
    pub cipher: Cipher,
    /// Size in bits of the RSA key that wrapped the symmetric key.
    pub key_bits: usize,
    /// How the symmetric key was applied.
    pub form: KeyForm,
}

/// The ciphers and key sizes that a queue accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CipherPolicy {
    /// The accepted ciphers.
    pub ciphers: Vec<Cipher>,
    /// The shortest accepted RSA key: 1024 bits, or 512 if `rsa512` is allowed.
    pub min_key_bits: usize,
}

/// Accepts AES with RSA keys of at least 1024 bits.
impl Default for CipherPolicy {
    fn default() -> Self {
        Self { ciphers: vec![Cipher::Aes128, Cipher::Aes192, Cipher::Aes256], min_key_bits: 1024 }
    }
}

/// The reason why a body cannot be decrypted. The sender gets the same acknowledgment class for all of them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecryptError {
    /// The queue does not accept the cipher named in the message's header.
    #[error("the body is encrypted with {0}, which the queue does not accept")]
    Cipher(Cipher),
    /// The symmetric key was wrapped with an RSA key that is shorter than the queue allows.
    #[error("the body's key is encrypted for an RSA key of {found} bits; the queue requires at least {least}")]
    ShortKey {
        /// The RSA key size in bits.
        found: usize,
        /// The policy's minimum in bits.
        least: usize,
    },
    /// Any other fault of the message, such as a wrong key. The causes are indistinguishable, because revealing the failed step would create a decryption
    /// oracle.
    #[error(
        "cannot decrypt the body: it is damaged, encrypted for another queue manager, or does not match its \
         header"
    )]
    Closed,
}

impl ClearBody {
    /// Returns the body of an unencrypted message, or `None` if it is encrypted.
    pub fn of(message: &UserMessage) -> Option<Self> {
        let plaintext = message.properties.body.clone();
        (!message.is_encrypted()).then_some(Self {
            plaintext,
            sealed_with: None,
            private_key: None,
            alternative: None,
            is_ambiguous: false,
        })
    }

    /// Returns the body of `message`, decrypting it if necessary without a key cache. May block for milliseconds.
    pub fn open<R: TryCryptoRng + ?Sized>(
        message: &UserMessage,
        keyring: &Keyring,
        policy: &CipherPolicy,
        random: &mut R,
    ) -> Result<Self, DecryptError> {
        if let Some(clear) = Self::of(message) {
            return Ok(clear);
        }
        let sealed = EncryptedBody::of(message, policy)?;
        Ok(sealed.open(&keyring.unwrap(&sealed, random), policy)?.0)
    }

    /// Returns the plaintext.
    pub const fn plaintext(&self) -> &Bytes {
        &self.plaintext
    }

    /// Returns the encryption parameters, or `None` if the body was not encrypted.
    pub const fn sealed_with(&self) -> Option<EncryptionParameters> {
        self.sealed_with
    }

    /// Returns the private key that the body was encrypted for.
    pub(crate) const fn private_key(&self) -> Option<KeyFingerprint> {
        self.private_key
    }

    /// Returns whether [`plaintext`](Self::plaintext) is only one of two possible plaintexts, and must not be used.
    ///
    /// RC2 and RC4 keys have two [forms](KeyForm), and a message does not name its own. The padding of RC2 nearly always
    /// decides, and so does a verified signature of the plaintext. Nothing else does for RC4 with a 40-bit key.
    pub const fn is_ambiguous(&self) -> bool {
        self.is_ambiguous
    }

    /// Returns the possible plaintexts of an encrypted body, each with the form of the key.
    pub(crate) fn readings(&self) -> impl Iterator<Item = (&Bytes, KeyForm)> {
        let first = self.sealed_with.map(|sealed_with| (&self.plaintext, sealed_with.form));
        first.into_iter().chain(self.alternative.as_ref().map(|(plaintext, form)| (plaintext, *form)))
    }

    /// Decides an ambiguous body by the forms that its sender is known to use. Call it after verifying the signature.
    ///
    /// # Errors
    /// The parameters of a body that stays ambiguous.
    pub(crate) fn resolve(&mut self, known: KnownKeyForms) -> Result<(), EncryptionParameters> {
        let Some(sealed_with) = self.sealed_with.filter(|_| self.is_ambiguous) else { return Ok(()) };
        let form = if sealed_with.provider == Provider::Base { known.of_40_bits } else { known.of_128_bits };
        self.choose(form.ok_or(sealed_with)? != sealed_with.form);
        Ok(())
    }

    /// Returns the second candidate plaintext, if both key forms give a valid padding.
    pub(super) fn alternative(&self) -> Option<&Bytes> {
        self.alternative.as_ref().map(|(plaintext, _)| plaintext)
    }

    /// Keeps only the first plaintext, or only the alternative.
    pub(super) fn choose(&mut self, is_alternative: bool) {
        self.is_ambiguous = false;
        let alternative = self.alternative.take().filter(|_| is_alternative);
        if let (Some((plaintext, form)), Some(sealed_with)) = (alternative, &mut self.sealed_with) {
            self.plaintext = plaintext;
            sealed_with.form = form;
        }
    }
}

/// Shows the size and encryption parameters, never the content.
impl fmt::Debug for ClearBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClearBody({} bytes, {:?})", self.plaintext.len(), self.sealed_with)
    }
}

/// An encrypted body with its parameters and wrapped key. Owns its data, so that it can move to a blocking thread.
#[derive(Clone, Debug)]
pub struct EncryptedBody {
    source: Guid,
    key_id: KeyId,
    encryption_key: Bytes,
    blob: SimpleBlob,
    body: Bytes,
}

impl EncryptedBody {
    /// Extracts the encrypted body of a message, checking `policy` and everything that needs no key.
    pub fn of(message: &UserMessage, policy: &CipherPolicy) -> Result<Self, DecryptError> {
        let properties = &message.properties;
        let security =
            message.security.as_ref().filter(|security| security.is_encrypted()).ok_or(DecryptError::Closed)?;
        let cipher = Cipher::from_calg(properties.encryption_algorithm).ok_or(DecryptError::Closed)?;
        if !policy.ciphers.contains(&cipher) {
            return Err(DecryptError::Cipher(cipher));
        }
        let provider = Provider::of_privacy_level(properties.privacy_level).ok_or(DecryptError::Closed)?;
        let encryption_key = security.encryption_key.data.clone();
        let blob = SimpleBlob::decode(&encryption_key).ok_or(DecryptError::Closed)?;
        let is_consistent = provider.key_size(cipher).is_some()
            && blob.calg == cipher.calg()
            && cipher.may_have_length(properties.body.len());
        if !is_consistent {
            return Err(DecryptError::Closed);
        }
        let source = message.user.source_queue_manager;
        let key_id = KeyId { provider, cipher, wrapped: blob.unpadded_value() };
        Ok(Self { source, key_id, encryption_key, blob, body: properties.body.clone() })
    }

    /// Returns the source queue manager that the message claims; not verified.
    pub const fn source(&self) -> Guid {
        self.source
    }

    /// The provider that the privacy level selects.
    pub const fn provider(&self) -> Provider {
        self.key_id.provider
    }

    /// The cipher.
    pub const fn cipher(&self) -> Cipher {
        self.key_id.cipher
    }

    /// `EncryptionKey`, as on the wire.
    pub const fn encryption_key(&self) -> &Bytes {
        &self.encryption_key
    }

    pub(super) const fn key_id(&self) -> &KeyId {
        &self.key_id
    }

    pub(super) const fn blob(&self) -> &SimpleBlob {
        &self.blob
    }

    /// Decrypts the body with the candidate keys. Also returns the key that worked, for the cache.
    pub fn open(&self, keys: &UnwrappedKeys, policy: &CipherPolicy) -> Result<(ClearBody, ProvenKey), DecryptError> {
        let least = policy.min_key_bits;
        let (allowed, short): (Vec<_>, Vec<_>) = keys.keys.iter().partition(|key| usize::from(key.key_bits) >= least);
        if let (Some(short), true) = (short.first(), allowed.is_empty()) {
            return Err(DecryptError::ShortKey { found: short.key_bits.into(), least });
        }
        // At most one key is usable. Try them all, so that the time does not show which.
        let opened = allowed.into_iter().map(|key| Some((key, self.open_with(key)?))).fold(None, Option::or);
        let (key, body) = opened.ok_or(DecryptError::Closed)?;
        let proven = ProvenKey {
            source: self.source,
            id: self.key_id.clone(),
            keys: UnwrappedKeys { keys: [key.clone()].into(), operations: 0 },
        };
        Ok((body, proven))
    }

    /// Decrypts with one key. Returns `None` for a wrong key or a damaged body; both take as long as success.
    fn open_with(&self, key: &UnwrappedKey) -> Option<ClearBody> {
        let forms = self.cipher().key_forms(key.octets.len());
        let mut found: Vec<_> = Vec::new();
        for form in forms {
            let decrypted = self.cipher().decrypt(&key.octets, *form, &self.body)?;
            if (decrypted.well_padded & key.is_usable()).into() {
                found.push((decrypted, *form));
            }
        }
        // Two key forms may both give valid padding, one by chance. Prefer the longer padding, which is less likely to
        // be chance.
        found.sort_by_key(|(decrypted, _)| std::cmp::Reverse(decrypted.padding()));
        let is_ambiguous = !self.body.is_empty()
            && matches!(&found[..], [(first, _), (second, _)] if first.padding() - second.padding() < DECISIVE_PADDING);
        let mut found = found.into_iter().map(|(decrypted, form)| (Bytes::from(decrypted.into_plaintext()), form));
        let (plaintext, form) = found.next()?;
        let sealed_with = EncryptionParameters {
            provider: self.provider(),
            cipher: self.cipher(),
            key_bits: key.key_bits.into(),
            form,
        };
        Some(ClearBody {
            plaintext,
            sealed_with: Some(sealed_with),
            private_key: Some(key.private_key),
            alternative: found.next(),
            is_ambiguous,
        })
    }
}

/// The candidate symmetric keys of a body, one per private key tried. Unverified until one decrypts the body. Clones
/// share one copy, which is zeroized with the last of them.
#[derive(Clone, Debug, Default)]
pub struct UnwrappedKeys {
    keys: Arc<[UnwrappedKey]>,
    operations: u64,
}

impl UnwrappedKeys {
    /// Wraps the results of `operations` RSA operations.
    pub(super) fn new(keys: Vec<UnwrappedKey>, operations: u64) -> Self {
        Self { keys: keys.into(), operations }
    }

    /// Returns the number of RSA operations performed.
    pub const fn operations(&self) -> u64 {
        self.operations
    }
}

/// One candidate symmetric key. It always has the length that the cipher and provider require, so that it can be tried.
#[derive(Clone)]
pub(super) struct UnwrappedKey {
    octets: Zeroizing<Vec<u8>>,
    /// 0 if the RSA result had the wrong length, or another candidate is the right one; else 1.
    is_usable: u8,
    key_bits: u16,
    private_key: KeyFingerprint,
}

impl UnwrappedKey {
    pub(super) fn new(provider: Provider, cipher: Cipher, opened: &[u8], private: &PrivateKey) -> Self {
        let size = provider.key_size(cipher).unwrap_or_default();
        let mut octets = Zeroizing::new(vec![0; size]);
        // Copy the same number of bytes for any result length, to keep the time constant.
        for (octet, opened) in octets.iter_mut().zip(opened.iter().chain(std::iter::repeat(&0))) {
            *octet = *opened;
        }
        Self {
            octets,
            is_usable: opened.len().ct_eq(&size).unwrap_u8(),
            key_bits: private.public().bits().try_into().unwrap_or(u16::MAX),
            private_key: private.fingerprint(),
        }
    }

    pub(super) fn size(&self) -> usize {
        self.octets.len()
    }

    pub(super) fn is_usable(&self) -> Choice {
        Choice::from(self.is_usable)
    }

    pub(super) fn set_usable(&mut self, is_usable: Choice) {
        self.is_usable = is_usable.unwrap_u8();
    }
}

/// Shows only the key length.
impl fmt::Debug for UnwrappedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "UnwrappedKey({} bits)", self.octets.len() * 8)
    }
}

/// A key that has successfully decrypted a body. The key cache accepts only these.
#[derive(Clone, Debug)]
pub struct ProvenKey {
    pub(super) source: Guid,
    pub(super) id: KeyId,
    pub(super) keys: UnwrappedKeys,
}
