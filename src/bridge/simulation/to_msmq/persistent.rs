//! Faults that last, and failures that keep coming. Each seed draws its route and its episodes, and the route's printed
//! promise judges each message. The broker fails the run as soon as a message reaches the delivery limit.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::bridge::{self, Bridge};
use super::{Duplicates, Fault, Flaws, Ids, MESSAGES, ONE_BRIDGE, QUEUES, SHARED_LEDGER, Scenario, World, audit};
use crate::mqqb::Moment;

const SEEDS: u64 = 200;
/// Twice the delivery limit.
const REPETITIONS: u32 = 40;
const STEP: Duration = Duration::from_millis(250);

/// A state that keeps messages from being finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    DiskFull,
    WindowsOff,
    /// Windows accepts sessions, and reads nothing.
    WindowsSilent,
    /// It reads one message in this many seconds.
    SlowReader(u64),
    KeyMissing,
    ConsumersRefused,
}

/// What happens once, during an episode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Incident {
    NameMoves,
    Restore,
    /// Another program takes some messages and returns them, this many times.
    OtherProgram(u32),
}

#[derive(Clone, Copy, Debug)]
struct Episode {
    condition: Condition,
    /// Strikes the bridge that consumes, at the end of each period.
    failure: Option<Fault>,
    seconds_per_period: u64,
    incident: Option<Incident>,
    messages: u32,
}

struct Run {
    world: World,
    bridges: Vec<Bridge>,
    ids: Ids,
    published: u32,
}

fn pick<T: Copy>(rng: &mut StdRng, choices: &[T]) -> T {
    *choices.choose(rng).unwrap()
}

const SAFE: Scenario = Scenario {
    faults: &[],
    duplicates: Duplicates::AsPromised,
    takes_turns: true,
    settle_after: Some(Duration::from_secs(3)),
    ..ONE_BRIDGE
};
const SHARED: Scenario =
    Scenario { faults: &[], duplicates: Duplicates::AsPromised, takes_turns: true, bridges: 2, ..SHARED_LEDGER };

fn draw_scenario(rng: &mut StdRng) -> Scenario {
    let route = pick(rng, &[SAFE, SAFE, Scenario { settle_after: None, ..SAFE }, SHARED, SHARED]);
    let transactional = route.has_shared_ledger || rng.random();
    let may_adapt = route.has_shared_ledger || transactional && route.settle_after.is_some();
    Scenario {
        bridges: rng.random_range(1..=if route.has_shared_ledger { 3 } else { 2 }),
        transactional,
        prefetch: pick(rng, &[12, 60]),
        quota: pick(rng, &[2, 7, 200, 200]),
        link_speed: pick(rng, &[0.05, 0.6, 0.6]),
        has_priorities: rng.random_ratio(1, 4),
        adapts_prefetch: may_adapt && rng.random_ratio(1, 4),
        ..route
    }
}

fn draw_episode(rng: &mut StdRng, scenario: Scenario) -> Episode {
    use Condition::{ConsumersRefused, DiskFull, KeyMissing, SlowReader, WindowsOff, WindowsSilent};
    let failures = [Fault::Crash, Fault::Crash, Fault::Restart, Fault::BrokerCut, Fault::Reload];
    let incident = pick(rng, &[Incident::NameMoves, Incident::Restore, Incident::OtherProgram(3)]);
    // A "safe" route loses with its disk what it has settled.
    let is_possible = incident != Incident::Restore || scenario.settle_after.is_none();
    let conditions = [DiskFull, WindowsOff, WindowsSilent, SlowReader(2), SlowReader(8), KeyMissing, ConsumersRefused];
    Episode {
        condition: pick(rng, &conditions),
        failure: rng.random_ratio(5, 6).then(|| pick(rng, &failures)),
        seconds_per_period: pick(rng, &[3, 3, 6, 15]),
        incident: (is_possible && rng.random()).then_some(incident),
        messages: MESSAGES / 2,
    }
}

impl Run {
    fn new(scenario: Scenario, mut rng: StdRng) -> Self {
        let ids = pick(&mut rng, &[Ids::Missing, Ids::Reused, Ids::Reused]);
        let mut world = World::new(scenario, rng);
        let routes = bridge::routes(scenario);
        let bridges = (0..scenario.bridges).map(|address| Bridge::new(address, routes.clone(), &mut world)).collect();
        Self { world, bridges, ids, published: 0 }
    }

    fn endure(&mut self, episode: Episode) {
        println!("{:?}: {episode:?}", self.world.now);
        self.set(episode.condition, true);
        for number in self.published..self.published + episode.messages {
            self.world.publish(number, self.ids);
        }
        self.published += episode.messages;
        self.expose(if self.ids == Ids::Missing { "missing-id" } else { "none" });
        self.expose(if self.bridges.len() > 1 { "second-bridge" } else { "none" });
        let incident_at = self.world.rng.random_range(0..REPETITIONS);
        for repetition in 0..REPETITIONS {
            let jitter = Duration::from_millis(self.world.rng.random_range(0..1000));
            self.pass(Duration::from_secs(episode.seconds_per_period) + jitter);
            if let Some(incident) = episode.incident.filter(|_| repetition == incident_at) {
                self.cause(incident);
            }
            if let Some(failure) = episode.failure {
                self.inject(failure);
            }
        }
        if matches!(episode.condition, Condition::WindowsOff | Condition::WindowsSilent | Condition::KeyMissing) {
            self.expose_to_failure();
        }
        // Slow reading alone lasts until the last message.
        if episode.failure.is_none() && matches!(episode.condition, Condition::SlowReader(_)) {
            self.finish();
        }
        self.set(episode.condition, false);
        self.finish();
    }

    fn set(&mut self, condition: Condition, is_on: bool) {
        let until = if is_on { self.world.now + Duration::from_hours(24) } else { self.world.now };
        match condition {
            Condition::DiskFull => self.bridges.iter_mut().for_each(|bridge| bridge.full_until = until),
            Condition::WindowsOff => self.world.windows.off_until = until,
            Condition::WindowsSilent => self.world.windows.reads_at = [until; QUEUES],
            Condition::SlowReader(seconds) => {
                self.world.windows.read_time = Duration::from_secs(seconds) * is_on.into();
            }
            Condition::KeyMissing => self.world.is_key_missing = is_on,
            Condition::ConsumersRefused => self.world.broker.refuses_consumers = is_on,
        }
    }

    fn cause(&mut self, incident: Incident) {
        match incident {
            Incident::NameMoves => {
                // The new machine does not know what the former one has received.
                self.expose("source-changed");
                self.expose_to_failure();
                self.world.windows.replace_machine();
                self.bridges.iter_mut().for_each(|bridge| bridge.inject(Fault::SessionCut, &mut self.world));
            }
            Incident::Restore => {
                self.inject(Fault::Restore);
                self.expose("disk-lost");
            }
            Incident::OtherProgram(times) => {
                self.expose("other-consumer");
                for _ in 0..times {
                    let prefetch = pick(&mut self.world.rng, &[1, 5, 100]);
                    let channel = self.world.broker.open(0, prefetch);
                    self.inject(Fault::BrokerCut);
                    for _ in 0..pick(&mut self.world.rng, &[2, 20]) {
                        self.world.broker.serve(channel, 0, &mut self.world.audit);
                        self.pass(Duration::from_secs(1));
                    }
                    self.world.broker.cut(channel, &mut self.world.audit);
                }
            }
        }
    }

    fn inject(&mut self, fault: Fault) {
        self.expose_to_failure();
        let consuming = self.bridges.iter().position(|bridge| bridge.holds_deliveries(&self.world));
        let index = consuming.unwrap_or_else(|| self.world.rng.random_range(0..self.bridges.len()));
        self.bridges[index].inject(fault, &mut self.world);
    }

    fn expose_to_failure(&mut self) {
        self.expose(if self.bridges.len() > 1 { "failover" } else { "none" });
        self.expose(if self.world.audit.was_full { "quota-full" } else { "none" });
    }

    /// Notes an event of the promise for all messages in transit.
    fn expose(&mut self, event: &'static str) {
        for queue in 0..QUEUES {
            let on_bridges = self.bridges.iter_mut().flat_map(|bridge| bridge.bodies(queue));
            let in_transit = self.world.broker.bodies(queue).chain(on_bridges);
            self.world.audit.exposed[queue].extend(in_transit.map(|body| (body, event)));
        }
    }

    fn pass(&mut self, time: Duration) {
        let end: Moment = self.world.now + time;
        while self.world.now < end {
            self.world.step(STEP, &mut self.bridges);
        }
    }

    /// Waits for the route to resume by itself.
    fn finish(&mut self) {
        let deadline = self.world.now + Duration::from_mins(80);
        while !(self.world.broker.is_empty() && self.bridges.iter().all(Bridge::owns_nothing)) {
            self.pass(Duration::from_secs(2));
            assert!(self.world.now < deadline, "messages are stuck");
        }
        audit::check_outcome(&self.world, &self.bridges, self.ids);
    }
}

#[test]
fn no_lasting_fault_or_repeated_failure_uses_up_the_delivery_limit() {
    let mut highest = 0;
    for seed in test_support::seeds::range(SEEDS) {
        let mut rng = StdRng::seed_from_u64(seed);
        let scenario = draw_scenario(&mut rng);
        println!("seed {seed}: {scenario:?}");
        let episodes: Vec<_> = (0..rng.random_range(1..=2)).map(|_| draw_episode(&mut rng, scenario)).collect();
        let mut run = Run::new(scenario, rng);
        for episode in episodes {
            run.endure(episode);
        }
        highest = highest.max(run.world.audit.most_returns);
    }
    println!("no message has gone back more than {highest} times");
}

/// Asserts that an episode is harmless, and that the flaws make it fatal.
fn needs_the_rule(scenario: Scenario, episode: Episode, flaws: Flaws) {
    let run = |flaws| Run::new(Scenario { flaws, ..scenario }, StdRng::seed_from_u64(0)).endure(episode);
    run(Flaws::default());
    let failure = std::panic::catch_unwind(|| run(flaws)).unwrap_err();
    assert!(failure.downcast_ref::<String>().unwrap().contains("delivery limit"));
}

const CRASH_LOOP: Episode = Episode {
    condition: Condition::WindowsSilent,
    failure: Some(Fault::Crash),
    seconds_per_period: 6,
    incident: None,
    messages: MESSAGES,
};

#[test]
fn restarts_on_a_full_disk_need_a_look_at_the_room() {
    let episode = Episode { condition: Condition::DiskFull, failure: Some(Fault::Restart), ..CRASH_LOOP };
    needs_the_rule(SAFE, episode, Flaws { overlooks_room: true, forgets_history: true, never_pauses: false });
}

#[test]
fn a_slow_reader_behind_a_full_quota_needs_a_window_that_fits() {
    let scenario = Scenario { prefetch: 120, quota: 2, link_speed: 0.05, ..SAFE };
    let episode = Episode { condition: Condition::SlowReader(8), failure: None, ..CRASH_LOOP };
    needs_the_rule(scenario, episode, Flaws { overlooks_room: true, never_pauses: true, forgets_history: false });
}

#[test]
fn crashes_of_a_shared_route_need_a_history_that_survives_them() {
    for bridges in [1, 2] {
        needs_the_rule(Scenario { bridges, ..SHARED }, CRASH_LOOP, Flaws { forgets_history: true, ..Flaws::default() });
    }
}
