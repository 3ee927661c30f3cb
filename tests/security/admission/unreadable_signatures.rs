//! A signature in an undocumented format is not by itself a reason to refuse a message.

use connector_api::{Message, Value};
use mqbridge::internals::security::SignatureVersion;
use msmq::wire::{MessageClass, SecurityItem, UserMessage};

use super::fixture::{GuardedBridge, asking, text};
use super::{log, numbered};
use crate::harness::vectors::{certificate, sign, signed};

fn with_signature(ordinal: u32, value: Vec<u8>) -> UserMessage {
    let mut message = numbered(signed(b"body", SignatureVersion::V2), ordinal);
    message.security.as_mut().unwrap().signature = SecurityItem::new(value.into());
    message
}

fn unread(message: &Message) -> Option<String> {
    message.headers.get("msmq-signature-unread").and_then(text)
}

fn lines(event: &str, message: &UserMessage) -> Vec<String> {
    let id = format!("message_id={} ", message.id());
    log::lines(event).into_iter().filter(|line| line.contains(&id)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_signature_is_delivered_as_unauthenticated_with_a_reason() {
    log::install();
    let setup = GuardedBridge::start("", "").await;
    let lengths = [4, 127, 129, 256, 0xFFFF];
    let messages: Vec<_> =
        (71_001..).zip(lengths).map(|(ordinal, length)| with_signature(ordinal, vec![0; length])).collect();
    let (first, rest) = messages.split_first().unwrap();
    setup.send(rest).await;
    setup.wait_for(4).await;
    // The reason why the signature was unreadable is stored with the message.
    setup.system.disconnect("away");
    setup.send(std::slice::from_ref(first)).await;
    let counted = setup.stats().metrics.signatures;
    assert_eq!(counted.last(), Some(&("unread", 5)), "{counted:?}");
    let setup = setup.restart().await;
    let arrived = setup.wait_for(5).await;
    for (message, length) in arrived.iter().zip([127, 129, 256, 0xFFFF, 4]) {
        let why = format!("the signature has {length} octets, but the certificate's key has 128");
        assert_eq!(unread(message), Some(why.clone()));
        assert_eq!(message.headers.get("msmq-authenticated"), Some(&Value::Bool(false)));
        assert_eq!(message.headers.get("msmq-certificate-verified"), None);
        assert_eq!(message.headers.get("msmq-signature-version"), None);
    }
    for message in &messages {
        let lines = lines("signature_unread", message);
        let [line] = &lines[..] else { panic!("{lines:?}") };
        assert!(line.contains(" WARN ") && line.contains("octets, but the certificate's key has 128"), "{line}");
    }
}

/// Windows uses this layout between an application and its queue manager.
#[tokio::test(flavor = "multi_thread")]
async fn a_signature_after_four_zero_bytes_or_another_signature_verifies() {
    let setup = GuardedBridge::start("", "authenticate = \"required\"").await;
    let part = |version| signed(b"body", version).security.unwrap().signature.data;
    let (one, two) = (part(SignatureVersion::V1), part(SignatureVersion::V2));
    setup.send(&[with_signature(1, [&[0; 4], &two[..]].concat()), with_signature(2, [&one[..], &two].concat())]).await;
    for message in setup.wait_for(2).await {
        assert_eq!(message.headers.get("msmq-authenticated"), Some(&Value::Bool(true)));
        assert_eq!(message.headers.get("msmq-signature-version").and_then(text).as_deref(), Some("2.0"));
        assert_eq!(unread(&message), None);
    }
}

/// Only an unknown signature format is tolerated. Other errors are still refused, as is the message if authentication
/// is required.
#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_signature_does_not_bypass_other_checks() {
    log::install();
    let good = || with_signature(0, vec![0; 4]);
    let with_certificate = |der| {
        let mut message = good();
        message.security.as_mut().unwrap().sender_certificate = SecurityItem::new(der);
        message
    };
    let mut unknown_hash = good();
    unknown_hash.properties.hash_algorithm = 0x1234;
    let mut wrong = numbered(signed(b"body", SignatureVersion::V2), 0);
    sign(&mut wrong, SignatureVersion::V2);
    let genuine = wrong.security.as_ref().unwrap().signature.data.clone();
    wrong.properties.set_body(b"altered".as_slice().into(), 8);
    wrong.security.as_mut().unwrap().signature = SecurityItem::new([&[0; 4], &genuine[..]].concat().into());
    let foreign = certificate("user-b-1024-internal").der().clone();
    let (signature, access) = (MessageClass::NACK_BAD_SIGNATURE, MessageClass::NACK_ACCESS_DENIED);
    for (ordinal, (what, from, message, class)) in (72_001..).zip([
        ("no certificate", "", with_certificate(bytes::Bytes::new()), signature),
        ("another user's certificate", "", with_certificate(foreign), signature),
        ("an unknown hash", "", unknown_hash, signature),
        ("a wrong signature", "", wrong, signature),
        ("proof is wanted", "authenticate = \"required\"", good(), signature),
        ("no right to send", "senders = [\"accountants\"]", good(), access),
    ]) {
        let setup = GuardedBridge::start("insecure_nacks = true", from).await;
        let message = asking(numbered(message, ordinal));
        setup.send(std::slice::from_ref(&message)).await;
        let answers = setup.machine.wait_for(1).await;
        assert_eq!(answers[0].properties.class, class, "{what}");
        assert_eq!(setup.waiting(), 0, "{what}");
        assert_eq!(lines("signature_unread", &message).len(), 0, "{what}");
    }
}
