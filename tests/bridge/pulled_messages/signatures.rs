//! The bridge's own security checks on pulled messages.

use std::sync::Arc;

use bytes::Bytes;
use connector_api::Message;
use connector_api::memory::PublishResponse;
use mqbridge::internals::bridge::BridgeParts;
use mqbridge::internals::security::{Authenticity, ClearBody, SignatureVersion};
use msmq::wire::Sid;
use test_support::queued_packet::{QueueForm, Security, from_session};
use test_support::wait::until;
use test_support::{root, thread_log};

use super::fixture::{PLAIN, PULL, PULL_FAILED, PullSetup, flag, order, put, reasons, refusals};
use crate::harness::bridge::{self, RunningBridge};
use crate::harness::flaky_directory::{FlakyDirectory, Outage};
use crate::harness::orders_route::{arrived, ordinal, treat};
use crate::harness::pki::{AUTHORITY, Pki};
use crate::harness::vectors::{self, ANY_HASH, any_cipher, keyring};

const SID_A: &str = "S-1-5-21-1552933431-374529340-4150820168-1104";

/// Starts a bridge whose directory has user A with these certificates of the test vectors.
async fn start(setup: &PullSetup, certificates: &[&str]) -> (RunningBridge, FlakyDirectory) {
    let keys = root().join("tests/fixtures/vectors/keys");
    let files: Vec<_> = certificates.iter().map(|name| keys.join(format!("{name}.der"))).collect();
    let file = setup.path().join("users.toml");
    std::fs::write(&file, format!("[[user]]\nsid = '{SID_A}'\nname = 'CORP\\a'\ncertificates = {files:?}\n")).unwrap();
    let directory = FlakyDirectory::open(&file);
    let parts = bridge::parts(setup.path(), &setup.system, bridge::store(setup.path()).await);
    (bridge::start(BridgeParts { directory: Some(Arc::new(directory.clone())), ..parts }).await, directory)
}

const REGISTERED: &[&str] = &["user-a-1024-internal"];

fn signed(ordinal: u32, version: SignatureVersion, is_altered: bool) -> Bytes {
    let mut message = vectors::signed(b"body", version);
    message.user.message_id = ordinal;
    message.properties.app_specific += u32::from(is_altered);
    from_session(&message.to_packet().unwrap(), None)
}

fn genuine(ordinal: u32) -> Bytes {
    signed(ordinal, SignatureVersion::V2, false)
}

fn altered(ordinal: u32) -> Bytes {
    signed(ordinal, SignatureVersion::V2, true)
}

/// Returns the ordinal of each published message, and whether the bridge has authenticated it.
fn verdicts(setup: &PullSetup) -> Vec<(u32, bool)> {
    let verdict = |message: &Message| (ordinal(&message.message_id), flag(message, "msmq-authenticated"));
    setup.system.arrived().iter().map(verdict).collect()
}

#[tokio::test]
async fn the_signed_vectors_verify_in_the_form_of_a_queue() {
    let setup = PullSetup::new("ignore_expiry = true\nmin_hash = 'md5'\nauthenticate = 'required'", "");
    let users = ["user-a-1024-internal", "user-a-2048-external"];
    let (running, _) = start(&setup, &users).await;
    let certificates = users.map(|name| vectors::certificate(name).der().clone());
    let mut expected = Vec::new();
    for vector in vectors::vectors() {
        let (message, expect) = (&vector.message, &vector.expect);
        let is_of_a = message.security.as_ref().is_some_and(|it| certificates.contains(&it.sender_certificate.data));
        let is_over_ciphertext = vector.name.contains("ciphertext");
        if expect["authenticated_as"] != "sender" || !is_of_a || is_over_ciphertext || vector.name.contains("-md") {
            continue;
        }
        let mut body = ClearBody::open(message, &keyring(), &any_cipher(), &mut rand::rng()).unwrap();
        // Where two plaintexts are possible, this selects the one that Windows would have queued.
        Authenticity::of(message, &mut body, &ANY_HASH).unwrap();
        let plaintext = message.is_encrypted().then(|| &body.plaintext()[..]);
        put(&running, PULL, [from_session(&message.to_packet().unwrap(), plaintext)]).await;
        running.wait_for_depth(PULL, 0).await;
        assert_eq!(running.depth(PULL_FAILED), 0, "{}: {:?}", vector.name, reasons(&running, PULL_FAILED));
        expected.push((body.plaintext().clone(), true, message.is_encrypted()));
    }
    let seen = |it: &Message| (it.body.bytes().clone(), flag(it, "msmq-authenticated"), flag(it, "msmq-was-encrypted"));
    assert_eq!(setup.system.arrived().iter().map(seen).collect::<Vec<_>>(), expected);
    assert!(expected.len() > 30 && expected.iter().any(|(.., was_encrypted)| *was_encrypted), "{}", expected.len());
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_failed_proof_only_makes_a_message_unauthenticated() {
    thread_log::install();
    for (from, certificates, expected) in [
        ("", REGISTERED, [(1, true), (2, false), (3, true)]),
        ("min_signature = '2.0'", REGISTERED, [(1, true), (2, false), (3, false)]),
        ("min_hash = 'sha512'", REGISTERED, [(1, false), (2, false), (3, false)]),
        ("", &["user-a-2048-external"], [(1, false), (2, false), (3, false)]),
    ] {
        let setup = PullSetup::new(from, "");
        let (running, _) = start(&setup, certificates).await;
        put(&running, PULL, [genuine(1), altered(2), signed(3, SignatureVersion::V1, false)]).await;
        running.wait_for_depth(PULL, 0).await;
        assert_eq!(verdicts(&setup), expected, "{from}");
        assert!(setup.system.arrived().iter().all(|message| flag(message, "msmq-windows-authenticated")));
        let unproven = expected.iter().filter(|(_, is_proven)| !is_proven).count();
        assert_eq!(thread_log::take_lines("signature_unproven").len(), unproven);
        running.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_failed_proof_is_refused_if_the_route_demands_proof() {
    let pki = Pki::new();
    pki.issue("root", &AUTHORITY, None);
    let trust = format!("trust = ['{}']", pki.path("root").display());
    for (from, expected) in [("authenticate = 'required'", vec![2, 3]), (&trust, vec![2])] {
        let setup = PullSetup::new(from, "");
        let (running, _) = start(&setup, REGISTERED).await;
        put(&running, PULL, [genuine(1), altered(2), order(3).build()]).await;
        running.wait_for_depth(PULL, 0).await;
        assert_eq!((verdicts(&setup)[0], running.ordinals(PULL_FAILED)), ((1, true), expected), "{from}");
        assert!(reasons(&running, PULL_FAILED)[0].contains("does not match its signature"));
        assert!(refusals(&running, "bad-signature", 1).await.contains(&("bad-signature".to_owned(), 1)));
        running.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn the_list_of_senders_also_applies_after_a_failed_proof() {
    let setup = PullSetup::new(&format!("senders = ['{SID_A}']"), "");
    let (running, _) = start(&setup, REGISTERED).await;
    let sid: Sid = "S-1-5-21-1-2-3-500".parse().unwrap();
    let security = Some(Security { sender_sid: sid.as_wire().to_vec(), ..Security::default() });
    let stranger = QueueForm { security, ..order(2) }.signed(&[1; 128], b"not a certificate");
    put(&running, PULL, [altered(1), stranger.build(), order(3).build()]).await;
    running.wait_for_depth(PULL, 0).await;
    assert_eq!((verdicts(&setup), running.ordinals(PULL_FAILED)), (vec![(1, false)], vec![2, 3]));
    assert_eq!(refusals(&running, "access-denied", 2).await, [("access-denied".to_owned(), 2)]);
    // Another route has other rules.
    running.shift(PULL_FAILED, PLAIN, &[]).await.unwrap();
    until("they are forwarded", || arrived(&setup) == [1, 2, 3]).await;
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn messages_wait_in_order_while_the_directory_is_unavailable() {
    let setup = PullSetup::new("", "");
    let (running, directory) = start(&setup, REGISTERED).await;
    directory.set(Outage::Down);
    put(&running, PLAIN, [order(1).build(), genuine(2), order(3).build()]).await;
    let is_outage = |reason: &String| reason.contains("the test says so");
    until("the route waits", || running.report().routes.iter().any(|it| it.reason.iter().any(is_outage))).await;
    running.wait_for_depth(PLAIN, 2).await;
    assert_eq!(arrived(&setup), [1]);
    directory.set(Outage::None);
    running.wait_for_depth(PLAIN, 0).await;
    assert_eq!(verdicts(&setup), [(1, false), (2, true), (3, false)]);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_verified_message_is_replayed_after_its_sender_has_renewed_its_certificate() {
    let setup = PullSetup::new("authenticate = 'required'", "[on_failure]\nunroutable = ';failed'");
    let (running, _) = start(&setup, REGISTERED).await;
    treat(&setup, PublishResponse::Unroutable);
    put(&running, PULL, [genuine(1)]).await;
    running.wait_for_depth(PULL_FAILED, 1).await;
    running.bridge.stop().await.unwrap();

    setup.system.reconnect();
    treat(&setup, PublishResponse::Accept);
    let (running, _) = start(&setup, &["user-a-2048-external"]).await;
    let exported = running.export(PULL_FAILED);
    assert_eq!(running.replay(PULL_FAILED).await.messages, 1);
    running.wait_for_depth(PULL, 0).await;
    assert_eq!(verdicts(&setup), [(1, true)]);
    // The marks in a file prove nothing.
    running.import(PULL, &exported).await.unwrap();
    running.wait_for_depth(PULL_FAILED, 1).await;
    running.bridge.stop().await.unwrap();
}
