//! Invariants of signature checks, decryption, and the parsers for keys and certificates.

use std::convert::Infallible;
use std::sync::LazyLock;

use base64ct::{Base64, Encoding};
use bytes::{Bytes, BytesMut};
use mqbridge::internals::security::{
    Authenticity, Certificate, Cipher, CipherPolicy, ClaimedSender, ClearBody, DirectoryAnswer, HashAlgorithm, Keyring,
    PrivateKey, PublicKey, SignaturePolicy, SignatureVersion, Trust, VerifiedSignature,
};
use msmq::wire::{FrameSplitter, MAX_PACKET_SIZE, Packet, SecurityHeader, SecurityItem, UserMessage};
use rand::{TryCryptoRng, TryRng};

const KEY: &str = include_str!("../../fixtures/vectors/keys/qm-local-512.pem");

static KEYRING: LazyLock<Keyring> = LazyLock::new(|| match PrivateKey::from_pem(KEY) {
    Ok(key) => Keyring::new(&key),
    Err(error) => panic!("the key of the vectors: {error}"),
});

/// A certificate authority, all signing certificates that it has issued, and a time at which they were valid
/// (2026-01-01).
const AUTHORITY: &[u8] = include_bytes!("../../fixtures/vectors/keys/ca-2048.der");
const ISSUED: [&[u8]; 2] = [
    include_bytes!("../../fixtures/vectors/keys/user-a-2048-external.der"),
    include_bytes!("../../fixtures/vectors/keys/partner-2048-external.der"),
];
const TIME: u64 = 1_767_225_600;

static TRUST: LazyLock<Trust> = LazyLock::new(|| {
    let mut trust = Trust::default();
    if let Err(error) = trust.add_pem(&pem(AUTHORITY)) {
        panic!("the authority of the vectors: {error}");
    }
    trust
});

/// Checks one input: the first byte says whether the rest is a packet, a certificate, a key or a file of authorities.
pub fn security(input: &[u8]) {
    let Some((kind, input)) = input.split_first() else { return };
    let bytes = Bytes::copy_from_slice(input);
    match kind % 5 {
        0 => packet(input),
        1 => certificate(&bytes),
        2 => public_key(&bytes),
        _ => authorities(input),
    }
}

fn packet(input: &[u8]) {
    let mut buffer = BytesMut::from(input);
    let Ok(Some(frame)) = FrameSplitter::new(MAX_PACKET_SIZE).cut(&mut buffer) else { return };
    let Ok(Packet::User(message)) = Packet::decode(&frame) else { return };
    let policy = CipherPolicy { ciphers: Cipher::ALL.to_vec(), min_key_bits: 512 };
    let Ok(mut body) = ClearBody::open(&message, &KEYRING, &policy, &mut ZeroRng) else { return };
    assert_eq!(body.sealed_with().is_some(), message.is_encrypted(), "nothing is opened that was not closed");
    assert!(body.plaintext().len() <= message.properties.body.len(), "no cipher makes a body shorter");
    let policy = SignaturePolicy { min_hash: HashAlgorithm::Md2, min_key_bits: 512, min_version: SignatureVersion::V1 };
    let Ok(authenticity) = Authenticity::of(&message, &mut body, &policy) else { return };
    let owner = ClaimedSender::of(&message, authenticity.proof().map(VerifiedSignature::certificate), |_| {
        DirectoryAnswer::Certificates(&[])
    })
    .map(|claimed| claimed.owner(&authenticity));
    assert!(!owner.is_ok_and(|owner| owner.is_proven()), "nothing is registered");
    if authenticity.proof().is_some() {
        stays_genuine_only_untouched(&message, &body);
    }
}

/// Checks that a signature no longer verifies once the message is altered.
fn stays_genuine_only_untouched(message: &UserMessage, body: &ClearBody) {
    let mut altered = message.clone();
    let security = altered.security.get_or_insert_default();
    security.flags &= !SecurityHeader::ENCRYPTED;
    security.encryption_key = SecurityItem::default();
    altered.properties.correlation_id[0] ^= 1;
    altered.properties.body = body.plaintext().clone();
    let Some(mut body) = ClearBody::of(&altered) else { return };
    let policy = SignaturePolicy { min_hash: HashAlgorithm::Md2, min_key_bits: 512, min_version: SignatureVersion::V1 };
    assert!(Authenticity::of(&altered, &mut body, &policy).is_err(), "another correlation id is another message");
}

fn certificate(bytes: &Bytes) {
    if let Ok(certificate) = Certificate::from_der(bytes.clone()) {
        assert_eq!(certificate.der(), bytes);
        assert!((PublicKey::MIN_BITS..=PublicKey::MAX_BITS).contains(&certificate.key().bits()));
        assert!(Trust::default().trace(&certificate, TIME).is_err(), "nobody is trusted");
        let is_issued = ISSUED.contains(&&bytes[..]);
        assert_eq!(TRUST.trace(&certificate, TIME).is_ok(), is_issued, "the authority has issued those and no other");
        assert!(TRUST.trace(&certificate, 0).is_err(), "nothing was issued in 1970");
    }
    authorities(&pem(bytes));
}

/// Checks that no parsed list of authorities vouches for a certificate that another authority issued.
fn authorities(file: &[u8]) {
    let mut trust = Trust::default();
    let read = trust.add_pem(file);
    assert!(read.is_ok() || !trust.has_root(), "of a file that is wrong nothing is trusted");
    for der in ISSUED {
        if let Ok(certificate) = Certificate::from_der(Bytes::from_static(der))
            && trust.trace(&certificate, TIME).is_ok()
        {
            assert!(trust.has_root(), "a chain ends in a root");
        }
    }
}

fn pem(der: &[u8]) -> Vec<u8> {
    let lines = Base64::encode_string(der);
    format!("-----BEGIN CERTIFICATE-----\n{lines}\n-----END CERTIFICATE-----\n").into_bytes()
}

fn public_key(bytes: &Bytes) {
    if let Ok(key) = PublicKey::from_blob(bytes) {
        assert_eq!(PublicKey::from_blob(&key.to_blob()).as_ref(), Ok(&key), "what is read can be published");
    }
    if let Ok(key) = std::str::from_utf8(bytes).map_or(Err(()), |text| PublicKey::from_pem(text).map_err(drop)) {
        assert_eq!(PublicKey::from_blob(&key.to_blob()).as_ref(), Ok(&key), "what is read can be published");
    }
}

/// A generator of zeros. Only RSA blinding uses it here, which does not affect the result.
struct ZeroRng;

impl TryRng for ZeroRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(1)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(1)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        bytes.fill(1);
        Ok(())
    }
}

impl TryCryptoRng for ZeroRng {}
