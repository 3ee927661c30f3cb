//! Request and reply the other way round: pika clients call a Windows service.

use std::process::{Child, Command, Stdio};

use lapin::BasicProperties;
use msmq::wire::UserMessage;
use serde_json::{Value, json};
use testkit::{Proxy, SharedBroker};

use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, unique};
use crate::harness::process::{RETURNING, return_route, route};
use crate::harness::sender::{deliver, message_to, runtime};
use crate::harness::setup::Setup;
use crate::message_format::python;

pub(crate) const IDS: [&str; 3] = ["0F8FAD5B-D9CB-469F-A165-70867728950E", "1", "Käse 7/\\"];

struct Service {
    uri: String,
    queue: String,
    setup: Setup,
    machine: BlockingMachine,
}

impl Service {
    fn new() -> Self {
        Self::with_bridge_uri(&SharedBroker::uri().unwrap())
    }

    fn with_bridge_uri(bridge_uri: &str) -> Self {
        let (uri, queue) = (SharedBroker::uri().unwrap(), unique("service"));
        runtime().block_on(async { Publisher::connect(&uri).await.declare(&queue, None).await });
        let calls = return_route(&queue, r"DIRECT=OS:win01\private$\service", "", "");
        let replies = route("replies", "", "{reply_to}", "", "");
        let setup = Setup::with_broker(bridge_uri, RETURNING, &[("calls", &calls), ("replies", &replies)]);
        let machine = BlockingMachine::known_to(&setup, "win01");
        Self { uri, queue, setup, machine }
    }

    fn call(&self, kind: &str, ids: &[&str]) -> Child {
        call(&self.uri, &self.queue, kind, ids)
    }
}

/// Starts a client that sends a request for each correlation id. `kind` is `exclusive` or `direct`.
pub(crate) fn call(uri: &str, queue: &str, kind: &str, ids: &[&str]) -> Child {
    let mut client = Command::new(python());
    client.args(["tests/e2e/replies/call_with_pika.py", uri, queue, kind]).args(ids);
    client.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap()
}

/// Replies as a Windows service does: to the response queue, with the request's id or its correlation id.
pub(crate) fn reply(request: &UserMessage, ordinal: u32, echoes: bool) -> UserMessage {
    let queue = request.response_queue().expect("a response queue").to_string();
    let mut reply = message_to(queue.strip_prefix("DIRECT=").unwrap(), ordinal);
    reply.properties.correlation_id = if echoes { request.properties.correlation_id } else { request.id().to_wire() };
    reply.properties.body = request.properties.body.clone();
    reply
}

#[track_caller]
pub(crate) fn assert_replied(client: Child, kind: &str, ids: &[&str]) {
    let output = client.wait_with_output().unwrap();
    assert!(output.status.success());
    let expected: Vec<_> = ids.iter().map(|id| json!({"correlation_id": id, "body": format!("{kind} {id}")})).collect();
    assert_eq!(serde_json::from_slice::<Value>(&output.stdout).unwrap(), json!(expected));
}

#[test]
fn clients_with_the_same_ids_get_their_own_replies_under_both_conventions_after_a_crash() {
    for echoes in [false, true] {
        let service = Service::new();
        let bridge = service.setup.spawn();
        let clients = ["exclusive", "direct"].map(|kind| (service.call(kind, &IDS), kind));
        let requests = service.machine.wait_for(2 * IDS.len());
        bridge.kill();
        let bridge = service.setup.spawn();
        let replies: Vec<_> =
            requests.iter().zip(1..).map(|(request, number)| reply(request, number, echoes)).collect();
        deliver(bridge.address, &replies);
        for (client, kind) in clients {
            assert_replied(client, kind, &IDS);
        }
        assert_eq!(bridge.count("message_set_aside"), 0);
        assert!(bridge.stop().success());
    }
}

/// RabbitMQ closes the connection that uses the last address, which is from a node that it does not know.
#[test]
fn replies_for_clients_that_have_gone_are_set_aside_and_delay_no_other() {
    let service = Service::new();
    let bridge = service.setup.spawn();
    let gone = ["amq.gen-gone", "amq.rabbitmq.reply-to.g1h2AA5yZXBseUA1NTU2MjYxMwAAAewAAAAAay++KQ==.a2V5"];
    runtime().block_on(async {
        let publisher = Publisher::connect(&service.uri).await;
        for reply_to in gone {
            publisher.publish(&service.queue, BasicProperties::default().with_reply_to(reply_to.into()), b"").await;
        }
    });
    service.machine.wait_for(gone.len());
    let client = service.call("direct", &["1"]);
    let requests = service.machine.wait_for(gone.len() + 1);
    let replies: Vec<_> = requests.iter().zip(1..).map(|(request, number)| reply(request, number, false)).collect();
    deliver(bridge.address, &replies);
    assert_replied(client, "direct", &["1"]);
    for address in gone {
        bridge.wait_for_words("message_set_aside", &[address]);
    }

    // The client has closed its connection, and the broker has confirmed that.
    let has_disconnected = |line: &Value| {
        line["event"] == "message_set_aside"
            && line["reason"].as_str().unwrap().contains("the requester has disconnected")
    };
    deliver(bridge.address, &[reply(&requests[gone.len()], 9, false)]);
    bridge.wait_for_count(2, has_disconnected);
    assert_eq!((bridge.count("message_set_aside"), bridge.count("requester_unchecked")), (3, 0));
    assert_eq!(bridge.count("connector_down"), 0);
    assert!(bridge.stop().success());
}

#[test]
fn a_direct_reply_is_published_with_a_warning_if_the_broker_allows_no_more_connections() {
    let broker: lapin::uri::AMQPUri = SharedBroker::uri().unwrap().parse().unwrap();
    let proxy = Proxy::to(broker.authority.port).unwrap();
    let service = Service::with_bridge_uri(&proxy.uri());
    let bridge = service.setup.spawn();
    for (kind, number) in [("exclusive", 1), ("direct", 2)] {
        let client = service.call(kind, &["1"]);
        let request = service.machine.wait_for(number as usize).pop().unwrap();
        deliver(bridge.address, &[reply(&request, number, false)]);
        assert_replied(client, kind, &["1"]);
        // The first call has opened the connections for consuming and publishing.
        proxy.refuse_new_connections();
    }
    bridge.wait_for_event("requester_unchecked");
    assert!(bridge.stop().success());
}
