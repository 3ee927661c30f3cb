//! From a foreign system to other MSMQ machines, and acknowledgments both ways. The foreign system is in memory, the
//! machines are on loopback addresses of their own; everything between is the bridge as it runs.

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
use test_support::setup::{Running, Site};
use test_support::wait::{PATIENCE, eventually, pass, until};

fn body(message: &mqbridge::mqqb::wire::UserMessage) -> String {
    String::from_utf8(message.properties.body.to_vec()).unwrap()
}

/// A machine, and a bridge with a route from the queue `out` to the machine's queue `q`. The machine is off.
async fn leading_away(name: &str, from: &str, to: &str) -> (Machine, Site, Running) {
    let machine = Machine::new(name);
    let site = Site::new("", &[("back", setup::route(&machine.queue("q"), from, to))]);
    site.know(&[&machine]);
    let bridge = site.start().await;
    (machine, site, bridge)
}

/// The same with the machine on.
async fn leading_to(name: &str, from: &str, to: &str) -> (Machine, Site, Running) {
    let (mut machine, site, bridge) = leading_away(name, from, to).await;
    machine.switch_on().await;
    (machine, site, bridge)
}
