use std::sync::{Arc, PoisonError, RwLock};

/// Something that is replaced as a whole while others look at it. Whoever looks gets one that belongs together, and keeps it
/// for as long as he needs it. Cheap to clone; all clones see what is put there.
#[derive(Debug, Default)]
pub struct Live<T>(Arc<RwLock<Arc<T>>>);

impl<T> Live<T> {
    /// With this, until it is replaced.
    pub fn new(first: T) -> Self {
        Self(Arc::new(RwLock::new(Arc::new(first))))
    }

    /// What is there now.
    pub fn now(&self) -> Arc<T> {
        // Each change is a single step.
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Puts another one there.
    pub(crate) fn replace(&self, next: impl Into<Arc<T>>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = next.into();
    }
}

impl<T> Clone for Live<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}
