//! A pulled message causes no acknowledgment and no report, whatever happens to it: that is Windows' work.

use bytes::Bytes;
use connector_api::memory::PublishResponse;
use mqbridge::internals::bridge::Record;
use test_support::machine::FakeQueueManager;
use test_support::queued_packet::QueueForm;

use super::fixture::{
    DEAD_LETTERS, PLAIN, PULL, PULL_FAILED, PullSetup, TRANSACTIONAL_DEAD_LETTERS, now, order, put, record,
};
use crate::harness::orders_route::treat;
use crate::harness::setup::RunningBridge;

/// Returns a plain and a transactional message that ask for everything and expire in an hour.
fn forms() -> [QueueForm; 2] {
    [order(1), order(2).transactional(1, 0)].map(|form| {
        let form = form.asking_for_everything(r"OS:admin\private$\acks");
        QueueForm { sent_time: now(), time_to_be_received: 3600, ..form }
    })
}

fn asking() -> [Bytes; 2] {
    forms().map(|form| form.build())
}

/// Starts the bridge with the administration queue's machine in its directory.
async fn start(setup: &PullSetup) -> (RunningBridge, FakeQueueManager) {
    let admin = FakeQueueManager::new("admin");
    setup.know(&[&admin]);
    (setup.start().await, admin)
}

fn has_outgoing_queue(running: &RunningBridge) -> bool {
    running.bridge.view().queues().iter().any(|queue| queue.kind == "outgoing")
}

/// Waits until the messages have left their queue. An answer would have created an outgoing queue by then.
async fn assert_unanswered(running: RunningBridge, dead_letters: u64, what: &str) {
    running.wait_for_depth(PULL, 0).await;
    let depths = [DEAD_LETTERS, TRANSACTIONAL_DEAD_LETTERS].map(|queue| running.depth(queue));
    assert_eq!(depths, [dead_letters; 2], "{what}");
    assert!(!has_outgoing_queue(&running), "{what}");
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn not_for_any_answer_of_the_broker() {
    for (from, on_failure, response, dead_letters) in [
        ("", "", PublishResponse::Accept, 0),
        ("", "unroutable = 'drop'", PublishResponse::Unroutable, 0),
        ("", "unroutable = 'dead-letter'", PublishResponse::Unroutable, 1),
        ("", "refused = 'dead-letter'", PublishResponse::Refuse, 1),
        ("", "refused = 'exchange:refused'", PublishResponse::Refuse, 0),
        ("authenticate = 'required'", "refused = 'dead-letter'", PublishResponse::Accept, 1),
        ("authenticate = 'required'", "refused = 'exchange:refused'", PublishResponse::Accept, 0),
    ] {
        let setup = PullSetup::with("insecure_nacks = true", from, &format!("[on_failure]\n{on_failure}"), &[]);
        treat(&setup, response);
        let (running, _admin) = start(&setup).await;
        put(&running, PULL, asking()).await;
        assert_unanswered(running, dead_letters, on_failure).await;
    }
}

#[tokio::test]
async fn not_when_it_expires_in_the_queue() {
    let setup = PullSetup::new("", "");
    setup.system.disconnect("down");
    let (running, _admin) = start(&setup).await;
    put(&running, PULL, asking()).await;
    setup.set_forward(7200);
    assert_unanswered(running, 1, "expired").await;
}

#[tokio::test]
async fn not_when_an_operator_purges_or_dead_letters_it() {
    let setup = PullSetup::new("", "");
    setup.system.disconnect("down");
    let (running, _admin) = start(&setup).await;
    for queue in [PULL, PULL_FAILED] {
        put(&running, queue, asking()).await;
        assert_eq!(running.purge(queue).await.unwrap().messages, 2);
        put(&running, queue, asking()).await;
        for dead_letters in [DEAD_LETTERS, TRANSACTIONAL_DEAD_LETTERS] {
            assert_eq!(running.shift(queue, dead_letters, &[]).await.unwrap().messages, 1);
        }
    }
    assert_unanswered(running, 2, "an operator").await;
}

/// Shows that the other tests would notice an answer.
#[tokio::test]
async fn but_the_same_packet_from_a_session_is_answered() {
    let setup = PullSetup::new("", "");
    let (running, _admin) = start(&setup).await;
    let [form, _] = forms();
    let frame = QueueForm { destination: r"OS:bridge01\private$\plain".to_owned(), ..form }.build();
    assert_eq!(running.import(PLAIN, &[Record { frame, ..record(&[]) }]).await.unwrap().messages, 1);
    running.wait_for_depth(PLAIN, 0).await;
    assert!(has_outgoing_queue(&running));
    running.crash().await;
}
