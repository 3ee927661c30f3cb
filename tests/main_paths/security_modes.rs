//! Both security modes, and the key cache.

use std::fs;
use std::path::Path;

use lapin::types::AMQPValue;
use mqbridge::internals::security::{BodyEncryptionKey, Cipher, PrivateKey, Provider};
use msmq::wire::UserMessage;
use serde_json::Value;

use crate::harness::broker::{QueueConsumer, ReceivedDelivery, unique};
use crate::harness::process::{mqbridge, route};
use crate::harness::sender::{deliver, message, runtime};
use crate::harness::setup::Setup;

/// What has become of three messages that were encrypted for the bridge with one key.
struct Outcome {
    sent: [UserMessage; 3],
    received: Vec<ReceivedDelivery>,
    key_cache: Value,
}

fn encrypted_for(key_file: &Path) -> [UserMessage; 3] {
    let receiver = PrivateKey::from_pem(&fs::read_to_string(key_file).unwrap()).unwrap();
    let key = BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes256, receiver.public(), &mut rand::rng()).unwrap();
    [1, 2, 3].map(|ordinal| {
        let mut message = message("orders", ordinal);
        key.seal(&mut message).unwrap();
        message
    })
}

fn forward(mode: &str) -> Outcome {
    let broker = crate::broker();
    let exchange = unique(mode);
    let runtime = runtime();
    let application = runtime.block_on(QueueConsumer::declare(&broker.uri(), &exchange));
    let orders = route("orders", &exchange, "x", "", &format!("[security]\nmode = '{mode}'"));
    let setup = Setup::with_broker(&broker.uri(), "", &[("orders", &orders)]);
    let bridge = setup.spawn();
    let sent = encrypted_for(&setup.path().join("state/qm.pem"));
    // The first one goes alone, because messages that arrive together share its RSA operation instead of the cache.
    deliver(bridge.address, &sent[..1]);
    deliver(bridge.address, &sent[1..]);
    let received = runtime.block_on(application.receive(sent.len()));
    let status = mqbridge(&["status", "--keys", "--json", "--config"]).arg(setup.config()).output().unwrap();
    Outcome { sent, received, key_cache: serde_json::from_slice(&status.stdout).unwrap() }
}

#[test]
fn a_non_transparent_route_decrypts_and_needs_rsa_only_for_the_first_message() {
    let Outcome { received, key_cache, .. } = forward("non-transparent");
    assert_eq!(received.iter().map(ReceivedDelivery::body).collect::<Vec<_>>(), [b"body 1", b"body 2", b"body 3"]);
    assert!(key_cache["misses"] == 1 && key_cache["hits"] == 2, "{key_cache}");
}

#[test]
fn a_transparent_route_passes_ciphertext_and_key_on_although_it_could_decrypt() {
    let Outcome { sent, received, key_cache } = forward("transparent");
    for (sent, received) in sent.iter().zip(&received) {
        assert_eq!(received.body(), sent.properties.body);
        assert_eq!(received.flag("msmq-encrypted"), Some(true));
        let wrapped_key = sent.security.as_ref().unwrap().encryption_key.data.to_vec();
        assert_eq!(received.header("msmq-dest-symm-key"), Some(&AMQPValue::ByteArray(wrapped_key.into())));
    }
    assert!(key_cache["misses"] == 0 && key_cache["hits"] == 0, "{key_cache}");
}
