//! Administration acknowledgments that the bridge sends and receives.

use std::net::SocketAddr;

use bytes::Bytes;
use connector_api::Address;
use connector_api::memory::PublishResponse;
use msmq::wire::{
    AckRequest, DeliveryMode, FormatName, Guid, MessageClass, MessageId, QueueField, UserMessage, WideText,
};
use test_support::machine::FakeQueueManager;
use test_support::relay::relay;

use super::{body, eventually, until};
use crate::harness::setup::{RunningBridge, Setup, incoming, inward, route};

const EVERYTHING: u8 = 0x0F;

/// Returns a message from another machine to a direct format name.
pub(crate) fn message(direct: &str, ordinal: u32) -> UserMessage {
    let mut message = crate::harness::bridge::message(Guid::from_random([9; 16]), direct, ordinal);
    message.properties.label = Some(WideText::from_text("label"));
    message.properties.app_specific = 77;
    message.properties.set_body(Bytes::from(format!("body {ordinal}")), 8);
    message
}

fn asking(admin: &str, direct: &str, ordinal: u32) -> UserMessage {
    let mut message = message(direct, ordinal);
    let admin: FormatName = admin.parse().unwrap();
    message.user.admin = QueueField::naming(&admin, Guid::NULL).unwrap();
    message.properties.ack_request = AckRequest(EVERYTHING);
    message
}

pub(crate) async fn send(address: SocketAddr, messages: &[UserMessage]) {
    send_as(Guid::from_random([9; 16]), address, messages).await;
}

pub(crate) async fn send_as(sender: Guid, address: SocketAddr, messages: &[UserMessage]) {
    crate::harness::bridge::send_as(sender, address, messages.iter().cloned()).await;
}

fn classes(messages: &[UserMessage]) -> Vec<MessageClass> {
    messages.iter().map(|message| message.properties.class).collect()
}

async fn setup(process: &str, from: &str) -> (FakeQueueManager, Setup, RunningBridge) {
    let mut machine = FakeQueueManager::new("admin");
    machine.switch_on().await;
    let setup = Setup::new(process, &[("in", inward("orders", "orders", from))]);
    setup.know(&[&machine]);
    let running = setup.start().await;
    (machine, setup, running)
}

#[tokio::test]
async fn arrival_and_receipt_are_acknowledged() {
    let (machine, setup, bridge) = setup("", "").await;
    // The broker rejects publishes for now.
    let address = Address { exchange: "orders".to_owned(), routing_key: "x".to_owned() };
    setup.system.treat(address.clone(), PublishResponse::Nack);
    let mut express = asking(&machine.queue("acks"), r"OS:bridge01\private$\orders", 2);
    express.delivery = DeliveryMode::Express;
    let sent = [asking(&machine.queue("acks"), r"OS:bridge01\private$\orders", 1), express];
    send(bridge.address, &sent).await;
    let reached = machine.wait_for(2).await;
    assert_eq!(classes(&reached), [MessageClass::ACK_REACH_QUEUE; 2]);
    for (acknowledgment, original) in reached.iter().zip(&sent) {
        assert_eq!(MessageId::from_wire(acknowledgment.properties.correlation_id), original.id());
        assert_eq!(acknowledgment.destination().unwrap().to_string(), machine.queue("acks"));
        assert_eq!(acknowledgment.response_queue(), original.destination());
        assert_eq!(acknowledgment.delivery, original.delivery);
        assert_eq!(acknowledgment.properties.label, original.properties.label);
        assert_eq!(acknowledgment.properties.app_specific, 77);
        assert_eq!(acknowledgment.id().source, setup.guid);
        assert_eq!(acknowledgment.properties.ack_request, AckRequest(0));
        assert_eq!(body(acknowledgment), "", "a positive one has no body");
    }
    setup.system.treat(address, PublishResponse::Accept);
    let received = machine.wait_for(4).await.split_off(2);
    assert_eq!(classes(&received), [MessageClass::ACK_RECEIVE; 2]);
    assert_eq!(MessageId::from_wire(received[0].properties.correlation_id), sent[0].id());
    bridge.bridge.stop().await.unwrap();
}

/// The classes that Windows withholds by default are sent only with `insecure_nacks`.
#[tokio::test]
async fn refusals_are_answered_with_their_class() {
    for (insecure, unknown) in [(false, None), (true, Some(MessageClass::NACK_BAD_DST_Q))] {
        let (machine, _site, bridge) = setup(&format!("insecure_nacks = {insecure}"), "").await;
        let acks = machine.queue("acks");
        let mut expired = asking(&acks, r"OS:bridge01\private$\orders", 2);
        expired.user.sent_time -= 100;
        expired.base.time_to_reach_queue = 10;
        let mut too_far = asking(&acks, r"OS:bridge01\private$\orders", 3);
        too_far.user.flags |= 0x1E;
        let mut quiet = asking(&acks, r"OS:bridge01\private$\nothing", 4);
        quiet.properties.ack_request = AckRequest(AckRequest::POSITIVE_ARRIVAL);
        let mut about = asking(&acks, r"OS:bridge01\private$\nothing", 5);
        about.properties.class = MessageClass::ACK_RECEIVE;
        let unknown_queue = asking(&acks, r"OS:bridge01\private$\nothing", 1);
        send(bridge.address, &[unknown_queue, expired, too_far, quiet, about]).await;
        let mut good = asking(&acks, r"OS:bridge01\private$\orders", 6);
        good.properties.ack_request = AckRequest(AckRequest::POSITIVE_ARRIVAL);
        send(bridge.address, &[good]).await;
        let told = [
            MessageClass::NACK_REACH_QUEUE_TIMEOUT,
            MessageClass::NACK_HOP_COUNT_EXCEEDED,
            MessageClass::ACK_REACH_QUEUE,
        ];
        let wanted: Vec<_> = unknown.into_iter().chain(told).collect();
        let answers = machine.wait_for(wanted.len()).await;
        assert_eq!(classes(&answers), wanted, "nothing else was asked for");
        assert_eq!(body(&answers[wanted.len() - 2]), "body 3", "a negative one has the original's body");
        bridge.bridge.stop().await.unwrap();
    }
}

/// Outgoing messages request acknowledgments as configured. The bridge accepts them, and forwards them if their queue
/// has a route.
#[tokio::test]
async fn acknowledgments_for_sent_messages_are_accepted() {
    for forwarded in [false, true] {
        let mut machine = FakeQueueManager::new("acknowledging");
        machine.switch_on().await;
        let mut routes = vec![("back", route(&machine.queue("q"), "", "ack = [\"reach\", \"receive\"]"))];
        if forwarded {
            routes.push(("acks", inward("acks", "acks", "")));
        }
        let setup = Setup::new("", &routes);
        setup.know(&[&machine]);
        let bridge = setup.start().await;
        setup.system.put("out", incoming("question"));
        let sent = machine.wait_for(1).await.remove(0);
        assert_eq!(sent.properties.ack_request, AckRequest(EVERYTHING));
        assert_eq!(sent.admin_queue().unwrap().to_string(), r"DIRECT=OS:bridge01\private$\acks");
        let mut acknowledgment = message(r"OS:bridge01\private$\acks", 1);
        acknowledgment.properties.class = MessageClass::NACK_ACCESS_DENIED;
        acknowledgment.properties.correlation_id = sent.id().to_wire();
        send(bridge.address, &[acknowledgment]).await;
        if forwarded {
            let arrived = eventually("the acknowledgment", || setup.system.arrived().pop()).await;
            assert_eq!(arrived.correlation_id, Some(sent.id().to_string()));
            assert_eq!(arrived.headers.get("msmq-class"), Some(&connector_api::Value::Int(0x8004)));
        }
        assert_eq!(bridge.report().rejected_without_route, 0);
        bridge.bridge.stop().await.unwrap();
    }
}

/// An acknowledgment is stored in the same transaction as the change that it reports.
#[tokio::test]
async fn an_acknowledgment_that_can_t_be_delivered_waits() {
    let mut machine = FakeQueueManager::new("late");
    let setup = Setup::new("", &[("in", inward("orders", "orders", ""))]);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    send(bridge.address, &[asking(&machine.queue("acks"), r"OS:bridge01\private$\orders", 1)]).await;
    until("two acknowledgments wait", || {
        bridge.report().outgoing.first().is_some_and(|queue| queue.queue_messages == 2)
    })
    .await;
    bridge.crash().await;
    let bridge = setup.start().await;
    machine.switch_on().await;
    let answers = machine.wait_for(2).await;
    assert_eq!(classes(&answers), [MessageClass::ACK_REACH_QUEUE, MessageClass::ACK_RECEIVE]);
    bridge.bridge.stop().await.unwrap();
}

/// One address that requests acknowledgments to many destinations gets only half of the destination limit. Senders at
/// other addresses still get both immediate and later acknowledgments.
#[tokio::test(flavor = "multi_thread")]
async fn one_peer_cannot_exhaust_the_destination_limit_with_administration_queues() {
    const SHARE: usize = 500;
    let (machine, _site, bridge) = setup("", "").await;
    let orders = r"OS:bridge01\private$\orders";
    let everywhere = (0..2 * SHARE as u32 + 50).map(|number| {
        let nowhere = Guid::derived(Guid::NULL, &number.to_string());
        let mut message = asking(&format!(r"PRIVATE={nowhere}\1"), orders, number + 1);
        message.properties.ack_request = AckRequest(AckRequest::POSITIVE_ARRIVAL);
        message
    });
    let stranger = relay([127, 0, 0, 2], bridge.address).await;
    send_as(Guid::from_random([8; 16]), stranger, &everywhere.collect::<Vec<_>>()).await;
    assert_eq!(bridge.report().outgoing.len(), SHARE);

    let at_once = asking(&machine.queue("acks"), orders, 10_001);
    let mut later = asking(&machine.queue("read"), orders, 10_002);
    later.properties.ack_request = AckRequest(AckRequest::POSITIVE_READ);
    send(bridge.address, &[at_once, later]).await;
    let answers = machine.wait_for(3).await;
    let told = |queue: &str| answers.iter().filter(|it| it.destination().unwrap().to_string() == queue).count();
    assert_eq!((told(&machine.queue("acks")), told(&machine.queue("read"))), (2, 1));
    bridge.bridge.stop().await.unwrap();
}
