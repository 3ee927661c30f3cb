//! Reachability checks that a route makes on its destination before it consumes a message.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{Identity, Outgoing, OutgoingQueue};
use crate::bridge::peers::locator::known_machine;
use crate::mqqb::wire::{FormatName, Guid};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a route's first message waits to learn the GUID of its destination.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(2);

impl Outgoing {
    /// Resolves once a session with the destination is open.
    pub(in crate::bridge) async fn wait_until_reachable(&self, name: &FormatName, on_failure: impl Fn(String)) {
        let mut addresses = self.0.locator.changes();
        while let Err(unreachable) = self.0.open(&self.0.locator.session_key(name), name).await {
            on_failure(describe(&unreachable.reason));
            tokio::select! {
                () = self.0.clock.sleep_until(unreachable.again_at) => {}
                () = self.0.lanes.called_by(known_machine(name)) => {}
                _ = addresses.changed() => {}
            }
        }
    }

    /// Keeps a session with the destination open, and resolves to the reason when that fails.
    pub(in crate::bridge) async fn wait_until_unreachable(self, name: FormatName) -> String {
        loop {
            match self.0.open(&self.0.locator.session_key(&name), &name).await {
                Ok(lane) => lane.closed().await,
                Err(unreachable) => return describe(&unreachable.reason),
            }
            self.0.clock.sleep(POLL_INTERVAL).await;
        }
    }

    /// Resolves once the destination has acknowledged a message, or none is left to send.
    pub(in crate::bridge) async fn wait_for_progress(&self, name: &FormatName) {
        let Some(queue) = self.by_name(name) else { return };
        let before = queue.sent.load(Ordering::Relaxed);
        while queue.sent.load(Ordering::Relaxed) == before && queue.is_awaiting_destination() {
            self.0.clock.sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the queue manager that last answered for a destination. Names cannot identify it: a machine has several.
    pub(in crate::bridge) fn machine_of(&self, name: &FormatName) -> Option<Guid> {
        self.by_name(name)?.lane().machine()
    }

    /// Connects to a destination to learn its queue manager GUID.
    pub(in crate::bridge) async fn identify(&self, name: &FormatName) -> Option<Guid> {
        let key = self.0.locator.session_key(name);
        let lane = tokio::time::timeout(IDENTIFY_TIMEOUT, self.0.open(&key, name)).await.ok()?.ok()?;
        Some(lane.peer().queue_manager)
    }

    fn by_name(&self, name: &FormatName) -> Option<Arc<OutgoingQueue>> {
        self.locked().by_name.get(&Identity::of(name)).cloned()
    }
}

impl OutgoingQueue {
    fn is_awaiting_destination(&self) -> bool {
        self.state.get() != super::OutgoingState::Idle || self.sequence().unacknowledged() > 0
    }
}

fn describe(reason: &str) -> String {
    format!("the destination is unreachable, and messages stay in the broker: {reason}")
}
