//! Notices a disk that does not finish a write. The store's writer has no timeout, because it can't cancel one.

use std::sync::Arc;
use std::time::Duration;

use msmq::Moment;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::store::Store;

/// Half of the time after which a standby would report that nothing moves, so that it takes over before that.
pub(crate) const HUNG_AFTER: Duration = Duration::from_secs(30);

/// The reason of the routes that wait for such a disk.
pub(crate) const DISK_HUNG: &str = "the disk of state_dir does not finish a write";

/// Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct DiskWatch {
    store: Store,
    /// The disk operation that the writer was last seen in, and since when.
    operation: Arc<Mutex<Option<(u64, Moment)>>>,
    is_hung: watch::Sender<bool>,
}

impl DiskWatch {
    pub(crate) fn new(store: Store) -> Self {
        Self { store, operation: Arc::default(), is_hung: watch::Sender::new(false) }
    }

    /// To be called about once a second.
    pub(crate) fn sample(&self, now: Moment) {
        let mut last = self.operation.lock();
        *last =
            self.store.disk_operation().map(|current| last.filter(|last| last.0 == current).unwrap_or((current, now)));
        let is_hung = last.is_some_and(|(_, since)| now.saturating_since(since) >= HUNG_AFTER);
        self.is_hung.send_if_modified(|was_hung| std::mem::replace(was_hung, is_hung) != is_hung);
    }

    pub(crate) fn is_hung(&self) -> bool {
        *self.is_hung.borrow()
    }

    /// Whether writes neither hang nor fail.
    pub(crate) fn works(&self) -> bool {
        !self.is_hung() && !self.store.has_failed_write()
    }

    /// Resolves once the disk is hung, or once it is not. Cancel safe.
    pub(crate) async fn until(&self, is_hung: bool) {
        // It can't fail, because `self` has a sender.
        let _ = self.is_hung.subscribe().wait_for(|state| *state == is_hung).await;
    }
}
