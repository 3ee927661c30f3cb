//! Moving messages between queues under load, and rejection of invalid moves.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use connector_api::memory::PublishResponse;
use mqbridge::internals::bridge::QueueError;
use msmq::wire::{Frame, UserMessage};
use test_support::machine::FakeQueueManager;

use super::until;
use crate::harness::orders_route::{FAILED, ORDERS, arrived, between, marked, message, orders, route, send, to, treat};
use crate::harness::queue_admin::MoveRequest;
use crate::harness::setup::{Setup, incoming};

const LATER: &str = r"private$\orders;later";

/// An operator repeatedly moves messages while the forwarder has hundreds in flight.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn moving_during_forwarding_neither_loses_nor_duplicates_messages() {
    let setup = Setup::new("", &[orders("", "max_in_flight = 100")]);
    setup.system.confirm_after(Duration::from_millis(5));
    let running = setup.start().await;
    let is_moved = AtomicBool::new(false);
    // Keep sending until the moves are done, so that the two overlap on a machine of any speed.
    let sending = async {
        let mut last = 0;
        while last < 3000 || !is_moved.load(Ordering::Relaxed) {
            send(&running, (last + 1..=last + 500).map(message)).await;
            last += 500;
        }
        last
    };
    let moving = async {
        let mut moved = 0;
        let mut rounds = 0..30_u64;
        while let Some(round) = rounds.next().or((moved == 0).then_some(0)) {
            let order = MoveRequest { limit: Some(20 + round), ..between(ORDERS, LATER) };
            moved += running.order(order).await.unwrap().messages;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        is_moved.store(true, Ordering::Relaxed);
        moved
    };
    let both = async { tokio::join!(sending, moving) };
    let (count, moved) = tokio::time::timeout(super::TIMEOUT, Box::pin(both)).await.expect("some were moved");
    running.wait_for_depth(ORDERS, 0).await;
    let set_aside = running.ordinals(LATER);
    let mut forwarded = arrived(&setup);
    assert_eq!(set_aside.len() as u64, moved, "those that were moved are there");
    let sorted = |mut ordinals: Vec<u32>| {
        ordinals.sort_unstable();
        ordinals
    };
    assert_eq!(sorted([&forwarded[..], &set_aside[..]].concat()), (1..=count).collect::<Vec<_>>());
    assert!(forwarded.is_sorted() && set_aside.is_sorted(), "both keep the order");
    let tally = running.shift(LATER, ORDERS, &[]).await.unwrap();
    assert_eq!(tally.messages, moved);
    forwarded.extend(&set_aside);
    until("all have arrived", || arrived(&setup) == forwarded).await;
    assert!(marked(&setup).iter().all(|marked| !marked), "nothing was published twice");
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn an_unconfirmed_message_is_marked_redelivered_after_being_moved_and_back() {
    let setup = Setup::new("", &[orders("", "max_in_flight = 2")]);
    setup.system.confirm_after(Duration::from_secs(60));
    let running = setup.start().await;
    send(&running, (1..=3).map(message)).await;
    until("two are published", || arrived(&setup) == [1, 2]).await;
    setup.system.disconnect("away");
    assert_eq!(running.shift(ORDERS, LATER, &[]).await.unwrap().messages, 3);
    setup.system.confirm_after(Duration::ZERO);
    setup.system.reconnect();
    assert_eq!(running.shift(LATER, ORDERS, &[]).await.unwrap().messages, 3);
    until("all", || arrived(&setup) == [1, 2, 1, 2, 3]).await;
    assert_eq!(marked(&setup), [false, false, true, true, false]);
    running.bridge.stop().await.unwrap();
}

/// A replay terminates even if its messages fail again and return to the source queue.
#[tokio::test]
async fn a_move_covers_only_the_messages_present_at_its_start() {
    let setup = Setup::new("", &[orders("", "")]);
    treat(&setup, PublishResponse::Refuse);
    let running = setup.start().await;
    send(&running, (1..=300).map(message)).await;
    running.wait_for_depth(FAILED, 300).await;
    let order = MoveRequest { rate: Some(1000), ..between(FAILED, ORDERS) };
    let moved = tokio::time::timeout(super::TIMEOUT, running.order(order)).await.unwrap().unwrap();
    assert_eq!(moved.messages, 300);
    running.wait_for_depth(FAILED, 300).await;
    assert_eq!(running.ordinals(FAILED), (1..=300).collect::<Vec<_>>());
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn conditions_limits_rates_and_dry_runs() {
    let setup = Setup::new("", &[orders("", "")]);
    setup.system.disconnect("away");
    let running = setup.start().await;
    send(&running, (1..=40).map(message)).await;
    let only = |conditions: &[&str]| MoveRequest {
        conditions: conditions.iter().map(|text| text.parse().unwrap()).collect(),
        ..between(ORDERS, LATER)
    };
    let dry = running.order(MoveRequest { dry_run: true, ..only(&["label=EVEN"]) }).await.unwrap();
    assert_eq!((dry.messages, running.depth(LATER), running.depth(ORDERS)), (20, 0, 40));
    let tally = running.order(MoveRequest { limit: Some(7), ..only(&["label=even"]) }).await.unwrap();
    assert_eq!(tally.messages, 7);
    assert_eq!(running.ordinals(LATER), [2, 4, 6, 8, 10, 12, 14]);
    for nothing in ["older_than=1h", "class=NACK_Q_PURGED", "reason=x", "origin=x"] {
        assert_eq!(running.order(only(&[nothing])).await.unwrap().messages, 0, "{nothing}");
    }
    let id = running.peek(ORDERS)[0].message_id.clone().unwrap();
    let source = id.split_once('\\').unwrap().0.to_owned();
    let both = [format!("id={id}"), format!("source_machine={source}")];
    assert_eq!(running.order(only(&[&both[0], "label=even"])).await.unwrap().messages, 0, "all must hold");
    assert_eq!(running.order(only(&[&both[0], &both[1]])).await.unwrap().messages, 1);
    let began = Instant::now();
    let tally = running.order(MoveRequest { rate: Some(40), ..between(ORDERS, LATER) }).await.unwrap();
    assert_eq!(tally.messages, 32);
    assert!(began.elapsed() >= Duration::from_millis(700), "{:?}", began.elapsed());
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_stop_ends_a_slow_move_and_loses_nothing() {
    let setup = Setup::new("", &[orders("", "")]);
    setup.system.disconnect("away");
    let running = setup.start().await;
    send(&running, (1..=200).map(message)).await;
    let view = running.bridge.view();
    let mut shift = MoveRequest { rate: Some(1), ..between(ORDERS, LATER) }.begin(view.internal()).unwrap();
    let moving = tokio::spawn(async move {
        while shift.step().await? {}
        Ok::<_, QueueError>(())
    });
    until("it has begun", || running.depth(LATER) > 0).await;
    tokio::time::timeout(super::TIMEOUT, running.bridge.stop()).await.unwrap().unwrap();
    assert!(moving.await.unwrap().is_err());
    let running = setup.start().await;
    let all: BTreeSet<u32> = running.ordinals(ORDERS).into_iter().chain(running.ordinals(LATER)).collect();
    assert_eq!(all.len(), 200);
    running.bridge.stop().await.unwrap();
}

/// Protects an operator from replaying dead letters into the wrong route by mistake.
#[tokio::test]
async fn dead_letters_return_only_to_their_original_queue_unless_overridden() {
    let rest = "[on_failure]\nrefused = \"dead-letter\"";
    let setup = Setup::new("", &[orders("", rest), route("invoices", "", rest)]);
    treat(&setup, PublishResponse::Refuse);
    let invoices = connector_api::Address { exchange: "invoices".to_owned(), routing_key: "x".to_owned() };
    setup.system.treat(invoices, PublishResponse::Refuse);
    let running = setup.start().await;
    send(&running, [to("orders", 1), to("invoices", 2), to("orders", 3)]).await;
    running.wait_for_depth(r"system$;deadletter", 3).await;
    setup.system.disconnect("away");
    let tally = running.shift(r"system$;deadletter", ORDERS, &[]).await.unwrap();
    assert_eq!((tally.messages, tally.unfit), (2, 1));
    let reason = r"it comes from private$\invoices; queue move takes it with --where origin='private$\invoices'";
    assert_eq!(tally.unfit_reason.as_deref(), Some(reason));
    assert_eq!(running.ordinals(ORDERS), [1, 3]);
    let tally = running.shift("SYSTEM$;DEADLETTER", ORDERS, &[r"origin=PRIVATE$\invoices"]).await.unwrap();
    assert_eq!(tally.messages, 1);
    let exported = running.export(ORDERS);
    let imported = running.import(r"private$\invoices", &exported).await.unwrap();
    assert_eq!((imported.messages, imported.unfit), (1, 2), "an export goes back to where its messages belong, too");
    assert_eq!(imported.unfit_reason.as_deref(), Some(r"it is for private$\orders"));
    running.bridge.stop().await.unwrap();
}

/// The broker may still accept an unconfirmed message, so it must not be moved.
#[tokio::test]
async fn unconfirmed_messages_are_not_moved_and_the_command_reports_why() {
    let setup = Setup::new("", &[orders("", "")]);
    setup.system.confirm_after(Duration::from_secs(60));
    let running = setup.start().await;
    send(&running, [message(1), message(2)]).await;
    until("both are on their way", || arrived(&setup) == [1, 2]).await;
    let error = running.shift(ORDERS, LATER, &[]).await.unwrap_err().to_string();
    assert!(error.contains("in flight to the broker") && error.contains("20 s"), "{error}");
    assert_eq!((running.depth(ORDERS), running.depth(LATER)), (2, 0));
    // The failed move does not affect the forwarder.
    setup.system.confirm_after(Duration::ZERO);
    setup.system.drop_connections("at last");
    running.wait_for_depth(ORDERS, 0).await;
    assert_eq!(arrived(&setup), [1, 2, 1, 2]);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn imported_dead_letters_can_be_replayed() {
    let setup = Setup::new("", &[orders("", "")]);
    setup.system.disconnect("away");
    let running = setup.start().await;
    send(&running, [message(1)]).await;
    let exported = running.export(ORDERS);
    running.import(r"system$;deadletter", &exported).await.unwrap();
    let [row] = running.peek(r"system$;deadletter").try_into().unwrap();
    assert_eq!((row.origin.as_deref(), row.reason.as_deref()), (Some(ORDERS), Some("imported by an operator")));
    assert_eq!(running.shift(r"system$;deadletter", ORDERS, &[]).await.unwrap().messages, 1);
    assert_eq!(running.ordinals(ORDERS), [1, 1]);
    setup.system.reconnect();
    until("both", || arrived(&setup) == [1, 1]).await;
    assert_eq!(marked(&setup), [false, true]);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn invalid_moves_are_refused_with_a_clear_error() {
    let setup = Setup::new(
        "",
        &[orders("", ""), ("back", crate::harness::setup::route(r"DIRECT=OS:gone.invalid\private$\q", "", ""))],
    );
    setup.system.disconnect("away");
    let running = setup.start().await;
    setup.system.reconnect();
    setup.system.put("out", incoming("x"));
    let outgoing = r"outgoing:DIRECT=OS:gone.invalid\private$\q";
    running.wait_for_depth(outgoing, 1).await;
    for (from, to, why) in [
        (ORDERS, r"PRIVATE$\ORDERS", "is both the source and the target"),
        (ORDERS, r"private$\nothing", r"there is no queue private$\nothing"),
        (r"private$\order", LATER, r"did you mean 'private$\orders'"),
        (ORDERS, r"private$\nothing;later", "there is no queue"),
        (ORDERS, r"private$\orders;a;b", "can't be a sub-queue: it can't contain"),
        (outgoing, ORDERS, "are for another machine"),
        (outgoing, LATER, "are for another machine"),
        (ORDERS, outgoing, "are for this machine"),
        (
            ORDERS,
            r"DIRECT=OS:win01\private$\q",
            "is not a queue of this machine; messages waiting to be sent to it are in outgoing:",
        ),
        (outgoing, r"outgoing:DIRECT=OS:bridge01\private$\orders", "is a queue of this machine"),
        (outgoing, "outgoing:nonsense", "is not a format name"),
    ] {
        let error = running.shift(from, to, &[]).await.expect_err(to).to_string();
        assert!(error.contains(why), "{from} to {to}: {error}");
    }
    // All spellings resolve to the same queue.
    for spelling in [
        r"bridge01\private$\orders",
        r".\PRIVATE$\Orders",
        r"DIRECT=OS:bridge01\private$\orders",
        r"DIRECT=TCP:127.0.0.1\private$\orders",
    ] {
        assert!(crate::harness::queue_admin::peek(&running.bridge, spelling).is_ok(), "{spelling}");
    }
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn outgoing_messages_can_be_redirected_dead_lettered_and_replayed() {
    let mut machine = FakeQueueManager::new("win01");
    let gone = r"DIRECT=OS:gone.invalid\private$\q";
    let setup = Setup::new("", &[("back", crate::harness::setup::route(gone, "", ""))]);
    setup.know(&[&machine]);
    let running = setup.start().await;
    for number in 0..3 {
        setup.system.put("out", incoming(&format!("body {number}")));
    }
    let from = format!("outgoing:{gone}");
    running.wait_for_depth(&from, 3).await;
    let tally = running.shift(&from, r"system$;deadletter", &[]).await.unwrap();
    assert_eq!((tally.messages, tally.unfit), (3, 0));
    assert_eq!(running.peek(r"system$;deadletter")[0].origin.as_deref(), Some(from.as_str()));
    let other = format!("outgoing:{}", machine.queue("other"));
    let tally = running.shift(r"system$;deadletter", &other, &[]).await.unwrap();
    assert_eq!((tally.messages, tally.unfit), (0, 3), "the packets name their queue");
    machine.switch_on().await;
    let tally = running.shift(r"system$;deadletter", &format!("outgoing:{}", machine.queue("q")), &[]).await.unwrap();
    assert_eq!(tally.messages, 3);
    let arrived = machine.wait_for(3).await;
    let bodies: Vec<_> = arrived.iter().map(|message| message.properties.body.clone()).collect();
    assert_eq!(bodies, ["body 0", "body 1", "body 2"].map(bytes::Bytes::from));
    // The destination must be rewritten, because a machine refuses messages addressed to another one.
    assert!(arrived.iter().all(|message| message.destination().unwrap().to_string() == machine.queue("q")));
    running.bridge.stop().await.unwrap();
}

/// An operator repeatedly moves messages while the outgoing queue's sender has some in flight.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn moving_during_sending_neither_loses_nor_duplicates_messages() {
    const DEAD: &str = r"system$;deadletter";
    let mut machine = FakeQueueManager::new("win01");
    machine.switch_on().await;
    let setup = Setup::new("", &[("back", crate::harness::setup::route(&machine.queue("q"), "", ""))]);
    setup.know(&[&machine]);
    let running = setup.start().await;
    let from = format!("outgoing:{}", machine.queue("q"));
    let is_moved = AtomicBool::new(false);
    // Keep publishing until the moves are done.
    let putting = async {
        let mut count = 0;
        while count < 2000 || !is_moved.load(Ordering::Relaxed) {
            for number in count..count + 20 {
                setup.system.put("out", incoming(&format!("{number:06}")));
            }
            count += 20;
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        count
    };
    let moving = async {
        let mut moved = 0;
        let mut rounds = 0..40_u64;
        while rounds.next().is_some() || moved == 0 {
            match running.order(MoveRequest { limit: Some(10), ..between(&from, DEAD) }).await {
                Ok(tally) => moved += tally.messages,
                // The outgoing queue does not exist yet.
                Err(QueueError::Unknown { .. }) => {}
                Err(error) => panic!("{error}"),
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        is_moved.store(true, Ordering::Relaxed);
        moved
    };
    let both = async { tokio::join!(putting, moving) };
    let (count, moved) = tokio::time::timeout(super::TIMEOUT, Box::pin(both)).await.expect("some were moved");
    running.wait_for_depth(&from, 0).await;
    let text = |body: &[u8]| String::from_utf8_lossy(body).into_owned();
    let dead = running.export(DEAD);
    let dead = dead.iter().map(|record| {
        let frame = Frame::new(record.frame.clone()).unwrap();
        text(&UserMessage::decode(&frame).unwrap().properties.body)
    });
    let dead: Vec<_> = dead.collect();
    assert_eq!(dead.len() as u64, moved, "those that were moved are there");
    let sent = machine.wait_for(count - dead.len()).await;
    let sent: Vec<_> = sent.iter().map(|message| text(&message.properties.body)).collect();
    assert!(sent.is_sorted() && dead.is_sorted(), "both keep the order");
    let distinct: BTreeSet<_> = sent.iter().chain(&dead).collect();
    assert_eq!((distinct.len(), sent.len() + dead.len()), (count, count), "lost, or doubled");
    running.bridge.stop().await.unwrap();
}
