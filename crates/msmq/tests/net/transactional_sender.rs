//! The transactional send of `Sender`, against a scripted peer that writes its acknowledgments as MS-MQQB 2.2.4 and 2.2.5
//! describe them.

use std::time::Duration;

use bytes::Bytes;
use msmq::wire::{
    DeliveryMode, FinalAckBody, Guid, MessageClass, MessageId, OrderAckBody, Packet, QueueField, TransactionHeader,
    UserHeader, UserMessage, WideText,
};
use msmq::{Sender, SenderError};

use crate::peer::{PeerListener, ScriptedPeer};
use crate::{THEIRS, packet};

async fn connect() -> (Sender, ScriptedPeer) {
    let listener = PeerListener::new().await;
    let connecting = Sender::connect_at(r"DIRECT=OS:there\private$\orders", listener.address());
    let (sender, peer) = tokio::join!(connecting, listener.session(64));
    tokio::time::pause();
    (sender.unwrap(), peer)
}

async fn next_message(peer: &mut ScriptedPeer) -> UserMessage {
    loop {
        if let Packet::User(message) = peer.packet().await.unwrap() {
            return *message;
        }
    }
}

fn header(message: &UserMessage) -> &TransactionHeader {
    message.transaction().unwrap()
}

fn ordering(class: MessageClass, body: Bytes) -> UserMessage {
    let queue = QueueField::PrivateOnDestination(UserMessage::ORDER_QUEUE_ID);
    let mut ack = UserMessage::new(MessageId { source: THEIRS, ordinal: 1 }, 1, Guid::NULL, queue);
    ack.properties.class = class;
    ack.properties.label = Some(WideText::from_text(UserMessage::ORDERING_LABEL));
    ack.properties.set_body(body, 0);
    ack
}

fn order_ack(message: &UserMessage) -> Bytes {
    let &TransactionHeader { sequence_id, sequence_number, previous_sequence_number, .. } = header(message);
    let body = OrderAckBody { sequence_id, sequence_number, previous_sequence_number, reserved: [0; 20] };
    ordering(MessageClass::ORDER_ACK, body.encode()).to_packet().unwrap()
}

fn final_ack(message: &UserMessage, class: MessageClass) -> Bytes {
    let &TransactionHeader { sequence_id, sequence_number, previous_sequence_number, .. } = header(message);
    let body = FinalAckBody { sequence_id, sequence_number, previous_sequence_number, message: message.id() };
    UserMessage { delivery: DeliveryMode::Recoverable, ..ordering(class, body.encode()) }.to_packet().unwrap()
}

#[tokio::test]
async fn each_refused_message_is_reported_and_the_sequence_continues() {
    let (mut sender, mut peer) = connect().await;
    let messages = [(); 3].map(|()| sender.message());
    let answering = async {
        let mut arrived = Vec::new();
        for _ in 0..3 {
            arrived.push(next_message(&mut peer).await);
        }
        peer.acknowledge(3, 3).await;
        peer.write(&final_ack(&arrived[2], MessageClass::NACK_Q_EXCEED_QUOTA)).await;
        peer.write(&final_ack(&arrived[0], MessageClass::NACK_ACCESS_DENIED)).await;
        peer.write(&order_ack(&arrived[2])).await;
        arrived
    };
    let (outcome, arrived) = tokio::join!(sender.send_all_transactional(messages), answering);
    let Err(SenderError::Refused(refusals)) = &outcome else { panic!("{outcome:?}") };
    assert_eq!(*refusals, [(0, MessageClass::NACK_ACCESS_DENIED), (2, MessageClass::NACK_Q_EXCEED_QUOTA)]);
    assert!(outcome.unwrap_err().to_string().contains("refused 2 messages; the first: NACK_ACCESS_DENIED"));
    assert!(arrived.iter().all(|message| message.base.priority() == 0));

    let too_large = sender.send_transactional(&"x".repeat(3 << 20)).await;
    assert!(matches!(too_large, Err(SenderError::Message(_))), "{too_large:?}");
    let answering = async {
        let next = next_message(&mut peer).await;
        assert_eq!((header(&next).sequence_number, header(&next).previous_sequence_number), (4, 3));
        peer.acknowledge_having_sent(4, 3, 2).await;
        // A message of the first call has expired in its queue.
        peer.write(&final_ack(&arrived[1], MessageClass::NACK_RECEIVE_TIMEOUT)).await;
        peer.write(&order_ack(&next)).await;
    };
    tokio::join!(sender.send_transactional("next"), answering).0.unwrap();
}

#[tokio::test]
async fn the_call_fails_without_its_own_order_acknowledgment() {
    let (mut sender, mut peer) = connect().await;
    let answering = async {
        let mut other = next_message(&mut peer).await;
        peer.acknowledge(1, 1).await;
        let DeliveryMode::Transactional(header) = &mut other.delivery else { panic!() };
        header.sequence_id.ordinal ^= 1;
        peer.write(&order_ack(&other)).await;
    };
    let sending = tokio::time::timeout(Duration::from_mins(11), sender.send_transactional("order"));
    let outcome = tokio::join!(sending, answering).0.unwrap();
    let reason = outcome.unwrap_err().to_string();
    assert!(reason.starts_with("the machine has not confirmed the transactional messages within 300s"), "{reason}");
    assert!(matches!(sender.send_all_transactional([]).await, Err(SenderError::Session(_))));
}

#[tokio::test]
async fn a_message_that_asks_for_a_dead_letter_waits_until_it_is_read() {
    let (mut sender, mut peer) = connect().await;
    let mut message = sender.message();
    message.user.flags |= UserHeader::NEGATIVE_SOURCE_JOURNAL;
    let answering = async {
        let arrived = next_message(&mut peer).await;
        assert!(header(&arrived).has(TransactionHeader::FINAL_ACK));
        peer.acknowledge(1, 1).await;
        peer.write(&order_ack(&arrived)).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        peer.write(&final_ack(&arrived, MessageClass::NACK_Q_PURGED)).await;
    };
    let outcome = tokio::join!(sender.send_all_transactional([message]), answering).0;
    assert!(matches!(outcome, Err(SenderError::Refused(_))), "{outcome:?}");
}

/// A machine may use any open session for its messages to this one.
#[tokio::test]
async fn a_message_for_this_machine_stays_with_its_sender() {
    let (mut sender, mut peer) = connect().await;
    let answering = async {
        let arrived = next_message(&mut peer).await;
        peer.acknowledge(1, 1).await;
        peer.write(&packet(900)).await;
        peer.write(&order_ack(&arrived)).await;
    };
    tokio::join!(sender.send_transactional("order"), answering).0.unwrap();
    sender.close().await;
    while let Some(packet) = peer.packet().await {
        let Packet::SessionAck(ack) = packet else { panic!("{packet:?}") };
        assert_eq!(ack.header.recoverable_ack_bits, 0);
    }
}

#[tokio::test]
async fn a_refusal_that_arrives_with_the_order_acknowledgment_counts_in_either_order() {
    let (mut sender, mut peer) = connect().await;
    let answering = async {
        let arrived = next_message(&mut peer).await;
        peer.acknowledge(1, 1).await;
        peer.write(&[order_ack(&arrived), final_ack(&arrived, MessageClass::NACK_BAD_DST_Q)].concat()).await;
    };
    let outcome = tokio::join!(sender.send_transactional("order"), answering).0;
    assert!(matches!(outcome, Err(SenderError::Refused(_))), "{outcome:?}");
}

/// Otherwise every call to such a machine would succeed, and all messages would be lost.
#[tokio::test]
async fn a_refusal_after_its_call_has_returned_fails_the_next_call() {
    let (mut sender, mut peer) = connect().await;
    let answering = async {
        let arrived = next_message(&mut peer).await;
        peer.acknowledge(1, 1).await;
        peer.write(&order_ack(&arrived)).await;
        arrived
    };
    let (outcome, first) = tokio::join!(sender.send_transactional("first"), answering);
    outcome.unwrap();
    let answering = async {
        let arrived = next_message(&mut peer).await;
        peer.write(&final_ack(&first, MessageClass::NACK_BAD_DST_Q)).await;
        peer.acknowledge_having_sent(2, 2, 1).await;
        peer.write(&order_ack(&arrived)).await;
    };
    let outcome = tokio::join!(sender.send_transactional("second"), answering).0;
    let Err(SenderError::Session(reason)) = outcome else { panic!("{outcome:?}") };
    let expected = format!("has refused {} after an earlier call had ended: NACK_BAD_DST_Q", first.id());
    assert!(reason.to_string().contains(&expected), "{reason}");
}

#[tokio::test]
async fn a_refusal_is_reported_even_if_the_machine_then_closes_the_session() {
    let (mut sender, mut peer) = connect().await;
    let answering = async move {
        let arrived = next_message(&mut peer).await;
        peer.write(&final_ack(&arrived, MessageClass::NACK_BAD_DST_Q)).await;
    };
    let outcome = tokio::join!(sender.send_transactional("order"), answering).0;
    assert!(matches!(outcome, Err(SenderError::Refused(_))), "{outcome:?}");
    assert!(matches!(sender.send_transactional("order").await, Err(SenderError::Session(_))));
}
