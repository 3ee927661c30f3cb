//! A swarm test (Groce and others, 2012) of the real program against RabbitMQ. Each seed switches on a random subset of
//! settings, workloads, faults and operators' actions; see `draw.rs`. The test judges:
//!
//! * **Safety:** every message is delivered, kept, or discarded for a stated reason, with the duplicates and order
//!   that `mqbridge check` promises. An event excuses only the messages that it has met; see `promise.rs`.
//! * **Progress:** once the faults have ended, the routes move again within 20 seconds, or 30 with express messages to MSMQ.
//! * **Truth:** a route that is stuck has a problem that names the right party, and a healthy one has none.
//!
//! Minutes pass in seconds, because `preload.c` lets the bridges' clocks skip while nobody has any work. A seed fixes the
//! case, but not how the threads interleave. `cargo xtask chaos` selects seeds through the variables in `chaos.rs`.

mod audit;
mod backlogs;
pub(crate) mod bad_network;
mod case;
mod config;
mod draw;
mod faults;
mod host;
mod message;
mod planted;
mod preload;
mod promise;
mod rabbit;
mod relay;
mod returns;
mod route;
mod run;
mod scenario;
mod scheduler;
mod sender;
mod shared_prefetch;
pub(crate) mod sharing;
pub(crate) mod stalls;
mod takeovers;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use testkit::{BrokerOptions, PrivateBroker, PrivateCluster, Release};

use self::case::{ACKNOWLEDGE, Case, Direction, Scope};
use self::rabbit::{Brokers, SHORT_CONSUMER_TIMEOUT};
use self::world::World;
use crate::chaos::{includes, number};

/// A broken promise. The number is the index of the route.
#[derive(Debug)]
enum Violation {
    Loss(usize, String),
    Duplicates(usize, String),
    Order(usize, String),
    Progress(usize, String),
    Truth(String),
}

impl std::fmt::Display for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Loss(route, text) => write!(f, "safety of route {route}: {text}"),
            Self::Duplicates(route, text) => write!(f, "safety of route {route}: repeated: {text}"),
            Self::Order(route, text) => write!(f, "safety of route {route}: overtaken: {text}"),
            Self::Progress(route, text) => write!(f, "progress of route {route}: {text}"),
            Self::Truth(text) => write!(f, "truth: {text}"),
        }
    }
}

#[test]
fn every_promise_holds_for_random_cases() {
    let has_cluster = std::env::var_os("MQBRIDGE_CHAOS_CLUSTER").is_some();
    if std::env::var_os("MQBRIDGE_CHAOS_LIST").is_some() {
        for seed in seeds() {
            eprintln!("{:?}", Case::draw(seed, scope(has_cluster)));
        }
        return;
    }
    let seeds = Mutex::new(seeds().into_iter());
    let failed = Mutex::new(Vec::new());
    let work = || {
        let (mut broker, mut cluster) = (None, None);
        while let Some(seed) = { seeds.lock().unwrap().next() } {
            let brokers = if has_cluster {
                Brokers::Cluster(cluster.get_or_insert_with(start_cluster))
            } else {
                Brokers::Private(broker.get_or_insert_with(|| start_broker(with_api(Release::of_this_run()))))
            };
            match catch_unwind(AssertUnwindSafe(|| passes(seed, brokers))) {
                Ok(true) => continue,
                Ok(false) => {}
                // The broker may still have a fault.
                Err(_) => (broker, cluster) = (None, None),
            }
            failed.lock().unwrap().push(seed);
        }
    };
    // Each worker has its own brokers, and waits more than it computes.
    let workers = number("MQBRIDGE_CHAOS_WORKERS", 2);
    std::thread::scope(|scope| (0..workers).for_each(|_| _ = scope.spawn(work)));
    let failed = failed.into_inner().unwrap();
    assert!(failed.is_empty(), "these seeds have failed: {failed:?}");
}

fn with_api(release: Release) -> BrokerOptions {
    BrokerOptions { plugins: vec!["rabbitmq_management"], release: Some(release), ..BrokerOptions::default() }
}

fn start_broker(options: BrokerOptions) -> PrivateBroker {
    let broker = PrivateBroker::new(options).unwrap();
    broker.start().unwrap();
    Brokers::Private(&broker).prepare();
    broker
}

fn start_cluster() -> PrivateCluster {
    let cluster = PrivateCluster::running_with(&with_api(Release::Newest)).unwrap();
    Brokers::Cluster(&cluster).prepare();
    cluster
}

/// Each version of RabbitMQ gets other seeds, unless the caller has chosen them.
fn seeds() -> Vec<u64> {
    const RUNS: u32 = 8;
    if let Ok(list) = std::env::var("MQBRIDGE_CHAOS_SEEDS") {
        return list.split(',').map(|seed| seed.parse().expect("a seed is a number")).collect();
    }
    let usual_first = if Release::of_this_run() == Release::Newest { RUNS } else { 0 };
    let first = u64::from(number("MQBRIDGE_CHAOS_SEED", usual_first));
    (first..first + u64::from(number("MQBRIDGE_CHAOS_RUNS", RUNS))).collect()
}

fn scope(is_cluster: bool) -> Scope {
    let direction = match (includes("to-amqp"), includes("to-msmq")) {
        (true, true) => None,
        (true, false) => Some(Direction::ToAmqp),
        (false, _) => Some(Direction::ToMsmq),
    };
    let chosen = std::env::var("MQBRIDGE_CHAOS_ACKNOWLEDGE");
    Scope {
        has_amqp10: is_cluster || Release::of_this_run() == Release::Newest,
        is_cluster,
        direction,
        acknowledge: ACKNOWLEDGE.into_iter().find(|setting| chosen.as_deref() == Ok(setting)),
        messages: number("MQBRIDGE_CHAOS_BACKLOG", 2500),
    }
}

/// Runs a seed, and prints its outcome.
fn passes(seed: u64, brokers: Brokers<'_>) -> bool {
    let (case, began) = (Case::draw(seed, scope(brokers.is_cluster())), Instant::now());
    let outcome = run(&case, brokers, |world| world.run(&case));
    let seconds = began.elapsed().as_secs();
    match &outcome {
        Ok(()) => eprintln!("seed {seed}: passed in {seconds} s"),
        Err(report) => eprintln!("seed {seed}: FAILED in {seconds} s: {report}\nend of seed {seed}"),
    }
    outcome.is_ok()
}

/// Runs `steps` in the world of a case, and audits the messages. The error is a report.
fn run(
    case: &Case,
    brokers: Brokers<'_>,
    steps: impl FnOnce(&mut World<'_>) -> Result<(), Violation>,
) -> Result<(), String> {
    if case.has_short_consumer_timeout {
        brokers.set_consumer_timeout(SHORT_CONSUMER_TIMEOUT);
    }
    let mut world = World::new(case, brokers, scope(brokers.is_cluster()));
    let verdict = catch_unwind(AssertUnwindSafe(|| {
        steps(&mut world).map_or_else(|violation| vec![violation], |()| world.audit())
    }));
    let outcome = match verdict {
        Ok(violations) if violations.is_empty() => Ok(()),
        Ok(violations) => {
            let lines: Vec<_> = violations.iter().map(Violation::to_string).collect();
            Err(format!("{}\n{case:?}\n{}", lines.join("\n"), world.describe()))
        }
        Err(panic) => {
            eprintln!("seed {}: FAILED with a panic\n{case:?}\n{}\nend of seed {0}", case.seed, world.describe());
            std::panic::resume_unwind(panic)
        }
    };
    world.hosts.clear();
    world.client.delete_queues();
    if case.has_short_consumer_timeout {
        brokers.set_consumer_timeout(Duration::from_mins(30));
    }
    outcome
}
