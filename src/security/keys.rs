use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use base64ct::{Base64UrlUnpadded, Encoding};
use bytes::Bytes;
use crypto_bigint::modular::BoxedMontyForm;
use mqbridge_tls::TlsError;
use mqbridge_tls::key_file::{self, Content};
use rand::TryCryptoRng;
use ring::rand::SystemRandom;
use ring::signature::{RSA_PKCS1_SHA256, RSA_PKCS1_SHA512, RsaKeyPair};
use rsa::pkcs1::DecodeRsaPrivateKey;
use rsa::pkcs1v15::Pkcs1v15Sign;
use rsa::pkcs8::der::Decode;
use rsa::pkcs8::spki::SubjectPublicKeyInfoOwned;
use rsa::pkcs8::{DecodePrivateKey, EncodePrivateKey, EncodePublicKey, LineEnding};
use rsa::traits::PublicKeyParts;
use rsa::{BoxedUint, Pkcs1v15Encrypt, pkcs1};
use rustls_pki_types::PrivateKeyDer;
use sha2::Digest;
use subtle::{Choice, ConstantTimeEq};
use zeroize::Zeroizing;

use super::simple_blob::SimpleBlob;
use super::{Cipher, HashAlgorithm, Provider, public_key_blob as blob};

/// An RSA private key of this queue manager. Never printed. Zeroized when dropped, except for the copy that `ring`
/// keeps of a key that has signed.
#[derive(Clone)]
pub struct PrivateKey {
    key: rsa::PrivateKey,
    /// Validated once, at construction.
    public: PublicKey,
    fingerprint: KeyFingerprint,
    /// Made by the first signature; `None` if `ring` does not support the key.
    for_ring: Arc<OnceLock<Option<RsaKeyPair>>>,
}

/// An RSA public key.
#[derive(Clone, PartialEq, Eq)]
pub struct PublicKey {
    key: rsa::PublicKey,
    /// The public exponent, as a PUBLICKEYBLOB stores it.
    exponent: u32,
}

/// [`PublicKey::fingerprint`] as a number, which identifies a private key without holding it in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyFingerprint(u64);

impl fmt::Display for KeyFingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// An error in reading, generating or encoding an RSA key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The key is protected by a password.
    #[error("the key is protected by a password; remove it: openssl pkcs8 -in OLD -out NEW")]
    Encrypted,
    /// The key is in DER instead of PEM.
    #[error("the key is in DER format; convert it: openssl pkey -inform DER -in OLD -out NEW")]
    Der,
    /// The input is a certificate, a public key, a key of another algorithm, or not PEM.
    #[error("it is not an RSA private key in PKCS#8 PEM (BEGIN PRIVATE KEY)")]
    NotAKey,
    /// The input is not a public key in a supported format.
    #[error("it is not an RSA public key: neither PEM (BEGIN PUBLIC KEY) nor a PUBLICKEYBLOB")]
    NotAPublicKey,
    /// The key is too short or too long.
    #[error("the key has {0} bits; {min} to {max} are allowed", min = PublicKey::MIN_BITS, max = PublicKey::MAX_BITS)]
    Size(usize),
    /// The public exponent has more than 32 bits.
    #[error("the key's public exponent does not fit into a PUBLICKEYBLOB; use 65537")]
    Exponent,
    /// Key generation failed.
    #[error("cannot generate a key: the random number generator failed")]
    Generation,
    /// The key could not be written as PEM.
    #[error("the key can't be written as PEM")]
    Encoding,
}

/// Why a key file is unusable.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KeyFileError {
    #[error(transparent)]
    File(TlsError),
    #[error("{} is not usable: {source}", path.display())]
    Key { path: PathBuf, source: KeyError },
}

impl PrivateKey {
    /// Size of generated keys in bits: the largest that every Windows version since 2000 accepts.
    pub const BITS: usize = 2048;

    /// Generates a key, which takes some tenths of a second.
    pub fn generate<R: TryCryptoRng + ?Sized>(random: &mut R) -> Result<Self, KeyError> {
        let key = rsa::PrivateKey::new(random, Self::BITS).map_err(|_| KeyError::Generation)?;
        Self::new(key)
    }

    /// Parses the contents of a PEM file. For other formats, the error explains how to convert them.
    pub fn from_file(bytes: &[u8]) -> Result<Self, KeyError> {
        Self::read(Path::new(""), bytes).map_err(|error| match error {
            KeyFileError::File(TlsError::Format { content: Content::EncryptedKey, .. }) => KeyError::Encrypted,
            KeyFileError::File(TlsError::Format { content: Content::DerKey, .. }) => KeyError::Der,
            KeyFileError::File(_) => KeyError::NotAKey,
            KeyFileError::Key { source, .. } => source,
        })
    }

    /// Reads PEM.
    pub fn from_pem(text: &str) -> Result<Self, KeyError> {
        Self::from_file(text.as_bytes())
    }

    /// Like [`from_file`](Self::from_file), with an error that names the file.
    pub(crate) fn read(path: &Path, bytes: &[u8]) -> Result<Self, KeyFileError> {
        let key = match key_file::private_key(path, bytes).map(Zeroizing::new) {
            Ok(der) => match &*der {
                PrivateKeyDer::Pkcs1(der) => {
                    rsa::PrivateKey::from_pkcs1_der(der.secret_pkcs1_der()).map_err(|_| KeyError::NotAKey)
                }
                der => rsa::PrivateKey::from_pkcs8_der(der.secret_der()).map_err(|_| KeyError::NotAKey),
            },
            Err(error @ TlsError::Format { .. }) => return Err(KeyFileError::File(error)),
            Err(_) => Err(KeyError::NotAKey),
        };
        key.and_then(Self::new).map_err(|source| KeyFileError::Key { path: path.to_owned(), source })
    }

    fn new(key: rsa::PrivateKey) -> Result<Self, KeyError> {
        let public = PublicKey::new(key.to_public_key())?;
        let fingerprint = public.numeric_fingerprint()?;
        Ok(Self { key, public, fingerprint, for_ring: Arc::default() })
    }

    /// Encodes the key as PKCS#8 PEM. Use this only to write the key file.
    pub fn to_pem(&self) -> Result<Zeroizing<String>, KeyError> {
        self.key.to_pkcs8_pem(LineEnding::LF).map_err(|_| KeyError::Encoding)
    }

    /// Returns the public key.
    pub const fn public(&self) -> &PublicKey {
        &self.public
    }

    pub(crate) const fn fingerprint(&self) -> KeyFingerprint {
        self.fingerprint
    }

    /// Signs `bytes` with RSASSA-PKCS1-v1_5 and returns the big-endian signature. Returns `None` if the hash is obsolete,
    /// the key is too short for it, or the random number generator failed.
    pub(super) fn sign<R: TryCryptoRng + ?Sized>(
        &self,
        hash: HashAlgorithm,
        bytes: &[u8],
        random: &mut R,
    ) -> Option<Vec<u8>> {
        self.sign_with_ring(hash, bytes).or_else(|| self.sign_with_rsa(hash, bytes, random))
    }

    /// Several times as fast as `rsa`, but only for SHA-2 and keys of 2048, 3072 or 4096 bits.
    fn sign_with_ring(&self, hash: HashAlgorithm, bytes: &[u8]) -> Option<Vec<u8>> {
        let encoding = match hash {
            HashAlgorithm::Sha256 => &RSA_PKCS1_SHA256,
            HashAlgorithm::Sha512 => &RSA_PKCS1_SHA512,
            _ => return None,
        };
        let import = || RsaKeyPair::from_pkcs8(self.key.to_pkcs8_der().ok()?.as_bytes()).ok();
        let key = self.for_ring.get_or_init(import).as_ref()?;
        let mut signature = vec![0; self.public.size()];
        // This encoding draws no random numbers.
        key.sign(encoding, &SystemRandom::new(), bytes, &mut signature).ok()?;
        Some(signature)
    }

    fn sign_with_rsa<R: TryCryptoRng + ?Sized>(
        &self,
        hash: HashAlgorithm,
        bytes: &[u8],
        random: &mut R,
    ) -> Option<Vec<u8>> {
        let mut hasher = hash.start()?;
        hasher.update(bytes);
        let scheme = Pkcs1v15Sign { hash_len: Some(hash.size()), prefix: hash.digest_info().into() };
        self.key.sign_with_rng(random, scheme, &hasher.finish()).ok()
    }

    /// Decrypts a big-endian, modulus-sized value with RSAES-PKCS1-v1_5.
    ///
    /// Uses implicit rejection: invalid padding gives deterministic pseudorandom bytes and length, indistinguishable
    /// from a real key. Returns `None` only for a value that cannot be an RSA ciphertext.
    pub(super) fn decrypt<R: TryCryptoRng + ?Sized>(&self, value: &[u8], random: &mut R) -> Option<Zeroizing<Vec<u8>>> {
        self.key.decrypt_blinded(random, Pkcs1v15Encrypt, value).ok().map(Zeroizing::new)
    }

    /// Returns whether a big-endian value is an RSAES-PKCS1-v1_5 encryption of `length` bytes for this key (RFC 8017
    /// 7.2.2). This is what [`Self::decrypt`] hides, so a sender must never be able to observe the result.
    pub(super) fn is_recipient<R: TryCryptoRng + ?Sized>(&self, value: &[u8], length: usize, random: &mut R) -> Choice {
        let mut check = || {
            let value = BoxedUint::from_be_slice(value, self.key.n().bits_precision()).ok()?;
            let number =
                Zeroizing::new(rsa::hazmat::rsa_decrypt_and_check(&self.key, Some(&mut *random), &value).ok()?);
            let bytes = Zeroizing::new(number.to_be_bytes());
            let padding = bytes.len().checked_sub(self.public.size())?..bytes.len().checked_sub(length)?;
            let [first, block_type, filler @ .., separator] = bytes.get(padding)? else { return None };
            let is_framed = [*first, *block_type, *separator].ct_eq(&[0, 2, 0]);
            Some(filler.iter().fold(is_framed, |is_valid, byte| is_valid & byte.ct_ne(&0)))
        };
        check().unwrap_or_else(|| Choice::from(0))
    }

    /// Returns whether a message's `EncryptionKey` is for this key. Only for the operator's commands: see
    /// [`Self::is_recipient`].
    pub(crate) fn can_unwrap<R: TryCryptoRng + ?Sized>(&self, encryption_key: &Bytes, random: &mut R) -> bool {
        let Some(blob) = SimpleBlob::decode(encryption_key) else { return false };
        let Some(value) = blob.value_for(self.public.size()) else { return false };
        let mut lengths =
            Provider::ALL.into_iter().filter_map(|provider| provider.key_size(Cipher::from_calg(blob.calg)?));
        lengths.any(|length| self.is_recipient(&value, length, random).into())
    }

    /// Decrypts a big-endian value with RSAES-OAEP and SHA-256. Returns `None` if it is invalid.
    pub(super) fn decrypt_oaep<R: TryCryptoRng + ?Sized>(
        &self,
        value: &[u8],
        random: &mut R,
    ) -> Option<Zeroizing<Vec<u8>>> {
        self.key.oaep_decrypt_with_rng::<sha2::Sha256, _>(random, value).ok().map(Zeroizing::new)
    }

    /// Decrypts with RSAES-OAEP and SHA-1 (RSA-OAEP in JOSE). The weaknesses of SHA-1 do not affect OAEP.
    pub(super) fn decrypt_oaep_sha1<R: TryCryptoRng + ?Sized>(
        &self,
        value: &[u8],
        random: &mut R,
    ) -> Option<Zeroizing<Vec<u8>>> {
        self.key.oaep_decrypt_with_rng::<sha1::Sha1, _>(random, value).ok().map(Zeroizing::new)
    }

    /// Returns the library's key, for signing certificates.
    pub(super) const fn inner(&self) -> &rsa::PrivateKey {
        &self.key
    }
}

impl PartialEq for PrivateKey {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl Eq for PrivateKey {}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PrivateKey({} bits)", self.public.bits())
    }
}

impl PublicKey {
    /// The shortest key that can be parsed, as Windows generated for its base provider. A policy may require more.
    pub const MIN_BITS: usize = 512;
    /// The longest key that can be parsed, which bounds the cost of a signature.
    pub const MAX_BITS: usize = 8192;
    /// The shortest key that JWE allows (RFC 7518 4.2, 4.3).
    pub const MIN_JWE_BITS: usize = 2048;

    fn new(key: rsa::PublicKey) -> Result<Self, KeyError> {
        let bits = key.n().bit_width_vartime() as usize;
        if !(Self::MIN_BITS..=Self::MAX_BITS).contains(&bits) {
            return Err(KeyError::Size(bits));
        }
        let exponent = blob::exponent(&key).ok_or(KeyError::Exponent)?;
        Ok(Self { key, exponent })
    }

    /// Creates a key from its big-endian modulus and exponent.
    fn from_numbers(modulus: &[u8], exponent: &[u8]) -> Result<Self, KeyError> {
        let zeros = modulus.iter().take_while(|byte| **byte == 0).count();
        let modulus = modulus.get(zeros..).unwrap_or_default();
        let bits = modulus.len() * 8 - modulus.first().map_or(0, |byte| byte.leading_zeros() as usize);
        if !(Self::MIN_BITS..=Self::MAX_BITS).contains(&bits) {
            return Err(KeyError::Size(bits));
        }
        if exponent.len() > 8 {
            return Err(KeyError::Exponent);
        }
        let number = |bytes: &[u8]| BoxedUint::from_be_slice(bytes, bytes.len() as u32 * 8);
        let (Ok(modulus), Ok(exponent)) = (number(modulus), number(exponent)) else {
            return Err(KeyError::NotAPublicKey);
        };
        let key = rsa::PublicKey::new_with_size_limits(modulus, exponent, Self::MIN_BITS..=Self::MAX_BITS)
            .map_err(|_| KeyError::NotAPublicKey)?;
        Self::new(key)
    }

    /// Reads a PUBLICKEYBLOB (MS-MQQB 2.4.1), of a key for encryption or for signatures.
    pub fn from_blob(bytes: &[u8]) -> Result<Self, KeyError> {
        Self::from_blob_numbers(&blob::decode(bytes).ok_or(KeyError::NotAPublicKey)?)
    }

    /// Reads the key of a certificate: the PKCS#1 form, or a PUBLICKEYBLOB in its place (A-30).
    pub(super) fn from_certificate(bits: &[u8]) -> Result<Self, KeyError> {
        match pkcs1::RsaPublicKeyRef::from_der(bits) {
            Ok(key) => Self::from_numbers(key.modulus.as_bytes(), key.public_exponent.as_bytes()),
            Err(_) => Self::from_blob_numbers(&blob::decode_in_certificate(bits).ok_or(KeyError::NotAPublicKey)?),
        }
    }

    fn from_blob_numbers(numbers: &blob::RsaNumbers<'_>) -> Result<Self, KeyError> {
        let mut modulus = numbers.modulus.to_vec();
        modulus.reverse();
        Self::from_numbers(&modulus, &numbers.exponent.to_be_bytes())
    }

    /// Reads `SubjectPublicKeyInfo` PEM (`BEGIN PUBLIC KEY`).
    pub fn from_pem(text: &str) -> Result<Self, KeyError> {
        Self::from_der(&key_file::public_key(Path::new(""), text.as_bytes()).map_err(|_| KeyError::NotAPublicKey)?)
    }

    /// Parses the contents of a file with PEM or a PUBLICKEYBLOB.
    pub(crate) fn read(path: &Path, bytes: &[u8]) -> Result<Self, KeyFileError> {
        let key = match key_file::public_key(path, bytes) {
            Ok(der) => Self::from_der(&der),
            Err(error @ TlsError::Format { .. }) => return Err(KeyFileError::File(error)),
            Err(_) => Self::from_blob(bytes),
        };
        key.map_err(|source| KeyFileError::Key { path: path.to_owned(), source })
    }

    fn from_der(der: &[u8]) -> Result<Self, KeyError> {
        let info = SubjectPublicKeyInfoOwned::from_der(der).map_err(|_| KeyError::NotAPublicKey)?;
        if info.algorithm.oid != pkcs1::ALGORITHM_OID {
            return Err(KeyError::NotAPublicKey);
        }
        let key = info.subject_public_key.as_bytes().map(pkcs1::RsaPublicKeyRef::from_der);
        let Some(Ok(key)) = key else { return Err(KeyError::NotAPublicKey) };
        Self::from_numbers(key.modulus.as_bytes(), key.public_exponent.as_bytes())
    }

    /// Bits of the modulus.
    pub fn bits(&self) -> usize {
        self.key.size() * 8
    }

    /// The public exponent.
    pub(super) const fn exponent(&self) -> u32 {
        self.exponent
    }

    /// Returns the modulus length in bytes, which is also that of signatures and encrypted keys.
    pub(super) fn size(&self) -> usize {
        self.key.size()
    }

    /// Encrypts a symmetric key with RSAES-PKCS1-v1_5; the result is big-endian. Returns `None` if the key does not fit
    /// or the random number generator failed.
    pub(super) fn encrypt<R: TryCryptoRng + ?Sized>(&self, key: &[u8], random: &mut R) -> Option<Vec<u8>> {
        self.key.encrypt(random, Pkcs1v15Encrypt, key).ok()
    }

    /// Encrypts a symmetric key with RSAES-OAEP and SHA-256; the result is big-endian. Returns `None` if the key does
    /// not fit or the random number generator failed.
    pub(super) fn encrypt_oaep<R: TryCryptoRng + ?Sized>(&self, key: &[u8], random: &mut R) -> Option<Vec<u8>> {
        self.key.oaep_encrypt_with_rng::<sha2::Sha256, _>(random, key).ok()
    }

    /// Recovers the modulus-sized encoded message from a signature (RSAVP1, RFC 8017 5.2.2); both are big-endian.
    /// Returns `None` if the value is not below the modulus.
    pub(super) fn open_signature(&self, value: &[u8]) -> Option<Vec<u8>> {
        let modulus: &BoxedUint = self.key.n();
        let value = BoxedUint::from_be_slice(value, modulus.bits_precision()).ok()?;
        if value >= *modulus {
            return None;
        }
        // Nothing here is secret. The constant-time power of `rsa` takes twice as many multiplications.
        let base = BoxedMontyForm::new(value, self.key.n_params());
        let mut power = base.clone();
        for bit in (0..self.exponent.checked_ilog2()?).rev() {
            power = power.square();
            if self.exponent >> bit & 1 == 1 {
                power *= &base;
            }
        }
        let opened = power.retrieve().to_be_bytes();
        let at = opened.len().checked_sub(self.size())?;
        opened.get(at..).map(<[u8]>::to_vec)
    }

    /// Encodes the key as `SubjectPublicKeyInfo` PEM (`BEGIN PUBLIC KEY`).
    pub fn to_pem(&self) -> Result<String, KeyError> {
        self.key.to_public_key_pem(LineEnding::LF).map_err(|_| KeyError::Encoding)
    }

    /// Returns a short identifier for display: the first eight bytes of the SHA-256 hash of `SubjectPublicKeyInfo`, in
    /// hexadecimal.
    pub fn fingerprint(&self) -> Result<String, KeyError> {
        self.numeric_fingerprint().map(|fingerprint| fingerprint.to_string())
    }

    fn numeric_fingerprint(&self) -> Result<KeyFingerprint, KeyError> {
        let info = self.key.to_public_key_der().map_err(|_| KeyError::Encoding)?;
        let hash = sha2::Sha256::digest(info.as_bytes());
        let first = hash.first_chunk().map_or(0, |first| u64::from_be_bytes(*first));
        Ok(KeyFingerprint(first))
    }

    /// Returns the JOSE thumbprint: the SHA-256 hash of the key as a JWK, in base64url (RFC 7638).
    pub fn thumbprint(&self) -> String {
        let number = |number: &BoxedUint| {
            let octets = number.to_be_bytes();
            let zeros = octets.iter().take_while(|octet| **octet == 0).count();
            Base64UrlUnpadded::encode_string(octets.get(zeros..).unwrap_or_default())
        };
        let (e, n) = (number(self.key.e()), number(self.key.n()));
        let key = format!(r#"{{"e":"{e}","kty":"RSA","n":"{n}"}}"#);
        Base64UrlUnpadded::encode_string(&sha2::Sha256::digest(key.as_bytes()))
    }

    /// Encodes the key as a PUBLICKEYBLOB (MS-MQQB 2.4.1).
    pub fn to_blob(&self) -> Vec<u8> {
        blob::encode(&self.key, self.exponent)
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PublicKey({} bits)", self.bits())
    }
}

#[cfg(test)]
mod tests {
    use rsa::traits::PrivateKeyParts;

    use super::*;

    /// Without these values a private operation takes three times as long.
    #[test]
    fn generated_and_loaded_keys_have_their_crt_values() {
        let generated = PrivateKey::generate(&mut rand::rng()).unwrap();
        for PrivateKey { key, .. } in [PrivateKey::from_pem(&generated.to_pem().unwrap()).unwrap(), generated] {
            assert!(key.dp().and(key.dq()).is_some() && key.qinv().is_some() && key.p().and(key.q()).is_some());
        }
    }

    #[test]
    fn ring_signs_with_the_usual_keys_and_agrees_with_rsa() {
        let read = |bits| {
            let file = format!("{}/tests/fixtures/vectors/keys/qm-local-{bits}.pem", env!("CARGO_MANIFEST_DIR"));
            PrivateKey::from_file(&std::fs::read(file).unwrap()).unwrap()
        };
        for key in [PrivateKey::generate(&mut rand::rng()).unwrap(), read(1024), read(2048), read(4096)] {
            for hash in [HashAlgorithm::Sha1, HashAlgorithm::Sha256, HashAlgorithm::Sha512] {
                let expected = key.sign_with_rsa(hash, b"order", &mut rand::rng()).unwrap();
                assert_eq!(key.sign(hash, b"order", &mut rand::rng()), Some(expected));
                let is_supported = key.public.bits() >= 2048 && hash != HashAlgorithm::Sha1;
                assert_eq!(key.sign_with_ring(hash, b"order").is_some(), is_supported, "{key:?} {hash}");
            }
        }
    }

    #[test]
    fn the_public_operation_agrees_with_rsa_for_any_exponent_and_size() {
        for size in [64, 65, 129, 256] {
            for exponent in [3_u32, 17, 0xA5A5, 65_537, 0x1_FFFF] {
                let key = PublicKey::from_numbers(&vec![0xC7; size], &exponent.to_be_bytes()).unwrap();
                let value = vec![0x5A; size];
                let number = BoxedUint::from_be_slice(&value, key.key.n().bits_precision()).unwrap();
                let expected = rsa::hazmat::rsa_encrypt(&key.key, &number).unwrap().to_be_bytes();
                assert_eq!(key.open_signature(&value).unwrap(), expected[expected.len() - size..], "{size} {exponent}");
            }
        }
    }

    #[test]
    fn a_key_round_trips_through_pem_and_debug_output_hides_it() {
        let key = PrivateKey::generate(&mut rand::rng()).unwrap();
        let pem = key.to_pem().unwrap();
        assert!(pem.starts_with("-----BEGIN PRIVATE KEY-----\n"));
        assert_eq!(PrivateKey::from_pem(&pem).unwrap(), key);
        assert_eq!(format!("{key:?} {:?}", key.public()), "PrivateKey(2048 bits) PublicKey(2048 bits)");
        assert!(key.public().to_pem().unwrap().starts_with("-----BEGIN PUBLIC KEY-----\n"));
    }

    #[test]
    fn unsupported_pem_types_give_a_specific_error() {
        let begin = |kind: &str| format!("-----BEGIN {kind}-----\nMIIB\n-----END {kind}-----\n");
        assert_eq!(PrivateKey::from_pem(&begin("RSA PRIVATE KEY")).unwrap_err(), KeyError::NotAKey);
        assert_eq!(PrivateKey::from_pem(&begin("ENCRYPTED PRIVATE KEY")).unwrap_err(), KeyError::Encrypted);
        assert_eq!(PrivateKey::from_pem(&begin("CERTIFICATE")).unwrap_err(), KeyError::NotAKey);
        assert_eq!(PrivateKey::from_pem(&begin("PRIVATE KEY")).unwrap_err(), KeyError::NotAKey);
        assert_eq!(PrivateKey::from_pem("").unwrap_err(), KeyError::NotAKey);
    }
}
