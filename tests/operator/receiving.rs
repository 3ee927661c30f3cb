//! `mqbridge receive`, and the `Sender` of the `msmq` crate.

use std::io::Write;

use mqbridge::internals::security::{Certificate, HashAlgorithm, PrivateKey, SignatureForm, SignatureVersion, Signer};
use msmq::wire::{DeliveryMode, OrderAckBody, TransactionHeader, TxSequenceId, UserKind, UserMessage, WideText};
use msmq::{Sender, SenderError};
use serde_json::{Value, json};
use test_support::json_docs;

use crate::harness::process::until;
use crate::harness::sender::{connect, deliver, encoded, message, runtime, send_all};
use crate::harness::streaming_command::{ORDERS, StreamingCommand, key_file, run, send, signer};

const MACHINE: &str = "c778ca24-7c5a-4060-80c0-aeee428d53ae";

fn column(objects: &[Value], name: &str) -> Value {
    objects.iter().map(|object| object[name].clone()).collect()
}

#[test]
fn every_kind_of_message_is_printed_and_confirmed() {
    let receiver = StreamingCommand::receive(&["--count", "3"]);
    assert!(receiver.greeting.contains("discarded"), "{}", receiver.greeting);
    for delivery in ["express", "recoverable", "transactional"] {
        let more = ["--delivery", delivery, "--wait-final", "--label", "order", "--body", "<string>4711</string>"];
        assert!(send(receiver.address(), ORDERS, &more).contains("final acknowledgment"));
    }
    let ended = receiver.wait();
    assert_eq!((ended.code, ended.err.as_str()), (Some(0), ""));
    for line in [&format!("queue       {ORDERS}"), "label       order", "signature   none", "body        4711"] {
        assert_eq!(ended.out.matches(&format!("\n  {line}\n")).count(), 3, "{line}: {}", ended.out);
    }
    assert!(ended.out.contains("  delivery    transactional\n"), "{}", ended.out);
}

#[test]
fn a_long_sequence_gets_all_its_final_acknowledgments_before_the_command_exits() {
    let receiver = StreamingCommand::receive(&["--count", "1000", "--json"]);
    send(receiver.address(), ORDERS, &["--delivery", "transactional", "--wait-final", "--count", "1000"]);
    let objects = receiver.wait().objects();
    let ordinals = objects.iter().map(|object| object["message_id"].as_str().unwrap().split_once('\\').unwrap().1);
    assert!(ordinals.map(|ordinal| ordinal.parse::<u32>().unwrap()).eq(1..=1000));
}

fn transactional(number: u32) -> UserMessage {
    let header = TransactionHeader {
        flags: TransactionHeader::FIRST | TransactionHeader::LAST,
        sequence_id: TxSequenceId { timestamp: 1, ordinal: 1 },
        sequence_number: number,
        previous_sequence_number: number - 1,
        connector_queue_manager: None,
    };
    UserMessage { delivery: DeliveryMode::Transactional(header), ..message("orders", number) }
}

#[test]
fn duplicates_and_out_of_order_messages_are_not_printed() {
    let receiver = StreamingCommand::receive(&["--json"]);
    // The sequence starts at 5, as after an earlier run.
    let packets = [5, 5, 6, 7].map(|number| (encoded(&transactional(number)), true));
    let acknowledged = runtime().block_on(async {
        let mut dialed = connect(receiver.address()).await.unwrap();
        dialed.take_messages();
        send_all(&mut dialed, &packets).await.unwrap();
        let mut numbers = Vec::new();
        while numbers.last() != Some(&7) {
            for ack in dialed.received().await.unwrap() {
                assert_eq!(ack.kind(), UserKind::OrderAck);
                numbers.push(OrderAckBody::decode(&ack.properties.body).unwrap().sequence_number);
            }
        }
        let after_gap = send_all(&mut dialed, &[(encoded(&transactional(9)), true)]).await;
        assert!(after_gap.is_err(), "the session is closed, so that the sender keeps the message");
        numbers
    });
    assert_eq!(acknowledged, [5, 5, 6, 7]);
    let repeated = message("orders", 20);
    deliver(receiver.address(), &[repeated.clone(), repeated, message("other", 20)]);
    assert!(receiver.next_notice().contains("message_out_of_order"));
    let objects = receiver.interrupt().objects();
    assert_eq!(column(&objects, "body"), json!(["body 5", "body 6", "body 7", "body 20", "body 20"]));
}

#[test]
fn only_printed_messages_are_acknowledged() {
    let five = |receiver: &StreamingCommand| {
        run(&["send", "--host", &receiver.address().to_string(), "--to", ORDERS, "--count", "5"], b"").err
    };
    let receiver = StreamingCommand::receive(&["--count", "2", "--json"]);
    let said = five(&receiver);
    assert!(said.contains("2 of 5 messages were acknowledged"), "{said}");
    assert_eq!(receiver.wait().objects().len(), 2);

    let (reader, mut writer) = std::io::pipe().unwrap();
    drop(reader);
    // A child process that another test is spawning holds a copy of the reader until its `exec`.
    until("the pipe has no reader", || writer.write(b"x").is_err());
    let receiver = StreamingCommand::writing_to(&["receive", "--listen", "127.0.0.1:0"], writer.into());
    let said = five(&receiver);
    assert!(said.contains("0 of 5 messages were acknowledged"), "{said}");
    let ended = receiver.wait();
    assert!(ended.code == Some(1) && ended.err.contains("stays with its sender"), "{ended:?}");

    let ended = StreamingCommand::receive(&["--count", "2"]).interrupt();
    assert!(ended.code == Some(1) && ended.err.contains("stopped after 0 of 2 messages"), "{ended:?}");
}

#[test]
fn text_of_a_sender_does_not_control_the_terminal() {
    const HOSTILE: &str = "a\u{1b}[2J\u{9b}\u{202e}\nmessage forged";
    let mut hostile = message(HOSTILE, 1);
    hostile.properties.label = Some(WideText::from_text(HOSTILE));
    hostile.properties.set_body(HOSTILE.encode_utf16().flat_map(u16::to_le_bytes).collect(), 8);
    for options in [&["--count", "1"][..], &["--count", "1", "--json"]] {
        let receiver = StreamingCommand::receive(options);
        deliver(receiver.address(), std::slice::from_ref(&hostile));
        let ended = receiver.wait();
        assert_eq!(ended.out.matches("forged").count(), 3, "{}", ended.out);
        assert!(!ended.out.contains(['\u{1b}', '\u{9b}', '\u{202e}']) && !ended.out.contains("\nmessage"), "{ended:?}");
        if options.contains(&"--json") {
            assert_eq!(ended.objects()[0]["label"], HOSTILE);
        }
    }
}

#[test]
fn signatures_are_checked_and_bodies_decrypted() {
    let (own, other, signer) = (key_file("qm-local-2048.pem"), key_file("qm-other-1024.pem"), signer());
    let receiver = StreamingCommand::receive(&["--count", "3", "--json", "--key", &own]);
    for key in [&own, &other] {
        let more = ["--body", "secret", "--sign", &signer, "--encrypt", &format!("aes256,{key}")];
        send(receiver.address(), ORDERS, &more);
    }
    let key = PrivateKey::from_file(&std::fs::read(key_file("user-a-1024.pem")).unwrap()).unwrap();
    let certificate = Certificate::from_der(std::fs::read(key_file("user-a-1024-internal.der")).unwrap().into());
    let (hash, form, mut changed) = (HashAlgorithm::Sha256, SignatureForm::default(), message("orders", 1));
    let signing = Signer { key: &key, certificate: &certificate.unwrap(), hash, form };
    signing.sign(&mut changed, SignatureVersion::V2, &mut rand::rng()).unwrap();
    changed.properties.body = "changed".into();
    deliver(receiver.address(), &[changed]);

    let objects = receiver.wait().objects();
    for object in &objects {
        json_docs::compare("receive", "", object);
    }
    let inner = |name: &str, field: &str| column(column(&objects, name).as_array().unwrap(), field);
    assert_eq!(column(&objects, "body"), json!(["secret", null, "changed"]));
    assert_eq!(inner("signature_check", "genuine"), json!([true, null, false]));
    assert_eq!(inner("encryption", "decrypted"), json!([true, false, null]));

    let keyless = StreamingCommand::receive(&["--count", "1"]);
    send(keyless.address(), ORDERS, &["--body", "secret", "--sign", &signer, "--encrypt", &format!("rc4,{own}")]);
    let out = keyless.wait().out;
    for part in ["signature   not checked", "encryption  rc4, not decrypted: use --key", "6 bytes of ciphertext"] {
        assert!(out.contains(part), "{out}");
    }
}

#[test]
fn names_by_guid_are_reached_at_an_explicit_address() {
    let key = key_file("qm-local-2048.pem");
    let receiver = StreamingCommand::receive(&["--json", "--id", MACHINE, "--key", &key]);
    let names = [format!("PUBLIC={MACHINE}"), format!(r"PRIVATE={MACHINE}\0000001a"), ORDERS.to_owned()];
    for (name, cipher) in names.iter().zip(["rc2", "rc4", "aes128"]) {
        send(receiver.address(), name, &["--body", "a secret", "--encrypt", &format!("{cipher},{key}")]);
    }
    let host = receiver.address().to_string();
    let stranger = run(&["send", "--host", &host, "--to", r"PRIVATE=09090909-0909-4909-8909-090909090909\1"], b"");
    assert_eq!(stranger.code, Some(1));
    let journal = run(&["send", "--host", &host, "--to", &format!("PUBLIC={MACHINE};JOURNAL")], b"");
    assert!(journal.code == Some(2) && journal.err.contains("without a suffix"), "{journal:?}");

    let ended = receiver.interrupt();
    assert!(ended.err.contains("09090909-0909-4909-8909-090909090909"), "{}", ended.err);
    for (object, name) in ended.objects().iter().zip(&names) {
        assert!(object["queue"].as_str().unwrap().eq_ignore_ascii_case(name), "{object}");
    }
    assert_eq!(column(&ended.objects(), "body"), json!(["a secret", "a secret", "a secret"]));
}

#[test]
fn a_port_in_use_is_named() {
    let first = StreamingCommand::receive(&[]);
    let address = first.address().to_string();
    let second = run(&["receive", "--listen", &address], b"");
    assert!(second.code == Some(1) && second.err.contains(&address), "{second:?}");
}

#[test]
fn a_sender_sends_text_and_more_than_a_window_of_messages() {
    let receiver = StreamingCommand::receive(&["--count", "201", "--json"]);
    runtime().block_on(async {
        let mut sender = Sender::connect_at(ORDERS, receiver.address()).await.unwrap();
        sender.send("Grüße 🦀").await.unwrap();
        let too_large = sender.send(&"x".repeat(3 << 20)).await;
        assert!(matches!(too_large, Err(SenderError::Message(_))), "{too_large:?}");
        let messages: Vec<_> = (0..200).map(|_| sender.message()).collect();
        sender.send_all(messages).await.unwrap();
        assert_eq!(sender.acknowledged(), 201);
        for _ in 0..2 {
            assert!(matches!(sender.send("too late").await, Err(SenderError::Session(_))));
        }
        let no_host = Sender::connect(&format!("PUBLIC={MACHINE}")).await;
        assert!(matches!(no_host, Err(SenderError::NoHost(_))), "{no_host:?}");
        let http = Sender::connect_at("DIRECT=HTTP://127.0.0.1/msmq/private$/orders", receiver.address()).await;
        assert!(matches!(http, Err(SenderError::Unsupported(_))), "{http:?}");
    });
    let objects = receiver.wait().objects();
    assert_eq!((objects.len(), &objects[0]["body"]), (201, &json!("Grüße 🦀")));
}
