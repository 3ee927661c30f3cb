//! Three bridges with `acknowledge = "confirmed"` share one machine name and publish to a quorum queue on three
//! RabbitMQ nodes. Senders fail over to the next address.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use testkit::{PrivateBroker, PrivateCluster, Release, require};

use super::host::BridgeHost;
use super::run::ChaosRun;
use super::senders::SenderGroup;
use super::sink::SinkQueue;
use super::{includes, number, pause, program, seeds, to_msmq};

const SIZE: usize = PrivateCluster::SIZE;
const QUEUE: &str = "invoices";

#[derive(Clone, Copy, Debug)]
enum InjectedFault {
    BridgeKilled,
    BridgeLostWithItsDisk,
    AllBridgesLostWithTheirDisks,
    BridgesRestartedInTurn,
    NodeKilled,
    NodeFrozen,
    NodeCutOff,
    NodesRestartedInTurn,
    BridgeUpgraded(usize),
    BridgeSetToConfirmed(usize),
}

/// All scenarios share one test, because the cluster is slow to start.
#[test]
fn any_bridge_may_die_with_its_disk_and_any_node_may_fail() {
    let Some(()) = require("rabbitmq-4", Release::Newest.install_if_missing()) else { return };
    let cluster = PrivateCluster::running().unwrap();
    if includes("to-amqp") {
        to_amqp(&cluster);
    }
    if includes("to-msmq") {
        seeds().for_each(|seed| to_msmq::cluster::run(&cluster, seed));
    }
    crate::swarm::stalls::a_standby_whose_node_was_cut_off_takes_over_at_once(&cluster);
    crate::swarm::sharing::a_bridge_whose_node_has_no_replica_reads_the_ledger_on_another(&cluster);
    crate::swarm::bad_network::a_route_resumes_behind_the_consumer_of_a_dead_node(&cluster);
}

fn to_amqp(cluster: &PrivateCluster) {
    let released = std::env::var_os("MQBRIDGE_CHAOS_UPGRADE_FROM");
    if released.is_none() {
        two_bridges_have_the_same_senders(cluster);
        without_a_majority_confirmed_waits_and_safe_stores(cluster);
    }
    for seed in seeds() {
        everything_breaks(cluster, seed, released.as_deref().map(Path::new));
    }
}

fn begin(cluster: &PrivateCluster, title: &str, messages: u32) -> ChaosRun {
    ChaosRun::new(
        title.to_owned(),
        SenderGroup::new(&[QUEUE], messages),
        SinkQueue::declare(&cluster.nodes()[0], Release::Newest),
    )
}

/// Starts a bridge that is configured with all nodes and tries `node` first.
fn host_at(
    cluster: &PrivateCluster,
    node: usize,
    run: &ChaosRun,
    program: &Path,
    acknowledge: Option<&str>,
) -> BridgeHost {
    let mut uris: Vec<_> = cluster.nodes().iter().map(PrivateBroker::uri).collect();
    uris.rotate_left(node);
    let mut host = BridgeHost::new(&uris, &run.sink, &run.senders);
    program.clone_into(&mut host.program);
    host.route(QUEUE, acknowledge);
    host.start();
    host
}

/// Each sender sends its unacknowledged messages to both bridges and accepts the first acknowledgment.
fn two_bridges_have_the_same_senders(cluster: &PrivateCluster) {
    let run = begin(cluster, "two bridges with the same senders", 1_200);
    let mut hosts = [0, 1].map(|node| host_at(cluster, node, &run, &program(), Some("confirmed")));
    for address in hosts.each_ref().map(BridgeHost::address) {
        run.senders.call(move |_, _| address);
    }
    run.senders.wait_until(|| run.senders.sources.iter().all(|source| source.look(|told| told.sessions >= 2)));
    run.judge(&mut hosts);
}

fn without_a_majority_confirmed_waits_and_safe_stores(cluster: &PrivateCluster) {
    const BEFORE: u32 = 10;
    let [(waiting, waiting_host), (storing, storing_host)] = ["confirmed", "safe"].map(|setting| {
        let run = begin(cluster, &format!("{setting} without a majority"), 800);
        let host = host_at(cluster, 0, &run, &program(), Some(setting));
        let address = host.address();
        run.senders.call(move |_, _| address);
        run.senders.allow(BEFORE);
        run.senders.wait_for_all_acks(BEFORE);
        (run, host)
    });
    let finals = || [&waiting, &storing].map(|run| run.senders.sum(|told| told.finals.len() as u32));
    let before = (waiting.senders.acknowledged(), finals());

    for node in 1..SIZE {
        cluster.cut_off(node).unwrap();
    }
    let all = storing.senders.each;
    waiting.senders.allow(all);
    storing.senders.allow(all);
    storing.senders.wait_until(|| storing.senders.sources.iter().all(|source| source.look(|told| told.ordered == all)));
    sleep(Duration::from_secs(number("MQBRIDGE_CHAOS_OUTAGE_S", 1).into()));
    assert_eq!((waiting.senders.acknowledged(), finals()), before, "RabbitMQ can't have confirmed these");
    for node in 1..SIZE {
        cluster.rejoin(node).unwrap();
    }

    waiting.judge(&mut [waiting_host]);
    storing.judge(&mut [storing_host]);
}

fn everything_breaks(cluster: &PrivateCluster, seed: u64, released: Option<&Path>) {
    let messages = number("MQBRIDGE_CHAOS_MESSAGES", 4_000);
    let title = if released.is_some() { "rolling upgrade" } else { "cluster" };
    let mut run = begin(cluster, &format!("{title}, seed {seed}"), messages);
    let hosts = std::array::from_fn(|node| match released {
        Some(released) => host_at(cluster, node, &run, released, None),
        None => host_at(cluster, node, &run, &program(), Some("confirmed")),
    });
    let mut world = ClusterTopology { cluster, hosts };
    let addresses = world.hosts.each_ref().map(BridgeHost::address);
    let name_is_shared = Arc::new(AtomicBool::new(released.is_none()));
    let may_move = Arc::clone(&name_is_shared);
    run.senders.call(move |sender, attempt| {
        let moves = if may_move.load(Ordering::SeqCst) { attempt } else { 0 };
        addresses[(sender + moves) % SIZE]
    });

    let mut random = StdRng::seed_from_u64(seed);
    if released.is_some() {
        upgrade(&mut run, &mut world, &mut random);
        name_is_shared.store(true, Ordering::SeqCst);
    }
    let mut faults = faults(messages);
    faults.shuffle(&mut random);
    run.disturb(run.senders.each, &faults, &mut random, |fault, random| world.strike(fault, random));
    run.judge(&mut world.hosts);
}

/// Follows the upgrade steps in `docs/upgrading.md` and `docs/cluster.md`. Each sender stays with its bridge until no stored message could be
/// overtaken.
fn upgrade(run: &mut ChaosRun, world: &mut ClusterTopology, random: &mut StdRng) {
    let mut steps = vec![InjectedFault::BridgeKilled];
    for (host, fault) in
        [InjectedFault::NodeKilled, InjectedFault::NodeCutOff, InjectedFault::NodeFrozen].into_iter().enumerate()
    {
        steps.extend([
            fault,
            InjectedFault::BridgeUpgraded(host),
            InjectedFault::BridgeKilled,
            InjectedFault::BridgeSetToConfirmed(host),
        ]);
    }
    run.disturb(run.senders.each / 4, &steps, random, |step, random| world.strike(step, random));
    world.hosts.iter().for_each(BridgeHost::wait_until_empty);
}

fn faults(messages: u32) -> Vec<InjectedFault> {
    let more = messages as usize / 100_000;
    let mut faults = [InjectedFault::BridgeKilled, InjectedFault::BridgeLostWithItsDisk].repeat(2 + 4 * more);
    for _ in 0..=more {
        faults.extend([InjectedFault::AllBridgesLostWithTheirDisks, InjectedFault::BridgesRestartedInTurn]);
        faults.extend([InjectedFault::NodeKilled, InjectedFault::NodeFrozen, InjectedFault::NodeCutOff]);
    }
    if more > 0 {
        faults.push(InjectedFault::NodesRestartedInTurn);
    }
    faults
}

struct ClusterTopology<'a> {
    cluster: &'a PrivateCluster,
    hosts: [BridgeHost; SIZE],
}

impl ClusterTopology<'_> {
    fn strike(&mut self, fault: InjectedFault, random: &mut StdRng) {
        let victim = random.random_range(0..SIZE);
        let (node, host) = (&self.cluster.nodes()[victim], &mut self.hosts[victim]);
        match fault {
            InjectedFault::BridgeKilled => {
                host.kill();
                host.start();
            }
            InjectedFault::BridgeLostWithItsDisk => {
                host.kill();
                host.lose_disk();
                host.start();
            }
            InjectedFault::AllBridgesLostWithTheirDisks => {
                self.hosts.iter_mut().for_each(BridgeHost::kill);
                self.hosts.iter_mut().for_each(BridgeHost::lose_disk);
                self.hosts.iter_mut().for_each(BridgeHost::start);
            }
            InjectedFault::BridgesRestartedInTurn => {
                for host in &mut self.hosts {
                    host.stop();
                    host.start();
                }
            }
            InjectedFault::NodeKilled => node.restart().unwrap(),
            InjectedFault::NodeFrozen => {
                node.pause().unwrap();
                sleep(pause() * 2);
                node.resume().unwrap();
            }
            InjectedFault::NodeCutOff => {
                self.cluster.cut_off(victim).unwrap();
                sleep(pause() * 2);
                self.cluster.rejoin(victim).unwrap();
            }
            InjectedFault::NodesRestartedInTurn => {
                for node in self.cluster.nodes() {
                    node.rabbitmqctl(&["stop_app"]).unwrap();
                    node.rabbitmqctl(&["start_app"]).unwrap();
                }
            }
            InjectedFault::BridgeUpgraded(number) => {
                let host = &mut self.hosts[number];
                host.stop();
                host.program = program();
                host.start();
            }
            InjectedFault::BridgeSetToConfirmed(number) => {
                self.hosts[number].route(QUEUE, Some("confirmed"));
                self.hosts[number].reload();
            }
        }
    }
}
