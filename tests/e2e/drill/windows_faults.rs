//! Faults of Windows machines, and messages that a route refuses.

use std::net::SocketAddr;
use std::path::Path;

use lapin::BasicProperties;
use lapin::types::{AMQPValue, FieldTable};
use msmq::net::{Clock, dial};
use msmq::session::{SendToken, SessionSettings};
use msmq::wire::Guid;
use serde_json::Value;
use test_support::machine::FakeQueueManager;
use test_support::relay::relay;
use testkit::{ScapyServer, SharedBroker};

use super::{Drill, HTTP, http};
use crate::harness::broker::{Publisher, QueueConsumer, unique};
use crate::harness::process::{BridgeProcess, RETURNING, TIMEOUT, mqbridge, return_route, route, status, until};
use crate::harness::sender::{deliver, message, message_to, now, runtime};
use crate::harness::setup::{Builder, Setup};
use crate::pulling::fixture::{Application, PullSetup, WRONG_PASSWORD, pulling, windows};

const KEPT: &str = "1 message from 127.0.0.1 failed (can be replayed)";

/// Starts a working route `orders`, with these keys in `[from]`.
fn orders(name: &'static str, from: &str) -> Drill {
    let (uri, exchange) = (SharedBroker::uri().unwrap(), unique("shop"));
    runtime().block_on(QueueConsumer::declare(&uri, &exchange));
    Drill::start(name, &uri, &[("orders", &route("orders", &exchange, "new", from, ""))])
}

#[test]
fn windows_is_off() {
    let (runtime, mut machine) = (tokio::runtime::Runtime::new().unwrap(), FakeQueueManager::new("win01"));
    let drill = replying("windows-off", &machine, BasicProperties::default());
    let problem = drill.expect(
        &format!("cannot connect to {}", machine.address),
        "1 message waiting",
        "start the machine and its Message Queuing",
    );
    assert_eq!(drill.kinds(), ["destination-failing"]);
    drill.expect_state("replies", "waits for Windows");
    runtime.block_on(async {
        machine.switch_on().await;
        machine.wait_for(1).await
    });
    drill.recovers(problem, "resolved");
}

#[test]
fn windows_is_off_and_then_refuses_the_password_of_a_pulling_route() {
    let (uri, windows) = (SharedBroker::uri().unwrap(), windows());
    let route = pulling(&Application::new(&uri).exchange, "", "");
    let start = |name, password| {
        let pull = PullSetup::new(&uri, windows.mapper_port(), &route);
        pull.edit("level = \"debug\"", "");
        pull.edit("[http]", "[http]\npage = true");
        pull.edit(&pull.http.to_string(), "127.0.0.1:0");
        pull.set_password(password);
        Drill::on(name, pull.setup)
    };
    windows.stop();
    let drill = start("pulling-windows-off", ScapyServer::PASSWORD);
    let problem = drill.expect("127.0.0.1", "messages wait on Windows", "check the machine and its firewall");
    windows.start();
    drill.recovers(problem, "resolved");
    drop(drill);

    let drill = start("pulling-wrong-password", WRONG_PASSWORD);
    let problem = drill.expect("refuses the login", "messages wait on Windows", "correct the user and password");
    drill.edit("password", WRONG_PASSWORD, ScapyServer::PASSWORD);
    drill.recovers(problem, "resolved");
}

#[test]
fn a_wrong_queue_name() {
    let drill = orders("wrong-queue-name", "");
    drill.send("errors", 1);
    let cause = r"no route has the queue DIRECT=OS:bridge01\private$\errors";
    let problem = drill.expect(cause, KEPT, "-> add a route");
    assert_eq!(drill.count("did the sender mean"), 0, "orders is another word");
    drill.correct("routes/orders.toml", "[to]", "[to]\nmax_in_flight = 7");
    assert_eq!(drill.kinds(), ["refused"], "this reload has not removed the cause");
    drill.correct("routes/orders.toml", r"$\orders", r"$\errors");
    assert_eq!(drill.kinds(), ["refused-kept"]);
    drill.replay(problem);
    assert_eq!(drill.count("event=problem_"), 2);
}

#[test]
fn a_typing_error_in_a_queue_name() {
    let drill = orders("mistyped-queue-name", "");
    drill.send("ordres", 1);
    let problem = drill.expect("no route has the queue", KEPT, "did the sender mean");
    drill.wait_for(&["event=problem_opened", r"mean private$\orders?"]);
    drill.correct("routes/orders.toml", r"$\orders", r"$\ordres");
    drill.replay(problem);
}

/// Starts a route `replies` to a machine, and publishes one message for it.
fn replying(name: &'static str, machine: &FakeQueueManager, properties: BasicProperties) -> Drill {
    let (uri, queue, runtime) = (SharedBroker::uri().unwrap(), unique("replies"), runtime());
    let client = runtime.block_on(Publisher::connect(&uri));
    runtime.block_on(client.declare(&queue, None));
    let replies = return_route(&queue, &machine.queue("replies"), "", "");
    let setup = Setup::with_broker(&uri, &format!("{RETURNING}\n{HTTP}"), &[("replies", &replies)]);
    setup.know_machine("win01", machine.guid, machine.address);
    let drill = Drill::on(name, setup);
    drill.wait_for(&["event=route_forwarding"]);
    runtime.block_on(client.publish(&queue, properties, b"reply"));
    drill
}

#[test]
fn a_label_that_is_too_long() {
    let (runtime, mut machine) = (tokio::runtime::Runtime::new().unwrap(), FakeQueueManager::new("win01"));
    runtime.block_on(machine.switch_on());
    let mut headers = FieldTable::default();
    headers.insert("msmq-label".into(), AMQPValue::LongString("x".repeat(300).into()));
    let drill = replying("long-label", &machine, BasicProperties::default().with_headers(headers));
    let problem = drill.expect("its label has 300 characters; MSMQ allows 249", "can be replayed", "set to.label");
    drill.correct("routes/replies.toml", "[to]", "[to]\nlabel = 'reply'");
    drill.replay(problem);
    assert_eq!(runtime.block_on(machine.wait_for(1))[0].properties.label.as_ref().unwrap().to_string(), "reply");
}

#[test]
fn a_message_that_expires_on_its_way_to_windows() {
    let (machine, properties) =
        (FakeQueueManager::new("win01"), BasicProperties::default().with_expiration("4000".into()));
    let line = replying("expired-reply", &machine, properties).wait_for(&["event=message_not_sent"]);
    assert!(
        line.contains("because it expired before it reached its queue; it is now in system$;deadletter ->"),
        "{line}"
    );
}

#[test]
fn a_wrong_host_name() {
    let drill = orders("wrong-host-name", "");
    deliver(drill.bridge.address, &[message_to(r"OS:msmq\private$\orders", 1)]);
    let problem = drill.expect("does not know the host name msmq", KEPT, "add the name to accept_as");
    drill.correct("mqbridge.toml", "state_dir =", "accept_as = ['msmq']\nstate_dir =");
    drill.replay(problem);
}

#[test]
fn a_message_without_a_transaction() {
    let drill = orders("no-transaction", "transactional = true");
    drill.send("orders", 1);
    let problem = drill.expect("messages come without a transaction", KEPT, "set from.transactional = \"both\"");
    drill.correct("routes/orders.toml", "transactional = true", "transactional = 'both'");
    drill.replay(problem);
}

#[test]
fn a_sender_without_permission() {
    let drill = orders("sender-denied", "senders = ['S-1-5-21-1-2-3-1104']");
    drill.send("orders", 1);
    let problem = drill.expect("the sender has no permission", KEPT, "add that SID to from.senders");
    drill.correct("routes/orders.toml", "S-1-5-21-1-2-3-1104", "everyone");
    drill.replay(problem);
}

#[test]
fn a_clock_that_is_behind() {
    let drill = orders("clock-skew", "");
    let mut late = message("orders", 1);
    (late.user.sent_time, late.base.time_to_reach_queue) = (now() - 7200, 600);
    deliver(drill.bridge.address, &[late]);
    let problem =
        drill.expect("expire before they arrive", "1 message from 127.0.0.1 failed", "synchronise the sender's clock");
    // Without a time limit, a message passes although the clock is still wrong.
    let mut unlimited = message("orders", 2);
    unlimited.user.sent_time = now() - 7200;
    deliver(drill.bridge.address, &[unlimited]);
    until("it is accepted", || status(&drill.setup)["routes"][0]["received_messages"] == 1);
    assert!(drill.kinds().contains(&"refused".to_owned()));
    drill.send("orders", 3);
    until("the clock is right", || drill.kinds() == ["refused-kept"]);
    drill.command(&["queue", "purge", "failed", "--yes", "--config", "mqbridge.toml"]);
    drill.recovers(problem, "resolved");
}

#[test]
fn a_refused_cipher_and_a_wrong_key_are_two_problems() {
    let drill = orders("cipher-and-key", "");
    let id: Value = serde_json::from_str(&drill.command(&["id", "--json", "--config", "mqbridge.toml"])).unwrap();
    std::fs::write(drill.setup.path().join("bridge.pem"), id["public_keys"][0]["pem"].as_str().unwrap()).unwrap();
    let former = Setup::with_broker("amqp://127.0.0.1:1", "", &[]);
    assert!(former.spawn().stop().success());
    let id = drill.command(&["id", "--json", "--config", former.config().to_str().unwrap()]);
    let id: Value = serde_json::from_str(&id).unwrap();
    std::fs::write(drill.setup.path().join("former.pem"), id["public_keys"][0]["pem"].as_str().unwrap()).unwrap();
    for encryption in ["rc2,bridge.pem", "aes256,former.pem"] {
        let (to, port) = (r"DIRECT=TCP:127.0.0.1\private$\orders", drill.bridge.address.port().to_string());
        // The label occurs in the reason, which makes the page suspect message content there.
        drill.command(&[
            "send",
            "--to",
            to,
            "--port",
            &port,
            "--label",
            "body",
            "--body",
            "x",
            "--encrypt",
            encryption,
        ]);
    }
    let cipher = drill.expect("the cipher rc2 is not allowed", KEPT, "\"rc2\"]");
    let key = drill.expect("encrypted for another key", KEPT, "add that key to keys.former_key_files");
    let page = http(&drill.http, "/set-aside.json").1;
    assert!(page.contains(r#"\"rc2\"]"#) && !page.contains('…'), "{page}");

    drill.correct("routes/orders.toml", "[to]", "ciphers = ['aes256', 'rc2']\n[to]");
    let shown = drill.command(&["status", "--config", "mqbridge.toml"]);
    assert!(!shown.contains("from.ciphers") && shown.contains("another key"), "{shown}");
    drill.replay(cipher);

    let state = |setup: &Setup, file| Path::new(setup.path()).join("state").join(file);
    std::fs::copy(state(&former, "qm.pem"), state(&drill.setup, "qm-key.former-1.pem")).unwrap();
    drill.command(&["reload", "--config", "mqbridge.toml"]);
    drill.replay(key);
}

#[test]
fn a_proxy_on_the_machine_of_the_bridge() {
    const OWN: [u8; 4] = [127, 18, 2, 1];
    let (runtime, mut machine) = (tokio::runtime::Runtime::new().unwrap(), FakeQueueManager::new("win01"));
    let uri = SharedBroker::uri().unwrap();
    let builder = Builder::with_broker(&uri).impatient().settings(HTTP).listen(SocketAddr::from((OWN, 1801)));
    let orders = route("orders", "amq.topic", "new", "transactional = false", "");
    let mut drill = Drill::on("proxy", builder.route("orders", &orders).build());
    // The route refuses it, and the sender leaves before it has acknowledged the final acknowledgment.
    let mut order = crate::harness::orders_route::transactional(1);
    order.user.source_queue_manager = machine.guid;
    runtime.block_on(async {
        machine.switch_on().await;
        let (proxy, settings) = (relay(OWN, drill.bridge.address).await, SessionSettings::new(machine.guid));
        let mut session = dial(Clock::start(), &[proxy], Guid::NULL, settings, TIMEOUT).await.unwrap();
        session.send(SendToken(0), order.to_packet().unwrap(), true).unwrap();
        session.acknowledged().await.unwrap();
    });
    let command = format!("mqbridge directory add-machine {} --name NAME --address ADDRESS", machine.guid);
    let line = drill.wait_for(&["event=problem_", "127.18.2.1:1801: this address leads back to the caller itself"]);
    for words in ["the bridge tries 127.18.2.1 only because", "the address of a proxy", "add [directory]", &command] {
        assert!(line.contains(words), "{line}");
    }

    drill.setup.append("[directory]\nkind = 'file'\n");
    let command = command.replace("NAME", "win01").replace("ADDRESS", &machine.address.to_string());
    drill.command(&command.split(' ').skip(1).chain(["--config", "mqbridge.toml"]).collect::<Vec<_>>());
    drill.bridge.signal("TERM");
    assert!(drill.bridge.wait().success());
    let restarted = BridgeProcess::spawn(mqbridge(&["run", "--config", drill.setup.config().to_str().unwrap()]));
    runtime.block_on(machine.wait_for(1));
    until("the acknowledgments have left", || status(&drill.setup)["final_acks_owed"] == 0);
    assert_eq!(drill.kinds(), ["refused-kept"]);
    assert!(restarted.stop().success());
}

#[test]
fn a_port_in_the_name_of_a_queue() {
    let (runtime, mut machine) = (tokio::runtime::Runtime::new().unwrap(), FakeQueueManager::new("win01"));
    let (uri, queue) = (SharedBroker::uri().unwrap(), unique("replies"));
    runtime.block_on(async {
        machine.switch_on().await;
        let publisher = Publisher::connect(&uri).await;
        publisher.declare(&queue, None).await;
        publisher.publish(&queue, BasicProperties::default(), b"reply").await;
    });
    let wrong = format!(r"DIRECT=TCP:{}\private$\replies", machine.address);
    let drill = Drill::start("port-in-name", &uri, &[("replies", &return_route(&queue, &wrong, "", ""))]);
    let problem = drill.expect("because it has a port", "1 message waiting", "its port in [addresses]");
    drill.setup.append(&format!("[addresses]\nwin01 = '{}'\n", machine.address));
    drill.correct("routes/replies.toml", &wrong, &machine.queue("replies"));
    runtime.block_on(machine.wait_for(1));
    drill.recovers(problem, "resolved, emptied or replaced");
}
