//! Journal copies of forwarded messages.

use connector_api::memory::PublishResponse;
use mqbridge::mqqb::wire::MessageClass;
use test_support::machine::FakeQueueManager;
use test_support::orders_route::{ORDERS, arrived, asking, between, classes, marked, message, orders, send, treat};
use test_support::setup::Setup;

use super::{eventually, until};

const JOURNAL: &str = r"private$\orders;journal";

#[tokio::test]
async fn confirmed_messages_are_journaled_and_can_be_replayed() {
    let setup = Setup::new("", &[orders("journal = true", "")]);
    treat(&setup, PublishResponse::Nack);
    let running = setup.start().await;
    send(&running, (1..=100).map(message)).await;
    eventually("the route fails", || running.failing()).await;
    assert_eq!(running.depth(JOURNAL), 0, "nothing is confirmed");
    treat(&setup, PublishResponse::Accept);
    running.wait_for_depth(JOURNAL, 100).await;
    running.wait_for_depth(ORDERS, 0).await;
    assert_eq!(running.ordinals(JOURNAL), (1..=100).collect::<Vec<_>>());
    assert_eq!(running.peek(JOURNAL)[0].reason, None);
    let before = arrived(&setup).len();
    let tally =
        running.order(mqbridge::bridge::MoveRequest { limit: Some(3), ..between(JOURNAL, ORDERS) }).await.unwrap();
    assert_eq!(tally.messages, 3);
    until("they arrive again", || arrived(&setup)[before..] == [1, 2, 3]).await;
    assert_eq!(marked(&setup)[before..], [true; 3], "their consumers have had them");
    running.wait_for_depth(JOURNAL, 100).await;
    let refused = running.shift(ORDERS, JOURNAL, &[]).await.unwrap_err().to_string();
    assert!(refused.contains("holds only copies of forwarded messages"), "{refused}");
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn an_expired_copy_stays_in_the_journal_and_its_sender_hears_nothing() {
    let mut machine = FakeQueueManager::new("admin");
    machine.switch_on().await;
    let setup = Setup::new("", &[orders("journal = true", "")]);
    setup.know(&[&machine]);
    let running = setup.start().await;
    let mut for_a_day = asking(&machine, 1);
    for_a_day.user.time_to_be_received = 86_400;
    send(&running, [for_a_day, message(2)]).await;
    running.wait_for_depth(JOURNAL, 2).await;
    setup.set_forward(2 * 86_400);
    let tally = running.shift(JOURNAL, ORDERS, &[]).await.unwrap();
    assert_eq!((tally.messages, tally.unfit), (1, 1));
    assert!(tally.unfit_reason.unwrap().contains("from.ignore_expiry"));
    until("the other arrives again", || arrived(&setup) == [1, 2, 2]).await;
    running.wait_for_depth(JOURNAL, 2).await;
    assert_eq!(running.depth("system$;deadletter"), 0);
    assert!(!classes(&machine).contains(&MessageClass::NACK_RECEIVE_TIMEOUT));
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_full_journal_skips_copies_without_blocking_the_route() {
    let setup = Setup::new("", &[orders("journal = true\njournal_quota = \"1 MiB\"", "")]);
    let running = setup.start().await;
    let large = |ordinal| {
        let mut message = message(ordinal);
        message.properties.set_body(vec![b'x'; 400_000].into(), 8);
        message
    };
    send(&running, (1..=5).map(large)).await;
    until("all arrive", || arrived(&setup) == [1, 2, 3, 4, 5]).await;
    running.wait_for_depth(ORDERS, 0).await;
    assert_eq!(running.ordinals(JOURNAL), [1, 2]);
    running.purge(JOURNAL).await.unwrap();
    send(&running, [large(6)]).await;
    running.wait_for_depth(JOURNAL, 1).await;
    running.bridge.stop().await.unwrap();
}
