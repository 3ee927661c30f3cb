//! A refused transactional message consumes its sequence number, and its sender is always notified.

use bytes::Bytes;
use msmq::wire::{DeliveryMode, Guid, MessageClass, UserMessage};
use test_support::transactional_sender::TransactionalSender;

use super::sequencing::{QUEUE, arrived, called, numbers, read, setup};
use super::{eventually, until};

/// Final acknowledgments are never withheld, even for classes whose administration acknowledgment is.
#[tokio::test]
async fn every_refusal_gets_a_final_acknowledgment_and_later_messages_proceed() {
    for (from, spoil, class) in [
        ("transactional = true\nauthenticate = \"required\"", None, MessageClass::NACK_BAD_SIGNATURE),
        ("transactional = true\nsenders = [\"S-1-5-21-1-2-3-4\"]", None, MessageClass::NACK_ACCESS_DENIED),
        ("transactional = true\nprivacy = \"required\"", None, MessageClass::NACK_BAD_ENCRYPTION),
        ("transactional = false", None, MessageClass::NACK_NOT_TRANSACTIONAL_Q),
        ("transactional = true", Some(r"OS:bridge01\private$\nothing"), MessageClass::NACK_BAD_DST_Q),
    ] {
        let (setup, bridge) = setup("", from).await;
        let mut sender = TransactionalSender::new("win01", spoil.unwrap_or(QUEUE));
        sender.connect(bridge.address).await;
        sender.send_numbers(1..=3).await;
        sender.wait_for_order(3).await;
        sender.wait_for_finals(&[(1, class), (2, class), (3, class)]).await;
        assert_eq!(arrived(&setup), numbers([]), "{from}");
        // A resent message is acknowledged without a second refusal, except for unknown queues, for which no state is
        // kept.
        let before = sender.ordered().len();
        sender.send_numbers(1..=3).await;
        until("again", || sender.ordered().len() > before).await;
        sender.wait_for_order(3).await;
        let refusals = if spoil.is_some() { 6 } else { 3 };
        until("each refusal", || sender.finals().len() == refusals).await;
        bridge.bridge.stop().await.unwrap();
    }
}

/// Some messages need a security check and others are refused immediately, but all are sequenced in arrival order.
#[tokio::test]
async fn a_refusal_does_not_overtake_a_pending_security_check() {
    let (setup, bridge, sender) =
        called("max_message = \"8 KiB\"", "transactional = true\nauthenticate = \"optional\"").await;
    let spoilt = |number: u32| {
        let mut message: UserMessage = sender.message(number - 1, number);
        match number % 3 {
            // Refused by the security check for its invalid signature.
            0 => {
                let security = message.security.get_or_insert_default();
                security.signature.data = Bytes::from_static(&[1; 128]);
                security.sender_certificate.data = Bytes::from_static(b"no certificate");
                message.properties.hash_algorithm = 0x800C;
            }
            // Refused immediately for its size.
            1 => message.properties.set_body(Bytes::from(vec![b'x'; 7000]), 8),
            _ => {}
        }
        if number % 3 == 1 {
            message.user.flags |= 0x1E;
        }
        message
    };
    let messages: Vec<_> = (1..=30).map(spoilt).collect();
    sender.send(&messages).await;
    sender.wait_for_order(30).await;
    let wanted: Vec<_> = (1..=30)
        .map(|number| {
            let class = match number % 3 {
                0 => MessageClass::NACK_BAD_SIGNATURE,
                1 => MessageClass::NACK_HOP_COUNT_EXCEEDED,
                _ => MessageClass::ACK_RECEIVE,
            };
            (number, class)
        })
        .collect();
    sender.wait_for_finals(&wanted).await;
    assert_eq!(arrived(&setup), numbers((1..=30).filter(|number| number % 3 == 2)));
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_transactional_queue_refuses_non_transactional_messages() {
    let (setup, bridge) = setup("", "transactional = true").await;
    let mut sender = TransactionalSender::new("win01", QUEUE);
    sender.machine.switch_on().await;
    setup.know(&[&sender.machine]);
    bridge.crash().await;
    let bridge = setup.start().await;
    sender.connect(bridge.address).await;
    let mut plain = sender.message(0, 1);
    plain.delivery = DeliveryMode::Recoverable;
    plain.properties.ack_request = msmq::wire::AckRequest(0x0F);
    let admin: msmq::wire::FormatName = sender.machine.queue("acks").parse().unwrap();
    plain.user.admin = msmq::wire::QueueField::naming(&admin, Guid::NULL).unwrap();
    sender.send(&[plain]).await;
    let answer = sender.machine.wait_for(1).await.remove(0);
    assert_eq!(answer.properties.class, MessageClass::NACK_NOT_TRANSACTIONAL_MSG);
    assert_eq!(arrived(&setup), numbers([]));
    bridge.bridge.stop().await.unwrap();
}

/// The sender discards a message that missed its time to reach the queue, and skips its sequence number.
#[tokio::test]
async fn a_message_past_its_time_to_reach_queue_does_not_advance_the_sequence() {
    let (setup, bridge, sender) = called("", "transactional = true").await;
    let late = |mut message: UserMessage, reach: bool| {
        message.user.sent_time -= 100;
        if reach {
            message.base.time_to_reach_queue = 10;
        } else {
            message.user.time_to_be_received = 10;
        }
        message
    };
    sender.send(&[sender.message(0, 1), late(sender.message(1, 2), true), sender.message(2, 3)]).await;
    sender.wait_for_order(1).await;
    sender.send(&[sender.message(1, 3), late(sender.message(3, 4), false), sender.message(4, 5)]).await;
    sender.wait_for_order(5).await;
    let wanted = [
        (1, MessageClass::ACK_RECEIVE),
        (3, MessageClass::ACK_RECEIVE),
        (4, MessageClass::NACK_REACH_QUEUE_TIMEOUT),
        (5, MessageClass::ACK_RECEIVE),
    ];
    sender.wait_for_finals(&wanted).await;
    assert_eq!(arrived(&setup), numbers([1, 3, 5]));
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_full_queue_refuses_permanently_if_configured() {
    let (setup, bridge, sender) = called("", "transactional = true\nquota = \"1 MiB\"\non_quota = \"refuse\"").await;
    setup.system.disconnect("away");
    let large = |previous, number| {
        let mut message: UserMessage = sender.message(previous, number);
        message.properties.set_body(Bytes::from(vec![b'x'; 700 << 10]), 8);
        message
    };
    sender.send(&[large(0, 1), large(1, 2), sender.message(2, 3)]).await;
    sender.wait_for_order(3).await;
    sender.wait_for_finals(&[(2, MessageClass::NACK_Q_EXCEED_QUOTA)]).await;
    setup.system.reconnect();
    let wanted =
        [(1, MessageClass::ACK_RECEIVE), (2, MessageClass::NACK_Q_EXCEED_QUOTA), (3, MessageClass::ACK_RECEIVE)];
    sender.wait_for_finals(&wanted).await;
    bridge.bridge.stop().await.unwrap();
}

/// A full queue in hold mode accepts nothing after the first held message, and accepts all of them in order once it has
/// space.
#[tokio::test]
async fn a_full_queue_in_hold_mode_keeps_the_sequence_intact() {
    let (setup, bridge, mut sender) = called("", "transactional = true\nquota = \"1 MiB\"").await;
    setup.system.disconnect("away");
    let mut large = sender.message(0, 1);
    large.properties.set_body(Bytes::from(vec![b'x'; 700 << 10]), 8);
    sender.send(&[large.clone()]).await;
    let mut second = sender.message(1, 2);
    second.properties.set_body(Bytes::from(vec![b'y'; 700 << 10]), 8);
    sender.throw(&second).await;
    sender.throw(&sender.message(2, 3)).await;
    until("the session ends", || bridge.report().sessions.is_empty()).await;
    sender.disconnect();
    setup.system.reconnect();
    until("room", || bridge.report().routes[0].queue_messages == 0).await;
    sender.connect(bridge.address).await;
    sender.send(&[large, second, sender.message(2, 3)]).await;
    sender.wait_for_order(3).await;
    sender.wait_for_finals(&read(1..=3)).await;
    bridge.bridge.stop().await.unwrap();
}

/// Refusals for one peer that claims many GUIDs use at most half of the destination limit, so other machines still get
/// their acknowledgments.
#[tokio::test(flavor = "multi_thread")]
async fn refusals_for_many_claimed_guids_do_not_exhaust_the_destination_limit() {
    const SHARE: usize = 500;
    let (setup, bridge) = setup("", "transactional = true").await;
    let mut stranger = TransactionalSender::new("stranger", r"OS:bridge01\private$\nothing");
    stranger.connect(bridge.address).await;
    let forged = |number: usize| {
        let mut message: UserMessage = stranger.message(0, 1);
        message.user.source_queue_manager = Guid::derived(Guid::NULL, &number.to_string());
        message
    };
    let messages: Vec<_> = (0..2 * SHARE + 50).map(forged).collect();
    stranger.send(&messages).await;
    until("its share is taken", || bridge.report().outgoing.len() >= SHARE).await;
    let mut sender = TransactionalSender::new("win01", QUEUE);
    sender.connect(bridge.address).await;
    sender.send_numbers(1..=2).await;
    sender.wait_for_order(2).await;
    sender.wait_for_finals(&read(1..=2)).await;
    // Order acknowledgments are batched and use no additional destinations.
    let own = sender.machine.guid.to_string().to_uppercase();
    let outgoing = bridge.report().outgoing;
    assert_eq!(outgoing.iter().filter(|queue| !queue.destination.to_uppercase().contains(&own)).count(), SHARE);
    assert_eq!(arrived(&setup), numbers([1, 2]));
    bridge.bridge.stop().await.unwrap();
}

/// Acknowledgments go to the address that the machine's own messages came from, even if another peer claims its GUID.
#[tokio::test]
async fn an_impostor_does_not_change_the_last_known_address() {
    let (setup, bridge) = setup("", "transactional = true").await;
    let (machine, mut other) = (TransactionalSender::new("win01", QUEUE), TransactionalSender::new("other", QUEUE));
    other.connect(bridge.address).await;
    let mut message: UserMessage = other.message(0, 1);
    message.user.source_queue_manager = machine.machine.guid;
    other.send(&[message]).await;
    until("it is forwarded", || arrived(&setup).len() == 1).await;
    let name = format!("PRIVATE={}", machine.machine.guid.to_string().to_uppercase());
    let reason = eventually("nobody knows where the machine is", || {
        let outgoing = bridge.report().outgoing.into_iter().find(|queue| queue.destination.starts_with(&name))?;
        outgoing.reason
    })
    .await;
    assert!(reason.contains("cannot find queue manager"), "{reason}");
    assert_eq!(other.finals(), []);
    bridge.crash().await;
    let bridge = setup.start().await;
    let reason = eventually("nor after a restart", || {
        let outgoing = bridge.report().outgoing.into_iter().find(|queue| queue.destination.starts_with(&name))?;
        outgoing.reason
    })
    .await;
    assert!(reason.contains("cannot find queue manager"), "{reason}");
    bridge.bridge.stop().await.unwrap();
}
