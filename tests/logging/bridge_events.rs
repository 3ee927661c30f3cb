//! The events of a bridge whose peers, broker or directory misbehave.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use connector_api::memory::MemoryConnector;
use connector_api::{BrokerEntity, Connector, Fault, Inlet, InletOptions, Outlet, OutletOptions, Status};
use futures_util::future::BoxFuture;
use mqbridge::internals::bridge::BridgeParts;
use mqbridge::internals::security::{BodyEncryptionKey, Cipher, Provider};
use serde_json::Value;
use test_support::event_log::{EventLog, assert_reason};
use test_support::machine::FakeQueueManager;
use test_support::wait::pass;
use tokio::sync::watch;

use super::TIMEOUT;
use crate::harness::flaky_directory::{FlakyDirectory, Outage};
use crate::harness::orders_route::{self, message, orders, send};
use crate::harness::setup::{Setup, incoming, route};
use crate::harness::{bridge, vectors};

/// Advances the clock in steps until the event is logged, and returns its first line.
pub(crate) async fn pass_until(log: &EventLog, event: &str, step: Duration) -> Value {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(line) = log.lines(event).into_iter().next() {
            return line;
        }
        assert!(Instant::now() < deadline, "no {event}");
        pass(step).await;
    }
}

async fn parts(setup: &Setup) -> BridgeParts {
    bridge::parts(setup.path(), &setup.system, bridge::store(setup.path()).await)
}

#[tokio::test]
async fn a_resend_for_lack_of_an_order_acknowledgment_is_logged() {
    let (log, mut machine) = (EventLog::capture(), FakeQueueManager::new("win01"));
    machine.switch_on().await;
    let setup = Setup::new("", &[("back", route(&machine.queue("q"), "", "delivery = \"transactional\""))]);
    setup.know(&[&machine]);
    let _running = setup.start().await;
    setup.system.put("out", incoming("once"));
    machine.wait_for(1).await;
    let line = pass_until(&log, "messages_sent_again", Duration::from_secs(1)).await;
    assert!(line["queue"] == machine.queue("q") && line["count"] == 1, "{line}");
    machine.wait_for(2).await;
}

#[tokio::test]
async fn an_unreadable_packet_is_logged_when_it_is_set_aside() {
    let log = EventLog::capture();
    let setup = Setup::new("", &[orders("", "")]);
    let running = setup.start().await;
    let (id, mut packet) = (message(7).id(), message(7).to_packet().unwrap().to_vec());
    let layout = message(7).layout().unwrap();
    let (_, properties) = layout.into_iter().find(|(name, _)| *name == "MessagePropertiesHeader").unwrap();
    // The size of the body exceeds that of the packet.
    packet[properties.start + 32..][..4].fill(0xFF);
    let packet = Bytes::from(packet);
    for is_taken in [false, false, true] {
        let sent = bridge::send_packets(id.source, running.address, [(packet.clone(), true)]).await;
        assert_eq!(sent.is_ok(), is_taken);
    }
    let line = log.only("packet_unreadable");
    assert_eq!(line["message_id"], id.to_string());
    assert!(line["route"] == "orders" && line["outcome"] == "acknowledged" && line["bytes"] == packet.len(), "{line}");
    assert_reason(&line, "MessagePropertiesHeader");
}

#[tokio::test]
async fn ports_that_close_for_lack_of_a_broker_are_logged() {
    let log = EventLog::capture();
    let setup = Setup::new("", &[orders("acknowledge = 'confirmed'", "[on_failure]\nrefused = 'exchange:refused'")]);
    let _running = setup.start().await;
    setup.system.disconnect("away");
    assert_reason(&pass_until(&log, "ports_closed", Duration::from_secs(1)).await, "none reaches its broker");
}

#[tokio::test]
async fn a_sender_with_a_new_key_for_each_message_is_logged() {
    let log = EventLog::capture();
    let setup = Setup::new("", &[orders("", "")]);
    let running = bridge::start(BridgeParts { keyring: vectors::keyring(), ..parts(&setup).await }).await;
    let receiver = vectors::key("qm-local-1024");
    let sealed = |ordinal| {
        let key = BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes128, receiver.public(), &mut rand::rng());
        let mut message = message(ordinal);
        key.unwrap().seal(&mut message).unwrap();
        message
    };
    // The allowance is 64 keys, and one more for each second that this takes.
    for first in (1..1000).step_by(70) {
        send(&running, (first..first + 70).map(sealed)).await;
        if !log.lines("keys_slowed").is_empty() {
            break;
        }
    }
    assert_eq!(log.wait_for("keys_slowed").await["address"], "127.0.0.1");
}

#[tokio::test]
async fn a_queue_number_from_the_directory_that_a_route_has_is_logged() {
    let log = EventLog::capture();
    let routes = [orders("", ""), orders_route::route("bills", "private_id = 11", "")];
    let setup = Setup::new("[directory]\nkind = \"file\"", &routes);
    let entry = "[[queue]]\npath = 'bridge01\\private$\\orders'\nprivate_id = 11\n";
    std::fs::write(setup.path().join("directory.toml"), entry).unwrap();
    let _running = setup.start().await;
    let line = log.wait_for("number_taken").await;
    assert!(line["route"] == "orders" && line["queue"] == r"bridge01\private$\orders", "{line}");
    assert_reason(&line, "11 already belongs to route bills");
}

#[tokio::test]
async fn a_directory_that_is_away_at_the_start_is_logged() {
    let (log, machine) = (EventLog::capture(), FakeQueueManager::new("win01"));
    let setup = Setup::new("", &[("back", route(&machine.queue("q"), "", ""))]);
    setup.know(&[&machine]);
    let directory = FlakyDirectory::open(&setup.path().join("directory.toml"));
    directory.set(Outage::Down);
    let _running = bridge::start(BridgeParts { directory: Some(Arc::new(directory)), ..parts(&setup).await }).await;
    let line = log.wait_for("directory_unavailable").await;
    assert_eq!(line["route"], "back");
    assert_reason(&line, "the test says so");
}

#[tokio::test]
async fn a_connector_that_cannot_declare_is_logged() {
    let log = EventLog::capture();
    let setup = Setup::new("", &[("orders", format!("declare = true\n{}", orders("", "").1))]);
    let _running = setup.start().await;
    let line = log.wait_for("declare_failed").await;
    assert_eq!(line["route"], "orders");
    assert_reason(&line, "can't create queues");
}

/// A connector whose `close` never ends.
#[derive(Debug)]
struct HangingConnector(MemoryConnector);

impl Connector for HangingConnector {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn status(&self) -> watch::Receiver<Status> {
        self.0.status()
    }

    fn inlet_status(&self) -> watch::Receiver<Status> {
        self.0.inlet_status()
    }

    fn outlet(&self, options: OutletOptions) -> BoxFuture<'_, Box<dyn Outlet>> {
        self.0.outlet(options)
    }

    fn inlet(&self, options: InletOptions) -> BoxFuture<'_, Box<dyn Inlet>> {
        self.0.inlet(options)
    }

    fn probe(&self, timeout: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        self.0.probe(timeout)
    }

    fn missing<'a>(
        &'a self,
        wanted: &'a [BrokerEntity],
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Vec<Fault>, Fault>> {
        self.0.missing(wanted, timeout)
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }
}

#[tokio::test]
async fn a_connector_that_does_not_close_is_logged_and_abandoned() {
    let log = EventLog::capture();
    let setup = Setup::new("", &[orders("", "")]);
    let connector: Arc<dyn Connector> = Arc::new(HangingConnector(setup.system.connector("memory")));
    let connectors = BTreeMap::from([("memory".to_owned(), connector)]);
    let running = bridge::start(BridgeParts { connectors, ..parts(&setup).await }).await;
    let (stopped, line) =
        tokio::join!(running.bridge.stop(), pass_until(&log, "connector_not_closed", Duration::from_secs(1)));
    stopped.unwrap();
    assert_eq!(line["connector"], "memory");
}
