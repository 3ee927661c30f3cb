//! A shared value that a reload can replace atomically.

use std::sync::Arc;

use parking_lot::RwLock;

/// A shared value that is replaced atomically. A reader gets a consistent snapshot and may keep it. Cheap to clone; all
/// clones see a replacement.
#[derive(Debug, Default)]
pub(crate) struct Reloadable<T>(Arc<RwLock<Arc<T>>>);

impl<T> Reloadable<T> {
    /// Creates the cell with its initial value.
    pub(crate) fn new(first: T) -> Self {
        Self(Arc::new(RwLock::new(Arc::new(first))))
    }

    /// Returns a snapshot of the current value.
    pub(crate) fn now(&self) -> Arc<T> {
        // Poisoning is harmless, because each change is a single step.
        Arc::clone(&self.0.read())
    }

    /// Replaces the value for all clones.
    pub(crate) fn replace(&self, next: impl Into<Arc<T>>) {
        *self.0.write() = next.into();
    }
}

impl<T> Clone for Reloadable<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}
