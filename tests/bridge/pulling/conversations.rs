//! Pulled messages that are sent on or answered, and replies that are pulled.

use connector_api::{IncomingMessage, Message};
use msmq::wire::{MessageId, QueueField, UserMessage};
use test_support::machine::FakeQueueManager;
use test_support::queued_packet::QueueForm;
use test_support::remote_read::RemoteReadServer;

use super::fixture::{machine, pulling, setup_with, windows};
use crate::harness::bridge::arrived;
use crate::harness::orders_route::{ORDERS, message};
use crate::harness::setup::{Setup, incoming, route};

const REPLIES: &str = r"private$\replies";

async fn switched_on(name: &str) -> FakeQueueManager {
    let mut machine = FakeQueueManager::new(name);
    machine.switch_on().await;
    machine
}

/// Lists the machines by address only, so that the bridge does not know their GUIDs.
fn setup(windows: &RemoteReadServer, machines: &[&FakeQueueManager], routes: &[(&str, String)]) -> Setup {
    let addresses = machines.iter().map(|machine| format!("{} = '{}'\n", machine.name, machine.address));
    let section = machine("win01", "127.0.0.1", windows.mapper_port());
    setup_with(&format!("{section}\n[addresses]\n{}", addresses.collect::<String>()), routes)
}

fn delivery(message: &Message) -> IncomingMessage {
    IncomingMessage { message_id: Some(message.message_id.clone()), headers: message.headers.clone(), ..incoming("on") }
}

/// Pulls five messages from a queue of win01, sends them on to `destination`, and returns how many have kept their ids.
async fn kept_ids(queue: &str, machines: &[&FakeQueueManager], destination: &FakeQueueManager) -> usize {
    let windows = windows();
    windows.create_queue(queue);
    for ordinal in 1..=5 {
        windows.push(queue, message(ordinal).to_packet().unwrap());
    }
    let there = pulling("orders", "safe", "").1.replace(ORDERS, queue);
    let setup = setup(&windows, machines, &[("orders", there), ("on", route(&destination.queue("next"), "", ""))]);
    let running = setup.start().await;
    let before = destination.inbox.messages().len();
    for message in arrived(&setup.system, 5).await {
        setup.system.put("out", delivery(&message));
    }
    let sent = destination.wait_for(before + 5).await.split_off(before);
    running.bridge.stop().await.unwrap();
    sent.iter().zip(1..).filter(|(sent, ordinal)| sent.id() == message(*ordinal).id()).count()
}

#[tokio::test]
async fn a_pulled_message_keeps_its_id_only_for_a_machine_that_cannot_have_seen_it() {
    let (win01, win02) = (switched_on("win01").await, switched_on("win02").await);
    assert_eq!(kept_ids(ORDERS, &[&win01], &win01).await, 0);
    assert_eq!(kept_ids(ORDERS, &[&win01, &win02], &win02).await, 5);
    assert_eq!(kept_ids("system$;deadletter", &[&win01, &win02], &win02).await, 0, "win01 may have sent it there");

    let mut alias = FakeQueueManager::new("alias");
    alias.guid = win01.guid;
    alias.switch_on().await;
    assert_eq!(kept_ids(ORDERS, &[&win01, &alias], &alias).await, 0);
    let unreachable = FakeQueueManager::new("win01");
    assert_eq!(kept_ids(ORDERS, &[&unreachable, &win02], &win02).await, 0, "win02 may be another name of it");
}

#[tokio::test]
async fn a_reply_reaches_a_numbered_response_queue_of_the_pulled_machine() {
    let (windows, win01) = (windows(), switched_on("win01").await);
    let mut request = message(1);
    (request.user.source_queue_manager, request.user.response) = (win01.guid, QueueField::PrivateOnSource(11));
    windows.push(ORDERS, request.to_packet().unwrap());
    let setup = setup(&windows, &[&win01], &[pulling("orders", "safe", ""), ("back", route("{reply_to}", "", ""))]);
    let _running = setup.start().await;
    let pulled = arrived(&setup.system, 1).await.remove(0);
    let correlation_id = Some(pulled.message_id.clone());
    setup.system.put("out", IncomingMessage { correlation_id, headers: pulled.headers, ..incoming("done") });
    let reply = win01.wait_for(1).await.remove(0);
    assert_eq!(reply.destination(), request.response_queue());
    assert_eq!(reply.properties.correlation_id, request.id().to_wire());
}

/// Sends a request to a service that replies to `private$\replies` of its own machine. Returns both messages.
async fn call(routing_key: &str, to: &str, reply_to: Option<&str>) -> (UserMessage, Message) {
    let (windows, win01) = (windows(), switched_on("win01").await);
    windows.create_queue(REPLIES);
    let replies = format!(
        "[from]\nmachine = 'win01'\nqueue = 'DIRECT=OS:win01\\{REPLIES}'\n[to]\nconnector = 'memory'\nexchange = ''\n\
         routing_key = '{routing_key}'"
    );
    let setup = setup(&windows, &[&win01], &[("replies", replies), ("calls", route(&win01.queue("prices"), "", to))]);
    let running = setup.start().await;
    let (correlation_id, reply_to) = (Some("order-17".to_owned()), reply_to.map(str::to_owned));
    setup.system.put("out", IncomingMessage { correlation_id, reply_to, ..incoming("?") });
    let request = win01.wait_for(1).await.remove(0);
    assert_ne!(request.properties.correlation_id, [0; MessageId::SIZE]);
    windows.push(REPLIES, QueueForm { correlation_id: request.id().to_wire(), ..QueueForm::new(9, "!") }.build());
    let reply = arrived(&setup.system, 1).await.remove(0);
    running.bridge.stop().await.unwrap();
    (request, reply)
}

#[tokio::test]
async fn a_reply_that_is_pulled_reaches_its_client_with_the_correlation_id() {
    let named = r"response_queue = 'DIRECT=OS:win01\private$\replies'";
    for (routing_key, to, reply_to, expected) in [
        ("{reply_to}", "", Some("client-3"), "client-3"),
        ("{reply_to}", named, Some("client-3"), "client-3"),
        ("answers", "", Some("answers"), "answers"),
        ("answers", named, Some("elsewhere"), "answers"),
        ("answers", named, None, "answers"),
    ] {
        let (request, reply) = call(routing_key, to, reply_to).await;
        let case = format!("{routing_key} {to} {reply_to:?}");
        assert_eq!(request.response_queue_text(), Some(format!(r"DIRECT=OS:win01\{REPLIES}")), "{case}");
        assert_eq!(
            (reply.address.routing_key.as_str(), reply.correlation_id.as_deref()),
            (expected, Some("order-17")),
            "{case}"
        );
    }
}
