//! Outlets that open their channel only for a message.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use connector_api::conformance::numbered;
use testkit::ScriptedBroker;

use crate::peer::{BrokerClient, connector, open, settle};

const CHANNEL_OPEN: (u16, u16) = (20, 10);
/// The routes that keep a channel.
const STANDING_OUTLETS: usize = 32;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_channel_that_does_not_open_fails_its_messages_with_a_remedy() {
    let is_silent = Arc::new(AtomicBool::new(false));
    let broker = ScriptedBroker::start({
        let is_silent = Arc::clone(&is_silent);
        move |call| (call.method == CHANNEL_OPEN && is_silent.load(Ordering::Relaxed)).then(Vec::new)
    });
    let broker = broker.unwrap();
    let connector = connector(&[&broker.uri()]);
    let mut outlets = Vec::new();
    for number in 0..=STANDING_OUTLETS {
        outlets.push(open(&connector, &format!("route-{number}")).await);
    }
    is_silent.store(true, Ordering::Relaxed);
    let burst = vec![numbered(&BrokerClient::nowhere(), 1)];
    let error = settle(outlets[STANDING_OUTLETS].deliver(burst).await).await.remove(0).unwrap_err();
    let fault = error.fault();
    assert_eq!(fault.reveal().cause, "the broker has not opened a channel in time");
    assert!(fault.reveal().remedy.as_ref().unwrap().contains("check its load"));
}
