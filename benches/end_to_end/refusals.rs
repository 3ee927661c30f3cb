//! Measures how a machine that floods the bridge with messages for a mistyped queue slows a healthy route.
//!
//! Each ratio compares with the same program without a flood. The flooder sends as fast as it is acknowledged, so the
//! last column shows how much the bridge refused meanwhile.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use msmq::session::SendToken;

use super::TIMEOUT;
use super::daemon::{Bridge, route};
use super::flow::Flow;
use super::program::Program;
use super::queues::Queue;
use super::senders::{Sender, connect, from_elsewhere};
use super::stats::{Stats, Table};
use super::trial::Trial;

/// The rows of the program under test, each with its addition to the main file.
const KEEPING: [(&str, &str); 3] = [
    ("flood kept", ""),
    ("flood, quota full", "[store]\nrefused_quota = '1 MiB'\n"),
    ("flood, keeping off", "[store]\nrefused_quota = 0\n"),
];
/// Other programs may not know `refused_quota`.
const DEFAULTS: [(&str, &str); 1] = [("flood", "")];
/// Messages that are refused before the measurement begins. They fill the small quota.
const HEAD_START: usize = 2048;

pub(super) async fn compare(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    for acknowledge in ["safe", "stored"] {
        let trial = Trial { acknowledge, ..Trial::of(messages) };
        for program in Program::all() {
            let route = route("bench", &queue.name, acknowledge);
            let alone = trial.run_with(&program, queue).await.0;
            let mut add = |title: &str, stats: Stats, refused: f64| {
                let cells = [stats.beside(alone), vec![("refused/s", refused)]].concat();
                table.add(format!("{acknowledge}, {title}{}", program.suffix), cells);
            };
            add("alone", alone, 0.0);
            for (title, store) in if program.suffix.is_empty() { &KEEPING[..] } else { &DEFAULTS[..] } {
                let directory = tempfile::tempdir().unwrap();
                Bridge::configure(directory.path(), &queue.uri(), &[("bench", route.clone())], store);
                let (stats, refused) = flooded(trial, &Bridge::start(&program, directory.path()), queue).await;
                add(title, stats, refused);
            }
        }
    }
}

/// Runs the trial during a flood. Also returns the messages a second that were refused.
async fn flooded(trial: Trial, bridge: &Bridge, queue: &Queue<'_>) -> (Stats, f64) {
    let acknowledged = Arc::new(AtomicUsize::new(0));
    let flooder = tokio::spawn(flood(from_elsewhere(bridge.address).await, Arc::clone(&acknowledged)));
    while acknowledged.load(Ordering::Relaxed) < HEAD_START {
        assert!(bridge.started.elapsed() < TIMEOUT && !flooder.is_finished(), "the flood does not begin");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let (before, began) = (acknowledged.load(Ordering::Relaxed), Instant::now());
    let stats = trial.on(bridge, queue).await;
    let refused = (acknowledged.load(Ordering::Relaxed) - before) as f64 / began.elapsed().as_secs_f64();
    flooder.abort();
    assert!(flooder.await.is_err_and(|error| error.is_cancelled()), "the flood ended early");
    (stats, refused)
}

/// Sends until it is aborted. Every message has a new id, because the bridge does not keep a duplicate.
async fn flood(address: SocketAddr, acknowledged: Arc<AtomicUsize>) {
    let (mut sender, mut session) = (Sender::clear(100), connect(address, Flow::MSMQ.window as u16).await);
    sender.to("bnech");
    loop {
        for packet in sender.packets(session.window_left()) {
            session.send(SendToken(0), packet, true).unwrap();
        }
        acknowledged.fetch_add(session.acknowledged().await.unwrap().len(), Ordering::Relaxed);
    }
}
