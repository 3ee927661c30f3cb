//! Routing keys that senders choose, and for which the broker has no binding.

use std::time::Duration;

use connector_api::Address;
use connector_api::memory::PublishResponse::{self, Accept, Unroutable};
use msmq::wire::{Guid, UserMessage, WideText};
use test_support::thread_log;

use super::{TIMEOUT, eventually, pass, until};
use crate::harness::bridge::{self, send_as};
use crate::harness::orders_route::{FAILED, ORDERS, arrived, message, orders, send, transactional};
use crate::harness::setup::{RunningBridge, Setup};

/// A route with the key `orders.{label}`. The messages with an odd number have the label `odd`, which has no binding.
fn setup(rest: &str) -> Setup {
    let (name, text) = orders("", rest);
    let setup = Setup::new("", &[(name, text.replace("\"x\"", "\"orders.{label}\""))]);
    treat(&setup, "odd", Unroutable);
    setup
}

fn treat(setup: &Setup, label: &str, response: PublishResponse) {
    setup.system.treat(Address { exchange: "orders".to_owned(), routing_key: format!("orders.{label}") }, response);
}

async fn let_it_retry(running: &RunningBridge) {
    until("the route fails", || running.failing().is_some()).await;
    for _ in 0..5 {
        pass(Duration::from_secs(10)).await;
    }
}

#[tokio::test]
async fn one_site_with_an_unbound_label_does_not_stop_the_other_eleven() {
    let setup = setup("");
    let running = setup.start().await;
    for site in 1..=12_u8 {
        let source = Guid::from_random([site; 16]);
        let mut message = bridge::message(source, r"OS:bridge01\private$\orders", site.into());
        message.properties.label = Some(WideText::from_text(if site == 1 { "odd" } else { "even" }));
        send_as(source, running.address, [message]).await;
    }
    running.wait_for_depth(FAILED, 1).await;
    until("the others", || arrived(&setup) == (2..=12).collect::<Vec<_>>()).await;
    let [failed] = running.peek(FAILED).try_into().unwrap();
    assert_eq!(failed.class.as_deref(), Some("NACK_BAD_DST_Q"));
    assert!(failed.reason.unwrap().contains("unroutable"));

    treat(&setup, "odd", Accept);
    running.replay(FAILED).await;
    until("the replayed message", || arrived(&setup).last() == Some(&1)).await;
}

#[tokio::test]
async fn the_other_messages_of_a_transactional_sender_keep_their_order() {
    let setup = setup("");
    let running = setup.start().await;
    send(&running, (1..=8).map(transactional)).await;
    running.wait_for_depth(ORDERS, 0).await;
    assert_eq!((arrived(&setup), running.ordinals(FAILED)), (vec![2, 4, 6, 8], vec![1, 3, 5, 7]));
}

#[tokio::test]
async fn while_nothing_is_bound_all_messages_wait_and_then_arrive_in_order() {
    let setup = setup("");
    treat(&setup, "even", Unroutable);
    let running = setup.start().await;
    send(&running, (1..=6).map(transactional)).await;
    let_it_retry(&running).await;
    assert_eq!((running.depth(ORDERS), running.depth(FAILED)), (6, 0));

    // No round of attempts is under way while the connection is down.
    setup.system.disconnect("to bind the queue");
    pass(Duration::from_secs(10)).await;
    treat(&setup, "odd", Accept);
    treat(&setup, "even", Accept);
    setup.system.reconnect();
    pass(Duration::from_secs(10)).await;
    running.wait_for_depth(ORDERS, 0).await;
    assert_eq!(arrived(&setup), [1, 2, 3, 4, 5, 6]);
}

#[tokio::test]
async fn a_route_that_asks_for_retries_waits_and_names_the_message_and_a_way_out() {
    thread_log::install();
    let setup = setup("[on_failure]\nunroutable = \"retry\"");
    let running = setup.start().await;
    let messages: Vec<UserMessage> = (1..=2).map(transactional).collect();
    let selection = format!("id={}", messages[0].id());
    send(&running, messages).await;
    let_it_retry(&running).await;
    assert_eq!(arrived(&setup), [0; 0]);
    let line = eventually("the remedy", || thread_log::take_lines("mqbridge queue move").pop()).await;
    assert!(line.contains(&format!("mqbridge queue move '{ORDERS}' '{FAILED}' --where '{selection}'")), "{line}");

    assert_eq!(running.shift(ORDERS, FAILED, &[&selection]).await.unwrap().messages, 1);
    pass(Duration::from_secs(10)).await;
    until("the next message", || arrived(&setup) == [2]).await;
}

#[tokio::test]
async fn a_binding_that_appears_between_two_attempts_is_reported_only_for_ordered_messages() {
    thread_log::install();
    for (make, warnings) in [(transactional as fn(u32) -> UserMessage, 1), (message, 0)] {
        let setup = setup("");
        setup.system.confirm_after(Duration::from_millis(300));
        let running = setup.start().await;
        // The bridge runs on this thread, so it cannot get the confirm before the next look.
        let probe = async {
            while arrived(&setup).is_empty() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            treat(&setup, "odd", Accept);
        };
        tokio::join!(send(&running, (1..=2).map(make)), tokio::time::timeout(TIMEOUT, probe)).1.unwrap();
        running.wait_for_depth(ORDERS, 0).await;
        assert_eq!(arrived(&setup), [2, 1]);
        assert_eq!(thread_log::take_lines("messages_overtaken").len(), warnings);
    }
}
