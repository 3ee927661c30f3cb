//! `"exchange:NAME"` as the destination for undeliverable messages, with each setting of `from.acknowledge`.

use std::time::Duration;

use connector_api::memory::PublishResponse;
use connector_api::{Address, Value};
use msmq::wire::{MessageClass, WideText};
use test_support::machine::FakeQueueManager;
use test_support::transactional_sender::TransactionalSender;

use super::until;
use crate::harness::orders_route::{
    FAILED, ORDERS, address, arrived, asking, classes, message, orders, ordinal, send, treat,
};
use crate::harness::setup::Setup;

const SETTINGS: [&str; 3] = ["stored", "safe", "confirmed"];

/// If the routing key is the label, the broker refuses messages with the label "bad".
fn setup(acknowledge: &str, from: &str, to: &str, routing_key: &str) -> Setup {
    let (name, text) = orders(
        &format!("acknowledge = \"{acknowledge}\"\n{from}"),
        &format!("{to}\n[on_failure]\nrefused = \"exchange:refused\"\nunroutable = \"exchange:nowhere\""),
    );
    let setup = Setup::new("", &[(name, text.replace("\"x\"", &format!("{routing_key:?}")))]);
    setup.system.treat(Address { routing_key: "bad".to_owned(), ..address() }, PublishResponse::Refuse);
    setup
}

fn exchange(name: &str) -> Address {
    Address { exchange: name.to_owned(), routing_key: "orders".to_owned() }
}

fn taken(setup: &Setup, name: &str) -> Vec<u32> {
    setup.system.take(&exchange(name)).iter().map(|message| ordinal(&message.message_id)).collect()
}

#[tokio::test]
async fn a_message_refused_within_a_full_window_goes_to_the_exchange_and_the_others_continue() {
    for setting in SETTINGS {
        let setup = setup(setting, "transactional = true", "", "{label}");
        setup.system.confirm_after(Duration::from_millis(5));
        let running = setup.start().await;
        let mut sender = TransactionalSender::new("win01", r"OS:bridge01\private$\orders");
        sender.connect(running.address).await;
        let mut messages: Vec<_> = (1..=64).map(|number| sender.message(number - 1, number)).collect();
        messages[31].properties.label = Some(WideText::from_text("bad"));
        sender.send(&messages).await;
        sender.wait_for_order(64).await;
        let mut finals: Vec<_> = (1..=64).map(|number| (number, MessageClass::ACK_RECEIVE)).collect();
        finals[31].1 = MessageClass::NACK_RECEIVE_REJECTED;
        sender.wait_for_finals(&finals).await;

        let [refused] = setup.system.take(&exchange("refused")).try_into().unwrap();
        assert_eq!(refused.message_id, messages[31].id().to_string());
        let class = Value::Int(MessageClass::NACK_RECEIVE_REJECTED.0.into());
        assert_eq!(refused.headers.get("msmq-refused-class"), Some(&class));
        assert_eq!(arrived(&setup), (1001..=1064).filter(|id| *id != 1032).collect::<Vec<_>>(), "{setting}");
        running.wait_for_depth(ORDERS, 0).await;
        assert_eq!(running.depth(FAILED) + running.depth("system$;deadxact"), 0);
        running.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_transient_exchange_failure_is_retried_before_the_sender_is_notified() {
    for (setting, from) in [("stored", "journal = true"), ("safe", ""), ("confirmed", "")] {
        let mut machine = FakeQueueManager::new("admin");
        machine.switch_on().await;
        let setup = setup(setting, from, "", "x");
        setup.know(&[&machine]);
        treat(&setup, PublishResponse::Refuse);
        setup.system.treat(exchange("refused"), PublishResponse::Nack);
        let running = setup.start().await;
        let is_told = || classes(&machine).contains(&MessageClass::NACK_RECEIVE_REJECTED);
        let mend = async {
            until("the route fails", || running.failing().is_some_and(|why| why.contains("\"refused\""))).await;
            assert_eq!((running.depth(ORDERS), is_told()), (1, false), "{setting}");
            setup.system.drop_connections("a restart");
            setup.system.treat(exchange("refused"), PublishResponse::Accept);
        };
        tokio::join!(send(&running, [asking(&machine, 1)]), mend);
        until("the sender is told", is_told).await;
        running.wait_for_depth(ORDERS, 0).await;
        assert_eq!(taken(&setup, "refused"), [1]);
        assert_eq!(running.depth(FAILED) + running.depth(r"private$\orders;journal"), 0);
        running.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_message_the_exchange_also_refuses_is_stored_with_both_reasons() {
    for (setting, treatment) in
        SETTINGS.into_iter().zip([PublishResponse::Refuse, PublishResponse::Unroutable, PublishResponse::Refuse])
    {
        let setup = setup(setting, "", "", "x");
        treat(&setup, PublishResponse::Unroutable);
        setup.system.treat(exchange("nowhere"), treatment);
        let running = setup.start().await;
        send(&running, (1..=40).map(message)).await;
        running.wait_for_depth(FAILED, 40).await;
        assert_eq!(running.ordinals(FAILED), (1..=40).collect::<Vec<_>>());
        let reason = running.peek(FAILED).remove(0).reason.unwrap();
        assert!(reason.contains("NO_ROUTE; exchange \"nowhere\" did not accept it"), "{reason}");
        running.bridge.stop().await.unwrap();
    }
}

/// Handling them one at a time would take 200 s.
#[tokio::test]
async fn unroutable_messages_in_a_row_share_their_round_trips() {
    let setup = setup("safe", "", "", "x");
    treat(&setup, PublishResponse::Unroutable);
    setup.system.confirm_after(Duration::from_millis(400));
    let running = setup.start().await;
    send(&running, (1..=500).map(message)).await;
    running.wait_for_depth(ORDERS, 0).await;
    assert_eq!(taken(&setup, "nowhere"), (1..=500).collect::<Vec<_>>());
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn dead_letters_go_to_the_exchange_only_in_confirmed_mode() {
    for (setting, expected) in [("safe", (vec![], 1)), ("confirmed", (vec![1], 0))] {
        let setup = setup(setting, "", "extension_limit = \"1 KiB\"\nextension_policy = \"dead-letter\"", "x");
        let running = setup.start().await;
        let mut long = message(1);
        long.properties.extension = vec![1; 2000].into();
        send(&running, [long]).await;
        running.wait_for_depth("system$;deadletter", expected.1).await;
        running.wait_for_depth(ORDERS, 0).await;
        assert_eq!((taken(&setup, "refused"), running.depth("system$;deadletter")), expected);
        running.bridge.stop().await.unwrap();
    }
}
