//! Keys, ciphers and signatures against Wine's CryptoAPI. It judges the primitives and the blobs, but knows nothing of
//! Message Queuing: neither which flags Windows passes, nor which bytes it signs.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

use bytes::Bytes;
use mqbridge::internals::security::{
    Authenticity, BodyEncryptionKey, Certificate, Cipher, ClearBody, HashAlgorithm, PrivateKey, Provider, PublicKey,
    SignatureForm, SignatureVersion, Signer,
};
use msmq::wire::{SecurityHeader, SecurityItem, UserMessage, WideText};
use serde_json::Value;
use test_support::hex;
use testkit::{SharedBroker, Wine};

use crate::harness::broker::{QueueConsumer, unique};
use crate::harness::process::{mqbridge, route};
use crate::harness::sender::{deliver, message, runtime};
use crate::harness::setup::Setup;
use crate::harness::vectors::{ANY_HASH, sent};

const CIPHERS: [(Provider, Cipher); 7] = [
    (Provider::Aes, Cipher::Aes128),
    (Provider::Aes, Cipher::Aes192),
    (Provider::Aes, Cipher::Aes256),
    (Provider::Enhanced, Cipher::Rc2),
    (Provider::Enhanced, Cipher::Rc4),
    (Provider::Base, Cipher::Rc2),
    (Provider::Base, Cipher::Rc4),
];
const HASHES: [HashAlgorithm; 4] =
    [HashAlgorithm::Md5, HashAlgorithm::Sha1, HashAlgorithm::Sha256, HashAlgorithm::Sha512];
const BODIES: [&[u8]; 3] = [b"the body", &[7; 16], &[7; 4000]];
const CRYPT_NO_SALT: u32 = 0x10;

/// The running program `cryptoapi.c`.
struct CryptoApi {
    child: Child,
    answers: BufReader<ChildStdout>,
}

impl CryptoApi {
    fn start(wine: &Wine) -> Self {
        let program = wine.compile(Path::new("tests/e2e/on_wine/cryptoapi.c"), &["crypt32", "advapi32"]).unwrap();
        let mut child = wine.command(&program).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        Self { answers: BufReader::new(child.stdout.take().unwrap()), child }
    }

    /// Returns the results, or the failed function with its code.
    fn call<const N: usize>(&mut self, command: &str, arguments: &[&[u8]]) -> Result<[Bytes; N], String> {
        let words = arguments.iter().map(|bytes| if bytes.is_empty() { "-".to_owned() } else { hex::encode(bytes) });
        let sent = writeln!(self.child.stdin.as_ref().unwrap(), "{command} {}", words.collect::<Vec<_>>().join(" "));
        let mut line = String::new();
        self.answers.read_line(&mut line).unwrap();
        assert!(sent.is_ok() && !line.is_empty(), "Wine has ended with {:?}", self.child.try_wait());
        let results = line.trim().strip_prefix("ok").ok_or_else(|| line.trim().to_owned())?.split_whitespace();
        Ok(results.map(|word| hex::decode(word.trim_matches('-'))).collect::<Vec<_>>().try_into().unwrap())
    }

    fn use_provider(&mut self, provider: Provider) {
        self.call::<0>("provider", &[&provider.type_code().to_be_bytes(), provider.name().as_bytes()]).unwrap();
    }

    /// Returns the PUBLICKEYBLOB and the certificate of a new key pair.
    fn generate(&mut self, bits: u16) -> [Bytes; 2] {
        self.call("generate", &[&bits.to_be_bytes()]).unwrap()
    }

    /// Encrypts with the provider's default flags.
    fn encrypt(
        &mut self,
        (provider, cipher): (Provider, Cipher),
        key: &[u8],
        body: &[u8],
    ) -> Result<[Bytes; 2], String> {
        self.use_provider(provider);
        self.call("encrypt", &[&cipher.calg().to_be_bytes(), &[], key, body])
    }
}

impl Drop for CryptoApi {
    fn drop(&mut self) {
        drop(self.child.stdin.take());
        self.child.wait().unwrap();
    }
}

/// One test, because a Wine prefix is large.
#[test]
fn the_bridge_and_cryptoapi_read_each_other_s_keys_bodies_and_signatures() {
    let Some(wine) = testkit::require("wine", Wine::installed()) else { return };
    let mut api = CryptoApi::start(&wine);
    the_bridge_decrypts_what_cryptoapi_encrypts_for_its_published_keys(&mut api);
    cryptoapi_decrypts_what_the_bridge_encrypts(&mut api);
    each_verifies_the_signatures_of_the_other(&mut api);
}

fn the_bridge_decrypts_what_cryptoapi_encrypts_for_its_published_keys(api: &mut CryptoApi) {
    let (uri, exchange) = (SharedBroker::uri().unwrap(), unique("cryptoapi"));
    let from = "ciphers = ['aes128', 'aes192', 'aes256', 'rc2', 'rc4']\nkey_salt = 'zero'\nrc2_effective_bits = 128";
    let setup = Setup::with_broker(&uri, "", &[("orders", &route("orders", &exchange, "x", from, ""))]);
    let run = |arguments: &[&str]| mqbridge(arguments).arg("--config").arg(setup.config()).output().unwrap();
    let published = |provider: Provider| {
        let card: Value = serde_json::from_slice(&run(&["id", "--json"]).stdout).unwrap();
        let is_its = |key: &&Value| key["providers"].as_array().unwrap().contains(&provider.to_string().into());
        hex::decode(
            card["public_keys"].as_array().unwrap().iter().find(is_its).unwrap()["publickeyblob"].as_str().unwrap(),
        )
    };

    // The base provider refuses the default key, and the manual says how to give it another.
    drop(setup.spawn());
    let refusal = api.encrypt((Provider::Base, Cipher::Rc2), &published(Provider::Base), b"x");
    assert_eq!(refusal.unwrap_err(), "error CryptImportKey 0x80090005");
    let manual = include_str!("../../docs/encryption.md");
    let advice = manual.split('`').find(|part| part.starts_with("openssl genpkey")).unwrap();
    assert!(Command::new("sh").args(["-c", advice]).current_dir(setup.path()).output().unwrap().status.success());
    setup.append("[keys.base]\nprivate_key_file = 'base.pem'\n");

    let (runtime, bridge) = (runtime(), setup.spawn());
    let consumer = runtime.block_on(QueueConsumer::declare(&uri, &exchange));
    let mut messages = Vec::new();
    for (provider, cipher) in CIPHERS {
        let key = published(provider);
        for body in BODIES {
            let [blob, ciphertext] = api.encrypt((provider, cipher), &key, body).unwrap();
            let mut message = message("orders", messages.len() as u32 + 1);
            message.properties.set_body(ciphertext, 0);
            message.properties.privacy_level = provider.privacy_level();
            message.properties.encryption_algorithm = cipher.calg();
            let flags = SecurityHeader::ENCRYPTED | SecurityHeader::DATA_PRESENT | SecurityHeader::DEFAULT_PROVIDER;
            message.security =
                Some(SecurityHeader { flags, encryption_key: SecurityItem::new(blob), ..SecurityHeader::default() });
            messages.push(message);
        }
    }
    let count = messages.len();
    deliver(bridge.address, &messages);
    let expected = CIPHERS.iter().flat_map(|sealed_with| BODIES.map(|body| (sealed_with, body)));
    for (received, (sealed_with, body)) in runtime.block_on(consumer.receive(count)).iter().zip(expected) {
        assert!(received.body() == body, "{sealed_with:?}, {} bytes", body.len());
    }
}

fn cryptoapi_decrypts_what_the_bridge_encrypts(api: &mut CryptoApi) {
    for (provider, cipher) in CIPHERS {
        api.use_provider(provider);
        let [blob, _] = api.generate(1024);
        let receiver = PublicKey::from_blob(&blob).unwrap();
        let key = BodyEncryptionKey::generate(provider, cipher, &receiver, &mut rand::rng()).unwrap();
        // The bridge adds no salt to a key of 40 bits.
        let flags = if provider == Provider::Base { CRYPT_NO_SALT } else { 0 };
        for body in BODIES {
            let mut message = with_body(body);
            key.seal(&mut message).unwrap();
            let message = sent(&message);
            let blob = &message.security.as_ref().unwrap().encryption_key.data;
            let plaintext = api.call("decrypt", &[&flags.to_be_bytes(), blob, &message.properties.body]);
            assert!(plaintext == Ok([Bytes::from_static(body)]), "{provider} {cipher}: {:?}", plaintext.err());
        }
    }
}

fn each_verifies_the_signatures_of_the_other(api: &mut CryptoApi) {
    let key = PrivateKey::generate(&mut rand::rng()).unwrap();
    let certificate =
        Certificate::internal(&key, r"CORP\anna", "bridge01", 1_753_805_055, 365, &mut rand::rng()).unwrap();
    api.use_provider(Provider::Aes);
    let [_, theirs] = api.generate(2048);
    // Version 1.0 covers the correlation id, the application value, the body and the label (MS-MQMQ 2.5.1).
    let covered = [&[0; 24][..], b"the body", b"L\0\0\0"].concat();
    for hash in HASHES {
        let (algorithm, mut ours) = (hash.calg().to_be_bytes(), with_body(b"the body"));
        let signer = Signer { key: &key, certificate: &certificate, hash, form: SignatureForm::Property };
        signer.sign(&mut ours, SignatureVersion::V1, &mut rand::rng()).unwrap();
        let signature = ours.security.as_ref().unwrap().signature.data.clone();
        assert_eq!(api.call("verify", &[&algorithm, certificate.der(), &covered, &signature]), Ok([]), "{hash}");
        assert!(
            api.call::<0>("verify", &[&algorithm, certificate.der(), b"other bytes", &signature]).is_err(),
            "{hash}"
        );

        let [signature] = api.call("sign", &[&algorithm, &covered]).unwrap();
        let security = ours.security.as_mut().unwrap();
        (security.signature, security.sender_certificate) =
            (SecurityItem::new(signature), SecurityItem::new(theirs.clone()));
        let message = sent(&ours);
        let authenticity = Authenticity::of(&message, &mut ClearBody::of(&message).unwrap(), &ANY_HASH).unwrap();
        assert_eq!(authenticity.proof().unwrap().certificate().der(), &theirs, "{hash}");
    }
}

fn with_body(body: &'static [u8]) -> UserMessage {
    let mut message = message("orders", 1);
    message.properties.label = Some(WideText::from_text("L"));
    message.properties.set_body(Bytes::from_static(body), 0);
    message
}
