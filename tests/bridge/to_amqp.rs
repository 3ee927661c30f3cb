//! Forwarding from the store to a failing in-memory broker: order is preserved, nothing is lost, and duplicates are
//! marked as redelivered.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use connector_api::memory::PublishResponse;
use connector_api::{Address, Message, Value};
use mqbridge::internals::bridge::Bridge;
use msmq::net::{Clock, dial};
use msmq::session::{SendToken, SessionSettings};
use msmq::wire::{Guid, UserMessage};
use test_support::wait::{TIMEOUT, pass, until};

use crate::harness::bridge;
use crate::harness::orders_route::orders;
use crate::harness::queue_admin::MoveRequest;
use crate::harness::setup::{Builder, Setup};

const NO_SKEW: &str = "clock_skew = '0s'";

/// Returns a setup with one route, `private$\orders`, to the address `orders`/`x`. `to` follows the keys of `[to]`.
fn setup(to: &str) -> Setup {
    setup_with(NO_SKEW, "", to)
}

/// Like `setup`, with keys for `[queue_manager]` and `[from]`. The retry intervals are the defaults.
fn setup_with(process: &str, from: &str, to: &str) -> Setup {
    let mut setup = Builder::in_process().settings(process).routes(&[orders(from, to)]).build();
    setup.guid = Guid::from_random([1; 16]);
    setup
}

async fn start(setup: &Setup) -> RunningBridge {
    let bridge::RunningBridge { bridge, address } = setup.start().await;
    RunningBridge { bridge, address }
}

fn address() -> Address {
    Address { exchange: "orders".to_owned(), routing_key: "x".to_owned() }
}

fn ordinal(message: &Message) -> u32 {
    message.message_id.rsplit_once('\\').unwrap().1.parse().unwrap()
}

fn ordinals(messages: &[Message]) -> Vec<u32> {
    messages.iter().map(ordinal).collect()
}

fn is_marked(message: &Message) -> bool {
    message.headers.get("msmq-redelivered") == Some(&Value::Bool(true))
}

/// A running bridge, with shortcuts for its only route.
struct RunningBridge {
    bridge: Bridge,
    address: SocketAddr,
}

impl RunningBridge {
    async fn send(&self, ordinals: impl IntoIterator<Item = u32>) {
        self.send_each(ordinals.into_iter().map(message)).await;
    }

    async fn send_each(&self, messages: impl IntoIterator<Item = UserMessage>) {
        bridge::send_as(Guid::from_random([2; 16]), self.address, messages).await;
    }

    /// Sends all messages without waiting for acknowledgments, then waits until the bridge closes the session.
    async fn try_send_at_once(&self, messages: &[UserMessage]) {
        let settings = SessionSettings::new(Guid::from_random([2; 16]));
        let mut dialed = dial(Clock::start(), &[self.address], Guid::NULL, settings, TIMEOUT).await.unwrap();
        for message in messages {
            dialed.send(SendToken(0), message.to_packet().unwrap(), true).unwrap();
        }
        while dialed.acknowledged().await.is_ok() {}
    }

    async fn wait_until_in_flight(&self, count: u64) {
        let in_flight = || {
            self.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).routes[0]
                .metrics
                .reading
                .in_flight
        };
        until(&format!("{count} are on their way"), || in_flight() == count).await;
    }

    fn waiting(&self) -> u64 {
        self.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).routes[0].queue_messages
    }

    fn state(&self) -> String {
        self.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).routes[0].state.clone()
    }

    fn dead_letters(&self) -> u64 {
        let report = self.bridge.view().status(mqbridge::internals::bridge::Audience::Operator);
        report.queues.iter().filter(|queue| queue.kind == "dead-letter").map(|queue| queue.messages).sum()
    }

    async fn wait_until_empty(&self) {
        until("nothing waits", || self.waiting() == 0).await;
    }
}

fn message(ordinal: u32) -> UserMessage {
    let mut message = bridge::message(Guid::from_random([3; 16]), r"OS:bridge01\private$\orders", ordinal);
    message.properties.body = format!("body {ordinal}").into();
    message
}

#[tokio::test]
async fn negative_confirms_hold_the_route_and_keep_the_order() {
    let setup = setup("max_in_flight = 8");
    setup.system.treat(address(), PublishResponse::Nack);
    // Queue all messages before the first publish, so that the window fills completely.
    setup.system.disconnect("not yet");
    let running = start(&setup).await;
    running.send(1..=50).await;
    setup.system.reconnect();
    until("the route fails", || running.state() == "failing").await;
    assert_eq!(running.waiting(), 50);
    assert!(setup.system.arrived().is_empty());
    setup.system.treat(address(), PublishResponse::Accept);
    let arrived = bridge::arrived(&setup.system, 50).await;
    assert_eq!(ordinals(&arrived), (1..=50).collect::<Vec<_>>());
    let marked: Vec<_> = arrived.iter().filter(|message| is_marked(message)).map(ordinal).collect();
    assert_eq!(marked, (1..=8).collect::<Vec<_>>(), "those that were published before, and no others");
    running.wait_until_empty().await;
    assert_eq!(running.state(), "forwarding");
    running.bridge.stop().await.unwrap();
}

/// A quorum queue that has lost its majority stops confirming without reporting an error.
#[tokio::test]
async fn missing_confirms_do_not_block_a_stop() {
    let setup = setup_with(&format!("{NO_SKEW}\nshutdown_timeout = '2s'"), "", "max_in_flight = 8");
    setup.system.treat(address(), PublishResponse::Nack);
    setup.system.confirm_after(Duration::from_mins(10));
    let running = start(&setup).await;
    running.send(1..=1).await;
    running.wait_until_in_flight(1).await;
    setup.system.treat(address(), PublishResponse::Accept);
    setup.system.confirm_after(Duration::from_hours(2));
    running.send(2..=8).await;
    bridge::arrived(&setup.system, 7).await;
    // The first message gets a negative confirm. The other confirms stay outstanding for the rest of the test.
    tokio::time::pause();
    tokio::time::advance(Duration::from_mins(11)).await;
    tokio::time::resume();
    until("the route says that something is wrong", || running.state() == "failing").await;
    let stopped = tokio::time::timeout(TIMEOUT, running.bridge.stop()).await;
    stopped.expect("a stop within shutdown_timeout").unwrap();
    // No unconfirmed message is lost.
    setup.system.confirm_after(Duration::ZERO);
    let running = start(&setup).await;
    running.wait_until_empty().await;
    let arrived: std::collections::BTreeSet<_> = ordinals(&setup.system.arrived()).into_iter().collect();
    assert_eq!(arrived, (1..=8).collect());
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn an_unstable_connection_causes_only_marked_duplicates() {
    let setup = setup("max_in_flight = 16");
    let running = start(&setup).await;
    let sending = running.send(1..=2000);
    let breaking = async {
        for _ in 0..20 {
            tokio::time::sleep(Duration::from_millis(20)).await;
            setup.system.drop_connections("the test says so");
        }
    };
    tokio::join!(sending, breaking);
    running.wait_until_empty().await;
    let arrived = setup.system.arrived();
    let mut newest = 0;
    for message in &arrived {
        if ordinal(message) > newest {
            assert_eq!(ordinal(message), newest + 1, "order is kept");
            newest += 1;
        } else {
            assert!(is_marked(message), "a repeat without its mark");
        }
    }
    assert_eq!(newest, 2000);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn an_idle_route_notices_that_its_connection_is_gone() {
    let setup = setup("");
    let running = start(&setup).await;
    running.send([1]).await;
    bridge::arrived(&setup.system, 1).await;
    until("it forwards", || running.state() == "forwarding").await;
    setup.system.disconnect("gone");
    until("it waits", || running.state() == "waiting").await;
    running.send([2]).await;
    setup.system.reconnect();
    let arrived = bridge::arrived(&setup.system, 2).await;
    assert_eq!(ordinals(&arrived), [1, 2]);
    assert!(!is_marked(&arrived[1]), "it was never published before");
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn strict_order_keeps_one_message_in_flight() {
    let setup = setup("strict_order = true");
    setup.system.confirm_after(Duration::from_millis(30));
    let running = start(&setup).await;
    running.send(1..=5).await;
    let (mut seen, deadline) = (0, Instant::now() + TIMEOUT);
    while seen < 5 {
        assert!(Instant::now() < deadline, "{seen} of 5 are confirmed");
        let arrived = setup.system.arrived().len() as u64;
        let confirmed =
            running.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).routes[0].confirmed_messages;
        assert!(arrived <= confirmed + 1, "{arrived} arrived and {confirmed} confirmed");
        seen = confirmed;
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    assert_eq!(ordinals(&setup.system.arrived()), [1, 2, 3, 4, 5]);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_refused_message_is_dead_lettered_if_configured_and_the_next_one_proceeds() {
    let setup = setup("[on_failure]\nrefused = \"dead-letter\"");
    setup.system.treat(address(), PublishResponse::Refuse);
    let running = start(&setup).await;
    running.send([1]).await;
    until("a dead letter", || running.dead_letters() == 1).await;
    setup.system.treat(address(), PublishResponse::Accept);
    running.send([2]).await;
    assert_eq!(ordinals(&bridge::arrived(&setup.system, 1).await), [2]);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_message_that_expires_while_it_waits_becomes_a_dead_letter() {
    let setup = setup("");
    setup.system.disconnect("not yet");
    let running = start(&setup).await;
    let mut short = message(1);
    short.user.time_to_be_received = 3600;
    running.send_each([short, message(2)]).await;
    // Set the clock instead of using a short limit, which could expire before the message arrives on a busy machine.
    setup.set_forward(2 * 3600);
    setup.system.reconnect();
    assert_eq!(ordinals(&bridge::arrived(&setup.system, 1).await), [2]);
    assert_eq!(running.dead_letters(), 1);
    running.bridge.stop().await.unwrap();
}

fn lasting(ordinal: u32, seconds: u32) -> UserMessage {
    let mut message = message(ordinal);
    message.user.time_to_be_received = seconds;
    message
}

fn expiration(message: &Message) -> Duration {
    Duration::from_millis(message.expiration.expect("it has a limit"))
}

/// The clock skew tolerance applies only to the sender's clock, not to time spent waiting in the bridge.
#[tokio::test]
async fn waiting_time_is_deducted_from_the_expiration() {
    const DAY: i64 = 86_400;
    let setup = setup_with("clock_skew = '5m'", "", "");
    setup.system.disconnect("not yet");
    let running = start(&setup).await;
    // The sender's clock is behind by four minutes.
    let mut behind = lasting(2, 100);
    behind.user.sent_time -= 240;
    running.send_each([lasting(1, 3), behind, lasting(3, 3600)]).await;
    pass(Duration::from_secs(11)).await;
    // Set the wall clock back while the messages wait.
    setup.set_forward(-DAY);
    running.send_each([lasting(4, 100)]).await;
    setup.system.reconnect();
    let arrived = bridge::arrived(&setup.system, 3).await;
    assert_eq!(ordinals(&arrived), [2, 3, 4]);
    for (message, most) in arrived.iter().zip([89, 3589, 100]) {
        let (left, most) = (expiration(message), Duration::from_secs(most));
        assert!(left <= most && left + Duration::from_secs(60) > most, "{left:?} of {most:?}");
        assert!(!left.is_zero());
    }
    assert_eq!(running.dead_letters(), 1);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn time_limits_keep_running_during_downtime_and_while_set_aside() {
    let setup = setup_with("clock_skew = '5m'", "", "[on_failure]\nrefused = \";aside\"");
    setup.system.treat(address(), PublishResponse::Refuse);
    let running = start(&setup).await;
    running.send_each([lasting(1, 100), lasting(2, 1000), message(3)]).await;
    running.wait_until_empty().await;
    running.bridge.stop().await.unwrap();
    setup.set_forward(200);
    setup.system.treat(address(), PublishResponse::Accept);
    let running = start(&setup).await;
    let order = MoveRequest {
        from: r"private$\orders;aside".to_owned(),
        to: r"private$\orders".to_owned(),
        ..MoveRequest::default()
    };
    let mut back = order.begin(running.bridge.view().internal()).unwrap();
    while back.step().await.unwrap() {}
    let arrived = bridge::arrived(&setup.system, 2).await;
    assert_eq!(ordinals(&arrived), [2, 3]);
    let left = expiration(&arrived[0]);
    assert!(left <= Duration::from_secs(800) && left > Duration::from_secs(700), "{left:?}");
    assert_eq!((back.tally().unfit, running.dead_letters()), (1, 0), "the expired one stays set aside");
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn only_higher_priorities_overtake_waiting_messages() {
    let setup = setup("");
    setup.system.disconnect("not yet");
    let running = start(&setup).await;
    let with_priority = |ordinal, priority| {
        let mut message = message(ordinal);
        message.base.flags = priority;
        message
    };
    running.send_each(vec![with_priority(1, 3), with_priority(2, 0), with_priority(3, 7), with_priority(4, 3)]).await;
    setup.system.reconnect();
    assert_eq!(ordinals(&bridge::arrived(&setup.system, 4).await), [3, 1, 4, 2]);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn queued_messages_are_marked_redelivered_after_a_crash_but_not_after_a_clean_stop() {
    let setup = setup("");
    setup.system.disconnect("not yet");
    let running = start(&setup).await;
    running.send(1..=3).await;
    running.bridge.stop().await.unwrap();
    let running = start(&setup).await;
    setup.system.reconnect();
    assert!(bridge::arrived(&setup.system, 3).await.iter().all(|message| !is_marked(message)));
    running.wait_until_empty().await;

    setup.system.disconnect("again");
    running.send(4..=5).await;
    // Dropping the bridge without stopping it simulates a crash.
    drop(running);
    let running = start(&setup).await;
    running.send([6]).await;
    setup.system.reconnect();
    let arrived = bridge::arrived(&setup.system, 6).await;
    assert_eq!(ordinals(&arrived), [1, 2, 3, 4, 5, 6]);
    assert_eq!(arrived.iter().map(is_marked).collect::<Vec<_>>(), [false, false, false, true, true, false]);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_stop_waits_for_outstanding_confirms() {
    let setup = setup("");
    setup.system.confirm_after(Duration::from_millis(500));
    let running = start(&setup).await;
    running.send(1..=20).await;
    bridge::arrived(&setup.system, 20).await;
    running.bridge.stop().await.unwrap();
    let running = start(&setup).await;
    assert_eq!(running.waiting(), 0);
    assert_eq!(setup.system.arrived().len(), 20);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn after_a_failed_write_no_later_message_of_the_session_is_stored() {
    let setup = setup_with(NO_SKEW, "quota = '1 MiB'", "");
    setup.system.disconnect("not yet");
    let running = start(&setup).await;
    let large = |ordinal| {
        let mut message = message(ordinal);
        message.properties.body = vec![7; 600_000].into();
        message
    };
    let messages = vec![large(1), large(2), message(3), message(4)];
    running.try_send_at_once(&messages).await;
    assert_eq!(running.waiting(), 1, "the second did not fit, and those behind it must not overtake it");
    setup.system.reconnect();
    running.wait_until_empty().await;
    running.send_each(messages).await;
    assert_eq!(ordinals(&bridge::arrived(&setup.system, 4).await), [1, 2, 3, 4]);
    running.bridge.stop().await.unwrap();
}
