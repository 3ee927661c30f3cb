//! The test vectors in `tests/fixtures/vectors`, their keys and their directory.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs;
use std::path::PathBuf;

use bytes::Bytes;
use mqbridge::internals::security::{
    Authenticity, Certificate, Cipher, CipherPolicy, ClaimedSender, DirectoryAnswer, HashAlgorithm, Keyring,
    PrivateKey, Provider, PublicKey, ReceivedJwe, SenderIdentity, SignatureForm, SignaturePolicy, SignatureVersion,
    Signer, VerifiedSignature, WrongOwner,
};
use msmq::wire::{
    DeliveryMode, FormatName, Frame, Guid, MessageId, Packet, QueueField, SecurityHeader, SecurityItem, SenderId, Sid,
    UserMessage, WideText,
};
use rand::{TryCryptoRng, TryRng};
use serde_json::Value;

/// One published vector that decodes as a user message.
pub struct TestVector {
    pub name: String,
    pub message: UserMessage,
    pub expect: Value,
    pub needs: Vec<String>,
}

/// Returns all vectors that decode as user messages and so reach the security checks.
pub fn vectors() -> Vec<TestVector> {
    let mut vectors: Vec<TestVector> = fs::read_dir(folder())
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "json"))
        .filter_map(|path| {
            let json: Value = serde_json::from_slice(&fs::read(path).unwrap()).unwrap();
            if !["accept", "reject", "either"].contains(&json["expect"]["verdict"].as_str().unwrap()) {
                return None;
            }
            let frame = Frame::new(test_support::hex::decode(json["packet"].as_str().unwrap())).ok()?;
            let Ok(Packet::User(message)) = Packet::decode(&frame) else { return None };
            let needs = json["needs"].as_array().into_iter().flatten();
            Some(TestVector {
                name: json["name"].as_str().unwrap().to_owned(),
                message: *message,
                needs: needs.map(|need| need.as_str().unwrap().to_owned()).collect(),
                expect: json["expect"].clone(),
            })
        })
        .collect();
    vectors.sort_by(|a, b| a.name.cmp(&b.name));
    vectors
}

pub fn vector(name: &str) -> TestVector {
    vectors().into_iter().find(|vector| vector.name == name).unwrap()
}

fn folder() -> PathBuf {
    test_support::root().join("tests/fixtures/vectors")
}

/// Reads a file that the vectors refer to, such as `keys/user-a-1024.pem`.
pub fn file(name: &str) -> Bytes {
    fs::read(folder().join(name)).unwrap().into()
}

pub fn key(name: &str) -> PrivateKey {
    PrivateKey::from_pem(std::str::from_utf8(&file(&format!("keys/{name}.pem"))).unwrap()).unwrap()
}

pub fn certificate(name: &str) -> Certificate {
    Certificate::from_der(file(&format!("keys/{name}.der"))).unwrap()
}

/// Returns the receiving queue manager's keys. The vectors use each key size with each provider.
pub fn keyring() -> Keyring {
    let mut ring = Keyring::default();
    for provider in Provider::ALL {
        for bits in [4096, 512, 2048, 1024] {
            assert!(ring.put(provider, key(&format!("qm-local-{bits}"))));
        }
    }
    ring
}

/// Returns a policy that accepts every cipher.
pub fn any_cipher() -> CipherPolicy {
    CipherPolicy { ciphers: Cipher::ALL.to_vec(), min_key_bits: 512 }
}

/// A policy that accepts every supported signature.
pub const ANY_HASH: SignaturePolicy =
    SignaturePolicy { min_hash: HashAlgorithm::Md2, min_key_bits: 512, min_version: SignatureVersion::V1 };

/// The vectors' directory, which maps senders to their certificates.
pub struct VectorDirectory(BTreeMap<String, Vec<Bytes>>);

impl VectorDirectory {
    pub fn read() -> Self {
        let json: Value = serde_json::from_slice(&file("keys/directory.json")).unwrap();
        let certificates = |entry: &Value| -> Vec<Bytes> {
            let names = entry["certificates"].as_array().unwrap();
            names.iter().map(|name| file(&format!("keys/{}", name.as_str().unwrap()))).collect()
        };
        let users = json["users"].as_array().unwrap();
        let machines = json["queue_managers"].as_array().unwrap();
        let users = users.iter().map(|user| (user["sid"].as_str().unwrap().to_owned(), certificates(user)));
        let machines =
            machines.iter().map(|machine| (machine["id"]["guid"].as_str().unwrap().to_owned(), certificates(machine)));
        Self(users.chain(machines).collect())
    }

    pub fn ask(&self, sender: &SenderId) -> DirectoryAnswer<'_> {
        let sender = match sender {
            SenderId::None => panic!("nobody asks for nobody"),
            SenderId::Sid(sid) => sid.to_string(),
            SenderId::QueueManager(machine) => machine.to_string(),
        };
        self.0.get(&sender).map_or(DirectoryAnswer::Unknown, |certificates| DirectoryAnswer::Certificates(certificates))
    }
}

/// Returns a recoverable message from user A at source A to a private queue, with every signed field set.
pub fn message(body: &[u8]) -> UserMessage {
    let direct = |text| QueueField::direct(&FormatName::parse_direct(text).unwrap());
    let source: Guid = "a9110b98-378a-46cb-b7b6-af622cc5e71a".parse().unwrap();
    let receiver: Guid = "c778ca24-7c5a-4060-80c0-aeee428d53ae".parse().unwrap();
    let id = MessageId { source, ordinal: 4711 };
    let mut message = UserMessage::new(id, 1_753_805_055, receiver, QueueField::PrivateOnDestination(10));
    message.delivery = DeliveryMode::Recoverable;
    message.user.admin = direct(r"OS:win-a\private$\acks");
    message.user.response = direct(r"OS:win-a\private$\replies");
    message.properties.label = Some(WideText::from_text("order 4711"));
    message.properties.app_specific = 7;
    message.properties.extension = Bytes::from_static(b"extension");
    message.properties.set_body(Bytes::copy_from_slice(body), 8);
    let sid: Sid = "S-1-5-21-1552933431-374529340-4150820168-1104".parse().unwrap();
    message.security = Some(SecurityHeader {
        flags: 1 | SecurityHeader::DATA_PRESENT,
        sender_id: SecurityItem::new(sid.as_wire().clone()),
        ..SecurityHeader::default()
    });
    message
}

/// Returns [`message`], signed by user A with SHA-256.
pub fn signed(body: &[u8], version: SignatureVersion) -> UserMessage {
    let mut message = message(body);
    sign(&mut message, version);
    message
}

pub fn sign(message: &mut UserMessage, version: SignatureVersion) {
    let (key, certificate) = (key("user-a-1024"), certificate("user-a-1024-internal"));
    let hash = HashAlgorithm::Sha256;
    let signer = Signer { key: &key, certificate: &certificate, hash, form: SignatureForm::Property };
    signer.sign(message, version, &mut rand::rng()).unwrap();
}

/// Signs the message with the given key and certificate.
pub fn sign_with(message: &mut UserMessage, key: &PrivateKey, certificate: &Certificate, form: SignatureForm) {
    let signer = Signer { key, certificate, hash: HashAlgorithm::Sha256, form };
    signer.sign(message, SignatureVersion::V2, &mut rand::rng()).unwrap();
}

/// Encodes and decodes the message, to get it as a receiver would.
pub fn sent(message: &UserMessage) -> UserMessage {
    let frame = Frame::new(message.to_packet().unwrap()).unwrap();
    UserMessage::decode(&frame).unwrap()
}

/// Encodes a DER element: tag, length and content.
pub fn tagged(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut out = vec![tag];
    match content.len() {
        length @ 0..0x80 => out.push(length as u8),
        length @ 0x80..0x100 => out.extend([0x81, length as u8]),
        length => out.extend([&[0x82][..], &(length as u16).to_be_bytes()].concat()),
    }
    out.extend_from_slice(content);
    out
}

/// Encodes a DER certificate with a modulus of any size and an arbitrary issuer name.
pub fn certificate_der(bits: usize, name: &[u8]) -> Bytes {
    certificate_with_exponent(bits, &[1, 0, 1], name)
}

/// Like [`certificate_der`], with another public exponent (big-endian).
pub fn certificate_with_exponent(bits: usize, exponent: &[u8], name: &[u8]) -> Bytes {
    let modulus = [&[0][..], &vec![0xFF; bits / 8]].concat();
    let key = tagged(0x30, &[tagged(0x02, &modulus), tagged(0x02, exponent)].concat());
    let rsa = [0x30, 0x0D, 0x06, 0x09, 0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 0x01, 0x01, 0x01, 0x05, 0x00];
    let info = tagged(0x30, &[&rsa[..], &tagged(0x03, &[&[0][..], &key].concat())].concat());
    let signed_with = [0x30, 0x0D, 0x06, 0x09, 0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 0x01, 0x01, 0x0B, 0x05, 0x00];
    let validity = tagged(0x30, &tagged(0x17, b"250101000000Z").repeat(2));
    let version = [0xA0, 0x03, 0x02, 0x01, 0x02];
    let fields = [&version[..], &tagged(0x02, &[1]), &signed_with, name, &validity, &[0x30, 0x00], &info].concat();
    tagged(0x30, &[&tagged(0x30, &fields)[..], &signed_with, &tagged(0x03, &[0, 1])].concat()).into()
}

/// A random number generator with a fixed seed. Wrong keys yield valid padding once in about 62,000 tries, which would
/// make tests flaky with real randomness.
pub struct SeededRng(u64);

impl Default for SeededRng {
    fn default() -> Self {
        Self(0x9E37_79B9_7F4A_7C15)
    }
}

impl TryRng for SeededRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        self.try_next_u64().map(|number| (number >> 32) as u32)
    }

    /// `SplitMix64`.
    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut number = self.0;
        number = (number ^ number >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        number = (number ^ number >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
        Ok(number ^ number >> 31)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        for byte in bytes {
            *byte = self.try_next_u64()? as u8;
        }
        Ok(())
    }
}

impl TryCryptoRng for SeededRng {}

/// Determines the sender of a message from its verified signature, in the two steps that the bridge takes.
pub(crate) fn sender_identity<'a>(
    message: &UserMessage,
    authenticity: &Authenticity,
    ask: impl FnOnce(&SenderId) -> DirectoryAnswer<'a>,
) -> Result<SenderIdentity, WrongOwner> {
    let certificate = authenticity.proof().map(VerifiedSignature::certificate);
    Ok(ClaimedSender::of(message, certificate, ask)?.owner(authenticity))
}

/// Decrypts a JWE that must be for `key`.
pub(crate) fn decrypt_jwe(text: &str, key: &PrivateKey) -> Bytes {
    let jwe = ReceivedJwe::read(text.as_bytes()).expect("a JWE");
    let decrypted = jwe.open(&Keyring::new(key), PublicKey::MIN_BITS, &mut rand::rng());
    decrypted.unwrap().expect("it is for this key").0.plaintext
}
