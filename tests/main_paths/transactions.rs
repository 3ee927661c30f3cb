//! Transactional messages arrive once and in order, in both directions.

use lapin::BasicProperties;
use msmq::wire::MessageClass;
use test_support::receiver::{DESTINATION, OrderAckMode, ReferenceReceiver};
use test_support::transactional_sender::TransactionalSender;

use crate::harness::broker::{Publisher, QueueConsumer, ReceivedDelivery, unique};
use crate::harness::process::{RETURNING, return_route, route, until};
use crate::harness::sender::runtime;
use crate::harness::setup::Setup;

#[test]
fn messages_that_windows_repeats_reach_rabbitmq_once() {
    let broker = crate::broker();
    let exchange = unique("payments");
    let payments = route("payments", &exchange, "x", "transactional = true", "");
    let setup = Setup::with_broker(&broker.uri(), RETURNING, &[("payments", &payments)]);
    let mut windows = TransactionalSender::new("win01", r"OS:bridge01\private$\payments");
    setup.know(&[&windows.machine]);
    runtime().block_on(async {
        let application = QueueConsumer::declare(&broker.uri(), &exchange).await;
        let bridge = setup.spawn();
        windows.machine.switch_on().await;
        windows.connect(bridge.address).await;
        windows.send_numbers(1..=3).await;
        windows.send_numbers(2..=5).await;

        let received = application.receive(5).await;
        assert_eq!(received.iter().map(ReceivedDelivery::ordinal).collect::<Vec<_>>(), [1001, 1002, 1003, 1004, 1005]);
        windows.wait_for_order(5).await;
        windows.wait_for_finals(&[1, 2, 3, 4, 5].map(|number| (number, MessageClass::ACK_RECEIVE))).await;
    });
}

#[test]
fn messages_reach_windows_once_although_the_bridge_is_killed_before_their_acknowledgment() {
    let broker = crate::broker();
    let queue = unique("invoices");
    let runtime = runtime();
    let publisher = runtime.block_on(Publisher::connect(&broker.uri()));
    runtime.block_on(publisher.declare_for_one_consumer(&queue));
    let message =
        |number: u32| (BasicProperties::default().with_message_id(number.to_string().into()), number.to_be_bytes());
    let invoices = return_route(&queue, DESTINATION, "", "delivery = 'transactional'");
    let setup = Setup::with_broker(&broker.uri(), RETURNING, &[("invoices", &invoices)]);
    let windows = ReferenceReceiver::start(OrderAckMode::Withheld);
    setup.write("directory.toml", windows.directory());

    let bridge = setup.spawn();
    runtime.block_on(publisher.publish_all(&queue, (1..=10).map(message)));
    until("Windows has the first messages", || windows.state().accepted.contains(&10));
    bridge.kill();
    windows.state().order_acks = OrderAckMode::AtOnce;
    let _bridge = setup.spawn();
    runtime.block_on(publisher.publish_all(&queue, (11..=20).map(message)));

    until("Windows has the last message", || windows.state().accepted.contains(&20));
    assert_eq!(windows.state().accepted, (1..=20).collect::<Vec<_>>());
}

/// The specification lets Windows resend at the start of a session, or only when its timer expires.
#[test]
fn messages_for_a_name_that_is_added_later_all_arrive() {
    let broker = crate::broker();
    for waits_for_timer in [false, true] {
        let exchange = unique("payments");
        let payments = route("payments", &exchange, "x", "transactional = true", "");
        let setup = Setup::with_broker(&broker.uri(), "accept_as = []", &[("payments", &payments)]);
        let mut windows = TransactionalSender::new("win01", r"OS:shop\private$\payments");
        runtime().block_on(async {
            let application = QueueConsumer::declare(&broker.uri(), &exchange).await;
            let bridge = setup.spawn();
            windows.connect(bridge.address).await;
            windows.send_numbers(1..=3).await;
            bridge.kill();
            setup.edit("accept_as = []", "accept_as = ['shop']");
            let bridge = setup.spawn();
            windows.connect(bridge.address).await;
            if waits_for_timer {
                windows.send_numbers(4..=4).await;
            }
            windows.send_numbers(1..=5).await;
            windows.wait_for_order(5).await;

            let mut received = Vec::new();
            application.receive_until(|all| all.last().is_some_and(|last| last.ordinal() == 1005), &mut received).await;
            let ordinals: Vec<_> = received.iter().map(ReceivedDelivery::ordinal).collect();
            assert_eq!(ordinals, [1001, 1002, 1003, 1004, 1005], "waits for its timer: {waits_for_timer}");
        });
    }
}
