//! Invariants of decoding a packet in the form of a queue.

use bytes::Bytes;
use msmq::remote::QueuedPacket;
use msmq::wire::{BaseHeader, Frame, MAX_PACKET_SIZE, UserHeader, UserMessage};

/// Checks that what decodes is a clear message that a session could carry, and agrees with the session's decoder.
pub fn queued_packet(input: &[u8]) {
    let input = Bytes::copy_from_slice(input);
    let queued = QueuedPacket::decode(&input);
    let in_session = Frame::new(input.clone()).and_then(|frame| UserMessage::decode(&frame));
    if let Some(sent) = in_session.ok().filter(|sent| !sent.user.has(UserHeader::CAME_OVER_HTTP)) {
        let message = &queued.as_ref().expect("what a session can carry, a queue can hold").message;
        assert_eq!((message.id(), &message.properties.body), (sent.id(), &sent.properties.body));
        assert_eq!((&message.properties.label, &message.delivery), (&sent.properties.label, &sent.delivery));
    }
    let Ok(QueuedPacket { message, .. }) = queued else { return };
    assert!(!message.is_encrypted() && message.base.time_to_reach_queue == BaseHeader::INFINITE);
    let _ = (message.kind(), message.destination(), message.admin_queue(), message.response_queue());
    if input.len() < MAX_PACKET_SIZE as usize / 2 {
        let packet = message.to_packet().expect("it can be encoded");
        let again = Frame::new(packet).and_then(|frame| UserMessage::decode(&frame)).expect("as a session packet");
        assert_eq!((&again.user, &again.properties.body), (&message.user, &message.properties.body));
    }
}
