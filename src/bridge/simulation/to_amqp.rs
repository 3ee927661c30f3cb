//! MSMQ to the broker: senders, one or two forwarders and a broker, under faults.

mod audit;
mod broker;
mod node;
mod unbound_keys;

use std::panic::catch_unwind;
use std::time::Duration;

use msmq::Moment;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use self::audit::{Audit, Fate, InjectedFailure, Record};
use self::broker::{Broker, Condition};
use self::node::Node;
use crate::bridge::from_msmq::publishing::machine::{OnExpiry, OnUnroutable, Settings};

const STEP: Duration = Duration::from_millis(10);
const STEPS_PER_SECOND: u64 = 100;
const SEEDS: u64 = 100;
/// Sender 0 is not transactional.
const SENDERS: u8 = 3;
const UNBOUND: u64 = 1000;
const DEFAULTS: Settings = Settings {
    max_in_flight: 64,
    max_read: usize::MAX,
    transactional_order: true,
    strict_order: false,
    unroutable: OnUnroutable::Retry,
    expiry: OnExpiry::ToDisk,
    max_deadlines: 1000,
    chance: || 0.5,
};

struct Random(StdRng);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0.random_range(0..bound)
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize]
    }
}

/// Everything outside a bridge.
struct Environment {
    now: Moment,
    random: Random,
    broker: Broker,
    audit: Audit,
    dead_letters_are_full: bool,
}

impl Environment {
    fn within(&mut self, millis: u64) -> Moment {
        self.now + Duration::from_millis(self.random.below(millis))
    }
}

struct World {
    env: Environment,
    nodes: Vec<Node>,
    /// The node that each sender is connected to.
    sessions: Vec<usize>,
}

impl World {
    fn new(seed: u64, bridges: usize, settings: Settings, condition: Condition) -> Self {
        let env = Environment {
            now: Moment::default(),
            random: Random(StdRng::seed_from_u64(seed)),
            broker: Broker { condition, sibling_copies: 0 },
            audit: Audit::default(),
            dead_letters_are_full: false,
        };
        let nodes = (0..bridges).map(|_| Node::new(settings)).collect();
        Self { env, nodes, sessions: (0..usize::from(SENDERS)).map(|sender| sender % bridges).collect() }
    }

    fn send(&mut self, sender: u8, expires: Option<Moment>, flaw: Option<InjectedFailure>) {
        self.push(Record { sender, expires, flaw, ..Record::default() });
    }

    /// Keys from [`UNBOUND`] on have no binding.
    fn send_with_key(&mut self, sender: u8, key: u64) {
        let flaw = (key >= UNBOUND).then_some(InjectedFailure::UnboundKey);
        self.push(Record { sender, key, flaw, ..Record::default() });
    }

    fn push(&mut self, mut record: Record) {
        let (id, sender) = (self.env.audit.messages.len(), record.sender);
        record.is_transactional = sender > 0;
        self.env.audit.messages.push(record);
        self.nodes[self.sessions[usize::from(sender)]].accept(id, &mut self.env);
    }

    /// Senders resend what is not acknowledged. They change bridges only if those keep nothing on disk, as in a cluster.
    fn reconnect_senders(&mut self) {
        self.nodes.iter_mut().for_each(|node| node.held.clear());
        if self.nodes[0].is_diskless() {
            self.sessions.fill_with(|| self.env.random.below(self.nodes.len() as u64) as usize);
        }
        for id in 0..self.env.audit.messages.len() {
            let Record { sender, is_acknowledged, .. } = self.env.audit.messages[id];
            if !is_acknowledged {
                self.nodes[self.sessions[usize::from(sender)]].accept(id, &mut self.env);
            }
        }
    }

    fn inject_fault(&mut self) {
        use Condition::{Blocked, Down, Full, Healthy, NearlyFull, Silent, Unbound};
        let Self { env, nodes, .. } = self;
        let index = env.random.below(nodes.len() as u64) as usize;
        let node = &mut nodes[index];
        match env.random.below(13) {
            0 => node.crash(env.now),
            1 => node.restore(env),
            2 => node.back_up(),
            3 | 4 => node.cut(),
            5 | 6 => node.reload(env.now),
            7 => node.wants_purge = true,
            8 => env.dead_letters_are_full = env.random.one_in(3),
            9 => node.replay(env.now),
            _ => {
                env.broker.condition =
                    env.random.pick(&[Healthy, Healthy, NearlyFull, Full, Down, Blocked, Silent, Unbound]);
            }
        }
        self.reconnect_senders();
    }

    fn run_with(&mut self, seconds: u64, mut before_step: impl FnMut(&mut Self)) {
        for _ in 0..seconds {
            for _ in 0..STEPS_PER_SECOND {
                before_step(self);
                self.env.now = self.env.now + STEP;
                for node in &mut self.nodes {
                    node.step(&mut self.env);
                }
            }
            if self.nodes.iter().any(|node| !node.held.is_empty()) {
                self.reconnect_senders();
            }
            self.env.audit.check_accounts(|id| self.nodes.iter().find_map(|node| node.find(id)));
            for node in &self.nodes {
                node.check_expiry(&self.env);
            }
        }
    }

    fn run(&mut self, seconds: u64) {
        self.run_with(seconds, |_| {});
    }

    /// Ends all faults. Every queue must then become empty.
    fn finish(&mut self) {
        (self.env.broker.condition, self.env.dead_letters_are_full) = (Condition::Healthy, false);
        let is_empty = (0..120).any(|_| {
            self.run(1);
            self.nodes.iter_mut().for_each(|node| node.replay(self.env.now));
            self.nodes.iter().all(|node| node.rows.is_empty())
        });
        assert!(is_empty, "a route is stuck");
        assert!(self.env.audit.messages.iter().all(|message| message.fate.is_some()));
    }
}

fn run_with_faults(seed: u64, bridges: usize) {
    let mut random = Random(StdRng::seed_from_u64(!seed));
    let settings = Settings {
        max_in_flight: random.pick(&[1, 8, 64]),
        unroutable: random.pick(&[OnUnroutable::Retry, OnUnroutable::SetAside, OnUnroutable::Drop]),
        expiry: random.pick(&[OnExpiry::ToDisk, OnExpiry::ToExchange]),
        ..DEFAULTS
    };
    let flaws = [
        InjectedFailure::Refused,
        if settings.unroutable == OnUnroutable::Retry { InjectedFailure::Refused } else { InjectedFailure::Unroutable },
    ];
    let steps_per_fault = random.pick(&[20, 100]);
    let mut world = World::new(seed, bridges, settings, Condition::NearlyFull);
    let quota = random.pick(&[30, usize::MAX]);
    world.nodes.iter_mut().for_each(|node| node.quota = quota);
    world.run_with(20, |world| {
        if random.one_in(50) {
            for _ in 0..random.below(20) {
                let expires = random.one_in(5).then(|| world.env.within(4000));
                let sender = random.below(SENDERS.into()) as u8;
                // Only without a transaction, because a replayed message has lost its place in the order.
                let wrong_name = (sender == 0 && random.one_in(6)).then_some(InjectedFailure::WrongName);
                let flaw = random.one_in(20).then(|| random.pick(&flaws));
                world.send(sender, expires, wrong_name.or(flaw));
            }
        }
        if random.one_in(steps_per_fault) {
            world.inject_fault();
        }
    });
    world.finish();
    assert_eq!(world.env.audit.overtaking, 0, "transactional messages were reordered");
}

#[test]
fn one_bridge_survives_faults() {
    for seed in test_support::seeds::range(SEEDS) {
        assert!(catch_unwind(|| run_with_faults(seed, 1)).is_ok(), "seed {seed}");
    }
}

#[test]
fn two_bridges_survive_faults() {
    for seed in test_support::seeds::range(SEEDS) {
        assert!(catch_unwind(|| run_with_faults(seed, 2)).is_ok(), "seed {seed}");
    }
}

#[test]
fn a_nearly_full_queue_reorders_only_without_transactional_order() {
    for transactional_order in [true, false] {
        let mut world = World::new(1, 1, Settings { transactional_order, ..DEFAULTS }, Condition::NearlyFull);
        (0..300).for_each(|_| world.send(1, None, None));
        world.run(10);
        world.finish();
        assert_eq!(world.env.audit.overtaking == 0, transactional_order);
    }
}

#[test]
fn a_sibling_queue_gets_one_copy_per_probe() {
    for condition in [Condition::Full, Condition::Silent] {
        let mut world = World::new(1, 1, DEFAULTS, condition);
        (0..50).for_each(|_| world.send(0, None, None));
        world.run(60);
        world.finish();
        // The first window, the probes of one minute, and the successful attempt.
        assert_eq!(world.env.broker.sibling_copies, 50 + 13 + 50, "{condition:?}");
    }
}

#[test]
fn waiting_messages_expire_with_one_scan_per_start() {
    for condition in [Condition::Down, Condition::Blocked, Condition::Full, Condition::Unbound] {
        let mut world = World::new(1, 1, DEFAULTS, condition);
        for number in 0..400 {
            let expires = (number % 2 == 1).then(|| world.env.within(30_000));
            world.send(0, expires, None);
        }
        world.run(10);
        world.nodes[0].crash(world.env.now);
        world.run(22);
        assert_eq!(world.env.audit.count(Fate::DeadLetter), 200, "{condition:?}");
        assert!(world.nodes[0].scanned <= 2 * 400, "{condition:?}");
        world.finish();
    }
}

#[test]
fn deadlines_beyond_the_memory_limit_are_found_by_another_scan() {
    let mut world = World::new(1, 1, Settings { max_deadlines: 100, ..DEFAULTS }, Condition::Down);
    for _ in 0..400 {
        let expires = world.env.within(30_000);
        world.send(0, Some(expires), None);
    }
    world.run(32);
    assert_eq!(world.env.audit.count(Fate::DeadLetter), 400);
    let scanned = world.nodes[0].scanned;
    assert!((401..=400 + 300 + 200 + 100).contains(&scanned), "{scanned}");
}

#[test]
fn a_route_that_keeps_up_scans_nothing() {
    let mut world = World::new(1, 1, DEFAULTS, Condition::Healthy);
    world.run_with(5, |world| world.send(0, Some(world.env.now + Duration::from_secs(60)), None));
    assert_eq!(world.nodes[0].scanned, 0);
}
