//! Three bridges with `from.acknowledge = "confirmed"` consume from three RabbitMQ nodes.

use testkit::PrivateCluster;

use super::run::{AllowedDuplicates, ChaosRun};
use super::topology::{BrokerSetup, ChaosTopology, InjectedFault, RouteSettings};
use super::{is_long, messages, rounds};

pub(in crate::chaos) fn run(cluster: &PrivateCluster, seed: u64) {
    let begin = |title, route| {
        let route = RouteSettings { from: "acknowledge = 'confirmed'", ..route };
        ChaosRun::new(title, ChaosTopology::new(BrokerSetup::Cluster(cluster), PrivateCluster::SIZE, route), seed)
    };
    let crashes = [InjectedFault::BridgeKilled, InjectedFault::ConnectionCut, InjectedFault::BridgeLostWithItsDisk];

    let mut faults = [&crashes[..], &[InjectedFault::AllBridgesLostWithTheirDisks, InjectedFault::WindowsOff]].concat();
    faults.extend([InjectedFault::BridgeRestarted, InjectedFault::RouteChanged]);
    if is_long() {
        faults.extend([InjectedFault::NodeKilled, InjectedFault::NodeRestarted, InjectedFault::NodeCutOff]);
    }
    let mut run = begin("cluster", RouteSettings::for_this_run());
    run.disturb(messages(), &faults.repeat(rounds()), AllowedDuplicates::OpenDeliveries);
    run.judge();

    let mut run = begin("cluster, known messages in doubt", RouteSettings::DEFAULT);
    for fault in &crashes[..if is_long() { 3 } else { 2 }] {
        run.strike_with_known_messages_in_doubt(*fault);
    }
    run.judge();
}
