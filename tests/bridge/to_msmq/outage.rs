//! Destination outages that outlast the broker's acknowledgment timeout.

use std::time::Duration;

use connector_api::IncomingMessage;
use test_support::machine::FakeQueueManager;
use test_support::thread_log;

use super::{body, pass, until};
use crate::harness::setup::{Setup, incoming, route};

#[tokio::test]
async fn a_full_quota_stops_the_route_within_one_prefetch_and_returns_nothing() {
    let mut machine = FakeQueueManager::new("weekend");
    let to = route(&machine.queue("q"), "settle_after = \"1s\"\nprefetch = 1", "quota = \"1 MiB\"");
    let setup = Setup::new("", &[("back", to)]);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    let large = "x".repeat(300 << 10);
    for number in 0..6 {
        let message = incoming(&format!("{number}{large}"));
        setup.system.put("out", IncomingMessage { message_id: Some(format!("id {number}")), ..message });
    }
    // The fourth message reaches the quota.
    let has_stopped = || setup.system.unsettled("out") == 0 && setup.system.waiting("out") == 2;
    until("the route has stopped", has_stopped).await;
    for _ in 0..20 {
        pass(Duration::from_secs(1)).await;
        assert!(has_stopped(), "it takes no more");
    }
    let state = || bridge.report().return_routes[0].state.clone();
    assert_eq!(state(), "failing");
    machine.switch_on().await;
    let arrived: Vec<_> = machine.wait_for(6).await.iter().map(|message| body(message)[..1].to_owned()).collect();
    assert_eq!(arrived, ["0", "1", "2", "3", "4", "5"]);
    assert_eq!(bridge.report().return_routes[0].duplicates, 0);
    until("the route works again", || state() == "forwarding").await;
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn deliveries_requeued_by_a_blocked_route_are_redelivered_in_order() {
    thread_log::install();
    let mut machine = FakeQueueManager::new("large");
    machine.switch_on().await;
    let to = route(&machine.queue("q"), "settle_after = '20m'", "");
    let setup = Setup::new("[store]\nrefused_quota = '1 MiB'", &[("back", to)]);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    // These are too large for MSMQ, and there is no room to keep the second.
    (0..2).for_each(|_| setup.system.put("out", incoming(&"x".repeat(5 << 20))));
    let large = "x".repeat(2_000_000);
    for number in 0..24 {
        setup.system.put("out", incoming(&format!("{number:02}{large}")));
    }
    until("the route is blocked", || bridge.report().return_routes[0].state == "failing").await;
    // Retries need the store's thread, which runs in real time, so count them.
    let failures = || {
        bridge.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).return_routes[0]
            .metrics
            .reading
            .held
    };
    for seconds in 0.. {
        if seconds >= 30 && failures() >= 10 {
            break;
        }
        assert!(seconds < 1000, "{} failures", failures());
        pass(Duration::from_secs(1)).await;
    }
    assert_eq!(setup.system.unsettled("out"), 25, "nothing is returned while the route is blocked");
    bridge.purge("system$;unsendable").await.unwrap();
    let arrived: Vec<u32> = machine.wait_for(24).await.iter().map(|it| body(it)[..2].parse().unwrap()).collect();
    assert_eq!(arrived, (0..24).collect::<Vec<_>>());
    assert!(!thread_log::take_lines("deliveries_returned").is_empty());
    bridge.bridge.stop().await.unwrap();
}
