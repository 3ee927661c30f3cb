//! The bridge must not act as a padding oracle for a sender of altered copies of an encrypted body.

use std::time::{Duration, Instant};

use bytes::Bytes;
use mqbridge::internals::security::{BodyEncryptionKey, Cipher, SignatureForm, SignatureVersion};
use msmq::wire::{Guid, SecurityItem, UserMessage};

use super::fixture::GuardedBridge;
use super::{log, numbered, sealed, sealing_key, without_sender};
use crate::harness::vectors::{certificate, key, message, sign, sign_with};

/// Returns an encrypted message that decrypts successfully only if `opens` is set.
fn probe(source: Guid, sealing: &BodyEncryptionKey, opens: bool, sign: impl FnOnce(&mut UserMessage)) -> UserMessage {
    let mut message = message(b"two blocks with padding");
    message.user.source_queue_manager = source;
    sign(&mut message);
    let mut message = sealed(message, sealing);
    if !opens {
        let mut body = message.properties.body.to_vec();
        body[15] ^= 0x80;
        message.properties.set_body(Bytes::from(body), 8);
    }
    message
}

fn sign_as_somebody_else(message: &mut UserMessage) {
    let (key, certificate) = (key("partner-2048"), certificate("partner-2048-external"));
    sign_with(message, &key, &certificate, SignatureForm::Wire);
}

/// If authentication is required, bodies from unauthorized signers are not decrypted, so neither the reply nor its
/// timing depends on them.
#[tokio::test(flavor = "multi_thread")]
async fn no_body_is_decrypted_for_an_unauthorized_signer() {
    log::install();
    let setup = GuardedBridge::start("", "authenticate = \"required\"").await;
    let source = Guid::from_random([0xC1; 16]);
    let sealing = sealing_key("qm-local-2048", Cipher::Aes256);
    // Put the symmetric key in the cache.
    setup.send(&[numbered(probe(source, &sealing, true, |message| sign(message, SignatureVersion::V2)), 1)]).await;
    assert_eq!(setup.wait_for(1).await.len(), 1);
    let before = setup.opened();
    let nonsense = |message: &mut UserMessage| {
        sign(message, SignatureVersion::V2);
        message.security.as_mut().unwrap().signature = SecurityItem::new(Bytes::from_static(&[0x11; 128]));
    };
    let nameless = |message: &mut UserMessage| {
        *message = without_sender(message.clone());
        message.security =
            Some(msmq::wire::SecurityHeader { flags: msmq::wire::SecurityHeader::DATA_PRESENT, ..Default::default() });
        sign_as_somebody_else(message);
    };
    let mut ordinal = 1;
    for opens in [true, false] {
        for (message, outcome) in [
            (probe(source, &sealing, opens, |_| {}), "unproven"),
            (probe(source, &sealing, opens, sign_as_somebody_else), "wrong-owner"),
            (probe(source, &sealing, opens, nameless), "unproven"),
            (probe(source, &sealing, opens, nonsense), "bad-signature"),
        ] {
            ordinal += 1;
            setup.send(&[numbered(message, ordinal)]).await;
            let lines = log::lines(&format!("message_id={source}\\{ordinal} "));
            let [line] = &lines[..] else { panic!("{lines:?}") };
            assert!(line.contains(&format!("outcome=\"{outcome}\"")), "{opens} {outcome}: {line}");
        }
    }
    assert_eq!(setup.opened(), before, "no key was looked for");
}

/// If any sender's bodies are decrypted, repeated failures are throttled. Valid bodies are delayed too, so timing does
/// not reveal which is which.
#[tokio::test(flavor = "multi_thread")]
async fn repeated_decryption_failures_also_throttle_valid_bodies() {
    log::install();
    let setup = GuardedBridge::start("", "").await;
    let source = Guid::from_random([0xC2; 16]);
    let sealing = sealing_key("qm-local-2048", Cipher::Aes256);
    let probes = |opens: bool, ordinals: std::ops::Range<u32>| -> Vec<_> {
        ordinals.map(|n| numbered(probe(source, &sealing, opens, |_| {}), n)).collect()
    };
    setup.send(&probes(true, 1..51)).await;
    assert!(log::lines("bodies_slowed").is_empty());
    let began = Instant::now();
    // A body that decrypts but fails the signature check also counts as a failure, because the sender learns that it
    // decrypts.
    let not_signed = (109..117).map(|n| {
        let sign = |message: &mut UserMessage| {
            sign(message, SignatureVersion::V2);
            message.properties.app_specific += 1;
        };
        numbered(probe(source, &sealing, true, sign), n)
    });
    let failing: Vec<_> = probes(false, 101..109).into_iter().chain(not_signed).collect();
    setup.send(&failing).await;
    // One more failure is allowed every five seconds, so a stalled machine may have some left.
    for ordinal in 200..300 {
        if !log::lines("bodies_slowed").is_empty() {
            break;
        }
        assert!(began.elapsed() >= Duration::from_secs(5), "16 have failed");
        setup.send(&probes(false, ordinal..ordinal + 1)).await;
    }
    // The valid message waits for two intervals, long enough for the plain one to overtake it.
    let sealed = [probes(false, 119..120), probes(true, 117..118)].concat();
    let plain = [numbered(without_sender(message(b"plain")), 118)];
    tokio::join!(setup.send(&sealed), setup.send(&plain));
    assert!(began.elapsed() >= Duration::from_secs(9), "{:?}", began.elapsed());
    let arrived = setup.wait_for(52).await;
    assert_eq!(arrived.len(), 52, "nothing is refused for it");
    let last: Vec<_> = arrived[50..].iter().map(|message| message.message_id.rsplit_once('\\').unwrap().1).collect();
    assert_eq!(last, ["118", "117"]);
    assert_eq!(log::lines("bodies_slowed").len(), 1);
}
