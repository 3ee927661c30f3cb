//! Messages that expire while their route can't forward.

use connector_api::Address;
use connector_api::memory::PublishResponse;
use msmq::wire::{MessageClass, UserMessage};
use test_support::machine::FakeQueueManager;

use super::{pass, until};
use crate::harness::orders_route::{ORDERS, arrived, asking, classes, marked, message, orders, send, treat};
use crate::harness::setup::Setup;

const DEAD_LETTERS: &str = "system$;deadletter";

fn lasting(seconds: u32, mut message: UserMessage) -> UserMessage {
    message.user.time_to_be_received = seconds;
    message
}

#[tokio::test]
async fn a_waiting_message_expires_and_its_sender_is_notified() {
    for trouble in ["down", "blocked", "full", "restart"] {
        let mut machine = FakeQueueManager::new("admin");
        machine.switch_on().await;
        let setup = Setup::new("", &[orders("", "")]);
        setup.know(&[&machine]);
        match trouble {
            "blocked" => setup.system.block("alarm"),
            "full" => treat(&setup, PublishResponse::Nack),
            _ => setup.system.disconnect("down"),
        }
        let mut running = setup.start().await;
        send(&running, [message(1), lasting(3600, asking(&machine, 2)), lasting(86_400, message(3))]).await;
        if trouble == "restart" {
            running.crash().await;
            running = setup.start().await;
        }
        setup.set_forward(7200);
        until(trouble, || classes(&machine).contains(&MessageClass::NACK_RECEIVE_TIMEOUT)).await;
        assert_eq!((running.ordinals(DEAD_LETTERS), running.ordinals(ORDERS)), (vec![2], vec![1, 3]), "{trouble}");
        match trouble {
            "blocked" => setup.system.unblock(),
            "full" => treat(&setup, PublishResponse::Accept),
            _ => setup.system.reconnect(),
        }
        running.wait_for_depth(ORDERS, 0).await;
        assert_eq!(arrived(&setup), [1, 3], "{trouble}");
        running.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_backlog_of_several_batches_expires_by_the_monotonic_clock() {
    let setup = Setup::new("", &[orders("", "")]);
    setup.system.disconnect("down");
    let running = setup.start().await;
    send(&running, (1..=700).map(|ordinal| lasting(600, message(ordinal)))).await;
    pass(std::time::Duration::from_secs(602)).await;
    running.wait_for_depth(DEAD_LETTERS, 700).await;
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_message_that_expires_after_a_nack_is_marked_when_it_is_replayed() {
    let setup = Setup::new("", &[orders("", "")]);
    treat(&setup, PublishResponse::Nack);
    let running = setup.start().await;
    send(&running, [lasting(3600, message(1))]).await;
    until("the route fails", || running.failing().is_some()).await;
    setup.set_forward(7200);
    running.wait_for_depth(DEAD_LETTERS, 1).await;
    setup.set_forward(0);
    treat(&setup, PublishResponse::Accept);
    running.shift(DEAD_LETTERS, ORDERS, &[]).await.unwrap();
    running.wait_for_depth(ORDERS, 0).await;
    assert_eq!(marked(&setup), [true]);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_failing_confirmed_route_expires_messages_to_its_exchange() {
    let setup =
        Setup::new("", &[orders("acknowledge = \"confirmed\"", "[on_failure]\nrefused = \"exchange:refused\"")]);
    treat(&setup, PublishResponse::Nack);
    let running = setup.start().await;
    let expire = async {
        running.wait_for_depth(ORDERS, 2).await;
        setup.set_forward(7200);
        running.wait_for_depth(ORDERS, 1).await;
        let refused = Address { exchange: "refused".to_owned(), routing_key: "orders".to_owned() };
        assert_eq!(setup.system.take(&refused).len(), 1);
        treat(&setup, PublishResponse::Accept);
    };
    tokio::join!(send(&running, [message(1), lasting(3600, message(2))]), expire);
    assert_eq!(arrived(&setup), [1]);
    running.bridge.stop().await.unwrap();
}
