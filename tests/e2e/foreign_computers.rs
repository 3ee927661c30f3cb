//! One bridge stands in for several foreign computers, each with its own name, GUID, queues and key.

use std::process::Command;

use lapin::BasicProperties;
use mqbridge::internals::security::PrivateKey;
use msmq::wire::{EstablishConnection, Guid, QueueField, UserMessage};
use serde_json::Value;
use testkit::SharedBroker;

use crate::harness::broker::{Publisher, unique};
use crate::harness::process::{BridgeProcess, NO_BROKER, RETURNING, mqbridge, return_route, status, until};
use crate::harness::sender::{RawConnection, deliver, message_to, runtime, source};
use crate::harness::setup::{Builder, Setup};
use crate::message_format::python;

const WAREHOUSE: &str = "11111111-aaaa-4aaa-8aaa-111111111111";
const BILLING: &str = "22222222-bbbb-4bbb-8bbb-222222222222";
const ORDERS: &str = "33333333-cccc-4ccc-8ccc-333333333333";
const PRIVATE_KEYS: [(&str, &str); 2] = [
    ("warehouse", "tests/fixtures/vectors/keys/partner-2048.pem"),
    ("billing", "tests/fixtures/vectors/keys/qm-local-2048.pem"),
];
const COMPUTERS: &str = "[foreign_computers.warehouse]\npublic_key_file = \"warehouse.pub\"\n\
                         [foreign_computers.billing]\npublic_key_file = \"billing.pub\"\n";

fn transparent(queue: &str, target: &str, from: &str) -> String {
    format!(
        "[from]\nqueue = '{queue}'\n{from}\n[to]\nconnector = \"rabbit\"\nexchange = \"\"\nrouting_key = \"{target}\"\n\
         [security]\nmode = \"transparent\"\n"
    )
}

/// Writes the directory for the bridge and its senders, with public keys only. Both computers have a private queue
/// number 1.
fn write_directory(setup: &Setup, address: &str) {
    let mut text = format!(
        "[[queue]]\npath = 'warehouse\\orders'\nguid = \"{ORDERS}\"\n\
         [[queue]]\npath = 'warehouse\\private$\\orders'\nprivate_id = 1\n\
         [[queue]]\npath = 'billing\\private$\\orders'\nprivate_id = 1\n"
    );
    for ((name, private), guid) in PRIVATE_KEYS.into_iter().zip([WAREHOUSE, BILLING]) {
        let key = PrivateKey::from_pem(&std::fs::read_to_string(private).unwrap()).unwrap();
        std::fs::write(setup.path().join(format!("{name}.pub")), key.public().to_pem().unwrap()).unwrap();
        let machine =
            format!("name = \"{name}\"\nguid = \"{guid}\"\naddresses = [\"{address}\"]\nkey_files = [\"{name}.pub\"]");
        text = format!("{text}[[machine]]\n{machine}\n");
    }
    std::fs::write(setup.path().join("directory.toml"), text).unwrap();
}

/// Decrypts the next message with a Python consumer. Returns `None` if decryption fails.
fn consume(uri: &str, queue: &str, private_key: &str) -> Option<String> {
    let output =
        Command::new(python()).args(["tests/e2e/open_with_python.py", uri, queue, private_key, "1"]).output().unwrap();
    output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
}

fn run(setup: &Setup, arguments: &[&str]) -> String {
    let output = mqbridge(arguments).arg("--config").arg(setup.config()).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{text}");
    text
}

fn depth(setup: &Setup, queue: &str) -> u64 {
    let report = status(setup);
    let found = report["queues"].as_array().unwrap().iter().find(|it| it["name"] == queue);
    found.map_or(0, |queue| queue["messages"].as_u64().unwrap())
}

/// The sender is a queue manager that finds address, GUID and key in its directory.
#[test]
fn two_consumers_each_decrypt_their_own_messages_and_the_bridge_has_neither_key() {
    let uri = SharedBroker::uri().unwrap();
    let [to_warehouse, to_billing, warehouse, billing] =
        ["to-warehouse", "to-billing", "warehouse", "billing"].map(unique);
    let routes = [
        ("warehouse", &*transparent(r"warehouse\orders", &warehouse, "privacy = \"required\"\ntransactional = true")),
        (
            "billing",
            &*transparent(r"billing\private$\orders", &billing, "privacy = \"required\"\ntransactional = true"),
        ),
    ];
    let setup = Setup::with_broker(&uri, &format!("{RETURNING}\n{COMPUTERS}"), &routes);
    write_directory(&setup, "127.0.0.1");
    let bridge = setup.spawn();

    // Both routes are transactional, so the sender accepts an acknowledgment only from the computer that it addressed.
    let encrypt = "[security]\nencrypt = \"aes256\"";
    let transactional = format!("delivery = \"transactional\"\n{encrypt}");
    let routes = [
        ("warehouse", &*return_route(&to_warehouse, &format!("PUBLIC={ORDERS}"), "", &transactional)),
        ("billing", &*return_route(&to_billing, &format!(r"PRIVATE={BILLING}\1"), "", &transactional)),
    ];
    let windows = Builder::with_broker(&uri).name("win01").settings(RETURNING).routes(&routes).build();
    write_directory(&windows, &bridge.address.to_string());
    runtime().block_on(async {
        let publisher = Publisher::connect(&uri).await;
        for queue in [&to_warehouse, &to_billing, &warehouse, &billing] {
            publisher.declare(queue, None).await;
        }
        for _ in 0..2 {
            publisher.publish(&to_warehouse, BasicProperties::default(), b"for the warehouse").await;
            publisher.publish(&to_billing, BasicProperties::default(), b"for billing").await;
        }
    });
    let sender = windows.spawn();

    let [(_, warehouse_key), (_, billing_key)] = PRIVATE_KEYS;
    assert_eq!(consume(&uri, &warehouse, warehouse_key).as_deref(), Some("for the warehouse\n"));
    assert_eq!(consume(&uri, &billing, billing_key).as_deref(), Some("for billing\n"));
    until("the sender has its acknowledgments, the order acknowledgments too", || {
        let outgoing = status(&windows)["outgoing"].as_array().unwrap().clone();
        outgoing.len() == 2 && outgoing.iter().all(|queue| queue["sent_messages"] == 2 && queue["queue_messages"] == 0)
    });
    until("and the final acknowledgments", || {
        let report = status(&windows);
        report["queues"].as_array().unwrap().iter().all(|queue| queue["messages"] == 0)
    });
    assert_eq!(consume(&uri, &warehouse, billing_key), None);
    assert_eq!(consume(&uri, &billing, warehouse_key), None);

    let cache = &status(&setup)["key_cache"];
    assert_eq!(cache["rsa_operations"], 0);
    for (_, private) in PRIVATE_KEYS {
        let key = PrivateKey::from_pem(&std::fs::read_to_string(private).unwrap()).unwrap();
        assert!(!cache["private_keys"].to_string().contains(&key.public().fingerprint().unwrap()));
    }
    assert!(sender.stop().success() && bridge.stop().success());
}

/// The bridge and both computers each have `private$\orders`. The broker is down, so messages stay in their queues.
fn three_queues_of_one_name() -> (Setup, BridgeProcess) {
    let [own, warehouse, billing] =
        [r"private$\orders", r"Warehouse\private$\orders", r"DIRECT=OS:billing.corp.example\private$\orders"]
            .map(|queue| transparent(queue, "x", ""));
    let public = transparent(r"warehouse\orders", "x", "");
    let routes = [("own", &*own), ("warehouse", &*warehouse), ("billing", &*billing), ("public", &*public)];
    let setup = Setup::with_broker(NO_BROKER, &format!("{RETURNING}\n{COMPUTERS}"), &routes);
    write_directory(&setup, "127.0.0.1");
    let bridge = setup.spawn();
    (setup, bridge)
}

fn addressed(machine: &str, destination: QueueField, ordinal: u32) -> UserMessage {
    let mut message = message_to("OS:x\\x", ordinal);
    message.user.queue_manager_address = machine.parse().unwrap();
    message.user.destination = destination;
    message
}

/// MS-MQQB 3.1.5.3: the initiator closes the session if the response has a different GUID or refuses the connection.
#[test]
fn the_handshake_is_answered_as_the_addressed_computer() {
    let (_site, bridge) = three_queues_of_one_name();
    for (server, is_accepted) in [(WAREHOUSE, true), (BILLING, true), (ORDERS, false)] {
        let server: Guid = server.parse().unwrap();
        let (mut raw, mut request) = (RawConnection::connect(bridge.address), bytes::BytesMut::new());
        EstablishConnection::request(source(), server, 1, false).encode(&mut request);
        raw.write(&request);
        // BaseHeader, InternalHeader with its flag CS, ClientGuid, ServerGuid.
        let answer = raw.read(572);
        assert_eq!(
            (answer[18] & 0x10 == 0, answer[36..52] == server.to_wire()),
            (is_accepted, is_accepted),
            "{server}"
        );
    }
}

#[test]
fn every_name_reaches_the_queue_of_its_own_computer() {
    let (setup, bridge) = three_queues_of_one_name();
    let public = QueueField::Public(ORDERS.parse().unwrap());
    deliver(
        bridge.address,
        &[
            // The copies of a message sent to a list of queues share one ID.
            message_to(r"OS:bridge01\private$\orders", 1),
            message_to(r"OS:WAREHOUSE\private$\orders", 1),
            message_to(r"OS:billing.corp.example\private$\orders", 1),
            addressed(WAREHOUSE, QueueField::PrivateOnDestination(1), 2),
            addressed(BILLING, QueueField::PrivateOnDestination(1), 3),
            addressed(BILLING, QueueField::PrivateOnDestination(1), 4),
            addressed(WAREHOUSE, public.clone(), 5),
            addressed(BILLING, public, 6),
            message_to(r"OS:billing\orders", 7),
        ],
    );
    let queues = [r"private$\orders", r"warehouse\private$\orders", r"billing\private$\orders", r"warehouse\orders"];
    assert_eq!(queues.map(|queue| depth(&setup, queue)), [1, 2, 3, 1]);
    let refused = bridge.wait_for_events("message_refused", 2);
    assert!(refused.iter().all(|line| line["outcome"] == "unknown-queue"), "{refused:?}");
    assert!(
        refused[1]["reason"].as_str().unwrap().ends_with(r"did the sender mean billing\private$\orders?"),
        "{refused:?}"
    );

    let explained: Value =
        serde_json::from_str(&run(&setup, &["route", "explain", &format!(r"PRIVATE={BILLING}\1"), "--json"])).unwrap();
    let explained = explained.to_string();
    assert!(
        explained.contains(r#""verdict":"taken""#) && explained.contains(r#""becomes":"published""#),
        "{explained}"
    );
    assert!(explained.contains("foreign computer billing"), "{explained}");
    assert!(!run(&setup, &["check"]).contains("warning"));
}

#[test]
fn messages_of_a_foreign_computer_can_be_moved_and_outlast_its_removal() {
    let (setup, bridge) = three_queues_of_one_name();
    let (queue, aside) = (r"billing\private$\orders", r"billing\private$\orders;failed");
    deliver(bridge.address, &[message_to(r"OS:billing.corp.example\private$\orders", 1)]);
    run(&setup, &["queue", "move", queue, aside]);
    assert_eq!((depth(&setup, queue), depth(&setup, aside)), (0, 1));
    run(&setup, &["queue", "move", aside, r"DIRECT=OS:billing\private$\orders"]);

    let main = std::fs::read_to_string(setup.config()).unwrap();
    let route = setup.path().join("routes/billing.toml");
    let text = std::fs::read_to_string(&route).unwrap();
    std::fs::write(setup.config(), main.replace("[foreign_computers.billing]\npublic_key_file = \"billing.pub\"", ""))
        .unwrap();
    std::fs::remove_file(&route).unwrap();
    assert!(bridge.stop().success());
    let bridge = setup.spawn();
    assert!(run(&setup, &["queue", "peek", queue]).contains("message 1"));
    deliver(bridge.address, &[message_to(r"OS:billing\private$\orders", 2)]);
    assert_eq!(bridge.wait_for_event("message_refused")["outcome"], "other-host");
    // An operator would do this after renaming a computer.
    run(&setup, &["queue", "move", queue, r"warehouse\orders"]);
    assert_eq!((depth(&setup, queue), depth(&setup, r"warehouse\orders")), (0, 1));

    std::fs::write(setup.config(), main).unwrap();
    std::fs::write(&route, text).unwrap();
    run(&setup, &["reload"]);
    deliver(bridge.address, &[addressed(BILLING, QueueField::PrivateOnDestination(1), 3)]);
    assert_eq!(depth(&setup, queue), 1);
}
