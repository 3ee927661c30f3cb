//! Signed, encrypted and access-controlled messages end to end: from a session to the broker, or back to the sender as
//! a negative acknowledgment. The broker is in memory; keys and certificates come from the test vectors.

mod bad_input;
mod dotnet;
mod fixture;
mod key_cache;
mod key_forms;
mod log;
mod padding_oracle;
mod send_command;
mod trust;
mod unreadable_signatures;

use bytes::Bytes;
use connector_api::{Body, Value};
use fixture::{GuardedBridge, asking, text};
use mqbridge::internals::security::{
    BodyEncryptionKey, Cipher, HashAlgorithm, Provider, SignatureForm, SignatureVersion, Signer,
};
use msmq::wire::{MessageClass, QueueField, SecurityHeader, SecurityItem, UserMessage};
use test_support::wait::{eventually, until};

use crate::harness::flaky_directory::Outage;
use crate::harness::vectors;
use crate::harness::vectors::{certificate, key, message, sign, sign_with, signed};

const SID_A: &str = "S-1-5-21-1552933431-374529340-4150820168-1104";

fn sealing_key(receiver: &str, cipher: Cipher) -> BodyEncryptionKey {
    BodyEncryptionKey::generate(Provider::Aes, cipher, key(receiver).public(), &mut rand::rng()).unwrap()
}

fn sealed(mut message: UserMessage, key: &BodyEncryptionKey) -> UserMessage {
    key.seal(&mut message).unwrap();
    message
}

fn numbered(mut message: UserMessage, ordinal: u32) -> UserMessage {
    message.user.message_id = ordinal;
    message
}

/// Returns a message that is signed by user A and requests negative acknowledgments.
fn genuine(body: &[u8], ordinal: u32) -> UserMessage {
    let mut message = asking(numbered(message(body), ordinal));
    sign(&mut message, SignatureVersion::V2);
    message
}

fn without_sender(mut message: UserMessage) -> UserMessage {
    message.security = None;
    message
}

#[tokio::test(flavor = "multi_thread")]
async fn only_verified_claims_are_reported_in_headers() {
    let setup = GuardedBridge::start("", "").await;
    let unsigned = numbered(message(b"claims to be A"), 1);
    let one = numbered(signed(b"one", SignatureVersion::V1), 2);
    let two = numbered(signed(b"two", SignatureVersion::V2), 3);
    // An external certificate without a sender ID.
    let mut partner = numbered(without_sender(message(b"partner")), 4);
    partner.security = Some(SecurityHeader { flags: SecurityHeader::DATA_PRESENT, ..SecurityHeader::default() });
    let (partner_key, partner_certificate) = (key("partner-2048"), certificate("partner-2048-external"));
    let signer = Signer {
        key: &partner_key,
        certificate: &partner_certificate,
        hash: HashAlgorithm::Sha512,
        form: SignatureForm::Wire,
    };
    signer.sign(&mut partner, SignatureVersion::V2, &mut rand::rng()).unwrap();
    setup.send(&[unsigned, one, two, partner]).await;
    let arrived = setup.wait_for(4).await;
    let found: Vec<_> = arrived
        .iter()
        .map(|message| {
            let flag = |name| message.headers.get(name) == Some(&Value::Bool(true));
            let version = message.headers.get("msmq-signature-version").and_then(text);
            (flag("msmq-authenticated"), flag("msmq-certificate-verified"), version)
        })
        .collect();
    assert_eq!(
        found,
        [
            (false, false, None),
            (true, false, Some("1.0".to_owned())),
            (true, false, Some("2.0".to_owned())),
            (false, true, Some("2.0".to_owned())),
        ]
    );
    assert_eq!(arrived[0].headers.get("msmq-sender-id"), Some(&Value::Text(SID_A.to_owned())));
    // The verification result is stored with the message and survives a restart.
    setup.system.disconnect("away");
    setup.send(&[numbered(signed(b"three", SignatureVersion::V2), 5)]).await;
    let setup = setup.restart().await;
    let arrived = setup.wait_for(5).await;
    assert_eq!(arrived[4].headers.get("msmq-authenticated"), Some(&Value::Bool(true)));
}

/// A message is altered in transit and signed again with another certificate, keeping the original sender ID.
#[tokio::test(flavor = "multi_thread")]
async fn a_message_re_signed_under_another_sender_id_is_refused() {
    let setup = GuardedBridge::start("insecure_nacks = true", "").await;
    let forged_by = |user: &str, ordinal| {
        let mut forged = asking(numbered(message(b"pay 1,000,000"), ordinal));
        let (key, certificate) = (key(&format!("{user}-1024")), certificate(&format!("{user}-1024-internal")));
        sign_with(&mut forged, &key, &certificate, SignatureForm::Property);
        forged
    };
    let mut altered = genuine(b"pay 10", 3);
    altered.properties.body = Bytes::from_static(b"pay 99");
    setup.send(&[forged_by("user-b", 1), forged_by("source-a", 2), altered]).await;
    let answers = setup.machine.wait_for(3).await;
    assert!(answers.iter().all(|answer| answer.properties.class == MessageClass::NACK_BAD_SIGNATURE), "{answers:?}");
    setup.send(&[numbered(signed(b"genuine", SignatureVersion::V2), 4)]).await;
    assert_eq!(setup.wait_for(1).await[0].body, Body::Clear(Bytes::from_static(b"genuine")));
}

#[tokio::test(flavor = "multi_thread")]
async fn private_messages_are_decrypted_and_their_keys_are_cached() {
    let setup = GuardedBridge::start("", "ciphers = [\"aes128\", \"aes192\", \"aes256\", \"rc2\", \"rc4\"]").await;
    let key = sealing_key("qm-local-2048", Cipher::Aes256);
    let secret = b"CANARY-7f3e: nobody but the receiver reads this";
    let messages: Vec<_> = (1..=20).map(|n| numbered(sealed(message(secret), &key), n)).collect();
    setup.system.disconnect("away");
    setup.send(&messages).await;
    // Plaintext never reaches the disk.
    let disk = std::fs::read(setup.path().join("store.redb")).unwrap();
    assert!(disk.len() > 4096);
    assert!(!disk.windows(12).any(|window| window == &secret[..12]));
    setup.system.reconnect();
    let arrived = setup.wait_for(20).await;
    assert!(arrived.iter().all(|message| message.body == Body::Clear(Bytes::from_static(secret))));
    assert!(arrived.iter().all(|message| message.headers.get("msmq-dest-symm-key").is_none()));
    // A message that uses another key and is also signed.
    let mut both = signed(b"signed and sealed", SignatureVersion::V2);
    sealing_key("qm-local-1024", Cipher::Aes128).seal(&mut both).unwrap();
    setup.send(&[numbered(both, 21)]).await;
    let last = setup.wait_for(21).await.pop().unwrap();
    assert_eq!(last.body, Body::Clear(Bytes::from_static(b"signed and sealed")));
    assert_eq!(last.headers.get("msmq-authenticated"), Some(&Value::Bool(true)));
}

/// These counters are exported in `/metrics` for alerting.
#[tokio::test(flavor = "multi_thread")]
async fn signatures_and_bodies_are_counted_by_result() {
    let setup = GuardedBridge::start("", "").await;
    let own_key = sealing_key("qm-local-2048", Cipher::Aes256);
    let other_key = sealing_key("qm-other-1024", Cipher::Aes256);
    let mut altered = signed(b"pay 10", SignatureVersion::V2);
    altered.properties.body = Bytes::from_static(b"pay 99");
    let mut forged = message(b"pay 1,000,000");
    let (user, certificate) = (key("user-b-1024"), certificate("user-b-1024-internal"));
    sign_with(&mut forged, &user, &certificate, SignatureForm::Property);
    let all = [
        signed(b"genuine", SignatureVersion::V2),
        altered,
        forged,
        sealed(message(b"one"), &own_key),
        sealed(message(b"two"), &own_key),
        sealed(message(b"for somebody else"), &other_key),
        message(b"plain"),
    ];
    let messages: Vec<_> = (1..).zip(all).map(|(number, message)| numbered(message, number)).collect();
    setup.send(&messages).await;
    setup.wait_for(4).await;
    let stats = setup.stats();
    assert_eq!(
        stats.metrics.signatures,
        [("genuine", 1), ("bad-signature", 1), ("untrusted", 0), ("wrong-owner", 1)],
        "what is not signed is not looked into"
    );
    assert_eq!(stats.metrics.bodies, [("opened", 2), ("failed", 1)]);
    let cache = stats.key_cache;
    assert!(cache.hits + cache.joined >= 1 && cache.misses >= 2 && cache.rsa_operations >= 2, "{cache:?}");
    assert!(cache.rsa_time > std::time::Duration::ZERO);
}

/// All decryption failures produce the same refusal, and neighboring messages are unaffected.
#[tokio::test(flavor = "multi_thread")]
async fn all_decryption_failures_get_the_same_refusal() {
    let setup = GuardedBridge::start("insecure_nacks = true", "").await;
    let good = sealing_key("qm-local-2048", Cipher::Aes256);
    let with_body = |mut message: UserMessage, body: &'static [u8]| {
        message.properties.set_body(Bytes::from_static(body), 8);
        message
    };
    let with_key = |mut message: UserMessage, bytes: Bytes| {
        message.security.as_mut().unwrap().encryption_key = SecurityItem::new(bytes);
        message
    };
    // Random blocks would have valid padding once in 256 times.
    let with_wrong_padding = {
        let mut message = sealed(message(b"two blocks with padding"), &good);
        let mut body = message.properties.body.to_vec();
        body[15] ^= 0x80;
        message.properties.set_body(body.into(), 8);
        message
    };
    let bad = [
        sealed(message(b"for another machine"), &sealing_key("qm-other-1024", Cipher::Aes256)),
        with_body(sealed(message(b"x"), &good), b"no whole block"),
        with_wrong_padding,
        with_key(sealed(message(b"x"), &good), Bytes::new()),
        with_key(sealed(message(b"x"), &good), Bytes::from_static(&[1, 2, 3])),
        with_key(sealed(message(b"x"), &good), Bytes::from(vec![0x11; 12 + 256])),
    ];
    let count = bad.len();
    let mut messages: Vec<_> = bad.into_iter().map(asking).collect();
    messages.insert(3, message(b"clear"));
    messages.push(sealed(message(b"opened"), &good));
    let messages: Vec<_> = (1..).zip(messages).map(|(n, message)| numbered(message, n)).collect();
    setup.send(&messages).await;
    let answers = setup.machine.wait_for(count).await;
    assert!(answers.iter().all(|answer| answer.properties.class == MessageClass::NACK_BAD_ENCRYPTION));
    assert!(answers.iter().all(|answer| answer.properties.body.is_empty()), "a sealed body does not go back in clear");
    let bodies: Vec<_> = setup.wait_for(2).await.into_iter().map(|message| message.body).collect();
    assert_eq!(bodies, [Body::Clear(Bytes::from_static(b"clear")), Body::Clear(Bytes::from_static(b"opened"))]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_enforces_its_security_requirements() {
    let key = sealing_key("qm-local-2048", Cipher::Aes256);
    let old = BodyEncryptionKey::generate(
        Provider::Enhanced,
        Cipher::Rc4,
        vectors::key("qm-local-1024").public(),
        &mut rand::rng(),
    );
    let old = old.unwrap();
    let plain = || asking(message(b"x"));
    let nobody = || without_sender(plain());
    let genuine = || genuine(b"x", 4711);
    let (encryption, signature, access) =
        (MessageClass::NACK_BAD_ENCRYPTION, MessageClass::NACK_BAD_SIGNATURE, MessageClass::NACK_ACCESS_DENIED);
    let cases = vec![
        ("privacy = \"required\"", plain(), Some(encryption)),
        ("privacy = \"required\"", sealed(plain(), &key), None),
        ("privacy = \"none\"", sealed(plain(), &key), Some(encryption)),
        ("ciphers = [\"aes128\"]", sealed(plain(), &key), Some(encryption)),
        ("", sealed(plain(), &old), Some(encryption)),
        ("ciphers = [\"rc4\"]", sealed(plain(), &old), None),
        ("authenticate = \"required\"", plain(), Some(signature)),
        ("authenticate = \"required\"", nobody(), Some(signature)),
        ("authenticate = \"required\"", genuine(), None),
        ("min_hash = \"sha512\"", genuine(), Some(signature)),
        ("min_signature = \"2.0\"", genuine(), None),
        ("min_signature = \"3.0\"", genuine(), Some(signature)),
        ("senders = [\"everyone\"]", nobody(), None),
        ("senders = [\"order-clerks\"]", nobody(), Some(access)),
        ("senders = [\"order-clerks\"]", plain(), None),
        ("senders = [\"ORDER-Clerks\"]", genuine(), None),
        ("senders = [\"accountants\"]", genuine(), Some(access)),
        ("senders = [\"S-1-5-21-1552933431-374529340-4150820168-1104\"]", plain(), None),
        ("senders = [\"S-1-5-21-1552933431-374529340-4150820168-1105\"]", plain(), Some(access)),
        ("senders = [\"S-1-5-21-1-2-3-513\"]", plain(), None),
        (r"senders = ['corp\A']", plain(), None),
        (r"senders = ['CORP\b']", genuine(), Some(access)),
        (r"senders = ['CORP\order-clerks']", plain(), None),
        (r"senders = ['OTHER\order-clerks']", genuine(), Some(access)),
        (r"[[queue]]access = ['CORP\a']", plain(), None),
        (r"[[queue]]access = ['CORP\order-clerks']", genuine(), None),
        ("[[queue]]access = [\"order-clerks\"]", genuine(), None),
        ("[[queue]]access = [\"S-1-5-21-1-2-3-1999\"]", genuine(), Some(access)),
        ("senders = [\"order-clerks\"]\n[[queue]]access = []", genuine(), Some(access)),
        // Without a signature the sender ID is unverified.
        ("senders = [\"order-clerks\"]\nauthenticate = \"required\"", plain(), Some(signature)),
    ];
    for (from, message, refusal) in cases {
        let setup = GuardedBridge::start("insecure_nacks = true", from).await;
        setup.send(&[message]).await;
        match refusal {
            Some(class) => {
                assert_eq!(setup.machine.wait_for(1).await[0].properties.class, class, "{from}");
                assert!(setup.system.arrived().is_empty(), "{from}");
            }
            None => assert_eq!(setup.wait_for(1).await.len(), 1, "{from}"),
        }
    }
}

/// Senders use `PRIVATE=guid\0000000a`, whose number is set in the directory file and not in a route.
#[tokio::test(flavor = "multi_thread")]
async fn a_queue_uses_the_private_id_from_the_directory() {
    let setup = GuardedBridge::start("", "[[queue]]private_id = 10").await;
    assert!(setup.format_names()[0].ends_with("\\0000000A"), "{:?}", setup.format_names());
    setup.send(&[message(b"x")]).await;
    assert_eq!(setup.wait_for(1).await.len(), 1);
    // The previous number stays valid, even after a restart.
    setup.reload("private_id = 10", "private_id = 11").await;
    let setup = setup.restart().await;
    assert!(setup.format_names()[0].ends_with("\\0000000B"), "{:?}", setup.format_names());
    let mut renumbered = numbered(message(b"x"), 2);
    renumbered.user.destination = QueueField::PrivateOnDestination(11);
    setup.send(&[renumbered.clone(), numbered(message(b"x"), 3)]).await;
    assert_eq!(setup.wait_for(3).await.len(), 3);
    // A `private_id` in a route takes precedence.
    let bills = "[from]\nqueue = 'private$\\bills'\nprivate_id = 11\nignore_expiry = true\n\
                 [to]\nconnector = \"memory\"\nexchange = \"bills\"\nrouting_key = \"x\"\n";
    std::fs::write(setup.path().join("routes/bills.toml"), bills).unwrap();
    setup.reload("", "").await;
    setup.send(&[numbered(renumbered, 4), numbered(message(b"x"), 5)]).await;
    let arrived = setup.wait_for(5).await;
    let mut exchanges: Vec<_> = arrived[3..].iter().map(|message| message.address.exchange.as_str()).collect();
    exchanges.sort_unstable();
    assert_eq!(exchanges, ["bills", "orders"]);
    assert!(setup.format_names()[0].ends_with("\\0000000B"), "{:?}", setup.format_names());
    assert!(setup.names_of("orders")[0].ends_with("\\0000000A"), "{:?}", setup.names_of("orders"));
}

/// A transparent route decrypts nothing and forwards all security fields for the consumer to verify.
#[tokio::test(flavor = "multi_thread")]
async fn a_transparent_route_forwards_messages_unchanged() {
    let setup = GuardedBridge::start("", "\n[security]\nmode = \"transparent\"\n[from]").await;
    let sealed =
        sealed(numbered(signed(b"secret", SignatureVersion::V2), 1), &sealing_key("qm-other-1024", Cipher::Aes256));
    let clear = numbered(signed(b"clear", SignatureVersion::V2), 2);
    setup.send(&[sealed.clone(), clear]).await;
    let arrived = setup.wait_for(2).await;
    assert_eq!(arrived[0].body.bytes(), &sealed.properties.body);
    let security = sealed.security.as_ref().unwrap();
    for (name, value) in [
        ("msmq-dest-symm-key", &security.encryption_key.data),
        ("msmq-signature", &security.signature.data),
        ("msmq-sender-cert", &security.sender_certificate.data),
    ] {
        assert_eq!(arrived[0].headers.get(name), Some(&Value::Bytes(value.clone())), "{name}");
    }
    let authenticated = |n: usize| arrived[n].headers.get("msmq-authenticated").cloned();
    assert_eq!(authenticated(0), Some(Value::Bool(false)), "a body that is not opened can't be verified");
    assert_eq!(authenticated(1), Some(Value::Bool(true)));
}

/// A forged message can use the ID that a machine will assign next.
#[tokio::test(flavor = "multi_thread")]
async fn a_forged_message_id_does_not_make_the_real_message_a_duplicate() {
    let setup = GuardedBridge::start("", "").await;
    let junk = numbered(message(b"junk"), 5);
    let real = numbered(signed(b"real", SignatureVersion::V2), 5);
    setup.send(&[junk]).await;
    setup.send(std::slice::from_ref(&real)).await;
    let bodies =
        |arrived: Vec<connector_api::Message>| arrived.into_iter().map(|message| message.body).collect::<Vec<_>>();
    let expected = [Body::Clear(Bytes::from_static(b"junk")), Body::Clear(Bytes::from_static(b"real"))];
    assert_eq!(bodies(setup.wait_for(2).await), expected);
    // A resend is detected as a duplicate, even after a restart.
    setup.send(std::slice::from_ref(&real)).await;
    let setup = setup.restart().await;
    setup.send(std::slice::from_ref(&real)).await;
    setup.send(&[numbered(message(b"last"), 6)]).await;
    let arrived = bodies(setup.wait_for(3).await);
    assert_eq!(arrived[..2], expected);
    assert_eq!(arrived[2..], [Body::Clear(Bytes::from_static(b"last"))]);
}

/// The limit applies per address, not per session, and whether or not decryption succeeds.
#[tokio::test(flavor = "multi_thread")]
async fn a_sender_with_a_new_key_per_message_is_throttled() {
    let setup = GuardedBridge::start("", "").await;
    let with_new_keys = |ordinals: std::ops::Range<u32>| -> Vec<_> {
        let sealed = |n| numbered(sealed(message(b"x"), &sealing_key("qm-local-2048", Cipher::Aes128)), n);
        ordinals.map(sealed).collect()
    };
    let burst = with_new_keys(1..65);
    let batches = [65, 125, 185].map(|first| (first, with_new_keys(first..first + 60)));
    let mut refilling_since = std::time::Instant::now();
    // Use up the address's burst.
    setup.send(&burst).await;
    // Compare each batch with its own RSA time, which a busy machine lengthens too.
    let mut excess = Vec::new();
    for (first, messages) in batches {
        let before = setup.stats().key_cache.rsa_time;
        let began = std::time::Instant::now();
        // Measure until the arrival, because the session acknowledgment is delayed.
        let arrival = async {
            setup.wait_for(first as usize + 59).await;
            std::time::Instant::now()
        };
        let ((), arrived) = tokio::join!(setup.send(&messages), arrival);
        let rsa_time = setup.stats().key_cache.rsa_time - before;
        // The address gains a key each second, which on a busy machine is much of the batch.
        let throttled_share = (1.0 - (arrived - refilling_since).as_secs_f64() / 60.0).max(0.0);
        refilling_since = arrived;
        println!("{:?} for {rsa_time:?} of RSA, at least {throttled_share:.2} throttled", arrived - began);
        // A throttled key is followed by a pause of four times its RSA time. The margin allows for unequal times.
        excess.push((arrived - began).saturating_sub(rsa_time.mul_f64(1.0 + 2.5 * throttled_share)));
    }
    assert!(!test_support::wait::median(&excess).is_zero(), "{excess:?}");
}

/// Plain messages wait for an earlier message whose security checks are slow.
#[tokio::test(flavor = "multi_thread")]
async fn order_is_kept_between_checked_and_plain_messages() {
    let setup = GuardedBridge::start("", "").await;
    let messages: Vec<_> = (1..=60)
        .map(|n| {
            let message = match n % 3 {
                0 => without_sender(message(b"plain")),
                1 => sealed(message(b"sealed"), &sealing_key("qm-local-2048", Cipher::Aes128)),
                _ => signed(b"signed", SignatureVersion::V1),
            };
            numbered(message, n)
        })
        .collect();
    setup.send(&messages).await;
    let arrived = setup.wait_for(60).await;
    let ordinals: Vec<u32> =
        arrived.iter().map(|message| message.message_id.rsplit_once('\\').unwrap().1.parse().unwrap()).collect();
    assert_eq!(ordinals, (1..=60).collect::<Vec<_>>());
}

/// While the directory is unavailable, messages are neither accepted nor refused.
#[tokio::test(flavor = "multi_thread")]
async fn messages_stay_with_the_sender_while_the_directory_is_unavailable() {
    let setup = GuardedBridge::start("insecure_nacks = true", "").await;
    setup.directory.set(Outage::Down);
    let message = genuine(b"x", 1);
    assert!(setup.try_send(std::slice::from_ref(&message)).await.is_err(), "the session is closed");
    assert!(setup.system.arrived().is_empty());
    assert!(setup.machine.inbox.messages().is_empty());
    setup.directory.set(Outage::None);
    setup.send(&[message]).await;
    assert_eq!(setup.wait_for(1).await.len(), 1);
}
