//! An RC2 or RC4 body that has two possible plaintexts is published only if a signature or the route selects one.

use std::process::Command;

use bytes::Bytes;
use cbc::cipher::{Array, BlockModeEncrypt, InnerIvInit, KeyInit, StreamCipher};
use mqbridge::internals::security::{
    Authenticity, ClearBody, EncryptedBody, KeyForm, SignaturePolicy, SignatureVersion,
};
use msmq::wire::{MessageClass, SecurityHeader, UserMessage};
use test_support::hex;
use test_support::wait::{eventually, until};

use super::fixture::{GuardedBridge, asking};
use super::{log, numbered};
use crate::harness::vectors::{self, TestVector, any_cipher, keyring, message};

const CIPHERS: &str = r#"ciphers = ["rc2", "rc4", "rsa512"]"#;
const RC4_SALTED: &str = "enc-alt-rc4-40-zero-salt";

/// Returns an unsigned message with `plaintext`, encrypted with the key and in the form of a test vector.
fn like(vector: &str, plaintext: &[u8]) -> UserMessage {
    encrypted(&vectors::vector(vector), asking(message(plaintext)))
}

fn encrypted(vector: &TestVector, mut message: UserMessage) -> UserMessage {
    let (stated, model) = (&vector.expect["encryption"], &vector.message);
    let (key, mut body) = (hex::decode(stated["cipher_key"].as_str().unwrap()), message.properties.body.to_vec());
    if let Some(bits) = stated["rc2_effective_bits"].as_u64() {
        let padding = 8 - body.len() % 8;
        body.resize(body.len() + padding, u8::try_from(padding).unwrap());
        let cipher = rc2::Rc2::new_with_eff_key_len(&key, usize::try_from(bits).unwrap());
        cbc::Encryptor::inner_iv_init(cipher, &Array::default())
            .encrypt_blocks(Array::slice_as_chunks_mut(&mut body).0);
    } else {
        rc4::Rc4::new_from_slice(&key).unwrap().apply_keystream(&mut body);
    }
    message.properties.set_body(body.into(), message.properties.body_type);
    let security = message.security.as_mut().unwrap();
    security.flags |= SecurityHeader::ENCRYPTED;
    security.encryption_key = model.security.clone().unwrap().encryption_key;
    message.properties.encryption_algorithm = model.properties.encryption_algorithm;
    message.properties.privacy_level = model.properties.privacy_level;
    message
}

fn opened(message: &UserMessage) -> ClearBody {
    ClearBody::open(message, &keyring(), &any_cipher(), &mut rand::rng()).unwrap()
}

/// Returns a plaintext and its message, for which both forms of the vector's key give a valid padding.
fn ambiguous(vector: &str) -> (Bytes, UserMessage) {
    let (policy, vector) = (any_cipher(), vectors::vector(vector));
    let first = EncryptedBody::of(&vector.message, &policy).unwrap();
    let keys = keyring().unwrap(&first, &mut rand::rng());
    let mut candidates = (0..4000).map(|number| Bytes::from(format!("no {number:04}"))).map(|text| {
        let message = encrypted(&vector, asking(message(&text)));
        (text, message)
    });
    let is_ambiguous = |message: &UserMessage| {
        EncryptedBody::of(message, &policy).unwrap().open(&keys, &policy).unwrap().0.is_ambiguous()
    };
    candidates.find(|(_, message)| is_ambiguous(message)).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ambiguous_body_is_refused_until_the_route_names_the_form() {
    let cases = [
        (RC4_SALTED, r#"key_salt = "zero""#),
        ("enc-rc4-40-rsa-512", r#"key_salt = "none""#),
        ("enc-alt-rc2-40-zero-salt", r#"key_salt = "zero""#),
        ("enc-rc2-40-rsa-512", r#"key_salt = "none""#),
        ("enc-alt-rc2-128-effective-40", "rc2_effective_bits = 40"),
        ("enc-rc2-128-rsa-1024", "rc2_effective_bits = 128"),
    ];
    let strict = GuardedBridge::start("insecure_nacks = true", CIPHERS).await;
    for (ordinal, (vector, setting)) in (41_001..).zip(cases) {
        let (plaintext, message) = ambiguous(vector);
        let message = numbered(message, ordinal);
        strict.send(std::slice::from_ref(&message)).await;
        let is_it = |line: &String| line.contains("message_refused");
        let logged = eventually("the refusal", || log::lines(&format!("\\{ordinal} ")).into_iter().find(is_it)).await;
        let (key, _) = setting.split_once(' ').unwrap();
        assert!(logged.contains("two possible plaintexts") && logged.contains(&format!("set from.{key}")), "{logged}");

        let told = GuardedBridge::start("", &format!("{CIPHERS}\n{setting}")).await;
        told.send(&[message]).await;
        assert_eq!(told.wait_for(1).await[0].body.bytes(), &plaintext, "{vector}");
    }
    let acknowledgments = strict.machine.wait_for(cases.len()).await;
    assert!(acknowledgments.iter().all(|ack| ack.properties.class == MessageClass::NACK_BAD_ENCRYPTION));
    assert!(strict.system.arrived().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signature_or_the_padding_takes_precedence_over_the_route() {
    let signed = encrypted(&vectors::vector(RC4_SALTED), vectors::signed(b"rc4", SignatureVersion::V2));
    let mut body = opened(&signed);
    assert!(body.is_ambiguous());
    Authenticity::of(&signed, &mut body, &SignaturePolicy::default()).unwrap();
    assert_eq!((body.is_ambiguous(), body.sealed_with().unwrap().form), (false, KeyForm::ZeroSalt));
    assert!(!opened(&like(RC4_SALTED, b"")).is_ambiguous(), "both forms give an empty body");

    for setting in ["", r#"key_salt = "none""#] {
        let setup = GuardedBridge::start("", &format!("{CIPHERS}\n{setting}")).await;
        setup.send(&[signed.clone(), numbered(like("enc-alt-rc2-40-zero-salt", b"rc2"), 41_101)]).await;
        let arrived = setup.wait_for(2).await;
        assert!(arrived.iter().any(|message| message.body.bytes() == b"rc4".as_slice()), "{setting}");
        assert!(arrived.iter().any(|message| message.body.bytes() == b"rc2".as_slice()), "{setting}");
    }
}

/// Older versions stored such messages without a setting, too.
#[tokio::test(flavor = "multi_thread")]
async fn a_stored_ambiguous_body_is_not_published_once_the_setting_is_gone() {
    let setting = "key_salt = \"zero\"";
    let setup = GuardedBridge::start("", &format!("{CIPHERS}\n{setting}")).await;
    setup.system.disconnect("off");
    setup.send(&[numbered(like(RC4_SALTED, b"order"), 41_201)]).await;
    until("it is stored", || setup.waiting() == 1).await;
    let route = setup.path().join("routes/orders.toml");
    std::fs::write(&route, std::fs::read_to_string(&route).unwrap().replace(setting, "")).unwrap();
    let setup = setup.restart().await;
    let has_cause = |line: &String| line.contains("two possible plaintexts");
    until("it is set aside", || log::lines("\\41201 ").iter().any(has_cause)).await;
    assert!(setup.system.arrived().is_empty());
}

#[test]
fn decode_shows_both_plaintexts_with_their_settings() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, like(RC4_SALTED, b"order 17").to_packet().unwrap()).unwrap();
    let decode = |option| {
        let key = "tests/fixtures/vectors/keys/qm-local-512.pem";
        let mut command = Command::new(env!("CARGO_BIN_EXE_mqbridge"));
        String::from_utf8(command.args(["decode", option, "--key", key]).arg(file.path()).output().unwrap().stdout)
            .unwrap()
    };
    let shown = decode("--body");
    let (_, salted) = shown.split_once("from.key_salt = \"zero\"\n").expect(&shown);
    assert!(salted.lines().next().unwrap().contains("\"order 17\"") && !shown.contains("opened body"), "{shown}");
    assert!(decode("--report").contains("key in an unknown form"));
}
