//! Neither the bridge nor Windows mistakes distinct messages for duplicates, and failed deliveries leave a dead letter.

use std::collections::HashSet;

use connector_api::{IncomingMessage, Value};
use msmq::wire::{MessageClass, UserHeader, UserMessage};
use test_support::machine::FakeQueueManager;

use super::acknowledgments::send_as;
use super::{body, bridge_to_offline_machine, bridge_to_online_machine, until};
use crate::harness::setup::{Setup, incoming, route};
use crate::harness::transactional_receiver::{depth, final_ack, order_ack, put};

const SENDER: &str = "c778ca24-7c5a-4060-80c0-aeee428d53ae";

fn from_msmq(ordinal: u32, body: &str) -> IncomingMessage {
    IncomingMessage { message_id: Some(format!(r"{SENDER}\{ordinal}")), ..incoming(body) }
}

/// Counts distinct IDs. Windows drops a message whose ID it has seen in any queue (MS-MQQB 3.1.5.8.1).
fn distinct_ids(messages: &[UserMessage]) -> usize {
    messages.iter().map(UserMessage::id).collect::<HashSet<_>>().len()
}

fn with_original_id(messages: &[UserMessage]) -> usize {
    messages.iter().filter(|message| message.id().source.to_string() == SENDER).count()
}

#[tokio::test]
async fn copies_of_a_message_get_different_ids_only_on_one_machine() {
    let (mut one, mut other, mut alias) =
        (FakeQueueManager::new("one"), FakeQueueManager::new("other"), FakeQueueManager::new("alias"));
    alias.address = one.address;
    one.switch_on().await;
    other.switch_on().await;
    let routes = [("a", &one), ("b", &alias), ("c", &other), ("late", &one)]
        .map(|(name, machine)| (name, route(&machine.queue(name), "", "").replace("\"out\"", &format!("{name:?}"))));
    let setup = Setup::new("", &routes);
    setup.know(&[&one, &other, &alias]);
    let publish = |queue| (1..=10).for_each(|ordinal| setup.system.put(queue, from_msmq(ordinal, "event")));
    let bridge = setup.start().await;
    // The bridge distinguishes machines by their sessions, so open those first.
    for queue in ["a", "b", "c"] {
        setup.system.put(queue, incoming("first"));
    }
    tokio::join!(one.wait_for(2), other.wait_for(1));
    ["a", "b", "c"].into_iter().for_each(publish);
    one.wait_for(22).await;
    assert_eq!(with_original_id(&other.wait_for(11).await), 10);
    bridge.bridge.stop().await.unwrap();
    publish("late");
    let bridge = setup.start().await;
    let messages = one.wait_for(32).await;
    assert_eq!((distinct_ids(&messages), with_original_id(&messages)), (32, 10));
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn the_parts_of_a_split_message_all_arrive() {
    for (setting, kept) in [("", 1), ("message_id = \"new\"", 0)] {
        let (machine, setup, bridge) = bridge_to_online_machine("split", "", setting).await;
        for part in ["1", "2", "2", "3"] {
            let mut message = from_msmq(7, part);
            message.headers.set("msmq-redelivered", Value::Bool(true));
            setup.system.put("out", message);
        }
        let messages = machine.wait_for(3).await;
        assert_eq!(messages.iter().map(body).collect::<Vec<_>>(), ["1", "2", "3"]);
        assert_eq!((distinct_ids(&messages), with_original_id(&messages)), (3, kept));
        bridge.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_redelivery_with_a_reused_id_and_another_body_is_sent() {
    let (machine, setup, bridge) = bridge_to_online_machine("reused", "", "").await;
    let order =
        |body, redelivered| IncomingMessage { message_id: Some("order-17".into()), redelivered, ..incoming(body) };
    setup.system.put("out", order("created", false));
    machine.wait_for(1).await;
    setup.system.drop_connections("cut");
    setup.system.put("out", order("paid", true));
    assert_eq!(body(&machine.wait_for(2).await[1]), "paid");
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn by_default_a_refusal_leaves_a_dead_letter_before_and_after_the_order_acknowledgment() {
    let (machine, setup, bridge) = bridge_to_online_machine("refusing", "", "delivery = \"transactional\"").await;
    put(&setup, 0..2);
    let messages = machine.wait_for(2).await;
    let refusal = |at: usize| final_ack(machine.guid, &setup, &messages[at], MessageClass::NACK_ACCESS_DENIED);
    send_as(machine.guid, bridge.address, &[refusal(0), order_ack(machine.guid, &setup, &messages[1])]).await;
    send_as(machine.guid, bridge.address, &[refusal(1)]).await;
    assert_eq!((depth(&bridge, "system$;deadxact"), setup.system.unsettled("out")), (2, 0));
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn by_default_a_clock_jump_leaves_dead_letters() {
    for (delivery, queue) in [("transactional", "system$;deadxact"), ("recoverable", "system$;deadletter")] {
        let (_machine, setup, bridge) =
            bridge_to_offline_machine("jump", "", &format!("delivery = {delivery:?}")).await;
        put(&setup, 0..3);
        until("they are stored", || depth(&bridge, "outgoing:") == 3).await;
        setup.set_forward(5 * 86_400);
        until("they have expired", || depth(&bridge, "outgoing:") == 0 && setup.system.unsettled("out") == 0).await;
        assert_eq!(depth(&bridge, queue), 3);
        bridge.bridge.stop().await.unwrap();
    }
}

/// Otherwise short-lived messages would fill the dead-letter queue of the Windows machine.
#[tokio::test]
async fn by_default_windows_is_not_asked_to_keep_dead_letters() {
    let (machine, setup, bridge) = bridge_to_online_machine("plain", "", "").await;
    put(&setup, 0..1);
    assert!(!machine.wait_for(1).await[0].user.has(UserHeader::NEGATIVE_SOURCE_JOURNAL));
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn neither_a_reconnect_nor_a_stop_settles_early() {
    let (_machine, setup, bridge) = bridge_to_offline_machine("off", "settle_after = \"20m\"", "").await;
    put(&setup, 0..10);
    until("they are stored", || depth(&bridge, "outgoing:") == 10).await;
    setup.system.drop_connections("cut");
    until("they are delivered again", || setup.system.waiting("out") == 0).await;
    bridge.bridge.stop().await.unwrap();
    assert_eq!(setup.system.waiting("out"), 10);
    setup.system.disconnect("off");
    let bridge = setup.start().await;
    assert_eq!(depth(&bridge, "outgoing:"), 0, "another bridge may deliver them");
    bridge.bridge.stop().await.unwrap();
}
