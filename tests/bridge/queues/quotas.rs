//! A full queue says so, and does not stop the others.

use bytes::Bytes;
use connector_api::memory::PublishResponse;
use mqbridge::internals::bridge::Readiness;
use mqbridge::internals::store::{Store, StoreOptions};
use msmq::wire::{Guid, MessageClass, UserMessage};
use test_support::machine::FakeQueueManager;

use super::{eventually, until};
use crate::harness::bridge::{OPTIONS, send_packets};
use crate::harness::orders_route::{FAILED, ORDERS, arrived, asking, classes, message, orders, route, send, to, treat};
use crate::harness::setup::{self, RunningBridge, Setup, incoming};

const REFUSED: &str = "system$;refused";

fn of_size(mut message: UserMessage, bytes: usize) -> UserMessage {
    message.properties.set_body(Bytes::from(vec![b'x'; bytes]), 0);
    message
}

/// Returns whether the bridge acknowledges the message.
async fn offer(running: &RunningBridge, message: UserMessage) -> bool {
    send_packets(Guid::from_random([9; 16]), running.address, [(message.to_packet().unwrap(), true)]).await.is_ok()
}

async fn why_not_ready(running: &RunningBridge, part: &str) -> String {
    eventually(part, || match running.bridge.view().readiness() {
        Readiness::NotReady(reasons) => reasons.into_iter().find(|reason| reason.contains(part)),
        Readiness::Ready => None,
    })
    .await
}

async fn start_with_store_quota(setup: &Setup, quota: u64) -> RunningBridge {
    setup.append(&format!("[store]\nquota = '{} MiB'\n", quota >> 20));
    setup.start_on(Store::open(&setup.path().join("store.redb"), StoreOptions { quota, ..OPTIONS }).unwrap()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_route_that_set_aside_messages_fill_is_not_ready_until_they_are_replayed() {
    let setup = Setup::new("", &[orders("quota = '1 MiB'", "")]);
    treat(&setup, PublishResponse::Refuse);
    let running = setup.start().await;
    send(&running, (1..=3).map(|ordinal| of_size(message(ordinal), 300_000))).await;
    running.wait_for_depth(FAILED, 3).await;
    treat(&setup, PublishResponse::Accept);
    assert!(!offer(&running, of_size(message(4), 300_000)).await);
    let reason = why_not_ready(&running, "failed messages fill from.quota").await;
    assert!(reason.contains("mqbridge queue replay orders"), "{reason}");

    assert_eq!(running.replay(FAILED).await.messages, 3);
    running.wait_for_balance("orders", [3, 3, 0, 0, 0]).await;
    until("the route is ready", || running.bridge.view().readiness() == Readiness::Ready).await;
    assert!(offer(&running, of_size(message(4), 300_000)).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_can_never_fit_is_refused_and_later_ones_flow() {
    for (quota, store_quota) in [("quota = '1 MiB'", 1 << 30), ("", 1 << 20)] {
        let mut machine = FakeQueueManager::new("win-a");
        machine.switch_on().await;
        let setup = Setup::new("", &[orders(quota, ""), route("other", "", "")]);
        setup.know(&[&machine]);
        let running = start_with_store_quota(&setup, store_quota).await;
        let large = of_size(asking(&machine, 1), 2_000_000);
        send(&running, [large].into_iter().chain((2..=201).map(|ordinal| to("other", ordinal)))).await;
        running.wait_for_balance("other", [200, 200, 0, 0, 0]).await;
        if store_quota > 2_000_000 {
            assert_eq!(running.ordinals(REFUSED), [1]);
            machine.wait_for(1).await;
            assert_eq!(classes(&machine), [MessageClass::NACK_Q_EXCEED_QUOTA]);
        } else {
            running.wait_for_balance("orders", [1, 0, 0, 0, 1]).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delivery_that_can_never_fit_is_refused_and_later_ones_flow() {
    let mut machine = FakeQueueManager::new("win-a");
    machine.switch_on().await;
    let setup = Setup::new("", &[("back", setup::route(&machine.queue("q"), "", "quota = '1 MiB'"))]);
    setup.know(&[&machine]);
    setup.system.put("out", incoming(&"x".repeat(2_000_000)));
    setup.system.put("out", incoming("next"));
    let running = setup.start().await;
    assert_eq!(machine.wait_for(1).await[0].properties.body, "next");
    running.wait_for_balance("back", [2, 1, 0, 1, 0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_that_exceeds_the_quota_by_itself_does_not_block_its_route() {
    let route = orders("", "[on_failure]\nrefused = 'dead-letter'");
    let setup = Setup::new("[store]\ndead_letter_quota = '1 MiB'", &[route]);
    treat(&setup, PublishResponse::Refuse);
    let running = setup.start().await;
    send(&running, [of_size(message(1), 2_000_000)]).await;
    running.wait_for_balance("orders", [1, 0, 0, 1, 0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_that_a_full_queue_refuses_are_kept() {
    let setup = Setup::new("", &[orders("quota = '1 MiB'\non_quota = 'refuse'", "")]);
    setup.system.disconnect("away");
    let running = setup.start().await;
    send(&running, (1..=3).map(|ordinal| of_size(message(ordinal), 400_000))).await;
    running.wait_for_balance("orders", [3, 0, 2, 1, 0]).await;
    setup.system.reconnect();
    running.wait_for_depth(ORDERS, 0).await;
    assert_eq!(running.replay(REFUSED).await.messages, 1);
    running.wait_for_balance("orders", [3, 3, 0, 0, 0]).await;
    assert_eq!(arrived(&setup), [1, 2, 3]);
}

/// The queue's own quota is larger than that of the store in each case.
#[tokio::test(flavor = "multi_thread")]
async fn one_full_queue_does_not_take_the_store_from_a_healthy_route() {
    for (treatment, from, rest) in [
        (PublishResponse::Nack, "", ""),
        (PublishResponse::Refuse, "", ""),
        (PublishResponse::Refuse, "", "[on_failure]\nrefused = 'dead-letter'"),
    ] {
        let setup = Setup::new("", &[orders(from, rest), route("other", "acknowledge = 'stored'", "")]);
        treat(&setup, treatment.clone());
        let running = start_with_store_quota(&setup, 4 << 20).await;
        let mut ordinal = 1;
        while offer(&running, of_size(message(ordinal), 100_000)).await {
            ordinal += 1;
            assert!(ordinal < 50, "the store has no limit");
        }
        why_not_ready(&running, "route orders: the store has reached [store] quota").await;
        assert!(offer(&running, of_size(to("other", 100), 200_000)).await, "{treatment:?} {rest}");
        running.wait_for_balance("other", [1, 1, 0, 0, 0]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_journal_does_not_take_the_store_from_its_route() {
    let setup = Setup::new("", &[orders("journal = true", "")]);
    let running = start_with_store_quota(&setup, 4 << 20).await;
    for ordinal in 1..=50 {
        assert!(offer(&running, of_size(message(ordinal), 100_000)).await, "{ordinal}");
        running.wait_for_depth(ORDERS, 0).await;
    }
    assert_eq!(running.depth(r"private$\orders;journal"), 37);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_outgoing_queue_does_not_take_the_store_from_a_healthy_route() {
    let machine = FakeQueueManager::new("win-a");
    let routes = [("back", setup::route(&machine.queue("q"), "", "")), orders("acknowledge = 'stored'", "")];
    let setup = Setup::new("", &routes);
    setup.know(&[&machine]);
    for _ in 0..50 {
        setup.system.put("out", incoming(&"x".repeat(100_000)));
    }
    let running = start_with_store_quota(&setup, 4 << 20).await;
    why_not_ready(&running, "route back: the store is full").await;
    assert!(offer(&running, of_size(message(1), 200_000)).await);
    running.wait_for_balance("orders", [1, 1, 0, 0, 0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_confirmed_route_sets_aside_no_more_than_its_quota() {
    let route = orders("acknowledge = 'confirmed'\nquota = '1 MiB'", "[on_failure]\nrefused = 'exchange:refused'");
    let setup = Setup::new("", &[route]);
    treat(&setup, PublishResponse::Refuse);
    let exchange = connector_api::Address { exchange: "refused".to_owned(), routing_key: "orders".to_owned() };
    setup.system.treat(exchange, PublishResponse::Refuse);
    let running = setup.start().await;
    for ordinal in 1..=3 {
        assert!(offer(&running, of_size(message(ordinal), 400_000)).await);
    }
    why_not_ready(&running, "the queue is full").await;
    assert_eq!((running.ordinals(FAILED), running.ordinals(ORDERS)), (vec![1, 2], vec![3]));
}
