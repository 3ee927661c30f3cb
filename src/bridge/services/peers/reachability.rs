//! Reachability checks that a route makes on its destination before it consumes a message.

use std::sync::Arc;
use std::time::Duration;

use connector_api::Fault;
use msmq::net::Peer;
use msmq::wire::{FormatName, Guid};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::connections::Connections;
use super::locator::known_machine;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a route's first message waits to learn the GUID of its destination.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(2);

/// The most machines that a route remembers. A peer can claim another GUID in each session.
const MAX_MACHINES: usize = 8;

/// The machines that have answered for a route's destination, the latest last. Its name can move. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Machines(Arc<Mutex<Vec<Peer>>>);

impl Machines {
    pub(crate) fn add(&self, peer: Peer) {
        let mut peers = self.0.lock();
        peers.retain(|other| other.queue_manager != peer.queue_manager);
        if peers.len() == MAX_MACHINES {
            peers.remove(0);
        }
        peers.push(peer);
    }

    pub(crate) fn contains(&self, machine: Guid) -> bool {
        self.0.lock().iter().any(|peer| peer.queue_manager == machine)
    }

    pub(crate) fn latest(&self) -> Option<Peer> {
        self.0.lock().last().copied()
    }
}

impl Connections {
    /// Resolves to the destination's machine, once a session with it is open.
    pub(crate) async fn wait_until_reachable(&self, name: &FormatName, on_failure: impl Fn(Fault)) -> Peer {
        let mut addresses = self.locator.changes();
        loop {
            let error = match self.open(&self.locator.session_key(name), name).await {
                Ok(session) => return session.peer(),
                Err(error) => error,
            };
            on_failure(unreachable(error.fault));
            tokio::select! {
                () = self.clock.sleep_until(error.again_at) => {}
                () = self.pool.called_by(known_machine(name)) => {}
                _ = addresses.changed() => {}
            }
        }
    }

    /// Keeps a session with the destination open. While that fails, it keeps reporting why and for how long.
    pub(crate) async fn report_outages(
        self: Arc<Self>,
        name: FormatName,
        machines: Machines,
        reports: mpsc::Sender<(Fault, Duration)>,
    ) {
        let mut since = None;
        let mut addresses = self.locator.changes();
        loop {
            match self.open(&self.locator.session_key(&name), &name).await {
                Ok(session_handle) => {
                    since = None;
                    machines.add(session_handle.peer());
                    tokio::select! {
                        () = session_handle.closed() => {}
                        _ = addresses.changed() => {}
                    }
                }
                Err(error) => {
                    let now = self.clock.now();
                    let outage = now.saturating_since(*since.get_or_insert(now));
                    if reports.send((unreachable(error.fault), outage)).await.is_err() {
                        return;
                    }
                }
            }
            self.clock.sleep(POLL_INTERVAL).await;
        }
    }

    /// Connects to a destination to learn its queue manager GUID.
    pub(crate) async fn identify(&self, name: &FormatName) -> Option<Guid> {
        let key = self.locator.session_key(name);
        let session_handle = tokio::time::timeout(IDENTIFY_TIMEOUT, self.open(&key, name)).await.ok()?.ok()?;
        Some(session_handle.peer().queue_manager)
    }
}

/// Turns the fault of a destination into that of a route which waits for it.
fn unreachable(fault: Fault) -> Fault {
    fault.edit(|it| {
        it.reason = format!("the destination is unreachable, and messages stay in the broker: {}", it.reason);
    })
}
