//! Invalid signatures, certificates, keys and sender IDs each cause one log line and the correct acknowledgment class,
//! and have no other effect.

use bytes::{Bytes, BytesMut};
use connector_api::{Body, Value};
use mqbridge::internals::security::{Certificate, Cipher, SignatureForm, SignatureVersion};
use msmq::wire::{Guid, SecurityHeader, SecurityItem, Sid, UserMessage};

use super::fixture::{GuardedBridge, asking};
use super::{SID_A, eventually, log, numbered, sealed, sealing_key, until, without_sender};
use crate::harness::vectors::{certificate_der, file, key, message, sign, sign_with, tagged};

/// Returns the source GUID that identifies these tests' lines in the shared log.
fn source() -> Guid {
    Guid::from_random([0xBD; 16])
}

fn from_source(body: &'static [u8]) -> UserMessage {
    let mut message = asking(message(body));
    message.user.source_queue_manager = source();
    message
}

/// Returns a validly signed message whose security header was then modified by `change`.
fn altered(change: impl FnOnce(&mut SecurityHeader)) -> UserMessage {
    let mut message = from_source(b"to be refused");
    sign(&mut message, SignatureVersion::V2);
    change(message.security.as_mut().unwrap());
    message
}

fn with_certificate(der: impl Into<Bytes>) -> UserMessage {
    altered(|security| security.sender_certificate = SecurityItem::new(der.into()))
}

fn with_signature(length: usize) -> UserMessage {
    altered(|security| security.signature = SecurityItem::new(vec![1; length].into()))
}

fn with_sender(sid: Vec<u8>) -> UserMessage {
    altered(|security| security.sender_id = SecurityItem::new(sid.into()))
}

fn encrypted() -> UserMessage {
    sealed(from_source(b"two blocks with padding"), &sealing_key("qm-local-2048", Cipher::Aes256))
}

fn with_key(change: impl FnOnce(&mut BytesMut)) -> UserMessage {
    let mut message = encrypted();
    let item = &mut message.security.as_mut().unwrap().encryption_key;
    let mut blob = BytesMut::from(&item.data[..]);
    change(&mut blob);
    *item = SecurityItem::new(blob.freeze());
    message
}

fn with_ciphertext(change: impl FnOnce(&mut BytesMut)) -> UserMessage {
    let mut message = encrypted();
    let mut body = BytesMut::from(&message.properties.body[..]);
    change(&mut body);
    message.properties.set_body(body.freeze(), 8);
    message
}

/// Returns a SID with `numbers` sub-authorities whose header declares `said`.
fn sid(said: u8, numbers: usize) -> Vec<u8> {
    [&[1, said, 0, 0, 0, 0, 0, 5][..], &[7; 4].repeat(numbers)].concat()
}

/// Returns a certificate with a subject of almost 64 KiB, the largest that fits in a packet.
fn long_certificate() -> Bytes {
    let name = tagged(0x30, &[tagged(0x06, &[0x55, 0x04, 0x03]), tagged(0x0C, &vec![b'a'; 65_000])].concat());
    certificate_der(1024, &tagged(0x30, &tagged(0x31, &name)))
}

#[tokio::test(flavor = "multi_thread")]
async fn each_bad_input_logs_one_line_and_affects_no_other_message() {
    log::install();
    let setup = GuardedBridge::start("insecure_nacks = true", "").await;
    let (signature, encryption) = ("NACK_BAD_SIGNATURE", "NACK_BAD_ENCRYPTION");
    let elliptic = file("keys/user-a-p256-external.der");
    let unknown_hash = |calg| {
        let mut message = altered(|_| ());
        message.properties.hash_algorithm = calg;
        message
    };
    let bad = vec![
        ("a certificate that is not X.509", with_certificate(&b"no certificate"[..]), signature, "bad-signature"),
        ("64 KiB of nonsense", with_certificate(vec![0x30; 0xFFFF]), signature, "bad-signature"),
        ("X.509 of 64 KiB", with_certificate(long_certificate()), signature, "wrong-owner"),
        ("an EC key", with_certificate(elliptic), signature, "bad-signature"),
        ("a key of 16384 bits", with_certificate(certificate_der(16384, &[0x30, 0])), signature, "bad-signature"),
        ("no certificate", with_certificate(Bytes::new()), signature, "bad-signature"),
        ("a signature that nobody made", with_signature(128), signature, "bad-signature"),
        ("a SID without its numbers", with_sender(vec![1, 255, 0]), signature, "wrong-owner"),
        ("an unknown hash", unknown_hash(0x1234), signature, "bad-signature"),
        ("an obsolete hash", unknown_hash(0x8001), signature, "bad-signature"),
        ("no key", with_key(BytesMut::clear), encryption, "unopened"),
        ("a key shorter than its header", with_key(|blob| blob.truncate(11)), encryption, "unopened"),
        ("another algorithm inside", with_key(|blob| blob[4] = 0x0E), encryption, "unopened"),
        ("no multiple of the block", with_ciphertext(|body| body.truncate(15)), encryption, "unopened"),
        ("wrong padding", with_ciphertext(|body| body[15] ^= 0x80), encryption, "unopened"),
        (
            "another machine's key",
            sealed(from_source(b"x"), &sealing_key("qm-other-1024", Cipher::Aes256)),
            encryption,
            "unopened",
        ),
        ("a SID of 255 numbers", with_sender(sid(255, 255)), signature, "wrong-owner"),
        ("a SID of fewer numbers than it says", with_sender(sid(5, 4)), signature, "wrong-owner"),
        ("a SID of more numbers than it says", with_sender(sid(3, 4)), signature, "wrong-owner"),
        ("a SID of one octet", with_sender(vec![1]), signature, "wrong-owner"),
    ];
    // Send each bad message between two valid ones, all in one session.
    let mut messages = vec![numbered(from_source(b"good"), 1000)];
    for (ordinal, (_, message, _, _)) in (1..).zip(&bad) {
        messages.push(numbered(message.clone(), ordinal));
        messages.push(numbered(from_source(b"good"), 1000 + ordinal));
    }
    setup.system.disconnect("away");
    setup.send(&messages).await;
    let good = bad.len() + 1;
    assert_eq!(setup.waiting(), good as u64, "refused messages are not kept");
    let told: Vec<_> =
        setup.machine.wait_for(bad.len()).await.iter().map(|it| it.properties.class.to_string()).collect();
    assert_eq!(told, bad.iter().map(|(_, _, class, _)| (*class).to_owned()).collect::<Vec<_>>());
    for (ordinal, (what, _, class, outcome)) in (1..).zip(&bad) {
        let id = format!("message_id={}\\{ordinal} ", source());
        let lines = log::lines(&id);
        let [line] = &lines[..] else { panic!("{what}: {lines:?}") };
        for expected in [
            " WARN ",
            "event=\"message_refused\"",
            &format!("class={class} "),
            &format!("outcome=\"{outcome}\""),
            "route=\"orders\"",
        ] {
            assert!(line.contains(expected), "{what}: {expected} is not in {line}");
        }
        assert!(line.len() < 1500, "{what}: an attacker fills the log: {} bytes", line.len());
    }
    setup.system.reconnect();
    let arrived = setup.wait_for(good).await;
    assert!(arrived.iter().all(|message| message.body == Body::Clear(Bytes::from_static(b"good"))));
    until("the queue is empty", || setup.waiting() == 0).await;
}

/// Operators rely on the logged reason, so it names the access list and the missing entry.
#[tokio::test(flavor = "multi_thread")]
async fn the_log_says_which_list_refuses_and_what_is_missing() {
    log::install();
    let machine = Guid::from_random([0xB1; 16]);
    let clerks = "senders = [\"order-clerks\"]";
    let of_directory =
        "access of the [[queue]] in the directory: neither the sender nor any of its groups in the directory";
    let of_route = "from.senders of the route: ";
    let cases = [
        (
            "senders = [\"accountants\"]",
            from_source(b"x"),
            format!("{of_route}neither the sender nor any of its groups"),
        ),
        ("[[queue]]access = [\"S-1-5-32-545\"]", from_source(b"x"), of_directory.to_owned()),
        (
            "senders = [\"order-clerks\"]\n[[queue]]access = [\"S-1-5-32-545\"]",
            from_source(b"x"),
            of_directory.to_owned(),
        ),
        (
            clerks,
            without_sender(from_source(b"x")),
            format!("{of_route}the message has no sender id, and the access list"),
        ),
        (
            clerks,
            of_machine(machine),
            format!("{of_route}a queue manager as sender counts as everyone, and the access list"),
        ),
        (
            "authenticate = \"required\"",
            signed_by_nobody(),
            "the message is signed but has no sender ID to look up in the directory".to_owned(),
        ),
    ];
    for (ordinal, (from, message, reason)) in (5000..).zip(cases) {
        let setup = GuardedBridge::start("", from).await;
        setup.send(&[numbered(message, ordinal)]).await;
        let lines = log::lines(&format!("message_id={}\\{ordinal} ", source()));
        assert_eq!(lines.len(), 1, "{lines:?}");
        assert!(lines[0].contains(&reason), "{reason}: {lines:?}");
    }
}

/// The subject is more useful than a digest, but it must be escaped for the log.
#[tokio::test(flavor = "multi_thread")]
async fn a_refused_certificate_is_logged_with_an_escaped_subject() {
    log::install();
    let setup = GuardedBridge::start("", "").await;
    let key = key("user-b-1024");
    let made = |name: &str| Certificate::internal(&key, name, "office", 0, 365, &mut rand::rng()).unwrap();
    let long = "a".repeat(60);
    let named = [
        ("mallory", "belongs to \"CN=mallory,OU=office,O=MSMQ\", self-signed, MD5 ".to_owned()),
        ("x\u{1b}[2J\u{202e}\"y", r#"belongs to "CN=x\1b[2J\u{202e}"#.to_owned()),
        (long.as_str(), format!("belongs to \"CN={long}")),
    ];
    for (ordinal, (name, expected)) in (6000..).zip(named) {
        let certificate = made(name);
        let mut message = from_source(b"x");
        sign_with(&mut message, &key, &certificate, SignatureForm::Property);
        setup.send(&[numbered(message, ordinal)]).await;
        let lines = log::lines(&format!("message_id={}\\{ordinal} ", source()));
        let [line] = &lines[..] else { panic!("{name}: {lines:?}") };
        assert!(line.contains(&expected), "{expected}: {line}");
        assert!(!line.contains('\u{1b}') && !line.contains('\u{202e}') && line.len() < 1000, "{line}");
    }
}

/// Returns a message whose sender ID is the queue manager `machine`.
fn of_machine(machine: Guid) -> UserMessage {
    let mut message = from_source(b"x");
    let security = message.security.as_mut().unwrap();
    security.flags = 2 | SecurityHeader::DATA_PRESENT;
    security.sender_id = SecurityItem::new(machine.to_wire().to_vec().into());
    message
}

/// Returns a message without a sender ID, validly signed with a registered certificate.
fn signed_by_nobody() -> UserMessage {
    let mut message = without_sender(from_source(b"x"));
    sign(&mut message, SignatureVersion::V2);
    message
}

/// A message without a signature is treated as unsigned, whatever its other security fields contain.
#[tokio::test(flavor = "multi_thread")]
async fn an_unsigned_message_is_not_refused_for_its_other_security_fields() {
    log::install();
    let setup = GuardedBridge::start("", "").await;
    let source = Guid::from_random([0xBE; 16]);
    let unsigned = |change: &dyn Fn(&mut SecurityHeader)| {
        let mut message = from_source(b"unsigned");
        message.user.source_queue_manager = source;
        change(message.security.as_mut().unwrap());
        message
    };
    let certificate =
        |der: Bytes| unsigned(&move |security| security.sender_certificate = SecurityItem::new(der.clone()));
    let sender = |sid: Vec<u8>| unsigned(&move |security| security.sender_id = SecurityItem::new(sid.clone().into()));
    let messages = [
        certificate(file("keys/user-a-1024-internal.der")),
        certificate(Bytes::from_static(b"no certificate")),
        certificate(long_certificate()),
        sender(sid(255, 255)),
        sender(sid(5, 4)),
    ];
    let count = messages.len();
    let messages: Vec<_> = (1..).zip(messages).map(|(ordinal, message)| numbered(message, ordinal)).collect();
    setup.send(&messages).await;
    let arrived = setup.wait_for(count).await;
    let senders: Vec<_> = arrived.iter().map(|message| message.headers.get("msmq-sender-id").cloned()).collect();
    let claimed = Some(Value::Text(SID_A.to_owned()));
    assert_eq!(senders, [claimed.clone(), claimed.clone(), claimed, None, None], "what makes no sense claims nothing");
    for message in &arrived {
        assert_eq!(message.headers.get("msmq-authenticated"), Some(&Value::Bool(false)));
        assert_eq!(message.headers.get("msmq-certificate-verified"), None);
    }
    assert_eq!(log::lines(&source.to_string()), [""; 0]);
}

/// A wrong size field makes the packet unparsable. The session closes, and one log line names the field.
#[tokio::test(flavor = "multi_thread")]
async fn wrong_sizes_close_only_their_own_session() {
    log::install();
    let setup = GuardedBridge::start("", "").await;
    let good = from_source(b"good").to_packet().unwrap();
    let sid = SID_A.parse::<Sid>().unwrap();
    let at = good.windows(sid.as_wire().len()).position(|bytes| bytes == &sid.as_wire()[..]).unwrap();
    // The fixed header holds the sizes of the sender ID, key, signature, certificate (4 bytes) and provider.
    let header = at - SecurityHeader::FIXED_SIZE;
    let lies = [
        ("SenderIdSize", header + 2, &[0xF0, 0xFF][..]),
        ("EncryptionKeySize", header + 4, &[0xF0, 0xFF]),
        ("SignatureSize", header + 6, &[0xF0, 0xFF]),
        ("SenderCertSize", header + 8, &[0xF0, 0xFF, 0, 0]),
        ("SenderCertSize", header + 8, &[0, 0, 1, 0]),
        ("SenderCertSize", header + 8, &[0xFF; 4]),
    ];
    for (field, at, size) in lies {
        let before = log::lines("session_closed").len();
        let mut lying = BytesMut::from(&good[..]);
        lying[at..at + size.len()].copy_from_slice(size);
        assert!(setup.try_send_packets(vec![lying.freeze()]).await.is_err(), "{field}");
        let lines = eventually(field, || {
            let lines: Vec<_> = log::lines("session_closed").into_iter().skip(before).collect();
            let ours: Vec<_> =
                lines.into_iter().filter(|line| line.contains(&format!("SecurityHeader.{field}"))).collect();
            (!ours.is_empty()).then_some(ours)
        })
        .await;
        assert_eq!(lines.len(), 1, "{lines:?}");
        assert!(lines[0].contains(" WARN "), "{lines:?}");
        assert_eq!(setup.waiting(), 0, "{field}");
    }
    setup.try_send_packets(vec![good]).await.unwrap();
    assert_eq!(setup.wait_for(1).await.len(), 1);
}
