//! Routes from the broker to MSMQ machines, and acknowledgments in both directions. The tests use an in-memory broker
//! and fake machines on loopback addresses.

mod acknowledgments;
mod clock;
mod confirmed;
mod faults;
mod forms;
mod found;
mod frameworks;
mod idle;
mod no_loss;
mod outage;
mod pair;
mod redelivery;
mod replay;
mod restore;
mod sending;
mod time_limits;
mod transactional;
mod windows_ids;

use test_support::machine::Machine;
use test_support::setup;
use test_support::setup::{RunningBridge, Setup};
use test_support::wait::{TIMEOUT, eventually, pass, until};

fn body(message: &mqbridge::mqqb::wire::UserMessage) -> String {
    String::from_utf8(message.properties.body.to_vec()).unwrap()
}

/// Starts a bridge with a route from the broker queue `out` to the queue `q` of an offline machine.
async fn leading_away(name: &str, from: &str, to: &str) -> (Machine, Setup, RunningBridge) {
    let machine = Machine::new(name);
    let setup = Setup::new("", &[("back", setup::route(&machine.queue("q"), from, to))]);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    (machine, setup, bridge)
}

/// Like `leading_away`, but the machine is online.
async fn leading_to(name: &str, from: &str, to: &str) -> (Machine, Setup, RunningBridge) {
    let (mut machine, setup, bridge) = leading_away(name, from, to).await;
    machine.switch_on().await;
    (machine, setup, bridge)
}
