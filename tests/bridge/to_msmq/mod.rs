//! From a foreign system to other MSMQ machines, and acknowledgments both ways. The foreign system is in memory, the
//! machines are on loopback addresses of their own; everything between is the bridge as it runs.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::disallowed_methods,
    missing_docs,
    reason = "tests fail by panicking and run in real time"
)]

mod acknowledgments;
#[path = "../support/bridge.rs"]
mod bridge;
mod clock;
mod confirmed;
mod faults;
mod forms;
mod found;
mod frameworks;
mod idle;
#[path = "../../msmq/tests/lanes/log.rs"]
mod log;
#[path = "../support/machine.rs"]
mod machine;
mod no_loss;
mod outage;
mod pair;
#[path = "../support/patience.rs"]
mod patience;
#[path = "../support/receiver/mod.rs"]
mod receiver;
mod redelivery;
#[path = "../support/relay.rs"]
mod relay;
mod replay;
mod restore;
mod sending;
#[path = "../support/site.rs"]
mod site;
mod time_limits;
mod transactional;
mod windows_ids;

use machine::Machine;
use patience::{PATIENCE, eventually, pass, until};
use site::{Running, Site};

fn body(message: &mqbridge::mqqb::wire::UserMessage) -> String {
    String::from_utf8(message.properties.body.to_vec()).unwrap()
}

/// A machine, and a bridge with a route from the queue `out` to the machine's queue `q`. The machine is off.
async fn leading_away(name: &str, from: &str, to: &str) -> (Machine, Site, Running) {
    let machine = Machine::new(name);
    let site = Site::new("", &[("back", site::route(&machine.queue("q"), from, to))]);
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
