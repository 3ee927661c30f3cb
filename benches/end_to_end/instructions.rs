//! Instructions and allocator calls for one message, counted by callgrind. Unlike times, they barely depend on the load.
//!
//! Each figure is the difference between a long and a short run, so that what a run costs once is left out.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::daemon::Bridge;
use super::program::Program;
use super::queues::Queue;
use super::stats::Table;
use super::text;
use super::workload::{self, Workload};

/// Messages of the two runs. A debug build takes five to fifteen times the instructions for each.
const SHORT: usize = if cfg!(debug_assertions) { 128 } else { 512 };
const LONG: usize = if cfg!(debug_assertions) { 640 } else { 4608 };

/// The entry points of mimalloc that allocate. Calls that free are not counted.
const ALLOCATORS: [&str; 5] = ["mi_malloc", "mi_wmalloc", "mi_zalloc", "mi_wzalloc", "mi_realloc"];

/// Under callgrind `"safe"` is not measured: what it writes depends on timers.
const CASES: &str =
    "confirmed,large,stored,encrypted,transactional,final-acks,to-msmq,to-msmq-transactional,5000-routes";

pub(super) async fn count(queue: &Queue<'_>, table: &mut Table) {
    for case in text("MQBRIDGE_BENCH_CASES", CASES).split(',') {
        for program in Program::all() {
            if let Some((instructions, allocations)) = per_message(case, &program, queue).await {
                let cells = vec![("instructions", instructions), ("allocations", allocations)];
                table.add(format!("{case}{}", program.suffix), cells);
            }
        }
    }
}

/// Returns the instructions and the allocator calls. `None` if that version of the program lacks a setting.
pub(super) async fn per_message(case: &str, program: &Program, queue: &Queue<'_>) -> Option<(f64, f64)> {
    testkit::install_valgrind_if_missing().unwrap();
    let profile = Profile::new(&format!("{case}{}", program.suffix));
    let mut workload = Workload::start(case, &profile.wrap(program), queue, &queue.uri(), "").await?;
    let runs = [SHORT, LONG].map(|usual| workload::messages(case, usual));
    // The first messages make buffers grow.
    workload.run(queue, runs[0]).await;
    control(&workload.bridge, &["instrumentation", "on"]);
    for messages in runs {
        workload.run(queue, messages).await;
        control(&workload.bridge, &["dump"]);
    }
    control(&workload.bridge, &["instrumentation", "off"]);
    workload.stop();
    let (short, long) = (profile.read(1), profile.read(2));
    let each = |short: u64, long: u64| (long as f64 - short as f64) / (runs[1] - runs[0]) as f64;
    Some((each(short.0, long.0), each(short.1, long.1)))
}

/// Callgrind's output for one case. It is kept for `callgrind_annotate`: `.1` is the short run and `.2` the long one.
struct Profile(PathBuf);

impl Profile {
    fn new(name: &str) -> Self {
        Self(Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("callgrind.{}", name.replace(", ", "."))))
    }

    fn wrap(&self, program: &Program) -> Program {
        let output = format!("--callgrind-out-file={}", self.0.display());
        let options = ["--quiet", "--instr-atstart=no", "--compress-strings=no", "--fair-sched=yes", &output];
        program.under(&[&["valgrind", "--tool=callgrind"], &options[..]].concat())
    }

    /// Returns the instructions and the allocator calls of a dump.
    fn read(&self, number: usize) -> (u64, u64) {
        let text = std::fs::read_to_string(format!("{}.{number}", self.0.display())).unwrap();
        let (mut caller, mut callee, mut instructions, mut calls) = ("", "", 0, 0);
        for line in text.lines() {
            let Some((key, value)) = line.split_once(['=', ':']) else { continue };
            let count = || value.split_whitespace().next().unwrap().parse::<u64>().unwrap();
            match key {
                "totals" => instructions = count(),
                "fn" => caller = value,
                "cfn" => callee = value,
                "calls" if is_allocation(caller, callee) => calls += count(),
                _ => {}
            }
        }
        (instructions, calls)
    }
}

fn is_allocation(caller: &str, callee: &str) -> bool {
    !caller.trim_start_matches('_').starts_with("mi_") && ALLOCATORS.iter().any(|name| callee.starts_with(name))
}

/// Sends a monitor command to callgrind, and waits until it is done.
fn control(bridge: &Bridge, words: &[&str]) {
    let output = Command::new("vgdb").arg(format!("--pid={}", bridge.pid())).args(words).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}
