//! Senders that connect from an unexpected address, and impostors that claim a sender's GUID.

use std::net::SocketAddr;

use msmq::wire::{DeliveryMode, UserMessage};
use test_support::relay::relay;
use test_support::transactional_sender::TransactionalSender;

use super::sequencing::{QUEUE, called, read, setup};
use super::until;
use crate::harness::setup::{RunningBridge, Setup};

/// The sender's address in the directory is unreachable.
#[tokio::test]
async fn acknowledgments_go_over_the_session_of_their_sender_whatever_its_address() {
    let (setup, bridge) = setup("", "transactional = true").await;
    let mut sender = TransactionalSender::new("win01", QUEUE);
    sender.machine.address.set_ip([127, 0, 0, 9].into());
    let bridge = knowing(&setup, bridge, &sender).await;
    sender.connect(bridge.address).await;
    sender.send_numbers(1..=3).await;
    sender.wait_for_order(3).await;
    sender.wait_for_finals(&read(1..=3)).await;
    bridge.bridge.stop().await.unwrap();
}

async fn knowing(setup: &Setup, bridge: RunningBridge, sender: &TransactionalSender) -> RunningBridge {
    setup.know(&[&sender.machine]);
    bridge.crash().await;
    setup.start().await
}

/// Returns a peer at another address that has sent a message under the GUID of `sender`.
async fn impostor(sender: &TransactionalSender, bridge: SocketAddr) -> TransactionalSender {
    let mut impostor = TransactionalSender::new("impostor", r"OS:bridge01\private$\nothing");
    impostor.machine.guid = sender.machine.guid;
    impostor.connect(relay([127, 0, 0, 3], bridge).await).await;
    speak(&impostor, 1).await;
    impostor
}

async fn speak(sender: &TransactionalSender, number: u32) {
    let mut message: UserMessage = sender.message(0, 500 + number);
    message.delivery = DeliveryMode::Express;
    sender.send(&[message]).await;
}

/// A sender whose address matches the directory gets its acknowledgments, whenever an impostor connects.
#[tokio::test]
async fn an_impostor_gets_no_acknowledgments_of_a_machine_in_the_directory() {
    let (setup, bridge) = setup("", "transactional = true").await;
    let mut sender = TransactionalSender::new("win01", QUEUE);
    let bridge = knowing(&setup, bridge, &sender).await;
    let impostor = impostor(&sender, bridge.address).await;
    sender.connect(bridge.address).await;
    setup.system.disconnect("away");
    sender.send_numbers(1..=3).await;
    speak(&impostor, 2).await;
    sender.wait_for_order(3).await;
    speak(&impostor, 3).await;
    setup.system.reconnect();
    sender.wait_for_finals(&read(1..=3)).await;
    assert_eq!(impostor.machine.inbox.messages().len(), 0);
    bridge.bridge.stop().await.unwrap();
}

/// If a machine is not in the directory, an impostor gets its acknowledgments only until the real machine sends again.
#[tokio::test]
async fn a_machine_that_is_back_gets_its_acknowledgments_again() {
    let (setup, bridge, mut sender) = called("", "transactional = true").await;
    setup.system.disconnect("away");
    sender.send_numbers(1..=2).await;
    sender.wait_for_order(2).await;
    sender.disconnect();
    until("it is away", || bridge.report().sessions.is_empty()).await;
    let impostor = impostor(&sender, bridge.address).await;
    setup.system.reconnect();
    impostor.wait_for_finals(&read(1..=2)).await;
    sender.connect(bridge.address).await;
    sender.send_numbers(3..=5).await;
    sender.wait_for_order(5).await;
    sender.wait_for_finals(&read(3..=5)).await;
    assert_eq!(impostor.finals().len(), 2);
    bridge.bridge.stop().await.unwrap();
}
