//! A part of the key cache: its machines in a segmented LRU.

use std::time::Duration;

use lru::LruCache;
use msmq::Moment;
use msmq::wire::Guid;

use super::machine::{CachedKey, KeyId, Machine, Usage};
use super::{CacheLimits, LookupKind};
use crate::security::{ProvenKey, UnwrappedKeys};

/// The machines that share one lock. Aligned, so that two locks do not share a cache line.
#[derive(Debug, Default)]
#[repr(align(64))]
pub(super) struct Shard {
    /// The machines without a hit so far.
    pub(super) probation: Segment,
    pub(super) protected: Segment,
    /// Counted here, because every hit would contend for a global counter.
    pub(super) hits: u64,
}

impl Shard {
    /// Returns a cached key. For an arriving message, its machine becomes the most recently used protected one.
    pub(super) fn get(&mut self, source: Guid, id: &KeyId, kind: LookupKind, now: Moment) -> Option<UnwrappedKeys> {
        let machine =
            self.protected.machines.peek_mut(&source).or_else(|| self.probation.machines.peek_mut(&source))?;
        let keys = machine.get(id, now)?;
        if kind == LookupKind::Arrival {
            self.hits += 1;
            machine.last_used = now;
            if !self.protected.machines.promote(&source) {
                self.protected.push(source, self.probation.remove(source)?);
            }
        }
        Some(keys)
    }

    /// Adds a key, and returns the key of the same machine that it displaces. A known machine stays in its segment, so
    /// that changing its key does not put it on probation again.
    pub(super) fn put(&mut self, key: &ProvenKey, limits: &CacheLimits, now: Moment) -> Option<Box<CachedKey>> {
        let segment =
            if self.protected.machines.contains(&key.source) { &mut self.protected } else { &mut self.probation };
        let mut machine = segment.remove(key.source).unwrap_or_else(|| Machine::new(limits.keys_per_machine));
        let displaced = machine.put(key, limits.lifetime, now);
        machine.last_used = now;
        segment.push(key.source, machine);
        displaced
    }

    pub(super) fn remove(&mut self, source: Guid) -> Option<Machine> {
        self.probation.remove(source).or_else(|| self.protected.remove(source))
    }

    /// Removes expired keys and silent machines, and returns the number of keys removed.
    pub(super) fn expire(&mut self, lifetime: Duration, now: Moment) -> usize {
        let before = self.usage().keys;
        self.probation.expire(lifetime, now);
        self.protected.expire(lifetime, now);
        before - self.usage().keys
    }

    /// Removes all machines, and returns the number of keys removed.
    pub(super) fn clear(&mut self) -> usize {
        let keys = self.usage().keys;
        *self = Self { hits: self.hits, ..Self::default() };
        keys
    }

    pub(super) fn usage(&self) -> Usage {
        self.probation.usage + self.protected.usage
    }
}

/// Machines in the order of their last use.
#[derive(Debug)]
pub(super) struct Segment {
    /// Unbounded, because the limits apply to all shards together.
    machines: LruCache<Guid, Machine>,
    usage: Usage,
}

impl Default for Segment {
    fn default() -> Self {
        Self { machines: LruCache::unbounded(), usage: Usage::default() }
    }
}

impl Segment {
    pub(super) const fn usage(&self) -> Usage {
        self.usage
    }

    /// Returns the least recently used machine, with the time of that use.
    pub(super) fn least_recent(&self) -> Option<(Moment, Guid)> {
        self.machines.peek_lru().map(|(source, machine)| (machine.last_used, *source))
    }

    fn push(&mut self, source: Guid, machine: Machine) {
        self.usage += machine.usage();
        self.machines.put(source, machine);
    }

    fn remove(&mut self, source: Guid) -> Option<Machine> {
        self.machines.pop(&source).inspect(|machine| self.usage -= machine.usage())
    }

    /// A machine that still sends keeps its place even if its only key has expired.
    fn expire(&mut self, lifetime: Duration, now: Moment) {
        self.usage = Usage::default();
        self.machines.retain(|_, machine| {
            machine.expire(now);
            let is_kept = now.saturating_since(machine.last_used) < lifetime;
            if is_kept {
                self.usage += machine.usage();
            }
            is_kept
        });
    }
}
