//! Kills three bridges, three RabbitMQ nodes and their connections under load. No message may be lost or reordered,
//! duplicates must be marked, every message must be acknowledged to its sender, and the balance of every route must add up.
//! `to_msmq` covers the direction from RabbitMQ to MSMQ.
//!
//! `cargo xtask chaos` controls this test and the [swarm test](crate::swarm) through the environment:
//!
//! | `MQBRIDGE_CHAOS_…` | Test | Meaning |
//! | --- | --- | --- |
//! | `RUNS`, `SEED` | both | how many runs, and the first one's seed |
//! | `DIRECTION` | both | `to-amqp` or `to-msmq`: the only direction |
//! | `PROGRAM` | both | another build of mqbridge |
//! | `MESSAGES` | this | messages of a run |
//! | `PAUSE_MS`, `OUTAGE_S` | this | how long a fault lasts, and how long the cluster has no majority |
//! | `UPGRADE_FROM` | this | the released program, with which the bridges begin |
//! | `ACKNOWLEDGE` | swarm | the only setting of `from.acknowledge` |
//! | `BACKLOG`, `LARGE` | swarm | the most small messages of a backlog, and the messages of 4 MB in `backlogs.rs` |
//! | `CLUSTER` | swarm | if set, RabbitMQ has three nodes |
//! | `STRICT` | swarm | if set, a known fault fails its seed, and is reported in full |
//! | `WORKERS` | swarm | how many seeds run at once |

mod arrival_audit;
mod balance;
mod cluster;
mod host;
mod reader;
mod run;
mod senders;
mod sink;
mod to_msmq;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

pub(crate) fn number(name: &str, usual: u32) -> u32 {
    std::env::var(name).map_or(usual, |text| text.parse().unwrap_or_else(|_| panic!("{name} is no number: {text}")))
}

fn pause() -> Duration {
    Duration::from_millis(number("MQBRIDGE_CHAOS_PAUSE_MS", 700).into())
}

/// Returns the path of the executable under test.
pub(crate) fn program() -> PathBuf {
    std::env::var_os("MQBRIDGE_CHAOS_PROGRAM").unwrap_or_else(|| env!("CARGO_BIN_EXE_mqbridge").into()).into()
}

pub(crate) fn includes(direction: &str) -> bool {
    std::env::var_os("MQBRIDGE_CHAOS_DIRECTION").is_none_or(|chosen| chosen == direction)
}

/// Prints the results: a table for a single run, or one line if there are several runs.
fn report(title: &str, faults: &BTreeMap<String, u32>, stats: &[(&str, u32)]) {
    if number("MQBRIDGE_CHAOS_RUNS", 1) > 1 {
        let stats: Vec<_> = stats.iter().map(|(what, count)| format!("{count} {what}")).collect();
        eprintln!("{title}: {}", stats.join(", "));
    } else {
        let rows = faults.iter().map(|(fault, count)| (fault.as_str(), *count)).chain(stats.iter().copied());
        let rows: Vec<_> = rows.map(|(what, count)| format!("| {what} | {count} |")).collect();
        eprintln!("| {title} | count |\n| --- | --- |\n{}\n", rows.join("\n"));
    }
}

/// Returns one random seed for each run.
fn seeds() -> Range<u64> {
    let first = u64::from(number("MQBRIDGE_CHAOS_SEED", 0));
    first..first + u64::from(number("MQBRIDGE_CHAOS_RUNS", 1))
}
