//! Faults that last, and failures that keep coming. Each seed draws its route and its episodes, and [`Run`] judges them.

mod run;

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use self::run::Run;
use super::{BASE_PREFETCH, Duplicates, Fault, Flaws, MESSAGES, ONE_BRIDGE, Scenario};

const SEEDS: u64 = 200;
/// Each of these has found a fault, so they always run. A change of the draws has to find them again.
const REGRESSIONS: [u64; 17] = [
    56, 62, // a raised quota went unused
    534, 2286, // a shared route's raised prefetch outlasted the consumer timeout
    215, 412, 1952,    // the history of a subscription overwrote a newer one
    107,     // a lack of space began a pause
    4408,    // a low count hid higher ones that were still in transit
    8790,    // the prefetch shrank while redeliveries were in transit
    108_930, // another bridge's order acknowledgment passed for the sign of a restored disk
    206_318, // two bridges of the simulation kept the same time stamp
    212_700, // each refused consumer began the pause again
    301_011, // the prefetch shrank while a backlog was in transit
    401_674, // the route forgot its returns while another program held the messages
    503_755, // a bridge recorded messages under the time stamp of another
    600_300, // a reload was forgotten if it came while the channel drained
];
/// The most seconds that Windows takes for a message while it reads.
const SLOWEST_READ: u64 = 8;

/// A state that keeps messages from being finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    DiskFull,
    WindowsOff,
    /// Windows accepts sessions, and reads nothing.
    WindowsSilent,
    /// It reads one message in this many seconds.
    SlowReader(u64),
    /// It becomes that slow in the middle of a backlog.
    SlowsDown,
    /// No program reads its queue, so the copies of delivered messages fill the quota. Before one does, an operator raises
    /// the quota by half, and applies that by a restart or a reload.
    Unread(Fault),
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
    let may_adapt = route.has_shared_ledger || transactional && route.settle_after.is_some();
    let raised_prefetch = (may_adapt && rng.random_ratio(1, 3)).then(|| pick(rng, &[12, 480]));
    let prefetch = if raised_prefetch.is_some() { BASE_PREFETCH } else { pick(rng, &[12, 60]) };
    let inherited = raised_prefetch.filter(|raised| route.has_shared_ledger && *raised == 12);
    // As the manual demands, the slowest destination takes the route's prefetch within the consumer timeout.
    let consumer_timeout = Duration::from_secs(u64::from(inherited.unwrap_or(prefetch)) * (SLOWEST_READ + 2));
    let link_speed = pick(rng, &[0.05, 0.6, 0.6]);
    // It demands that of the link too, also where a route without a ledger raises its prefetch.
    let may_time_out = route.has_shared_ledger || raised_prefetch.is_none() || link_speed > 0.5;
    let quota = pick(rng, &[2, 7, 200, 1000]);
    Scenario {
        bridges: pick(rng, if route.has_shared_ledger { &[1, 2, 3] } else { &[1, 1, 2] }),
        transactional,
        raised_prefetch,
        inherits_prefetch: inherited.is_some(),
        prefetch,
        quota,
        growth: pick(rng, &[1, 1, 5]).min(quota),
        consumer_timeout: (rng.random() && may_time_out).then_some(consumer_timeout),
        order_ack_delay: Duration::from_millis(pick(rng, &[500, 500, 5000])),
        link_speed,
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
        Condition::WindowsOff,
        Condition::WindowsSilent,
        Condition::SlowReader(2),
        Condition::SlowReader(SLOWEST_READ),
        Condition::SlowsDown,
        Condition::KeyMissing,
        Condition::ConsumersRefused,
    ];
    if scenario.consumer_timeout.is_some() {
        conditions.extend([Condition::SlowsDown; 2]);
    }
    if scenario.transactional {
        conditions.extend([Fault::Restart, Fault::Reload].map(Condition::Unread));
    }
    let condition = pick(rng, &conditions);
    // Only a long backlog shows what a slow destination does to a large window.
    let is_long = condition == Condition::SlowsDown && scenario.raised_prefetch == Some(480);
    Episode {
        condition,
        failure: rng.random_ratio(if is_long { 1 } else { 3 }, 4).then(|| pick(rng, &failures)),
        seconds_per_period: pick(rng, &[3, 3, 6, 15]),
        incident: (is_possible && rng.random_ratio(1, 3)).then_some(incident),
        messages: if is_long { 600 } else { MESSAGES / 2 },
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
fn a_slow_reader_behind_a_full_quota_needs_a_window_that_fits() {
    let scenario = Scenario { prefetch: 120, quota: 2, link_speed: 0.05, ..SAFE };
    let episode = Episode { condition: Condition::SlowReader(SLOWEST_READ), failure: None, ..CRASH_LOOP };
    needs_the_rule(scenario, episode, Flaws { overlooks_room: true, never_pauses: true, ..Flaws::default() });
}

#[test]
fn crashes_of_a_shared_route_need_a_history_that_survives_them() {
    for bridges in [1, 2] {
        needs_the_rule(Scenario { bridges, ..SHARED }, CRASH_LOOP, Flaws { forgets_history: true, ..Flaws::default() });
    }
}

#[test]
fn a_shared_route_needs_a_window_that_a_slow_destination_takes_within_the_consumer_timeout() {
    let flaws = Flaws { never_pauses: true, ..Flaws::default() };
    let consumer_timeout = Some(Duration::from_secs(40));
    let order_ack_delay = Duration::from_secs(5);
    let sound = Scenario {
        bridges: 1,
        raised_prefetch: Some(480),
        quota: 1000,
        consumer_timeout,
        order_ack_delay,
        flaws,
        ..SHARED
    };
    let episode = Episode { condition: Condition::SlowsDown, failure: None, messages: 300, ..CRASH_LOOP };
    finds(sound, Scenario { inherits_prefetch: true, ..sound }, episode, "delivery limit");
}

#[test]
fn a_raised_quota_needs_a_route_that_takes_what_fits() {
    let sound = Scenario { prefetch: 60, quota: 200, ..SAFE };
    let flawed = Scenario { flaws: Flaws { wants_half_the_quota: true, ..Flaws::default() }, ..sound };
    for repair in [Fault::Reload, Fault::Restart] {
        let episode = Episode { condition: Condition::Unread(repair), failure: None, ..CRASH_LOOP };
        finds(sound, flawed, episode, "reports a full queue");
    }
}
