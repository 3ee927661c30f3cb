//! The bridges, machines and queues of a run, and their common clock.

use std::fmt::Write as _;
use std::process::Child;
use std::thread::sleep;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::Value;
use test_support::receiver::{OrderAckMode, ReferenceReceiver};

use super::case::{Case, Direction, RouteCase, Scope};
use super::draw::pick;
use super::host::Host;
use super::message::{Kind, Lane, Machine, Message};
use super::rabbit::{Brokers, Client};
use super::relay::DETECTION_SECONDS;
use super::route::Route;
use super::sender::Sender;
use super::{config, scheduler};
use crate::harness::process::TIMEOUT;

/// The most seconds of one skip. A route's shorter timers would otherwise run out together.
const MAX_SKIP: u32 = 3;
/// The least real time that a skip takes.
const TICK: Duration = Duration::from_millis(25);

pub(super) struct World<'a> {
    // Dropped first, so that no thread of a sender waits for a bridge.
    pub(super) hosts: Vec<Host>,
    pub(super) routes: Vec<Route>,
    pub(super) windows: ReferenceReceiver,
    pub(super) second_windows: ReferenceReceiver,
    pub(super) brokers: Brokers<'a>,
    pub(super) client: Client,
    /// Whether the broker takes messages from the test.
    pub(super) is_broker_usable: bool,
    /// A frozen broker sends no heartbeats.
    pub(super) is_broker_frozen: bool,
    pub(super) has_short_consumer_timeout: bool,
    /// When connections became half open, by the real clock and by `skipped`, if the broker is to notice that.
    pub(super) severed_at: Option<(Instant, u32)>,
    pub(super) scope: Scope,
    pub(super) random: StdRng,
    /// The seconds that the clocks of bridges and machines have skipped.
    pub(super) skipped: u32,
    /// What has happened, for the report of a failure.
    pub(super) history: Vec<String>,
}

impl<'a> World<'a> {
    /// Creates the queues and the backlogs. No bridge runs yet.
    pub(super) fn new(case: &Case, brokers: Brokers<'a>, scope: Scope) -> Self {
        let mut random = StdRng::seed_from_u64(!case.seed);
        let order_acks = pick(&mut random, &[OrderAckMode::AtOnce, OrderAckMode::Timer]);
        let windows = ReferenceReceiver::start(order_acks);
        let second_windows = ReferenceReceiver::start_machine(1, order_acks);
        let routes: Vec<_> = (0..case.routes.len()).map(|index| Route::new(case, index)).collect();
        let mut machines = String::new();
        for machine in [&windows, &second_windows] {
            machine.state().messages = Some(Vec::new());
            let _ = writeln!(machines, "{}key_files = ['windows.pem']", machine.directory());
        }
        machines.extend(routes.iter().flat_map(|route| &route.sender).map(Sender::directory));
        let hosts = (0..case.bridges)
            .map(|index| Host::new(index, brokers, scope.has_amqp10, case.has_heartbeats, &machines))
            .collect();
        let (client, history) = (Client::connect(brokers), Vec::new());
        let mut world = Self {
            hosts,
            routes,
            windows,
            second_windows,
            brokers,
            client,
            is_broker_usable: true,
            is_broker_frozen: false,
            has_short_consumer_timeout: case.has_short_consumer_timeout,
            severed_at: None,
            scope,
            random,
            skipped: 0,
            history,
        };
        for (host, node) in world.hosts.iter_mut().zip(brokers.nodes().iter().cycle()).filter(|_| case.has_management) {
            host.read_management(node, scope.has_amqp10);
        }
        world.create_queues();
        for index in 0..world.routes.len() {
            let (count, size) = world.routes[index].case.workload.backlog;
            world.send(index, vec![(size, Kind::Ordinary); count as usize]);
        }
        world
    }

    /// A bridge runs briefly if routes declare their own queues, because the backlogs need them.
    fn create_queues(&mut self) {
        let mut queues = Vec::new();
        for route in self.routes.iter().filter(|route| route.case.settings.declares) {
            queues.extend([route.queue(), route.names.declared_dead()]);
            queues.extend(route.names.ledger(route.case.settings));
        }
        self.client.leave_to_bridge(&queues);
        self.configure();
        if !queues.is_empty() {
            self.hosts[0].start();
            for queue in &queues {
                self.client.ready(queue);
            }
            self.pass(1);
            self.stop(0);
        }
    }

    pub(super) const fn machines(&self) -> [&ReferenceReceiver; 2] {
        [&self.windows, &self.second_windows]
    }

    pub(super) const fn machine(&self, machine: Machine) -> &ReferenceReceiver {
        self.machines()[machine as usize]
    }

    /// Declares the queues of the routes, and writes their files. Senders change bridges only where the manual permits it.
    pub(super) fn configure(&mut self) {
        let mut files = Vec::new();
        for (index, Route { case, names, sender, promise, .. }) in self.routes.iter().enumerate() {
            self.client.declare_route(case, names);
            files.push((config::route_name(index, case.settings), config::route(index, case.settings, names)));
            if let Some(sender) = sender {
                let count = if promise.is_always_confirmed { self.hosts.len() } else { 1 };
                sender.state().addresses = self.hosts[..count].iter().map(Host::address).collect();
            }
        }
        self.hosts.iter().for_each(|host| host.write_routes(&files));
        let promises = self.hosts[0].check()["promises"].take();
        self.routes.iter_mut().zip(&files).for_each(|(route, (name, _))| route.promise.add_printed(&promises[name]));
    }

    pub(super) fn start(&mut self) {
        self.hosts.iter_mut().for_each(Host::start);
    }

    pub(super) fn note(&mut self, what: &str) {
        let (now, sent) = (jiff::Timestamp::now(), self.routes.iter().map(|route| route.messages.len()));
        self.history.push(format!("{now:.3} skipped {} s, sent {:?}: {what}", self.skipped, sent.collect::<Vec<_>>()));
        if std::env::var_os("MQBRIDGE_TEST_LOG").is_some() {
            eprintln!("{}", self.history[self.history.len() - 1]);
        }
    }

    /// Sends some messages of its workload on each route.
    pub(super) fn send_burst(&mut self) {
        for index in 0..self.routes.len() {
            let RouteCase { workload, settings, .. } = self.routes[index].case;
            // A transactional sender has a sequence for each queue.
            let may_misaddress = settings.direction == Direction::ToMsmq || !settings.is_transactional();
            let (random, count) = (&mut self.random, workload.burst.div_ceil(2)..=workload.burst);
            let count = random.random_range(count);
            let all_expire = workload.has_time_limits && random.random();
            let draw = |_| {
                let kind = match random.random_range(0..8) {
                    _ if all_expire => Kind::TimeLimited,
                    0 if workload.has_misaddressed && may_misaddress => Kind::Misaddressed,
                    1 if workload.has_time_limits => Kind::TimeLimited,
                    _ => Kind::Ordinary,
                };
                (pick(random, workload.sizes), kind)
            };
            let messages = (0..count).map(draw).collect();
            self.send(index, messages);
        }
    }

    /// Sends one small message that must arrive in each lane of each route.
    pub(super) fn send_one(&mut self) {
        for index in 0..self.routes.len() {
            for lane in self.routes[index].lanes() {
                // Two messages in a row can have an id that Windows may drop.
                for _ in 0..3 {
                    self.send_in(index, &[lane], vec![(4, Kind::Ordinary)]);
                    let route = &self.routes[index];
                    if route.messages.last().is_none_or(|last| !route.promise.may_lose(*last)) {
                        break;
                    }
                }
            }
        }
    }

    /// Sends messages of these sizes and kinds, unless the broker can't take them.
    pub(super) fn send(&mut self, index: usize, messages: Vec<(usize, Kind)>) {
        self.send_in(index, &self.routes[index].lanes(), messages);
    }

    pub(super) fn send_in(&mut self, index: usize, lanes: &[Lane], messages: Vec<(usize, Kind)>) {
        let Route { case, names, messages: sent, sender, promise, .. } = &mut self.routes[index];
        if sender.is_none() && !self.is_broker_usable {
            return;
        }
        let first = sent.len();
        for (size, kind) in messages {
            let kind = if size > case.settings.quota() { Kind::Oversized } else { kind };
            let message = Message::new(index, sent.len(), size, kind, lanes[sent.len() % lanes.len()]);
            promise.on_send();
            sent.push(message);
        }
        match sender {
            Some(sender) => sent[first..].iter().for_each(|message| sender.send(case, *message)),
            None => self.client.publish(&names.queue(case.settings), &sent[first..], case),
        }
    }

    /// Waits briefly, and then skips some seconds if nobody had any work. So a timer expires only for lack of an answer, on a
    /// machine of any speed. Returns whether it has skipped.
    pub(super) fn tick(&mut self, seconds: u32) -> bool {
        self.hosts.iter().for_each(Host::wake);
        let before: Vec<_> = self.hosts.iter().map(Host::activity).collect();
        let received = self.bytes_received();
        sleep(TICK);
        if self.is_broker_usable {
            self.client.keep_pace();
        }
        self.hosts.iter().for_each(Host::wake);
        // The machines and proxies are threads of this process.
        if !scheduler::gets_a_turn(std::process::id()) || !self.hosts.iter().all(Host::falls_asleep) {
            return false;
        }
        // A few bytes count as work: opening a channel takes several round trips, each as slow as the one above.
        let is_idle = |(host, (time, bytes)): (&Host, (Duration, usize))| {
            let now = host.activity();
            now.0.saturating_sub(time) < TICK / 3 && now.1 == bytes && !host.waits_for_disk()
        };
        if !self.hosts.iter().zip(before).all(is_idle) || self.bytes_received() > received + 4096 {
            return false;
        }
        self.routes.iter_mut().for_each(|route| route.promise.on_idle());
        self.skip(seconds);
        true
    }

    fn bytes_received(&self) -> usize {
        self.machines().iter().map(|machine| machine.state().bytes_read).sum()
    }

    fn skip(&mut self, seconds: u32) {
        self.skipped += seconds;
        let age = |(at, skipped): (Instant, u32)| at.elapsed().as_secs() as u32 + self.skipped - skipped;
        if self.severed_at.is_some_and(|at| age(at) + 2 * MAX_SKIP >= DETECTION_SECONDS) {
            self.close_severed();
        }
        let skipped = Duration::from_secs(self.skipped.into());
        self.windows.state().skipped = skipped;
        self.second_windows.state().skipped = skipped;
        self.routes.iter().flat_map(|route| &route.sender).for_each(|sender| sender.state().skipped = skipped);
        for host in &mut self.hosts {
            host.preload.set_skipped(self.skipped);
            if !self.is_broker_frozen {
                host.relays.iter().for_each(|relay| relay.set_skipped(self.skipped));
            }
            if host.process.is_some() {
                self.windows.call_if_owing(host.guid, host.address());
                self.second_windows.call_if_owing(host.guid, host.address());
            }
        }
    }

    /// Lets this many seconds pass.
    pub(super) fn pass(&mut self, seconds: u32) {
        let end = self.skipped + seconds;
        self.advance("the bridges come to rest", |world| (end - world.skipped).min(MAX_SKIP));
    }

    /// Lets time pass, a second at a time, until the condition holds.
    pub(super) fn tick_until(&mut self, what: &str, mut is_so: impl FnMut(&mut Self) -> bool) {
        self.advance(what, |world| u32::from(!is_so(world)));
    }

    /// Skips as many seconds at a time as `step` returns, until that is 0.
    fn advance(&mut self, what: &str, mut step: impl FnMut(&mut Self) -> u32) {
        let (mut last, first) = ((Instant::now(), self.skipped), self.skipped);
        while let seconds @ 1.. = step(self) {
            self.tick(seconds);
            if self.skipped > last.1 {
                last = (Instant::now(), self.skipped);
            }
            assert!(last.0.elapsed() < TIMEOUT && self.skipped < first + 600, "not in time: {what}");
        }
    }

    /// Runs an operator's command on a bridge, and returns its output.
    pub(super) fn command(&mut self, host: usize, arguments: &[&str]) -> Result<String, String> {
        let mut child: Child = self.hosts[host].ask(arguments);
        self.tick_until(&arguments.join(" "), |_| {
            // The command's own start is no time of the bridge.
            sleep(TICK);
            crate::harness::process::until("the command waits or ends", || scheduler::falls_asleep(child.id()));
            child.try_wait().unwrap().is_some()
        });
        let (status, output) = (child.wait().unwrap(), self.hosts[host].read("output"));
        if status.success() { Ok(output) } else { Err(output) }
    }

    /// Stops a bridge as systemd does, and returns whether it has reported success.
    pub(super) fn stop(&mut self, host: usize) -> bool {
        self.hosts[host].process.as_ref().unwrap().signal("TERM");
        self.tick_until("the bridge stops", |world| world.hosts[host].process.as_mut().unwrap().has_exited());
        self.hosts[host].reap()
    }

    /// Returns the status of each running bridge.
    pub(super) fn statuses(&self) -> Vec<Value> {
        self.hosts.iter().filter(|host| host.process.is_some()).map(Host::status).collect()
    }

    /// Returns the lines of all bridges with this event.
    pub(super) fn events(&self, event: &str) -> Vec<Value> {
        self.hosts.iter().flat_map(Host::log).filter(|line| line["event"] == event).collect()
    }

    /// Describes what has happened, and the state of bridges and broker.
    pub(super) fn describe(&self) -> String {
        let mut text = self.history.join("\n");
        for (index, host) in self.hosts.iter().enumerate() {
            let _ = writeln!(text, "\n\nbridge {index}:");
            if let Some(status) = host.get("/status.json").and_then(|text| serde_json::from_str::<Value>(&text).ok()) {
                for part in ["problems", "balances", "outgoing"] {
                    let _ = writeln!(text, "{part}: {}", status[part]);
                }
            }
            let mut log = host.log();
            log.retain(|line| line["event"].as_str().is_none_or(|event| !event.ends_with("summary")));
            log.dedup_by(|line, before| line["event"] == before["event"] && line["reason"] == before["reason"]);
            log.iter().skip(log.len().saturating_sub(80)).for_each(|line| _ = writeln!(text, "{line}"));
        }
        if let Some(node) = self.brokers.nodes().first().filter(|_| self.is_broker_usable) {
            let queues =
                node.rabbitmqctl(&["list_queues", "name", "messages_ready", "messages_unacknowledged", "consumers"]);
            let _ = write!(text, "\nbroker:\n{}", queues.unwrap_or_else(|error| error.to_string()));
        }
        text
    }
}
