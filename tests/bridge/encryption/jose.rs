//! Decryption of JWE messages that AMQP publishers encrypt for the bridge with any JOSE library.

use std::fs;

use bytes::Bytes;
use connector_api::{Address, IncomingMessage, Value};
use mqbridge::internals::security::{BadJwe, DecryptedJwe, Jwe, Keyring, PrivateKey, PublicKey, ReceivedJwe};
use proptest::prelude::*;
use test_support::wait::rejections;

use super::fixture::{ALL_KEYS, KeyedBridge, route_out};
use crate::harness::vectors::{any_cipher, key, keyring};

const HERE: &str = r"DIRECT=OS:win-a\private$\q";
const SECRET: &str = "CANARY-77ab: nobody but the receiver reads this";
const LPSTR: u32 = 30;

fn fixture(name: &str) -> String {
    fs::read_to_string(format!("{}/tests/fixtures/jose/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn open(text: &str, keyring: &Keyring) -> Result<Option<DecryptedJwe>, BadJwe> {
    ReceivedJwe::read(text.as_bytes())
        .expect("a JWE")
        .open(keyring, PublicKey::MIN_JWE_BITS, &mut rand::rng())
        .map(|it| it.map(|(jwe, _)| jwe))
}

/// Returns a JWE for the bridge with a replaced header, which no longer matches the authentication tag.
fn with_header(header: &str) -> String {
    let jwe = Jwe::seal(b"x", key("qm-local-2048").public(), &mut rand::rng()).unwrap();
    let (_, rest) = jwe.as_str().split_once('.').unwrap();
    format!("{}.{rest}", base64url(header.as_bytes()))
}

/// Encodes as base64url without padding (RFC 4648 section 5).
fn base64url(bytes: &[u8]) -> String {
    const ALPHABET: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let bits: Vec<u8> = bytes.iter().flat_map(|byte| (0..8).rev().map(move |bit| byte >> bit & 1)).collect();
    let number = |six: &[u8]| (0..6).fold(0, |number, at| number << 1 | six.get(at).copied().unwrap_or(0));
    bits.chunks(6).map(|six| char::from(ALPHABET[usize::from(number(six))])).collect()
}

/// Covers the compact and JSON serializations, with and without a key identifier.
#[test]
fn a_jwe_from_another_library_is_decrypted() {
    let vectors: serde_json::Value = serde_json::from_str(&fixture("vectors.json")).unwrap();
    let ours = keyring();
    for vector in vectors["vectors"].as_array().unwrap() {
        let (name, opened) = (&vector["name"], open(vector["text"].as_str().unwrap(), &ours));
        if vector["short"] == true {
            assert_eq!(opened, Err(BadJwe::ShortKey(1024)), "{name}");
        } else if vector["foreign"] == true {
            assert_eq!(opened, Ok(None), "{name}");
        } else {
            let opened = opened.unwrap().unwrap_or_else(|| panic!("{name}"));
            assert_eq!(opened.plaintext, vectors["plaintext"].as_str().unwrap(), "{name}");
            assert_eq!(opened.content_type.as_deref(), vector["content_type"].as_str(), "{name}");
        }
    }
    let example = vectors["rfc7516_a1"].as_str().unwrap();
    assert_eq!(open(example, &ours), Ok(None));
    let its_key = PrivateKey::from_pem(&fixture("rfc7516-a1.pem")).unwrap();
    let opened = open(example, &Keyring::new(&its_key)).unwrap().unwrap();
    assert_eq!(opened.plaintext, "The true sign of intelligence is not knowledge but imagination.");
}

#[test]
fn an_undecryptable_jwe_for_the_bridge_reports_the_reason() {
    let ours = keyring();
    let name = key("qm-local-2048").public().fingerprint().unwrap();
    let algorithm = |alg: &str, enc: &str| BadJwe::Algorithm(alg.to_owned(), enc.to_owned());
    for (more, why) in [
        (r#""alg":"RSA-OAEP-256","enc":"A256GCM","zip":"DEF""#, BadJwe::Compressed),
        (r#""alg":"RSA-OAEP-256","enc":"A256GCM","crit":["exp"],"exp":1"#, BadJwe::Critical),
        (r#""alg":"RSA-OAEP-256","enc":"none""#, algorithm("RSA-OAEP-256", "none")),
        // Reordering the header fields invalidates the authentication tag.
        (r#""enc":"A256GCM","alg":"RSA-OAEP-256""#, BadJwe::Closed),
        // The content key has the wrong length for this algorithm.
        (r#""alg":"RSA-OAEP-256","enc":"A128GCM""#, BadJwe::Closed),
    ] {
        assert_eq!(open(&with_header(&format!("{{{more}}}")), &ours), Err(why.clone()), "{more}");
        assert_eq!(open(&with_header(&format!("{{{more},\"kid\":\"{name}\"}}")), &ours), Err(why), "{more}");
    }
    // With these algorithms the recipient is unknown unless the header identifies the key.
    for (alg, why) in [("RSA1_5", algorithm("RSA1_5", "A256GCM")), ("RSA-OAEP", BadJwe::Closed)] {
        let header = format!(r#""alg":"{alg}","enc":"A256GCM""#);
        assert_eq!(open(&with_header(&format!("{{{header}}}")), &ours), Ok(None), "{alg}");
        assert_eq!(open(&with_header(&format!("{{{header},\"kid\":\"{name}\"}}")), &ours), Err(why), "{alg}");
    }
    // Not JWEs: a signature, too few parts, and trailing data.
    for text in ["", "a.b.c", "{}", "e30.e30.e30.e30", "e30.e30.e30.e30.e30", &format!("{}.", with_header("{}"))] {
        assert_eq!(ReceivedJwe::read(text.as_bytes()), None, "{text}");
    }
}

proptest! {
    #![proptest_config(test_support::seeds::properties(256))]

    #[test]
    fn malformed_jwes_never_panic(
        parts in prop::collection::vec("[A-Za-z0-9_-]{0,24}", 4),
        json in "[{}\\[\\]\":,a-z]{0,60}",
    ) {
        let header = base64url(br#"{"alg":"RSA-OAEP","enc":"A128CBC-HS256"}"#);
        for text in [format!("{header}.{}", parts.join(".")), json] {
            if let Some(jwe) = ReceivedJwe::read(text.as_bytes()) {
                prop_assert_eq!(jwe.open(&keyring(), PublicKey::MIN_JWE_BITS, &mut rand::rng()), Ok(None));
            }
        }
    }
}

/// Returns a broker message with the JWE content type and `body` encrypted for `key`.
fn sealed(body: &str, key: &PublicKey) -> IncomingMessage {
    let jwe = Jwe::seal(body.as_bytes(), key, &mut rand::rng()).unwrap();
    let address = Address { exchange: String::new(), routing_key: "out".to_owned() };
    let body = Bytes::from(jwe.as_str().to_owned());
    IncomingMessage { content_type: Some("application/jose".to_owned()), ..IncomingMessage::new(address, body) }
}

fn vector(name: &str) -> IncomingMessage {
    let vectors: serde_json::Value = serde_json::from_str(&fixture("vectors.json")).unwrap();
    let vector = vectors["vectors"].as_array().unwrap().iter().find(|vector| vector["name"] == name).unwrap();
    let address = Address { exchange: String::new(), routing_key: "out".to_owned() };
    IncomingMessage {
        content_type: Some("Application/JOSE; charset=utf-8".to_owned()),
        ..IncomingMessage::new(address, Bytes::from(vector["text"].as_str().unwrap().to_owned()))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_jwe_for_the_bridge_is_decrypted_by_its_route() {
    let mut setup = KeyedBridge::start(&route_out(HERE, "encrypt = 'none'"), ALL_KEYS).await;
    setup.machine.switch_on().await;
    let ours = key("qm-local-2048");
    setup.system.put("out", sealed(SECRET, ours.public()));
    setup.system.put("out", vector("kid is a name of the sender"));
    // A JWE for another recipient is forwarded unchanged.
    let foreign = sealed(SECRET, key("qm-other-1024").public());
    setup.system.put("out", foreign.clone());
    setup.system.put("out", IncomingMessage { content_type: None, ..sealed(SECRET, ours.public()) });
    let messages = setup.machine.wait_for(4).await;
    assert_eq!(messages[0].properties.body, SECRET);
    assert_eq!(messages[1].properties.body, "{\"order\":4711}");
    assert_eq!(messages[2].properties.body, foreign.body);
    assert!(messages[3].properties.body.starts_with(b"ey"));
}

/// The JWE's inner content type determines the body type, as the AMQP content type does for a plaintext body.
#[tokio::test(flavor = "multi_thread")]
async fn the_inner_content_type_determines_the_body_type() {
    let route = route_out(HERE, "encrypt = 'none'").replace("[security]", "carry_headers = true\n[security]");
    let mut setup = KeyedBridge::start(&route, ALL_KEYS).await;
    setup.machine.switch_on().await;
    setup.system.put("out", vector("RSA-OAEP A128CBC-HS256"));
    let plain = Jwe::seal(b"x", key("qm-local-2048").public(), &mut rand::rng()).unwrap();
    setup.put_with("x", |message| message.content_type = Some("text/plain".to_owned()));
    setup.put_with("", |message| {
        message.body = plain.as_str().to_owned().into();
        message.content_type = Some("application/jose".to_owned());
        message.headers.set("msmq-body-type", Value::Int(LPSTR.into()));
    });
    let messages = setup.machine.wait_for(3).await;
    assert_eq!(messages[0].properties.extension, r#"{"content_type":"application/json"}"#);
    assert_eq!(messages[1].properties.body_type, LPSTR);
    assert_eq!((&messages[2].properties.body[..], messages[2].properties.body_type), (&b"x"[..], LPSTR));
    assert_eq!(messages[2].properties.extension, "", "the JWE's own content type says nothing of what was in it");
}

/// The body is encrypted both in the broker and on the MSMQ session.
#[tokio::test(flavor = "multi_thread")]
async fn a_jwe_is_reencrypted_for_the_destination_machine() {
    let mut setup = KeyedBridge::start(&route_out(HERE, "encrypt = \"aes256\""), ALL_KEYS).await;
    setup.system.put("out", sealed(SECRET, key("qm-local-2048").public()));
    setup.wait_for_stored(1).await;
    assert!(!setup.disk().windows(12).any(|window| window == &SECRET.as_bytes()[..12]));
    setup.machine.switch_on().await;
    let message = setup.machine.wait_for(1).await.pop().unwrap();
    let theirs = Keyring::new(&key("qm-other-1024"));
    let body =
        mqbridge::internals::security::ClearBody::open(&message, &theirs, &any_cipher(), &mut rand::rng()).unwrap();
    assert_eq!(body.plaintext(), SECRET);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undecryptable_jwe_is_refused_without_blocking_the_route() {
    let mut setup = KeyedBridge::start(&route_out(HERE, ""), ALL_KEYS).await;
    setup.machine.switch_on().await;
    let damaged = IncomingMessage {
        body: with_header(r#"{"enc":"A256GCM","alg":"RSA-OAEP-256"}"#).into(),
        ..vector("a short key")
    };
    setup.system.put("out", damaged);
    setup.system.put("out", vector("a short key"));
    setup.put("next");
    assert_eq!(setup.machine.wait_for(1).await[0].properties.body, "next");
    rejections(&setup.system, "out", 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transparent_route_does_not_decrypt_a_jwe() {
    let mut setup = KeyedBridge::start(&route_out(HERE, "mode = \"transparent\""), ALL_KEYS).await;
    setup.machine.switch_on().await;
    let message = sealed(SECRET, key("qm-local-2048").public());
    setup.system.put("out", message.clone());
    assert_eq!(setup.machine.wait_for(1).await[0].properties.body, message.body);
}
