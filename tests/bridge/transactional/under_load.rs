//! Under load, final acknowledgments are sent before they are stored. None of them may be lost.

use std::time::{Duration, Instant};

use test_support::transactional_sender::TransactionalSender;

use super::sequencing::{QUEUE, arrived, called, numbers, read};
use super::until;

const LAST: u32 = 600;

#[tokio::test]
async fn every_message_is_acknowledged_under_load() {
    let (setup, bridge, sender) = called("", "transactional = true").await;
    // Delay confirms, so that a backlog forms.
    setup.system.confirm_after(Duration::from_millis(1));
    sender.send_numbers(1..=LAST).await;
    // Each message waits for the confirm of the one before, which takes a busy machine long. So wait for progress.
    for count in (50..LAST as usize).step_by(50) {
        until("further acknowledgments", || sender.finals().len() >= count).await;
    }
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
    // These messages make the bridge use this session for acknowledgments. The sender acknowledges 32 without delay.
    sender.send_numbers(1..=32).await;
    sender.wait_for_finals(&read(1..=32)).await;
    until("nothing is owed", || bridge.report().final_acks_owed == 0).await;
    sender.machine.inbox.be_silent(true);
    let began = Instant::now();
    // Delayed confirms would form a backlog too, but on a busy machine they add up to the session's timeout.
    setup.system.block("a backlog forms");
    sender.send_numbers(33..=LAST).await;
    setup.system.unblock();
    until("the messages are gone", || bridge.report().routes[0].queue_messages == 0).await;
    // Without acknowledgments the session would time out after 40 s.
    assert!(began.elapsed() < Duration::from_secs(30), "they waited for their sender");
    let owed = u64::from(LAST) - 32;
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
