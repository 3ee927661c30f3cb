//! The seeds and the number of cases of randomised tests.
//!
//! A test states the number of its full run. `MQBRIDGE_SEED_PERCENT` says how much of it runs.

use std::ops::Range;

use proptest::test_runner::{Config, RngSeed};

/// The share for plain `cargo test`, which is that of `cargo xtask test`.
const DEFAULT_PERCENT: u64 = 5;

/// Returns the seed that `MQBRIDGE_FIRST_SEED` selects, or else 0.
pub fn first() -> u64 {
    number("MQBRIDGE_FIRST_SEED").unwrap_or(0)
}

/// Returns the seeds of a simulation whose full run has `full` of them. `MQBRIDGE_SEEDS` sets another number.
pub fn range(full: u64) -> Range<u64> {
    first()..first() + number("MQBRIDGE_SEEDS").unwrap_or_else(|| share(full))
}

/// Returns the configuration of a property test whose full run has `full` cases. `PROPTEST_RNG_SEED` and
/// `PROPTEST_CASES` override it.
pub fn properties(full: u32) -> Config {
    let cases = share(full.into()) as u32;
    Config { cases, failure_persistence: None, rng_seed: RngSeed::Fixed(1801), ..Config::default() }
}

fn share(full: u64) -> u64 {
    (full * number("MQBRIDGE_SEED_PERCENT").unwrap_or(DEFAULT_PERCENT)).div_ceil(100)
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{variable} must be a number")))
}
