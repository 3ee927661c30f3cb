//! A pulled message that can't be forwarded is kept, in order and with its bytes.

use bytes::Bytes;
use connector_api::{Address, Value};
use mqbridge::internals::bridge::Disclosure;
use test_support::queued_packet::QueueForm;
use test_support::thread_log;
use test_support::wait::until;

use super::fixture::{
    DEAD_LETTERS, PLAIN, PULL, PULL_FAILED, PullSetup, frame, order, put, reasons, refusals, truncated,
};
use crate::harness::orders_route::{arrived, route};

const LIMIT: &str = "max_message = '64 KiB'";

fn large(ordinal: u32) -> QueueForm {
    QueueForm::new(ordinal, vec![7; 70_000])
}

#[tokio::test]
async fn unreadable_and_oversized_packets_are_set_aside_in_order() {
    thread_log::install();
    for is_transactional in [false, true] {
        let setup = PullSetup::with(LIMIT, "", "", &[]);
        let running = setup.start().await;
        let build = |form: QueueForm| if is_transactional { form.transactional(1, 0).build() } else { form.build() };
        let refused = [build(large(2)), truncated(3), Bytes::new(), build(large(5))];
        put(&running, PULL, [&[build(order(1))], &refused[..], &[build(order(6))]].concat()).await;
        running.wait_for_depth(PULL, 0).await;
        assert_eq!(arrived(&setup), [1, 6]);
        let kept: Vec<_> = running.export(PULL_FAILED).into_iter().map(|record| record.frame).collect();
        assert!(kept == refused.map(|packet| frame(&packet)), "{:?}", running.peek(PULL_FAILED));
        let reasons = reasons(&running, PULL_FAILED);
        assert!(reasons[0].contains("queue_manager.max_message allows 65536"), "{reasons:?}");
        assert!(reasons[1].contains("pulled from Windows: malformed packet: BaseHeader.PacketSize"), "{reasons:?}");
        assert_eq!(refusals(&running, "too-large", 2).await, [("too-large".to_owned(), 2)]);
        let log = thread_log::take_lines("WARN");
        let count = |event: &str| log.iter().filter(|line| line.contains(event)).count();
        assert_eq!((count("message_refused"), count("message_set_aside")), (2, 4), "{log:#?}");
        running.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_refusal_exchange_gets_the_stored_form_under_its_own_content_type() {
    let setup = PullSetup::with(LIMIT, "", "[on_failure]\nrefused = 'exchange:refused'", &[]);
    let running = setup.start().await;
    let refused = [truncated(1), large(2).build()];
    put(&running, PULL, refused.clone()).await;
    running.wait_for_depth(PULL, 0).await;
    let taken = setup.system.take(&Address { exchange: "refused".to_owned(), routing_key: "orders".to_owned() });
    assert_eq!(taken.len(), 2);
    for ((message, packet), ordinal) in taken.iter().zip(refused).zip(1..) {
        assert_eq!(message.content_type, "application/vnd.mqbridge.pulled-packet");
        assert!(*message.body.bytes() == frame(&packet) && message.message_id == order(ordinal).id.to_string());
        assert!(matches!(message.headers.get("msmq-refused-reason"), Some(Value::Text(_))));
    }
    assert_eq!(refusals(&running, "too-large", 1).await, [("too-large".to_owned(), 1)]);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_refused_message_waits_while_the_dead_letter_queue_is_full() {
    let plain = route("plain", "", "[on_failure]\nrefused = 'dead-letter'");
    let setup = PullSetup::with(&format!("{LIMIT}\n[store]\ndead_letter_quota = '1 MiB'"), "", "", &[plain]);
    let running = setup.start().await;
    let huge = |ordinal| QueueForm::new(ordinal, vec![7; 700_000]).build();
    put(&running, PLAIN, [huge(1), huge(2), order(3).build()]).await;
    let is_blocked = |reason: &String| reason.contains("cannot move it to system$;deadletter");
    until("the route waits", || running.report().routes.iter().any(|it| it.reason.iter().any(is_blocked))).await;
    assert_eq!((running.ordinals(DEAD_LETTERS), running.ordinals(PLAIN)), (vec![1], vec![2, 3]));
    running.purge(DEAD_LETTERS).await.unwrap();
    running.wait_for_depth(PLAIN, 0).await;
    assert_eq!((running.ordinals(DEAD_LETTERS), arrived(&setup)), (vec![2], vec![3]));
    assert_eq!(refusals(&running, "too-large", 2).await, [("too-large".to_owned(), 2)], "each counts once");
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_route_that_has_become_transparent_publishes_no_pulled_message() {
    let setup = PullSetup::new("", "");
    setup.system.disconnect("down");
    let running = setup.start().await;
    put(&running, PLAIN, [order(1).decrypted().build()]).await;
    running.bridge.stop().await.unwrap();
    let (_, transparent) = route("plain", "", "[security]\nmode = 'transparent'");
    std::fs::write(setup.path().join("routes/plain.toml"), transparent).unwrap();
    setup.system.reconnect();
    let running = setup.start().await;
    running.wait_for_depth(PLAIN, 0).await;
    assert!(reasons(&running, &format!("{PLAIN};failed"))[0].contains("the route is transparent"));
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn the_status_page_shows_no_body_that_windows_may_have_decrypted() {
    let setup = PullSetup::new("", "");
    let running = setup.start().await;
    put(&running, PULL_FAILED, [order(1).build(), order(2).decrypted().build(), truncated(3)]).await;
    let queues = running.bridge.view().internal().set_aside(Disclosure::Beginning(1000));
    let shown = queues[0].newest.iter().map(|row| (row.message_id.clone(), row.body.clone().map(|body| body.shown)));
    let expected = [(3, None), (2, None), (1, Some("body 1".to_owned()))];
    assert_eq!(shown.collect::<Vec<_>>(), expected.map(|(ordinal, body)| (Some(order(ordinal).id.to_string()), body)));
    running.bridge.stop().await.unwrap();
}
