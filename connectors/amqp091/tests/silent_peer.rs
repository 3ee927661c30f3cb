//! Connection attempts to a peer that accepts but never responds leak no threads.
//!
//! This is a separate test binary because it counts the threads of the process.
#![cfg(test)]

use std::fs;
use std::net::TcpListener;
use std::time::Duration;

use connector_amqp091::Amqp091Connector;
use connector_api::{BrokerConfig, Connector, Status};
use tokio::time::{sleep, timeout};

const TIMEOUT: Duration = Duration::from_secs(120);

/// The name of lapin's per-connection I/O thread, as Linux reports it.
const LAPIN_THREAD: &str = "lapin-io-loop";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn attempts_at_a_silent_peer_leave_no_threads_behind() {
    let peer = TcpListener::bind("127.0.0.1:0").unwrap();
    let uri = format!("amqp://guest:guest@{}/%2f?connection_timeout=100", peer.local_addr().unwrap());
    let connector = Amqp091Connector::new("silent", BrokerConfig::new(vec![uri.parse().unwrap()])).unwrap();
    let mut status = connector.status();
    // On a busy machine an attempt may time out before the handshake.
    let many = |status: &Status| {
        let Status::Connecting { attempt: 5.., fault: Some(fault) } = status else { return false };
        let reason = fault.reveal().reason.clone();
        reason.contains("no answer to the AMQP handshake within 0.1 s")
    };
    let seen = timeout(TIMEOUT, status.wait_for(many)).await.is_ok();
    assert!(seen, "{:?}", *connector.status().borrow());
    wait_for_threads(2, "after five attempts").await;

    connector.close().await;
    wait_for_threads(0, "after closing").await;
}

/// Waits until at most `most` lapin threads remain. Attempts continue meanwhile, so leaked threads would accumulate.
async fn wait_for_threads(most: usize, when: &str) {
    let wait = async {
        while lapin_threads() > most {
            sleep(Duration::from_millis(20)).await;
        }
    };
    assert!(timeout(TIMEOUT, wait).await.is_ok(), "{} threads are left {when}", lapin_threads());
}

fn lapin_threads() -> usize {
    let names = fs::read_dir("/proc/self/task").unwrap().flatten();
    let names = names.filter_map(|task| fs::read_to_string(task.path().join("comm")).ok());
    names.filter(|name| name.trim() == LAPIN_THREAD).count()
}
