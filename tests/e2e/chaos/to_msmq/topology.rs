//! The brokers, bridges and receiver of a chaos run, and the faults injected into them.

use std::thread::sleep;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;
use test_support::receiver::{DESTINATION, OrderAckMode, ReferenceReceiver};
use testkit::{PrivateCluster, Proxy};

use super::queue::{Ids, SourceQueue};
use crate::chaos::host::BridgeHost;
use crate::chaos::pause;
use crate::harness::process::return_route;

/// A fault to inject. Bridge faults hit the bridge that is the active consumer.
#[derive(Clone, Copy, Debug)]
pub(super) enum InjectedFault {
    BridgeKilled,
    BridgeLostWithItsDisk,
    AllBridgesLostWithTheirDisks,
    BridgeRestarted,
    RouteChanged,
    ConnectionCut,
    WindowsOff,
    NodeKilled,
    NodeRestarted,
    NodeCutOff,
}

impl InjectedFault {
    /// Whether the fault can make the broker requeue deliveries that a bridge has sent.
    pub(super) const fn interrupts(self) -> bool {
        !matches!(self, Self::BridgeRestarted | Self::RouteChanged)
    }
}

#[derive(Clone, Copy)]
pub(super) struct RouteSettings {
    pub(super) prefetch: Option<u32>,
    pub(super) ids: Ids,
}

pub(super) struct ChaosTopology<'a> {
    pub(super) hosts: Vec<BridgeHost>,
    pub(super) receiver: ReferenceReceiver,
    pub(super) queue: SourceQueue,
    route: RouteSettings,
    /// The proxy from each host to each broker node.
    proxies: Vec<Vec<Proxy>>,
    cluster: &'a PrivateCluster,
    route_changes: u32,
}

impl<'a> ChaosTopology<'a> {
    pub(super) fn new(cluster: &'a PrivateCluster, route: RouteSettings) -> Self {
        let (nodes, receiver) = (cluster.nodes(), ReferenceReceiver::start(OrderAckMode::AtOnce));
        let queue = SourceQueue::new(nodes[0].uri(), route.ids);
        let mut world =
            Self { hosts: Vec::new(), receiver, queue, route, proxies: Vec::new(), cluster, route_changes: 0 };
        for index in 0..nodes.len() {
            let own_first = nodes.iter().cycle().skip(index).take(nodes.len());
            let proxies: Vec<_> = own_first.map(|node| Proxy::to(node.port()).unwrap()).collect();
            let uris: Vec<_> = proxies.iter().map(Proxy::uri).collect();
            // The default timeout, so that a stop can drain on a busy machine.
            let mut host = BridgeHost::with_directory(&uris, &world.receiver.directory(), "30s");
            host.write_route("back", &world.route_file());
            host.start();
            world.hosts.push(host);
            world.proxies.push(proxies);
        }
        world.hosts.iter().for_each(BridgeHost::wait_until_consuming);
        world
    }

    fn route_file(&self) -> String {
        let prefetch = self.route.prefetch.map_or_default(|count| format!("prefetch = {count}"));
        let to = format!("delivery = 'transactional'\ntime_to_reach_queue = '{}h'", 24 + self.route_changes);
        let queue = &self.queue.name;
        let from = format!("{prefetch}\nacknowledge = 'confirmed'\nledger = '{queue}.ledger'");
        format!("declare = true\n{}", return_route(queue, DESTINATION, &from, &to))
    }

    /// Returns the number of ready and unacknowledged messages, which RabbitMQ updates every five seconds.
    pub(super) fn messages_in_broker(&self) -> Option<u32> {
        let listed = self.cluster.nodes()[0].rabbitmqctl(&["list_queues", "name", "messages"]).unwrap();
        listed.lines().find_map(|line| line.strip_prefix(&self.queue.name)?.strip_prefix('\t')?.trim().parse().ok())
    }

    pub(super) fn strike(&mut self, fault: InjectedFault, random: &mut StdRng) {
        // During a takeover the sender can be a bridge that has lost its identity with its disk.
        let sender = self.receiver.state().active_sender;
        let active = self.hosts.iter().position(|host| Some(host.guid()) == sender).unwrap_or(0);
        let nodes = self.cluster.nodes();
        let node = random.random_range(0..nodes.len());
        let (host, proxies) = (&mut self.hosts[active], &self.proxies[active]);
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
                // Kill the active bridge last, so that no other one takes over in between.
                let count = self.hosts.len();
                (1..=count).for_each(|offset| self.hosts[(active + offset) % count].kill());
                self.hosts.iter_mut().for_each(BridgeHost::lose_disk);
                self.hosts.iter_mut().for_each(BridgeHost::start);
            }
            InjectedFault::BridgeRestarted => {
                host.stop();
                host.start();
            }
            InjectedFault::RouteChanged => {
                self.route_changes += 1;
                self.hosts[active].write_route("back", &self.route_file());
                self.hosts[active].reload();
            }
            InjectedFault::ConnectionCut => cut(proxies, pause() / 2),
            InjectedFault::WindowsOff => {
                self.receiver.switch_off();
                sleep(pause());
                self.receiver.switch_on();
            }
            InjectedFault::NodeKilled => nodes[node].restart().unwrap(),
            InjectedFault::NodeRestarted => {
                nodes[node].rabbitmqctl(&["stop_app"]).unwrap();
                nodes[node].rabbitmqctl(&["start_app"]).unwrap();
            }
            InjectedFault::NodeCutOff => {
                self.cluster.cut_off(node).unwrap();
                sleep(pause() * 2);
                self.cluster.rejoin(node).unwrap();
            }
        }
    }
}

fn cut(proxies: &[Proxy], duration: Duration) {
    proxies.iter().for_each(Proxy::cut);
    sleep(duration);
    for proxy in proxies {
        proxy.heal().unwrap();
    }
}
