//! The brokers, bridges and receiver of a chaos run, and the faults injected into them.

use std::thread::sleep;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;
use test_support::process::return_route;
use test_support::receiver::{DESTINATION, OrderAckMode, ReferenceReceiver};
use testkit::{PrivateBroker, PrivateCluster, Proxy};

use super::is_long;
use super::queue::{Ids, SourceQueue};
use crate::chaos::host::BridgeHost;
use crate::chaos::pause;

/// A fault to inject. Bridge faults hit the bridge that is the active consumer.
#[derive(Clone, Copy, Debug)]
pub(super) enum InjectedFault {
    BridgeKilled,
    /// The bridge is killed after sending acknowledgments that never reach the broker.
    BridgeKilledWithAcksLost,
    BridgeLostWithItsDisk,
    AllBridgesLostWithTheirDisks,
    BridgeRestarted,
    RouteChanged,
    ConnectionCut,
    WindowsOff,
    WindowsOffWithReconnects,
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

pub(super) enum BrokerSetup<'a> {
    /// The URI of the shared broker, which allows no node or connection faults.
    Shared(String),
    Private(&'a PrivateBroker),
    Cluster(&'a PrivateCluster),
}

impl BrokerSetup<'_> {
    fn nodes(&self) -> &[PrivateBroker] {
        match self {
            Self::Shared(_) => &[],
            Self::Private(broker) => std::slice::from_ref(broker),
            Self::Cluster(cluster) => cluster.nodes(),
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct RouteSettings {
    pub(super) delivery: &'static str,
    pub(super) prefetch: Option<u32>,
    /// Whether the route is `"confirmed"` and has a shared ledger.
    pub(super) is_shared: bool,
    pub(super) ids: Ids,
}

impl RouteSettings {
    pub(super) const DEFAULT: Self =
        Self { delivery: "transactional", prefetch: None, is_shared: false, ids: Ids::Mixed };

    /// Returns the default route. A short run lowers the prefetch, so that messages still wait in the broker at each
    /// fault.
    pub(super) fn for_this_run() -> Self {
        Self { prefetch: (!is_long()).then_some(128), ..Self::DEFAULT }
    }

    pub(super) fn is_transactional(self) -> bool {
        self.delivery == "transactional"
    }
}

pub(super) struct ChaosTopology<'a> {
    pub(super) hosts: Vec<BridgeHost>,
    pub(super) receiver: ReferenceReceiver,
    pub(super) queue: SourceQueue,
    pub(super) route: RouteSettings,
    /// The proxy from each host to each broker node.
    proxies: Vec<Vec<Proxy>>,
    brokers: BrokerSetup<'a>,
    route_changes: u32,
}

impl<'a> ChaosTopology<'a> {
    pub(super) fn new(brokers: BrokerSetup<'a>, bridges: usize, route: RouteSettings) -> Self {
        let uri = if let BrokerSetup::Shared(uri) = &brokers { uri.clone() } else { brokers.nodes()[0].uri() };
        let (receiver, queue) =
            (ReferenceReceiver::start(OrderAckMode::AtOnce), SourceQueue::new(uri.clone(), route.ids));
        let mut world =
            Self { hosts: Vec::new(), receiver, queue, route, proxies: Vec::new(), brokers, route_changes: 0 };
        for index in 0..bridges {
            let nodes = world.brokers.nodes();
            let own_first = nodes.iter().cycle().skip(index).take(nodes.len());
            let proxies: Vec<_> = own_first.map(|node| Proxy::to(node.port()).unwrap()).collect();
            let uris = if proxies.is_empty() { vec![uri.clone()] } else { proxies.iter().map(Proxy::uri).collect() };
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
        let RouteSettings { delivery, prefetch, is_shared, .. } = self.route;
        let prefetch = prefetch.map(|count| format!("prefetch = {count}")).unwrap_or_default();
        let to = format!("delivery = '{delivery}'\ntime_to_reach_queue = '{}h'", 24 + self.route_changes);
        let queue = &self.queue.name;
        let from =
            if is_shared { format!("acknowledge = 'confirmed'\nledger = '{queue}.ledger'") } else { String::new() };
        format!("declare = {is_shared}\n{}", return_route(queue, DESTINATION, &format!("{prefetch}\n{from}"), &to))
    }

    /// Returns the number of ready and unacknowledged messages, which RabbitMQ updates every five seconds.
    pub(super) fn messages_in_broker(&self) -> Option<u32> {
        let listed = self.brokers.nodes()[0].rabbitmqctl(&["list_queues", "name", "messages"]).unwrap();
        listed.lines().find_map(|line| line.strip_prefix(&self.queue.name)?.strip_prefix('\t')?.trim().parse().ok())
    }

    pub(super) fn strike(&mut self, fault: InjectedFault, random: &mut StdRng) {
        // During a takeover the sender can be a bridge that has lost its identity with its disk.
        let sender = self.receiver.state().active_sender;
        let active = self.hosts.iter().position(|host| Some(host.guid()) == sender).unwrap_or(0);
        let nodes = self.brokers.nodes();
        let node = random.random_range(0..nodes.len().max(1));
        let (host, proxies) = (&mut self.hosts[active], &self.proxies[active]);
        match fault {
            InjectedFault::BridgeKilled => {
                host.kill();
                host.start();
            }
            InjectedFault::BridgeKilledWithAcksLost => {
                proxies.iter().for_each(Proxy::stall);
                sleep(pause());
                host.kill();
                cut(proxies, Duration::ZERO);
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
            InjectedFault::WindowsOffWithReconnects => {
                self.receiver.switch_off();
                for _ in 0..2 {
                    cut(proxies, Duration::ZERO);
                    sleep(pause());
                }
                self.receiver.switch_on();
            }
            InjectedFault::NodeKilled => nodes[node].restart().unwrap(),
            InjectedFault::NodeRestarted => {
                nodes[node].rabbitmqctl(&["stop_app"]).unwrap();
                nodes[node].rabbitmqctl(&["start_app"]).unwrap();
            }
            InjectedFault::NodeCutOff => {
                let BrokerSetup::Cluster(cluster) = self.brokers else { panic!("{fault:?} needs a cluster") };
                cluster.cut_off(node).unwrap();
                sleep(pause() * 2);
                cluster.rejoin(node).unwrap();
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
