//! Simulates two queue managers on an unreliable network in virtual time. Sessions break at any point, machines crash,
//! and receipts are late, reordered or lost. After every step an auditor checks that only safe messages were
//! acknowledged. In the first simulation a receiver settles a message when it is stored, when the broker confirms it,
//! or at the earlier of the two.
//!
//! Each run is determined by a seed. A failure prints the seed, and `one_seed` replays it:
//!
//! ```text
//! MQBRIDGE_SEED=1234 cargo test --test simulation one_seed -- --nocapture
//! ```
//!
//! There are two simulations. In the [first](network), several queues share a session, both sides may connect,
//! connections overlap, and receipts are reordered or lost; the auditor checks every acknowledgment against the disks.
//! In the [second](orders), one machine sends transactional messages, and the auditor follows each to the application
//! and back. `MQBRIDGE_SEEDS` sets the number of runs and `MQBRIDGE_FIRST_SEED` the first seed; `cargo xtask soak` runs
//! new seeds for hours.
#![cfg(test)]

mod report;

mod wire;

mod disk;

mod audit;

mod machine;

mod network;

mod transactional;

use std::ops::Range;

use network::NetworkSimulation;
use transactional::TransactionalSimulation;

const FULL_RUN: u64 = 4_000;

#[test]
fn nothing_acknowledged_is_lost_and_everything_recoverable_arrives() {
    let seeds = test_support::seeds::range(FULL_RUN);
    let networks = on_all_processors(&seeds, |seed| NetworkSimulation::new(seed).run());
    let report = networks.into_iter().fold(network::Report::default(), network::Report::plus);
    println!("{report:#?}");
    assert_everything_happened(&report.counts(), seeds.end - seeds.start);
}

#[test]
fn transactional_messages_are_accepted_once_in_order_and_acknowledged() {
    let seeds = test_support::seeds::range(FULL_RUN);
    let orders = on_all_processors(&seeds, |seed| TransactionalSimulation::new(seed).run());
    let report = orders.into_iter().fold(transactional::Report::default(), transactional::Report::plus);
    println!("{report:#?}");
    assert_everything_happened(&report.counts(), seeds.end - seeds.start);
}

#[test]
fn one_seed() {
    let seed = std::env::var("MQBRIDGE_SEED").map_or(1, |seed| seed.parse().expect("a number"));
    println!("{:#?}", told(seed, |seed| NetworkSimulation::new(seed).run()));
    println!("{:#?}", told(seed, |seed| TransactionalSimulation::new(seed).run()));
}

fn on_all_processors<R: Send>(seeds: &Range<u64>, run: impl Fn(u64) -> R + Sync) -> Vec<R> {
    let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let share = |worker| seeds.clone().skip(worker).step_by(threads).map(|seed| told(seed, &run)).collect::<Vec<_>>();
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|worker| scope.spawn(move || share(worker))).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("a seed failed")).collect()
    })
}

/// Asserts that every kind of event and fault occurred often enough for the runs to be meaningful. A short run can
/// miss the rare ones.
fn assert_everything_happened(counts: &[(&'static str, u64)], seeds: u64) {
    for (what, count) in counts {
        assert!(seeds < FULL_RUN || *count > seeds / 200, "{what} happened only {count} times in {seeds} runs");
    }
}

fn told<R>(seed: u64, run: impl FnOnce(u64) -> R) -> R {
    let _told = PrintSeedOnPanic(seed);
    run(seed)
}

struct PrintSeedOnPanic(u64);

impl Drop for PrintSeedOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the seed was {}", self.0);
        }
    }
}
