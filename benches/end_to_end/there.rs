//! From MSMQ machines to a queue of RabbitMQ, beside a bare publisher and RabbitMQ's own shovel.

use std::io::Write;
use std::time::{Duration, Instant};

use super::flow::Flow;
use super::program::Program;
use super::publisher::{self, properties, publish};
use super::queues::Queue;
use super::stats::{Stats, Table, measure, own_cpu};
use super::trial::Trial;
use super::{BODY, SETTINGS, text};

/// Many senders at full speed. The publisher has as many unconfirmed messages and bytes as the route.
pub(super) async fn full_speed(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    let row = |stats: Stats, bare, memory| [stats.beside(bare), vec![("peak MiB", memory)]].concat();
    let bare = publisher::run(queue, messages, Flow::like_route(), properties(None)).await;
    table.add("publisher", row(bare, bare, f64::NAN));
    table.add("plain write and sync", row(write_and_sync(queue, messages).await, bare, f64::NAN));
    let names = text("MQBRIDGE_BENCH_CASES", "safe,confirmed,stored,encrypted");
    let trial = |name: &str| {
        let acknowledge = SETTINGS.into_iter().find(|setting| *setting == name).unwrap_or("safe");
        Trial { acknowledge, is_sealed: name == "encrypted", ..Trial::of(messages) }
    };
    let with_programs = |name| Program::all().into_iter().map(move |program| (name, program));
    let mut cases: Vec<_> = names.split(',').flat_map(with_programs).collect();
    // The case that follows the publisher is slower, so each round begins with another one.
    let first = table.rounds() % cases.len();
    cases.rotate_left(first);
    for (name, program) in cases {
        let (stats, memory) = trial(name).run_with(&program, queue).await;
        table.add(format!("{name}{}", program.suffix), row(stats, bare, memory));
    }
}

/// The limit of the disk: appends the bodies to a file, and syncs it after each burst.
async fn write_and_sync(queue: &Queue<'_>, messages: usize) -> Stats {
    let (mut file, burst) = (tempfile::tempfile().unwrap(), Flow::like_route().burst);
    let bodies = BODY.repeat(burst);
    let writing = async {
        for _ in 0..messages.div_ceil(burst) {
            file.write_all(&bodies).and_then(|()| file.sync_data()).unwrap();
        }
    };
    measure(queue.broker, messages, own_cpu, writing).await
}

/// RabbitMQ's own shovel, from queue to queue.
pub(super) async fn beside_shovel(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    let bridge = Trial::of(messages).run(queue).await;
    table.add("safe", bridge.beside(bridge));
    table.add("shovel", shovel(queue, messages).await.beside(bridge));
}

/// One sender with a small window.
pub(super) async fn windows(queue: &Queue<'_>, table: &mut Table) {
    for (name, flow, messages) in [
        ("window 8", Flow::window(8), 4000),
        ("window 8, 500/s in eights", Flow::window(8).at(500, 8), 600),
        ("window 8, 500/s singly", Flow::window(8).at(500, 1), 600),
        ("window 1", Flow::window(1), 1000),
        ("window 1, 500/s", Flow::window(1).at(500, 1), 600),
    ] {
        table.add(format!("{name}, publisher"), publisher::run(queue, messages, flow, properties(None)).await.cells());
        for acknowledge in SETTINGS {
            let stats = Trial { acknowledge, senders: 1, flow, ..Trial::of(messages) }.run(queue).await;
            table.add(format!("{name}, {acknowledge}"), stats.cells());
        }
    }
}

/// Many senders of the largest messages, each of which sends all of them without waiting.
pub(super) async fn memory(queue: &Queue<'_>, table: &mut Table) {
    for acknowledge in SETTINGS {
        for program in Program::all() {
            let trial = Trial { acknowledge, senders: 64, body: 4_000_000, ..Trial::of(256) };
            let (stats, memory) = trial.run_with(&program, queue).await;
            table.add(format!("{acknowledge}{}", program.suffix), [stats.cells(), vec![("peak MiB", memory)]].concat());
        }
    }
}

async fn shovel(to: &Queue<'_>, messages: usize) -> Stats {
    let from = to.other().await;
    publish(&from.channel, &from.name, messages, Flow::like_route(), |_| properties(None)).await;
    // The clock starts with the first messages: `rabbitmqctl` takes a while to start the shovel.
    let (first, all) = (to.reaches(1), to.reaches(messages));
    let timing = tokio::spawn(async move {
        let (early, began) = (first.await, Instant::now());
        (all.await - early) as f64 / began.elapsed().as_secs_f64()
    });
    let mut rate = 0.0;
    let stats = measure(to.broker, messages, || Duration::ZERO, async {
        from.start_shovel(to);
        rate = timing.await.unwrap();
    })
    .await;
    from.stop_shovel();
    from.purge().await;
    to.purge().await;
    Stats { rate, ..stats }
}
