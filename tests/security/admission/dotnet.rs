//! Senders with the settings of System.Messaging and WCF: each refusal names the setting that allows the message.

use std::path::Path;

use bytes::Bytes;
use connector_api::Value;
use mqbridge::internals::security::{
    BodyEncryptionKey, Cipher, HashAlgorithm, Provider, SignatureForm, SignatureVersion, Signer,
};
use msmq::wire::{Guid, UserMessage};
use test_support::packets;
use test_support::wait::eventually;

use super::fixture::GuardedBridge;
use super::{SID_A, log, numbered, sealed};
use crate::harness::bridge;
use crate::harness::setup::{Builder, inward};
use crate::harness::vectors::{certificate, key, message, signed};

/// Sends a message with this ordinal, and returns the log line of its refusal.
async fn refusal(setup: &GuardedBridge, message: UserMessage, ordinal: u32) -> String {
    log::install();
    setup.send(&[numbered(message, ordinal)]).await;
    logged_refusal(ordinal).await
}

async fn logged_refusal(ordinal: u32) -> String {
    let is_it = |line: &String| line.contains("message_refused");
    eventually("the refusal is logged", || log::lines(&format!("\\{ordinal} ")).into_iter().find(is_it)).await
}

/// Extracts the suggested `KEY = VALUE` line for `[from]` from a log line.
fn advised_line(logged: &str) -> &str {
    logged.rsplit_once("set from.").and_then(|(_, rest)| rest.split_once(" in route orders")).unwrap().0
}

#[tokio::test(flavor = "multi_thread")]
async fn the_line_that_a_refusal_names_admits_the_message() {
    let encrypted = |provider, cipher, receiver: &str| {
        let key = BodyEncryptionKey::generate(provider, cipher, key(receiver).public(), &mut rand::rng()).unwrap();
        sealed(message(b"order"), &key)
    };
    let mut md5 = message(b"order");
    let (user, certificate) = (key("user-a-1024"), certificate("user-a-1024-internal"));
    let signer =
        Signer { key: &user, certificate: &certificate, hash: HashAlgorithm::Md5, form: SignatureForm::Property };
    signer.sign(&mut md5, SignatureVersion::V1, &mut rand::rng()).unwrap();
    let cases = [
        (
            "",
            encrypted(Provider::Enhanced, Cipher::Rc2, "qm-local-1024"),
            r#"ciphers = ["aes128", "aes192", "aes256", "rc2"]"#,
        ),
        (
            r#"ciphers = ["aes256"]"#,
            encrypted(Provider::Enhanced, Cipher::Rc4, "qm-local-1024"),
            r#"ciphers = ["aes256", "rc4"]"#,
        ),
        (
            r#"ciphers = ["rc2"]"#,
            encrypted(Provider::Base, Cipher::Rc2, "qm-local-512"),
            r#"ciphers = ["rc2", "rsa512"]"#,
        ),
        ("", md5, r#"min_hash = "md5""#),
        (r#"min_signature = "2.0""#, signed(b"order", SignatureVersion::V1), r#"min_signature = "1.0""#),
    ];
    for (ordinal, (from, message, expected)) in (26_001..).zip(cases) {
        let logged = refusal(&GuardedBridge::start("", from).await, message.clone(), ordinal).await;
        assert_eq!(advised_line(&logged), expected, "{logged}");
        let setup = GuardedBridge::start("", advised_line(&logged)).await;
        setup.send(&[message]).await;
        assert_eq!(setup.wait_for(1).await[0].body.bytes(), b"order".as_slice());
    }
}

/// `Place(7)` in the framing and the binary XML of `netMsmqBinding`.
const WCF_BODY: &[u8] = b"\0\x01\0\x01\x04\x02\x22net.msmq://bridge01/private/orders\x03\x07\
    \x56\x02\x0b\x01s\x04\x56\x0e\x40\x05Place\x40\x02id\x89\x07\x01\x01\x01";

/// Returns a bridge without a directory, with the route of "A WCF client" in docs/recipes.md.
fn wcf_recipe() -> Builder {
    log::install();
    let route = inward("orders", "orders", "") + "body = \"json\"\n";
    Builder::in_process().route("orders", &route)
}

/// Returns an unsigned transactional call that names user A as its sender.
fn wcf_call(ordinal: u32) -> UserMessage {
    let mut call = bridge::message(Guid::from_random([9; 16]), r"OS:bridge01\private$\orders", ordinal);
    call.delivery = packets::transactional();
    call.properties.set_body(Bytes::from_static(WCF_BODY), 0);
    call.security = message(b"").security;
    call
}

/// Returns a call with WCF's default security: a 1.0 signature with the user's internal certificate.
fn signed_wcf_call(ordinal: u32, hash: HashAlgorithm) -> UserMessage {
    let user = key("user-a-1024");
    let certificate = certificate("user-a-1024-internal");
    let signer = Signer { key: &user, certificate: &certificate, hash, form: SignatureForm::Property };
    let mut call = wcf_call(ordinal);
    signer.sign(&mut call, SignatureVersion::V1, &mut rand::rng()).unwrap();
    call
}

/// Asserts that the call reaches the broker as JSON, and returns whether it counts as authenticated there.
async fn convert_wcf_call(recipe: &Builder, call: UserMessage) -> bool {
    let setup = recipe.build();
    let running = setup.start().await;
    bridge::send_as(call.id().source, running.address, [call]).await;
    let published = bridge::arrived(&setup.system, 1).await.remove(0);
    assert_eq!(String::from_utf8_lossy(published.body.bytes()), r#"{"Place":{"id":"7"}}"#);
    published.headers.get("msmq-authenticated") == Some(&Value::Bool(true))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wcf_call_with_default_security_is_refused_and_kept_without_a_directory() {
    let setup = wcf_recipe().build();
    let running = setup.start().await;
    let call = signed_wcf_call(26_201, HashAlgorithm::Sha256);
    bridge::send_as(call.id().source, running.address, [call]).await;
    let logged = logged_refusal(26_201).await;
    for expected in ["message failed (can be replayed): ", "wrong-owner", "add [directory]"] {
        assert!(logged.contains(expected), "{logged}");
    }
    assert!(setup.system.arrived().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wcf_call_with_default_security_is_converted_if_the_directory_has_its_certificate() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/vectors/keys/user-a-1024-internal.der");
    let user = format!("[[user]]\nsid = \"{SID_A}\"\nname = 'CORP\\a'\ncertificates = ['{}']\n", file.display());
    let recipe = wcf_recipe().table("[directory]\nkind = \"file\"").directory(&user);
    // WCF asks for SHA-1, or for SHA-256 since .NET Framework 4.7.1. Windows itself prefers SHA-512.
    for hash in [HashAlgorithm::Sha1, HashAlgorithm::Sha256, HashAlgorithm::Sha512] {
        let is_authenticated = convert_wcf_call(&recipe, signed_wcf_call(26_202, hash)).await;
        assert!(is_authenticated, "{hash}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wcf_call_without_security_is_converted_without_a_directory() {
    let is_authenticated = convert_wcf_call(&wcf_recipe(), wcf_call(26_203)).await;
    assert!(!is_authenticated);
}
