//! Seeded test: whatever senders, brokers, machines and operators do, every balance adds up and no acknowledged message
//! disappears. `MQBRIDGE_FIRST_SEED` and `MQBRIDGE_SEEDS` select other seeds.

mod audit;
mod site;
mod steps;

use futures_util::{StreamExt, stream};
use rand::SeedableRng;
use rand::rngs::StdRng;

use self::site::{OUTWARD, Site};
use self::steps::{Published, Step};

const SEEDS: u64 = 12;
const STEPS: usize = 60;
/// The runs mostly wait for the timers of their sessions.
const CONCURRENT_RUNS: usize = 6;

async fn run(seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let mut site = Site::start(seed).await;
    for _ in 0..STEPS {
        let step = Step::choose(&mut random, &site);
        site = site.take(step).await;
    }
    // The broker can hide a loss while it holds deliveries.
    site.take(Step::BrokerUp(true)).await.take(Step::MachineOn(true)).await.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_acknowledged_message_is_delivered_queued_or_counted_as_discarded() {
    let seeds = stream::iter(test_support::seeds::range(SEEDS));
    seeds.for_each_concurrent(CONCURRENT_RUNS, |seed| Box::pin(run(seed))).await;
}

/// The bridge withdraws the unsent messages of a lost channel, so both remove the same rows.
#[tokio::test]
async fn a_purge_while_the_channel_is_lost_counts_each_message_once() {
    let [route, ..] = OUTWARD;
    let mut site = Site::start(0).await.take(Step::MachineOn(false)).await;
    for _ in 0..5 {
        site = site.take(Step::Publish(route, vec![Published::Good; 3])).await;
        site.perform(Step::BrokerUp(false)).await;
        site.perform(Step::Purge(site.outgoing(route))).await;
        site = site.take(Step::BrokerUp(true)).await;
    }
    site.take(Step::MachineOn(true)).await.stop().await;
}

/// The sender keeps trying to connect meanwhile, and must not make the ledger forget what it has withdrawn.
#[tokio::test]
async fn a_slow_purge_of_messages_that_are_withdrawn_meanwhile_counts_each_once() {
    let [route, ..] = OUTWARD;
    let site = Site::start(0).await.take(Step::MachineOn(false)).await;
    let mut site = site.take(Step::Publish(route, vec![Published::Good; 3])).await;
    let mut purge = site
        .running
        .bridge
        .view()
        .internal()
        .begin_purge(&site.outgoing(route), mqbridge::internals::bridge::Selector::default())
        .unwrap();
    site.model.purged.extend(site.numbers_in(&site.outgoing(route)));
    let mut step = Box::pin(purge.step());
    if futures_util::poll!(&mut step).is_pending() {
        site.perform(Step::BrokerUp(false)).await;
        tokio::time::sleep(std::time::Duration::from_secs(3)).await;
        step.await.unwrap();
    }
    site.take(Step::BrokerUp(true)).await.take(Step::MachineOn(true)).await.stop().await;
}
