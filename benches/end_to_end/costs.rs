//! Compares what a message costs with recorded values, and fails on a large rise. `.ci/run` runs it on the debug
//! build.
//!
//! It counts instead of timing, so that the result barely depends on the machine.

use std::io::{Read, Write};
use std::net::TcpStream;

use testkit::PortBlock;

use super::instructions;
use super::lockstep::Lockstep;
use super::program::Program;
use super::queues::Queue;
use super::stats::Table;
use super::workload::{self, Workload};

const MEASURES: [&str; 3] = ["instructions", "trips/1000", "commits/1000"];

/// Instructions for one message, and round trips to the broker and commits for a thousand. After an intended change,
/// copy the values that the section prints.
const RECORDED: [(&str, [f64; 3]); 8] = [
    ("confirmed", [50_800.0, 2.1, 0.8]),
    ("large", [2_333_000.0, 129.0, 35.2]),
    ("stored", [68_800.0, 2.0, 6.1]),
    ("encrypted", [66_800.0, 2.2, 1.0]),
    ("transactional", [82_600.0, 124.0, 26.4]),
    ("final-acks", [96_400.0, 2.2, 8.7]),
    ("to-msmq", [147_200.0, 4.0, 15.7]),
    ("to-msmq-transactional", [142_900.0, 0.5, 17.7]),
];

/// The same for the debug build, beside a compiler. Each case takes a minute there, so only the main ones are counted.
const RECORDED_DEBUG: [(&str, [f64; 3]); 5] = [
    ("confirmed", [360_000.0, 3.4, 1.5]),
    ("large", [3_162_000.0, 129.0, 35.2]),
    ("stored", [408_000.0, 3.9, 8.5]),
    ("transactional", [813_000.0, 131.0, 43.9]),
    ("to-msmq-transactional", [635_000.0, 5.3, 32.1]),
];

/// The factors by which the values may rise. The size of batches varies with the disk and the load.
const TOLERANCE: [f64; 3] = [1.3, 3.0, 4.0];
/// A disturbed run only counts more, so the lowest values of this many runs are compared.
const ATTEMPTS: usize = 3;

pub(super) async fn check(queue: &Queue<'_>, table: &mut Table) {
    let (program, mut rises) = (Program::under_test(), Vec::new());
    let cases: &[_] = if cfg!(debug_assertions) { &RECORDED_DEBUG } else { &RECORDED };
    for &(case, recorded) in cases {
        let mut lowest = [f64::MAX; 3];
        let has_risen = |lowest: &[f64; 3], index: usize| lowest[index] > recorded[index] * TOLERANCE[index];
        for _ in 0..ATTEMPTS {
            if has_risen(&lowest, 0) {
                lowest[0] = lowest[0].min(instructions::per_message(case, &program, queue).await.unwrap().0);
            }
            if has_risen(&lowest, 1) || has_risen(&lowest, 2) {
                let (trips, commits) = trips_and_commits(case, &program, queue).await;
                (lowest[1], lowest[2]) = (lowest[1].min(trips), lowest[2].min(commits));
            }
        }
        table.add(case, MEASURES.into_iter().zip(lowest).collect());
        for index in (0..MEASURES.len()).filter(|index| has_risen(&lowest, *index)) {
            rises.push(format!("{case}: {} rose from {} to {:.1}", MEASURES[index], recorded[index], lowest[index]));
        }
    }
    if !rises.is_empty() {
        table.print("costs");
        panic!("{}\nIf that is intended, change the recorded values in {}", rises.join("\n"), file!());
    }
}

/// Counts for a thousand messages.
async fn trips_and_commits(case: &str, program: &Program, queue: &Queue<'_>) -> (f64, f64) {
    // Each of these senders waits for every confirm.
    let messages = if case == "transactional" { 1024 } else { workload::messages(case, 8192) };
    let (proxy, ports) = (Lockstep::start(queue.broker.port()).await, PortBlock::claim().unwrap());
    let http = format!("[http]\nlisten = '127.0.0.1:{}'\n", ports.port(0));
    let mut workload = Workload::start(case, program, queue, &proxy.uri, &http).await.unwrap();
    workload.run(queue, 64).await;
    let counts = || (proxy.round_trips() as f64, commits(ports.port(0)));
    let before = counts();
    workload.run(queue, messages).await;
    let after = counts();
    workload.stop();
    let per_thousand = |before: f64, after: f64| (after - before) * 1000.0 / messages as f64;
    (per_thousand(before.0, after.0), per_thousand(before.1, after.1))
}

fn commits(port: u16) -> f64 {
    let (mut stream, mut metrics) = (TcpStream::connect(("127.0.0.1", port)).unwrap(), String::new());
    stream.write_all(b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n").unwrap();
    stream.read_to_string(&mut metrics).unwrap();
    metrics.lines().find_map(|line| line.strip_prefix("mqbridge_store_commits_total ")).unwrap().parse().unwrap()
}
