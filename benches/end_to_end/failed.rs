//! Measures how the commands for failed messages scale with their number.

use std::path::Path;
use std::time::Instant;

use super::daemon::{Bridge, command, route};
use super::number;
use super::senders::{Sender, intake_rate};
use super::stats::Table;

const REASONS: usize = 5;
const QUOTAS: &str = "[store]\nquota = \"100 GiB\"\nrefused_quota = \"50 GiB\"\n";

pub(super) async fn commands(table: &mut Table) {
    let large = number("MQBRIDGE_BENCH_BACKLOG", 500_000);
    for messages in [large / 10, large] {
        let home = tempfile::tempdir().unwrap();
        let route = |queue| route(queue, "none", "stored").replacen("[to]", "quota = \"50 GiB\"\n[to]", 1);
        let start = |queue| Bridge::with_route(home.path(), "amqp://127.0.0.1:1", &route(queue), QUOTAS);
        // Each queue without a route is a reason. Their senders work at the same time, so the reasons are mixed.
        let bridge = start("bench");
        let shares = (0..REASONS).map(|it| Sender::clear(it).to(&format!("missing{it}")).packets(messages / REASONS));
        intake_rate(bridge.address, shares.collect()).await;
        bridge.stop();
        for (name, words, count) in [
            ("summary", &["failed"][..], messages),
            ("purge one reason", &["purge", "failed", "--where", "reason=missing1", "--yes"], messages / REASONS),
            ("replay one reason", &["replay", "failed", "--where", "reason=missing2"], messages / REASONS),
        ] {
            // A new process for each command, so that the peak of memory is the command's.
            let bridge = start("missing2");
            let seconds = run(home.path(), words, count);
            table.add(format!("{name}, {messages}"), vec![("s", seconds), ("bridge MiB", bridge.peak_resident())]);
            bridge.stop();
        }
    }
}

/// Returns the seconds of a command that must report `count` messages.
fn run(directory: &Path, words: &[&str], count: usize) -> f64 {
    let began = Instant::now();
    let output = command(&[&["queue"], words].concat(), directory).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.lines().any(|line| line.starts_with(&format!("{count} "))), "{output:?}");
    began.elapsed().as_secs_f64()
}
