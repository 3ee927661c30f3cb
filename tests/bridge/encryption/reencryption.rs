//! Routes to AMQP that decrypt a body and re-encrypt it for the consumer.

use bytes::Bytes;
use connector_api::{Address, Body, Message, Value};
use mqbridge::internals::security::{
    Authenticity, BodyEncryptionKey, Cipher, ClearBody, Keyring, Provider, SignatureVersion,
};
use msmq::wire::{SecurityHeader, SecurityItem, UserMessage};
use test_support::thread_log;

use super::fixture::{ALL_KEYS, KeyedBridge};
use super::{eventually, until};
use crate::harness::flaky_directory::Outage;
use crate::harness::queue_admin::MoveRequest;
use crate::harness::vectors::{ANY_HASH, any_cipher, decrypt_jwe, key, keyring, message, sign};

const SECRET: &[u8] = b"CANARY-5d20: nobody but the receiver reads this";

/// Returns a route from the private queue `orders` with the given `[security]` settings.
pub(crate) fn route(security: &str) -> String {
    format!(
        "[from]\nqueue = 'private$\\orders'\nprivate_id = 10\nignore_expiry = true\n\
         [to]\nconnector = \"memory\"\nexchange = \"orders\"\nrouting_key = \"x\"\n[security]\n{security}\n"
    )
}

/// Returns an anonymous message for the route's queue.
fn to_the_bridge(body: &[u8], ordinal: u32) -> UserMessage {
    let mut message = message(body);
    message.user.queue_manager_address = KeyedBridge::own();
    message.user.message_id = ordinal;
    message.security = None;
    message
}

/// Returns a signed message that is encrypted for the bridge.
fn signed_and_encrypted(ordinal: u32) -> UserMessage {
    let mut message = to_the_bridge(SECRET, ordinal);
    message.security = Some(SecurityHeader::default());
    sign(&mut message, SignatureVersion::V2);
    let receiver = key("qm-local-2048");
    let key = BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes128, receiver.public(), &mut rand::rng()).unwrap();
    key.seal(&mut message).unwrap();
    message
}

fn bytes(message: &Message, name: &str) -> Bytes {
    match message.headers.get(name) {
        Some(Value::Bytes(bytes)) => bytes.clone(),
        other => panic!("{name}: {other:?}"),
    }
}

fn number(message: &Message, name: &str) -> u32 {
    match message.headers.get(name) {
        Some(Value::Int(number)) => u32::try_from(*number).unwrap(),
        other => panic!("{name}: {other:?}"),
    }
}

fn is_readable(message: &Message) -> bool {
    message.body.bytes().windows(12).any(|window| window == &SECRET[..12])
}

#[tokio::test(flavor = "multi_thread")]
async fn the_consumer_decrypts_the_msmq_format_from_the_headers() {
    let setup = KeyedBridge::start(&route("reseal_for = \"WIN-A\""), ALL_KEYS).await;
    let sent = [signed_and_encrypted(1), to_the_bridge(SECRET, 2)];
    setup.send(&sent).await;
    let arrived = setup.arrived(2).await;
    for (arrived, sent) in arrived.iter().zip(sent) {
        assert!(!is_readable(arrived), "clear or not when it came, it goes out encrypted");
        assert_eq!(arrived.headers.get("msmq-encrypted"), Some(&Value::Bool(true)));
        assert_eq!(arrived.headers.get("msmq-provider-name"), Some(&Value::Text(Provider::Aes.name().to_owned())));
        assert_eq!(number(arrived, "msmq-provider-type"), 0x18);
        assert_eq!(number(arrived, "msmq-encryption-alg"), Cipher::Aes256.calg());
        assert_eq!(number(arrived, "msmq-privacy-level"), 5);
        assert!(matches!(&arrived.body, Body::Sealed { encrypted_key, .. }
            if *encrypted_key == bytes(arrived, "msmq-dest-symm-key")));
        // Rebuild the MSMQ message from the AMQP headers.
        let mut message = sent.clone();
        message.properties.set_body(arrived.body.bytes().clone(), 8);
        message.properties.encryption_algorithm = number(arrived, "msmq-encryption-alg");
        message.properties.privacy_level = number(arrived, "msmq-privacy-level");
        let security = message.security.get_or_insert_default();
        security.flags |= SecurityHeader::ENCRYPTED;
        security.encryption_key = SecurityItem::new(bytes(arrived, "msmq-dest-symm-key"));
        let keyring = Keyring::new(&key("qm-other-1024"));
        let mut body = ClearBody::open(&message, &keyring, &any_cipher(), &mut rand::rng()).unwrap();
        assert_eq!(body.plaintext(), SECRET);
        if sent.is_signed() {
            // The signature covers the plaintext, so it is still valid.
            let signature = bytes(arrived, "msmq-signature");
            assert_eq!(signature, sent.security.as_ref().unwrap().signature.data);
            assert!(Authenticity::of(&message, &mut body, &ANY_HASH).unwrap().proof().is_some());
            assert_eq!(arrived.headers.get("msmq-certificate-verified"), Some(&Value::Bool(true)));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bodies_are_reencrypted_as_jwe() {
    let setup = KeyedBridge::start(&route("reseal_for = \"win-a\"\nreseal_as = \"jwe\""), ALL_KEYS).await;
    setup.send(&[signed_and_encrypted(1), to_the_bridge(SECRET, 2), to_the_bridge(b"", 3)]).await;
    for (arrived, expected) in setup.arrived(3).await.iter().zip([SECRET, SECRET, b""]) {
        assert_eq!(arrived.content_type, "application/jose");
        assert!(!is_readable(arrived));
        assert_eq!(number(arrived, "msmq-body-type"), 8, "of what is inside");
        let text = std::str::from_utf8(arrived.body.bytes()).unwrap();
        assert_eq!(decrypt_jwe(text, &key("qm-other-1024")), expected);
        assert!(arrived.headers.get("msmq-dest-symm-key").is_none());
    }
}

/// RFC 7518 forbids such a short key, but the recipient has no other, so the route continues and warns once.
#[tokio::test]
async fn a_jwe_for_a_short_key_is_made_with_a_warning() {
    let setup = KeyedBridge::start(&route("reseal_for = \"win-a\"\nreseal_as = \"jwe\""), ALL_KEYS).await;
    for ordinal in 1..4 {
        setup.send(&[to_the_bridge(SECRET, ordinal)]).await;
        setup.arrived(ordinal as usize).await;
    }
    let said = thread_log::take_lines(r#"event="jwe_key_short""#);
    assert!(said.len() == 1 && said[0].contains("machine=win-a bits=1024 least=2048"), "{said:?}");
}

/// The message was decryptable on arrival, but its private key has since been retired. The route continues without it.
#[tokio::test(flavor = "multi_thread")]
async fn a_message_for_a_retired_key_is_set_aside_and_decrypted_once_the_key_is_restored() {
    let setup = KeyedBridge::start(&route(""), ALL_KEYS).await;
    setup.system.disconnect("the test says so");
    setup.send(&[signed_and_encrypted(1), to_the_bridge(SECRET, 2)]).await;
    until("both wait", || {
        setup.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).routes[0].queue_messages == 2
    })
    .await;
    setup.bridge.keys().replace(Keyring::new(&key("qm-other-1024")), None);
    setup.system.reconnect();
    let arrived = setup.arrived(1).await;
    assert!(arrived[0].message_id.ends_with("\\2"), "the next one proceeds");
    let view = setup.bridge.view();
    let queues = view.internal();
    let peek = |queue: &str| crate::harness::queue_admin::peek(&setup.bridge, queue).unwrap();
    let row = eventually("it is set aside", || peek(r"private$\orders;failed").pop()).await;
    assert_eq!(row.message_id, Some(signed_and_encrypted(1).id().to_string()));
    assert_eq!(row.class.as_deref(), Some("NACK_BAD_ENCRYPTION"));
    assert!(peek(r"system$;deadletter").is_empty());

    setup.bridge.keys().replace(keyring(), None);
    let order = MoveRequest {
        from: r"private$\orders;failed".to_owned(),
        to: r"private$\orders".to_owned(),
        conditions: Vec::new(),
        limit: None,
        rate: None,
        dry_run: false,
    };
    let mut back = order.begin(queues).unwrap();
    while back.step().await.unwrap() {}
    let arrived = setup.arrived(2).await;
    assert_eq!(arrived[1].body, Body::Clear(SECRET.into()));
}

/// No message is lost or published as plaintext, and order is preserved.
#[tokio::test(flavor = "multi_thread")]
async fn a_route_waits_for_the_receiver_s_key() {
    for form in ["msmq", "jwe"] {
        let security = format!("reseal_for = \"win-a\"\nreseal_as = \"{form}\"");
        let setup = KeyedBridge::start(&route(&security), ALL_KEYS).await;
        setup.send(&[to_the_bridge(SECRET, 1)]).await;
        setup.arrived(1).await;
        setup.directory.set(Outage::Down);
        setup.send(&(2..20).map(|ordinal| to_the_bridge(SECRET, ordinal)).collect::<Vec<_>>()).await;
        setup.wait_for_failure("the directory is unavailable").await;
        assert_eq!(setup.system.arrived().len(), 1);
        setup.directory.set(Outage::None);
        let arrived = setup.arrived(19).await;
        let ordinals = arrived.iter().map(|message| message.message_id.rsplit_once('\\').unwrap().1.parse().unwrap());
        assert_eq!(ordinals.collect::<Vec<u32>>(), (1..20).collect::<Vec<_>>());
        assert!(!arrived.iter().any(is_readable));
        setup.wait_for_recovery().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receiver_without_a_key_is_named_as_the_reason() {
    for (keys, security, reason) in [
        ("", "reseal_for = \"win-a\"", "machine win-a has no key for aes256 in the directory"),
        ("", "reseal_for = \"win-a\"\nreseal_as = \"jwe\"", "machine win-a has no key for a JWE in the directory"),
        (
            "key_files = { base = \"short.pem\" }",
            "reseal_for = \"win-a\"\nreseal_as = \"jwe\"",
            "the receiver's key is too short for RSA-OAEP-256",
        ),
        (ALL_KEYS, "reseal_for = \"warehouse\"", "the directory has no machine warehouse"),
    ] {
        let setup = KeyedBridge::start(&route(security), keys).await;
        setup.send(&[signed_and_encrypted(1), to_the_bridge(SECRET, 2)]).await;
        setup.wait_for_failure(reason).await;
        let orders = Address { exchange: "orders".to_owned(), routing_key: "x".to_owned() };
        assert_eq!(setup.system.take(&orders), []);
        assert_eq!(
            setup.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).routes[0].queue_messages,
            2,
            "{reason}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_is_converted_after_signature_verification_and_before_reencryption() {
    let mut sent = to_the_bridge(b"h\0i\0", 1);
    sent.security = Some(SecurityHeader::default());
    sign(&mut sent, SignatureVersion::V2);
    let sealing =
        BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes256, key("qm-local-2048").public(), &mut rand::rng());
    sealing.unwrap().seal(&mut sent).unwrap();
    let receiver = key("qm-other-1024");
    for form in ["msmq", "jwe"] {
        let route =
            route(&format!("reseal_for = 'win-a'\nreseal_as = '{form}'")).replace("[to]", "[to]\nbody = 'json'");
        let setup = KeyedBridge::start(&route, ALL_KEYS).await;
        setup.send(std::slice::from_ref(&sent)).await;
        let arrived = setup.arrived(1).await.remove(0);
        assert_eq!(arrived.headers.get("msmq-certificate-verified"), Some(&Value::Bool(true)));
        assert_eq!((arrived.headers.get("msmq-signature"), arrived.headers.get("msmq-body-type")), (None, None));
        if form == "jwe" {
            let text = std::str::from_utf8(arrived.body.bytes()).unwrap();
            assert_eq!(decrypt_jwe(text, &receiver), b"\"hi\"".as_slice());
        } else {
            let mut message = sent.clone();
            message.properties.set_body(arrived.body.bytes().clone(), 0);
            message.security.as_mut().unwrap().encryption_key =
                SecurityItem::new(bytes(&arrived, "msmq-dest-symm-key"));
            let body = ClearBody::open(&message, &Keyring::new(&receiver), &any_cipher(), &mut rand::rng()).unwrap();
            assert_eq!(body.plaintext(), "\"hi\"");
        }
    }
}

#[tokio::test]
async fn no_part_of_a_decrypted_body_that_cannot_be_converted_reaches_a_header() {
    let mut sent = to_the_bridge(b"<?xml version='1.0' encoding='Smith'?><a/>", 1);
    (sent.security, sent.properties.body_type) = (Some(SecurityHeader::default()), 0);
    let sealing =
        BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes256, key("qm-local-2048").public(), &mut rand::rng());
    sealing.unwrap().seal(&mut sent).unwrap();
    let route = route("reseal_for = 'win-a'").replace("[to]", "[to]\nbody = 'json'\nbody_policy = 'pass'");
    let setup = KeyedBridge::start(&route, ALL_KEYS).await;
    setup.send(&[sent]).await;
    let reason = format!("{:?}", setup.arrived(1).await[0].headers.get("msmq-body-unread"));
    assert!(reason.contains("would quote the body") && !reason.contains("Smith"), "{reason}");
}
