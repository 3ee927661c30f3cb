//! Three bridges with `from.acknowledge = "confirmed"` consume from three RabbitMQ nodes.

use testkit::PrivateCluster;

use super::run::{Duplicates, Run};
use super::world::{Brokers, Fault, Route, World};
use super::{is_long, messages, rounds};

pub(in crate::chaos) fn run(cluster: &PrivateCluster, seed: u64) {
    let begin = |title, route| {
        let route = Route { from: "acknowledge = 'confirmed'", ..route };
        Run::new(title, World::new(Brokers::Cluster(cluster), PrivateCluster::SIZE, route), seed)
    };
    let crashes = [Fault::BridgeKilled, Fault::ConnectionCut, Fault::BridgeLostWithItsDisk];

    let mut faults = [&crashes[..], &[Fault::AllBridgesLostWithTheirDisks, Fault::WindowsOff]].concat();
    faults.extend([Fault::BridgeRestarted, Fault::RouteChanged]);
    if is_long() {
        faults.extend([Fault::NodeKilled, Fault::NodeRestarted, Fault::NodeCutOff]);
    }
    let mut run = begin("cluster", Route::for_this_run());
    run.disturb(messages(), &faults.repeat(rounds()), Duplicates::OpenDeliveries);
    run.judge();

    let mut run = begin("cluster, known messages in doubt", Route::DEFAULT);
    for fault in &crashes[..if is_long() { 3 } else { 2 }] {
        run.strike_with_known_messages_in_doubt(*fault);
    }
    run.judge();
}
