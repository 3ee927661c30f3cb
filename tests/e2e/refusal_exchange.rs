//! `"exchange:NAME"` with a real broker, and importing refused messages back from it.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;

use msmq::wire::WideText;
use testkit::{BrokerOptions, PrivateBroker, SharedBroker};

use crate::harness::broker::{QueueConsumer, ReceivedDelivery, unique};
use crate::harness::process::{TIMEOUT, mqbridge, route, status, until};
use crate::harness::sender::{deliver, encoded, message, runtime};
use crate::harness::setup::Setup;

fn setup(uri: &str, exchange: &str, refused: &str) -> Setup {
    let on_failure = format!("[on_failure]\nrefused = \"exchange:{refused}\"");
    let orders = route("orders", exchange, "{label}{label}", "acknowledge = \"confirmed\"", &on_failure);
    // A route that acknowledges from disk keeps the ports open while the broker is slow.
    Setup::with_broker(uri, "", &[("orders", &orders), ("spare", &route("spare", exchange, "x", "", ""))])
}

/// Runs a command. Returns whether it succeeded, and its combined output.
fn command(setup: &Setup, arguments: &[&str]) -> (bool, String) {
    let output = mqbridge(arguments).arg("--config").arg(setup.config()).output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

fn import(setup: &Setup, contents: &[u8]) -> (bool, String) {
    let file = setup.path().join("saved");
    fs::write(&file, contents).unwrap();
    command(setup, &["queue", "import", r"private$\orders", file.to_str().unwrap()])
}

/// Fetches the refused messages with the management API request shown in `docs/queues.md`.
fn listed(broker: &PrivateBroker) -> String {
    let body = r#"{"count":1000,"ackmode":"ack_requeue_true","encoding":"base64"}"#;
    let mut stream = TcpStream::connect(("127.0.0.1", broker.management_port())).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let head = "POST /api/queues/%2f/refused/get HTTP/1.0\r\nAuthorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\nContent-Type: application/json";
    write!(stream, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer.split_once("\r\n\r\n").unwrap().1.to_owned()
}

fn ordinals(received: &[ReceivedDelivery]) -> Vec<u32> {
    received.iter().map(ReceivedDelivery::ordinal).collect()
}

#[test]
fn unroutable_messages_go_to_the_exchange_and_come_back_by_import() {
    let broker =
        PrivateBroker::new(BrokerOptions { plugins: vec!["rabbitmq_management"], ..Default::default() }).unwrap();
    broker.start().unwrap();
    let limit = "application:set_env(rabbit, max_message_size, 4096), persistent_term:put(max_message_size, 4096).";
    broker.rabbitmqctl(&["eval", limit]).unwrap();
    let (uri, runtime) = (broker.uri(), runtime());
    let refused = runtime.block_on(async {
        QueueConsumer::declare(&uri, "orders").await.unbind().await;
        QueueConsumer::declare(&uri, "refused").await
    });
    let setup = setup(&uri, "orders", "refused");
    let bridge = setup.spawn();
    bridge.wait_for_event("connector_up");
    let messages: Vec<_> = (1..=100).map(|ordinal| message("orders", ordinal)).collect();
    deliver(bridge.address, &messages);
    let json = listed(&broker);
    let mut packets = runtime.block_on(refused.receive(100));
    // The listing has returned them to their queue, and a quorum queue can change their order then.
    packets.sort_by_key(ReceivedDelivery::ordinal);
    let first = &packets[0];
    assert_eq!((first.id(), first.body()), (messages[0].id().to_string(), &encoded(&messages[0])[..]));
    assert_eq!((first.0.routing_key.as_str(), *first.0.properties.delivery_mode()), ("orders", Some(2)));
    assert_eq!(first.0.properties.content_type().as_ref().unwrap().as_str(), "application/vnd.msmq.packet");
    assert_eq!(first.number("msmq-refused-class"), Some(0x8000));
    assert_eq!(first.text("msmq-refused-route").unwrap(), "orders");
    assert!(first.text("msmq-refused-reason").unwrap().contains("NO_ROUTE"));

    let orders = runtime.block_on(QueueConsumer::declare(&uri, "orders"));
    let bodies: Vec<_> = packets.iter().map(ReceivedDelivery::body).collect();
    let raw = bodies.concat();
    for (file, why) in [
        (&raw[..raw.len() - 1], "message 100 is not a complete"),
        (&json.as_bytes()[..500], "is not a list of messages"),
        (br#"[{"payload": "hello", "payload_encoding": "string"}]"#, "message 1 is not a complete"),
        (b"\xFF\xFE\x10\0", "UTF-16"),
    ] {
        let (is_done, said) = import(&setup, file);
        assert!(!is_done && said.contains(why) && said.contains("nothing was imported"), "{said}");
    }
    let wide = format!("\u{feff}{json}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for file in [raw, bodies.join(&b'\n'), wide, json.into_bytes()] {
        let (is_done, said) = import(&setup, &file);
        assert!(is_done && said.starts_with("100 messages"), "{said}");
    }
    let received = runtime.block_on(orders.receive(400));
    assert_eq!(ordinals(&received), (1..=100).collect::<Vec<_>>().repeat(4));
    assert_eq!(received[0].body(), b"body 1");
    assert!(received.iter().all(|one| one.redelivered() && one.flag("msmq-authenticated") == Some(false)));

    // A message that is too large for the broker is also too large for the refusal exchange.
    let mut messages: Vec<_> = (101..=164).map(|ordinal| message("orders", ordinal)).collect();
    messages[31].properties.body = vec![7; 5000].into();
    deliver(bridge.address, &messages);
    assert_eq!(bridge.wait_for_event("refusal_exchange_failed")["message_id"], messages[31].id().to_string());
    until("it is on disk", || status(&setup)["routes"][0]["set_aside_messages"] == 1);
    let good: BTreeSet<_> = ordinals(&runtime.block_on(orders.receive_all(63))).into_iter().collect();
    assert_eq!(good, (101..=164).filter(|ordinal| *ordinal != 132).collect());
}

#[test]
fn a_missing_exchange_is_reported_and_does_not_disturb_the_good_messages() {
    let (uri, runtime) = (SharedBroker::uri().unwrap(), runtime());
    let (exchange, missing) = (unique("good"), unique("missing"));
    let orders = runtime.block_on(QueueConsumer::declare(&uri, &exchange));
    let setup = setup(&uri, &exchange, &missing);
    let (is_fine, said) = command(&setup, &["check", "--online"]);
    assert!(!is_fine && said.contains(&format!("no exchange '{missing}'")), "{said}");
    let bridge = setup.spawn();
    bridge.wait_for_event("connector_up");
    let mut messages: Vec<_> = (1..=300).map(|ordinal| message("orders", ordinal)).collect();
    for message in messages.iter_mut().skip(9).step_by(10) {
        message.properties.label = Some(WideText::from_text(&"x".repeat(200)));
    }
    deliver(bridge.address, &messages);
    let line = bridge.wait_for_event("refusal_exchange_failed");
    assert!(line["reason"].as_str().unwrap().contains("no exchange"), "{line}");
    until("they are on disk", || status(&setup)["routes"][0]["set_aside_messages"] == 30);
    let good: Vec<_> = (1..=300).filter(|ordinal| ordinal % 10 != 0).collect();
    assert_eq!(ordinals(&runtime.block_on(orders.receive_all(270))), good);
    assert_eq!(bridge.count("route_failing"), 0);
}
