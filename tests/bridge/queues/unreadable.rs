//! Unparsable packets. Without special handling their sender would resend them forever and block all later messages.

use bytes::Bytes;
use mqbridge::internals::bridge::{BodyForm, Disclosure};
use msmq::net::{PeerLocation, SendRequest, SessionHandle};
use msmq::wire::{DeliveryMode, Guid, MessageClass, UserMessage};
use test_support::transactional_sender::TransactionalSender;
use tokio::sync::mpsc;

use super::until;
use crate::harness::orders_route::{ORDERS, arrived, message, orders};
use crate::harness::setup::{RunningBridge, Setup};

const UNREADABLE: &str = r"system$;unreadable";

/// Returns the message as a packet whose label length exceeds the packet size.
fn spoilt(message: &UserMessage) -> Bytes {
    let mut bytes = message.to_packet().unwrap().to_vec();
    let layout = message.layout().unwrap();
    let (_, properties) = layout.into_iter().find(|(name, _)| *name == "MessagePropertiesHeader").unwrap();
    bytes[properties.start + 1] = 250;
    bytes[properties.start + 32..properties.start + 36].copy_from_slice(&u32::MAX.to_le_bytes());
    bytes.into()
}

/// Sends packets on a new session until all are acknowledged or it closes. Returns the number acknowledged.
async fn offer(sender: &TransactionalSender, running: &RunningBridge, packets: &[Bytes]) -> usize {
    let (lanes, _switch) = sender.machine.call(running.address).await;
    let located = PeerLocation { addresses: vec![running.address], server: Guid::NULL };
    let lane: SessionHandle = lanes.open("bridge", Guid::NULL, || std::future::ready(Ok(located))).await.unwrap();
    let (acknowledged, mut acknowledgments) = mpsc::unbounded_channel();
    for (token, packet) in (0..).zip(packets) {
        let (packet, acknowledged) = (packet.clone(), acknowledged.clone());
        let _ = lane.send(SendRequest { token, packet, recoverable: true, alone: false, acknowledged }).await;
    }
    drop(acknowledged);
    let mut count = 0;
    while count < packets.len() && tokio::time::timeout(super::TIMEOUT, acknowledgments.recv()).await.unwrap().is_some()
    {
        count += 1;
    }
    lanes.abandon();
    count
}

#[tokio::test]
async fn an_unreadable_packet_is_set_aside_on_its_third_arrival_and_later_ones_proceed() {
    let setup = Setup::new("", &[orders("", "")]);
    let running = setup.start().await;
    let (sender, other) = (TransactionalSender::new("win01", ""), TransactionalSender::new("win02", ""));
    let packet = spoilt(&message(7));
    let packets = [message(1).to_packet().unwrap(), packet.clone(), message(2).to_packet().unwrap()];
    assert!(offer(&sender, &running, &packets).await < 2, "the session ends with it");
    assert_eq!(offer(&sender, &running, &packets[1..]).await, 0);
    assert_eq!(offer(&other, &running, &packets[1..]).await, 0, "another machine's is another packet");
    assert_eq!(running.depth(UNREADABLE), 0);
    assert_eq!(offer(&sender, &running, &packets).await, 3);
    until("the next message", || arrived(&setup) == [1, 2]).await;

    let [row] = running.peek(UNREADABLE).try_into().unwrap();
    let reason = row.reason.unwrap();
    assert!(reason.starts_with("malformed packet: MessagePropertiesHeader"), "{reason}");
    assert!(reason.contains(&format!("127.0.0.1, queue manager {}", sender.machine.guid)), "{reason}");
    assert_eq!((row.origin.as_deref(), row.bytes), (Some(ORDERS), packet.len() as u64));
    assert_eq!(row.message_id, Some(message(7).id().to_string()), "what can be read of it is shown");
    let shown = running.peek(UNREADABLE);
    let beginning = shown[0].packet.as_ref().unwrap();
    assert_eq!(beginning.form, BodyForm::Hex);
    assert!(beginning.shown.starts_with("1000"), "{}", beginning.shown);
    let records = running.export(UNREADABLE);
    assert_eq!(records[0].frame, packet, "byte for byte");
    for (disclosure, shown) in [(Disclosure::Nothing, None), (Disclosure::Beginning(4), Some("10000300"))] {
        let queues = running.bridge.view().internal().set_aside(disclosure);
        let queue = queues.iter().find(|queue| queue.name == UNREADABLE).unwrap();
        assert_eq!((queue.kind.as_str(), queue.messages), ("dead-letter", 1));
        assert_eq!(queue.newest[0].body.as_ref().map(|body| body.shown.as_str()), shown, "on the status page");
    }

    assert_eq!(offer(&sender, &running, &packets[1..2]).await, 1, "its acknowledgment may have been lost");
    assert_eq!(running.depth(UNREADABLE), 1, "it is known");
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn an_operator_moves_imports_and_purges_unreadable_packets() {
    let setup = Setup::new("", &[orders("", "")]);
    let running = setup.start().await;
    assert!(running.peek(UNREADABLE).is_empty(), "it is there before it is needed");
    let sender = TransactionalSender::new("win01", "");
    let packet = spoilt(&message(7));
    for _ in 0..3 {
        offer(&sender, &running, std::slice::from_ref(&packet)).await;
    }
    let records = running.export(UNREADABLE);
    let tally = running.shift(UNREADABLE, ORDERS, &[]).await.unwrap();
    assert_eq!((tally.messages, tally.unfit_reason.as_deref()), (0, Some("it can't be read")));
    let by_id = format!("id={}", message(7).id());
    assert_eq!(running.shift(UNREADABLE, r"system$;deadletter", &[&by_id]).await.unwrap().messages, 1);
    assert_eq!(running.import(r"SYSTEM$;Unreadable", &records).await.unwrap().messages, 1);
    assert_eq!(running.export(UNREADABLE), records);
    assert_eq!(running.purge(UNREADABLE).await.unwrap().messages, 1);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn an_unreadable_message_advances_its_sequence_without_a_final_acknowledgment() {
    let setup = Setup::new("", &[orders("transactional = true", "")]);
    let running = setup.start().await;
    let sender = TransactionalSender::new("win01", r"OS:bridge01\private$\orders");
    let mut packets: Vec<_> = (1..=3).map(|number| sender.message(number - 1, number).to_packet().unwrap()).collect();
    packets[1] = spoilt(&sender.message(1, 2));
    let mut acknowledged = [0; 3];
    for count in &mut acknowledged {
        *count = offer(&sender, &running, &packets).await;
    }
    assert!(matches!(acknowledged, [..2, ..2, 3]), "{acknowledged:?}");
    let mut sender = sender;
    sender.connect(running.address).await;
    sender.wait_for_order(3).await;
    sender.wait_for_finals(&[(1, MessageClass::ACK_RECEIVE), (3, MessageClass::ACK_RECEIVE)]).await;
    until("both others", || arrived(&setup) == [1001, 1003]).await;
    assert_eq!(running.depth(UNREADABLE), 1);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn an_unreadable_packet_stays_with_its_sender_when_there_is_no_space() {
    let setup = Setup::new("[store]\ndead_letter_quota = \"1 MiB\"", &[orders("", "")]);
    let running = setup.start().await;
    let sender = TransactionalSender::new("win01", "");
    let large = |ordinal| {
        let mut message = message(ordinal);
        message.properties.set_body(vec![ordinal as u8; 700 << 10].into(), 0);
        [spoilt(&message), self::message(ordinal + 1).to_packet().unwrap()]
    };
    let (first, second) = (large(10), large(20));
    let mut acknowledged = Vec::new();
    for packets in [&first, &first, &first, &second, &second, &second, &second] {
        acknowledged.push(offer(&sender, &running, packets).await);
    }
    assert_eq!(acknowledged, [0, 0, 2, 0, 0, 0, 0]);
    assert_eq!(running.purge(UNREADABLE).await.unwrap().messages, 1);
    assert_eq!(offer(&sender, &running, &second).await, 2, "as soon as there is room");
    assert_eq!(running.depth(UNREADABLE), 1);
    running.bridge.stop().await.unwrap();
}

/// A peer that claims another machine's GUID must not make the bridge skip that machine's messages.
#[tokio::test]
async fn an_impostors_unreadable_packet_does_not_affect_another_machines_sequence() {
    let setup = Setup::new("", &[orders("transactional = true", "")]);
    let running = setup.start().await;
    let mut sender = TransactionalSender::new("win01", r"OS:bridge01\private$\orders");
    sender.connect(running.address).await;
    sender.send_numbers(1..=2).await;
    let stranger = TransactionalSender::new("win02", "");
    let mut forged = sender.message(0, 1);
    if let DeliveryMode::Transactional(header) = &mut forged.delivery {
        header.sequence_id.timestamp += 1000;
    }
    for _ in 0..3 {
        offer(&stranger, &running, &[spoilt(&forged)]).await;
    }
    assert_eq!(running.depth(UNREADABLE), 1);
    sender.send_numbers(3..=4).await;
    until("all of its own", || arrived(&setup) == [1001, 1002, 1003, 1004]).await;
    running.bridge.stop().await.unwrap();
}
