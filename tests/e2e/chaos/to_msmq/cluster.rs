//! Three bridges with a shared ledger consume from three RabbitMQ nodes.

use testkit::PrivateCluster;

use super::queue::Ids;
use super::run::ChaosRun;
use super::topology::{ChaosTopology, InjectedFault, RouteSettings};
use super::{is_long, messages, rounds};

pub(in crate::chaos) fn run(cluster: &PrivateCluster, seed: u64) {
    let begin =
        |title, ids, prefetch| ChaosRun::new(title, ChaosTopology::new(cluster, RouteSettings { prefetch, ids }), seed);
    let crashes = [InjectedFault::BridgeKilled, InjectedFault::ConnectionCut, InjectedFault::BridgeLostWithItsDisk];

    let mut faults = [&crashes[..], &[InjectedFault::AllBridgesLostWithTheirDisks, InjectedFault::WindowsOff]].concat();
    faults.extend([InjectedFault::BridgeRestarted, InjectedFault::RouteChanged]);
    if is_long() {
        faults.extend([InjectedFault::NodeKilled, InjectedFault::NodeRestarted, InjectedFault::NodeCutOff]);
    }
    let runs =
        [("cluster, unique ids", Ids::Unique, 1), ("cluster, no ids", Ids::Missing, if is_long() { 1 } else { 2 })];
    for (title, ids, divisor) in runs {
        // A short run lowers the prefetch, so that messages still wait in the broker at each fault.
        let mut run = begin(title, ids, (!is_long()).then_some(128));
        run.disturb(messages() / divisor, &faults.repeat(rounds())[..faults.len() * rounds() / divisor as usize]);
        run.judge();
    }

    let mut run = begin("cluster, known messages in doubt", Ids::Unique, None);
    for fault in &crashes[..if is_long() { 3 } else { 2 }] {
        run.strike_with_known_messages_in_doubt(*fault);
    }
    run.judge();
}
