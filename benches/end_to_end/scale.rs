//! Measures how the bridge scales with the number of sessions, routes and busy queues.

use std::path::Path;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use super::SOURCES;
use super::daemon::{Bridge, route};
use super::program::Program;
use super::queues::Queue;
use super::senders::{Sender, connect, send};
use super::stats::{Cells, Table, measure};
use super::trial::Trial;

/// Sessions that are open and send nothing.
pub(super) async fn sessions(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    let files = rlimit::increase_nofile_limit(u64::MAX).unwrap();
    assert!(files >= 16_000, "this needs 16,000 open files, and `ulimit -Hn` allows {files}");
    for count in [0, 1000, 10_000] {
        let directory = tempfile::tempdir().unwrap();
        let route = route("bench", &queue.name, "safe");
        let bridge = Bridge::with_route(directory.path(), &queue.uri(), &route, "max_sessions = 12000\n");
        bridge.wait_until_forwarding().await;
        let (before, mut idle) = (bridge.cpu(), Vec::new());
        for _ in 0..count {
            idle.push(connect(bridge.address, 64).await);
        }
        let mut cells = vec![("open CPU ms", millis(bridge.cpu().saturating_sub(before)))];
        cells.extend(idle_and_busy(&bridge, queue, messages).await);
        table.add(format!("{count} sessions"), cells);
    }
}

/// Routes, each with its queue in the store. One of them gets messages.
pub(super) async fn routes(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    for count in [50, 500, 5000] {
        for program in Program::all() {
            let directory = tempfile::tempdir().unwrap();
            let bridge = with_routes(&program, directory.path(), queue, count).await;
            let mut cells =
                vec![("start ms", millis(bridge.started.elapsed())), ("start CPU ms", millis(bridge.cpu()))];
            cells.extend(idle_and_busy(&bridge, queue, messages).await);
            let began = Instant::now();
            Bridge::reload(directory.path());
            cells.push(("reload ms", millis(began.elapsed())));
            table.add(format!("{count} routes{}", program.suffix), cells);
        }
    }
}

/// Each sender sends to all queues in rotation.
pub(super) async fn queues(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    for count in [10, 100, 1000] {
        let directory = tempfile::tempdir().unwrap();
        let bridge = with_routes(&Program::under_test(), directory.path(), queue, count).await;
        let each = messages / SOURCES;
        let share = |number| {
            let mut sender = Sender::clear(number);
            (0..each).flat_map(|index| sender.to(&name(index % count)).packets(1)).collect::<Vec<_>>()
        };
        let (shares, mut sending) = ((0..SOURCES).map(share).collect::<Vec<_>>(), JoinSet::new());
        let stats = measure(queue.broker, each * SOURCES, || bridge.cpu(), async {
            for share in shares {
                sending.spawn(send(bridge.address, share));
            }
            queue.wait_for(each * SOURCES).await;
        })
        .await;
        table.add(format!("{count} queues"), stats.cells());
        sending.shutdown().await;
        queue.purge().await;
    }
}

pub(super) fn name(index: usize) -> String {
    // The busy route comes last in the order of names.
    if index == 0 { "bench".to_owned() } else { format!("a-{index}") }
}

async fn with_routes(program: &Program, directory: &Path, queue: &Queue<'_>, count: usize) -> Bridge {
    let names: Vec<_> = (0..count).map(name).collect();
    let routes: Vec<_> = names.iter().map(|name| (name.as_str(), route(name, &queue.name, "safe"))).collect();
    Bridge::configure(directory, &queue.uri(), &routes, "");
    let bridge = Bridge::start(program, directory);
    bridge.wait_until_forwarding().await;
    bridge
}

async fn idle_and_busy(bridge: &Bridge, queue: &Queue<'_>, messages: usize) -> Cells {
    let before = bridge.cpu();
    tokio::time::sleep(Duration::from_secs(1)).await;
    let mut cells =
        vec![("idle CPU ms/s", millis(bridge.cpu().saturating_sub(before))), ("idle MiB", bridge.resident())];
    cells.extend(Trial::of(messages).on(bridge, queue).await.cells());
    cells.push(("busy MiB", bridge.resident()));
    cells
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}
