//! Begins and ends faults, and carries out the actions of crashes and operators.

use std::time::{Duration, Instant};

use msmq::wire::MessageClass;
use rand::RngExt;
use test_support::receiver::OrderAckMode;
use testkit::Proxy;

use super::case::{Action, Change, Fault};
use super::preload::Disk;
use super::rabbit::{Brokers, OtherConsumer};
use super::relay::Relay;
use super::route::Route;
use super::run::Deadline;
use super::world::World;

/// The store's longest pause between attempts to reopen. It counts real time, which the test does not skip.
const STORE_BACKOFF: Duration = Duration::from_millis(3200);
/// The real time in which a cluster replaces the leaders of a dead node. Nothing shows that for all queues.
const ELECTION: Duration = Duration::from_secs(5);
/// The real time in which the broker requeues the deliveries of a closed connection.
const REQUEUE: Duration = Duration::from_millis(300);

/// A fault that has begun.
pub(super) struct ActiveFault {
    pub(super) fault: Fault,
    /// The bridge whose disk or node it has hit.
    pub(super) host: usize,
    order_acks: OrderAckMode,
    consumers: Vec<OtherConsumer>,
}

impl World<'_> {
    pub(super) fn begin(&mut self, fault: Fault) -> ActiveFault {
        let host = match (fault, self.busy_host()) {
            (Fault::NodeCutOff, host) => (host + 1) % self.hosts.len(),
            (_, host) => host,
        };
        self.begin_at(fault, host)
    }

    pub(super) fn begin_at(&mut self, fault: Fault, host: usize) -> ActiveFault {
        self.note(&format!("{fault:?} begins, bridge {host}"));
        let mut active =
            ActiveFault { fault, host, order_acks: self.windows.state().order_acks, consumers: Vec::new() };
        for route in self.routes.iter_mut().filter(|route| route.is_touched_by_fault(fault, host)) {
            route.promise.on_fault(fault, &route.case);
        }
        self.is_broker_frozen |= fault == Fault::BrokerFrozen;
        match fault {
            Fault::WindowsOff => self.windows.switch_off(),
            Fault::SecondWindowsOff => self.second_windows.switch_off(),
            Fault::WindowsSilent | Fault::WindowsSlow => self.windows.state().allowance = Some(0),
            Fault::OrderAcksWithheld => self.windows.state().order_acks = OrderAckMode::Withheld,
            Fault::WindowsRefusesLate => {
                let mut windows = self.windows.state();
                (windows.order_acks, windows.refusal) = (OrderAckMode::Timer, Some(MessageClass::NACK_Q_PURGED));
            }
            Fault::DiskHung => self.hosts[host].preload.set_disk(Disk::Hung),
            Fault::DiskFull => self.hosts[host].preload.set_disk(Disk::Full),
            Fault::ConnectionsCut => self.proxies().for_each(Proxy::cut),
            Fault::ConnectionsStalled => self.proxies().for_each(Proxy::stall),
            Fault::ConnectionsHalfOpen => {
                assert!(self.has_heartbeats(), "this fault needs heartbeats");
                self.relays().for_each(Relay::sever);
                // RabbitMQ notices within three heartbeats. Only the order of such a route depends on that.
                let depends = |it: &Route| it.case.settings.is_confirmed() && !it.case.queue.has_single_active_consumer;
                self.severed_at = self.routes.iter().any(depends).then(|| (Instant::now(), self.skipped));
            }
            Fault::BrokerFrozen => self.brokers.nodes().iter().for_each(|node| node.pause().unwrap()),
            Fault::MemoryAlarm => self.set_memory_limit("1"),
            Fault::OtherConsumer => {
                // It becomes the active consumer when those before it are gone.
                let routes = self.routes.iter().filter(|route| route.is_touched_by_fault(fault, host));
                let has_ledger = |route: &Route| route.case.settings.ledger.is_some();
                let queues: Vec<_> = routes.map(|it| (it.names.queue(it.case.settings), has_ledger(it))).collect();
                active.consumers =
                    queues.iter().map(|(queue, _)| self.client.consume_without_settling(queue)).collect();
                self.act(Action::DropConnections);
                // The time to report the fault counts from when the bridges are back.
                self.pass(1);
                let mut deadline = Deadline::start(self);
                while !queues.iter().all(|(queue, has_ledger)| self.stand_by(queue, *has_ledger)) && deadline.wait(self)
                {
                }
            }
            Fault::NodeCutOff => self.cluster().cut_off(host).unwrap(),
            Fault::NodeDown => self.kill_node(host),
        }
        self.is_broker_usable = !matches!(fault, Fault::BrokerFrozen | Fault::MemoryAlarm | Fault::NodeCutOff);
        active
    }

    pub(super) fn close_severed(&mut self) {
        self.severed_at = None;
        self.relays().for_each(Relay::close_severed);
        std::thread::sleep(REQUEUE);
    }

    /// Kills a node, and waits until the others serve the routes' queues.
    fn kill_node(&mut self, node: usize) {
        self.record(Action::KillBroker, node);
        let nodes = self.brokers.nodes();
        self.client.move_to(&nodes[(node + 1) % nodes.len()]);
        sync_declarations(&nodes[node]);
        self.cluster().nodes()[node].kill().unwrap();
        std::thread::sleep(ELECTION);
        self.client.keep_pace();
        for route in &self.routes {
            self.client.ready(&route.queue());
        }
    }

    /// Returns whether all bridges wait behind another consumer of the queue. With a ledger they are no consumers.
    fn stand_by(&mut self, queue: &str, has_ledger: bool) -> bool {
        let statuses = self.statuses();
        if !has_ledger {
            return self.client.consumers(queue) > statuses.len();
        }
        let mut rosters = statuses.iter().filter_map(|status| status["bridges"].as_object()).flat_map(|it| it.values());
        rosters.all(|bridges| bridges[0]["role"] == "standby")
    }

    pub(super) fn end(&mut self, ActiveFault { fault, host, order_acks, consumers }: ActiveFault) {
        match fault {
            Fault::WindowsOff => self.windows.switch_on(),
            Fault::SecondWindowsOff => self.second_windows.switch_on(),
            Fault::WindowsSilent | Fault::WindowsSlow | Fault::OrderAcksWithheld | Fault::WindowsRefusesLate => {
                let mut windows = self.windows.state();
                (windows.allowance, windows.order_acks, windows.refusal) = (None, order_acks, None);
            }
            Fault::DiskHung => self.hosts[host].preload.set_disk(Disk::Working),
            Fault::DiskFull => {
                self.hosts[host].preload.set_disk(Disk::Working);
                std::thread::sleep(STORE_BACKOFF);
            }
            Fault::ConnectionsCut | Fault::ConnectionsStalled => {
                self.proxies().for_each(Proxy::drop_connections);
                self.proxies().for_each(|proxy| proxy.heal().unwrap());
            }
            Fault::ConnectionsHalfOpen => self.close_severed(),
            Fault::BrokerFrozen => {
                self.brokers.nodes().iter().for_each(|node| node.resume().unwrap());
                self.is_broker_frozen = false;
            }
            Fault::MemoryAlarm => self.set_memory_limit("4GB"),
            Fault::OtherConsumer => consumers.iter().for_each(|consumer| self.client.disconnect(consumer)),
            Fault::NodeCutOff => {
                self.cluster().rejoin(host).unwrap();
                self.client.wait_until_recovered(self.brokers);
                wait_for_blocked_channels(&self.brokers.nodes()[host]);
            }
            Fault::NodeDown => {
                self.cluster().nodes()[host].start().unwrap();
                self.client.wait_until_recovered(self.brokers);
            }
        }
        for route in self.routes.iter_mut().filter(|route| route.is_touched_by_fault(fault, host)) {
            route.promise.on_end_of_fault(&route.case);
        }
        self.is_broker_usable = true;
        self.client.keep_pace();
        self.note(&format!("{fault:?} ends"));
    }

    /// Returns whether an action is possible during a fault. A bridge neither stops nor starts without its disk, and the
    /// test needs the broker to declare a changed route's queues.
    pub(super) fn permits(&self, action: Action, fault: Option<Fault>) -> bool {
        match action {
            Action::DropConnections => true,
            Action::DropWindowsLink => fault != Some(Fault::WindowsOff),
            _ if matches!(fault, Some(Fault::DiskHung | Fault::DiskFull)) => false,
            Action::KillBroker | Action::Reload(_) | Action::Restart(_) => {
                self.is_broker_usable && fault != Some(Fault::NodeDown)
            }
            _ => true,
        }
    }

    /// Tells the routes that an action touches.
    pub(super) fn record(&mut self, action: Action, host: usize) {
        self.note(&format!("{action:?}, bridge {host}"));
        for route in self.routes.iter_mut().filter(|route| route.is_touched_by_action(action, host)) {
            route.promise.on_action(action, &route.case);
            if matches!(action, Action::Purge | Action::KillAndLoseDisk) {
                route.first_awaited = route.messages.len();
            }
        }
    }

    pub(super) fn act(&mut self, action: Action) {
        let host = self.busy_host();
        self.record(action, host);
        match action {
            Action::Kill | Action::KillAndLoseDisk => {
                self.hosts[host].kill();
                if action == Action::KillAndLoseDisk {
                    self.hosts[host].lose_disk();
                }
                self.hosts[host].start();
            }
            Action::Stop => self.restart(host),
            Action::DropConnections => self.proxies().for_each(Proxy::drop_connections),
            Action::DropWindowsLink => {
                self.windows.switch_off();
                self.windows.switch_on();
            }
            Action::KillBroker => {
                let nodes = self.brokers.nodes();
                let node = &nodes[self.random.random_range(0..nodes.len())];
                sync_declarations(node);
                node.restart().unwrap();
                self.client.wait_until_recovered(self.brokers);
            }
            Action::Reload(change) => {
                self.change(change);
                (0..self.hosts.len()).for_each(|host| _ = self.command(host, &["reload"]).unwrap());
            }
            Action::Restart(change) => {
                self.change(change);
                (0..self.hosts.len()).for_each(|host| self.restart(host));
            }
            Action::Purge => {
                for queue in self.occupied_queues(host, &["route", "outgoing"]) {
                    let outcome = self.command(host, &["queue", "purge", &queue, "--yes"]);
                    self.note(&format!("{queue}: {outcome:?}"));
                }
            }
            Action::Replay => {
                for queue in self.occupied_queues(host, &["dead-letter", "sub-queue"]) {
                    // It fails if the messages are refused again.
                    let outcome = self.command(host, &["queue", "replay", &queue]);
                    self.note(&format!("{queue}: {outcome:?}"));
                }
            }
        }
    }

    /// Returns the names of a bridge's queues of these kinds that have messages.
    pub(super) fn occupied_queues(&self, host: usize, kinds: &[&str]) -> Vec<String> {
        let status = self.hosts[host].status();
        let queues = status["queues"].as_array().unwrap().iter();
        let occupied = queues.filter(|queue| queue["messages"] != 0 && kinds.iter().any(|kind| queue["kind"] == *kind));
        // The acknowledgments for senders are not the test's messages.
        let names = occupied.map(|queue| queue["name"].as_str().unwrap().to_owned());
        names.filter(|name| !name.contains("PRIVATE=")).collect()
    }

    pub(super) fn restart(&mut self, host: usize) {
        // A stop fails if it leaves messages unconfirmed.
        if !self.stop(host) {
            self.note("the stop has failed");
        }
        self.hosts[host].start();
    }

    fn change(&mut self, change: Change) {
        let route = &mut self.routes[0];
        let before = route.case.settings;
        route.case.settings = before.changed(change, self.scope);
        route.promise.on_change(change, before, &route.case);
        let settings = route.case.settings;
        if settings.source != before.source {
            route.first_awaited = route.messages.len();
        }
        self.note(&format!("{settings:?}"));
        self.configure();
    }

    /// Returns the bridge that has last sent to Windows, or else the first.
    pub(super) fn busy_host(&self) -> usize {
        let sender = self.machines().iter().find_map(|machine| machine.state().last_sender);
        self.hosts.iter().position(|host| Some(host.guid) == sender).unwrap_or(0)
    }

    fn proxies(&self) -> impl Iterator<Item = &Proxy> {
        self.hosts.iter().flat_map(|host| &host.proxies)
    }

    fn relays(&self) -> impl Iterator<Item = &Relay> {
        self.hosts.iter().flat_map(|host| &host.relays)
    }

    pub(super) fn has_heartbeats(&self) -> bool {
        self.relays().next().is_some()
    }

    fn set_memory_limit(&self, limit: &str) {
        self.brokers.nodes()[0].rabbitmqctl(&["set_vm_memory_high_watermark", "absolute", limit]).unwrap();
    }

    fn cluster(&self) -> &testkit::PrivateCluster {
        let Brokers::Cluster(cluster) = self.brokers else { panic!("this fault needs a cluster") };
        cluster
    }
}

/// A crash can break a quorum queue that was declared seconds ago.
fn sync_declarations(node: &testkit::PrivateBroker) {
    node.rabbitmqctl(&["eval", "[dets:sync(Table) || Table <- dets:all()], catch mnesia:sync_log()."]).unwrap();
}

/// A subscription that a node has received while it was cut off blocks until RabbitMQ's own timeout, in real time: 30
/// seconds for each member of the queue that it tries.
fn wait_for_blocked_channels(node: &testkit::PrivateBroker) {
    let blocked = "[P || P <- rabbit_channel:list_local() ++ rabbit_amqp_session:list_local(), \
                   {'EXIT', {timeout, _}} <- [catch sys:statistics(P, get, 2000)]].";
    let began = Instant::now();
    while node.rabbitmqctl(&["eval", blocked]).unwrap().trim() != "[]" {
        assert!(began.elapsed() < Duration::from_mins(5), "the node's channels stay blocked");
    }
}
