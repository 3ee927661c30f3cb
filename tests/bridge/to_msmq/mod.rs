//! Routes from the broker to MSMQ machines, and acknowledgments in both directions. The tests use an in-memory broker
//! and fake machines on loopback addresses.

mod acknowledgments;
mod address_discovery;
mod arrival;
mod back_to_back;
mod bodies;
mod clock;
mod confirmed;
mod expiry;
mod fairness;
mod faults;
mod frameworks;
mod guid_ids;
mod idle;
mod no_loss;
mod outage;
mod placeholders;
mod redelivery;
mod replay;
mod requests;
mod restore;
mod schemas;
mod send_command;
mod shared_ledger;
mod time_limits;
pub(crate) mod transactional;
mod translation;
mod unsendable;
mod windows_ids;

use test_support::machine::FakeQueueManager;
use test_support::wait::{TIMEOUT, eventually, pass, until};

use crate::harness::setup;
use crate::harness::setup::{RunningBridge, Setup};

fn body(message: &msmq::wire::UserMessage) -> String {
    String::from_utf8(message.properties.body.to_vec()).unwrap()
}

/// Starts a bridge with a route from the broker queue `out` to the queue `q` of an offline machine.
async fn bridge_to_offline_machine(name: &str, from: &str, to: &str) -> (FakeQueueManager, Setup, RunningBridge) {
    let machine = FakeQueueManager::new(name);
    let setup = Setup::new("", &[("back", setup::route(&machine.queue("q"), from, to))]);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    (machine, setup, bridge)
}

/// Like `bridge_to_offline_machine`, but the machine is online.
async fn bridge_to_online_machine(name: &str, from: &str, to: &str) -> (FakeQueueManager, Setup, RunningBridge) {
    let (mut machine, setup, bridge) = bridge_to_offline_machine(name, from, to).await;
    machine.switch_on().await;
    (machine, setup, bridge)
}
