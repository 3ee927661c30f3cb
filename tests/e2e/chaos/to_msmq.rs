//! Chaos tests from a quorum queue with a single active consumer to a receiver that follows MS-MQQB.

mod audit;
pub(super) mod cluster;
mod queue;
mod run;
mod world;

use testkit::{PrivateBroker, SharedBroker};

use self::run::{Duplicates, Run};
use self::world::{Brokers, Fault, Route, World};
use super::{number, seeds};

fn messages() -> u32 {
    number("MQBRIDGE_CHAOS_MESSAGES", 2_000)
}

/// Returns whether this is a long run, which adds the slow faults and uses the default prefetch.
fn is_long() -> bool {
    messages() >= 10_000
}

/// Returns how often each fault is injected.
fn rounds() -> usize {
    1 + messages() as usize / 100_000
}

#[test]
fn one_bridge_delivers_once_and_in_order_whatever_breaks() {
    let broker = PrivateBroker::running().unwrap();
    let quick = [Fault::BridgeKilled, Fault::ConnectionCut, Fault::RouteChanged, Fault::BridgeRestarted];
    let mut all = [&quick[..], &[Fault::BridgeKilled, Fault::WindowsOffWithReconnects, Fault::NodeKilled]].concat();
    if is_long() {
        all.extend([Fault::BridgeKilledWithAcksLost, Fault::WindowsOff, Fault::NodeRestarted]);
    }
    for seed in seeds() {
        for (delivery, messages, faults) in
            [("transactional", messages(), &all[..]), ("recoverable", messages() / 4, &quick[..])]
        {
            let world = World::new(Brokers::Private(&broker), 1, Route { delivery, ..Route::for_this_run() });
            let mut run = Run::new(&format!("one bridge, {delivery}"), world, seed);
            run.disturb(messages, &faults.repeat(rounds()), Duplicates::None);
            run.judge();
        }
    }
}

#[test]
fn two_bridges_hand_over_on_restart_and_reload_without_overtaking_or_duplicates() {
    let messages = messages() / 2;
    for seed in seeds() {
        let world = World::new(Brokers::Shared(SharedBroker::uri().unwrap()), 2, Route::for_this_run());
        let mut run = Run::new("two bridges", world, seed);
        run.disturb(messages, &[Fault::BridgeRestarted, Fault::RouteChanged].repeat(2 * rounds()), Duplicates::None);
        run.judge();
    }
}
