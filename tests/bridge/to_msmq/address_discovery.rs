//! Finding machines that have several addresses or are not in the directory.

use connector_api::IncomingMessage;
use msmq::wire::{MessageClass, UserMessage};
use test_support::machine::FakeQueueManager;
use test_support::relay::relay;
use test_support::thread_log;

use super::acknowledgments::{message, send_as};
use super::transactional::setup;
use super::{body, until};
use crate::harness::setup::{RunningBridge, Setup, incoming, inward, route};
use crate::harness::transactional_receiver::{final_ack, order_ack, put};

/// The default MSMQ port, used when no other is known for a machine.
const PORT: u16 = 1801;

/// The machine sent one ordinary message and closed its session. The bridge dials its last known address, even after a
/// restart.
#[tokio::test]
async fn a_reply_finds_a_machine_that_is_in_no_directory_and_has_no_session() {
    const OWN: [u8; 4] = [127, 18, 1, 1];
    let mut machine = FakeQueueManager::new("unlisted");
    machine.address = (OWN, PORT).into();
    machine.switch_on().await;
    let setup = Setup::new("", &[("in", inward("orders", "x", "")), ("back", route("{reply_to}", "", ""))]);
    let mut bridge = setup.start().await;
    let mut request: UserMessage = message(r"OS:bridge01\private$\orders", 1);
    request.user.source_queue_manager = machine.guid;
    send_as(machine.guid, relay(OWN, bridge.address).await, &[request]).await;
    for number in 1..=2 {
        until("it has no session", || bridge.report().sessions.is_empty()).await;
        let reply_to = Some(format!("PRIVATE={}\\0000000a", machine.guid));
        setup.system.put("out", IncomingMessage { reply_to, ..incoming(&number.to_string()) });
        assert_eq!(body(machine.wait_for(number).await.last().unwrap()), number.to_string());
        until("it has left", || bridge.report().outgoing[0].queue_messages == 0).await;
        bridge.crash().await;
        bridge = setup.start().await;
    }
    bridge.bridge.stop().await.unwrap();
}

/// An address change is logged when the machine first sends from the new address.
#[tokio::test]
async fn a_machine_that_has_moved_is_in_the_log_once() {
    thread_log::install();
    let setup = Setup::new("", &[("in", inward("orders", "x", ""))]);
    let mut bridge = setup.start().await;
    let machine = FakeQueueManager::new("moving");
    for (host, moves) in [(6, 0), (6, 0), (7, 1), (7, 0)] {
        let address = relay([127, 0, 0, host], bridge.address).await;
        send_as(machine.guid, address, &[1, 2].map(|ordinal| message(r"OS:bridge01\private$\orders", ordinal))).await;
        until("its session is over", || bridge.report().sessions.is_empty()).await;
        let lines = thread_log::take_lines("machine_moved");
        assert_eq!(lines.len(), moves, "{host}: {lines:?}");
        assert!(lines.iter().all(|line| line.contains("previous=127.0.0.6") && line.contains("peer=127.0.0.7:")));
        bridge.crash().await;
        bridge = setup.start().await;
    }
    bridge.bridge.stop().await.unwrap();
}

fn waiting(bridge: &RunningBridge) -> (u64, u64) {
    let queue = bridge.report().outgoing.remove(0);
    (queue.queue_messages, queue.final_acks_awaited)
}

/// A failover cluster answers from the address of its active node. The bridge trusts that address only while it has a
/// session with the machine.
#[tokio::test]
async fn a_machine_may_acknowledge_from_another_of_its_addresses() {
    let (mut machine, setup) = setup("cluster", "", "dead_letter = true").await;
    let bridge = setup.start().await;
    put(&setup, 0..3);
    let messages = machine.wait_for(3).await;
    let node = relay([127, 0, 0, 5], bridge.address).await;
    send_as(machine.guid, node, &[order_ack(machine.guid, &setup, &messages[2])]).await;
    assert_eq!(waiting(&bridge), (0, 3));
    let read = |number: usize| final_ack(machine.guid, &setup, &messages[number], MessageClass::ACK_RECEIVE);
    send_as(machine.guid, node, &[read(0)]).await;
    assert_eq!(waiting(&bridge), (0, 2));
    let read = read(1);
    machine.switch_off().await;
    until("the session is over", || bridge.report().sessions.is_empty()).await;
    send_as(machine.guid, node, &[read]).await;
    assert_eq!(waiting(&bridge), (0, 2));
    bridge.bridge.stop().await.unwrap();
}
