//! Redeliveries without a `message-id` reach a transactional queue once.

use std::collections::HashSet;
use std::ops::Range;

use test_support::machine::FakeQueueManager;
use test_support::setup::{Setup, incoming};
use test_support::thread_log;

use super::acknowledgments::send_as;
use super::transactional::{depth, header, order_ack, setup};
use super::{body, bridge_to_online_machine, until};

fn put(setup: &Setup, numbers: Range<u32>) {
    numbers.for_each(|number| setup.system.put("out", incoming(&number.to_string())));
}

/// Returns the bodies that a receiver would accept: one for each sequence number.
fn accepted(machine: &FakeQueueManager) -> Vec<u32> {
    let mut seen = HashSet::new();
    let mut messages = machine.inbox.messages();
    messages.retain(|message| seen.insert((header(message).sequence_id.timestamp, header(message).sequence_number)));
    messages.iter().map(|message| body(message).parse().unwrap()).collect()
}

#[tokio::test]
async fn reconnects_cause_no_duplicates_with_or_without_the_redelivered_flag() {
    for (is_on, is_hidden) in [(false, false), (false, true), (true, false), (true, true)] {
        let (mut machine, setup) = setup("reconnects", "", "").await;
        if !is_on {
            machine.switch_off().await;
        }
        setup.system.hide_redeliveries(is_hidden);
        let bridge = setup.start().await;
        put(&setup, 0..10);
        for _ in 0..3 {
            until("they are stored", || setup.system.unsettled("out") == 10 && depth(&bridge, "outgoing:") >= 10).await;
            machine.wait_for(if is_on { 10 } else { 0 }).await;
            setup.system.drop_connections("cut");
        }
        put(&setup, 10..11);
        if !is_on {
            machine.switch_on().await;
        }
        until("the last one arrives", || accepted(&machine).contains(&10)).await;
        assert_eq!(accepted(&machine), (0..11).collect::<Vec<_>>());
        assert_eq!(setup.system.unsettled("out"), 11, "a session acknowledgment settles nothing");
        bridge.crash().await;
    }
}

#[tokio::test]
async fn a_crash_that_loses_settlements_causes_no_duplicates() {
    let (machine, setup) = setup("crash", "", "").await;
    setup.system.lose_settlements(true);
    let bridge = setup.start().await;
    put(&setup, 0..6);
    let messages = machine.wait_for(6).await;
    send_as(machine.guid, bridge.address, &[order_ack(machine.guid, &setup, &messages[2])]).await;
    setup.system.disconnect("cut");
    bridge.crash().await;
    setup.system.lose_settlements(false);
    setup.system.reconnect();
    put(&setup, 6..7);
    let bridge = setup.start().await;
    machine.wait_for(9).await;
    send_as(machine.guid, bridge.address, &[order_ack(machine.guid, &setup, &messages[5])]).await;
    until("the last one arrives", || accepted(&machine).contains(&6)).await;
    assert_eq!(accepted(&machine), (0..7).collect::<Vec<_>>());
    assert_eq!((bridge.report().return_routes[0].duplicates, setup.system.unsettled("out")), (6, 1));
    bridge.crash().await;
}

#[tokio::test]
async fn a_stop_waits_for_an_order_acknowledgment_that_comes_through_the_port() {
    let (machine, setup, bridge) = bridge_to_online_machine("draining", "", "delivery = \"transactional\"").await;
    put(&setup, 0..3);
    let acknowledgment = [order_ack(machine.guid, &setup, &machine.wait_for(3).await[2])];
    let (stopped, ()) =
        tokio::join!(biased; bridge.bridge.stop(), send_as(machine.guid, bridge.address, &acknowledgment));
    stopped.unwrap();
    assert_eq!((setup.system.waiting("out"), setup.system.unsettled("out")), (0, 0));
}

#[tokio::test]
async fn after_a_crash_messages_consumed_by_another_bridge_are_not_sent() {
    thread_log::install();
    let (mut machine, setup) = setup("takeover", "", "").await;
    machine.switch_off().await;
    let bridge = setup.start().await;
    put(&setup, 0..5);
    until("they are stored", || depth(&bridge, "outgoing:") == 5).await;
    bridge.crash().await;
    setup.system.drop_connections("killed");
    assert_eq!(setup.system.drain("out").len(), 5);
    machine.switch_on().await;
    put(&setup, 5..6);
    let bridge = setup.start().await;
    machine.wait_for(1).await;
    assert_eq!(accepted(&machine), [5]);
    until("they are discarded", || depth(&bridge, "outgoing:") == 1).await;
    until("that is logged", || thread_log::take_lines("copies_discarded").iter().any(|line| line.contains("takeover")))
        .await;
    bridge.crash().await;
}
