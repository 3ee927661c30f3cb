//! Measures how a machine that floods the bridge with new keys slows machines whose keys are cached.
//!
//! The flooder waits for acknowledgments and uses little CPU itself; the work that it causes shows in the bridge's CPU
//! time.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::TIMEOUT;
use super::daemon::{Bridge, route};
use super::queues::Queue;
use super::senders::{Flood, from_elsewhere};
use super::stats::Table;
use super::trial::Trial;

pub(super) async fn compare(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    let flooded = queue.other().await;
    let honest = Trial { is_sealed: true, ..Trial::of(messages) };
    let alone = honest.run(queue).await;
    table.add("nobody floods", alone.beside(alone));
    for flood in Flood::ALL {
        let directory = tempfile::tempdir().unwrap();
        let routes = [("bench", route("bench", &queue.name, "safe")), ("flood", route("flood", &flooded.name, "safe"))];
        let bridge = Bridge::with_routes(directory.path(), &queue.uri(), &routes, "");
        let (packets, acknowledged) = (flood.packets(&bridge.public_key()), Arc::new(AtomicUsize::new(0)));
        let flooder = tokio::spawn(flood.run(from_elsewhere(bridge.address).await, packets, Arc::clone(&acknowledged)));
        // Let the flood start first.
        while acknowledged.load(Ordering::Relaxed) < flood.unhindered() {
            assert!(bridge.started.elapsed() < TIMEOUT, "the flood does not begin");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        table.add(flood.title(), honest.on(&bridge, queue).await.beside(alone));
        flooder.abort();
        flooded.purge().await;
    }
}
