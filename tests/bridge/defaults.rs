//! A route that has only the required keys loses nothing.

use bytes::Bytes;
use connector_api::{IncomingMessage, Message, Value};
use mqbridge::internals::security::{Authenticity, ClearBody, SignatureVersion};
use msmq::wire::{
    AckRequest, AddressList, BaseHeader, DeliveryMode, Guid, ListName, MultiQueueHeader, QueueField, UserHeader,
    UserMessage, WideText,
};
use test_support::machine::FakeQueueManager;

use crate::harness::bridge::{self, arrived};
use crate::harness::orders_route::{FAILED, message, orders, ordinal, send, transactional};
use crate::harness::sender::source;
use crate::harness::setup::{Setup, inward, route};
use crate::harness::vectors::{self, ANY_HASH};

const DEADLINE: &str = "msmq-deadline";
const HOUR: u32 = 3600;
const DEAD_LETTERS: &str = "system$;deadletter";
const REFUSED: &str = "system$;refused";
const TRANSPARENT: &str = "[security]\nmode = 'transparent'";

fn ordinals(messages: &[Message]) -> Vec<u32> {
    messages.iter().map(|message| ordinal(&message.message_id)).collect()
}

fn limited(ordinal: u32, flags: u32, receipts: u8) -> UserMessage {
    let mut message = message(ordinal);
    (message.user.time_to_be_received, message.properties.ack_request) = (HOUR, AckRequest(receipts));
    message.user.flags |= flags;
    message
}

fn deadline(message: &Message) -> Option<u64> {
    match message.headers.get(DEADLINE)? {
        Value::Int(seconds) => Some(u64::try_from(*seconds).unwrap()),
        other => panic!("{other:?}"),
    }
}

/// Returns what a consumer gets.
fn delivery(published: &Message) -> IncomingMessage {
    let mut delivery = IncomingMessage::new(published.address.clone(), published.body.bytes().clone());
    (delivery.message_id, delivery.headers) = (Some(published.message_id.clone()), published.headers.clone());
    (delivery.timestamp, delivery.expiration) = (published.timestamp, published.expiration);
    (delivery.priority, delivery.durable) = (Some(published.priority), published.durable);
    delivery
}

#[tokio::test]
async fn only_a_message_whose_sender_asks_nothing_about_its_receipt_can_expire_in_the_broker() {
    let messages = [
        limited(1, UserHeader::NEGATIVE_SOURCE_JOURNAL, 0),
        limited(2, 0, AckRequest::POSITIVE_READ),
        limited(3, 0, AckRequest::NEGATIVE_READ),
        limited(4, 0, AckRequest::POSITIVE_ARRIVAL | AckRequest::NEGATIVE_ARRIVAL),
        limited(5, 0, 0),
    ];
    let (header, property, neither) = ((true, false), (false, true), (false, false));
    for (from, expected) in [
        ("", [header, header, header, property, property]),
        ("ignore_expiry = false", [property; 5]),
        ("ignore_expiry = true", [neither; 5]),
    ] {
        let setup = Setup::new("", &[orders(from, "")]);
        let running = setup.start().await;
        Box::pin(send(&running, messages.clone())).await;
        let published = arrived(&setup.system, 5).await;
        let forms: Vec<_> = published.iter().map(|it| (deadline(it).is_some(), it.expiration.is_some())).collect();
        assert_eq!(forms, expected, "{from}");
        let end = |message: &Message| message.timestamp.unwrap() + u64::from(HOUR);
        assert!(published.iter().all(|it| deadline(it).is_none_or(|deadline| deadline == end(it))), "{published:?}");
    }
}

#[tokio::test]
async fn a_time_limit_that_is_too_long_for_some_brokers_is_also_in_the_header() {
    let setup = Setup::new("", &[orders("", "")]);
    let running = setup.start().await;
    let mut lasting = message(1);
    lasting.user.time_to_be_received = 11 * 365 * 24 * HOUR;
    let end = u64::from(lasting.user.sent_time) + u64::from(lasting.user.time_to_be_received);
    send(&running, [lasting]).await;
    let published = arrived(&setup.system, 1).await.remove(0);
    assert_eq!((deadline(&published), published.expiration.is_some()), (Some(end), true));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_relayed_message_keeps_its_deadline_and_is_kept_if_that_has_passed() {
    let mut machine = FakeQueueManager::new("win01");
    machine.switch_on().await;
    let setup = Setup::new("", &[orders("", ""), ("back", route(&machine.queue("orders"), "", ""))]);
    setup.know(&[&machine]);
    let running = setup.start().await;
    send(&running, (1..=5).map(|ordinal| limited(ordinal, UserHeader::NEGATIVE_SOURCE_JOURNAL, 0))).await;
    let published = arrived(&setup.system, 5).await;
    let [relayed, mut reply, mut dead_letter, mut failed, late] = [0, 1, 2, 3, 4].map(|at| delivery(&published[at]));
    reply.message_id = Some("a reply with the headers of its request".to_owned());
    dead_letter.headers.set("x-death", Value::List(Vec::new()));
    failed.headers.set(DEADLINE, Value::Text(deadline(&published[3]).unwrap().to_string()));
    for delivery in [relayed, reply, dead_letter, failed] {
        setup.system.put("out", delivery);
    }
    let received = machine.wait_for(4).await;
    let end = received[0].user.sent_time + received[0].user.time_to_be_received;
    assert_eq!(Some(end.into()), deadline(&published[0]));
    assert!(received[1..].iter().all(|it| it.user.time_to_be_received == BaseHeader::INFINITE));

    setup.set_forward(2 * i64::from(HOUR));
    setup.system.put("out", late);
    running.wait_for_depth(DEAD_LETTERS, 1).await;
    assert_eq!(running.replay(DEAD_LETTERS).await.messages, 1);
    let replayed = machine.wait_for(5).await.remove(4);
    assert_eq!((&replayed.properties.body[..], replayed.user.time_to_be_received), (&b"body 5"[..], HOUR));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signature_outlasts_a_relay_with_a_deadline_and_a_long_list_of_queues() {
    let mut machine = FakeQueueManager::new("win01");
    machine.switch_on().await;
    let back = route(&machine.queue("orders"), "", TRANSPARENT);
    let setup = Setup::new("", &[orders("", TRANSPARENT), ("back", back)]);
    setup.know(&[&machine]);
    let running = setup.start().await;
    let mut sent = limited(1, UserHeader::NEGATIVE_SOURCE_JOURNAL, 0);
    let name = |number| ListName::Direct(WideText::from_text(&format!(r"OS:machine{number}\private$\orders")));
    let destination = AddressList::new((0..400).map(name));
    sent.multi_queue = Some(MultiQueueHeader { destination, ..MultiQueueHeader::default() });
    vectors::sign(&mut sent, SignatureVersion::V3);
    send(&running, [sent]).await;
    assert!(running.depth(REFUSED) == 0, "{:?}", running.peek(REFUSED));
    let published = arrived(&setup.system, 1).await.remove(0);
    assert_eq!(published.expiration, None);
    setup.system.put("out", delivery(&published));
    let received = machine.wait_for(1).await.remove(0);
    assert!(received.user.time_to_be_received <= HOUR);
    let mut body = ClearBody::of(&received).unwrap();
    assert!(Authenticity::of(&received, &mut body, &ANY_HASH).unwrap().proof().is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signed_message_keeps_its_delivery_mode_and_gets_no_administration_queue() {
    let mut machine = FakeQueueManager::new("win01");
    machine.switch_on().await;
    let setup = Setup::new("", &[orders("", TRANSPARENT), ("back", route(&machine.queue("orders"), "", TRANSPARENT))]);
    setup.know(&[&machine]);
    let running = setup.start().await;
    for (count, mode) in [(1, DeliveryMode::Recoverable), (2, DeliveryMode::Express)] {
        let mut sent = UserMessage { delivery: mode.clone(), ..message(count as u32) };
        sent.multi_queue = Some(MultiQueueHeader::default());
        vectors::sign(&mut sent, SignatureVersion::V3);
        // A session acknowledges an express message late, unless a recoverable one follows.
        send(&running, [sent, message(100 + count as u32)]).await;
        let published = arrived(&setup.system, 2 * count).await.remove(2 * count - 2);
        setup.system.put("out", IncomingMessage { durable: false, ..delivery(&published) });
        let received = machine.wait_for(count).await.remove(count - 1);
        assert_eq!((&received.delivery, received.admin_queue()), (&mode, None));
        let mut body = ClearBody::of(&received).unwrap();
        assert!(Authenticity::of(&received, &mut body, &ANY_HASH).unwrap().proof().is_some());
    }
}

#[tokio::test]
async fn messages_with_and_without_a_transaction_arrive() {
    let setup = Setup::new("", &[orders("", "")]);
    let running = setup.start().await;
    let mut plain = message(2);
    plain.base.set_priority(0);
    send(&running, [transactional(1), plain]).await;
    let published = arrived(&setup.system, 2).await;
    let kinds: Vec<_> = published.iter().map(|it| it.headers.get("msmq-transaction").is_some()).collect();
    assert_eq!(kinds, [true, false]);
}

/// Returns the same three numbers as a sender uses them before and after it is reset to a snapshot.
fn before_and_after_a_reset() -> [Vec<UserMessage>; 2] {
    let now = message(0).user.sent_time;
    [now - 1, now].map(|sent_time| {
        let mut messages: Vec<_> = (1..=3).map(message).collect();
        for message in &mut messages {
            message.user.sent_time = sent_time;
        }
        messages
    })
}

#[tokio::test]
async fn a_reused_number_is_a_new_message_and_a_repeat_is_dropped_even_after_a_restart() {
    for from in ["", "acknowledge = 'stored'"] {
        let setup = Setup::new("", &[orders(from, "")]);
        let all = before_and_after_a_reset().concat();
        let running = setup.start().await;
        send(&running, [all.clone(), all.clone()].concat()).await;
        running.wait_for_balance("orders", [6, 6, 0, 0, 0]).await;
        running.bridge.stop().await.unwrap();
        let running = setup.start().await;
        send(&running, all.iter().cloned().chain([message(4)])).await;
        let published = arrived(&setup.system, 7).await;
        assert_eq!(ordinals(&published), [1, 2, 3, 1, 2, 3, 4], "{from}");
        assert_eq!(published[0].message_id, published[3].message_id);
        assert_ne!(published[0].timestamp, published[3].timestamp);
    }
}

#[tokio::test]
async fn failed_messages_with_a_reused_number_are_all_kept() {
    let setup = Setup::new("", &[]);
    let all = before_and_after_a_reset().concat();
    let running = setup.start().await;
    send(&running, [all.clone(), all].concat()).await;
    running.bridge.stop().await.unwrap();
    setup.write("routes/orders.toml", orders("", "").1);
    let running = setup.start().await;
    assert_eq!(running.replay(REFUSED).await.messages, 6);
    assert_eq!(ordinals(&arrived(&setup.system, 6).await), [1, 2, 3, 1, 2, 3]);
}

fn extended(ordinal: u32, extension: impl Into<Bytes>) -> UserMessage {
    let mut message = message(ordinal);
    message.properties.extension = extension.into();
    message
}

#[tokio::test]
async fn a_message_with_a_long_extension_is_kept_until_a_remedy_lets_it_pass() {
    let extension = Bytes::from(vec![7; 70_000]);
    for (remedy, header, value) in [
        ("extension_limit = '100 KiB'", "msmq-extension", Value::Bytes(extension.clone())),
        ("extension_policy = 'omit'", "msmq-extension-omitted", Value::Int(70_000)),
    ] {
        let setup = Setup::new("", &[orders("", "")]);
        let running = setup.start().await;
        send(&running, [extended(1, extension.clone()), message(2)]).await;
        assert_eq!(ordinals(&arrived(&setup.system, 1).await), [2]);
        running.wait_for_depth(FAILED, 1).await;
        let row = serde_json::to_string(&running.peek(FAILED)).unwrap();
        assert!(row.contains("70000 bytes") && row.contains(remedy.split(' ').next().unwrap()), "{row}");
        running.bridge.stop().await.unwrap();

        setup.write("routes/orders.toml", orders("", remedy).1);
        let running = setup.start().await;
        assert_eq!(running.replay(FAILED).await.messages, 1);
        assert_eq!(arrived(&setup.system, 2).await[1].headers.get(header), Some(&value));
    }
}

#[tokio::test]
async fn a_long_extension_is_omitted_only_if_all_its_headers_are_unpacked() {
    let padded = |members: &str| format!("{{\"rbs2-msg-id\":\"1\"{members}}}{}", "\0".repeat(70_000));
    let too_long = format!(",\"trace\":\"{}\"", "x".repeat(70_000));
    let extensions =
        [padded(&too_long), padded(",\"x-reserved\":\"1\""), padded(",\"cut"), "x".repeat(70_000), padded("")];
    let setup = Setup::new("", &[orders("", "unpack = 'auto'")]);
    let running = setup.start().await;
    send(&running, (1..).zip(extensions).map(|(ordinal, extension)| extended(ordinal, extension))).await;
    let published = arrived(&setup.system, 1).await;
    assert_eq!(ordinals(&published), [5]);
    assert_eq!(published[0].headers.get("rbs2-msg-id"), Some(&Value::Text("1".to_owned())));
    assert_eq!(running.ordinals(FAILED), [1, 2, 3, 4]);
}

#[tokio::test]
async fn a_greek_queue_name_matches_however_it_is_lowered_and_keeps_its_name_in_the_store() {
    const STORED: &str = r"private$\παραγγελιες";
    let setup = Setup::new("", &[("orders", inward("ΠΑΡΑΓΓΕΛΙΕΣ", "x", "journal = true"))]);
    let running = setup.start().await;
    let to = |(name, ordinal)| bridge::message(source(), &format!(r"OS:bridge01\private$\{name}"), ordinal);
    send(&running, ["παραγγελιεσ", "παραγγελιες", "ΠΑΡΑΓΓΕΛΙΕΣ"].into_iter().zip(1..).map(to)).await;
    running.wait_for_depth(&format!("{STORED};journal"), 3).await;
    assert!(running.report().queues.iter().any(|queue| queue.name == STORED), "{:?}", running.report().queues);
    assert_eq!(running.peek(r"private$\παραγγελιεσ;journal").len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signed_request_that_got_its_own_id_as_correlation_id_still_verifies_after_a_relay() {
    let mut machine = FakeQueueManager::new("win01");
    machine.switch_on().await;
    let setup = Setup::new("", &[orders("", TRANSPARENT), ("back", route(&machine.queue("orders"), "", TRANSPARENT))]);
    setup.know(&[&machine]);
    let running = setup.start().await;
    let mut sent = message(1);
    sent.user.response = QueueField::naming(&r"DIRECT=OS:win02\private$\r".parse().unwrap(), Guid::NULL).unwrap();
    vectors::sign(&mut sent, SignatureVersion::V1);
    send(&running, [sent]).await;
    let published = arrived(&setup.system, 1).await.remove(0);
    assert_eq!(published.correlation_id.as_ref(), Some(&published.message_id));
    setup
        .system
        .put("out", IncomingMessage { correlation_id: published.correlation_id.clone(), ..delivery(&published) });
    let received = machine.wait_for(1).await.remove(0);
    assert_eq!(received.properties.correlation_id, [0; 20]);
    let mut body = ClearBody::of(&received).unwrap();
    assert!(Authenticity::of(&received, &mut body, &ANY_HASH).unwrap().proof().is_some());
}
