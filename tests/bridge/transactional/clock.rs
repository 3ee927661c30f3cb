//! The wall clock jumps a day forward or back. Sequences and timers are unaffected; time limits follow the wall clock,
//! and senders are notified of expiry.

use std::sync::atomic::{AtomicI64, Ordering};

use msmq::net::Clock;
use msmq::wire::{DeliveryMode, MessageClass, UserMessage};
use test_support::transactional_sender::TransactionalSender;

use super::sequencing::{QUEUE, arrived, numbers, read};
use super::until;
use crate::harness::setup::{Setup, inward};

const DAY: i64 = 86_400;
const HOUR: u32 = 3600;

/// A wall clock that the test can set.
struct WallClock(&'static AtomicI64);

impl WallClock {
    fn of(setup: &mut Setup) -> Self {
        let seconds = Box::leak(Box::new(AtomicI64::new(0)));
        setup.clock = Some(Clock::start().off_by(seconds));
        Self(seconds)
    }

    /// Offsets the clock from the real time by `days`.
    fn set(&self, days: i64) {
        self.0.store(days * DAY, Ordering::Relaxed);
    }
}

fn setup() -> (Setup, WallClock) {
    let mut setup = Setup::new("", &[("in", inward("orders", "orders", "transactional = \"both\""))]);
    let wall = WallClock::of(&mut setup);
    (setup, wall)
}

#[tokio::test]
async fn sequences_and_sessions_survive_clock_jumps() {
    let (setup, wall) = setup();
    let bridge = setup.start().await;
    let mut sender = TransactionalSender::new("win01", QUEUE);
    sender.connect(bridge.address).await;
    // Jump forward, back by two days, and to the correct time, with messages sent before and after each jump.
    for (first, days) in [(1, 1), (11, -1), (21, 0)] {
        setup.system.disconnect("away");
        sender.send_numbers(first..=first + 4).await;
        wall.set(days);
        sender.send_numbers(first + 5..=first + 9).await;
        setup.system.reconnect();
        sender.wait_for_order(first + 9).await;
        until("all are forwarded", || arrived(&setup) == numbers(1..=first + 9)).await;
    }
    sender.wait_for_finals(&read(1..=30)).await;
    let sessions = bridge.report().sessions;
    assert_eq!((sessions.len(), sessions[0].received_messages), (1, 30), "one session brought them all");
    until("nothing waits", || bridge.report().routes[0].queue_messages == 0).await;
    bridge.crash().await;

    // The sequence position survives a clock jump in either direction while the bridge is down.
    for (last, days) in [(32, -1), (34, 1)] {
        wall.set(days);
        let bridge = setup.start().await;
        sender.connect(bridge.address).await;
        sender.send_numbers(last - 4..=last).await;
        sender.wait_for_order(last).await;
        until("two more", || arrived(&setup) == numbers(1..=last)).await;
        assert_eq!(bridge.report().routes[0].duplicates, 3);
        bridge.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn time_limits_follow_the_wall_clock_and_senders_are_notified() {
    let (setup, wall) = setup();
    let bridge = setup.start().await;
    let mut sender = TransactionalSender::new("win01", QUEUE);
    sender.connect(bridge.address).await;
    let for_an_hour = |number| {
        let mut message: UserMessage = sender.message(number - 1, number);
        message.user.time_to_be_received = HOUR;
        message
    };
    setup.system.disconnect("away");
    sender.send(&[for_an_hour(1), sender.message(1, 2)]).await;
    wall.set(1);
    sender.send(&[for_an_hour(3)]).await;
    setup.system.reconnect();
    let told = [
        (1, MessageClass::NACK_RECEIVE_TIMEOUT),
        (2, MessageClass::ACK_RECEIVE),
        (3, MessageClass::NACK_REACH_QUEUE_TIMEOUT),
    ];
    sender.wait_for_finals(&told).await;
    let dead = bridge.report().queues.into_iter().find(|queue| queue.name == "system$;deadxact").unwrap();
    assert_eq!(dead.messages, 1, "what was acknowledged is kept when it expires");

    // A message whose sent time is in the future counts as just sent.
    wall.set(-1);
    sender.send(&[for_an_hour(4)]).await;
    until("it is forwarded", || arrived(&setup) == numbers([2, 4])).await;
    let expiration = setup.system.arrived().pop().unwrap().expiration.expect("an hour is left of it");
    assert!(expiration <= u64::from(HOUR) * 1000, "{expiration}");
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_duplicate_is_detected_after_the_clock_is_set_back() {
    let (setup, wall) = setup();
    let bridge = setup.start().await;
    let mut sender = TransactionalSender::new("win01", QUEUE);
    sender.connect(bridge.address).await;
    let mut plain = sender.message(0, 1);
    plain.delivery = DeliveryMode::Recoverable;
    sender.send(std::slice::from_ref(&plain)).await;
    wall.set(-1);
    sender.send(&[plain]).await;
    until("it is forwarded", || arrived(&setup) == numbers([1])).await;
    assert_eq!(bridge.report().routes[0].duplicates, 1);
    bridge.bridge.stop().await.unwrap();
}
