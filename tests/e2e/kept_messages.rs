//! The mistakes of a site's first week, and the commands that the bridge prints to repair them.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use lapin::BasicProperties;
use mqbridge::internals::security::{BodyEncryptionKey, Cipher, PrivateKey, Provider};
use msmq::wire::{UserHeader, UserMessage};
use serde_json::{Value, json};
use testkit::SharedBroker;
use tokio::runtime::Runtime;

use crate::harness::broker::{Publisher, QueueConsumer, ReceivedDelivery, unique};
use crate::harness::process::{
    BridgeProcess, NO_BROKER, RETURNING, TIMEOUT, eventually, mqbridge, program, return_route, route, status, until,
};
use crate::harness::sender::{deliver, message, message_to, runtime};
use crate::harness::setup::Setup;

const HTTP: &str = "[http]\nlisten = \"127.0.0.1:0\"";

/// A bridge with the route `orders`, and the application that consumes what it publishes.
struct Site {
    setup: Setup,
    bridge: BridgeProcess,
    application: QueueConsumer,
    runtime: Runtime,
    exchange: String,
}

impl Site {
    /// `from` is added to the route's `[from]`, and `sections` to its end.
    fn new(from: &str, sections: &str) -> Self {
        let (uri, exchange, runtime) = (SharedBroker::uri().unwrap(), unique("kept"), runtime());
        let application = runtime.block_on(QueueConsumer::declare(&uri, &exchange));
        let setup = Setup::with_broker(&uri, HTTP, &[("orders", &route("orders", &exchange, "x", from, sections))]);
        let bridge = setup.spawn();
        bridge.wait_for_event("connector_up");
        Self { setup, bridge, application, runtime, exchange }
    }

    fn edit_and_reload(&self, file: &str, edit: impl FnOnce(String) -> String) {
        let path = self.setup.path().join(file);
        std::fs::write(&path, edit(std::fs::read_to_string(&path).unwrap())).unwrap();
        let output = mqbridge(&["reload", "--config", self.setup.config().to_str().unwrap()]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    fn receive(&self, count: usize) -> Vec<ReceivedDelivery> {
        self.runtime.block_on(self.application.receive(count))
    }

    fn get(&self, path: &str) -> (u16, String) {
        let listening = self.bridge.wait_for(|line| line["event"] == "listening" && line["protocol"] == "http");
        let address = listening["address"].as_str().unwrap();
        let mut stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        (head.split_whitespace().nth(1).unwrap().parse().unwrap(), body.to_owned())
    }

    /// Returns the replay command for `queue` as the log, `status` and the page print it.
    fn printed_commands(&self, queue: &str) -> [String; 3] {
        let logged = self.bridge.wait_for(|line| line["kept_in"] == queue);
        let output = mqbridge(&["status", "--config", self.setup.config().to_str().unwrap()]).output().unwrap();
        let output = String::from_utf8(output.stdout).unwrap();
        let in_status = output.lines().find(|line| line.trim().starts_with("mqbridge queue replay "));
        let on_page = eventually("the page lists the queue", || {
            let page: Value = serde_json::from_str(&self.get("/set-aside.json").1).unwrap();
            page["replay"][queue].as_str().map(str::to_owned)
        });
        let commands = [logged["replay"].as_str().unwrap().to_owned(), in_status.expect(&output).to_owned(), on_page];
        assert!(!commands.concat().contains(['$', ';', '\'']), "{commands:?}");
        commands
    }
}

/// Runs a line in a shell whose only knowledge of the bridge is the program. Returns the exit code and the output.
fn paste(line: &str) -> (i32, String) {
    let path = format!("{}:{}", program().parent().unwrap().display(), std::env::var("PATH").unwrap());
    let mut shell = Command::new("sh");
    let output = shell.args(["-c", line]).env_clear().env("PATH", path).current_dir("/").output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

fn large(queue: &str, ordinal: u32) -> UserMessage {
    let mut message = message(queue, ordinal);
    message.properties.set_body(vec![b'x'; 400_000].into(), 0);
    message
}

fn wait_for_balance(setup: &Setup, route: &str, [accepted, delivered, waiting, kept, discarded]: [u64; 5]) {
    let expected = json!({
        "route": route, "accepted": accepted, "delivered": delivered, "waiting": waiting, "kept": kept,
        "discarded": discarded
    });
    until(&expected.to_string(), || status(setup)["balances"].as_array().unwrap().contains(&expected));
}

#[test]
fn the_printed_commands_replay_messages_for_a_new_host_name() {
    let site = Site::new("", "");
    let to_linuxbox = |ordinal| {
        let mut message = message_to(r"OS:linuxbox\private$\orders", ordinal);
        if ordinal > 3 {
            message.user.flags |= UserHeader::NEGATIVE_SOURCE_JOURNAL;
        }
        message
    };
    deliver(site.bridge.address, &(1..=6).map(to_linuxbox).collect::<Vec<_>>());
    let commands = ["system$;refused", "system$;deadletter"].map(|queue| site.printed_commands(queue));
    for command in commands.as_flattened() {
        assert!(command.trim().starts_with("mqbridge queue replay failed --config "), "{command}");
        let (code, output) = paste(command);
        assert!(code == 1 && output.contains("6 because") && output.contains("accept_as"), "{command}: {output}");
    }

    site.edit_and_reload("mqbridge.toml", |text| text.replace("state_dir", "accept_as = [\"linuxbox\"]\nstate_dir"));
    for command in commands.as_flattened() {
        let (code, output) = paste(&format!("{command} --limit 1"));
        assert!(code == 0 && output.contains(r"1 to private$\orders"), "{command}: {output}");
    }
    // `failed` goes through its queues by name, and keeps the order of each.
    assert_eq!(site.receive(6).iter().map(ReceivedDelivery::ordinal).collect::<Vec<_>>(), [4, 5, 6, 1, 2, 3]);
    wait_for_balance(&site.setup, "orders", [6, 6, 0, 0, 0]);
    assert_eq!(paste(&commands[0][0]).0, 0, "an empty queue is no failure");
}

#[test]
fn a_body_with_a_forbidden_cipher_is_published_only_once_the_cipher_is_allowed() {
    let site = Site::new("ciphers = [\"aes256\"]", "");
    let key = std::fs::read_to_string(site.setup.path().join("state/qm.pem")).unwrap();
    let key = PrivateKey::from_pem(&key).unwrap();
    let mut encrypted = message("orders", 1);
    let body_key = BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes128, key.public(), &mut rand::rng());
    body_key.unwrap().seal(&mut encrypted).unwrap();
    deliver(site.bridge.address, &[encrypted]);
    wait_for_balance(&site.setup, "orders", [1, 0, 0, 1, 0]);
    let [command, in_status, _] = site.printed_commands("system$;refused");
    assert_eq!(in_status.trim(), command);
    let (code, output) = paste(&command);
    assert!(code == 1 && output.contains("ciphers"), "{output}");

    site.edit_and_reload("routes/orders.toml", |text| text.replace("\"aes256\"", "\"aes128\""));
    assert_eq!(paste(&command).0, 0);
    assert_eq!(site.receive(1)[0].body(), b"body 1");
    wait_for_balance(&site.setup, "orders", [1, 1, 0, 0, 0]);
}

#[test]
fn a_route_that_is_full_of_set_aside_messages_is_not_ready_and_names_the_remedy() {
    let site = Site::new("quota = \"1 MiB\"", "[on_failure]\nunroutable = \";failed\"");
    site.runtime.block_on(site.application.unbind());
    deliver(site.bridge.address, &[large("orders", 1), large("orders", 2)]);
    site.bridge.wait_for_events("message_set_aside", 2);
    assert_eq!(site.get("/readyz").0, 200);
    let port = site.bridge.address.port().to_string();
    let body = site.setup.path().join("body");
    std::fs::write(&body, vec![b'x'; 400_000]).unwrap();
    let to = r"DIRECT=TCP:127.0.0.1\private$\orders";
    let send = ["send", "--port", &port, "--to", to, "--body-file", body.to_str().unwrap()];
    assert!(!mqbridge(&send).output().unwrap().status.success(), "the message is held");
    let reasons = eventually("not ready", || Some(site.get("/readyz")).filter(|(code, _)| *code == 503)).1;
    assert!(reasons.contains("from.quota") && reasons.contains("mqbridge queue replay"), "{reasons}");

    site.runtime.block_on(QueueConsumer::declare(&SharedBroker::uri().unwrap(), &site.exchange));
    let command = reasons.lines().find_map(|line| line.split_once("run: ")).expect(&reasons).1;
    assert_eq!(paste(command).0, 0, "{command}");
    wait_for_balance(&site.setup, "orders", [2, 2, 0, 0, 0]);
    until("ready", || site.get("/readyz").0 == 200);
    assert!(mqbridge(&send).output().unwrap().status.success());
    assert_eq!(site.receive(3).len(), 3);
}

#[test]
fn a_purge_logs_and_counts_every_message() {
    let site = Site::new("senders = [\"S-1-5-21-1-2-3-1104\"]", "");
    deliver(site.bridge.address, &[message("orders", 1), message("orders", 2)]);
    let config = site.setup.config();
    let (code, output) = paste(&format!("mqbridge queue purge 'system$;refused' --yes --config {}", config.display()));
    assert_eq!(code, 0, "{output}");
    for (line, ordinal) in site.bridge.wait_for_events("message_discarded", 2).iter().zip(1..) {
        let fields = ["message_id", "label", "route", "reason"].map(|field| line[field].as_str().unwrap_or_default());
        let id = message("orders", ordinal).id().to_string();
        assert_eq!(fields, [&id, &format!("message {ordinal}"), "orders", "purged"], "{line}");
    }
    wait_for_balance(&site.setup, "orders", [2, 0, 0, 0, 2]);
    let metrics = site.get("/metrics").1;
    for sample in [
        r#"mqbridge_discarded_messages_total{route="orders",reason="purged"} 2"#,
        r#"mqbridge_balance_messages{route="orders",part="discarded"} 2"#,
    ] {
        assert!(metrics.contains(sample), "{metrics}");
    }
}

#[test]
fn messages_that_a_full_quota_discards_are_a_problem() {
    let setup = Setup::with_broker(
        NO_BROKER,
        "[store]\nrefused_quota = '1 MiB'",
        &[("orders", &route("orders", "x", "x", "", ""))],
    );
    let bridge = setup.spawn();
    deliver(bridge.address, &[1, 2, 3].map(|ordinal| large("ordrs", ordinal)));
    assert_eq!(bridge.wait_for_event("message_discarded")["reason"], "quota-full");
    let problem = &status(&setup)["problems"][0];
    assert!(problem["text"].as_str().unwrap().starts_with("1 failed message discarded"), "{problem}");

    let (code, output) = paste(bridge.wait_for_event("message_refused")["replay"].as_str().unwrap());
    assert_eq!(code, 1, "{output}");
    let command = output.split_once("yourself: ").and_then(|(_, rest)| rest.split_once(")\n")).expect(&output).0;
    let command = command.replace("ROUTE", "orders");
    let (code, output) = paste(&format!("{command} --config {}", setup.config().display()));
    assert!(code == 0 && output.starts_with("2 messages"), "{output}");
}

#[test]
fn status_prints_the_command_for_messages_that_wait_for_a_former_destination() {
    let (uri, queue, runtime) = (SharedBroker::uri().unwrap(), unique("former"), runtime());
    let publisher = runtime.block_on(Publisher::connect(&uri));
    runtime.block_on(async {
        publisher.declare(&queue, None).await;
        for body in [b"1", b"2"] {
            publisher.publish(&queue, BasicProperties::default().with_delivery_mode(2), body).await;
        }
    });
    let to = |name: &str| {
        return_route(&queue, &format!(r"DIRECT=OS:win01\private$\{name}"), "settle_after = '1s'\nprefetch = 1", "")
    };
    let setup = Setup::with_broker(&uri, RETURNING, &[("replies", &to("replys"))]);
    setup.know_machine("win01", crate::harness::sender::source(), "127.0.0.1:1".parse().unwrap());
    let command = || {
        let problems = status(&setup)["problems"].as_array().unwrap().clone();
        let failing = problems.into_iter().find(|problem| problem["kind"] == "destination-failing")?;
        Some(failing["replay"][0].as_str().map(str::to_owned))
    };
    let bridge = setup.spawn();
    assert_eq!(eventually("the destination fails", command), None);
    // The second delivery comes once the bridge has the only copy of the first.
    until("both deliveries", || status(&setup)["return_routes"][0]["received_messages"] == 2);
    assert!(bridge.stop().success());

    std::fs::write(setup.path().join("routes/replies.toml"), to("replies")).unwrap();
    let _bridge = setup.spawn();
    let (code, output) = paste(&eventually("the command", || command().flatten()));
    assert!(code == 0 && output.contains(r" to outgoing:DIRECT=OS:win01\private$\replies"), "{output}");
}

#[test]
fn an_oversized_delivery_from_a_queue_without_a_dead_letter_exchange_still_exists() {
    let (uri, queue, runtime) = (SharedBroker::uri().unwrap(), unique("oversized"), runtime());
    let publisher = runtime.block_on(Publisher::connect(&uri));
    let body: Vec<u8> = (0..7_000_000_u32).map(|index| (index % 251) as u8).collect();
    runtime.block_on(async {
        publisher.declare(&queue, None).await;
        publisher.publish(&queue, BasicProperties::default(), &body).await;
    });
    let route = return_route(&queue, r"DIRECT=OS:win01\private$\replies", "", "");
    let setup = Setup::with_broker(&uri, RETURNING, &[("replies", &route)]);
    setup.know_machine("win01", crate::harness::sender::source(), "127.0.0.1:1".parse().unwrap());
    let bridge = setup.spawn();
    let refused = bridge.wait_for_event("delivery_refused");
    wait_for_balance(&setup, "replies", [1, 0, 0, 1, 0]);
    bridge.kill();

    let _bridge = setup.spawn();
    let (code, output) = paste(refused["replay"].as_str().unwrap());
    assert!(code == 1 && output.contains("because"), "{output}");
    let run = |line: &str| {
        let (code, output) = paste(&format!("cd {} && {line} --config mqbridge.toml", setup.path().display()));
        assert_eq!(code, 0, "{line}: {output}");
        output
    };
    run("mqbridge queue export replies large.jsonl");
    // The publisher has set no message-id.
    let id = run("mqbridge queue peek replies").split(' ').next().unwrap().to_owned();
    assert!(run(&format!("mqbridge queue purge failed --where id={id} --yes")).starts_with("1 message"), "{id}");
    assert!(run("mqbridge queue import replies large.jsonl").starts_with("1 message"));
    run("mqbridge queue peek replies --save-body body.bin");
    assert!(std::fs::read(setup.path().join("body.bin")).unwrap() == body);
}
