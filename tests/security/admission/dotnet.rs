//! Senders with the settings of System.Messaging: each refusal names the setting that allows the message.

use mqbridge::mqqb::wire::UserMessage;
use mqbridge::security::{BodyEncryptionKey, Cipher, HashAlgorithm, Provider, SignatureForm, SignatureVersion, Signer};
use test_support::vectors::{certificate, key, message, signed};
use test_support::wait::eventually;

use super::fixture::GuardedBridge;
use super::{log, numbered, sealed, sealing_key};

/// Sends a message with this ordinal, and returns the log line of its refusal.
async fn refusal(setup: &GuardedBridge, message: UserMessage, ordinal: u32) -> String {
    log::install();
    setup.send(&[numbered(message, ordinal)]).await;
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

#[tokio::test(flavor = "multi_thread")]
async fn a_transparent_route_says_why_it_cannot_verify_a_signed_and_encrypted_message() {
    let setup =
        GuardedBridge::start("", "[security]\nmode = \"transparent\"\n[from]\nauthenticate = \"required\"").await;
    let both = sealed(signed(b"order", SignatureVersion::V2), &sealing_key("qm-other-1024", Cipher::Aes256));
    let logged = refusal(&setup, both, 26_101).await;
    assert!(logged.contains("is signed and encrypted, and a transparent route can't verify"), "{logged}");
    assert!(!logged.contains("not signed"), "{logged}");
    let unsigned = sealed(message(b"order"), &sealing_key("qm-other-1024", Cipher::Aes256));
    assert!(refusal(&setup, unsigned, 26_102).await.contains("the message is not signed"));
}
