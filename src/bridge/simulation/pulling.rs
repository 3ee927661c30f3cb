//! Pulling: one queue on Windows, one or two bridges and a broker, under faults.

mod audit;
mod node;
mod store;

use std::collections::BTreeSet;
use std::panic::catch_unwind;
use std::time::Duration;

use msmq::Moment;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use test_support::remote_read::{Handle, Queues};

use self::audit::{Audit, packet};
use self::node::{Failure, Node};
use self::store::Link;
use crate::config::Acknowledge;

const QUEUE: &str = r"private$\orders";
const WRONG_QUEUE: &str = r"private$\odrers";
const STEP: Duration = Duration::from_millis(50);
const STEPS_PER_SECOND: u64 = 20;
const SEEDS: u64 = 100;
const MODES: [Acknowledge; 3] = [Acknowledge::Stored, Acknowledge::Safe, Acknowledge::Confirmed];

/// Everything outside a bridge.
struct Environment {
    now: Moment,
    random: StdRng,
    windows: Queues,
    /// The handles of lost connections, and when Windows notices.
    lost_handles: Vec<(Handle, Moment)>,
    audit: Audit,
    /// The calls made so far. Each has two points of failure: before and after Windows executes it.
    calls: usize,
    /// A failure for one point, counted from 0.
    planned: Option<(usize, Failure)>,
    /// The call that the planned failure has hit.
    hit: Option<&'static str>,
}

struct World {
    env: Environment,
    nodes: Vec<Node>,
}

impl World {
    fn new(seed: u64, bridges: usize, mode: Acknowledge, prefetch: usize) -> Self {
        let mut windows = Queues::new();
        windows.create(QUEUE);
        windows.set_lock_timeout(Duration::from_mins(1));
        // A standby overtakes the messages on another bridge's disk, as the manual says.
        let audit = Audit::new(bridges == 1 || mode == Acknowledge::Confirmed);
        let (now, random) = (Moment::ZERO, StdRng::seed_from_u64(seed));
        let env =
            Environment { now, random, windows, lost_handles: Vec::new(), audit, calls: 0, planned: None, hit: None };
        Self { env, nodes: (0..bridges).map(|_| Node::new(mode, prefetch)).collect() }
    }

    fn send(&mut self, count: usize, priority: u8) {
        for _ in 0..count {
            self.send_one(priority, false);
        }
    }

    fn send_one(&mut self, priority: u8, is_refused: bool) {
        let id = self.env.windows.push(QUEUE, packet(priority), self.env.now.since_start());
        self.env.audit.sent(id, priority, is_refused);
    }

    fn check_accounts(&self) {
        self.env.audit.check_accounts(|id| self.nodes.iter().find_map(|node| node.store.find(id)));
    }

    fn run_with(&mut self, seconds: u64, mut before_step: impl FnMut(&mut Self)) {
        for _ in 0..seconds * STEPS_PER_SECOND {
            before_step(self);
            let Self { env, nodes } = self;
            env.now = env.now + STEP;
            for (handle, _) in env.lost_handles.extract_if(.., |(_, at)| *at <= env.now) {
                env.windows.run_down(handle);
            }
            for node in nodes {
                node.step(env);
            }
        }
    }

    fn run(&mut self, seconds: u64) {
        self.run_with(seconds, |_| {});
    }

    fn inject_fault(&mut self) {
        let Self { env, nodes } = self;
        let index = env.random.random_range(0..nodes.len());
        let node = &mut nodes[index];
        match env.random.random_range(0..12) {
            0 => node.fail(Failure::Cut, env),
            1 => node.fail(Failure::Crash, env),
            2 => node.stop(env.now),
            3 => node.freeze(env.now + Duration::from_secs(env.random.random_range(0..90))),
            4 => env.windows.expire_all_locks(),
            5 => node.store.is_full = env.random.random_ratio(1, 3),
            6 => node.store.purge_set_aside(env),
            7 => {
                node.queue = if env.random.random_ratio(1, 4) { WRONG_QUEUE } else { QUEUE };
                node.stop(env.now);
            }
            _ => node.store.link = *[Link::Up, Link::Up, Link::Stalled, Link::Down].choose(&mut env.random).unwrap(),
        }
    }

    /// Ends all faults. Every message must then leave Windows, and reach the broker unless it is refused.
    fn finish(&mut self) {
        self.check_accounts();
        for node in &mut self.nodes {
            (node.queue, node.store.link, node.store.is_full) = (QUEUE, Link::Up, false);
        }
        let is_done = (0..600).any(|_| {
            self.nodes.iter_mut().for_each(|node| node.store.purge_set_aside(&mut self.env));
            self.run(1);
            self.env.windows.remaining_count(QUEUE) == 0 && self.nodes.iter().all(|node| node.store.is_empty())
        });
        assert!(is_done, "a route is stuck");
        self.check_accounts();
        self.env.audit.check_all_arrived();
    }
}

fn run_with_faults(seed: u64, bridges: usize) {
    let mut random = StdRng::seed_from_u64(!seed);
    let (mode, prefetch) = (*MODES.choose(&mut random).unwrap(), *[1, 4, 32].choose(&mut random).unwrap());
    let steps_per_fault = *[20, 100, 600].choose(&mut random).unwrap();
    let mut world = World::new(seed, bridges, mode, prefetch);
    world.run_with(400, |world| {
        if random.random_ratio(1, 100) {
            world.send(random.random_range(0..20), *[3, 3, 3, 7].choose(&mut random).unwrap());
        }
        if random.random_ratio(1, 300) {
            world.send_one(3, true);
        }
        if random.random_ratio(1, steps_per_fault) {
            world.inject_fault();
        }
    });
    world.finish();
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

/// Runs a history with every kind of call, and one failure. Returns the call that failed; `None` if there are fewer points.
fn run_with_failure_at(point: usize, failure: Failure, bridges: usize, mode: Acknowledge) -> Option<&'static str> {
    let mut world = World::new(point as u64, bridges, mode, 3);
    world.env.planned = Some((point, failure));
    world.send(8, 3);
    world.run(3);
    (world.nodes[0].store.link, world.nodes[0].store.is_full) = (Link::Stalled, true);
    world.send(5, 3);
    world.run(if mode == Acknowledge::Confirmed { 50 } else { 6 });
    world.nodes[0].stop(world.env.now);
    world.run(3);
    world.finish();
    world.env.hit
}

#[test]
fn a_cut_or_crash_before_or_after_any_call_loses_and_reorders_nothing() {
    for (failure, bridges) in [(Failure::Cut, 1), (Failure::Crash, 1), (Failure::Cut, 2), (Failure::Crash, 2)] {
        for mode in MODES {
            let run = |point| {
                let hit = catch_unwind(|| run_with_failure_at(point, failure, bridges, mode));
                hit.unwrap_or_else(|_| panic!("{failure:?} at point {point}, {bridges} bridges, {mode:?}"))
            };
            let calls: BTreeSet<_> = (0..1000).map_while(run).collect();
            assert_eq!(calls, ["close", "delete", "give back", "open", "start"].into(), "{mode:?}");
        }
    }
}

#[test]
fn a_standby_takes_over_from_a_bridge_that_cannot_publish() {
    for link in [Link::Stalled, Link::Down] {
        let mut world = World::new(1, 2, Acknowledge::Confirmed, 4);
        world.run(1);
        world.nodes[0].store.link = link;
        world.send(20, 3);
        world.run(60);
        world.env.audit.check_all_arrived();
        world.finish();
    }
}

#[test]
fn the_backlog_stays_on_windows_while_the_broker_is_down() {
    for mode in MODES {
        let mut world = World::new(1, 1, mode, 4);
        world.nodes[0].store.link = Link::Down;
        world.send(20, 3);
        world.run(120);
        assert_eq!((world.env.windows.remaining_count(QUEUE), world.env.calls), (20, 0));
        world.finish();
    }
}
