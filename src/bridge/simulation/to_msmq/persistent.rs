//! Faults that last, and failures that keep coming. Each seed draws its route and its episodes, and [`Run`] judges them.

mod run;

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use self::run::Run;
use super::{Duplicates, Fault, Flaws, MESSAGES, ONE_BRIDGE, Scenario};

const SEEDS: u64 = 200;
/// Each of these has found a fault, so they always run. A change of the draws has to find them again.
const REGRESSIONS: [u64; 4] = [168, 2_003_879, 2_008_926, 2_017_662];
/// The most seconds that Windows takes for a message while it reads.
const SLOWEST_READ: u64 = 8;
/// A link that carries a message in five seconds.
const SLOW_LINK: f64 = 0.05;

/// A state that keeps messages from being finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    DiskFull,
    /// The disk has room for three messages, and Windows reads slowly.
    SmallDisk,
    WindowsOff,
    /// Windows accepts sessions, and reads nothing.
    WindowsSilent,
    /// It reads one message in this many seconds.
    SlowReader(u64),
    /// It becomes that slow in the middle of a backlog.
    SlowsDown,
    /// The link from the broker becomes slow in the middle of a backlog.
    LinkSlowsDown,
    /// No program reads its queue, so the copies of delivered messages fill the quota. Before one does, an operator raises
    /// the quota five times, and applies that by a restart or a reload.
    Unread(Fault),
    /// Half of the messages are replies for a client that is gone. An operator purges them, and restarts the bridge.
    ClientGone,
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
    /// Whether an operator reloads the bridges after the repair, which ends a pause.
    ends_with_reload: bool,
}

fn pick<T: Copy>(rng: &mut StdRng, choices: &[T]) -> T {
    *choices.choose(rng).unwrap()
}

const SAFE: Scenario = Scenario {
    faults: &[],
    distinct_bodies: u32::MAX,
    duplicates: Duplicates::AsPromised,
    takes_turns: true,
    settle_after: Some(Duration::from_secs(3)),
    ..ONE_BRIDGE
};
const SHARED: Scenario = Scenario { bridges: 2, settle_after: None, has_shared_ledger: true, ..SAFE };

fn draw_scenario(rng: &mut StdRng) -> Scenario {
    let route = pick(rng, &[SAFE, SAFE, Scenario { settle_after: None, ..SAFE }, SHARED, SHARED]);
    let transactional = route.has_shared_ledger || rng.random();
    let prefetch = pick(rng, &[4, 12, 12, 60]);
    // As the manual demands, the slowest destination or link takes the route's prefetch within the consumer timeout.
    let consumer_timeout = Duration::from_secs(u64::from(prefetch) * (SLOWEST_READ + 2));
    let quota = pick(rng, &[2, 7, 200, 1000]);
    Scenario {
        bridges: pick(rng, if route.has_shared_ledger { &[1, 2, 3] } else { &[1, 1, 2] }),
        transactional,
        has_credit: !route.has_shared_ledger && rng.random_ratio(1, 4),
        has_replies: route.settle_after.is_some() && rng.random_ratio(1, 3),
        prefetch,
        quota,
        growth: pick(rng, &[1, 1, 5]).min(quota),
        consumer_timeout: rng.random::<bool>().then_some(consumer_timeout),
        order_ack_delay: Duration::from_millis(pick(rng, &[500, 500, 5000])),
        link_speed: pick(rng, &[SLOW_LINK, 0.6, 0.6]),
        has_priorities: rng.random_ratio(1, 4),
        ..route
    }
}

fn draw_episode(rng: &mut StdRng, scenario: Scenario) -> Episode {
    let failures = [Fault::Crash, Fault::Crash, Fault::Restart, Fault::BrokerCut, Fault::Reload];
    let incident = pick(rng, &[Incident::NameMoves, Incident::Restore, Incident::OtherProgram(3)]);
    // A "safe" route loses with its disk what it has settled.
    let is_possible = incident != Incident::Restore || scenario.settle_after.is_none();
    let mut conditions = vec![
        Condition::DiskFull,
        Condition::SmallDisk,
        Condition::WindowsOff,
        Condition::WindowsSilent,
        Condition::SlowReader(2),
        Condition::SlowReader(SLOWEST_READ),
        Condition::SlowsDown,
        Condition::KeyMissing,
        Condition::ConsumersRefused,
    ];
    if scenario.consumer_timeout.is_some() {
        conditions.extend([Condition::SlowsDown, Condition::LinkSlowsDown, Condition::LinkSlowsDown]);
    }
    if scenario.transactional {
        conditions.extend([Fault::Restart, Fault::Reload].map(Condition::Unread));
    }
    if scenario.has_replies {
        conditions.extend([Condition::ClientGone; 4]);
    }
    Episode {
        condition: pick(rng, &conditions),
        failure: rng.random_ratio(2, 3).then(|| pick(rng, &failures)),
        seconds_per_period: pick(rng, &[3, 3, 6, 15]),
        incident: (is_possible && rng.random_ratio(1, 3)).then_some(incident),
        messages: MESSAGES / 2,
        ends_with_reload: rng.random(),
    }
}

/// Returns for each episode whether the promise has excused neither a repeat nor a reordering of most of its messages.
fn simulate(seed: u64) -> Vec<bool> {
    let mut rng = StdRng::seed_from_u64(seed);
    let scenario = draw_scenario(&mut rng);
    println!("seed {seed}: {scenario:?}");
    let episodes: Vec<_> = (0..rng.random_range(1..=2)).map(|_| draw_episode(&mut rng, scenario)).collect();
    let mut run = Run::new(scenario, rng);
    episodes.into_iter().map(|episode| run.endure(episode)).collect()
}

#[test]
fn after_any_lasting_fault_or_repeated_failure_the_route_resumes_and_has_kept_its_promise() {
    let mut judged = Vec::new();
    let mut failed = Vec::new();
    for seed in test_support::seeds::range(SEEDS) {
        match std::panic::catch_unwind(|| simulate(seed)) {
            Ok(episodes) => judged.extend(episodes),
            Err(_) => failed.push(seed),
        }
    }
    let percent = 100 * judged.iter().filter(|is_judged| **is_judged).count() / judged.len().max(1);
    println!("{percent} % of {} episodes have judged both repeats and order", judged.len());
    assert!(failed.is_empty(), "these seeds have failed: {failed:?}");
    assert!(percent >= 75 || judged.len() < 100, "the promise excuses too much");
}

#[test]
fn the_seeds_that_have_found_a_fault_pass() {
    for seed in REGRESSIONS {
        simulate(seed);
    }
}

/// Asserts that an episode is harmless in `sound`, and fails in `flawed` with these words.
fn finds(sound: Scenario, flawed: Scenario, episode: Episode, words: &str) {
    let run = |scenario| Run::new(scenario, StdRng::seed_from_u64(0)).endure(episode);
    run(sound);
    let failure = std::panic::catch_unwind(|| run(flawed)).unwrap_err();
    assert!(failure.downcast_ref::<String>().unwrap().contains(words));
}

fn needs_the_rule(scenario: Scenario, episode: Episode, flaws: Flaws) {
    finds(scenario, Scenario { flaws, ..scenario }, episode, "delivery limit");
}

const CRASH_LOOP: Episode = Episode {
    condition: Condition::WindowsSilent,
    failure: Some(Fault::Crash),
    seconds_per_period: 6,
    incident: None,
    messages: MESSAGES,
    ends_with_reload: false,
};

#[test]
fn restarts_on_a_full_disk_need_a_look_at_the_room() {
    let episode = Episode { condition: Condition::DiskFull, failure: Some(Fault::Restart), ..CRASH_LOOP };
    needs_the_rule(SAFE, episode, Flaws { overlooks_room: true, forgets_history: true, ..Flaws::default() });
}

#[test]
fn crashes_of_a_shared_route_need_a_history_that_survives_them() {
    for bridges in [1, 2] {
        needs_the_rule(Scenario { bridges, ..SHARED }, CRASH_LOOP, Flaws { forgets_history: true, ..Flaws::default() });
    }
}

#[test]
fn a_full_quota_needs_a_route_that_waits_for_its_window() {
    let sound = Scenario { prefetch: 60, quota: 2, link_speed: SLOW_LINK, ..SAFE };
    let flawed = Scenario { flaws: Flaws { cancels_at_once: true, ..Flaws::default() }, ..sound };
    let episode = Episode { condition: Condition::Unread(Fault::Reload), failure: None, ..CRASH_LOOP };
    finds(sound, flawed, episode, "have gone back");
}
