//! Remembers evicted keys, so that a later miss can name the limit that caused it.

use std::num::NonZeroUsize;

use lru::LruCache;
use msmq::wire::Guid;

use super::CacheLimit;

/// The source machines and tags of recently evicted keys. It holds nothing secret.
#[derive(Debug)]
pub(super) struct EvictedKeys(LruCache<(Guid, u64), CacheLimit>);

impl Default for EvictedKeys {
    fn default() -> Self {
        Self(LruCache::sparse(Self::CAPACITY))
    }
}

impl EvictedKeys {
    const CAPACITY: NonZeroUsize = NonZeroUsize::new(4096).unwrap();
    /// A full table takes one key in this many, so that some are still there when a million machines send in turn.
    const SAMPLE: u64 = 256;

    pub(super) fn record(&mut self, source: Guid, tag: u64, limit: CacheLimit) {
        if self.0.len() < Self::CAPACITY.get() || tag.is_multiple_of(Self::SAMPLE) {
            self.0.put((source, tag), limit);
        }
    }

    pub(super) fn take(&mut self, source: Guid, tag: u64) -> Option<CacheLimit> {
        self.0.pop(&(source, tag))
    }
}
