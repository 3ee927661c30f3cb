//! Sequence state and pending acknowledgments survive crashes and disconnects.

use msmq::wire::{FormatName, QueueField};
use test_support::transactional_sender::TransactionalSender;

use super::sequencing::{QUEUE, arrived, called, numbers, read, setup};
use super::{eventually, until};

#[tokio::test]
async fn a_sequence_continues_after_a_crash() {
    let (setup, bridge, mut sender) = called("", "transactional = true").await;
    sender.send_numbers(1..=3).await;
    until("three", || arrived(&setup).len() == 3).await;
    bridge.crash().await;
    let bridge = setup.start().await;
    sender.connect(bridge.address).await;
    // The order acknowledgment was lost in the crash, so the sender resends everything and adds one message.
    sender.send_numbers(1..=4).await;
    sender.wait_for_order(4).await;
    until("four", || arrived(&setup).len() >= 4).await;
    let mut finals: Vec<_> = eventually("four final ones", || {
        let finals = sender.finals();
        (finals.len() >= 4).then_some(finals)
    })
    .await;
    finals.sort_by_key(|(number, _)| *number);
    // A confirm received just before the crash may not have been stored. That message is then published and
    // acknowledged again.
    finals.dedup();
    assert_eq!(finals, read(1..=4));
    let mut published = arrived(&setup);
    published.sort();
    published.dedup();
    assert_eq!(published, numbers(1..=4));
    bridge.bridge.stop().await.unwrap();
}

/// Pending acknowledgments wait on disk until their machine opens a session.
#[tokio::test]
async fn final_acknowledgments_wait_for_their_sender() {
    let (setup, bridge, mut sender) = called("", "transactional = true").await;
    setup.system.disconnect("away");
    sender.send_numbers(1..=3).await;
    sender.wait_for_order(3).await;
    sender.disconnect();
    setup.system.reconnect();
    // The count may include the order acknowledgment, if the session had not acknowledged it.
    until("they are owed", || bridge.report().final_acks_owed >= 3).await;
    bridge.crash().await;
    let bridge = setup.start().await;
    assert!(bridge.report().final_acks_owed >= 3);
    assert_eq!(sender.finals(), []);
    sender.connect(bridge.address).await;
    sender.wait_for_finals(&read(1..=3)).await;
    until("nothing is owed", || bridge.report().final_acks_owed == 0).await;
    bridge.bridge.stop().await.unwrap();
}

/// If the directory has the sender's address, the bridge dials it to deliver pending acknowledgments.
#[tokio::test]
async fn the_bridge_dials_a_sender_to_deliver_acknowledgments() {
    let (setup, bridge) = setup("", "transactional = true").await;
    let mut sender = TransactionalSender::new("win01", QUEUE);
    setup.know(&[&sender.machine]);
    bridge.crash().await;
    let bridge = setup.start().await;
    setup.system.disconnect("away");
    sender.connect(bridge.address).await;
    sender.send_numbers(1..=2).await;
    sender.disconnect();
    setup.system.reconnect();
    sender.machine.switch_on().await;
    sender.wait_for_finals(&read(1..=2)).await;
    sender.wait_for_order(2).await;
    bridge.bridge.stop().await.unwrap();
}

/// If the sender uses a GUID-based format name, its acknowledgments are addressed by GUID too.
#[tokio::test]
async fn a_guid_format_name_is_acknowledged_by_machine_guid() {
    let (setup, bridge, sender) = called("", "transactional = true\nprivate_id = 7").await;
    let mut message = sender.message(0, 1);
    let name: FormatName = format!("PRIVATE={}\\00000007", setup.guid).parse().unwrap();
    message.user.destination = QueueField::naming(&name, setup.guid).unwrap();
    message.user.queue_manager_address = setup.guid;
    sender.send(&[message]).await;
    sender.wait_for_order(1).await;
    sender.wait_for_finals(&read(1..=1)).await;
    for ack in [sender.order_acks().remove(0), sender.final_acks().remove(0)] {
        assert_eq!(ack.user.destination, QueueField::PrivateOnDestination(4));
        assert_eq!(ack.user.queue_manager_address, sender.machine.guid);
    }
    bridge.bridge.stop().await.unwrap();
}
