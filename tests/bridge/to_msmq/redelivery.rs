//! Redeliveries reach a transactional queue once, and equal messages are not taken for them.

use std::collections::HashSet;
use std::ops::Range;
use std::time::Duration;

use connector_api::IncomingMessage;
use test_support::machine::FakeQueueManager;
use test_support::receiver::{DESTINATION, OrderAckMode, ReferenceReceiver};
use test_support::thread_log;

use super::acknowledgments::send_as;
use super::transactional::setup;
use super::{body, bridge_to_online_machine, pass, until};
use crate::harness::setup::{Setup, incoming, route};
use crate::harness::transactional_receiver::{depth, header, order_ack};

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
        // After a third return without progress, the route would stop consuming.
        for _ in 0..2 {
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
    assert_eq!(bridge.report().return_routes[0].duplicates, 6);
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

/// A bridge that sends transactional messages to a receiver that follows MS-MQQB.
fn site(order_acks: OrderAckMode) -> (Setup, ReferenceReceiver) {
    thread_log::install();
    let setup =
        Setup::new("shutdown_timeout = '1s'", &[("back", route(DESTINATION, "", "delivery = 'transactional'"))]);
    let windows = ReferenceReceiver::start(order_acks);
    std::fs::write(setup.path().join("directory.toml"), windows.directory()).unwrap();
    (setup, windows)
}

/// Returns a message without an id for the reference receiver.
pub(super) fn numbered(number: u32) -> IncomingMessage {
    IncomingMessage { body: number.to_be_bytes().to_vec().into(), ..incoming("") }
}

pub(super) fn identified(number: u32) -> IncomingMessage {
    IncomingMessage { message_id: Some(format!("id-{number}")), ..numbered(number) }
}

pub(super) async fn wait_for_arrivals(setup: &Setup, windows: &ReferenceReceiver, count: usize) -> Vec<u32> {
    until(&format!("{count} arrivals"), || windows.state().accepted.len() >= count).await;
    until("all are settled", || setup.system.waiting("out") + setup.system.unsettled("out") == 0).await;
    windows.state().accepted.clone()
}

/// The broker keeps the deliveries of the crashed bridge for itself, as it does with a dead connection or a message lock.
#[tokio::test]
async fn a_redelivery_is_recognised_after_hours_a_second_crash_and_a_rename() {
    let (setup, windows) = site(OrderAckMode::Withheld);
    let bridge = setup.start().await;
    (1..=20).for_each(|number| setup.system.put("out", identified(number)));
    until("they are sent", || windows.state().accepted.len() == 20).await;
    bridge.crash().await;
    let held = setup.system.drain("out");
    assert_eq!(held.len(), 20);

    windows.state().order_acks = OrderAckMode::Timer;
    let bridge = setup.start().await;
    (21..=25).for_each(|number| setup.system.put("out", identified(number)));
    wait_for_arrivals(&setup, &windows, 25).await;
    pass(Duration::from_hours(5)).await;
    bridge.crash().await;

    let file = setup.path().join("routes/back.toml");
    let other_name = std::fs::read_to_string(&file).unwrap().replace("OS:win01", "OS:WIN01.corp.example");
    std::fs::remove_file(file).unwrap();
    std::fs::write(setup.path().join("routes/renamed.toml"), other_name).unwrap();
    let bridge = setup.start().await;
    for message in held {
        setup.system.put("out", message);
    }
    assert_eq!(wait_for_arrivals(&setup, &windows, 25).await, (1..=25).collect::<Vec<_>>());
    assert_eq!(bridge.report().return_routes[0].duplicates, 20);

    pass(Duration::from_hours(7 * 24 + 1)).await;
    until("the rest expires", || !thread_log::take_lines("delivery_records_expired").is_empty()).await;
    bridge.crash().await;
}

#[tokio::test]
async fn new_messages_are_not_taken_for_equal_ones_that_have_expired() {
    let (setup, windows) = site(OrderAckMode::Withheld);
    let bridge = setup.start().await;
    (0..5).for_each(|_| setup.system.put("out", numbered(7)));
    until("they are sent", || windows.state().accepted.len() == 5).await;
    setup.system.disconnect("cut");
    assert_eq!(setup.system.drain("out").len(), 5);
    (0..5).for_each(|_| setup.system.put("out", numbered(7)));
    windows.state().order_acks = OrderAckMode::Timer;
    setup.system.reconnect();
    assert_eq!(wait_for_arrivals(&setup, &windows, 10).await, [7; 10]);
    assert_eq!(thread_log::take_lines("possible_duplicate"), [""; 0]);
    bridge.crash().await;
}

#[tokio::test]
async fn an_equal_message_that_was_in_transit_is_sent_and_reported() {
    let (setup, windows) = site(OrderAckMode::Timer);
    let bridge = setup.start().await;
    setup.system.put("out", numbered(7));
    wait_for_arrivals(&setup, &windows, 1).await;
    setup.system.disconnect("cut");
    setup.system.put("out", IncomingMessage { redelivered: true, ..numbered(7) });
    setup.system.reconnect();
    assert_eq!(wait_for_arrivals(&setup, &windows, 2).await, [7, 7]);
    assert_eq!(thread_log::take_lines("possible_duplicate").len(), 1);
    bridge.crash().await;
}

#[tokio::test]
async fn lost_settlements_of_a_whole_batch_cause_no_duplicates_without_ids() {
    let (setup, windows) = site(OrderAckMode::Withheld);
    setup.system.lose_settlements(true);
    let bridge = setup.start().await;
    (1..=50).for_each(|number| setup.system.put("out", numbered(number)));
    until("they are sent", || windows.state().accepted.len() == 50).await;
    windows.state().order_acks = OrderAckMode::Timer;
    until("they are acknowledged", || depth(&bridge, "outgoing:") == 0).await;
    setup.system.disconnect("cut");
    setup.system.lose_settlements(false);
    setup.system.reconnect();
    assert_eq!(wait_for_arrivals(&setup, &windows, 50).await, (1..=50).collect::<Vec<_>>());
    assert_eq!(bridge.report().return_routes[0].duplicates, 50);
    bridge.crash().await;
}
