//! Messages of all sizes and with all properties, and their comparison after a round trip.

use bytes::Bytes;
use msmq::wire::{DeliveryMode, Guid, MessageClass, MessageId, UserMessage, WideText};

use crate::harness::sender::message;

const SIZES: [usize; 4] = [0, 1, 64 << 10, (39 << 20) / 10];

pub fn assorted() -> Vec<UserMessage> {
    let mut sent = Vec::new();
    for size in SIZES {
        for delivery in [DeliveryMode::Express, DeliveryMode::Recoverable] {
            sent.push(full(sent.len() as u32 + 1, size, delivery));
        }
    }
    sent.push(bare(sent.len() as u32 + 1));
    sent
}

/// Returns the messages as they come back over AMQP 1.0, whose header cannot show that express was chosen.
pub fn as_recoverable(mut sent: Vec<UserMessage>) -> Vec<UserMessage> {
    for message in &mut sent {
        message.delivery = DeliveryMode::Recoverable;
    }
    sent
}

pub fn assert_same(sent: &[UserMessage], mut arrived: Vec<UserMessage>) {
    // Sort, because higher priorities overtake lower ones.
    arrived.sort_by_key(|message| message.id().ordinal);
    assert_eq!(arrived.len(), sent.len());
    for (sent, arrived) in sent.iter().zip(&arrived) {
        let id = sent.id();
        assert_eq!(arrived.id(), id);
        assert_eq!(arrived.delivery, sent.delivery, "{id}");
        assert_eq!(arrived.base.priority(), sent.base.priority(), "{id}");
        assert_eq!(arrived.destination().unwrap().to_string(), r"DIRECT=OS:win01\private$\orders");
        let (sent, arrived) = (&sent.properties, &arrived.properties);
        assert!(arrived.body == sent.body, "the body of {id}, {} bytes", sent.body.len());
        assert_eq!(arrived.body_type, sent.body_type, "{id}");
        assert_eq!(arrived.extension, sent.extension, "{id}");
        assert_eq!(arrived.label, sent.label, "{id}");
        assert_eq!(arrived.correlation_id, sent.correlation_id, "{id}");
        assert_eq!(arrived.app_specific, sent.app_specific, "{id}");
        assert_eq!(arrived.class, sent.class, "{id}");
    }
}

/// Returns an unencrypted message with every property set.
pub fn full(ordinal: u32, size: usize, delivery: DeliveryMode) -> UserMessage {
    let mut message = message("orders", ordinal);
    message.delivery = delivery;
    message.base.flags = (ordinal % 8) as u16;
    let properties = &mut message.properties;
    properties.label = Some(WideText::from_text("Grüße 🙂 und 124 Zeichen Platz"));
    properties.app_specific = u32::MAX - ordinal;
    properties.class = MessageClass(0x0200 + ordinal as u16);
    properties.correlation_id =
        MessageId { source: Guid::from_wire(*b"another machine!"), ordinal: u32::MAX }.to_wire();
    properties.extension = (0..=255).cycle().take(4000).collect::<Vec<u8>>().into();
    let body_type = [0, 8, 0x1011, 31, 30][ordinal as usize % 5];
    properties.set_body(body(size), body_type);
    message
}

/// Returns a minimal message.
fn bare(ordinal: u32) -> UserMessage {
    let mut message = message("orders", ordinal);
    message.properties.label = None;
    message.properties.set_body(Bytes::new(), 0);
    message
}

/// Returns a pseudo-random body, so that shifted or swapped bytes are detected.
fn body(size: usize) -> Bytes {
    (0..size as u32).map(|at| (at.wrapping_mul(0x9E37_79B1) >> 24) as u8).collect::<Vec<_>>().into()
}
