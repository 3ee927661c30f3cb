//! Kills bridges, brokers and connections under load. No message may be lost or reordered, duplicates must be marked,
//! every message must be acknowledged to its sender, and the balance of every route must add up. `to_msmq` covers the
//! direction from RabbitMQ to MSMQ.
//!
//! `cargo xtask chaos` makes the runs longer through the environment:
//!
//! | `MQBRIDGE_CHAOS_…` | Meaning |
//! | --- | --- |
//! | `MESSAGES` | messages of a run |
//! | `RUNS`, `SEED` | how many runs, and the first one's seed for the order and moments of faults |
//! | `ACKNOWLEDGE` | the only setting of the single bridge |
//! | `DIRECTION` | `to-amqp` or `to-msmq`: the only direction of the cluster |
//! | `PAUSE_MS`, `OUTAGE_S` | how long a fault lasts, and how long the cluster has no majority |
//! | `PACE_US` | slows the publishers of the bridges back to back |
//! | `PROGRAM` | another build of mqbridge for the single bridge and the cluster |
//! | `UPGRADE_FROM` | the released program, with which the cluster's bridges begin |

mod arrival_audit;
mod back_to_back;
mod balance;
mod cluster;
mod host;
mod one_bridge;
mod reader;
mod run;
mod senders;
mod sink;
mod to_msmq;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

fn number(name: &str, usual: u32) -> u32 {
    std::env::var(name).map_or(usual, |text| text.parse().unwrap_or_else(|_| panic!("{name} is no number: {text}")))
}

fn pause() -> Duration {
    Duration::from_millis(number("MQBRIDGE_CHAOS_PAUSE_MS", 700).into())
}

fn includes(direction: &str) -> bool {
    std::env::var_os("MQBRIDGE_CHAOS_DIRECTION").is_none_or(|chosen| chosen == direction)
}

/// Prints the results: a table for a single run, or one line if there are several runs.
fn report(title: &str, faults: &BTreeMap<String, u32>, figures: &[(&str, u32)]) {
    if number("MQBRIDGE_CHAOS_RUNS", 1) > 1 {
        let figures: Vec<_> = figures.iter().map(|(what, count)| format!("{count} {what}")).collect();
        eprintln!("{title}: {}", figures.join(", "));
    } else {
        let rows = faults.iter().map(|(fault, count)| (fault.as_str(), *count)).chain(figures.iter().copied());
        let rows: Vec<_> = rows.map(|(what, count)| format!("| {what} | {count} |")).collect();
        eprintln!("| {title} | count |\n| --- | --- |\n{}\n", rows.join("\n"));
    }
}

/// Returns one random seed for each run.
fn seeds() -> Range<u64> {
    let first = u64::from(number("MQBRIDGE_CHAOS_SEED", 0));
    first..first + u64::from(number("MQBRIDGE_CHAOS_RUNS", 1))
}
