//! Counts how often connectors re-establish their connections.

use std::collections::BTreeMap;
use std::sync::Arc;

use connector_api::Status;
use msmq::net::Stop;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Counts the reconnects of each connector. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reconnects(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// Keyed by connector name, so the configuration bounds its size.
    counts: Mutex<BTreeMap<String, u64>>,
    followed: Mutex<Vec<watch::Receiver<Status>>>,
}

impl Reconnects {
    /// Returns the number of reconnects of a connector, over all its connections.
    pub(crate) fn of(&self, connector: &str) -> u64 {
        self.0.counts.lock().get(connector).copied().unwrap_or(0)
    }

    /// Starts counting the reconnects of these connections, until their connectors are gone or the bridge stops. An
    /// outage too short to be observed is not counted.
    pub(crate) fn follow<'a>(
        &self,
        connections: impl Iterator<Item = (&'a String, &'a watch::Receiver<Status>)>,
        tasks: &mut JoinSet<()>,
        stop: &Stop,
    ) {
        let mut followed = self.0.followed.lock();
        followed.retain(|status| status.has_changed().is_ok());
        for (name, status) in connections {
            // A connection that survives a reload must not be counted twice.
            if !followed.iter().any(|known| known.same_channel(status)) {
                followed.push(status.clone());
                tasks.spawn(self.clone().count(name.clone(), status.clone(), stop.clone()));
            }
        }
    }

    async fn count(self, name: String, mut status: watch::Receiver<Status>, mut stop: Stop) {
        let (mut was_connected, mut is_lost) = (false, false);
        loop {
            if status.borrow_and_update().is_connected() {
                if is_lost {
                    let mut counts = self.0.counts.lock();
                    *counts.entry(name.clone()).or_default() += 1;
                }
                (was_connected, is_lost) = (true, false);
            } else {
                is_lost = was_connected;
            }
            tokio::select! {
                changed = status.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
                () = stop.requested() => return,
            }
        }
    }
}
