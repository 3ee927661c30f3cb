//! When a message is acknowledged, for each `from.acknowledge`. The numbered rules are in `tests/store/deferred_writes.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use connector_api::Address;
use connector_api::memory::PublishResponse;
use mqbridge::internals::bridge::ReloadInput;
use mqbridge::internals::store::Store;
use msmq::wire::{AckRequest, FormatName, Guid, MessageClass, QueueField, UserKind};
use test_support::machine::FakeQueueManager;
use test_support::transactional_sender::TransactionalSender;
use test_support::wait::pass;

use super::sequencing::{arrived, numbers, read};
use super::until;
use crate::harness::bridge;
use crate::harness::queue_admin::MoveRequest;
use crate::harness::setup::{RunningBridge, Setup, inward};

struct AckModeFixture {
    setup: Setup,
    running: RunningBridge,
    store: Store,
    sender: TransactionalSender,
}

fn route(acknowledge: &str) -> String {
    let from = format!("transactional = true\nacknowledge = \"{acknowledge}\"");
    // Turn off `transactional_order`, so that a whole window is in flight.
    inward("orders", "orders", &from) + "transactional_order = false\n[on_failure]\nrefused = \"exchange:refused\"\n"
}

impl AckModeFixture {
    async fn new(acknowledge: &str, known: &[&FakeQueueManager]) -> Self {
        let setup = Setup::new("", &[("orders", route(acknowledge))]);
        setup.know(known);
        let store = bridge::store(setup.path()).await;
        let running = setup.start_on(store.clone()).await;
        until("it forwards", || running.report().routes[0].state == "forwarding").await;
        let mut sender = TransactionalSender::new("win01", r"OS:bridge01\private$\orders");
        sender.connect(running.address).await;
        Self { setup, running, store, sender }
    }

    /// Sets up `messages` published messages that the broker does not confirm.
    async fn with_head(acknowledge: &str, messages: u32) -> Self {
        let scene = Self::new(acknowledge, &[]).await;
        scene.setup.system.block("no majority");
        for number in 1..=messages {
            scene.sender.throw(&scene.sender.message(number - 1, number)).await;
        }
        let in_flight = || {
            scene.running.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).routes[0]
                .metrics
                .reading
                .in_flight
        };
        until("they are published", || in_flight() == u64::from(messages)).await;
        scene
    }

    /// Asserts that no order acknowledgment arrives, waiting longer than the write and acknowledgment delays.
    async fn assert_no_order_ack(&self) {
        for _ in 0..10 {
            pass(Duration::from_millis(300)).await;
        }
        assert_eq!(self.sender.ordered(), [0; 0]);
    }

    async fn reload(&self, route: Option<String>) {
        let file = self.setup.path().join("routes/orders.toml");
        std::fs::write(file, route.unwrap_or_else(|| inward("other", "other", ""))).unwrap();
        let config = mqbridge::internals::config::load(&self.setup.path().join("mqbridge.toml"), |_| None).unwrap();
        let renewal =
            ReloadInput { config: &config, connectors: BTreeMap::new(), routes: BTreeSet::new(), directory: None };
        let reloader = self.running.bridge.reloader();
        reloader.carry_out(reloader.plan(renewal).await.unwrap()).await.unwrap();
    }
}

#[tokio::test]
async fn rule_1_without_broker_confirms_only_a_disk_write_acknowledges_a_message() {
    for acknowledge in ["stored", "safe", "confirmed"] {
        let scene = AckModeFixture::with_head(acknowledge, 64).await;
        if acknowledge == "confirmed" {
            scene.assert_no_order_ack().await;
            assert_eq!(scene.store.heads()[0].messages, 64);
        } else {
            scene.sender.wait_for_order(64).await;
            assert_eq!(scene.store.heads(), []);
        }
        scene.setup.system.unblock();
        scene.sender.wait_for_order(64).await;
        scene.sender.wait_for_finals(&read(1..=64)).await;
        assert_eq!(arrived(&scene.setup), numbers(1..=64), "{acknowledge}: each once");
    }
}

#[tokio::test]
async fn rule_2_the_order_acknowledgment_of_a_refused_message_waits_for_those_before_it() {
    let scene = AckModeFixture::with_head("confirmed", 2).await;
    let mut expired = scene.sender.message(2, 3);
    (expired.user.sent_time, expired.user.time_to_be_received) = (expired.user.sent_time - 100, 1);
    scene.sender.throw(&expired).await;
    scene.sender.throw(&scene.sender.message(3, 4)).await;
    scene.assert_no_order_ack().await;
    scene.setup.system.unblock();
    scene.sender.wait_for_order(4).await;
    assert_eq!(arrived(&scene.setup), numbers([1, 2, 4]));
    assert!(scene.sender.finals().contains(&(3, MessageClass::NACK_REACH_QUEUE_TIMEOUT)));
}

/// The sender first used another bridge for an hour, and then sends to both at once.
#[tokio::test]
async fn rule_4_a_sender_resumes_its_sequence_and_a_later_gap_closes_its_session() {
    let AckModeFixture { setup, running, mut sender, .. } = AckModeFixture::new("confirmed", &[]).await;
    sender.send_numbers(1..=2).await;
    sender.disconnect();
    setup.set_forward(3600);
    sender.connect(running.address).await;
    sender.send_numbers(501..=502).await;
    sender.throw(&sender.message(600, 601)).await;
    until("the session is closed", || running.report().sessions.is_empty()).await;
    sender.connect(running.address).await;
    sender.send_numbers(601..=700).await;
    sender.wait_for_order(700).await;
    assert_eq!(arrived(&setup), numbers([1, 2, 501, 502].into_iter().chain(601..=700)));
    let is_marked =
        |it: &connector_api::Message| it.headers.get("msmq-redelivered") == Some(&connector_api::Value::Bool(true));
    let marks: Vec<_> = setup.system.arrived().iter().map(is_marked).collect();
    assert_eq!(marks, [vec![true; 4 + 64], vec![false; 36]].concat(), "the first window of each session");
}

#[tokio::test]
async fn rule_9_an_operator_cannot_access_a_message_with_an_unconfirmed_publish() {
    let scene = AckModeFixture::with_head("confirmed", 64).await;
    let (from, to) = (r"private$\orders".to_owned(), r"private$\orders;later".to_owned());
    let order = MoveRequest { from, to, conditions: Vec::new(), limit: Some(10), rate: None, dry_run: false };
    let mut moving = order.begin(scene.running.bridge.view().internal()).unwrap();
    let broker = async {
        scene.assert_no_order_ack().await;
        scene.setup.system.drop_connections("restarted");
    };
    tokio::join!(broker, async {
        while moving.tally().messages < 10 {
            moving.step().await.unwrap();
        }
    });
    drop(moving);
    scene.setup.system.unblock();
    scene.sender.wait_for_order(64).await;
    assert_eq!(arrived(&scene.setup), numbers(11..=64));
    assert_eq!(scene.store.depth(scene.store.find(r"private$\orders;later").unwrap()).messages, 10);
}

#[tokio::test]
async fn rule_10_stuck_routes_leave_memory_for_a_healthy_one() {
    let setup = Setup::new("", &["a", "b", "healthy"].map(|name| (name, route("confirmed").replace("orders", name))));
    let store = bridge::store(setup.path()).await;
    let running = setup.start_on(store.clone()).await;
    let connect = async |queue: &str, machine: u32| {
        let mut sender =
            TransactionalSender::new(&format!("{queue}{machine}"), &format!(r"OS:bridge01\private$\{queue}"));
        sender.connect(running.address).await;
        sender
    };
    let mut stuck = Vec::new();
    for queue in ["a", "b"] {
        setup.system.treat(Address { exchange: queue.to_owned(), routing_key: "x".to_owned() }, PublishResponse::Nack);
        for machine in 0..12 {
            let sender = connect(queue, machine).await;
            let mut message = sender.message(0, 1);
            message.properties.set_body(Bytes::from(vec![0; 3 << 20]), 0);
            sender.throw(&message).await;
            stuck.push(sender);
        }
    }
    until("the memory is full", || store.heads().iter().map(|head| head.messages).sum::<usize>() == 22).await;
    let healthy = connect("healthy", 0).await;
    tokio::time::timeout(super::TIMEOUT, healthy.send_numbers(1..=200)).await.expect("the healthy route flows");
    assert_eq!(arrived(&setup), numbers(1..=200));
}

#[tokio::test]
async fn rule_13_the_order_acknowledgment_waits_a_few_seconds_for_administration_acknowledgments() {
    let mut admin = FakeQueueManager::new("admin01");
    let scene = AckModeFixture::new("confirmed", &[&admin]).await;
    let mut asking = scene.sender.message(0, 1);
    asking.properties.ack_request = AckRequest(0x0F);
    asking.user.admin = QueueField::naming(&admin.queue("acks").parse::<FormatName>().unwrap(), Guid::NULL).unwrap();
    let clock = msmq::net::Clock::start();
    let start = clock.instant(clock.now());
    scene.sender.throw(&asking).await;
    scene.sender.throw(&scene.sender.message(1, 2)).await;
    scene.sender.wait_for_finals(&read(1..=2)).await;
    pass(Duration::from_secs(3)).await;
    scene.sender.wait_for_order(2).await;
    assert!(start.elapsed() >= Duration::from_secs(5));
    admin.switch_on().await;
    until("the answers arrive", || admin.inbox.messages().len() == 2).await;
    let classes: Vec<_> = admin.inbox.messages().iter().map(|answer| answer.properties.class).collect();
    assert_eq!(classes, [MessageClass::ACK_REACH_QUEUE, MessageClass::ACK_RECEIVE]);
    assert_eq!(scene.sender.machine.inbox.messages().last().unwrap().kind(), UserKind::OrderAck);
}

#[tokio::test]
async fn a_full_head_is_written_when_its_route_is_changed_or_removed() {
    for next in [Some(route("stored")), Some(route("safe")), None] {
        let scene = AckModeFixture::with_head("confirmed", 64).await;
        let last = if next.is_some() { 100 } else { 64 };
        scene.reload(next).await;
        scene.sender.send_numbers(65..=last).await;
        scene.sender.wait_for_order(last).await;
        scene.setup.system.unblock();
        scene.sender.wait_for_finals(&read(1..=last)).await;
        assert_eq!(arrived(&scene.setup), numbers(1..=last));
    }
}

#[tokio::test]
async fn with_a_slow_broker_messages_are_written_at_once() {
    let scene = AckModeFixture::new("safe", &[]).await;
    scene.setup.system.block("slow");
    scene.sender.send_numbers(1..=320).await;
    let sending = scene.sender.send_numbers(321..=640);
    let in_head = until("a message is without a row", || !scene.store.heads().is_empty());
    tokio::select! {
        () = sending => {}
        () = in_head => panic!("the sender waits for a broker that has been slow five times"),
    }
}

#[tokio::test]
async fn a_large_message_waits_longer_for_its_confirm_and_is_then_written() {
    let scene = AckModeFixture::new("safe", &[]).await;
    scene.setup.system.block("slow");
    let mut message = scene.sender.message(0, 1);
    message.properties.set_body(Bytes::from(vec![0; 4_000_000]), 0);
    let (queue, clock) = (scene.store.find(r"private$\orders").unwrap(), msmq::net::Clock::start());
    let sent = clock.now();
    scene.sender.throw(&message).await;
    until("it is written", || scene.store.depth(queue).messages == 1 && scene.store.heads().is_empty()).await;
    assert!(clock.now() - sent >= Duration::from_millis(325), "after {:?}", clock.now() - sent);
    scene.sender.wait_for_order(1).await;
}
