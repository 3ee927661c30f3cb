//! A route to MSMQ that has to stop returns no message to RabbitMQ, and keeps one copy of a message that it rejects.
//!
//! The quorum queues have a delivery limit of 0, so any message that goes back is missing at the end.

use std::ops::RangeInclusive;

use lapin::BasicProperties;
use lapin::types::AMQPValue;
use msmq::wire::MessageClass;
use test_support::receiver::{DESTINATION, OrderAckMode, ReferenceReceiver};
use testkit::SharedBroker;
use tokio::runtime::Runtime;

use crate::harness::broker::{Publisher, declare_durable, unique};
use crate::harness::process::{BridgeProcess, RETURNING, mqbridge, return_route, status, until};
use crate::harness::sender::runtime;
use crate::harness::setup::Setup;

const BODY: usize = 8000;
const PREFETCH: u32 = 100;

struct Site {
    setup: Setup,
    windows: ReferenceReceiver,
    queue: String,
    publisher: Publisher,
    runtime: Runtime,
}

impl Site {
    fn new(uri: &str, connector_type: &str) -> Self {
        let (setup, windows) =
            (Setup::with_broker(uri, RETURNING, &[]), ReferenceReceiver::start(OrderAckMode::AtOnce));
        setup.edit("amqp091", connector_type);
        setup.write("directory.toml", windows.directory());
        let runtime = runtime();
        Self {
            setup,
            windows,
            queue: unique("stopping"),
            publisher: runtime.block_on(Publisher::connect(uri)),
            runtime,
        }
    }

    fn declare(&self, queue: &str, arguments: &[(&str, AMQPValue)]) {
        self.runtime.block_on(declare_durable(&self.publisher.channel, queue, arguments));
    }

    fn declare_without_returns(&self) {
        self.declare(&self.queue, &[("x-queue-type", text("quorum")), ("x-delivery-limit", 0.into())]);
    }

    /// Lets the dead letters come back after 100 ms.
    fn declare_with_retry_queue(&self) {
        let retry = format!("{}.retry", self.queue);
        let leads_to = |queue| vec![("x-dead-letter-exchange", text("")), ("x-dead-letter-routing-key", text(queue))];
        self.declare(&self.queue, &leads_to(&retry));
        self.declare(&retry, &[leads_to(&self.queue), vec![("x-message-ttl", 100.into())]].concat());
    }

    fn write_route(&self, destination: &str, from: &str, quota_mib: u32) {
        let (from, to) = (format!("prefetch = {PREFETCH}\n{from}"), format!("quota = '{quota_mib} MiB'"));
        let route = return_route(&self.queue, destination, &from, &format!("delivery = 'transactional'\n{to}"));
        self.setup.write("routes/back.toml", route);
    }

    /// Every other message has an id.
    fn publish(&self, numbers: RangeInclusive<u32>) {
        let message = |number: u32| {
            let properties = BasicProperties::default().with_delivery_mode(2);
            let has_id = number.is_multiple_of(2);
            let properties = if has_id { properties.with_message_id(number.to_string().into()) } else { properties };
            (properties, [&number.to_be_bytes()[..], &[0; BODY - 4]].concat())
        };
        self.runtime.block_on(self.publisher.publish_all(&self.queue, numbers.map(message)));
    }

    fn run(&self, command: &[&str]) {
        let output = mqbridge(command).arg("--config").arg(self.setup.config()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    fn arrived(&self) -> u32 {
        self.windows.state().accepted.len() as u32
    }

    /// Waits until the route reports this quota as full, Windows has its worth of messages, and the broker has the others
    /// ready. The report of the previous quota outlasts a reload, and a reload of a route that has resumed returns messages.
    fn wait_for_stop(&self, quota_mib: u32, published: u32) {
        let at_quota = (quota_mib << 20) / (BODY as u32 + 500);
        let reason = format!("the outgoing queue is full: it has reached to.quota ({} bytes)", quota_mib << 20);
        until("the route has stopped", || {
            let is_full = status(&self.setup)["problems"][0]["reason"] == reason;
            let ready = self.runtime.block_on(self.publisher.depth(&self.queue));
            is_full && self.arrived() >= at_quota && self.arrived() + ready == published
        });
        assert!(self.arrived() <= (quota_mib << 20) / BODY as u32 + 1 + PREFETCH, "{} have arrived", self.arrived());
    }

    fn expect_in_order(&self, count: u32) {
        until("all have arrived", || self.arrived() >= count);
        assert_eq!(self.windows.state().accepted, (1..=count).collect::<Vec<_>>());
    }

    /// Lets two messages fail at least five times each, and expects one copy of each.
    fn expect_two_copies(&self, bridge: &BridgeProcess, event: &str) {
        self.publish(1..=2);
        bridge.wait_for_events(event, 10);
        assert_eq!(status(&self.setup)["balances"][0]["kept"], 2);
    }
}

fn text(text: &str) -> AMQPValue {
    AMQPValue::LongString(text.into())
}

/// No program reads the queue on Windows, so the copies that await their final acknowledgment fill the quota.
fn reloads_and_raises_a_full_quota(site: &Site, from: &str) {
    const COUNT: u32 = 1500;
    site.declare_without_returns();
    site.publish(1..=COUNT);
    site.windows.state().keeps_messages = true;
    site.write_route(DESTINATION, from, 4);
    let _bridge = site.setup.spawn();
    for _ in 0..2 {
        site.wait_for_stop(4, COUNT);
        site.run(&["reload"]);
    }
    for quota in 5..=9 {
        site.write_route(DESTINATION, from, quota);
        site.run(&["reload"]);
        site.wait_for_stop(quota, COUNT);
    }
    site.windows.state().keeps_messages = false;
    site.windows.state().read_kept();
    site.expect_in_order(COUNT);
}

fn keeps_an_unsendable_message_once(site: &Site) {
    site.declare_with_retry_queue();
    site.write_route("{reply_to}", "", 4);
    let bridge = site.setup.spawn();
    site.expect_two_copies(&bridge, "delivery_refused");
}

#[test]
fn reloading_and_raising_a_full_quota_returns_nothing() {
    for from in ["", "acknowledge = 'confirmed'"] {
        reloads_and_raises_a_full_quota(&Site::new(&SharedBroker::uri().unwrap(), "amqp091"), from);
    }
}

#[test]
fn an_unsendable_message_that_returns_from_a_retry_queue_is_kept_once() {
    keeps_an_unsendable_message_once(&Site::new(&SharedBroker::uri().unwrap(), "amqp091"));
}

#[test]
fn a_message_that_windows_refuses_and_that_returns_from_a_retry_queue_is_kept_once() {
    let site = Site::new(&SharedBroker::uri().unwrap(), "amqp091");
    site.declare_with_retry_queue();
    site.windows.state().refusal = Some(MessageClass::NACK_BAD_DST_Q);
    site.write_route(DESTINATION, "acknowledge = 'confirmed'", 4);
    let bridge = site.setup.spawn();
    site.expect_two_copies(&bridge, "message_not_delivered");
}

mod on_rabbitmq4 {
    use testkit::Proxy;

    use super::*;
    use crate::full_disk::port_of;

    fn site(connector_type: &str) -> Site {
        Site::new(&SharedBroker::newest_uri().unwrap(), connector_type)
    }

    #[test]
    fn reloading_and_raising_a_full_quota_returns_nothing() {
        reloads_and_raises_a_full_quota(&site("amqp091"), "");
    }

    #[test]
    fn reloading_and_raising_a_full_quota_returns_nothing_over_amqp_1_0() {
        reloads_and_raises_a_full_quota(&site("amqp10"), "");
    }

    #[test]
    fn an_unsendable_message_that_returns_from_a_retry_queue_is_kept_once() {
        keeps_an_unsendable_message_once(&site("amqp091"));
        keeps_an_unsendable_message_once(&site("amqp10"));
    }

    /// Over AMQP 1.0, each consumer needs a connection of its own.
    #[test]
    fn a_broker_that_takes_no_new_connections_causes_no_pause() {
        let (site, uri) = (site("amqp10"), SharedBroker::newest_uri().unwrap());
        let proxy = Proxy::to(port_of(&uri)).unwrap();
        site.setup.edit(&uri, &proxy.uri());
        site.declare_without_returns();
        site.write_route(DESTINATION, "", 4);
        let bridge = site.setup.spawn();
        site.publish(1..=1);
        site.expect_in_order(1);
        proxy.refuse_new_connections();
        for quota in 5..=9 {
            site.write_route(DESTINATION, "", quota);
            site.run(&["reload"]);
            until("it has tried to consume", || status(&site.setup)["return_routes"][0]["state"] == "failing");
        }
        proxy.heal().unwrap();
        site.publish(2..=2);
        site.expect_in_order(2);
        let pauses: Vec<_> = bridge.log().into_iter().filter(|line| line.to_string().contains("has lasted")).collect();
        assert!(pauses.is_empty(), "{pauses:#?}");
    }
}
