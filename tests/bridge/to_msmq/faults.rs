//! Sending to failing MSMQ machines: order is preserved, nothing is lost, and broker deliveries are settled in time.

use std::time::Duration;

use connector_api::IncomingMessage;
use msmq::wire::{Guid, UserMessage};
use test_support::machine::FakeQueueManager;

use super::{TIMEOUT, body, bridge_to_offline_machine, bridge_to_online_machine, eventually, until};
use crate::harness::setup::{Setup, incoming, route};

/// Returns the message bodies in order of first arrival.
fn first_arrivals(messages: &[UserMessage]) -> Vec<u32> {
    let mut seen = std::collections::HashSet::new();
    messages.iter().map(|message| body(message).parse().unwrap()).filter(|number| seen.insert(*number)).collect()
}

fn numbered(numbers: std::ops::Range<u32>) -> impl Iterator<Item = IncomingMessage> {
    numbers.map(|number| IncomingMessage { message_id: Some(format!("id {number}")), ..incoming(&number.to_string()) })
}

#[tokio::test]
async fn order_is_kept_through_sessions_that_break_in_the_middle() {
    let (mut machine, setup, bridge) = bridge_to_online_machine("breaking", "", "").await;
    for message in numbered(0..500) {
        setup.system.put("out", message);
    }
    for round in 0..5 {
        machine.inbox.break_after(40 + round);
        tokio::time::sleep(Duration::from_millis(150)).await;
        machine.switch_off().await;
        machine.inbox.break_after(0);
        machine.switch_on().await;
    }
    until("all are settled", || setup.system.unsettled("out") == 0 && setup.system.waiting("out") == 0).await;
    let messages = machine.inbox.messages();
    assert_eq!(first_arrivals(&messages), (0..500).collect::<Vec<_>>());
    // A resent message keeps its ID, so the receiver can detect the duplicate.
    let ids: std::collections::HashMap<_, _> = messages.iter().map(|message| (body(message), message.id())).collect();
    assert!(messages.iter().all(|message| ids[&body(message)] == message.id()));
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_bridge_that_is_killed_loses_nothing_and_sends_nothing_twice_that_was_acknowledged() {
    let mut machine = FakeQueueManager::new("kills");
    machine.switch_on().await;
    let setup = Setup::new("", &[("back", route(&machine.queue("q"), "", ""))]);
    setup.know(&[&machine]);
    for message in numbered(0..400) {
        setup.system.put("out", message);
    }
    for _ in 0..4 {
        let bridge = setup.start().await;
        tokio::time::sleep(Duration::from_millis(120)).await;
        bridge.crash().await;
    }
    let bridge = setup.start().await;
    until("all are settled", || setup.system.unsettled("out") == 0 && setup.system.waiting("out") == 0).await;
    until("all have left", || bridge.report().outgoing.iter().all(|queue| queue.queue_messages == 0)).await;
    assert_eq!(first_arrivals(&machine.inbox.messages()), (0..400).collect::<Vec<_>>());
    bridge.bridge.stop().await.unwrap();
}

/// Two messages with the same ID are distinct unless the broker flags the second as redelivered.
#[tokio::test]
async fn an_identifier_that_an_application_uses_twice_loses_nothing() {
    let (machine, setup, bridge) = bridge_to_online_machine("twice", "", "").await;
    let constant = |body| IncomingMessage { message_id: Some("constant".to_owned()), ..incoming(body) };
    setup.system.put("out", constant("1"));
    setup.system.put("out", constant("2"));
    machine.wait_for(2).await;
    // This one is a redelivery.
    setup.system.put("out", IncomingMessage { redelivered: true, ..constant("2") });
    until("the repeat is known", || bridge.report().return_routes[0].duplicates == 1).await;
    assert_eq!(machine.inbox.messages().len(), 2);
    bridge.bridge.stop().await.unwrap();
}

/// The outage outlasts `settle_after`, so the bridge acknowledges the deliveries, which are already on disk.
#[tokio::test]
async fn deliveries_are_settled_while_the_destination_is_offline() {
    let (mut machine, setup, bridge) =
        bridge_to_offline_machine("away", "settle_after = \"1s\"\nprefetch = 10", "").await;
    for message in numbered(0..30) {
        setup.system.put("out", message);
    }
    until("ten deliveries are open", || setup.system.unsettled("out") == 10).await;
    let failing = eventually("the queue is failing", || {
        bridge.report().outgoing.into_iter().find(|queue| queue.state == "failing" && queue.attempt > 1)
    })
    .await;
    assert!(failing.reason.unwrap().contains("cannot connect"), "it says why");
    until("all are settled", || setup.system.unsettled("out") == 0 && setup.system.waiting("out") == 0).await;
    assert_eq!(bridge.report().outgoing[0].queue_messages, 30);
    machine.switch_on().await;
    assert_eq!(first_arrivals(&machine.wait_for(30).await), (0..30).collect::<Vec<_>>());
    until("it works", || bridge.report().outgoing[0].queue_messages == 0).await;
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn an_expired_outgoing_message_is_dead_lettered_if_configured() {
    for (dead_letter, kept) in [(true, 2), (false, 0)] {
        let machine = FakeQueueManager::new("expiring");
        let to = format!("dead_letter = {dead_letter}\ntime_to_reach_queue = \"1s\"");
        let setup = Setup::new("", &[("back", route(&machine.queue("q"), "settle_after = \"10m\"", &to))]);
        setup.know(&[&machine]);
        let bridge = setup.start().await;
        setup.system.put("out", incoming("1"));
        // On a slow disk the message may expire before it is stored.
        let came = || bridge.report().outgoing.first().is_some_and(|it| it.queue_messages + it.expired_messages == 1);
        until("it waits", came).await;
        setup.system.put("out", incoming("2"));
        until("both have expired", || bridge.report().outgoing[0].expired_messages == 2).await;
        let queues = bridge.report().queues;
        let dead = queues.iter().find(|queue| queue.name == "system$;deadletter").unwrap();
        assert_eq!(dead.messages, kept);
        assert_eq!(bridge.report().outgoing[0].queue_messages, 0);
        until("the deliveries are settled", || setup.system.unsettled("out") == 0).await;
        bridge.bridge.stop().await.unwrap();
    }
}

/// Covers a machine that stays silent, one that answers with the wrong GUID, and one that never acknowledges. The queue
/// reports the reason and resumes when the machine recovers.
#[tokio::test]
async fn machines_that_misbehave_are_waited_for() {
    let mut machine = FakeQueueManager::new("misbehaving");
    let setup = Setup::new("handshake_timeout = \"1s\"", &[("back", route(&machine.queue("q"), "", ""))]);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    let mute = tokio::net::TcpListener::bind(machine.address).await.unwrap();
    setup.system.put("out", incoming("0"));
    let (connection, _) = tokio::time::timeout(TIMEOUT, mute.accept()).await.expect("the bridge calls").unwrap();
    let reason =
        eventually("the queue is failing", || bridge.report().outgoing.first().and_then(|queue| queue.reason.clone()))
            .await;
    assert!(
        reason.contains("handshake") || reason.contains("Initialization") || reason.contains("initialization"),
        "{reason}"
    );
    drop((connection, mute));
    testkit::wait_until_closed(machine.address).unwrap();
    machine.inbox.be_silent(true);
    machine.switch_on().await;
    machine.wait_for(1).await;
    super::pass(Duration::from_millis(200)).await;
    assert_eq!(bridge.report().outgoing[0].queue_messages, 1, "nothing is removed before it is acknowledged");
    machine.inbox.be_silent(false);
    machine.switch_off().await;
    machine.switch_on().await;
    until("it has left", || bridge.report().outgoing[0].queue_messages == 0).await;
    bridge.bridge.stop().await.unwrap();
}

/// A private format name has only the machine's GUID, so the bridge can reach it once that machine opens a session.
#[tokio::test]
async fn a_session_that_the_other_side_opened_is_used() {
    let machine = FakeQueueManager::new("calling");
    let setup = Setup::new("", &[("back", route(&format!("PRIVATE={}\\0000000a", machine.guid), "", ""))]);
    let bridge = setup.start().await;
    setup.system.put("out", incoming("1"));
    let reason =
        eventually("the queue is failing", || bridge.report().outgoing.first().and_then(|queue| queue.reason.clone()))
            .await;
    assert!(reason.contains(&machine.guid.to_string()), "{reason}");
    let _session = machine.call(bridge.address).await;
    let message = machine.wait_for(1).await.remove(0);
    assert_eq!(message.user.queue_manager_address, machine.guid);
    until("it has left", || bridge.report().outgoing[0].queue_messages == 0).await;
    assert!(bridge.report().sessions.iter().all(|session| session.role == "acceptor"));
    bridge.bridge.stop().await.unwrap();
}

/// A peer can claim any GUID, so messages for a machine in the directory go only to its directory address.
#[tokio::test]
async fn an_impostor_gets_nothing() {
    let mut machine = FakeQueueManager::new("claimed");
    let mut impostor = FakeQueueManager::new("impostor");
    impostor.guid = machine.guid;
    machine.address.set_ip([127, 0, 0, 2].into());
    let setup = Setup::new("", &[("back", route("{reply_to}", "", ""))]);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    let _session = impostor.call(bridge.address).await;
    for name in [format!("PRIVATE={}\\0000000a", machine.guid), machine.queue("q")] {
        setup.system.put("out", IncomingMessage { reply_to: Some(name), ..incoming("for the real one") });
    }
    until("both wait", || bridge.report().outgoing.iter().filter(|queue| queue.state == "failing").count() == 2).await;
    machine.switch_on().await;
    machine.wait_for(2).await;
    assert!(impostor.inbox.messages().is_empty());
    bridge.bridge.stop().await.unwrap();
}

/// Public and private format names are resolved through the directory. Destinations on one machine share a session.
#[tokio::test]
async fn guid_format_names_are_resolved_through_the_directory() {
    let mut machine = FakeQueueManager::new("numbered");
    machine.switch_on().await;
    let setup = Setup::new("", &[("back", route("{reply_to}", "", ""))]);
    setup.know(&[&machine]);
    let public = Guid::from_random([0xAB; 16]);
    setup.know_queue(&machine, "orders", public);
    let bridge = setup.start().await;
    for name in [format!("PRIVATE={}\\0000000a", machine.guid), format!("PUBLIC={public}"), machine.queue("direct")] {
        setup.system.put("out", IncomingMessage { reply_to: Some(name), ..incoming("1") });
    }
    let mut messages = machine.wait_for(3).await;
    messages.sort_by_key(|message| message.id().ordinal);
    let machines: Vec<_> = messages.iter().map(|message| message.user.queue_manager_address).collect();
    assert_eq!(machines, [machine.guid, machine.guid, Guid::NULL]);
    until("all have left", || bridge.report().outgoing.iter().all(|queue| queue.queue_messages == 0)).await;
    bridge.bridge.stop().await.unwrap();
}
