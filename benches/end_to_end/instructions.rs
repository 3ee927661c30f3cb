//! Instructions and allocator calls for one message, counted by callgrind. Unlike times, they barely depend on the load.
//!
//! Each figure is the difference between a long and a short run, so that what a run costs once is left out.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use test_support::receiver::{OrderAckMode, ReferenceReceiver};
use tokio::task::JoinSet;

use super::daemon::{Bridge, route};
use super::figures::{Cells, Table};
use super::program::Program;
use super::queues::Queue;
use super::senders::{Sender, send};
use super::{SOURCES, TIMEOUT, back, scale, text};

/// Messages of the two runs.
const SHORT: usize = 512;
const LONG: usize = 4608;

/// The entry points of mimalloc that allocate. Calls that free are not counted.
const ALLOCATORS: [&str; 3] = ["mi_malloc", "mi_zalloc", "mi_realloc"];

/// Under callgrind `"safe"` is not measured: what it writes depends on timers.
const CASES: &str = "confirmed,stored,to-msmq,50-routes,5000-routes";

pub(super) async fn count(queue: &Queue<'_>, table: &mut Table) {
    let has_valgrind = Command::new("valgrind").arg("--version").output().is_ok();
    assert!(has_valgrind, "the section `instructions` needs valgrind: `apt-get install valgrind`");
    for case in text("MQBRIDGE_BENCH_CASES", CASES).split(',') {
        for program in Program::all() {
            let (name, directory) = (format!("{case}{}", program.suffix), tempfile::tempdir().unwrap());
            let profile = Profile::new(&name);
            let (program, directory) = (profile.wrap(&program), directory.path());
            let cells = match case.strip_suffix("-routes").map(|count| count.parse().unwrap()) {
                Some(routes) => from_msmq(&program, &profile, directory, queue, "confirmed", routes).await,
                None if case == "to-msmq" => Some(to_msmq(&program, &profile, directory, queue).await),
                None => from_msmq(&program, &profile, directory, queue, case, 1).await,
            };
            if let Some(cells) = cells {
                table.add(name, cells);
            }
        }
    }
}

/// One of the routes gets the messages.
async fn from_msmq(
    program: &Program,
    profile: &Profile,
    directory: &Path,
    queue: &Queue<'_>,
    acknowledge: &str,
    routes: usize,
) -> Option<Cells> {
    let names: Vec<_> = (0..routes).map(scale::name).collect();
    let routes = names.iter().map(|name| Some((name.as_str(), program.adapt(route(name, &queue.name, acknowledge))?)));
    let routes: Vec<_> = routes.collect::<Option<_>>()?;
    Bridge::configure(directory, &queue.broker.uri(), &routes, "");
    let bridge = Bridge::start(program, directory);
    bridge.wait_until_forwarding().await;
    let mut senders: Vec<_> = (0..SOURCES).map(Sender::clear).collect();
    let run = async |messages: usize| {
        let share = |sender: &mut Sender| send(bridge.address, sender.packets(messages / SOURCES));
        senders.iter_mut().map(share).collect::<JoinSet<_>>().join_all().await;
        queue.wait_for(messages).await;
        queue.purge().await;
    };
    Some(profile.per_message(&bridge, run).await)
}

async fn to_msmq(program: &Program, profile: &Profile, directory: &Path, queue: &Queue<'_>) -> Cells {
    let receiver = ReferenceReceiver::start(OrderAckMode::AtOnce);
    back::configure(directory, queue, &receiver, "prefetch = 256", "");
    let (bridge, mut published) = (Bridge::start(program, directory), 0);
    let run = async |messages| {
        back::publish_numbered(queue, published, messages).await;
        published += messages;
        let began = Instant::now();
        while receiver.state().accepted.len() < published {
            assert!(began.elapsed() < TIMEOUT, "the receiver lacks messages");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let cells = profile.per_message(&bridge, run).await;
    // A killed bridge would leave its open deliveries to the next case.
    bridge.stop();
    cells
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

    async fn per_message(&self, bridge: &Bridge, mut run: impl AsyncFnMut(usize)) -> Cells {
        // The first messages make buffers grow.
        run(SHORT).await;
        control(bridge, &["instrumentation", "on"]);
        for messages in [SHORT, LONG] {
            run(messages).await;
            control(bridge, &["dump"]);
        }
        control(bridge, &["instrumentation", "off"]);
        let (short, long) = (self.read(1), self.read(2));
        let each = |short: u64, long: u64| (long as f64 - short as f64) / (LONG - SHORT) as f64;
        vec![("instructions", each(short.0, long.0)), ("allocations", each(short.1, long.1))]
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
