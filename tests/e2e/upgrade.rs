//! The bridge resumes from a state directory written by an earlier version.

use std::fs;

use serde_json::Value;
use sha2::{Digest, Sha256};
use test_support::{hex, upgrade_fixtures};
use testkit::SharedBroker;

use crate::harness::broker::{Publisher, ReceivedDelivery, unique};
use crate::harness::process::{mqbridge, route};
use crate::harness::sender::runtime;
use crate::harness::setup::Setup;

/// Returns the ID, body hash and reason of each message in a queue, as recorded by the version that wrote it.
fn manifest(state: &str, queue: &str) -> Vec<(String, String, String)> {
    let messages = upgrade_fixtures::manifest(state).remove(queue).unwrap_or_default();
    let columns = messages.iter().map(|message| message.split('\t').map(str::to_owned).collect::<Vec<_>>());
    columns.map(|columns| (columns[0].clone(), columns[4].clone(), columns[6].clone())).collect()
}

/// Runs a command that must succeed, and returns its output.
fn said(setup: &Setup, command: &[&str]) -> String {
    let config = setup.config();
    let output = mqbridge(command).arg("--config").arg(config).output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn json(setup: &Setup, command: &[&str]) -> Value {
    serde_json::from_str(&said(setup, &[command, &["--json"]].concat())).unwrap()
}

fn described(message: &ReceivedDelivery) -> (String, String) {
    let hash = hex::encode(&Sha256::digest(message.body()));
    (message.id(), hash)
}

fn take(uri: &str, queue: &str, count: usize) -> Vec<ReceivedDelivery> {
    runtime().block_on(async { Publisher::connect(uri).await.take(queue, count).await })
}

/// A setup with a route from each queue that the states have into a queue of the broker, and those queues' names.
fn setup(uri: &str) -> (Setup, [(&'static str, String); 2]) {
    let queues = ["orders", "invoices"].map(|name| (name, unique(name)));
    runtime().block_on(async {
        let publisher = Publisher::connect(uri).await;
        for (_, queue) in &queues {
            publisher.declare(queue, None).await;
        }
    });
    let routes = queues.each_ref().map(|(name, queue)| (*name, route(name, "", queue, "transactional = \"both\"", "")));
    (Setup::with_broker(uri, "", &routes.each_ref().map(|(name, route)| (*name, route.as_str()))), queues)
}

#[test]
fn messages_stored_by_an_earlier_version_are_forwarded_without_loss() {
    let uri = SharedBroker::uri().unwrap();
    for (state, was_stopped) in upgrade_fixtures::STATES {
        let (setup, queues) = setup(&uri);
        upgrade_fixtures::unpack(state, setup.path());
        let identity = fs::read_to_string(setup.path().join("state/identity")).unwrap();
        let bridge = setup.spawn();
        for (name, queue) in &queues {
            let expected = manifest(state, &format!(r"private$\{name}"));
            let arrived = take(&uri, queue, expected.len());
            let expected: Vec<_> = expected.into_iter().map(|(id, hash, _)| (id, hash)).collect();
            assert_eq!(arrived.iter().map(described).collect::<Vec<_>>(), expected, "{state}: {name}, in order");
            assert!(arrived.iter().all(|message| message.redelivered() != was_stopped), "{state}");
        }
        let dead = json(&setup, &["queue", "peek", "system$;deadletter", "--limit", "100"]);
        let listed: Vec<_> = dead.as_array().unwrap().iter().map(|row| (&row["message_id"], &row["reason"])).collect();
        let expected = manifest(state, "system$;deadletter");
        let expected: Vec<_> =
            expected.into_iter().map(|(id, _, reason)| (Value::from(id), Value::from(reason))).collect();
        assert_eq!(listed, expected.iter().map(|(id, reason)| (id, reason)).collect::<Vec<_>>(), "{state}");
        assert!(dead.as_array().unwrap().iter().all(|row| row["origin"] == r"private$\orders"), "{state}");
        let outgoing = r"outgoing:DIRECT=OS:win01\private$\replies";
        let waiting = manifest(state, outgoing).len();
        let list = json(&setup, &["queue", "list"]);
        let kept = list.as_array().unwrap().iter().find(|row| row["name"] == outgoing);
        assert_eq!(kept.map_or(0, |row| row["messages"].as_u64().unwrap()), waiting as u64, "{state}");
        let id = json(&setup, &["id"]);
        assert!(identity.contains(id["guid"].as_str().unwrap()), "{state}: it is who it was");
        assert!(bridge.stop().success());

        let bridge = setup.spawn();
        bridge.wait_for_count(2, |line| line["event"] == "route_forwarding");
        assert!(bridge.stop().success());
        for (_, queue) in &queues {
            let depth = runtime().block_on(async { Publisher::connect(&uri).await.depth(queue).await });
            assert_eq!(depth, 0, "{state}: nothing twice");
        }
    }
}

#[test]
fn an_export_in_the_oldest_format_is_imported_and_forwarded() {
    let uri = SharedBroker::uri().unwrap();
    let (setup, queues) = setup(&uri);
    let bridge = setup.spawn();
    let export = upgrade_fixtures::file("deadletter.export");
    said(&setup, &["queue", "import", "system$;deadletter", export.to_str().unwrap()]);
    let expected = manifest("format-1", "system$;deadletter");
    let dead = json(&setup, &["queue", "peek", "system$;deadletter", "--limit", "100"]);
    let reasons: Vec<_> = dead.as_array().unwrap().iter().map(|row| row["reason"].as_str().unwrap()).collect();
    assert_eq!(reasons, expected.iter().map(|(_, _, reason)| reason.as_str()).collect::<Vec<_>>());
    said(&setup, &["queue", "move", "system$;deadletter", r"private$\orders"]);
    let arrived = take(&uri, &queues[0].1, expected.len());
    let expected: Vec<_> = expected.into_iter().map(|(id, hash, _)| (id, hash)).collect();
    assert_eq!(arrived.iter().map(described).collect::<Vec<_>>(), expected);
    assert!(bridge.stop().success());
}

#[test]
fn state_from_a_later_version_is_left_untouched() {
    let uri = SharedBroker::uri().unwrap();
    let (setup, _) = setup(&uri);
    assert!(setup.spawn().stop().success());
    let path = setup.path().join("state/store.redb");
    let version = |version: u64| {
        let database = redb::Database::open(&path).unwrap();
        let transaction = database.begin_write().unwrap();
        let table = redb::TableDefinition::<&str, u64>::new("meta");
        let before = transaction.open_table(table).unwrap().insert("version", version).unwrap().unwrap().value();
        transaction.commit().unwrap();
        before
    };
    assert_eq!(version(6), 5);
    let output = mqbridge(&["run", "--config"]).arg(setup.config()).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        said.contains("written by a later version of mqbridge, in format 6; this version reads format 5"),
        "{said}"
    );
    assert_eq!(version(5), 6);
    assert!(setup.spawn().stop().success());
}
