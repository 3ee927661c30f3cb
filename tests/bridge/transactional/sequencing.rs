//! Acceptance of transactional messages, and the acknowledgments that their sender receives.

use connector_api::Value;
use msmq::wire::{
    BaseHeader, DebugHeader, DeliveryMode, FormatName, Guid, MessageClass, MessageId, QueueField, TxSequenceId,
    UserMessage,
};
use test_support::machine::FakeQueueManager;
use test_support::transactional_sender::{SEQUENCE, TransactionalSender, final_body, order_body};

use super::until;
use crate::harness::setup::{RunningBridge, Setup, inward};

pub(crate) const QUEUE: &str = r"OS:bridge01\private$\orders";

pub(crate) async fn setup(process: &str, from: &str) -> (Setup, RunningBridge) {
    let setup = Setup::new(process, &[("in", inward("orders", "orders", from))]);
    let running = setup.start().await;
    (setup, running)
}

/// Like `site`, and also returns a connected sender.
pub(crate) async fn called(process: &str, from: &str) -> (Setup, RunningBridge, TransactionalSender) {
    let (setup, bridge) = setup(process, from).await;
    let mut sender = TransactionalSender::new("win01", QUEUE);
    sender.connect(bridge.address).await;
    (setup, bridge, sender)
}

pub(crate) fn arrived(setup: &Setup) -> Vec<String> {
    let messages = setup.system.arrived();
    messages.iter().map(|message| String::from_utf8(message.body.bytes().to_vec()).unwrap()).collect()
}

pub(crate) fn numbers(numbers: impl IntoIterator<Item = u32>) -> Vec<String> {
    numbers.into_iter().map(|number| number.to_string()).collect()
}

pub(crate) fn read(numbers: impl IntoIterator<Item = u32>) -> Vec<(u32, MessageClass)> {
    numbers.into_iter().map(|number| (number, MessageClass::ACK_RECEIVE)).collect()
}

#[tokio::test]
async fn each_message_gets_an_order_and_a_final_acknowledgment() {
    let (setup, bridge, sender) = called("", "transactional = true").await;
    sender.send_numbers(1..=5).await;
    sender.wait_for_order(5).await;
    sender.wait_for_finals(&read(1..=5)).await;
    assert_eq!(arrived(&setup), numbers(1..=5));

    // Order acknowledgments are batched: one covers all messages unless the disk is slower than the batching delay.
    let orders = sender.order_acks();
    assert!(orders.len() < 5, "one for each");
    let order = orders.last().unwrap();
    let body = order_body(order);
    assert_eq!((body.sequence_id, body.previous_sequence_number), (SEQUENCE, 4));
    let last = sender.final_acks().pop().unwrap();
    let body = final_body(&last);
    assert_eq!((body.sequence_id, body.previous_sequence_number), (SEQUENCE, 4));
    assert_eq!(body.message, MessageId { source: sender.machine.guid, ordinal: 1005 });
    for (ack, delivery) in [(order, DeliveryMode::Express), (&last, DeliveryMode::Recoverable)] {
        let QueueField::Direct(direct) = &ack.user.destination else { panic!("{:?}", ack.user.destination) };
        assert_eq!(direct.name.to_text(), r"TCP:127.0.0.1\PRIVATE$\order_queue$");
        assert_eq!((ack.base.flags & 0x7, ack.id().source, &ack.delivery), (0, setup.guid, &delivery));
        assert_eq!((ack.properties.body_type, ack.properties.correlation_id), (0, [0; 20]));
    }

    let message = setup.system.arrived().pop().unwrap();
    let Some(Value::Table(transaction)) = message.headers.get("msmq-transaction") else { panic!("no such header") };
    assert_eq!(transaction.get("index"), Some(&Value::Int(7)));
    assert_eq!(transaction.get("first"), Some(&Value::Bool(true)));
    assert_eq!(transaction.get("last"), Some(&Value::Bool(true)));
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_duplicate_is_acknowledged_again_but_not_delivered_again() {
    let (setup, bridge, mut sender) = called("", "transactional = true").await;
    sender.send_numbers(1..=3).await;
    sender.wait_for_order(3).await;
    sender.disconnect();
    sender.connect(bridge.address).await;
    // Resend, as if both acknowledgments had been lost.
    sender.send_numbers(1..=4).await;
    sender.wait_for_order(4).await;
    sender.wait_for_finals(&read(1..=4)).await;
    assert_eq!(arrived(&setup), numbers(1..=4));
    let before = sender.ordered().len();
    sender.send_numbers(2..=2).await;
    until("another order acknowledgment", || sender.ordered().len() > before).await;
    assert_eq!(sender.ordered().last(), Some(&4));
    assert_eq!(bridge.report().routes[0].duplicates, 4);
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn nothing_overtakes_a_message_that_is_missing() {
    let (setup, bridge, sender) = called("", "transactional = true").await;
    sender.send(&[sender.message(0, 1), sender.message(2, 3), sender.message(3, 4)]).await;
    sender.wait_for_order(1).await;
    sender.wait_for_finals(&read(1..=1)).await;
    sender.send_numbers(2..=4).await;
    sender.wait_for_order(4).await;
    sender.wait_for_finals(&read(1..=4)).await;
    // Messages 5 and 6 expire at the sender, which then starts a new sequence.
    let next = |previous, number| {
        let mut message = sender.message(previous, number);
        let DeliveryMode::Transactional(header) = &mut message.delivery else { panic!("it is transactional") };
        header.sequence_id = TxSequenceId { ordinal: 2, ..SEQUENCE };
        message.user.message_id += 100;
        message
    };
    sender.send(&[sender.message(4, 7), next(0, 1)]).await;
    // A late message of the old sequence is ignored.
    sender.send(&[sender.message(7, 8), next(1, 2)]).await;
    until("those of both", || arrived(&setup) == numbers([1, 2, 3, 4, 7, 1, 2])).await;
    bridge.bridge.stop().await.unwrap();
}

/// There is one sequence for each sending machine and destination name.
#[tokio::test]
async fn sequences_are_separate_per_name_and_machine() {
    let (setup, bridge) = setup("", "transactional = true").await;
    let mut first = TransactionalSender::new("win01", QUEUE);
    let mut second = TransactionalSender::new("win02", QUEUE);
    let mut other_name = TransactionalSender::new("win01", r"TCP:127.0.0.1\private$\Orders");
    for sender in [&mut first, &mut second, &mut other_name] {
        sender.connect(bridge.address).await;
        sender.send_numbers(1..=2).await;
    }
    until("all", || arrived(&setup) == numbers([1, 2, 1, 2, 1, 2])).await;
    second.wait_for_order(2).await;
    second.wait_for_finals(&read(1..=2)).await;
    bridge.bridge.stop().await.unwrap();
}

/// The two sequences are interleaved on one session.
#[tokio::test]
async fn a_session_to_two_names_has_two_sequences() {
    let (setup, bridge) = setup("", "transactional = true").await;
    let mut sender = TransactionalSender::new("win01", QUEUE);
    let other_name = TransactionalSender::new("win01", r"TCP:127.0.0.1\private$\Orders");
    sender.connect(bridge.address).await;
    let messages = [(0, 1), (1, 2)].map(|(previous, number)| {
        let mut other = other_name.message(previous, number);
        other.user.message_id += 100;
        [sender.message(previous, number), other]
    });
    sender.send(&messages.concat()).await;
    until("all", || arrived(&setup) == numbers([1, 1, 2, 2])).await;
    bridge.bridge.stop().await.unwrap();
}

/// Transactional messages keep their order regardless of priority, alongside non-transactional ones.
#[tokio::test]
async fn a_mixed_queue_keeps_the_order_of_transactional_messages() {
    let (setup, bridge, sender) = called("", "transactional = \"both\"").await;
    setup.system.disconnect("away");
    let with_priority = |previous, number, priority| {
        let mut message: UserMessage = sender.message(previous, number);
        message.base.flags = priority;
        message
    };
    let mut plain = sender.message(0, 9);
    plain.delivery = DeliveryMode::Recoverable;
    sender.send(&[with_priority(0, 1, 1), with_priority(1, 2, 7), with_priority(2, 3, 0), plain]).await;
    setup.system.reconnect();
    until("all four", || arrived(&setup) == numbers([9, 1, 2, 3])).await;
    sender.wait_for_finals(&read(1..=3)).await;
    bridge.bridge.stop().await.unwrap();
}

/// A message with tracing enabled produces a report message on arrival.
#[tokio::test]
async fn a_traced_message_is_reported() {
    let (setup, bridge) = setup("", "transactional = \"both\"").await;
    let mut sender = TransactionalSender::new("win01", QUEUE);
    let mut reports = FakeQueueManager::new("monitor");
    let queue = Guid::from_random([5; 16]);
    reports.switch_on().await;
    setup.know(&[&reports]);
    setup.know_queue(&reports, "reports", queue);
    bridge.crash().await;
    let bridge = setup.start().await;
    sender.connect(bridge.address).await;
    let mut traced = sender.message(0, 1);
    traced.base.flags |= BaseHeader::TRACE;
    traced.debug = Some(DebugHeader { queue: Some(queue), ..DebugHeader::default() });
    sender.send(&[traced, sender.message(1, 2)]).await;
    let report = reports.wait_for(1).await.remove(0);
    assert_eq!(report.properties.class, MessageClass::REPORT);
    assert_eq!(report.destination(), Some(FormatName::Public { queue, suffix: None }));
    let label = report.properties.label.unwrap().to_text();
    assert!(label.contains(":000003E9:00 received by "), "{label}");
    sender.wait_for_order(2).await;
    assert_eq!(reports.inbox.messages().len(), 1, "only what is traced");
    bridge.bridge.stop().await.unwrap();
}
