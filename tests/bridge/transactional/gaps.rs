//! A sender may leave the messages that a session has acknowledged to its resend timer, and begin its next session with a
//! later one. The order acknowledgment of that one must not delete them.

use msmq::wire::{DeliveryMode, MessageClass, TxSequenceId};
use test_support::transactional_sender::{SEQUENCE, TransactionalSender, order_body};

use super::sequencing::{QUEUE, arrived, called, numbers};
use super::until;
use crate::harness::setup::{RunningBridge, Setup, inward};

const MODES: [&str; 3] = ["stored", "safe", "confirmed"];
const ALIAS: &str = r"OS:shop\private$\orders";

fn from(acknowledge: &str) -> String {
    format!("transactional = true\nacknowledge = '{acknowledge}'")
}

/// Lets the bridge drop the messages 1 to 3 for their name, and restarts it with that name.
async fn after_three_dropped(acknowledge: &str, queue: &str) -> (Setup, RunningBridge, TransactionalSender) {
    let route = inward("orders", "orders", &from(acknowledge)) + "[on_failure]\nrefused = 'exchange:refused'\n";
    let setup = Setup::new("accept_as = []", &[("in", route)]);
    let bridge = setup.start().await;
    let mut sender = TransactionalSender::new("win01", queue);
    sender.connect(bridge.address).await;
    sender.send_numbers(1..=3).await;
    bridge.crash().await;
    setup.edit("accept_as = []", "accept_as = ['shop']");
    let bridge = setup.start().await;
    sender.connect(bridge.address).await;
    (setup, bridge, sender)
}

#[tokio::test]
async fn a_later_message_waits_for_those_that_were_dropped_for_their_name() {
    for acknowledge in MODES {
        let (setup, _bridge, sender) = after_three_dropped(acknowledge, ALIAS).await;
        sender.send_numbers(4..=5).await;
        sender.send_numbers(1..=5).await;
        sender.wait_for_order(5).await;
        until("the last one", || arrived(&setup).contains(&"5".to_owned())).await;
        assert_eq!(arrived(&setup), numbers(1..=5), "{acknowledge}");
    }
}

/// The dropped messages have expired, or another bridge has taken them.
#[tokio::test]
async fn the_message_that_a_sender_goes_back_to_is_its_oldest() {
    for acknowledge in MODES {
        let (setup, _bridge, sender) = after_three_dropped(acknowledge, ALIAS).await;
        sender.send_numbers(4..=5).await;
        sender.send_numbers(3..=5).await;
        sender.wait_for_order(5).await;
        until("the last one", || arrived(&setup).contains(&"5".to_owned())).await;
        assert_eq!(arrived(&setup), numbers(3..=5), "{acknowledge}");
    }
}

#[tokio::test]
async fn a_sender_that_resends_only_in_new_sessions_gets_through() {
    let (setup, bridge, mut sender) = after_three_dropped("stored", ALIAS).await;
    for minutes in [5, 10] {
        sender.send_numbers(4..=5).await;
        assert_eq!((bridge.report().routes[0].queue_messages, arrived(&setup).len()), (0, 0));
        sender.disconnect();
        setup.set_forward(minutes * 60);
        sender.connect(bridge.address).await;
    }
    sender.send_numbers(4..=5).await;
    until("both", || arrived(&setup) == numbers(4..=5)).await;
}

#[tokio::test]
async fn a_refusal_does_not_acknowledge_dropped_messages() {
    for (queue, class) in
        [(r"OS:shop\private$\nothing", MessageClass::NACK_BAD_DST_Q), (ALIAS, MessageClass::NACK_HOP_COUNT_EXCEEDED)]
    {
        let (_setup, _bridge, sender) = after_three_dropped("stored", queue).await;
        let mut messages = [4, 1, 2, 3, 4].map(|number| sender.message(number - 1, number));
        for message in messages.iter_mut().filter(|_| queue == ALIAS) {
            message.user.flags |= 0x1E;
        }
        sender.send(&messages).await;
        until("four refusals", || sender.finals().len() >= 4).await;
        assert_eq!(sender.finals(), [1, 2, 3, 4].map(|number| (number, class)));
    }
}

/// A route with `acknowledge = "confirmed"` closes the session instead of dropping a message.
#[tokio::test]
async fn a_later_message_waits_for_those_that_were_dropped_as_out_of_order() {
    for acknowledge in ["stored", "safe"] {
        let (setup, bridge, mut sender) = called("", &from(acknowledge)).await;
        sender.send_numbers(1..=1).await;
        sender.wait_for_order(1).await;
        sender.send_numbers(3..=4).await;
        bridge.crash().await;
        let bridge = setup.start().await;
        sender.connect(bridge.address).await;
        sender.send_numbers(5..=5).await;
        sender.send_numbers(2..=5).await;
        until("the last one", || arrived(&setup).contains(&"5".to_owned())).await;
        // The crash may repeat the first.
        assert!(arrived(&setup).ends_with(&numbers(1..=5)), "{acknowledge}: {:?}", arrived(&setup));
    }
}

/// MS-MQQB 3.1.5.6 lets a sender delete by number, whatever sequence the acknowledgment names.
#[tokio::test]
async fn a_dropped_message_gets_no_order_acknowledgment_of_an_earlier_sequence() {
    let (_setup, bridge, sender) = called("", "transactional = true").await;
    sender.send_numbers(1..=9).await;
    sender.wait_for_order(9).await;
    let next = TxSequenceId { ordinal: 2, ..SEQUENCE };
    // Number 0 is never in turn, so the bridge drops it and what follows.
    let messages = [(0, 0), (1, 2)].map(|(previous, number)| {
        let mut message = sender.message(previous, number);
        let DeliveryMode::Transactional(header) = &mut message.delivery else { panic!("it is transactional") };
        header.sequence_id = next;
        message
    });
    let before = sender.ordered().len();
    sender.send(&messages).await;
    // An acknowledgment for those would arrive before the one for this message.
    let other = TransactionalSender::new("win01", &QUEUE.replace("OS:bridge01", "TCP:127.0.0.1"));
    sender.send(&[other.message(0, 50)]).await;
    until("its acknowledgment", || sender.ordered().contains(&50)).await;
    assert_eq!(
        sender.order_acks()[before..].iter().map(|ack| order_body(ack).sequence_number).collect::<Vec<_>>(),
        [50]
    );
    bridge.bridge.stop().await.unwrap();
}
