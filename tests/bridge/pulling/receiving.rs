//! When messages are taken, and when Windows deletes them.

use std::time::Duration;

use connector_api::memory::PublishResponse;
use mqbridge::internals::store::{Store, StoreOptions};
use test_support::remote_read::{Ack, Request};
use test_support::thread_log;
use test_support::wait::{pass, until};

use super::fixture::{LOCAL_QUEUE, drained, failure, machine, pulling, push, ready, setup, setup_with, windows};
use crate::harness::bridge::OPTIONS;
use crate::harness::orders_route::{ORDERS, arrived, marked, message, route, send, to, treat};

const NEVER: Duration = Duration::from_hours(1);

#[tokio::test]
async fn the_backlog_and_later_messages_arrive_in_order() {
    for acknowledge in ["stored", "safe", "confirmed"] {
        let windows = windows();
        push(&windows, 1..=100);
        let setup = setup(&windows, acknowledge, "prefetch = 8");
        let running = setup.start().await;
        drained(&windows, &setup, &running).await;
        push(&windows, 101..=110);
        assert_eq!(drained(&windows, &setup, &running).await, (1..=110).collect::<Vec<_>>(), "{acknowledge}");
        assert!(marked(&setup)[..8].iter().all(|mark| *mark), "an earlier reader may have published these");
        assert!(marked(&setup)[8..].iter().all(|mark| !mark), "{acknowledge}");
        let route = &running.report().routes[0];
        assert_eq!((route.received_messages, route.confirmed_messages, route.duplicates), (110, 110, 0));
    }
}

#[tokio::test]
async fn a_message_that_is_put_back_on_purpose_is_delivered_again() {
    let windows = windows();
    push(&windows, 1..=1);
    push(&windows, 1..=1);
    let setup = setup(&windows, "safe", "");
    assert_eq!(drained(&windows, &setup, &setup.start().await).await, [1, 1]);
}

#[tokio::test]
async fn unconfirmed_messages_are_locked_and_go_back_before_their_locks_expire() {
    thread_log::install();
    let windows = windows();
    push(&windows, 1..=10);
    let setup = setup(&windows, "confirmed", "prefetch = 4");
    setup.system.confirm_after(NEVER);
    let running = setup.start().await;
    until("four publishes", || arrived(&setup).len() == 4).await;
    assert_eq!(windows.locked(ORDERS).len(), 4);
    pass(Duration::from_secs(45)).await;
    until("a closed queue", || windows.open_handles(ORDERS) == 0).await;
    assert_eq!((windows.remaining_count(ORDERS), windows.locked(ORDERS).len()), (10, 0));
    assert!(thread_log::take_lines("pull_given_back")[0].contains("count=4"));

    setup.system.confirm_after(Duration::ZERO);
    pass(NEVER).await;
    assert_eq!(drained(&windows, &setup, &running).await, (1..=10).collect::<Vec<_>>());
    assert_eq!(running.report().routes[0].duplicates, 4);
}

#[tokio::test]
async fn the_backlog_stays_on_windows_while_the_broker_is_down_or_blocks() {
    for is_blocked in [false, true] {
        let windows = windows();
        push(&windows, 1..=5);
        let setup = setup(&windows, "stored", "");
        if is_blocked {
            setup.system.block("low on disk");
        } else {
            setup.system.disconnect("down");
        }
        let running = setup.start().await;
        pass(Duration::from_mins(1)).await;
        assert_eq!((windows.connections(), windows.remaining_count(ORDERS)), (0, 5));
        if is_blocked {
            setup.system.unblock();
        } else {
            setup.system.reconnect();
        }
        assert_eq!(drained(&windows, &setup, &running).await, [1, 2, 3, 4, 5]);
    }
}

#[tokio::test]
async fn a_route_stops_at_its_quota_but_takes_a_message_that_exceeds_it_alone() {
    let windows = windows();
    for ordinal in 1..=3 {
        let mut large = message(ordinal);
        large.properties.set_body(vec![7; 3 << 19].into(), 0);
        windows.push(ORDERS, large.to_packet().unwrap());
    }
    let setup = setup(&windows, "stored", "quota = \"1MiB\"\nprefetch = 1");
    setup.system.confirm_after(NEVER);
    let running = setup.start().await;
    until("one deletion", || windows.remaining_count(ORDERS) == 2).await;
    pass(Duration::from_secs(10)).await;
    assert_eq!((windows.remaining_count(ORDERS), windows.locked(ORDERS).len()), (2, 0));
    setup.system.confirm_after(Duration::ZERO);
    pass(NEVER).await;
    assert_eq!(drained(&windows, &setup, &running).await, [1, 2, 3]);
}

#[tokio::test]
async fn set_aside_messages_count_towards_the_quota_and_make_the_route_not_ready() {
    let windows = windows();
    for ordinal in 1..=5 {
        let mut large = message(ordinal);
        large.properties.set_body(vec![7; 600 << 10].into(), 0);
        windows.push(ORDERS, large.to_packet().unwrap());
    }
    let setup = setup(&windows, "stored", "quota = \"1MiB\"\nprefetch = 1");
    treat(&setup, PublishResponse::Refuse);
    let running = setup.start().await;
    let failed = format!("{LOCAL_QUEUE};failed");
    running.wait_for_depth(&failed, 2).await;
    pass(Duration::from_secs(10)).await;
    assert_eq!(windows.remaining_count(ORDERS), 3);
    let reasons = running.report().not_ready.join("\n");
    assert!(reasons.contains("mqbridge queue replay"), "{reasons}");
    treat(&setup, PublishResponse::Accept);
    assert_eq!(running.replay(&failed).await.messages, 2);
    assert_eq!(drained(&windows, &setup, &running).await, [1, 2, 3, 4, 5]);
    ready(&running).await;
}

#[tokio::test]
async fn a_full_store_gives_messages_back_and_keeps_their_order() {
    let windows = windows();
    push(&windows, 1..=40);
    let setup = setup(&windows, "stored", "");
    setup.system.confirm_after(Duration::from_secs(10));
    let store = Store::open(&setup.path().join("store.redb"), StoreOptions { quota: 2000, ..OPTIONS }).unwrap();
    let running = setup.start_on(store).await;
    failure(&running, "the store is full").await;
    let is_given_back = |request: &Request| matches!(request, Request::End { ack: Ack::GiveBack, .. });
    until("a message goes back", || windows.calls().iter().any(|call| is_given_back(&call.request))).await;
    setup.system.confirm_after(Duration::ZERO);
    pass(Duration::from_secs(10)).await;
    assert_eq!(drained(&windows, &setup, &running).await, (1..=40).collect::<Vec<_>>());
    ready(&running).await;
}

/// No later message could make the route try again, because it takes none while it fails.
#[tokio::test]
async fn a_failing_route_pulls_again_after_its_queue_is_purged() {
    let windows = windows();
    push(&windows, 1..=1);
    let setup = setup(&windows, "stored", "");
    treat(&setup, PublishResponse::Unroutable);
    let running = setup.start().await;
    until("a failure", || running.failing().is_some()).await;
    running.purge(LOCAL_QUEUE).await.unwrap();
    treat(&setup, PublishResponse::Accept);
    push(&windows, 2..=2);
    assert_eq!(drained(&windows, &setup, &running).await, [2]);
}

/// Only a later message can show that the broker takes other keys.
#[tokio::test]
async fn a_route_goes_on_pulling_behind_a_label_without_a_binding() {
    let windows = windows();
    push(&windows, 1..=1);
    let (name, text) = pulling("orders", "stored", "");
    let routes = [(name, text.replace("\"x\"", "\"{label}\""))];
    let setup = setup_with(&machine("win01", "127.0.0.1", windows.mapper_port()), &routes);
    let unbound = connector_api::Address { exchange: "orders".to_owned(), routing_key: "odd".to_owned() };
    setup.system.treat(unbound, PublishResponse::Unroutable);
    let running = setup.start().await;
    until("a failure", || running.failing().is_some()).await;
    push(&windows, 2..=2);
    assert_eq!(drained(&windows, &setup, &running).await, [2]);
    assert_eq!(running.ordinals(&format!("{LOCAL_QUEUE};failed")), [1]);
}

/// The history has a limit, and forgets its oldest rows first.
#[tokio::test]
async fn a_backlog_does_not_push_other_routes_out_of_the_duplicate_history() {
    for acknowledge in ["stored", "safe"] {
        let windows = windows();
        let routes = [pulling("orders", acknowledge, ""), route("sent", "", "")];
        let setup = setup_with(&machine("win01", "127.0.0.1", windows.mapper_port()), &routes);
        let store = Store::open(&setup.path().join("store.redb"), StoreOptions { history_rows: 200, ..OPTIONS });
        let running = setup.start_on(store.unwrap()).await;
        let repeated = to("sent", 1000);
        send(&running, [repeated.clone()]).await;
        push(&windows, 1..=400);
        drained(&windows, &setup, &running).await;
        send(&running, [repeated]).await;
        assert_eq!(running.report().routes[1].duplicates, 1, "{acknowledge}");
    }
}

#[tokio::test]
async fn the_backlog_stays_on_windows_while_the_route_retries_a_rejected_message() {
    let windows = windows();
    push(&windows, 1..=1);
    let setup = setup(&windows, "stored", "");
    treat(&setup, PublishResponse::Nack);
    let running = setup.start().await;
    until("a failure", || running.failing().is_some()).await;
    // The long poll that was open meanwhile may take one more.
    setup.system.confirm_after(Duration::from_millis(200));
    push(&windows, 2..=20);
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(windows.remaining_count(ORDERS) >= 18);
    treat(&setup, PublishResponse::Accept);
    assert_eq!(drained(&windows, &setup, &running).await, (1..=20).collect::<Vec<_>>());
}

/// A broker may reject one message and accept the next.
#[tokio::test]
async fn by_default_a_message_is_published_after_the_one_before_is_confirmed() {
    for (from, expected) in [("", 1), ("exclusive = false", 3)] {
        let windows = windows();
        push(&windows, 1..=3);
        let routes = [route("orders", &format!("machine = \"win01\"\n{from}"), "")];
        let setup = setup_with(&machine("win01", "127.0.0.1", windows.mapper_port()), &routes);
        setup.system.confirm_after(NEVER);
        let _running = setup.start().await;
        until("publishes", || windows.remaining_count(ORDERS) == 0 && arrived(&setup).len() >= expected).await;
        pass(Duration::from_secs(1)).await;
        assert_eq!(arrived(&setup).len(), expected);
    }
}

#[tokio::test]
async fn a_slow_broker_leaves_most_of_a_backlog_on_windows() {
    let windows = windows();
    windows.push_backlog(ORDERS, 3000, |number| message(number as u32 + 1).to_packet().unwrap());
    let setup = setup(&windows, "safe", "prefetch = 256");
    setup.system.confirm_after(NEVER);
    let running = setup.start().await;
    until("a full queue", || running.depth(LOCAL_QUEUE) >= 2048 && windows.locked(ORDERS).is_empty()).await;
    pass(Duration::from_secs(1)).await;
    // Messages that were on their way to the disk did not count yet.
    assert!(windows.remaining_count(ORDERS) >= 3000 - 2048 - 256);
}
