//! From MSMQ machines to a queue of RabbitMQ, beside a bare publisher and RabbitMQ's own shovel.

use std::time::{Duration, Instant};

use super::figures::{Figures, Table, measure};
use super::flow::Flow;
use super::program::Program;
use super::publisher::{self, properties, publish};
use super::queues::Queue;
use super::trial::Trial;
use super::{BODY, SETTINGS, WINDOW};

/// Many senders at full speed. The publisher has as many unconfirmed messages as they have together.
pub(super) async fn full_speed(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    let bare = publisher::run(queue, messages, Flow::window(WINDOW), properties(None)).await;
    table.add("publisher", bare.beside(bare));
    let with_programs = |acknowledge| Program::all().into_iter().map(move |program| (acknowledge, program));
    let mut cases: Vec<_> = SETTINGS.into_iter().flat_map(with_programs).collect();
    // The case that follows the publisher is slower, so each round begins with another one.
    let first = table.rounds() % cases.len();
    cases.rotate_left(first);
    for (acknowledge, program) in cases {
        if let Some(figures) = (Trial { acknowledge, ..Trial::of(messages) }).run_with(&program, queue).await {
            table.add(format!("{acknowledge}{}", program.suffix), figures.beside(bare));
        }
    }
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
            let figures = Trial { acknowledge, senders: 1, flow, ..Trial::of(messages) }.run(queue).await;
            table.add(format!("{name}, {acknowledge}"), figures.cells());
        }
    }
}

/// AES-256 with known keys, beside the same messages in clear. Each goes first once, because the order affects the broker.
pub(super) async fn sealed(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    let run = async |is_sealed| Trial { is_sealed, ..Trial::of(messages) }.run(queue).await;
    let (clear, sealed) = (run(false).await, run(true).await);
    let (sealed_first, clear_second) = (run(true).await, run(false).await);
    for (clear, sealed) in [(clear, sealed), (clear_second, sealed_first)] {
        table.add("clear", clear.beside(clear));
        table.add("AES-256", sealed.beside(clear));
    }
}

pub(super) async fn sizes(queue: &Queue<'_>, table: &mut Table) {
    for (body, messages) in [(100, 16_000), (BODY, 16_000), (16 << 10, 4000), (256 << 10, 320)] {
        let safe = Trial { body, ..Trial::of(messages) };
        for (name, trial) in [
            ("recoverable", safe),
            ("express", Trial { is_recoverable: false, ..safe }),
            ("AES-256", Trial { is_sealed: true, ..safe }),
            ("stored", Trial { acknowledge: "stored", ..safe }),
        ] {
            table.add(format!("{body} bytes, {name}"), trial.run(queue).await.cells());
        }
    }
}

async fn shovel(to: &Queue<'_>, messages: usize) -> Figures {
    let from = to.other().await;
    publish(&from.channel, &from.name, messages, Flow::window(WINDOW), |_| properties(None)).await;
    // The clock starts with the first messages: `rabbitmqctl` takes a while to start the shovel.
    let (first, all) = (to.reaches(1), to.reaches(messages));
    let timing = tokio::spawn(async move {
        let (early, began) = (first.await, Instant::now());
        (all.await - early) as f64 / began.elapsed().as_secs_f64()
    });
    let mut rate = 0.0;
    let figures = measure(to.broker, messages, || Duration::ZERO, async {
        from.start_shovel(to);
        rate = timing.await.unwrap();
    })
    .await;
    from.stop_shovel();
    from.purge().await;
    to.purge().await;
    Figures { rate, ..figures }
}
