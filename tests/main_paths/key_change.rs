//! A key is rotated, retired and restored while messages for it wait, are kept, and are in a journal.

use std::fs;

use lapin::BasicProperties;
use lapin::types::{AMQPValue, FieldTable};
use mqbridge::internals::security::{BodyEncryptionKey, Cipher, ClearBody, Jwe, Keyring, PrivateKey, Provider};
use msmq::wire::UserMessage;

use crate::harness::broker::{Publisher, QueueConsumer, ReceivedDelivery, unique};
use crate::harness::key_rotation::{done, key, run, state};
use crate::harness::process::{RETURNING, return_route, route, until};
use crate::harness::sender::{deliver, message, runtime};
use crate::harness::setup::Setup;
use crate::harness::vectors::{self, any_cipher};

const RETIRE: [&str; 4] = ["key", "retire", "--former", "1"];
const JOURNAL: &str = r"private$\copied;journal";

/// Large enough to be stored in slices.
fn body(ordinal: u32) -> Vec<u8> {
    ordinal.to_le_bytes().repeat(50_000)
}

fn encrypted(queue: &str, ordinal: u32, receiver: &PrivateKey) -> UserMessage {
    let mut message = message(queue, ordinal);
    message.properties.set_body(body(ordinal).into(), 0);
    let key = BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes256, receiver.public(), &mut rand::rng());
    key.unwrap().seal(&mut message).unwrap();
    message
}

/// Waits until `key retire` names exactly these messages. It must refuse each time.
fn assert_needed(setup: &Setup, command: &[&str], messages: &str) {
    until(messages, || {
        let (code, _, error) = run(setup, command);
        assert!(code == 1 && error.contains("add --force"), "{error}");
        error.contains(&format!("for it: {messages}. "))
    });
}

/// Deletes the former key by force, but saves it first.
fn retire_by_force(setup: &Setup) {
    fs::copy(state(setup, "qm-key.former-1.pem"), setup.path().join("saved.pem")).unwrap();
    done(setup, &[&RETIRE[..], &["--force"]].concat());
}

/// Follows the remedy that the failed messages have.
fn restore_and_replay(setup: &Setup) {
    let (_, output, error) = run(setup, &["queue", "replay", "failed", "--dry-run"]);
    assert!(format!("{output}{error}").contains("to keys.former_key_files"), "{output}{error}");
    setup.append("[keys]\nformer_key_files = ['saved.pem']\n");
    assert!(done(setup, &["reload"]).contains("now a former key"));
    done(setup, &["queue", "replay", "failed"]);
}

#[test]
fn messages_from_msmq_keep_their_key_and_are_read_once_it_is_restored() {
    let broker = crate::broker();
    let runtime = runtime();
    let exchange = unique("keys");
    let application = runtime.block_on(QueueConsumer::declare(&broker.uri(), &exchange));
    let assert_read = |ordinals: &[u32]| {
        let mut received = runtime.block_on(application.receive(ordinals.len()));
        received.sort_by_key(ReceivedDelivery::ordinal);
        assert!(received.iter().map(|it| it.body().to_vec()).eq(ordinals.iter().copied().map(body)), "{ordinals:?}");
    };
    let setup = Setup::with_broker(&broker.uri(), "", &[]);
    let write_route =
        |name, exchange: &str, from| setup.write(&format!("routes/{name}.toml"), route(name, exchange, "x", from, ""));
    write_route("copied", &exchange, "journal = true");
    write_route("waiting", "missing", "");
    let bridge = setup.spawn();
    let old = key(&state(&setup, "qm.pem"));
    deliver(bridge.address, &[encrypted("waiting", 1, &old), encrypted("unknown", 2, &old)]);

    done(&setup, &["key", "rotate"]);
    done(&setup, &["reload"]);
    let new = key(&state(&setup, "qm.pem"));
    deliver(
        bridge.address,
        &[encrypted("copied", 3, &old), encrypted("copied", 4, &new), encrypted("waiting", 5, &new)],
    );
    assert_read(&[3, 4]);
    let stored = format!(r"1 in {JOURNAL}, 1 in private$\waiting, 1 in system$;refused");
    assert_needed(&setup, &RETIRE, &stored);
    bridge.kill();
    assert_needed(&setup, &RETIRE, &stored);

    retire_by_force(&setup);
    write_route("waiting", &exchange, "");
    write_route("unknown", &exchange, "");
    let bridge = setup.spawn();
    assert_read(&[5]);
    let set_aside = bridge.wait_for_event("message_set_aside");
    assert!(set_aside["reason"].as_str().unwrap().contains("to keys.former_key_files"), "{set_aside}");
    restore_and_replay(&setup);
    assert_read(&[1, 2]);
    assert_needed(&setup, &["key", "retire", "saved.pem"], &format!("1 in {JOURNAL}"));
    done(&setup, &["queue", "move", JOURNAL, "copied"]);
    assert_read(&[3, 4]);
    until("the key is free", || {
        done(&setup, &["queue", "purge", JOURNAL, "--yes"]);
        run(&setup, &["key", "retire", "saved.pem"]).2.contains("no stored message needs the key")
    });
}

#[test]
fn kept_deliveries_keep_their_key_and_are_read_once_it_is_restored() {
    let broker = crate::broker();
    let runtime = runtime();
    let queue = unique("keys");
    let publisher = runtime.block_on(Publisher::connect(&broker.uri()));
    runtime.block_on(publisher.declare(&queue, None));
    let publish_unsendable = |body: &[u8]| {
        let mut headers = FieldTable::default();
        headers.insert("msmq-label".into(), AMQPValue::LongString("x".repeat(300).into()));
        let properties = BasicProperties::default().with_headers(headers).with_content_type("application/jose".into());
        runtime.block_on(publisher.publish(&queue, properties, body));
    };
    let out = |to: &str| {
        return_route(&queue, r"DIRECT=OS:win01\private$\q", "", &format!("{to}\n[security]\nencrypt = 'aes256'"))
    };
    let setup = Setup::with_broker(&broker.uri(), RETURNING, &[("out", &out(""))]);
    let receiver = vectors::key("qm-local-2048");
    let machine = crate::machine_with_key(&setup, &receiver);
    let bridge = setup.spawn();
    let old = key(&state(&setup, "qm.pem"));
    let jwe = Jwe::seal(b"second", old.public(), &mut rand::rng()).unwrap();
    publish_unsendable(b"first");
    bridge.wait_for_event("delivery_refused");

    done(&setup, &["key", "rotate"]);
    done(&setup, &["reload"]);
    // The copy of this one is encrypted for the new key, and its content for the old one.
    publish_unsendable(jwe.as_str().as_bytes());
    assert_needed(&setup, &RETIRE, "2 in system$;unsendable");
    assert_eq!(bridge.wait_for_event("former_key_used")["sender"], "a publisher of route out");

    retire_by_force(&setup);
    done(&setup, &["reload"]);
    // Takes effect with the reload that restores the key.
    setup.write("routes/out.toml", out("label = 'short'"));
    restore_and_replay(&setup);
    let read = |message: &UserMessage| {
        ClearBody::open(message, &Keyring::new(&receiver), &any_cipher(), &mut rand::rng()).unwrap().plaintext().clone()
    };
    assert_eq!(machine.wait_for(2).iter().map(read).collect::<Vec<_>>(), ["first", "second"]);

    setup.edit("'saved.pem'", "");
    assert!(done(&setup, &["reload"]).contains(": removed, last used "));
    publish_unsendable(jwe.as_str().as_bytes());
    assert_eq!(bridge.wait_for_event("jwe_not_decrypted")["level"], "warn");
}
