//! The bridge beside a bare publisher, RabbitMQ's shovel and a bare relay, in one run and on one broker.
//!
//! `cargo xtask bench end_to_end`. `docs/development/benchmarks.md` explains the sections and the variables that choose them.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stdout,
    clippy::disallowed_methods,
    clippy::cast_precision_loss,
    missing_docs,
    reason = "a measurement stops at the first thing that goes wrong, and prints"
)]

mod back;
mod backlog;
mod backup;
mod costs;
mod daemon;
mod failed;
mod flood;
mod flow;
#[path = "../../tests/harness/mod.rs"]
mod harness;
mod instructions;
mod latency;
mod link;
mod lockstep;
mod machines;
mod program;
mod protocols;
mod publisher;
mod pull;
mod queues;
mod refusals;
mod scale;
mod senders;
mod signed;
mod slow;
mod stats;
mod there;
mod transactional;
mod trial;
mod workload;

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use bytes::Bytes;
use testkit::PrivateBroker;

use self::queues::Queue;
use self::stats::Table;

static BODY: LazyLock<Bytes> = LazyLock::new(|| vec![b'x'; number("MQBRIDGE_BENCH_BODY", 1024)].into());
/// Fewer messages are sent by default if they would have more bytes than this.
const VOLUME: usize = 512 << 20;
/// Sending machines. With MSMQ's window of 64 messages each, they fill [`WINDOW`].
const SOURCES: usize = 8;
/// Unconfirmed messages of a route, and of the publisher.
const WINDOW: usize = 512;
/// Unconfirmed bytes of a route, and of the publisher.
const WINDOW_BYTES: usize = 32 << 20;
const BURST: usize = 64;
/// The values of `from.acknowledge`.
const SETTINGS: [&str; 3] = ["safe", "confirmed", "stored"];
/// The timeout of every wait.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The sections, each with its default queue types.
const SECTIONS: [(&str, &str); 28] = [
    ("there", "quorum,classic"),
    ("instructions", "quorum"),
    ("costs", "quorum"),
    ("shovel", "quorum,classic"),
    ("windows", "quorum"),
    ("transactional", "quorum,classic"),
    ("final-acks", "quorum,classic"),
    ("machines", "quorum"),
    ("amqp10", "quorum,classic"),
    ("latency", "quorum"),
    ("back", "quorum,classic"),
    ("back-transactional", "quorum,classic"),
    ("signed", "quorum"),
    ("back-signed", "quorum"),
    ("pull", "quorum"),
    ("pull-idle", "quorum"),
    ("pull-backlog", "quorum"),
    ("flood", "quorum"),
    ("refusals", "quorum"),
    ("slow", "quorum"),
    ("backlog", "quorum"),
    ("failed", "quorum"),
    ("store", "quorum"),
    ("backup", "quorum"),
    ("sessions", "quorum"),
    ("memory", "quorum"),
    ("queues", "quorum"),
    ("routes", "quorum"),
];

fn main() {
    let messages = number("MQBRIDGE_BENCH_MESSAGES", 40_000.min(VOLUME / BODY.len().max(1)));
    let (rounds, has_tls) = (number("MQBRIDGE_BENCH_ROUNDS", 1), number("MQBRIDGE_BENCH_TLS", 0) == 1);
    let all = SECTIONS.map(|(name, _)| name).join(",");
    let find = |name: &str| {
        let found = SECTIONS.into_iter().find(|section| section.0 == name.trim());
        found.unwrap_or_else(|| panic!("there is no section {name:?}; choose from {all}"))
    };
    let sections: Vec<_> = text("MQBRIDGE_BENCH_ONLY", &all).split(',').map(find).collect();
    let (body, tls) = (BODY.len(), if has_tls { " over TLS" } else { "" });
    println!("{messages} messages of {body} bytes{tls}; medians of {rounds} rounds; load before: {}", stats::load());
    let mut options = testkit::BrokerOptions { plugins: vec!["rabbitmq_shovel"], ..Default::default() };
    if sections.iter().any(|(section, _)| *section == "transactional") {
        options.plugins.push("rabbitmq_management");
    }
    if has_tls {
        options.tls = testkit::Tls::Plain;
    }
    let broker = PrivateBroker::new(options).unwrap();
    broker.start().unwrap();
    if has_tls {
        link::use_tls(&broker);
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    for (section, kinds) in sections {
        for kind in text("MQBRIDGE_BENCH_QUEUE", kinds).split(',') {
            let (began, mut table) = (Instant::now(), Table::default());
            runtime.block_on(async {
                let queue = Queue::declare(&broker, format!("{section}-{kind}"), kind).await;
                // A new queue is slow at first.
                let flow = flow::Flow::like_route();
                publisher::run(&queue, 4 * flow.window, flow, publisher::properties(None)).await;
                for _ in 0..rounds {
                    Box::pin(round(section, &queue, messages, &mut table)).await;
                }
            });
            table.print(&format!("{section}, {kind} queue ({} s)", began.elapsed().as_secs()));
        }
    }
}

async fn round(section: &str, queue: &Queue<'_>, messages: usize, table: &mut Table) {
    match section {
        "there" => there::full_speed(queue, messages, table).await,
        "instructions" => instructions::count(queue, table).await,
        "costs" => costs::check(queue, table).await,
        "machines" => machines::in_turn(queue, table).await,
        "final-acks" => transactional::final_acks(queue, messages, table).await,
        "shovel" => there::beside_shovel(queue, messages, table).await,
        "windows" => there::windows(queue, table).await,
        "transactional" => transactional::compare(queue, messages, table).await,
        "amqp10" => protocols::amqp10(queue, messages, table).await,
        "latency" => latency::compare(queue, table).await,
        "back" => back::recoverable(queue, messages, table).await,
        "back-transactional" => back::transactional(queue, messages, table).await,
        "signed" => signed::to_rabbitmq(queue, messages, table).await,
        "back-signed" => signed::to_msmq(queue, messages / 4, table).await,
        "pull" => pull::rate(queue, table).await,
        "pull-idle" => pull::idle(queue, table).await,
        "pull-backlog" => pull::backlog(queue, messages, table).await,
        "flood" => flood::compare(queue, messages, table).await,
        "refusals" => refusals::compare(queue, messages, table).await,
        "slow" => slow::compare(queue, messages, table).await,
        "backlog" => backlog::compare(queue, table).await,
        "failed" => failed::commands(table).await,
        "store" => backup::commands(table).await,
        "backup" => backup::under_load(queue, messages, table).await,
        "sessions" => scale::sessions(queue, messages / 2, table).await,
        "memory" => there::memory(queue, table).await,
        "queues" => scale::queues(queue, messages / 2, table).await,
        "routes" => scale::routes(queue, messages / 2, table).await,
        _ => panic!("the section {section} has no measurement"),
    }
}

fn text(variable: &str, default: &str) -> String {
    std::env::var(variable).unwrap_or_else(|_| default.to_owned())
}

fn number(variable: &str, default: usize) -> usize {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap_or_else(|why| panic!("{variable}: {why}")))
}
