//! The limit on messages in flight.
//!
//! A broker may nack a message that some of its queues accepted, so each failed publish can leave a duplicate.

/// Confirms needed to widen the window by one. The next failure then duplicates at most a quarter of the messages
/// confirmed since the last one.
const CONFIRMS_PER_STEP: usize = 4;

#[derive(Debug)]
pub(super) struct Window {
    max: usize,
    /// Confirms since the last failure.
    confirms: usize,
}

impl Window {
    pub(super) const fn new(max: usize) -> Self {
        Self { max, confirms: usize::MAX }
    }

    pub(super) fn size(&self) -> usize {
        self.max.min(1 + self.confirms / CONFIRMS_PER_STEP)
    }

    pub(super) const fn confirmed(&mut self) {
        self.confirms = self.confirms.saturating_add(1);
    }

    pub(super) const fn failed(&mut self) {
        self.confirms = 0;
    }
}
