//! Measures RabbitMQ to MSMQ, compared with a minimal relay between two RabbitMQ queues.

use std::path::Path;
use std::time::{Duration, Instant};

use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};
use lapin::options::{BasicAckOptions, BasicConsumeOptions, BasicPublishOptions, BasicQosOptions};
use lapin::types::FieldTable;
use lapin::{BasicProperties, Confirmation};
use test_support::receiver::{DESTINATION, OrderAckMode, ReferenceReceiver};

use super::daemon::Bridge;
use super::flow::Flow;
use super::program::Program;
use super::publisher::publish;
use super::queues::{Queue, channel};
use super::stats::{Cells, Stats, Table, measure, own_cpu};
use super::{BODY, BURST, TIMEOUT, WINDOW_BYTES, text};
use crate::harness::vectors::key;

/// The defaults of the routes. The relay runs with each, and the faster run counts.
const PREFETCHES: [u16; 2] = [256, 2048];

/// The rows of `back-transactional`: when the order acknowledgments come, and the further keys of a shared route.
const TRANSACTIONAL_CASES: [(&str, OrderAckMode, Option<&str>); 4] = [
    ("at once", OrderAckMode::AtOnce, None),
    ("500 ms", OrderAckMode::Timer, None),
    ("shared", OrderAckMode::Timer, Some("")),
    ("prefetch 20000", OrderAckMode::Timer, Some("prefetch = 20000")),
];

pub(super) async fn recoverable(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    let bare = relay_row(queue, messages, table).await;
    for (name, to) in [("recoverable", ""), ("ack = []", "ack = []")] {
        let case = Case { from: "", to, order_acks: OrderAckMode::AtOnce, has_final_acks: false };
        for program in Program::all() {
            table.add(format!("{name}{}", program.suffix), bridge(&program, queue, messages, case, bare).await);
        }
    }
}

/// On one bridge and with a shared ledger.
pub(super) async fn transactional(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    let bare = relay_row(queue, messages, table).await;
    let chosen = text("MQBRIDGE_BENCH_CASES", "at once,500 ms,shared,prefetch 20000");
    for (name, order_acks, shared) in TRANSACTIONAL_CASES.into_iter().filter(|case| chosen.contains(case.0)) {
        // A fast route needs many messages, because the last acknowledgment comes late too.
        let is_long = order_acks == OrderAckMode::Timer && shared != Some("") && BODY.len() <= 1024;
        for program in Program::all() {
            let ledger = format!("acknowledge = 'confirmed'\nledger = '{}.{}'", queue.name, rand::random::<u32>());
            let from = &shared.map_or_default(|keys| format!("{ledger}\n{keys}"));
            let case = Case { from, to: "delivery = 'transactional'", order_acks, has_final_acks: true };
            let cells = bridge(&program, queue, if is_long { 5 * messages } else { messages }, case, bare).await;
            table.add(format!("{name}{}", program.suffix), cells);
        }
    }
}

async fn relay_row(queue: &Queue<'_>, messages: usize, table: &mut Table) -> Stats {
    let mut runs = Vec::new();
    for prefetch in PREFETCHES {
        fill(queue, messages).await;
        runs.push(relay(queue, messages, prefetch).await);
    }
    let bare = runs.into_iter().max_by(|one, other| one.rate.total_cmp(&other.rate)).unwrap();
    table.add("relay", [bare.beside(bare), vec![("peak MiB", f64::NAN)]].concat());
    bare
}

#[derive(Clone, Copy)]
struct Case<'a> {
    /// Additional keys for the route's `[from]` and `[to]` sections.
    from: &'a str,
    to: &'a str,
    order_acks: OrderAckMode,
    has_final_acks: bool,
}

async fn fill(queue: &Queue<'_>, messages: usize) {
    publish_numbered(queue, 0, messages).await;
    queue.wait_for(messages).await;
}

pub(super) async fn publish_numbered(queue: &Queue<'_>, first: usize, messages: usize) {
    let properties = |index| {
        BasicProperties::default()
            .with_message_id(format!("bench {}", first + index).into())
            .with_content_type("application/octet-stream".into())
            .with_delivery_mode(2)
    };
    publish(&queue.channel, &queue.name, messages, Flow::like_route(), properties).await;
}

/// Returns a route from `queue` to the reference receiver. `from` and `to` are added to its two sections.
pub(super) fn route(Queue { name, .. }: &Queue<'_>, from: &str, to: &str) -> String {
    let declare = if from.contains("ledger") { "declare = true" } else { "" };
    format!("{declare}\n[from]\nconnector = 'rabbit'\nqueue = '{name}'\n{from}\n[to]\nqueue = '{DESTINATION}'\n{to}\n")
}

/// `process` is added to the main file.
pub(super) fn configure(directory: &Path, uri: &str, receiver: &ReferenceReceiver, route: String, process: &str) {
    std::fs::write(directory.join("win01.pem"), key("qm-other-1024").public().to_pem().unwrap()).unwrap();
    std::fs::write(directory.join("directory.toml"), receiver.directory() + "key_files = ['win01.pem']\n").unwrap();
    Bridge::configure(directory, uri, &[("bench", route)], &format!("{process}[directory]\nkind = 'file'\n"));
}

async fn bridge(program: &Program, queue: &Queue<'_>, messages: usize, case: Case<'_>, relay: Stats) -> Cells {
    let (stats, memory) = run(program, queue, messages, case).await;
    [stats.beside(relay), vec![("peak MiB", memory)]].concat()
}

/// Measures a recoverable route with these keys in `[security]`.
pub(super) async fn secured(program: &Program, queue: &Queue<'_>, messages: usize, security: &str) -> Stats {
    let to = format!("[security]\n{security}");
    run(program, queue, messages, Case { from: "", to: &to, order_acks: OrderAckMode::AtOnce, has_final_acks: false })
        .await
        .0
}

/// Measures until the receiver has every message and has sent every final acknowledgment. Also returns the peak memory.
async fn run(program: &Program, queue: &Queue<'_>, messages: usize, case: Case<'_>) -> (Stats, f64) {
    fill(queue, messages).await;
    let receiver = ReferenceReceiver::start(case.order_acks);
    let directory = tempfile::tempdir().unwrap();
    configure(directory.path(), &queue.uri(), &receiver, route(queue, case.from, case.to), "");
    let bridge = Bridge::start(program, directory.path());
    let done = || {
        let state = receiver.state();
        if case.has_final_acks { state.final_acks_sent } else { state.accepted.len() }
    };
    let stats = measure(queue.broker, messages, || bridge.cpu(), async {
        let started = Instant::now();
        while done() < messages {
            assert!(started.elapsed() < TIMEOUT, "{} of {messages} are done", done());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    let memory = bridge.peak_resident();
    // A killed bridge would leave its open deliveries to the next row.
    bridge.stop();
    assert_eq!(queue.depth().await, 0);
    assert_eq!(receiver.state().accepted.len(), messages);
    (stats, memory)
}

/// A minimal lossless relay: consumes, publishes in bursts, and acknowledges each delivery once it is confirmed.
async fn relay(queue: &Queue<'_>, messages: usize, prefetch: u16) -> Stats {
    let other = queue.other().await;
    let (broker, from, to) = (queue.broker, queue.name.as_str(), other.name.as_str());
    let channel = channel(broker).await;
    // A route buffers no more than this, whatever its prefetch.
    let prefetch = usize::from(prefetch).min(WINDOW_BYTES / BODY.len().max(1)) as u16;
    channel.basic_qos(prefetch, BasicQosOptions::default()).await.unwrap();
    let mandatory = BasicPublishOptions { mandatory: true, ..Default::default() };
    let stats = measure(broker, messages, own_cpu, async {
        let options = BasicConsumeOptions::default();
        let consumer = channel.basic_consume(from.into(), "relay".into(), options, FieldTable::default()).await;
        let mut deliveries = consumer.unwrap().ready_chunks(BURST);
        let mut confirms = FuturesOrdered::new();
        let mut moved = 0;
        while moved < messages {
            tokio::select! {
                Some(burst) = deliveries.next() => {
                    let mut publishes: FuturesOrdered<_> = burst
                        .into_iter()
                        .map(|delivery| {
                            let delivery = delivery.unwrap();
                            let channel = &channel;
                            async move {
                                let properties = delivery.properties.clone();
                                let published = channel
                                    .basic_publish("".into(), to.into(), mandatory, &delivery.data, properties)
                                    .await;
                                (published.unwrap(), delivery)
                            }
                        })
                        .collect();
                    while let Some((confirm, delivery)) = publishes.next().await {
                        confirms.push_back(async move { (confirm.await.unwrap(), delivery) });
                    }
                }
                Some(first) = confirms.next(), if !confirms.is_empty() => {
                    let mut last = None;
                    let mut next = Some(first);
                    while let Some((confirmation, delivery)) = next {
                        assert!(matches!(confirmation, Confirmation::Ack(None)));
                        moved += 1;
                        last = Some(delivery);
                        next = confirms.next().now_or_never().flatten();
                    }
                    if let Some(delivery) = last {
                        delivery.ack(BasicAckOptions { multiple: true }).await.unwrap();
                    }
                }
            }
        }
    })
    .await;
    channel.close(200, "done".into()).await.unwrap();
    other.wait_for(messages).await;
    other.purge().await;
    stats
}
