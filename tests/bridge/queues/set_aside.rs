//! Undeliverable messages: where they are set aside, with which reason, and when their sender is notified.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use connector_api::memory::PublishResponse;
use msmq::net::Clock;
use msmq::wire::{DirectField, MessageClass, QueueField, UserHeader, UserMessage, WideText};
use test_support::machine::FakeQueueManager;
use test_support::transactional_sender::TransactionalSender;

use super::{eventually, pass, until};
use crate::harness::orders_route::{
    FAILED, ORDERS, arrived, asking, between, classes, message, orders, ordinal, route, send, to, transactional, treat,
};
use crate::harness::queue_admin::MoveRequest;
use crate::harness::setup::{RunningBridge, Setup};

const DEAD_LETTERS: &str = r"system$;deadletter";

#[tokio::test]
async fn a_refused_message_is_set_aside_and_acknowledged_when_replayed() {
    let mut machine = FakeQueueManager::new("admin");
    machine.switch_on().await;
    let setup = Setup::new("", &[orders("", "")]);
    setup.know(&[&machine]);
    treat(&setup, PublishResponse::Refuse);
    let running = setup.start().await;
    send(&running, (1..=3).map(|ordinal| asking(&machine, ordinal))).await;
    running.wait_for_depth(FAILED, 3).await;
    assert_eq!(running.report().routes[0].set_aside_messages, 3);
    treat(&setup, PublishResponse::Accept);
    send(&running, [message(4)]).await;
    until("the next one proceeds", || arrived(&setup) == [4]).await;
    let rows = running.peek(FAILED);
    assert_eq!(rows.len(), 3);
    let row = &rows[0];
    assert_eq!(row.origin.as_deref(), Some(ORDERS));
    assert_eq!(row.class.as_deref(), Some("NACK_RECEIVE_REJECTED"));
    assert!(row.reason.as_ref().is_some_and(|reason| !reason.is_empty()));
    assert_eq!((row.label.as_deref(), row.delivery.as_deref()), (Some("odd"), Some("recoverable")));
    machine.wait_for(3).await;
    assert_eq!(classes(&machine), [MessageClass::ACK_REACH_QUEUE; 3], "it is still in its queue: nothing is said yet");

    let tally = running.shift(FAILED, ORDERS, &[]).await.unwrap();
    assert_eq!((tally.messages, tally.unfit), (3, 0));
    until("all have arrived", || arrived(&setup) == [4, 1, 2, 3]).await;
    machine.wait_for(6).await;
    assert_eq!(classes(&machine)[3..], [MessageClass::ACK_RECEIVE; 3]);
    assert_eq!(running.report().routes[0].set_aside_messages, 0);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn untranslatable_and_unroutable_messages_go_to_the_configured_destination() {
    let rest = "[on_failure]\nunroutable = \";nowhere\"\nrefused = \";odd\"";
    let (name, text) = orders("", rest);
    let setup = Setup::new("", &[(name, text.replace("\"x\"", "\"{label}{label}\""))]);
    let running = setup.start().await;
    let mut long = message(1);
    long.properties.label = Some(WideText::from_text(&"x".repeat(200)));
    let address = connector_api::Address { exchange: "orders".to_owned(), routing_key: "eveneven".to_owned() };
    setup.system.treat(address, PublishResponse::Unroutable);
    send(&running, [long, message(2), message(3)]).await;
    until("the third", || arrived(&setup) == [3]).await;
    running.wait_for_depth(r"private$\orders;odd", 1).await;
    running.wait_for_depth(r"private$\orders;nowhere", 1).await;
    let [odd] = running.peek(r"private$\orders;odd").try_into().unwrap();
    assert!(odd.reason.unwrap().contains("routing key would have 400 bytes"));
    assert_eq!(running.peek(r"private$\orders;nowhere")[0].class.as_deref(), Some("NACK_BAD_DST_Q"));
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn purging_notifies_senders_except_for_dead_letters() {
    let mut machine = FakeQueueManager::new("admin");
    machine.switch_on().await;
    let setup = Setup::new("", &[orders("", "")]);
    setup.know(&[&machine]);
    treat(&setup, PublishResponse::Refuse);
    let running = setup.start().await;
    send(&running, (1..=2).map(|ordinal| asking(&machine, ordinal))).await;
    running.wait_for_depth(FAILED, 2).await;
    setup.system.disconnect("away");
    send(&running, [asking(&machine, 3)]).await;
    machine.wait_for(3).await;
    assert_eq!(running.purge(ORDERS).await.unwrap().messages, 1);
    machine.wait_for(4).await;
    let tally = running.shift(FAILED, r"system$;deadletter", &["id=00000000-0000-0000-0000-000000000000\\1"]).await;
    assert_eq!(tally.unwrap().messages, 0);
    let mut order = between(FAILED, r"system$;deadletter");
    order.limit = Some(1);
    assert_eq!(running.order(order).await.unwrap().messages, 1);
    machine.wait_for(5).await;
    assert_eq!(running.purge(FAILED).await.unwrap().messages, 1);
    machine.wait_for(6).await;
    let purged = MessageClass::NACK_Q_PURGED;
    assert_eq!(classes(&machine)[3..], [purged, MessageClass::NACK_RECEIVE_REJECTED, purged]);
    assert_eq!(running.purge(r"system$;deadletter").await.unwrap().messages, 1);
    send(&running, [asking(&machine, 4)]).await;
    machine.wait_for(7).await;
    let next = &classes(&machine)[6..];
    assert_eq!(next, [MessageClass::ACK_REACH_QUEUE], "the sender of a dead letter was told when it became one");
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn transactional_dead_letters_have_a_queue_of_their_own() {
    let setup = Setup::new("", &[orders("transactional = \"both\"", "[on_failure]\nrefused = \"dead-letter\"")]);
    treat(&setup, PublishResponse::Refuse);
    let running = setup.start().await;
    send(&running, [transactional(1), message(2)]).await;
    running.wait_for_depth(r"system$;deadxact", 1).await;
    running.wait_for_depth(r"system$;deadletter", 1).await;
    assert_eq!(running.peek(r"system$;deadxact")[0].delivery.as_deref(), Some("transactional"));
    // Messages cannot be moved between the transactional and non-transactional dead-letter queues.
    for (from, to) in [(r"system$;deadxact", r"system$;deadletter"), (r"system$;deadletter", r"system$;deadxact")] {
        let tally = running.shift(from, to, &[]).await.unwrap();
        assert_eq!((tally.messages, tally.unfit), (0, 1), "{from}: {tally:?}");
    }
    running.bridge.stop().await.unwrap();
}

/// The message's two-minute time limit no longer applies once it is a dead letter.
#[tokio::test]
async fn a_dead_letter_never_expires() {
    let mut setup = Setup::new("", &[orders("", "[on_failure]\nrefused = \"dead-letter\"")]);
    let wall: &AtomicI64 = Box::leak(Box::default());
    setup.clock = Some(Clock::start().off_by(wall));
    treat(&setup, PublishResponse::Refuse);
    let running = setup.start().await;
    let mut short_lived = message(1);
    short_lived.user.time_to_be_received = 120;
    short_lived.base.time_to_reach_queue = 120;
    send(&running, [short_lived]).await;
    running.wait_for_depth(r"system$;deadletter", 1).await;
    wall.store(3600, Ordering::Relaxed);
    // Give any periodic expiry scan time to run.
    pass(Duration::from_mins(1)).await;
    assert_eq!(running.ordinals(r"system$;deadletter"), [1]);
    running.bridge.stop().await.unwrap();
    let running = setup.start().await;
    assert_eq!(running.ordinals(r"system$;deadletter"), [1]);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_full_dead_letter_queue_blocks_the_route_and_is_reported() {
    let rest = "[on_failure]\nrefused = \"dead-letter\"";
    let setup = Setup::new("[store]\ndead_letter_quota = \"1 MiB\"", &[orders("", rest)]);
    treat(&setup, PublishResponse::Refuse);
    let running = setup.start().await;
    let large = |ordinal| {
        let mut message = message(ordinal);
        message.properties.set_body(vec![b'x'; 700_000].into(), 8);
        message
    };
    send(&running, [large(1), large(2), message(3)]).await;
    let reason = eventually("the route fails", || running.failing()).await;
    assert!(reason.contains("system$;deadletter") && reason.contains("full"), "{reason}");
    // Smaller messages would still fit, but must not overtake the blocked one.
    for _ in 0..3 {
        pass(Duration::from_secs(1)).await;
    }
    // Poll, because a message that moves between the two reads is counted twice or not at all.
    until("nothing is lost", || running.depth(r"system$;deadletter") + running.depth(ORDERS) == 3).await;
    assert!(running.ordinals(ORDERS).contains(&2));
    treat(&setup, PublishResponse::Accept);
    until("it goes through in the end", || arrived(&setup).contains(&2)).await;
    until("the route works again", || running.failing().is_none()).await;
    treat(&setup, PublishResponse::Refuse);
    send(&running, [large(4)]).await;
    eventually("the route fails again", || running.failing()).await;
    running.purge(r"system$;deadletter").await.unwrap();
    running.wait_for_depth(ORDERS, 0).await;
    assert_eq!(running.ordinals(r"system$;deadletter"), [4]);
    running.bridge.stop().await.unwrap();
}

/// Subqueues share the quota of their parent queue.
#[tokio::test]
async fn set_aside_messages_count_against_the_quota_but_are_never_blocked_by_it() {
    let setup = Setup::new("", &[orders("quota = \"1 MiB\"\non_quota = \"refuse\"", "")]);
    treat(&setup, PublishResponse::Refuse);
    let running = setup.start().await;
    let large = |ordinal| {
        let mut message = message(ordinal);
        message.properties.set_body(vec![b'x'; 600_000].into(), 8);
        message
    };
    send(&running, [large(1)]).await;
    running.wait_for_depth(FAILED, 1).await;
    send(&running, [large(2)]).await;
    assert_eq!(running.report().routes[0].rejected_messages, 1, "the queue is full with what is set aside");
    treat(&setup, PublishResponse::Accept);
    assert_eq!(running.shift(FAILED, ORDERS, &[]).await.unwrap().messages, 1);
    running.wait_for_depth(ORDERS, 0).await;
    send(&running, [large(3)]).await;
    until("there is room again", || arrived(&setup) == [1, 3]).await;
    running.bridge.stop().await.unwrap();
}

/// The sender keeps its copy until the final acknowledgment, which is not sent while the message is set aside.
#[tokio::test]
async fn a_transactional_message_has_its_final_acknowledgment_when_it_is_replayed_or_purged() {
    let setup = Setup::new("", &[orders("transactional = true", "")]);
    treat(&setup, PublishResponse::Refuse);
    let running = setup.start().await;
    let mut sender = TransactionalSender::new("win01", r"OS:bridge01\private$\orders");
    sender.connect(running.address).await;
    sender.send_numbers(1..=3).await;
    sender.wait_for_order(3).await;
    running.wait_for_depth(FAILED, 3).await;
    assert_eq!(sender.finals(), []);
    treat(&setup, PublishResponse::Accept);
    running.order(MoveRequest { limit: Some(1), ..between(FAILED, ORDERS) }).await.unwrap();
    sender.wait_for_finals(&[(1, MessageClass::ACK_RECEIVE)]).await;
    running.order(MoveRequest { limit: Some(1), ..between(FAILED, r"system$;deadxact") }).await.unwrap();
    running.purge(FAILED).await.unwrap();
    let (rejected, purged) = (MessageClass::NACK_RECEIVE_REJECTED, MessageClass::NACK_Q_PURGED);
    sender.wait_for_finals(&[(1, MessageClass::ACK_RECEIVE), (2, rejected), (3, purged)]).await;
    assert_eq!(running.ordinals(r"system$;deadxact"), [1002]);
    running.bridge.stop().await.unwrap();
}

/// MS-MQQB 3.1.5.8.8. The sender has already deleted its copy, so the message would otherwise be lost.
#[tokio::test]
async fn a_message_refused_by_a_full_queue_is_dead_lettered_on_request() {
    let process = "[store]\ndead_letter_quota = \"1 MiB\"";
    let setup =
        Setup::new(process, &[orders("transactional = \"both\"\nquota = \"1 MiB\"\non_quota = \"refuse\"", "")]);
    let running = setup.start().await;
    setup.system.disconnect("away");
    let large = |mut message: UserMessage, flags| {
        message.user.flags |= flags;
        message.properties.set_body(Bytes::from(vec![b'x'; 400 << 10]), 8);
        message
    };
    let wanted = UserHeader::NEGATIVE_SOURCE_JOURNAL;
    send(&running, [large(message(1), wanted), large(message(2), wanted)]).await;
    assert_eq!((running.depth(ORDERS), running.depth(DEAD_LETTERS)), (2, 0));
    send(&running, [large(message(3), 0), large(transactional(1), wanted), large(message(4), wanted)]).await;
    // The sender resends, as if it had missed the acknowledgment.
    send(&running, [large(message(4), wanted)]).await;
    // Half of the quota is reserved for other dead letters, so that refusals cannot block a route.
    send(&running, [large(message(5), wanted)]).await;
    let [letter] = running.peek(DEAD_LETTERS).try_into().unwrap();
    assert_eq!(ordinal(letter.message_id.as_ref().unwrap()), 4);
    assert_eq!((letter.origin.as_deref(), letter.class.as_deref()), (Some(ORDERS), Some("NACK_Q_EXCEED_QUOTA")));
    assert_eq!(running.depth(r"system$;deadxact"), 0);
    assert_eq!(running.report().routes[0].dead_lettered_messages, 1);

    setup.system.reconnect();
    until("the first two", || arrived(&setup) == [1, 2]).await;
    // Forwarded messages count against the quota until their removal is committed.
    running.wait_for_depth(ORDERS, 0).await;
    assert_eq!(running.shift(DEAD_LETTERS, ORDERS, &[]).await.unwrap().messages, 1);
    until("the one that was kept", || arrived(&setup) == [1, 2, 4]).await;
    running.bridge.stop().await.unwrap();
}

/// Applies to every refusal reason except one: messages of unauthorized senders are never stored.
#[tokio::test]
async fn a_refused_message_is_dead_lettered_on_request() {
    let guarded = route("guarded", "senders = [\"S-1-5-21-1-2-3-4\"]", "");
    let setup = Setup::new("", &[orders("privacy = \"required\"", ""), guarded]);
    let running = setup.start().await;
    let wanted = |direct: &str, ordinal| {
        let mut message = message(ordinal);
        let name = WideText::from_text(direct);
        message.user.destination = QueueField::Direct(DirectField { name, ..Default::default() });
        message.user.flags |= UserHeader::NEGATIVE_SOURCE_JOURNAL;
        message
    };
    let unwanted = to("nothing", 9);
    let refused = vec![
        wanted(r"OS:bridge01\private$\orders", 1),
        wanted(r"OS:bridge01\private$\nothing", 2),
        wanted(r"OS:elsewhere\private$\orders", 3),
        wanted(r"OS:bridge01\private$\guarded", 4),
        unwanted,
    ];
    send(&running, refused.clone()).await;
    // The sender resends, as if it had missed the acknowledgment.
    send(&running, refused).await;
    let letters: Vec<_> = running
        .peek(DEAD_LETTERS)
        .into_iter()
        .map(|letter| {
            let id = ordinal(letter.message_id.as_ref().unwrap());
            (id, letter.origin.unwrap(), letter.class.unwrap(), letter.reason.unwrap())
        })
        .collect();
    let [private, unknown, elsewhere] = letters.try_into().unwrap();
    assert_eq!((private.0, private.1.as_str(), private.2.as_str()), (1, ORDERS, "NACK_BAD_ENCRYPTION"));
    assert!(private.3.contains("not encrypted"), "{}", private.3);
    assert_eq!(
        (unknown.0, unknown.1.as_str(), unknown.2.as_str()),
        (2, r"DIRECT=OS:bridge01\private$\nothing", "NACK_BAD_DST_Q")
    );
    assert_eq!((elsewhere.0, elsewhere.2.as_str()), (3, "NACK_BAD_DST_Q"));
    assert!(elsewhere.3.contains("accept_as"), "{}", elsewhere.3);
    assert_eq!(running.report().routes.iter().map(|route| route.dead_lettered_messages).sum::<u64>(), 1);
    running.bridge.stop().await.unwrap();
}

/// A queue whose route was removed is listed as long as it holds messages.
#[tokio::test]
async fn an_empty_queue_without_a_route_is_gone_with_the_next_start() {
    let setup = Setup::new("", &[orders("journal = true", ""), route("other", "", "")]);
    let names = |running: &RunningBridge| -> Vec<String> {
        let queues = running.bridge.view().queues().into_iter().map(|queue| queue.name);
        queues.filter(|name| !name.starts_with("system$")).collect()
    };
    treat(&setup, PublishResponse::Refuse);
    let running = setup.start().await;
    send(&running, [message(1)]).await;
    running.wait_for_depth(FAILED, 1).await;
    running.bridge.stop().await.unwrap();
    std::fs::remove_file(setup.path().join("routes/orders.toml")).unwrap();
    let all = [ORDERS, FAILED, r"private$\orders;journal", r"private$\other"];

    let running = setup.start().await;
    let mut shown = names(&running);
    shown.sort_unstable();
    let mut expected = all.to_vec();
    expected.sort_unstable();
    assert_eq!(shown, expected, "a part of it has a message");
    assert_eq!(running.purge(FAILED).await.unwrap().messages, 1);
    assert_eq!(names(&running).len(), all.len(), "not while the bridge runs");
    running.bridge.stop().await.unwrap();

    let running = setup.start().await;
    assert_eq!(names(&running), [r"private$\other"]);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_dropped_message_is_not_stored_and_its_sender_is_notified() {
    for from in ["journal = true", "acknowledge = \"confirmed\""] {
        let mut machine = FakeQueueManager::new("admin");
        machine.switch_on().await;
        let setup = Setup::new(
            "insecure_nacks = true",
            &[orders(from, "[on_failure]\nrefused = \"exchange:refused\"\nunroutable = \"drop\"")],
        );
        setup.know(&[&machine]);
        treat(&setup, PublishResponse::Unroutable);
        let running = setup.start().await;
        send(&running, [asking(&machine, 1)]).await;
        until("the sender is told", || classes(&machine).contains(&MessageClass::NACK_BAD_DST_Q)).await;
        until("nothing is kept", || running.report().queues.iter().all(|queue| queue.messages == 0)).await;
        assert_eq!((arrived(&setup), running.failing()), (vec![], None));
        running.bridge.stop().await.unwrap();
    }
}
