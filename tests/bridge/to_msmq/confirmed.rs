//! With `from.acknowledge = "confirmed"` the broker keeps each message until the destination has it.

use std::time::Duration;

use msmq::wire::MessageClass;

use super::acknowledgments::send_as;
use super::{bridge_to_offline_machine, bridge_to_online_machine, pass, until};
use crate::harness::setup::RunningBridge;
use crate::harness::transactional_receiver::{final_ack, order_ack, put};

const CONFIRMED: &str = "acknowledge = \"confirmed\"\nsettle_after = \"1s\"";

async fn wait_for_state(bridge: &RunningBridge, state: &str) {
    until(state, || bridge.report().return_routes[0].state == state).await;
}

#[tokio::test]
async fn nothing_is_consumed_while_the_destination_is_off() {
    let (mut machine, setup, bridge) = bridge_to_offline_machine("outages", CONFIRMED, "").await;
    for round in 0..2 {
        wait_for_state(&bridge, "failing").await;
        put(&setup, round..round + 1);
        for _ in 0..5 {
            pass(Duration::from_secs(2)).await;
        }
        let waiting = setup.system.drain("out");
        assert_eq!(waiting.iter().map(|message| message.redelivered).collect::<Vec<_>>(), [false]);
        put(&setup, round..round + 1);
        machine.switch_on().await;
        machine.wait_for(round as usize + 1).await;
        until("it is settled", || setup.system.unsettled("out") == 0).await;
        wait_for_state(&bridge, "forwarding").await;
        machine.switch_off().await;
    }
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_destination_that_acknowledges_nothing_costs_one_redelivery_and_its_refusal_reaches_the_broker() {
    let (machine, setup, bridge) = bridge_to_online_machine("stalled", CONFIRMED, "delivery = \"transactional\"").await;
    put(&setup, 0..2);
    let messages = machine.wait_for(2).await;
    pass(Duration::from_secs(121)).await;
    until("they are returned", || setup.system.waiting("out") == 2).await;
    for _ in 0..20 {
        pass(Duration::from_secs(2)).await;
        assert_eq!(setup.system.waiting("out"), 2);
    }
    let refusal = final_ack(machine.guid, &setup, &messages[0], MessageClass::NACK_ACCESS_DENIED);
    send_as(machine.guid, bridge.address, &[refusal, order_ack(machine.guid, &setup, &messages[1])]).await;
    until("they are settled", || setup.system.waiting("out") + setup.system.unsettled("out") == 0).await;
    assert_eq!(setup.system.refused("out").iter().map(|message| &message.body[..]).collect::<Vec<_>>(), [b"0"]);
    assert_eq!(bridge.report().return_routes[0].duplicates, 2);
    bridge.bridge.stop().await.unwrap();
}
