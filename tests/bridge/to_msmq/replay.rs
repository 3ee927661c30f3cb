//! An operator resends dead letters to their original destination.

use mqbridge::internals::bridge::OperationCounts;
use msmq::wire::{MessageClass, UserMessage};

use super::acknowledgments::send_as;
use super::transactional::setup;
use super::{body, bridge_to_offline_machine, until};
use crate::harness::queue_admin::MoveRequest;
use crate::harness::setup::RunningBridge;
use crate::harness::transactional_receiver::{depth, final_ack, header, order_ack, put};

const DEADXACT: &str = "system$;deadxact";

async fn shift(bridge: &RunningBridge, from: &str, to: &str, limit: Option<u64>) -> OperationCounts {
    let order = MoveRequest { from: from.to_owned(), to: to.to_owned(), limit, ..MoveRequest::default() };
    let mut moving = order.begin(bridge.bridge.view().internal()).unwrap();
    while moving.step().await.unwrap() {}
    moving.tally().clone()
}

#[tokio::test]
async fn replayed_expired_messages_get_a_fresh_time_limit() {
    for (delivery, dead) in [("transactional", DEADXACT), ("recoverable", "system$;deadletter")] {
        let (mut machine, setup, bridge) =
            bridge_to_offline_machine("renewed", "", &format!("delivery = {delivery:?}")).await;
        put(&setup, 0..3);
        until("they are stored", || depth(&bridge, "outgoing:") == 3).await;
        setup.set_forward(5 * 86_400);
        until("they have expired", || depth(&bridge, dead) == 3).await;
        machine.switch_on().await;
        let tally = shift(&bridge, dead, &format!("outgoing:{}", machine.queue("q")), None).await;
        assert_eq!((tally.messages, depth(&bridge, dead)), (3, 0), "{tally:?}");
        assert_eq!(machine.wait_for(3).await.iter().map(body).collect::<Vec<_>>(), ["0", "1", "2"]);
        bridge.crash().await;
    }
}

#[tokio::test]
async fn a_replayed_message_gets_a_new_sequence_position_and_can_be_refused_again() {
    let (machine, setup) = setup("again", "", "dead_letter = true").await;
    let bridge = setup.start().await;
    put(&setup, 0..1);
    for round in 1..=2 {
        let message = machine.wait_for(round).await.pop().unwrap();
        let refusal = final_ack(machine.guid, &setup, &message, MessageClass::NACK_ACCESS_DENIED);
        send_as(machine.guid, bridge.address, &[order_ack(machine.guid, &setup, &message)]).await;
        send_as(machine.guid, bridge.address, &[refusal]).await;
        assert_eq!(shift(&bridge, DEADXACT, &format!("outgoing:{}", machine.queue("q")), None).await.messages, 1);
    }
    let messages = machine.wait_for(3).await;
    assert!(messages.iter().all(|message| message.id() == messages[0].id()));
    assert!(messages.is_sorted_by(|before, after| header(before).sequence_number < header(after).sequence_number));
    bridge.crash().await;
}

#[tokio::test]
async fn the_messages_behind_one_that_is_moved_out_do_not_wait_for_it() {
    let (machine, setup) = setup("unblocked", "", "").await;
    let bridge = setup.start().await;
    put(&setup, 0..2);
    machine.wait_for(2).await;
    let outgoing = format!("outgoing:{}", machine.queue("q"));
    let elsewhere = shift(&bridge, &outgoing, r"outgoing:DIRECT=OS:other.invalid\private$\q", None).await;
    assert_eq!((elsewhere.messages, elsewhere.unfit), (0, 2));
    assert_eq!(shift(&bridge, &outgoing, DEADXACT, Some(1)).await.messages, 1);
    let names_no_predecessor =
        |message: &UserMessage| body(message) == "1" && header(message).previous_sequence_number == 0;
    until("the second one is sent again", || machine.inbox.messages().iter().any(names_no_predecessor)).await;
    until("both are settled", || setup.system.unsettled("out") == 0).await;
    bridge.crash().await;
}
