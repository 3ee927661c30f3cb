//! A connection that fails between two steps of lapin.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use connector_api::Connector;
use futures_util::FutureExt;
use testkit::ScriptedBroker;
use tokio::time::timeout;

use crate::peer::{TIMEOUT, connector};

const DECLARE: (u16, u16) = (50, 10);
/// Time for the threads of lapin and of the broker. If it is too short, the test passes without meeting the case.
const PAUSE: Duration = Duration::from_millis(200);

/// lapin's I/O thread ends first, and a task marks the connection as failed later. With a single thread, the test keeps
/// that task from running.
#[tokio::test]
async fn a_channel_that_is_requested_as_the_connection_fails_is_opened_on_the_next_one() {
    let declarations = AtomicU32::new(0);
    let broker = ScriptedBroker::start(move |call| {
        let is_second = call.method == DECLARE && declarations.fetch_add(1, Ordering::Relaxed) == 1;
        is_second.then(|| b"this is not a frame".to_vec())
    });
    let broker = broker.unwrap();
    let connector = connector(&[&broker.uri()]);
    let count = || connector.queue_counts("inward", "queue");
    assert!(timeout(TIMEOUT, count()).await.unwrap().is_some());

    let mut failing = count();
    assert!((&mut failing).now_or_never().is_none());
    std::thread::sleep(PAUSE);
    // The runtime tells the I/O thread of the answer.
    tokio::task::yield_now().await;
    std::thread::sleep(PAUSE);

    assert!(timeout(TIMEOUT, count()).await.expect("the request is repeated on a new connection").is_some());
    drop(failing);
    connector.close().await;
}
