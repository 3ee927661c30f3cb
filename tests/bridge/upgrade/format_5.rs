//! What format 5 has added: the ids that publishers have given their messages, and the list of senders.

use test_support::machine::FakeQueueManager;
use test_support::upgrade_fixtures::unpack;
use test_support::wait::{eventually, until};

use super::{DEAD_LETTERS, make_original, set_clock};
use crate::harness::bridge::store;
use crate::harness::orders_route::orders;
use crate::harness::setup::Builder;

/// A minute after the stop.
const RESTARTED_AT: i64 = 1_799_569_267;
const SENDER: &str = "3ad2b22e-0ba6-4b9c-a344-72c9f8f4b286";

#[tokio::test]
async fn messages_keep_the_ids_of_their_publishers_and_senders_stay_listed() {
    let (name, route) = orders("", "");
    let setup = Builder::in_process().impatient().route(name, &route).build();
    unpack("format-5", setup.path());
    make_original(&setup.path().join("state/store.watermark"));
    set_clock(&setup, RESTARTED_AT);
    let mut win01 = FakeQueueManager::new("win01");
    setup.know(&[&win01]);
    let running = setup.start_on(store(&setup.path().join("state")).await).await;

    let ids = |queue| running.peek(queue).into_iter().filter_map(|message| message.foreign_id).collect::<Vec<_>>();
    assert_eq!(ids(DEAD_LETTERS), ["id 1"]);
    assert_eq!(ids(r"outgoing:DIRECT=OS:win01\private$\orders"), ["id 2", "id 3"]);
    let listed = || running.bridge.view().senders().senders.into_iter().find(|it| it.source_machine.is_some());
    let sender = eventually("the list is loaded", listed).await;
    assert_eq!(sender.source_machine.as_deref(), Some(SENDER));
    assert_eq!(sender.last_message_at.as_deref(), Some("2027-01-10T08:19:56Z"));
    assert_eq!(sender.routes, ["orders"]);

    win01.switch_on().await;
    let notices = win01.wait_for(2).await;
    assert!(notices.iter().map(|message| &message.properties.body[..]).eq([b"notice 2", b"notice 3"]));
    until("the orders arrive", || setup.system.arrived().len() == 2).await;
    assert!(setup.system.arrived().iter().all(|order| order.body.bytes()[..] == *b"order"));
    running.crash().await;
}
