//! The domain's queue objects apply to the bridge's queues. While they cannot be read, messages are neither accepted
//! nor refused.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use connector_api::Value;
use mqbridge::internals::directory::published::write_sign_certificates;
use mqbridge::internals::security::{Certificate, HashAlgorithm, PrivateKey, SignatureForm, SignatureVersion, Signer};
use msmq::wire::{Guid, Sid, UserMessage};

use super::bridge::{LdapBridge, message, message_to, route};
use super::fake_domain::{ALICE_DN, alice, but, domain, orders, queue_that_takes, senders, user};
use super::server::{FakeServer, LdapRequest, ScriptedResponse};
use crate::harness::domain_objects::descriptor;

fn public(guid: Guid, number: u32) -> UserMessage {
    message_to(&format!("PUBLIC={guid}"), number, &alice())
}

/// Resends until the message is accepted or refused, because the bridge queries the domain in the background.
async fn send_in_the_end(setup: &LdapBridge, message: &UserMessage) {
    let deadline = std::time::Instant::now() + Duration::from_secs(60);
    while setup.send_messages(std::slice::from_ref(message)).await.is_err() {
        assert!(std::time::Instant::now() < deadline, "still held");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Returns a script for the healthy domain without the queue object.
fn without_object() -> impl Fn(&LdapRequest) -> ScriptedResponse + Send + Sync {
    but(|search| search.is_about("mSMQQueue").then(|| ScriptedResponse::Entries(Vec::new())))
}

fn refused(setup: &LdapBridge) -> u64 {
    setup.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).routes[0].rejected_messages
}

fn names(setup: &LdapBridge) -> String {
    setup.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).routes[0].format_names.join(" ")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_waits_for_and_adopts_its_guid_from_the_domain() {
    let server = FakeServer::new(domain);
    server.set_down(true);
    let setup = LdapBridge::start(&server).await;
    let (ours, stranger) = (public(orders(), 1), public(Guid::derived(Guid::NULL, "nobody's"), 2));
    for message in [&ours, &stranger] {
        assert!(setup.send_messages(std::slice::from_ref(message)).await.is_err(), "it was decided");
    }
    server.set_down(false);
    setup.forget().await;
    send_in_the_end(&setup, &ours).await;
    assert_eq!(setup.taken().await, 1);
    let public = format!("PUBLIC={:X}", orders());
    assert!(names(&setup).contains(&public), "{}", names(&setup));
    // The queue's previous GUID is still accepted.
    let before = Guid::derived(super::fake_domain::win01(), "orders");
    setup.send_messages(&[message_to(&format!("PUBLIC={before}"), 3, &alice()), stranger]).await.unwrap();
    assert_eq!(setup.taken().await, 2);

    // The GUID is persisted, so it survives a restart while the domain is down. Only authorization would need the
    // domain.
    server.set_down(true);
    let setup = setup.restart(&server, "in_directory = false").await;
    assert!(names(&setup).contains(&public), "{}", names(&setup));
    setup.send_messages(&[self::public(orders(), 4)]).await.unwrap();
    assert_eq!(setup.taken().await, 3);
    // A GUID in the route takes precedence.
    let own = Guid::derived(Guid::NULL, "the route's");
    let setup = setup.restart(&server, &format!("in_directory = false\nguid = \"{own}\"")).await;
    assert!(names(&setup).contains(&format!("PUBLIC={own:X}")), "{}", names(&setup));
    setup.bridge.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_deleted_from_the_domain_admits_no_sender() {
    let server = FakeServer::new(domain);
    let setup = LdapBridge::start(&server).await;
    setup.send(1, &alice()).await.unwrap();
    assert_eq!(setup.taken().await, 1);
    server.say(without_object());
    let setup = setup.restart(&server, "").await;
    let stranger: Sid = "S-1-5-21-1-2-3-9999".parse().unwrap();
    assert!(setup.send(2, &stranger).await.is_err(), "it was decided");
    assert_eq!(setup.taken().await, 1);
    // The operator confirms the deletion with `in_directory = false`.
    let setup = setup.restart(&server, "in_directory = false").await;
    setup.send(2, &stranger).await.unwrap();
    assert_eq!(setup.taken().await, 2);
    // The object is restored, and its access list applies again.
    server.say(domain);
    let setup = setup.restart(&server, "").await;
    setup.send(3, &stranger).await.unwrap();
    setup.send(4, &alice()).await.unwrap();
    assert_eq!((setup.taken().await, refused(&setup)), (3, 1));
    setup.bridge.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_that_was_never_in_the_domain_uses_the_route_access_rules() {
    let server = FakeServer::new(without_object());
    let setup = LdapBridge::start(&server).await;
    setup.send(1, &alice()).await.unwrap();
    assert_eq!(setup.taken().await, 1);
    setup.bridge.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_stricter_of_route_and_object_counts() {
    let server = FakeServer::new(domain);
    let setup = LdapBridge::start(&server).await;
    for (number, (authenticate, privacy, is_taken)) in
        (1..).zip([("TRUE", "1", false), ("FALSE", "2", false), ("FALSE", "0", true), ("FALSE", "1", true)])
    {
        let object = queue_that_takes(&descriptor(&senders()), authenticate, privacy);
        server.say(but(move |search| {
            search.is_about("mSMQQueue").then(|| ScriptedResponse::Entries(vec![object.clone()]))
        }));
        setup.forget().await;
        let before = (setup.taken().await, refused(&setup));
        setup.send_messages(&[message(number, &alice())]).await.unwrap();
        let after = if is_taken { (before.0 + 1, before.1) } else { (before.0, before.1 + 1) };
        assert_eq!((setup.taken().await, refused(&setup)), after, "{authenticate} {privacy}");
    }
    setup.bridge.stop().await.unwrap();
}

/// Alice registers a certificate after the bridge has cached her entry.
#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_counts_as_soon_as_it_is_registered() {
    let registered = Arc::new(Mutex::new(Vec::new()));
    let known = Arc::clone(&registered);
    let server = FakeServer::new(but(move |search| {
        let wire = alice();
        let is_alice = search.filter.windows(wire.as_wire().len()).any(|window| window == &wire.as_wire()[..]);
        (search.wants("mSMQSignCertificates") && is_alice).then(|| {
            let certificates = write_sign_certificates(&known.lock().unwrap());
            ScriptedResponse::Entries(vec![user(ALICE_DN, &alice(), &certificates)])
        })
    }));
    let setup = LdapBridge::start(&server).await;
    setup.send(1, &alice()).await.unwrap();
    let file = format!("{}/tests/fixtures/vectors/keys/user-a-2048.pem", env!("CARGO_MANIFEST_DIR"));
    let key = PrivateKey::from_pem(&std::fs::read_to_string(file).unwrap()).unwrap();
    let certificate = Certificate::internal(&key, "CORP", "alice", 1_700_000_000, 365, &mut rand::rng()).unwrap();
    let signer =
        Signer { key: &key, certificate: &certificate, hash: HashAlgorithm::Sha256, form: SignatureForm::Property };
    let mut signed = message(2, &alice());
    signer.sign(&mut signed, SignatureVersion::V2, &mut rand::rng()).unwrap();
    registered.lock().unwrap().push(certificate.der().clone());
    tokio::time::sleep(Duration::from_millis(1100)).await;
    setup.send_messages(&[signed]).await.unwrap();
    assert_eq!((setup.taken().await, refused(&setup)), (2, 0));
    assert_eq!(setup.system.arrived()[1].headers.get("msmq-authenticated"), Some(&Value::Bool(true)));
    setup.bridge.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn senders_are_matched_by_their_windows_names() {
    let server = FakeServer::new(domain);
    for (number, (name, is_taken)) in (1..).zip([
        (r"corp\ALICE", true),
        (r"CORP\orders-senders", true),
        (r"OTHER\alice", false),
        // Without a domain, the name could be that of a group.
        ("alice", false),
    ]) {
        let routes = [("orders", route(&format!("senders = ['{name}']")))];
        let setup = LdapBridge::with_routes(&server, &routes).await;
        setup.send(number, &alice()).await.unwrap();
        assert_eq!((setup.taken().await, refused(&setup)), (usize::from(is_taken), u64::from(!is_taken)), "{name}");
        setup.bridge.stop().await.unwrap();
    }
}
