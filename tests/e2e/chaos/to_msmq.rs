//! Chaos tests from a quorum queue with a single active consumer to a receiver that follows MS-MQQB.

mod audit;
pub(super) mod cluster;
mod queue;
mod run;
mod topology;

use testkit::{PrivateBroker, SharedBroker};

use self::run::ChaosRun;
use self::topology::{BrokerSetup, ChaosTopology, InjectedFault, RouteSettings};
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
    let quick = [
        InjectedFault::BridgeKilled,
        InjectedFault::ConnectionCut,
        InjectedFault::RouteChanged,
        InjectedFault::BridgeRestarted,
    ];
    let mut all = [
        &quick[..],
        &[InjectedFault::BridgeKilled, InjectedFault::WindowsOffWithReconnects, InjectedFault::NodeKilled],
    ]
    .concat();
    if is_long() {
        all.extend([InjectedFault::BridgeKilledWithAcksLost, InjectedFault::WindowsOff, InjectedFault::NodeRestarted]);
    }
    for seed in seeds() {
        for (delivery, messages, faults) in
            [("transactional", messages(), &all[..]), ("recoverable", messages() / 4, &quick[..])]
        {
            let world = ChaosTopology::new(
                BrokerSetup::Private(&broker),
                1,
                RouteSettings { delivery, ..RouteSettings::for_this_run() },
            );
            let mut run = ChaosRun::new(&format!("one bridge, {delivery}"), world, seed);
            run.disturb(messages, &faults.repeat(rounds()));
            run.judge();
        }
    }
}

#[test]
fn two_bridges_hand_over_on_restart_and_reload_without_overtaking_or_duplicates() {
    let messages = messages() / 2;
    for seed in seeds() {
        let world =
            ChaosTopology::new(BrokerSetup::Shared(SharedBroker::uri().unwrap()), 2, RouteSettings::for_this_run());
        let mut run = ChaosRun::new("two bridges", world, seed);
        run.disturb(messages, &[InjectedFault::BridgeRestarted, InjectedFault::RouteChanged].repeat(2 * rounds()));
        run.judge();
    }
}
