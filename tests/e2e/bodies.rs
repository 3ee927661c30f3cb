//! `to.body` in both directions, the commands that show bodies, and `examples/bodies`.

use std::fs::{self, File};
use std::process::{Child, Command, Stdio};

use lapin::BasicProperties;
use msmq::wire::UserMessage;
use serde_json::Value;
use testkit::{Mono, SharedBroker};

use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, QueueConsumer, ReceivedDelivery, declare_durable, unique};
use crate::harness::process::{RETURNING, mqbridge, return_route, route};
use crate::harness::sender::{deliver, encoded, message, runtime};
use crate::harness::setup::Setup;
use crate::message_format::python;

const WINDOWS: &str = r"DIRECT=OS:win01\private$\receipts";
/// The string "hi" as `BinaryFormatter` writes it.
const BINARY: &[u8] = b"\0\x01\0\0\0\xff\xff\xff\xff\x01\0\0\0\0\0\0\0\x06\x01\0\0\0\x02hi\x0b";
/// An array with the integer 7, which has no text form.
const ARRAY: &[u8] = b"\0\x01\0\0\0\xff\xff\xff\xff\x01\0\0\0\0\0\0\0\x0f\x01\0\0\0\x01\0\0\0\x08\x07\0\0\0\x0b";

pub(crate) fn with_body(queue: &str, ordinal: u32, body: &[u8], body_type: u32) -> UserMessage {
    let mut message = message(queue, ordinal);
    message.properties.set_body(body.to_vec().into(), body_type);
    message
}

pub(crate) fn stdout(command: &mut Command) -> Vec<u8> {
    let output = command.output().unwrap();
    let printed = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(output.status.success(), "{command:?}: {}", printed.concat());
    output.stdout
}

fn ask(setup: &Setup, arguments: &[&str]) -> String {
    String::from_utf8(stdout(mqbridge(arguments).arg("--config").arg(setup.config()))).unwrap()
}

#[test]
fn bodies_reach_the_broker_converted_or_marked_or_are_set_aside() {
    let (uri, name, runtime) = (SharedBroker::uri().unwrap(), unique("bodies"), runtime());
    let application = runtime.block_on(QueueConsumer::declare(&uri, &name));
    let json = route("json", &name, "k", "", "body = 'json'");
    let text = route("text", &name, "k", "", "body = 'text'\ncontent_type = 'text/csv'\nbody_policy = 'pass'");
    let strict = format!("body = 'text'\n[on_failure]\nrefused = 'exchange:{name}'");
    let strict = route("strict", &name, "k", "", &strict);
    let setup = Setup::with_broker(&uri, "", &[("json", &json), ("text", &text), ("strict", &strict)]);
    let bridge = setup.spawn();
    let long = "x".repeat(100_000);
    let sent = [
        with_body("json", 1, BINARY, 768),
        with_body("json", 2, format!("<string>{long}</string>").as_bytes(), 0),
        with_body("json", 3, b"[1]", 0),
        with_body("text", 4, b"a\0,\0\xeb\0", 8),
        with_body("text", 5, ARRAY, 768),
        with_body("strict", 6, ARRAY, 768),
        with_body("strict", 7, b"\xeb\0", 8),
    ];
    deliver(bridge.address, &sent);
    let mut arrived = runtime.block_on(application.receive(sent.len()));
    arrived.sort_by_key(ReceivedDelivery::ordinal);
    let expected = [
        (b"\"hi\"".to_vec(), "application/json", Some("dotnet-binary"), None),
        (format!("\"{long}\"").into(), "application/json", Some("xml"), None),
        ("[1]".into(), "application/json", None, Some(0)),
        ("a,ë".into(), "text/csv", Some("activex"), None),
        (ARRAY.into(), "application/octet-stream", None, Some(768)),
        (encoded(&sent[5]).into(), "application/vnd.msmq.packet", None, None),
        ("ë".into(), "text/plain", Some("activex"), None),
    ];
    for (arrived, (body, content_type, form, body_type)) in arrived.iter().zip(expected) {
        assert_eq!(arrived.body(), body);
        assert_eq!(arrived.0.properties.content_type().as_ref().unwrap().as_str(), content_type);
        assert_eq!((arrived.text("msmq-body-form").as_deref(), arrived.number("msmq-body-type")), (form, body_type));
        assert_eq!(arrived.header("msmq-body-unread").is_some(), arrived.ordinal() == 5);
        let encoding = arrived.0.properties.content_encoding().as_ref().map(ToString::to_string);
        assert_eq!(encoding.as_deref(), (content_type == "text/plain").then_some("utf-8"));
    }
    for event in bridge.wait_for_events("body_unread", 2) {
        assert_eq!(event["reason"], arrived[4].text("msmq-body-unread").unwrap());
    }
    let explained = ask(&setup, &["route", "explain", r"DIRECT=OS:bridge01\private$\json"]);
    for part in ["bodies become JSON", "application/json", "msmq-body-form"] {
        assert!(explained.contains(part), "{explained}");
    }
}

#[test]
fn replies_reach_windows_converted_or_unchanged_or_are_rejected() {
    let (uri, runtime) = (SharedBroker::uri().unwrap(), runtime());
    let (lenient, strict) = (unique("lenient"), unique("strict"));
    runtime.block_on(async {
        let publisher = Publisher::connect(&uri).await;
        for queue in [&lenient, &strict] {
            publisher.declare(queue, None).await;
            publisher.publish(queue, BasicProperties::default(), b"\xff").await;
            publisher.publish(queue, BasicProperties::default(), b"a&").await;
        }
    });
    let lenient = return_route(&lenient, WINDOWS, "", "body = 'activex-string'\nbody_policy = 'pass'");
    let strict = return_route(&strict, WINDOWS, "", "body = 'xml-string'");
    let setup = Setup::with_broker(&uri, RETURNING, &[("lenient", &lenient), ("strict", &strict)]);
    let machine = BlockingMachine::known_to(&setup, "win01");
    let bridge = setup.spawn();
    let messages = machine.wait_for(3);
    let mut arrived: Vec<_> = messages.iter().map(|it| (&it.properties.body[..], it.properties.body_type)).collect();
    arrived.sort_unstable();
    assert_eq!(arrived[..2], [(&b"<?xml version=\"1.0\"?>\n<string>a&amp;</string>"[..], 0), (&b"a\0&\0"[..], 8)]);
    assert_eq!(arrived[2].0, b"\xff");
    assert_eq!(bridge.wait_for_event("body_unwritten")["route"], "lenient");
    assert_eq!(bridge.wait_for_event("delivery_refused")["route"], "strict");
    assert!(ask(&setup, &["route", "explain", WINDOWS]).contains("a string for XmlMessageFormatter"));
}

#[test]
fn commands_write_and_show_bodies() {
    let keys = "body = 'text'\nbody_policy = 'set-aside'\n[on_failure]\nunroutable = ';failed'";
    let setup =
        Setup::with_broker(&SharedBroker::uri().unwrap(), "", &[("q", &route("q", "", &unique("nowhere"), "", keys))]);
    let bridge = setup.spawn();
    let binary = with_body("q", 1, BINARY, 768);
    deliver(bridge.address, &[binary.clone(), with_body("q", 2, b"<a>", 0)]);
    let send = |form| {
        let mut send =
            mqbridge(&["send", "--to", r"DIRECT=OS:bridge01\private$\q", "--body-as", form, "--body", "ë\x1b"]);
        send.args(["--host", &bridge.address.ip().to_string(), "--port", &bridge.address.port().to_string()]);
        send
    };
    stdout(&mut send("activex-string"));
    let refused = send("xml").output().unwrap();
    assert!(!refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("it is not JSON"));
    bridge.wait_for_events("message_set_aside", 3);

    let peek = |options: &[&str]| ask(&setup, &[&["queue", "peek", r"private$\q;failed"], options].concat());
    let text = peek(&["--body"]);
    for part in [
        "body (dotnet-binary):\n      \"hi\"",
        "one complete root element\n      <a>",
        "body (activex):\n      ë\\u{1b}",
    ] {
        assert!(text.contains(part), "{text}");
    }
    assert_eq!(
        serde_json::from_str::<Value>(&peek(&["--body", "--json"])).unwrap()[2]["readable_body"]["shown"],
        "ë\x1b"
    );
    assert!(!peek(&["--json"]).contains("readable_body"));

    let packet = setup.path().join("packet");
    fs::write(&packet, encoded(&binary)).unwrap();
    let decode = |arguments: &[&str]| String::from_utf8(stdout(mqbridge(arguments).arg(&packet))).unwrap();
    assert!(decode(&["decode", "--body"]).contains("shown: \"hi\""));
    assert!(!decode(&["decode"]).contains("readable body"));
}

/// A consumer process that is killed on drop.
struct ConsumerProcess(Child);

impl Drop for ConsumerProcess {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).unwrap();
    }
}

fn csharp_and(consumer: &Command, language: &str) {
    exchange_messages(consumer, language, false);
    exchange_messages(consumer, language, true);
}

/// The queues are created by the routes if `is_bridge_first`, and otherwise by the consumer.
fn exchange_messages(consumer: &Command, language: &str, is_bridge_first: bool) {
    let Some(mono) = testkit::require("mono", Mono::installed()) else { return };
    let (uri, name) = (SharedBroker::uri().unwrap(), unique("shop"));
    let queues = [format!("{name}-orders"), format!("{name}-receipts")];
    let start = || {
        let mut command = Command::new(consumer.get_program());
        command.envs(consumer.get_envs().filter_map(|(name, value)| Some((name, value?))));
        ConsumerProcess(
            command.args(consumer.get_args()).arg(&uri).args(&queues).stdout(Stdio::null()).spawn().unwrap(),
        )
    };
    let declare = if is_bridge_first { "declare = true\n" } else { "" };
    let [shop, receipts] = ["shop", "receipts"].map(|route| {
        let text = fs::read_to_string(format!("examples/bodies/routes/{route}.toml")).unwrap();
        declare.to_owned() + &text.replace("shop-", &format!("{name}-"))
    });
    let setup = Setup::with_broker(&uri, RETURNING, &[("shop", &shop), ("receipts", &receipts)]);
    let (program, receipt) = (setup.path().join("Shop.exe"), setup.path().join("receipt"));
    mono.compile("examples/bodies/Shop.cs".as_ref(), &["System.Messaging"], &program).unwrap();
    let [xml, binary] = ["xml", "binary"].map(|form| stdout(mono.command(&program).arg(form)));
    let machine = BlockingMachine::known_to(&setup, "win01");
    let bridge = setup.spawn();
    deliver(bridge.address, &[with_body("shop", 1, &xml, 0), with_body("shop", 2, &binary, 768)]);
    if is_bridge_first {
        bridge
            .wait_for_count(2, |event| event["event"] == "declared" && queues.iter().any(|it| event["queue"] == **it));
    }
    let _consumer = start();
    for answer in machine.wait_for(2) {
        fs::write(&receipt, &answer.properties.body).unwrap();
        let read = stdout(mono.command(&program).arg("receipt").stdin(File::open(&receipt).unwrap()));
        assert_eq!(String::from_utf8_lossy(&read), format!("order 7: {language} thanks Zoë & Co\n"));
    }
}

#[test]
fn csharp_and_python_understand_each_other() {
    csharp_and(Command::new(python()).arg("examples/bodies/consumer.py"), "Python");
}

#[test]
fn csharp_and_node_understand_each_other() {
    let Some(mut node) = testkit::require("node", testkit::node_with_amqplib()) else { return };
    csharp_and(node.arg("examples/bodies/consumer.js"), "Node");
}

/// Each client declares a queue with its own arguments, and RabbitMQ refuses any that differ from the first.
#[test]
fn the_new_reader_of_the_migration_guide_declares_its_queue_before_or_after_the_bridge_starts() {
    let page = fs::read_to_string("docs/migrating.md").unwrap();
    let routes: Vec<_> =
        page.split("```").filter_map(|it| it.strip_prefix("toml")).filter(|it| it.contains("json")).collect();
    assert_eq!(routes.len(), 2);
    let uri = SharedBroker::uri().unwrap();
    let runtime = runtime();
    let connection =
        runtime.block_on(lapin::Connection::connect(&uri, lapin::ConnectionProperties::default())).unwrap();
    for (route, is_reader_first) in routes.into_iter().flat_map(|route| [(route, false), (route, true)]) {
        let queue = unique("reader");
        let route = route.replace("orders-copy", "orders").replace("\"orders\"", &format!("\"{queue}\""));
        let setup = Setup::with_broker(&uri, "", &[("orders", &route)]);
        let declare = || {
            runtime.block_on(async { declare_durable(&connection.create_channel().await.unwrap(), &queue, &[]).await });
        };
        if is_reader_first {
            declare();
        }
        let bridge = setup.spawn();
        deliver(bridge.address, &[with_body("orders", 1, b"<order/>", 0)]);
        if !is_reader_first {
            bridge.wait_for(|event| event["route"] == "orders" && event["level"] != "info");
            declare();
        }
        let arrived = runtime.block_on(async { Publisher::connect(&uri).await.take(&queue, 1).await });
        assert_eq!(arrived[0].body(), br#"{"order":null}"#);
    }
}
