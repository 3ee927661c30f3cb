//! A message is unchanged after a round trip from MSMQ to RabbitMQ and back.

use bytes::Bytes;
use futures_util::StreamExt;
use lapin::options::{BasicAckOptions, BasicConsumeOptions};
use lapin::types::FieldTable;
use mqbridge::mqqb::wire::{DeliveryMode, Guid, MessageClass, MessageId, UserMessage, WideText};
use test_support::process::{RETURNING, TIMEOUT, return_route, route};
use test_support::sender::{deliver, message, runtime};
use test_support::setup::Setup;
use testkit::SharedBroker;

use crate::broker::{Publisher, unique};
use crate::machine::BlockingMachine;

const SIZES: [usize; 4] = [0, 1, 64 << 10, (39 << 20) / 10];

#[test]
fn a_round_trip_preserves_a_message_byte_for_byte() {
    let uri = SharedBroker::uri().unwrap();
    let (there, back) = (unique("there"), unique("back"));
    runtime().block_on(async {
        let publisher = Publisher::connect(&uri).await;
        publisher.declare(&there, None).await;
        publisher.declare(&back, None).await;
    });
    let routes = [
        ("there", route("orders", "", &there, "", "")),
        ("back", return_route(&back, r"DIRECT=OS:win01\private$\orders", "", "")),
    ];
    let setup = Setup::with_broker(&uri, RETURNING, &routes.each_ref().map(|(name, route)| (*name, route.as_str())));
    let machine = BlockingMachine::known_to(&setup, "win01");
    let bridge = setup.spawn();
    let sent = assorted();

    deliver(bridge.address, &sent);
    runtime().block_on(relay(&uri, &there, &back, sent.len()));
    assert_same(&sent, machine.wait_for(sent.len()));
    assert!(bridge.stop().success());
}

pub(crate) fn assorted() -> Vec<UserMessage> {
    let mut sent = Vec::new();
    for size in SIZES {
        for delivery in [DeliveryMode::Express, DeliveryMode::Recoverable] {
            sent.push(full(sent.len() as u32 + 1, size, delivery));
        }
    }
    sent.push(bare(sent.len() as u32 + 1));
    sent
}

pub(crate) fn assert_same(sent: &[UserMessage], mut arrived: Vec<UserMessage>) {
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
pub(crate) fn full(ordinal: u32, size: usize, delivery: DeliveryMode) -> UserMessage {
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

/// Republishes `count` messages unchanged from one queue to another, like a shovel.
async fn relay(uri: &str, from: &str, to: &str, count: usize) {
    let publisher = Publisher::connect(uri).await;
    let (options, arguments) = (BasicConsumeOptions::default(), FieldTable::default());
    let mut consumer = publisher.channel.basic_consume(from.into(), "relay".into(), options, arguments).await.unwrap();
    for _ in 0..count {
        let next = tokio::time::timeout(TIMEOUT, consumer.next()).await;
        let delivery = next.expect("messages come").unwrap().unwrap();
        publisher.publish(to, delivery.properties.clone(), &delivery.data).await;
        delivery.ack(BasicAckOptions::default()).await.unwrap();
    }
}

/// Asserts the effect of `to.headers`, `to.type` and `to.priority` on a message with the default priority.
pub(crate) fn assert_fixed_properties(received: &crate::broker::ReceivedDelivery, priority: Option<u8>) {
    let properties = &received.0.properties;
    assert_eq!(
        (properties.kind().as_ref().map(lapin::types::ShortString::as_str), *properties.priority()),
        (Some("Order"), priority)
    );
    assert_eq!(
        (received.text("__TypeId__").as_deref(), received.number("msmq-priority")),
        (Some("shop.Order"), Some(3))
    );
    assert!(received.header("msmq-message-type").is_none() && received.header("msmq-no-priority").is_none());
}
