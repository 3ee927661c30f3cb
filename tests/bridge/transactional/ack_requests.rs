//! Which acknowledgments are sent only on request, and where they are sent.

use msmq::wire::{DeliveryMode, MessageClass, QueueField, TransactionHeader, UserHeader, UserMessage};
use test_support::transactional_sender::TransactionalSender;

use super::sequencing::{arrived, called, numbers, read, setup};

/// Returns a message that requests no final acknowledgment, except through `flags`.
fn quiet(sender: &TransactionalSender, number: u32, flags: u32) -> UserMessage {
    let mut message = sender.message(number - 1, number);
    let DeliveryMode::Transactional(header) = &mut message.delivery else { panic!("it is transactional") };
    header.flags &= !TransactionHeader::FINAL_ACK;
    message.user.flags |= flags;
    message
}

/// Either kind of source journaling implies a request, because the sender needs the result to settle its copy.
#[tokio::test]
async fn positive_final_acknowledgments_are_sent_only_on_request() {
    let (setup, bridge, sender) = called("", "transactional = true").await;
    let messages = [
        quiet(&sender, 1, 0),
        sender.message(1, 2),
        quiet(&sender, 3, UserHeader::POSITIVE_SOURCE_JOURNAL),
        quiet(&sender, 4, UserHeader::NEGATIVE_SOURCE_JOURNAL),
        quiet(&sender, 5, 0),
    ];
    sender.send(&messages).await;
    sender.wait_for_order(5).await;
    // Send one more that requests an acknowledgment. Any acknowledgment for the others would arrive before it.
    sender.send(&[sender.message(5, 6)]).await;
    sender.wait_for_finals(&read([2, 3, 4, 6])).await;
    assert_eq!(arrived(&setup), numbers(1..=6));
    bridge.bridge.stop().await.unwrap();
}

/// A refusal is always reported. Both acknowledgments go to the sender's address, because it named the destination by
/// address.
#[tokio::test]
async fn a_refusal_is_always_acknowledged_and_both_acknowledgments_go_to_one_queue() {
    let (_site, bridge) = setup("", "transactional = true").await;
    let mut sender = TransactionalSender::new("win01", r"OS:bridge01\private$\nothing");
    sender.connect(bridge.address).await;
    sender.send(&[quiet(&sender, 1, 0)]).await;
    sender.wait_for_order(1).await;
    sender.wait_for_finals(&[(1, MessageClass::NACK_BAD_DST_Q)]).await;
    for ack in [sender.order_acks().remove(0), sender.final_acks().remove(0)] {
        let QueueField::Direct(direct) = &ack.user.destination else { panic!("{:?}", ack.user.destination) };
        assert_eq!(direct.name.to_text(), r"TCP:127.0.0.1\PRIVATE$\order_queue$");
    }
    bridge.bridge.stop().await.unwrap();
}
