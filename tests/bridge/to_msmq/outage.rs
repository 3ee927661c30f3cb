//! Destination outages that outlast the broker's acknowledgment timeout.

use std::time::Duration;

use connector_api::IncomingMessage;
use test_support::machine::FakeQueueManager;
use test_support::thread_log;

use super::{body, bridge_to_offline_machine, eventually, pass, until};
use crate::harness::setup::{Setup, incoming, route};

/// A RabbitMQ quorum queue drops a message after 20 requeues. The bridge therefore requeues excess messages once and
/// stops consuming until it has free space.
#[tokio::test]
async fn excess_deliveries_are_requeued_only_once_during_an_outage() {
    let mut machine = FakeQueueManager::new("weekend");
    let to = route(&machine.queue("q"), "settle_after = \"1s\"", "quota = \"1 MiB\"");
    let setup = Setup::new("", &[("back", to)]);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    let large = "x".repeat(300 << 10);
    for number in 0..6 {
        let message = incoming(&format!("{number}{large}"));
        setup.system.put("out", IncomingMessage { message_id: Some(format!("id {number}")), ..message });
    }
    // Three messages are in the store; the others are back in the broker's queue.
    let are_back = || (setup.system.unsettled("out") == 0 && setup.system.waiting("out") == 3).then_some(());
    eventually("the others are back", are_back).await;
    for _ in 0..20 {
        pass(Duration::from_secs(1)).await;
        assert!(are_back().is_some(), "nothing is taken and given back again");
    }
    let state = || bridge.report().return_routes[0].state.clone();
    assert_eq!(state(), "failing");
    machine.switch_on().await;
    let arrived: Vec<_> = machine.wait_for(6).await.iter().map(|message| body(message)[..1].to_owned()).collect();
    assert_eq!(arrived, ["0", "1", "2", "3", "4", "5"]);
    until("the route works again", || state() == "forwarding").await;
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn deliveries_requeued_by_a_blocked_route_are_redelivered_in_order() {
    thread_log::install();
    let (mut machine, setup, bridge) =
        bridge_to_offline_machine("large", "settle_after = \"20m\"", "quota = \"4 MiB\"").await;
    let large = "x".repeat(2_000_000);
    for number in 0..24 {
        setup.system.put("out", incoming(&format!("{number:02}{large}")));
    }
    until("the queue is full", || bridge.report().return_routes[0].state == "failing").await;
    // Retries need the store's thread, which runs in real time, so count them. Fifty failures are at least ten rounds.
    let failures = || bridge.bridge.view().figures().return_routes[0].reading.held;
    for seconds in 0.. {
        if seconds >= 30 && failures() >= 50 {
            break;
        }
        assert!(seconds < 1000, "{} failures", failures());
        pass(Duration::from_secs(1)).await;
    }
    assert_eq!(setup.system.unsettled("out"), 24, "nothing is returned while the stored ones are open");
    machine.switch_on().await;
    let arrived: Vec<u32> = machine.wait_for(24).await.iter().map(|it| body(it)[..2].parse().unwrap()).collect();
    assert_eq!(arrived, (0..24).collect::<Vec<_>>());
    assert!(!thread_log::take_lines("deliveries_returned").is_empty());
    bridge.bridge.stop().await.unwrap();
}
