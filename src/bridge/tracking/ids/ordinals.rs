//! Ids for the bridge's own messages.

use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use msmq::net::Clock;
use msmq::wire::{Guid, MessageId};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::store::{Store, StoreError};

/// Allocates IDs for the bridge's own messages. No ID is used twice, even after a crash. IDs are reserved from the
/// store in blocks, so that allocation needs no commit.
#[derive(Clone, Debug)]
pub struct MessageIdAllocator {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    own: Guid,
    store: Store,
    state: Mutex<State>,
    filled: Notify,
}

#[derive(Debug)]
struct State {
    blocks: VecDeque<Range<u32>>,
    /// The end of the last reserved block.
    end: u32,
    filling: bool,
    /// `None` if the store alone decides where blocks begin.
    gaps: Option<ClockGapDetector>,
}

/// Detects jumps of the wall clock, as after a suspend or a restored snapshot.
pub(crate) struct ClockGapDetector {
    clock: Clock,
    last_seen: Duration,
    /// Total length of the gaps since the last ID was allocated.
    missed: Duration,
    on_gap: Box<dyn Fn() + Send>,
}

/// IDs reserved at once; those left at shutdown are never used. The next block is requested when half remain, far more
/// than can be needed while waiting for the store.
const BLOCK: u32 = 65_536;
/// Upper bound on the average number of IDs used per second.
const MAX_RATE: u128 = 65_536;
/// A shorter gap is attributed to load on the machine.
const MIN_GAP: Duration = Duration::from_secs(10);

/// Returns at least as many IDs as could be used in `elapsed`, or else at least 2^30. A skip never wraps around to the
/// most recently used IDs, and two skips that differ by less than four hours end at different IDs.
pub(crate) fn ids_to_skip(elapsed: Duration) -> u32 {
    let ids = elapsed.as_micros() * MAX_RATE / 1_000_000;
    (if ids < 1 << 31 { ids } else { (1 << 30) + ids % (1 << 30) }) as u32
}

impl MessageIdAllocator {
    /// Creates the allocator for the queue manager `own`, and reserves its first block.
    pub async fn new(own: Guid, store: Store) -> Result<Self, StoreError> {
        let first = store.take_ordinals(BLOCK).await?;
        Ok(Self::with_block(own, store, first, None))
    }

    /// Begins at `first`, and skips ids after each gap. Call [`Self::observe_clock`] about once a second.
    pub(crate) async fn starting_at(
        own: Guid,
        store: Store,
        first: u32,
        gaps: ClockGapDetector,
    ) -> Result<Self, StoreError> {
        let first = store.take_ordinals_from(Some(first), BLOCK).await?;
        Ok(Self::with_block(own, store, first, Some(gaps)))
    }

    fn with_block(own: Guid, store: Store, first: u32, gaps: Option<ClockGapDetector>) -> Self {
        let mut state = State { blocks: VecDeque::new(), end: first, filling: false, gaps };
        state.add_block(first);
        Self { shared: Arc::new(Shared { own, store, state: Mutex::new(state), filled: Notify::new() }) }
    }

    /// Returns the next ID, or `None` if none is reserved because the store cannot write.
    pub fn try_next(&self) -> Option<MessageId> {
        let mut state = self.state();
        let mut ordinal = None;
        while let Some(block) = state.blocks.front_mut() {
            ordinal = block.next();
            if ordinal.is_some() {
                break;
            }
            state.blocks.pop_front();
        }
        let left: usize = state.blocks.iter().map(ExactSizeIterator::len).sum();
        if left < BLOCK as usize / 2 && !state.filling {
            state.filling = true;
            self.fill(state.gaps.is_some().then_some(state.end));
        }
        drop(state);
        ordinal.map(|ordinal| MessageId { source: self.shared.own, ordinal })
    }

    /// Waits until an ID is available and returns it. Cancel safe.
    pub async fn next(&self) -> MessageId {
        loop {
            let mut filled = std::pin::pin!(self.shared.filled.notified());
            filled.as_mut().enable();
            if let Some(id) = self.try_next() {
                return id;
            }
            filled.await;
        }
    }

    /// Samples the clock, so that idle time is not mistaken for a gap.
    pub(crate) fn observe_clock(&self) {
        if let Some(gaps) = &mut self.shared.state.lock().gaps {
            gaps.observe();
        }
    }

    /// Returns the next ordinal without allocating it.
    pub(crate) fn peek(&self) -> u32 {
        self.state().next()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.shared.state.lock();
        if let Some(gap) = state.gaps.as_mut().and_then(ClockGapDetector::take_gap) {
            // This block needs no reservation: after a crash, the elapsed time makes the next start skip it.
            let first = state.next().wrapping_add(ids_to_skip(gap));
            state.blocks.clear();
            state.add_block(first.max(1));
        }
        state
    }

    fn fill(&self, from: Option<u32>) {
        let shared = Arc::clone(&self.shared);
        tokio::spawn(async move {
            let taken = shared.store.take_ordinals_from(from, BLOCK).await;
            let mut state = shared.state.lock();
            state.filling = false;
            match taken {
                // A time gap made this block obsolete.
                Ok(_) if from.is_some_and(|from| from != state.end) => {}
                Ok(first) => state.add_block(first),
                // The next caller retries, and the store logs its own errors.
                Err(error) => {
                    tracing::debug!(event = "ordinals_not_taken", reason = %error, "cannot reserve message IDs in the store");
                }
            }
            drop(state);
            shared.filled.notify_waiters();
        });
    }
}

impl State {
    fn add_block(&mut self, first: u32) {
        self.end = first.saturating_add(BLOCK);
        self.blocks.push_back(first..self.end);
    }

    fn next(&self) -> u32 {
        self.blocks.front().map_or(self.end, |block| block.start)
    }
}

impl ClockGapDetector {
    /// `on_gap` is called before the first id after a gap is given out.
    pub(crate) fn new(clock: Clock, on_gap: impl Fn() + Send + 'static) -> Self {
        Self { clock, last_seen: clock.since_epoch(), missed: Duration::ZERO, on_gap: Box::new(on_gap) }
    }

    fn observe(&mut self) {
        let now = self.clock.since_epoch();
        let before = std::mem::replace(&mut self.last_seen, now);
        if now >= before + MIN_GAP {
            self.missed += now - before;
        }
        // A forward jump that is undone before the next allocation is not a gap.
        self.missed = self.missed.saturating_sub(before.saturating_sub(now));
    }

    fn take_gap(&mut self) -> Option<Duration> {
        self.observe();
        let gap = Some(std::mem::take(&mut self.missed)).filter(|gap| *gap >= MIN_GAP)?;
        tracing::info!(
            event = "time_gap",
            gap_s = gap.as_secs(),
            "the process was suspended or the clock was set forward; skipping message ids and starting new sequences"
        );
        (self.on_gap)();
        Some(gap)
    }
}

impl fmt::Debug for ClockGapDetector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClockGapDetector").field("last_seen", &self.last_seen).finish_non_exhaustive()
    }
}
