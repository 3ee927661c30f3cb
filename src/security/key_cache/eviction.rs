//! Which machines a full key cache evicts, and how it notices that their keys were still in use.

use std::num::NonZeroUsize;
use std::time::Duration;

use lru::LruCache;

use super::MachineEntry;
use crate::mqqb::Moment;
use crate::mqqb::wire::Guid;

/// A machine that is silent for this long has stopped sending.
const SILENCE: Duration = Duration::from_hours(1);

/// The lowest rank is evicted first. An invented machine ranks above another only by sending for longer than it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    /// `None` if it has stopped.
    sending_for: Option<Duration>,
    has_hits: bool,
    last_arrival: Moment,
}

impl Rank {
    pub(super) fn of(machine: &MachineEntry, now: Moment) -> Self {
        let MachineEntry { first_arrival, last_arrival, hits, .. } = *machine;
        let is_sending = now.saturating_since(last_arrival) < SILENCE;
        Self {
            sending_for: is_sending.then(|| last_arrival.saturating_since(first_arrival)),
            has_hits: hits > 0,
            last_arrival,
        }
    }
}

/// A limit of the key cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CacheLimit {
    Memory,
    Machines,
    KeysPerMachine,
}

/// Identifies recently evicted keys. It holds nothing secret.
#[derive(Debug)]
pub(super) struct EvictedKeys(LruCache<(Guid, u64), CacheLimit>);

impl EvictedKeys {
    const CAPACITY: NonZeroUsize = NonZeroUsize::MIN.saturating_add(4095);
    /// A full table takes one key in this many, so that some are still there when a million machines send in turn.
    const SAMPLE: u64 = 256;

    pub(super) fn new() -> Self {
        Self(LruCache::sparse(Self::CAPACITY))
    }

    pub(super) fn note(&mut self, source: Guid, tag: u64, limit: CacheLimit) {
        // The lowest bits of a tag are uniform, unlike the highest, which the modulus limits.
        if self.0.len() < Self::CAPACITY.get() || tag.is_multiple_of(Self::SAMPLE) {
            self.0.put((source, tag), limit);
        }
    }

    pub(super) fn take(&mut self, source: Guid, tag: u64) -> Option<CacheLimit> {
        self.0.pop(&(source, tag))
    }
}
