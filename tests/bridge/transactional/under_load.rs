//! Under load, final acknowledgments are sent before they are stored. None of them may be lost.

use std::time::{Duration, Instant};

use test_support::transactional_sender::TransactionalSender;

use super::sequencing::{QUEUE, arrived, called, numbers, read};
use super::until;

const LAST: u32 = 600;

#[tokio::test]
async fn every_message_is_acknowledged_under_load() {
    let (setup, bridge, sender) = called("", "transactional = true").await;
    // Delay confirms, so that many messages are in flight.
    setup.system.confirm_after(Duration::from_millis(1));
    sender.send_numbers(1..=LAST).await;
    sender.wait_for_order(LAST).await;
    sender.wait_for_finals(&read(1..=LAST)).await;
    until("nothing is left", || bridge.report().routes[0].queue_messages == 0).await;
    until("nothing is owed", || bridge.report().final_acks_owed == 0).await;
    assert_eq!(arrived(&setup), numbers(1..=LAST));
    bridge.bridge.stop().await.unwrap();
}

/// The sender keeps its session open but acknowledges nothing. Forwarding continues, and its final acknowledgments are
/// stored.
#[tokio::test]
async fn acknowledgments_for_a_frozen_sender_wait_on_disk() {
    let (setup, bridge, mut sender) = called("", "transactional = true").await;
    setup.system.confirm_after(Duration::from_millis(1));
    // These messages make the bridge use this session for acknowledgments.
    sender.send_numbers(1..=10).await;
    sender.wait_for_finals(&read(1..=10)).await;
    until("nothing is owed", || bridge.report().final_acks_owed == 0).await;
    sender.machine.inbox.be_silent(true);
    let began = Instant::now();
    sender.send_numbers(11..=LAST).await;
    until("the messages are gone", || bridge.report().routes[0].queue_messages == 0).await;
    // Without acknowledgments the session would time out after 40 s.
    assert!(began.elapsed() < Duration::from_secs(30), "they waited for their sender");
    let owed = u64::from(LAST) - 10;
    until("they are owed", || bridge.report().final_acks_owed >= owed).await;
    bridge.crash().await;
    let bridge = setup.start().await;
    sender.disconnect();
    sender.machine.inbox.be_silent(false);
    sender.connect(bridge.address).await;
    sender.wait_for_finals(&read(1..=LAST)).await;
    until("nothing is owed", || bridge.report().final_acks_owed == 0).await;
    assert_eq!(arrived(&setup), numbers(1..=LAST), "each once");
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn each_sender_has_one_message_in_flight() {
    let (setup, bridge, first) = called("", "transactional = true").await;
    let mut second = TransactionalSender::new("win02", QUEUE);
    second.connect(bridge.address).await;
    setup.system.confirm_after(Duration::from_hours(1));
    first.send_numbers(1..=5).await;
    second.send_numbers(1..=5).await;
    until("both have begun", || arrived(&setup).len() >= 2).await;
    assert_eq!(arrived(&setup), numbers([1, 1]));
}
