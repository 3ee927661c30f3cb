//! A replay checks only what has failed, or what the route has come to demand since the message arrived.

use std::sync::Arc;

use connector_api::Value;
use mqbridge::internals::bridge::{BridgeParts, Record};
use mqbridge::internals::security::SignatureVersion;
use msmq::wire::UserMessage;

use crate::harness::bridge;
use crate::harness::flaky_directory::{FlakyDirectory, Outage};
use crate::harness::orders_route::{message, orders, route, send};
use crate::harness::setup::{RunningBridge, Setup};
use crate::harness::vectors::{self, certificate};

const ORDERS: &str = r"private$\orders";
const FAILED: &str = r"private$\orders;failed";
const REQUIRED: &str = "authenticate = 'required'";
const CLERKS: &str = "senders = ['clerks']";
const BOTH: &str = "authenticate = 'required'\nsenders = ['clerks']";

/// The sender's entry in the directory.
const AS_BEFORE: &str = "groups = ['clerks']\ncertificates = ['old.der']";
const RENEWED: &str = "groups = ['clerks']\ncertificates = ['new.der']";
const IN_NO_GROUP: &str = "certificates = ['new.der']";

/// Starts the bridge with these keys in the route `orders`. The route `other` admits only clerks.
async fn start(setup: &Setup, from: &str, entry: &str) -> (RunningBridge, FlakyDirectory) {
    setup.write("routes/orders.toml", orders(&format!("ignore_expiry = true\n{from}"), "").1);
    let user = "[[user]]\nsid = 'S-1-5-21-1552933431-374529340-4150820168-1104'\nname = 'alice'";
    setup.write("users.toml", format!("{user}\n{entry}"));
    let directory = FlakyDirectory::open(&setup.path().join("users.toml"));
    let parts = BridgeParts { directory: Some(Arc::new(directory.clone())), ..setup.parts().await };
    (bridge::start(parts).await, directory)
}

/// Returns a site where a signed message has been admitted, and has then failed.
async fn with_failed_message(from: &str) -> Setup {
    let setup = Setup::new("[directory]\nkind = 'file'", &[route("other", CLERKS, "")]);
    setup.write("old.der", certificate("user-a-1024-internal").der());
    setup.write("new.der", certificate("user-a-2048-internal").der());
    setup.system.disconnect("the broker is down");
    let (running, _) = start(&setup, from, AS_BEFORE).await;
    let mut signed = UserMessage { security: vectors::message(b"").security, ..message(1) };
    vectors::sign(&mut signed, SignatureVersion::V1);
    send(&running, [signed]).await;
    assert_eq!(running.shift(ORDERS, FAILED, &[]).await.unwrap().messages, 1);
    running.bridge.stop().await.unwrap();
    setup
}

#[tokio::test]
async fn a_change_in_the_directory_counts_only_for_a_demand_that_is_new() {
    for (before, after, entry, refusal) in [
        (BOTH, BOTH, RENEWED, None),
        (BOTH, BOTH, IN_NO_GROUP, None),
        ("", REQUIRED, IN_NO_GROUP, None),
        (CLERKS, BOTH, IN_NO_GROUP, None),
        (REQUIRED, BOTH, RENEWED, None),
        (REQUIRED, BOTH, IN_NO_GROUP, Some("access list")),
        (CLERKS, "senders = ['managers']", AS_BEFORE, Some("access list")),
        (BOTH, &format!("{BOTH}\nmin_signature = '2.0'"), AS_BEFORE, Some("2.0")),
    ] {
        let setup = with_failed_message(before).await;
        let (running, _) = start(&setup, after, entry).await;
        let replayed = running.replay(FAILED).await;
        let case = format!("{before:?}, then {after:?} with {entry:?}: {replayed:?}");
        if let Some(refusal) = refusal {
            assert!(replayed.messages == 0 && replayed.skipped.keys().any(|why| why.contains(refusal)), "{case}");
        } else {
            assert_eq!(replayed.messages, 1, "{case}");
            setup.system.reconnect();
            let published = bridge::arrived(&setup.system, 1).await.remove(0);
            assert_eq!(published.headers.get("msmq-authenticated"), Some(&Value::Bool(true)), "{case}");
        }
        running.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_replay_of_an_admitted_message_needs_no_directory() {
    let setup = with_failed_message(BOTH).await;
    let (running, directory) = start(&setup, BOTH, AS_BEFORE).await;
    directory.set(Outage::Down);
    assert_eq!(running.replay(FAILED).await.messages, 1);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn the_list_of_one_route_does_not_count_for_another() {
    let setup = with_failed_message(CLERKS).await;
    let (running, _) = start(&setup, CLERKS, IN_NO_GROUP).await;
    assert_eq!(running.shift(FAILED, r"private$\other", &[]).await.unwrap().unfit, 1);
    assert_eq!(running.shift(FAILED, r"private$\other;failed", &[]).await.unwrap().messages, 1);
    assert_eq!(running.replay(r"private$\other;failed").await.messages, 0);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn the_marks_of_an_imported_message_prove_nothing() {
    let setup = with_failed_message(BOTH).await;
    let (running, _) = start(&setup, BOTH, RENEWED).await;
    let records: Vec<Record> = running.export(FAILED);
    running.purge(FAILED).await.unwrap();
    assert_eq!(running.import(ORDERS, &records).await.unwrap().unfit, 1);
    assert_eq!(running.import(FAILED, &records).await.unwrap().messages, 1);
    running.bridge.stop().await.unwrap();
    let (running, _) = start(&setup, BOTH, RENEWED).await;
    let replayed = running.replay(FAILED).await;
    assert!(replayed.skipped.keys().any(|why| why.contains("not registered")), "{replayed:?}");
    running.bridge.stop().await.unwrap();
}
