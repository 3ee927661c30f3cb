//! Routes to MSMQ that sign and encrypt.

use bytes::Bytes;
use mqbridge::internals::bridge::{Credentials, Selector};
use mqbridge::internals::security::{
    Authenticity, Certificate, Cipher, ClearBody, DirectoryAnswer, HashAlgorithm, Keyring, Provider, SignatureVersion,
};
use msmq::wire::{SenderId, UserMessage};
use test_support::machine::FakeQueueManager;
use test_support::thread_log;

use super::fixture::{ALL_KEYS, KeyedBridge, QUEUE, route_out};
use super::{eventually, pass, until};
use crate::harness::flaky_directory::Outage;
use crate::harness::orders_route::replay;
use crate::harness::queue_admin::MoveRequest;
use crate::harness::vectors::{ANY_HASH, any_cipher, key, keyring, sender_identity};

const SECRET: &str = "CANARY-91c4: nobody but the receiver reads this";
const HERE: &str = r"DIRECT=OS:win-a\private$\q";
const SIGN: &str = "sign = true\nsign_as = 'queue-manager'";

/// Decrypts the body with the destination machine's private key.
fn opened(message: &UserMessage) -> ClearBody {
    ClearBody::open(message, &Keyring::new(&key("qm-other-1024")), &any_cipher(), &mut rand::rng()).unwrap()
}

/// Returns whether `needle` occurs in `haystack` as plaintext.
fn contains(haystack: &[u8], needle: &str) -> bool {
    haystack.windows(needle.len()).any(|window| window == needle.as_bytes())
}

/// Asserts that the message has a valid signature of the bridge.
fn assert_signed_by_the_bridge(setup: &KeyedBridge, message: &UserMessage) {
    let mut body = opened(message);
    let authenticity = Authenticity::of(message, &mut body, &ANY_HASH).unwrap();
    let proof = authenticity.proof().expect("signed");
    assert_eq!((proof.version(), proof.hash()), (SignatureVersion::V2, HashAlgorithm::Sha512));
    let registered = [setup.credentials.certificate.der().clone()];
    let owner = sender_identity(message, &authenticity, |sender| {
        assert_eq!(*sender, SenderId::QueueManager(KeyedBridge::own()));
        DirectoryAnswer::Certificates(&registered)
    });
    assert!(owner.unwrap().is_proven());
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_recipient_decrypts_the_body_and_the_signature_verifies() {
    for (cipher, provider, form) in [
        (Cipher::Aes256, Provider::Aes, "property"),
        (Cipher::Aes192, Provider::Aes, "wire"),
        (Cipher::Aes128, Provider::Aes, "property"),
        (Cipher::Rc2, Provider::Enhanced, "property"),
        (Cipher::Rc4, Provider::Enhanced, "wire"),
    ] {
        let security =
            format!("sign = true\nsign_as = 'queue-manager'\nencrypt = \"{cipher}\"\nsignature_form = \"{form}\"");
        let mut setup = KeyedBridge::start(&route_out(HERE, &security), ALL_KEYS).await;
        setup.put(SECRET);
        setup.put(SECRET);
        setup.wait_for_stored(2).await;
        // Messages are encrypted before they are stored.
        assert!(!contains(&setup.disk(), &SECRET[..12]), "{cipher}");
        setup.machine.switch_on().await;
        let messages = setup.machine.wait_for(2).await;
        for message in &messages {
            assert!(message.is_encrypted() && !contains(&message.properties.body, &SECRET[..12]));
            let body = opened(message);
            assert_eq!(body.plaintext(), &Bytes::from_static(SECRET.as_bytes()));
            let sealed_with = body.sealed_with().unwrap();
            assert_eq!((sealed_with.cipher, sealed_with.provider), (cipher, provider));
            assert_signed_by_the_bridge(&setup, message);
        }
        // Both messages have the same encrypted session key, so only one RSA operation was needed.
        let keys = messages.iter().map(|message| &message.security.as_ref().unwrap().encryption_key.data);
        assert_eq!(keys.collect::<std::collections::HashSet<_>>().len(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn signing_and_encrypting_are_independent() {
    for security in ["", SIGN, "encrypt = \"aes256\""] {
        let mut setup = KeyedBridge::start(&route_out(HERE, security), ALL_KEYS).await;
        setup.put(SECRET);
        setup.wait_for_stored(1).await;
        assert_eq!(contains(&setup.disk(), &SECRET[..12]), !security.contains("encrypt"), "{security}");
        setup.machine.switch_on().await;
        let message = setup.machine.wait_for(1).await.pop().unwrap();
        assert_eq!(message.is_signed(), security.contains("sign"), "{security}");
        assert_eq!(message.is_encrypted(), security.contains("encrypt"), "{security}");
        assert_eq!(opened(&message).plaintext(), &Bytes::from_static(SECRET.as_bytes()));
        if message.is_signed() {
            assert_signed_by_the_bridge(&setup, &message);
        }
    }
}

/// The other machine would refuse the message, and it would be lost.
#[tokio::test(flavor = "multi_thread")]
async fn signed_or_encrypted_messages_cannot_be_moved_to_another_machine() {
    for (security, why) in [(SIGN, "its signature covers"), ("encrypt = \"aes256\"", "it is encrypted")] {
        let mut setup = KeyedBridge::start(&route_out(HERE, security), ALL_KEYS).await;
        setup.put(SECRET);
        setup.wait_for_stored(1).await;
        let order = MoveRequest {
            from: format!("outgoing:{HERE}"),
            to: r"outgoing:DIRECT=OS:other.invalid\private$\q".to_owned(),
            conditions: Vec::new(),
            limit: None,
            rate: None,
            dry_run: false,
        };
        let mut moving = order.begin(setup.bridge.view().internal()).unwrap();
        while moving.step().await.unwrap() {}
        let tally = moving.tally().clone();
        drop(moving);
        assert_eq!((tally.messages, tally.unfit), (0, 1), "{security}");
        assert!(tally.unfit_reason.as_ref().unwrap().contains(why), "{tally:?}");
        setup.machine.switch_on().await;
        assert_eq!(opened(&setup.machine.wait_for(1).await[0]).plaintext(), SECRET);
    }
}

/// Messages that were stored before the key change keep their old signature.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_signing_key_takes_effect_immediately() {
    let mut setup = KeyedBridge::start(&route_out(HERE, SIGN), ALL_KEYS).await;
    setup.put(SECRET);
    setup.wait_for_stored(1).await;
    let first = setup.credentials.clone();
    let next = key("qm-local-1024");
    let certificate = Certificate::internal(&next, "bridge01", "bridge01", 0, 365, &mut rand::rng()).unwrap();
    let second = Credentials { key: next, certificate };
    setup.bridge.keys().replace(keyring(), Some(second.clone()));
    setup.put("after");
    setup.wait_for_stored(2).await;
    setup.machine.switch_on().await;
    let messages = setup.machine.wait_for(2).await;
    for (message, credentials) in messages.iter().zip([first, second]) {
        setup.credentials = credentials;
        assert_signed_by_the_bridge(&setup, message);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_key_is_found_by_every_name_of_a_queue() {
    let guid = FakeQueueManager::new("win-a").guid;
    for name in [HERE.to_owned(), format!("PRIVATE={guid}\\0000000a"), format!("PUBLIC={QUEUE}")] {
        let security = "sign = true\nsign_as = 'queue-manager'\nencrypt = \"aes256\"";
        let mut setup = KeyedBridge::start(&route_out(&name, security), ALL_KEYS).await;
        setup.machine.switch_on().await;
        setup.put(SECRET);
        let message = setup.machine.wait_for(1).await.pop().unwrap();
        assert_eq!(opened(&message).plaintext(), &Bytes::from_static(SECRET.as_bytes()), "{name}");
        assert_signed_by_the_bridge(&setup, &message);
    }
}

/// RC2 and RC4 use the stronger of the two legacy providers that has a key; AES uses the AES provider.
#[tokio::test(flavor = "multi_thread")]
async fn the_provider_depends_on_the_cipher_and_the_available_keys() {
    for (keys, cipher, provider) in [
        ("key_files = { base = \"win-a.pem\" }", "rc2", Provider::Base),
        ("key_files = { base = \"win-a.pem\", enhanced = \"win-a.pem\" }", "rc4", Provider::Enhanced),
        ("key_files = { aes = \"win-a.pem\" }", "aes128", Provider::Aes),
    ] {
        let mut setup = KeyedBridge::start(&route_out(HERE, &format!("encrypt = \"{cipher}\"")), keys).await;
        setup.machine.switch_on().await;
        setup.put(SECRET);
        let message = setup.machine.wait_for(1).await.pop().unwrap();
        assert_eq!(opened(&message).sealed_with().unwrap().provider, provider, "{keys}");
    }
}

/// A missing key is not the message's error, so the route reports it and waits.
#[tokio::test(flavor = "multi_thread")]
async fn no_plaintext_is_sent_when_the_machine_has_no_key() {
    const OLD_KEYS: &str = "key_files = { base = \"win-a.pem\", enhanced = \"win-a.pem\" }";
    for (destination, keys, missing) in [
        (HERE, "", "machine win-a has no key for aes256 in the directory"),
        (HERE, OLD_KEYS, "machine win-a has no key for aes256 in the directory"),
        (HERE, "key_files = { aes = \"short.pem\" }", "has 512 bits; the minimum is 1024"),
        (r"DIRECT=OS:nobody\private$\q", ALL_KEYS, "no key; run \"mqbridge directory add-machine"),
        (r"DIRECT=TCP:192.0.2.1\private$\q", ALL_KEYS, "no key; give the machine's name, not its address"),
        ("PUBLIC=b0c5c6a0-3c1e-4b53-9f4e-2f3c0d6f1b7a", ALL_KEYS, "no key; add its [[queue]] and [[machine]]"),
    ] {
        let setup = KeyedBridge::start(&route_out(destination, "encrypt = \"aes256\""), keys).await;
        setup.put(SECRET);
        setup.wait_for_failure(missing).await;
        assert!(!contains(&setup.disk(), &SECRET[..12]), "{destination} {keys}");
        assert!(
            setup.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).outgoing.is_empty(),
            "{destination} {keys}"
        );
        let KeyedBridge { bridge, system, .. } = setup;
        bridge.stop().await.unwrap();
        assert_eq!((system.waiting("out"), system.refused("out").len()), (1, 0), "{destination} {keys}");
    }
}

#[tokio::test]
async fn a_route_resumes_when_the_key_becomes_available() {
    let mut setup = KeyedBridge::start(&route_out(HERE, "encrypt = \"aes256\""), "").await;
    setup.machine.switch_on().await;
    for body in ["1", "2", "3"] {
        setup.put(body);
    }
    setup.wait_for_failure("machine win-a has no key").await;
    // The route retries repeatedly but logs the failure once.
    until("tries", || {
        setup.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).return_routes[0]
            .metrics
            .reading
            .held
            >= 3
    })
    .await;
    assert_eq!(thread_log::take_lines(r#"event="route_failing""#).len(), 1);
    setup.give_keys(ALL_KEYS);
    let messages = setup.machine.wait_for(3).await;
    let bodies: Vec<_> = messages.iter().map(|message| opened(message).plaintext().clone()).collect();
    assert_eq!(bodies, ["1", "2", "3"]);
    setup.wait_for_recovery().await;
    assert!(setup.system.refused("out").is_empty());
}

/// RabbitMQ closes the channel when a delivery stays unacknowledged for 30 minutes.
#[tokio::test]
async fn deliveries_waiting_for_a_key_are_requeued_after_settle_after() {
    let route = route_out(HERE, "encrypt = \"aes256\"").replace("[to]", "settle_after = \"1s\"\n[to]");
    let mut setup = KeyedBridge::start(&route, "").await;
    setup.machine.switch_on().await;
    for body in ["1", "2", "3"] {
        setup.put(body);
    }
    until("nothing is open", || {
        setup.state().0 == "failing" && setup.system.unsettled("out") == 0 && setup.system.waiting("out") == 3
    })
    .await;
    // The messages stay in the broker's queue.
    pass(std::time::Duration::from_secs(5)).await;
    assert_eq!((setup.system.waiting("out"), setup.system.unsettled("out")), (3, 0));
    assert_eq!(thread_log::take_lines(r#"event="route_failing""#).len(), 1);
    setup.give_keys(ALL_KEYS);
    let messages = setup.machine.wait_for(3).await;
    let bodies: Vec<_> = messages.iter().map(|message| opened(message).plaintext().clone()).collect();
    assert_eq!(bodies, ["1", "2", "3"]);
    setup.wait_for_recovery().await;
}

/// The bridge counts the waiting time itself: the broker does not expire messages that it has already delivered.
#[tokio::test(flavor = "multi_thread")]
async fn waiting_for_a_key_counts_against_the_time_limit() {
    let mut setup = KeyedBridge::start(&route_out(HERE, "encrypt = \"aes256\""), "").await;
    setup.machine.switch_on().await;
    setup.put_with("1", |message| message.expiration = Some(100_000));
    setup.wait_for_failure("machine win-a has no key").await;
    tokio::time::sleep(std::time::Duration::from_millis(1100)).await;
    setup.give_keys(ALL_KEYS);
    let message = setup.machine.wait_for(1).await.pop().unwrap();
    let left = message.user.time_to_be_received;
    assert!(left < 100, "{left} s");
}

/// When each message names its own destination, one missing key must not block messages for other machines.
#[tokio::test(flavor = "multi_thread")]
async fn a_reply_to_a_machine_without_a_key_is_refused_without_blocking_others() {
    let mut setup = KeyedBridge::start(&route_out("{reply_to}", "encrypt = \"aes256\""), ALL_KEYS).await;
    setup.machine.switch_on().await;
    setup.put_with(SECRET, |message| message.reply_to = Some(r"DIRECT=OS:nobody\private$\q".to_owned()));
    setup.put_with("next", |message| message.reply_to = Some(HERE.to_owned()));
    assert_eq!(opened(&setup.machine.wait_for(1).await[0]).plaintext(), "next");
    let refused = eventually("a dead letter", || setup.system.refused("out").pop()).await;
    assert_eq!(refused.body, SECRET);
    assert!(!contains(&setup.disk(), &SECRET[..12]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_reply_is_kept_encrypted_and_can_be_replayed_once_the_machine_has_a_key() {
    let mut setup = KeyedBridge::start(&route_out("{reply_to}", "encrypt = \"aes256\""), "").await;
    setup.machine.switch_on().await;
    setup.put_with(SECRET, |message| message.reply_to = Some(HERE.to_owned()));
    until("it is rejected", || setup.system.refused("out").len() == 1).await;
    setup.give_keys(ALL_KEYS);
    let counts = replay(&setup.bridge, "system$;unsendable", Selector::default()).await.unwrap();
    assert_eq!(counts.messages, 1, "{counts:?}");
    assert_eq!(opened(&setup.machine.wait_for(1).await[0]).plaintext(), SECRET);
    assert!(!contains(&setup.disk(), &SECRET[..12]));
}

/// A missing signing certificate is not the message's error either.
#[tokio::test(flavor = "multi_thread")]
async fn messages_wait_while_the_signing_certificate_is_missing() {
    for destination in [HERE, "{reply_to}"] {
        let mut setup = KeyedBridge::start(&route_out(destination, SIGN), ALL_KEYS).await;
        setup.machine.switch_on().await;
        setup.bridge.keys().replace(keyring(), None);
        setup.put_with("1", |message| message.reply_to = Some(HERE.to_owned()));
        setup.wait_for_failure("the bridge has no signing certificate").await;
        setup.bridge.keys().replace(keyring(), Some(setup.credentials.clone()));
        let message = setup.machine.wait_for(1).await.pop().unwrap();
        assert_signed_by_the_bridge(&setup, &message);
        assert!(setup.system.refused("out").is_empty());
    }
}

/// The destination is a local queue under a name that can be recognized as local only at run time.
#[tokio::test(flavor = "multi_thread")]
async fn a_route_to_a_local_queue_waits_to_be_corrected() {
    let setup = KeyedBridge::start(&route_out(&format!("PRIVATE={}\\0000000a", KeyedBridge::own()), ""), "").await;
    setup.put("1");
    setup.wait_for_failure("is a queue of this machine").await;
    assert!(setup.system.refused("out").is_empty());
}

/// Failed directory lookups are retried, and message order is preserved.
#[tokio::test(flavor = "multi_thread")]
async fn messages_wait_while_the_directory_is_unavailable() {
    let mut setup = KeyedBridge::start(&route_out(HERE, "encrypt = \"aes256\""), ALL_KEYS).await;
    setup.machine.switch_on().await;
    setup.put("1");
    setup.machine.wait_for(1).await;
    setup.directory.set(Outage::Down);
    for body in ["2", "3", "4"] {
        setup.put(body);
    }
    setup.wait_for_failure("the directory is unavailable").await;
    assert_eq!(setup.machine.inbox.messages().len(), 1);
    assert!(setup.system.refused("out").is_empty());
    setup.directory.set(Outage::None);
    let messages = setup.machine.wait_for(4).await;
    let bodies: Vec<_> = messages.iter().map(|message| opened(message).plaintext().clone()).collect();
    assert_eq!(bodies, ["1", "2", "3", "4"]);
    setup.wait_for_recovery().await;
}

/// Stopping the bridge during the wait requeues the message in the broker.
#[tokio::test(flavor = "multi_thread")]
async fn a_stop_during_a_key_lookup_leaves_messages_in_the_broker() {
    let setup = KeyedBridge::start(&route_out(HERE, "encrypt = \"aes256\""), ALL_KEYS).await;
    setup.directory.set(Outage::Down);
    setup.put(SECRET);
    setup.wait_for_failure("the directory is unavailable").await;
    let KeyedBridge { bridge, system, .. } = setup;
    bridge.stop().await.unwrap();
    assert_eq!((system.waiting("out"), system.refused("out").len()), (1, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_converted_body_is_what_is_signed_and_encrypted() {
    let route = route_out(HERE, "sign = true\nsign_as = 'queue-manager'\nencrypt = 'aes256'")
        .replace("[to]", "[to]\nbody = 'activex-string'");
    let mut setup = KeyedBridge::start(&route, ALL_KEYS).await;
    setup.machine.switch_on().await;
    setup.put_with("hi", |incoming| incoming.headers.set("msmq-body-type", connector_api::Value::Int(768)));
    let message = setup.machine.wait_for(1).await.remove(0);
    assert_eq!(opened(&message).plaintext(), "h\0i\0");
    assert_eq!(message.properties.body_type, 8);
    assert_signed_by_the_bridge(&setup, &message);
}

#[tokio::test]
async fn no_part_of_a_body_that_cannot_be_converted_reaches_the_log_or_the_disk() {
    thread_log::install();
    for (policy, event) in [("set-aside", "delivery_refused"), ("pass", "body_unwritten")] {
        let to = format!("[to]\nbody = 'xml'\nbody_policy = '{policy}'");
        let setup = KeyedBridge::start(&route_out(HERE, "encrypt = 'aes256'").replace("[to]", &to), ALL_KEYS).await;
        setup.put(r#"{"Order": {"@Smith": {"a": 1}}}"#);
        let lines = std::cell::RefCell::new(String::new());
        let is_logged = || {
            lines.borrow_mut().extend(thread_log::take_lines(""));
            lines.borrow().contains(event)
        };
        until(event, is_logged).await;
        let lines = lines.take();
        assert!(lines.contains("would quote the body") && !lines.contains("Smith"), "{lines}");
        assert!(!contains(&setup.disk(), "Smith"));
    }
}
