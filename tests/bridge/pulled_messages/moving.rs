//! Moving, exporting and importing pulled messages.

use mqbridge::internals::bridge::{OperationCounts, Record};
use test_support::machine::FakeQueueManager;

use super::fixture::{DEAD_LETTERS, PLAIN, PULL, PULL_FAILED, PullSetup, flag, order, put, record, truncated};
use crate::harness::bridge::arrived as published;
use crate::harness::orders_route::{arrived, route, send, to};

#[tokio::test]
async fn a_message_keeps_its_kind_between_pulling_and_ordinary_routes() {
    let setup = PullSetup::new("", "");
    setup.system.disconnect("down");
    let running = setup.start().await;
    send(&running, [to("plain", 1)]).await;
    put(&running, PULL, [order(2).build()]).await;
    assert_eq!(running.shift(PLAIN, PULL, &[]).await.unwrap().messages, 1);
    assert_eq!(running.shift(PULL, PLAIN, &["label=order 2"]).await.unwrap().messages, 1);
    setup.system.reconnect();
    for message in published(&setup.system, 2).await {
        assert_eq!(message.headers.get("msmq-pulled-from").is_some(), message.address.exchange == "plain");
    }
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_move_that_cannot_work_is_refused_with_its_reason() {
    let others = [route("sealed", "", "[security]\nmode = 'transparent'"), route("secret", "privacy = 'required'", "")];
    let setup = PullSetup::with("", "", "", &others);
    let machine = FakeQueueManager::new("win01");
    setup.know(&[&machine]);
    let running = setup.start().await;
    put(&running, DEAD_LETTERS, [order(1).decrypted().build()]).await;
    for (target, why) in [
        (r"private$\sealed", "route sealed is transparent"),
        (r"private$\secret", "from.privacy of route secret"),
        (r"outgoing:DIRECT=OS:win01\private$\orders", "can't be sent to another machine"),
    ] {
        let OperationCounts { messages, unfit_reason, .. } = running.shift(DEAD_LETTERS, target, &[]).await.unwrap();
        assert!(messages == 0 && unfit_reason.as_ref().unwrap().contains(why), "{unfit_reason:?}");
    }
    let elsewhere = running.import(r"private$\sealed;later", &[record(&order(2).build())]).await.unwrap();
    assert_eq!(elsewhere.unfit_reason, None, "only the route's own queue forwards");
    assert_eq!(running.shift(DEAD_LETTERS, PULL, &[]).await.unwrap().messages, 1, "that is where it comes from");
    published(&setup.system, 1).await;
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn an_unreadable_message_can_be_selected_and_tried_again() {
    let setup = PullSetup::new("", "");
    let running = setup.start().await;
    put(&running, PULL, [truncated(1), truncated(2)]).await;
    running.wait_for_depth(PULL_FAILED, 2).await;
    let first = format!("id={}", order(1).id);
    assert_eq!(running.shift(PULL_FAILED, PULL, &[&first]).await.unwrap().messages, 1);
    running.wait_for_depth(PULL_FAILED, 2).await;
    assert_eq!((running.ordinals(PULL_FAILED), arrived(&setup)), (vec![2, 1], vec![]));
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn imported_marks_do_not_authenticate_a_pulled_message() {
    let setup = PullSetup::new("", "");
    let running = setup.start().await;
    running.import(PULL, &[Record { marks: 0b1001, ..record(&order(1).build()) }]).await.unwrap();
    assert!(!flag(&published(&setup.system, 1).await[0], "msmq-authenticated"));
    running.bridge.stop().await.unwrap();
}
