//! Bridges that share a ledger take over each other's transactional messages.

use std::ops::RangeInclusive;
use std::time::Duration;

use connector_api::Connector;
use futures_util::FutureExt;
use msmq::wire::{MessageClass, OrderAckBody, TxSequenceId, UserMessage};
use test_support::machine::FakeQueueManager;
use test_support::receiver::{DESTINATION, OrderAckMode, ReferenceReceiver};
use test_support::thread_log;

use super::acknowledgments::send_as;
use super::redelivery::{identified, wait_for_arrivals};
use super::{eventually, pass, until};
use crate::harness::setup::{Builder, RunningBridge, Setup, route};
use crate::harness::transactional_receiver::{depth, final_ack, header, order_ack, ordering};

const LEDGER: &str = "out.ledger";

/// Returns two bridges for one broker.
fn bridges(destination: &str) -> [Setup; 2] {
    thread_log::install();
    let back = format!("shared = true\n{}", route(destination, "", "delivery = 'transactional'"));
    let [first, mut second] =
        ["bridge01", "bridge02"].map(|name| Builder::in_process().name(name).impatient().route("back", &back).build());
    first.system.single_active_consumer("out");
    first.system.replace_stream(LEDGER, Vec::new());
    second.system = first.system.clone();
    [first, second]
}

fn with_receiver() -> ([Setup; 2], ReferenceReceiver) {
    let (setups, windows) = (bridges(DESTINATION), ReferenceReceiver::start(OrderAckMode::Withheld));
    for setup in &setups {
        std::fs::write(setup.path().join("directory.toml"), windows.directory()).unwrap();
    }
    (setups, windows)
}

fn put(setup: &Setup, numbers: RangeInclusive<u32>) {
    numbers.for_each(|number| setup.system.put("out", identified(number)));
}

async fn start(setup: &Setup) -> RunningBridge {
    let bridge = setup.start().await;
    until("it consumes", || bridge.report().return_routes[0].state == "forwarding").await;
    bridge
}

async fn logged(event: &str) -> String {
    eventually(event, || thread_log::take_lines(event).pop()).await
}

/// The first bridge has sent three messages to a machine that acknowledges nothing by itself, and has crashed. Returns
/// those messages, after the second bridge has sent them again.
async fn taken_over(name: &str) -> (FakeQueueManager, Setup, RunningBridge, Vec<UserMessage>) {
    let mut machine = FakeQueueManager::new(name);
    machine.switch_on().await;
    let [first, second] = bridges(&machine.queue("q"));
    first.know(&[&machine]);
    second.know(&[&machine]);
    let (active, standby) = (start(&first).await, start(&second).await);
    put(&first, 1..=3);
    let sent = machine.wait_for(3).await;
    active.crash().await;
    let resent = machine.wait_for(6).await.split_off(3);
    assert!(sent.iter().map(|it| (it.id(), header(it))).eq(resent.iter().map(|it| (it.id(), header(it)))));
    (machine, second, standby, sent)
}

#[tokio::test]
async fn a_standby_completes_what_a_killed_bridge_has_sent_and_the_returned_bridge_adds_nothing() {
    let ([first, second], windows) = with_receiver();
    let (active, standby) = (start(&first).await, start(&second).await);
    windows.state().pause_at = Some(384);
    put(&first, 1..=600);
    until("some are sent", || windows.state().highest == 384).await;
    assert!(logged("ledger_joined").await.contains(LEDGER));
    active.crash().await;
    windows.state().pause_at = None;
    windows.state().order_acks = OrderAckMode::Timer;
    assert_eq!(wait_for_arrivals(&first, &windows, 600).await, (1..=600).collect::<Vec<_>>());
    assert!(logged("takeover_finished").await.contains(&first.guid.to_string()));

    let returned = start(&first).await;
    logged("copies_discarded").await;
    standby.bridge.stop().await.unwrap();
    put(&first, 601..=610);
    assert_eq!(wait_for_arrivals(&first, &windows, 610).await, (1..=610).collect::<Vec<_>>());
    assert_eq!(depth(&returned, "outgoing:"), 0);
    returned.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn one_bridge_that_loses_its_store_sends_nothing_twice() {
    let ([setup, _], windows) = with_receiver();
    let bridge = start(&setup).await;
    put(&setup, 1..=30);
    until("they are sent", || windows.state().highest == 30).await;
    bridge.crash().await;
    std::fs::remove_file(setup.path().join("store.redb")).unwrap();
    windows.state().order_acks = OrderAckMode::Timer;
    put(&setup, 31..=40);
    let bridge = start(&setup).await;
    assert_eq!(wait_for_arrivals(&setup, &windows, 40).await, (1..=40).collect::<Vec<_>>());
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn messages_that_have_left_the_broker_or_come_in_another_order_block_nothing() {
    let ([first, second], windows) = with_receiver();
    let active = start(&first).await;
    put(&first, 1..=5);
    until("they are sent", || windows.state().highest == 5).await;
    active.crash().await;
    let mut held = first.system.drain("out");
    held.remove(1);
    held.into_iter().rev().for_each(|message| first.system.put("out", message));
    put(&first, 6..=6);
    windows.state().order_acks = OrderAckMode::AtOnce;
    let standby = start(&second).await;
    assert_eq!(wait_for_arrivals(&first, &windows, 6).await, (1..=6).collect::<Vec<_>>());
    standby.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_message_that_is_refused_during_a_takeover_is_sent_again_as_the_bridges_own() {
    let (machine, setup, bridge, sent) = taken_over("refusing").await;
    let refusal = |about| final_ack(machine.guid, &setup, about, MessageClass::NACK_ACCESS_DENIED);
    send_as(machine.guid, bridge.address, &[refusal(&sent[1]), order_ack(machine.guid, &setup, &sent[2])]).await;
    let again = machine.wait_for(7).await.remove(6);
    assert_eq!((again.id().source, &again.properties.body), (setup.guid, &sent[1].properties.body));
    send_as(machine.guid, bridge.address, &[refusal(&again), refusal(&sent[0])]).await;
    until("it is kept", || depth(&bridge, "system$;deadxact") == 1).await;
    logged("no-copy").await;
    bridge.crash().await;
}

#[tokio::test]
async fn a_late_acknowledgment_for_another_bridge_does_not_pass_for_the_sign_of_a_restored_disk() {
    let mut machine = FakeQueueManager::new("late");
    machine.switch_on().await;
    let [first, second] = bridges(&machine.queue("q"));
    first.know(&[&machine]);
    second.know(&[&machine]);
    let life = |setup: &Setup| {
        let text = std::fs::read_to_string(setup.path().join("store.watermark")).unwrap();
        let file: serde_json::Value = serde_json::from_str(text.lines().next().unwrap()).unwrap();
        file["watermark"]["life"].as_u64().unwrap() as u32
    };
    let bridge = start(&first).await;
    put(&first, 1..=2);
    let sent = machine.wait_for(2).await;
    // The second bridge's sequences must begin after those of the first.
    while second.path().join("store.watermark").exists().then(|| life(&second)) <= Some(life(&first)) {
        start(&second).await.bridge.stop().await.unwrap();
    }
    bridge.crash().await;
    let bridge = start(&first).await;
    machine.wait_for(4).await;

    let sequence_id = TxSequenceId { timestamp: life(&second), ..header(&sent[0]).sequence_id };
    let body = OrderAckBody { sequence_id, sequence_number: 1, previous_sequence_number: 0, reserved: [0; 20] };
    let foreign = ordering(machine.guid, 9, first.guid, MessageClass::ORDER_ACK, body.encode());
    send_as(machine.guid, bridge.address, &[foreign]).await;
    pass(Duration::from_secs(2)).await;
    send_as(machine.guid, bridge.address, &[order_ack(machine.guid, &first, &sent[1])]).await;
    until("they are settled", || first.system.waiting("out") + first.system.unsettled("out") == 0).await;
    assert_eq!((depth(&bridge, "system$;deadxact"), first.system.refused("out").len()), (0, 0));
    bridge.crash().await;
}

#[tokio::test]
async fn a_takeover_without_an_answer_is_repeated_until_it_gets_one() {
    let (machine, setup, bridge, sent) = taken_over("silent").await;
    let count = |id| machine.inbox.messages().iter().filter(|message| message.id() == id).count();
    while count(sent[2].id()) < 20 {
        assert!(machine.inbox.messages().iter().all(|message| message.id().source != setup.guid));
        pass(Duration::from_millis(500)).await;
    }
    send_as(machine.guid, bridge.address, &[order_ack(machine.guid, &setup, &sent[2])]).await;
    assert!(logged("takeover_finished").await.contains("count=3"));
    bridge.crash().await;
}

/// Routes to one queue share a sequence. The crash comes before the first one's ledger has its acknowledgment.
#[tokio::test]
async fn one_order_acknowledgment_ends_the_takeovers_of_two_routes() {
    let mut machine = FakeQueueManager::new("common");
    machine.switch_on().await;
    let [first, second] = bridges(&machine.queue("q"));
    first.system.declare("other");
    first.system.replace_stream("other.ledger", Vec::new());
    for setup in [&first, &second] {
        setup.know(&[&machine]);
        let route = std::fs::read_to_string(setup.path().join("routes/back.toml")).unwrap();
        setup.write("routes/other.toml", route.replace("'out'", "'other'").replace("\"out\"", "\"other\""));
    }
    let active = start(&first).await;
    put(&first, 1..=3);
    let last = machine.wait_for(3).await.remove(2);
    let connector = first.system.connector("reader");
    let mut reader = connector.stream("reader", LEDGER).await.unwrap();
    let entries: Vec<_> = std::iter::from_fn(|| reader.next().now_or_never()?.ok()).collect();
    first.system.lose_settlements(true);
    send_as(machine.guid, active.address, &[order_ack(machine.guid, &first, &last)]).await;
    first.system.put("other", identified(4));
    let last = machine.wait_for(4).await.remove(3);
    active.crash().await;
    first.system.lose_settlements(false);
    first.system.replace_stream(LEDGER, entries);

    let standby = start(&second).await;
    machine.wait_for(8).await;
    send_as(machine.guid, standby.address, &[order_ack(machine.guid, &second, &last)]).await;
    let left = |queue| first.system.waiting(queue) + first.system.unsettled(queue);
    until("both routes have settled", || left("out") + left("other") == 0).await;
    assert!(machine.inbox.messages().iter().all(|message| message.id().source == first.guid));
    standby.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_ledger_that_is_missing_unreadable_or_emptied_stops_the_route_with_a_remedy() {
    let ([setup, _], windows) = with_receiver();
    windows.state().order_acks = OrderAckMode::AtOnce;
    let bridge = start(&setup).await;
    put(&setup, 1..=1);
    wait_for_arrivals(&setup, &windows, 1).await;
    for (entries, cause) in [(Vec::new(), "has lost its entries"), (vec!["hello".into()], "no bridge has written")] {
        setup.system.replace_stream(LEDGER, entries);
        assert!(logged(cause).await.contains("write another name in from.ledger"));
    }
    put(&setup, 2..=2);
    bridge.bridge.stop().await.unwrap();

    let file = setup.path().join("routes/back.toml");
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap().replace("[to]", "ledger = 'second'\n[to]")).unwrap();
    let bridge = setup.start().await;
    assert!(logged("NOT_FOUND").await.contains("declare = true"));
    assert_eq!((setup.system.waiting("out"), windows.state().highest), (1, 1));
    setup.system.replace_stream("second", Vec::new());
    assert_eq!(wait_for_arrivals(&setup, &windows, 2).await, [1, 2]);
    bridge.bridge.stop().await.unwrap();
}
