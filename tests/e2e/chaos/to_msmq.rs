//! Chaos tests from a quorum queue with a single active consumer to a receiver that follows MS-MQQB.

mod audit;
pub(super) mod cluster;
mod queue;
mod run;
mod topology;

use super::number;

fn messages() -> u32 {
    number("MQBRIDGE_CHAOS_MESSAGES", 2_000)
}

/// Returns whether this is a long run, which adds the slow faults and uses the default prefetch.
fn is_long() -> bool {
    messages() >= 10_000
}

/// Returns how often each fault is injected.
fn rounds() -> usize {
    1 + messages() as usize / 100_000
}
