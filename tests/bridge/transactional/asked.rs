//! What senders are told only when they ask for it, and where.

use mqbridge::mqqb::wire::{DeliveryMode, MessageClass, QueueField, TransactionHeader, UserHeader, UserMessage};
use test_support::transactional_sender::Sender;

use super::acknowledged::{arrived, called, numbers, read, setup};

/// A message that does not ask for final acknowledgments, unless by these flags.
fn quiet(sender: &Sender, number: u32, flags: u32) -> UserMessage {
    let mut message = sender.message(number - 1, number);
    let DeliveryMode::Transactional(header) = &mut message.delivery else { panic!("it is transactional") };
    header.flags &= !TransactionHeader::FINAL_ACK;
    message.user.flags |= flags;
    message
}

/// Either kind of journaling at the source asks, too: what becomes of the copy there depends on it.
#[tokio::test]
async fn that_a_message_was_read_is_said_to_those_who_ask() {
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
    // One more that asks: whatever is said of the others has been said before.
    sender.send(&[sender.message(5, 6)]).await;
    sender.wait_for_finals(&read([2, 3, 4, 6])).await;
    assert_eq!(arrived(&setup), numbers(1..=6));
    bridge.bridge.stop().await.unwrap();
}

/// A refusal is told to everybody, and the order acknowledgment goes to the same queue: that of the address which the sender has
/// used, for it has named the queue by one.
#[tokio::test]
async fn a_refusal_needs_no_asking_and_both_acknowledgments_go_to_one_queue() {
    let (_site, bridge) = setup("", "transactional = true").await;
    let mut sender = Sender::new("win01", r"OS:bridge01\private$\nothing");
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
