//! Transparent routes to MSMQ restore the signature, certificate and encryption key from AMQP headers unchanged.

use bytes::Bytes;
use connector_api::{Headers, IncomingMessage, Value};
use mqbridge::internals::security::SignatureVersion::{V1, V2};
use mqbridge::internals::security::{Authenticity, BodyEncryptionKey, Cipher, ClearBody, Keyring, Provider};
use msmq::wire::{DeliveryMode, FormatName, Guid, QueueField, SecurityItem, UserHeader, UserMessage};
use test_support::thread_log;

use super::fixture::{ALL_KEYS, KeyedBridge, route_out};
use super::{eventually, reencryption, until};
use crate::harness::vectors::{ANY_HASH, any_cipher, key, message, sign};

/// SID of the user who sent the test vector messages.
const SID_A: &str = "S-1-5-21-1552933431-374529340-4150820168-1104";
const HERE: &str = r"DIRECT=OS:win-a\private$\q";

/// Returns the AMQP headers that a transparent route from MSMQ publishes for a message.
fn in_headers(message: &UserMessage) -> Headers {
    let mut headers = Headers::new();
    let properties = &message.properties;
    let security = message.security.as_ref().unwrap();
    let mut bytes = |name, item: &SecurityItem| {
        if !item.data.is_empty() {
            headers.set(name, Value::Bytes(item.data.clone()));
        }
    };
    bytes("msmq-dest-symm-key", &security.encryption_key);
    bytes("msmq-signature", &security.signature);
    bytes("msmq-sender-cert", &security.sender_certificate);
    for (name, value) in [
        ("msmq-encryption-alg", properties.encryption_algorithm),
        ("msmq-privacy-level", properties.privacy_level),
        ("msmq-hash-alg", properties.hash_algorithm),
        ("msmq-body-type", properties.body_type),
        ("msmq-app-specific", properties.app_specific),
    ] {
        headers.set(name, Value::Int(i64::from(value)));
    }
    if let Some((kind, name)) = security.provider() {
        headers.set("msmq-provider-type", Value::Int(i64::from(kind)));
        headers.set("msmq-provider-name", Value::Text(name.to_string()));
    }
    headers.set("msmq-encrypted", Value::Bool(message.is_encrypted()));
    headers.set("msmq-sender-id", Value::Text(SID_A.to_owned()));
    headers.set("msmq-label", Value::Text(properties.label.as_ref().unwrap().to_text()));
    headers.set("msmq-response-queue", Value::Text(message.response_queue().unwrap().to_string()));
    if let Some(queue) = message.admin_queue() {
        headers.set("msmq-admin-queue", Value::Text(queue.to_string()));
    }
    headers
}

/// Returns a message from user A to the test machine's queue.
fn for_the_machine() -> UserMessage {
    let mut message = message(b"signed and sealed");
    message.user.queue_manager_address = Guid::NULL;
    message.user.destination = QueueField::naming(&HERE.parse::<FormatName>().unwrap(), Guid::NULL).unwrap();
    message.user.admin = QueueField::None;
    message.properties.extension = Bytes::new();
    message.delivery = DeliveryMode::Recoverable;
    message
}

fn put(setup: &KeyedBridge, message: &UserMessage, headers: Headers) {
    let (body, id) = (message.properties.body.clone(), message.id().to_string());
    setup.put_with("", |incoming| {
        *incoming = IncomingMessage { body, message_id: Some(id), durable: true, headers, ..incoming.clone() };
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn signature_certificate_and_key_arrive_unchanged() {
    let mut setup = KeyedBridge::start(&route_out(HERE, "mode = \"transparent\""), "").await;
    setup.machine.switch_on().await;
    let receiver = key("qm-other-1024");
    let sealing_key =
        BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes192, receiver.public(), &mut rand::rng()).unwrap();
    for (ordinal, signed, sealed) in [(1, true, true), (2, true, false), (3, false, true), (4, false, false)] {
        let mut sent = for_the_machine();
        sent.user.message_id = ordinal;
        if signed {
            sign(&mut sent, V2);
        }
        if sealed {
            sealing_key.seal(&mut sent).unwrap();
        }
        let before = setup.machine.inbox.messages().len();
        put(&setup, &sent, in_headers(&sent));
        let received = setup.machine.wait_for(before + 1).await.pop().unwrap();
        let (security, expected) = (received.security.as_ref().unwrap(), sent.security.as_ref().unwrap());
        assert_eq!(security.flags, expected.flags, "{signed} {sealed}");
        for (found, expected) in [
            (&security.sender_id, &expected.sender_id),
            (&security.encryption_key, &expected.encryption_key),
            (&security.signature, &expected.signature),
            (&security.sender_certificate, &expected.sender_certificate),
            (&security.provider_info, &expected.provider_info),
        ] {
            assert_eq!(found.data, expected.data, "{signed} {sealed}");
        }
        assert_eq!(received.properties.body, sent.properties.body);
        let mut body = ClearBody::open(&received, &Keyring::new(&receiver), &any_cipher(), &mut rand::rng()).unwrap();
        assert_eq!(body.plaintext().as_ref(), b"signed and sealed");
        // The original signature still verifies, so the bridge changed no signed field.
        let authenticity = Authenticity::of(&received, &mut body, &ANY_HASH).unwrap();
        assert_eq!(authenticity.proof().is_some(), signed);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_without_security_headers_is_sent_as_a_plain_message() {
    let mut setup = KeyedBridge::start(&route_out(HERE, "mode = \"transparent\""), "").await;
    setup.machine.switch_on().await;
    setup.put("plain");
    let received = setup.machine.wait_for(1).await.pop().unwrap();
    assert_eq!((received.security, received.properties.body.as_ref()), (None, &b"plain"[..]));
}

/// Older bridge versions, and programs that sign messages themselves, publish this form.
#[tokio::test(flavor = "multi_thread")]
async fn the_administration_queue_comes_back_without_the_signed_headers() {
    let mut setup = KeyedBridge::start(&route_out(HERE, "mode = \"transparent\""), "").await;
    setup.machine.switch_on().await;
    let mut sent = for_the_machine();
    sent.user.admin = message(b"").user.admin;
    sign(&mut sent, V1);
    put(&setup, &sent, in_headers(&sent));
    let received = setup.machine.wait_for(1).await.pop().unwrap();
    let mut body = ClearBody::of(&received).unwrap();
    assert!(Authenticity::of(&received, &mut body, &ANY_HASH).unwrap().proof().is_some());
}

/// Incomplete security headers are refused: the receiver could not decrypt the body, or would treat ciphertext as
/// plaintext.
#[tokio::test(flavor = "multi_thread")]
async fn invalid_security_headers_are_refused() {
    let setup = KeyedBridge::start(&route_out(HERE, "mode = \"transparent\""), ALL_KEYS).await;
    let mut sent = for_the_machine();
    sign(&mut sent, V2);
    let receiver = key("qm-other-1024");
    let key = BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes192, receiver.public(), &mut rand::rng()).unwrap();
    key.seal(&mut sent).unwrap();
    let whole = in_headers(&sent);
    let changes: [(&'static str, Value); 9] = [
        ("msmq-signed-headers", Value::Bytes(Bytes::from_static(b"no packet"))),
        ("msmq-signed-headers", Value::Int(1)),
        ("msmq-dest-symm-key", Value::Null),
        ("msmq-dest-symm-key", Value::Text("text".to_owned())),
        ("msmq-encryption-alg", Value::Null),
        ("msmq-privacy-level", Value::Int(-1)),
        ("msmq-hash-alg", Value::Null),
        ("msmq-sender-id", Value::Text("somebody".to_owned())),
        ("msmq-sender-cert", Value::Bytes(vec![0; 70_000].into())),
    ];
    for (name, value) in changes {
        let mut headers = whole.clone();
        headers.set(name, value);
        put(&setup, &sent, headers);
        eventually(name, || setup.system.refused("out").pop()).await;
    }
    assert_eq!(
        setup
            .bridge
            .view()
            .status(mqbridge::internals::bridge::Audience::Operator)
            .outgoing
            .iter()
            .map(|queue| queue.queue_messages)
            .sum::<u64>(),
        0
    );
}

fn encrypt(message: &mut UserMessage) {
    let key =
        BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes256, key("qm-other-1024").public(), &mut rand::rng());
    key.unwrap().seal(message).unwrap();
}

/// Waits until the route has kept a delivery, and returns its line in the log.
async fn kept() -> String {
    let line = eventually("a refusal", || thread_log::take_lines("delivery_refused").pop()).await;
    assert!(line.contains("failed (can be replayed)"), "{line}");
    line
}

#[tokio::test]
async fn a_body_that_no_key_can_decrypt_is_kept_with_the_reason() {
    let setup = KeyedBridge::start(&route_out(HERE, "mode = \"transparent\""), "").await;
    let mut sent = for_the_machine();
    encrypt(&mut sent);
    let wrapped = sent.security.as_ref().unwrap().encryption_key.data.clone();
    let key = |bytes: &[u8]| ("msmq-dest-symm-key", Value::Bytes(Bytes::copy_from_slice(bytes)));
    for ((name, value), reason) in [
        (key(&wrapped[12..]), "no valid 12-byte header"),
        (key(&[&[0; 12], &wrapped[12..]].concat()), "no valid 12-byte header"),
        (key(&[&wrapped[..8], &[0; 4], &wrapped[12..]].concat()), "no valid 12-byte header"),
        (key(&wrapped[..12 + 32]), "too short"),
        (("msmq-encryption-alg", Value::Int(0x660E)), "names another algorithm"),
        (("msmq-privacy-level", Value::Int(3)), "it is 5 for AES"),
    ] {
        sent.user.message_id += 1;
        let mut headers = in_headers(&sent);
        headers.set(name, value);
        put(&setup, &sent, headers);
        assert!(kept().await.contains(reason), "{reason}");
    }
    sent.properties.body.truncate(17);
    put(&setup, &sent, in_headers(&sent));
    assert!(kept().await.contains("whole blocks"));
}

#[tokio::test]
async fn a_route_that_would_drop_the_key_keeps_the_message_unless_it_is_marked_as_decrypted() {
    let mut setup = KeyedBridge::start(&route_out(HERE, ""), "").await;
    setup.machine.switch_on().await;
    let mut sent = for_the_machine();
    encrypt(&mut sent);
    let mut headers = in_headers(&sent);
    for flag in [Value::Bool(true), Value::Text("True".to_owned()), Value::Null] {
        headers.set("msmq-encrypted", flag);
        put(&setup, &sent, headers.clone());
        assert!(kept().await.contains("set mode = \"transparent\""));
    }
    headers.set("msmq-encrypted", Value::Bool(false));
    put(&setup, &for_the_machine(), headers);
    assert_eq!(setup.machine.wait_for(1).await[0].properties.body, "signed and sealed");
}

/// The bridge cannot verify these signatures, so the receiver's verdict is compared with its warning.
#[tokio::test]
async fn a_route_warns_once_exactly_if_it_invalidates_the_signatures_of_encrypted_messages() {
    let inward = KeyedBridge::start(&reencryption::route("mode = \"transparent\""), "").await;
    let sent = [1, 2].map(|ordinal| {
        let mut message = for_the_machine();
        (message.user.message_id, message.security) = (ordinal, None);
        message.user.destination =
            QueueField::direct(&FormatName::parse_direct(r"OS:bridge01\private$\orders").unwrap());
        sign(&mut message, V2);
        encrypt(&mut message);
        message
    });
    inward.send(&sent).await;
    let published = inward.arrived(2).await;
    for (queue, to, keep, reason) in [
        ("orders", "", true, None),
        ("orders", "", false, Some("the destination")),
        ("other", "", true, Some("the destination")),
        ("orders", "message_id = 'new'", true, Some("the source machine")),
        ("orders", "delivery = 'express'", true, Some("to.delivery")),
        ("orders", "journal = true", true, Some("to.journal")),
    ] {
        let route = route_out(
            &format!(r"DIRECT=OS:win-a\private$\{queue}"),
            &format!("mode = 'transparent'\nkeep_destination = {keep}"),
        );
        let mut setup = KeyedBridge::start(&route.replace("[security]", &format!("{to}\n[security]")), "").await;
        setup.machine.switch_on().await;
        for (sent, published) in sent.iter().zip(&published) {
            put(&setup, sent, published.headers.clone());
        }
        let received = setup.machine.wait_for(2).await.remove(0);
        assert!(received.destination().unwrap().to_string().ends_with(queue));
        let keys = Keyring::new(&key("qm-other-1024"));
        let mut body = ClearBody::open(&received, &keys, &any_cipher(), &mut rand::rng()).unwrap();
        assert_eq!(Authenticity::of(&received, &mut body, &ANY_HASH).is_ok(), reason.is_none(), "{reason:?}");
        let warnings = thread_log::take_lines("signature_at_risk");
        assert_eq!(warnings.len(), usize::from(reason.is_some()), "{reason:?}: {warnings:?}");
        assert!(reason.is_none_or(|reason| warnings[0].contains(reason)), "{warnings:?}");
        // Windows drops such a message without a word, so the bridge keeps a copy.
        assert_eq!(received.user.has(UserHeader::POSITIVE_SOURCE_JOURNAL), reason.is_some(), "{reason:?}");
    }
}

#[tokio::test]
async fn a_message_to_another_queue_fails_only_if_its_signature_cannot_have_version_1() {
    let inward = KeyedBridge::start(&reencryption::route("mode = \"transparent\""), "").await;
    let cases = [(V1, false, false), (V1, true, false), (V2, false, false), (V2, true, true)];
    let sent: Vec<_> = (1..)
        .zip(cases)
        .map(|(ordinal, (version, is_encrypted, has_zeros))| {
            let mut message = for_the_machine();
            (message.user.message_id, message.security) = (ordinal, None);
            message.user.destination =
                QueueField::direct(&FormatName::parse_direct(r"OS:bridge01\private$\orders").unwrap());
            sign(&mut message, version);
            let field = &mut message.security.as_mut().unwrap().signature;
            if has_zeros {
                *field = SecurityItem::new([&[0; 4], &field.data[..]].concat().into());
            }
            if is_encrypted {
                encrypt(&mut message);
            }
            message
        })
        .collect();
    inward.send(&sent).await;
    let mut setup = KeyedBridge::start(&route_out(HERE, "mode = 'transparent'"), "").await;
    setup.machine.switch_on().await;
    for (sent, published) in sent.iter().zip(inward.arrived(4).await) {
        put(&setup, sent, published.headers);
    }
    for received in setup.machine.wait_for(2).await {
        let keys = Keyring::new(&key("qm-other-1024"));
        let mut body = ClearBody::open(&received, &keys, &any_cipher(), &mut rand::rng()).unwrap();
        assert_eq!(Authenticity::of(&received, &mut body, &ANY_HASH).unwrap().proof().unwrap().version(), V1);
    }
    let depth = |name| setup.bridge.view().queues().iter().find(|it| it.name == name).map(|it| it.messages);
    until("two have failed", || depth("system$;unsendable") == Some(2)).await;
    assert!(kept().await.contains("the signature covers the destination"));
}
