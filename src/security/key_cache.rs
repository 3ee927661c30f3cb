//! A concurrent LRU cache of the symmetric keys of each source machine (MS-MQQB 3.1.1.3.3).
//!
//! Decrypting a key with RSA takes milliseconds and a hit about a microsecond, and a sender uses one key for hours.
//!
//! * **A hit locks one [`Shard`]**, which the machine's GUID selects. A shard keeps its machines in LRU order, and each
//!   [machine](machine) its keys.
//! * **The limits apply to the whole cache.** An insertion compares the least recently used machines of all shards, so
//!   eviction takes constant time and follows the same order as a single list.
//! * **The LRU has two segments**, because anyone with the public key can invent machines. A new machine is on probation
//!   until its key is used again. Those on probation are evicted first, so a flood of new GUIDs displaces only itself.
//! * **Concurrent misses share one RSA operation**, which the caller performs while the cache holds no lock; see
//!   [`Lookup`].

mod evicted;
mod machine;
mod shard;
#[cfg(test)]
mod tests;

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use dashmap::Entry;
use msmq::Moment;
use msmq::wire::Guid;
use parking_lot::{Mutex, MutexGuard};

use self::evicted::EvictedKeys;
pub(super) use self::machine::KeyId;
use self::machine::Usage;
use self::shard::{Segment, Shard};
use super::single_flight::{KeyUnwrapFuture, KeyUnwrapGuard, PendingKeyUnwraps};
use super::{EncryptedBody, ProvenKey, UnwrappedKeys};

/// More shards would make hits collide less often, but an insertion visits all of them.
const SHARDS: usize = 16;

/// A thread-safe LRU cache of symmetric body keys by source machine. Keys are zeroized on eviction.
///
/// A full cache first evicts the machines whose key was used only once, so that a flood of invented machines does not
/// displace those that keep sending.
#[derive(Debug)]
pub struct KeyCache {
    shards: [Mutex<Shard>; SHARDS],
    /// Also held throughout an insertion, so that two of them do not evict for the same excess. A hit does not take it.
    evicted: Mutex<EvictedKeys>,
    pending: Arc<PendingKeyUnwraps>,
    limits: CacheLimits,
    capacity: Capacity,
    misses: AtomicU64,
    joined: AtomicU64,
    evictions: AtomicU64,
}

/// The size and lifetime limits of a key cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheLimits {
    /// Maximum number of machines. See [`KeyCache`] for which ones are evicted.
    pub machines: NonZeroUsize,
    /// Maximum number of keys per machine. Its least recently used key is evicted, so that a flood displaces only that
    /// machine's keys.
    pub keys_per_machine: NonZeroUsize,
    /// How long a key is kept after the first message that used it.
    pub lifetime: Duration,
}

/// The limit for which a key was evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CacheLimit {
    Memory,
    Machines,
    KeysPerMachine,
}

/// The result of looking up a body's key in the cache.
#[derive(Debug)]
pub enum Lookup {
    /// The key is cached and can decrypt the body.
    Hit(UnwrappedKeys),
    /// The key is not cached. Perform the RSA operation, pass its result to the guard, decrypt the body, put the key into
    /// the cache, and only then drop the guard.
    Miss(KeyUnwrapGuard),
    /// Another caller is unwrapping this key. Await it, decrypt the body, and put the key into the cache, because the
    /// other caller's body may fail to decrypt. On `None` it was cancelled; repeat the lookup.
    Joined(KeyUnwrapFuture),
}

/// Whether a lookup is the first for its message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LookupKind {
    /// The message has just arrived. The lookup is counted, and a hit shows that the machine still sends.
    Arrival,
    /// The message was looked up before, for example before it was stored. It must not end its own machine's probation.
    Repeat,
}

/// The statistics of a key cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyCacheStats {
    /// Lookups that found a key.
    pub hits: u64,
    /// Lookups that required an RSA operation.
    pub misses: u64,
    /// Lookups that waited for another caller's RSA operation.
    pub joined: u64,
    /// Keys removed for capacity, for age, or by [`KeyCache::clear`].
    pub evictions: u64,
    /// RSA operations performed.
    pub rsa_operations: u64,
    /// Machines with keys in the cache.
    pub machines: usize,
    /// Keys in the cache.
    pub keys: usize,
}

impl KeyCache {
    /// Enough for 100,000 machines with two keys each, which they have while they change keys.
    pub(crate) const DEFAULT_MEMORY: u64 = 128 << 20;

    /// Creates an empty cache that also takes at most `memory` bytes.
    pub fn new(limits: CacheLimits, memory: u64) -> Self {
        Self {
            shards: Default::default(),
            evicted: Mutex::default(),
            pending: Arc::default(),
            limits,
            capacity: Capacity { machines: limits.machines.get(), bytes: memory.try_into().unwrap_or(usize::MAX) },
            misses: AtomicU64::new(0),
            joined: AtomicU64::new(0),
            evictions: AtomicU64::new(0),
        }
    }

    /// Returns the key of `body` if it is cached. Unlike [`Self::look_up`], it does nothing about a miss.
    pub(crate) fn get(&self, body: &EncryptedBody, kind: LookupKind, now: Moment) -> Option<UnwrappedKeys> {
        self.shard(body.source()).get(body.source(), body.key_id(), kind, now)
    }

    /// Looks up the key of `body`.
    pub fn look_up(&self, body: &EncryptedBody, kind: LookupKind, now: Moment) -> Lookup {
        if let Some(keys) = self.get(body, kind, now) {
            return Lookup::Hit(keys);
        }
        let (lookup, counter) = match self.pending.entry(body.source(), body.key_id().clone()) {
            Entry::Occupied(operation) => (Lookup::Joined(operation.get().result()), &self.joined),
            // An operation may have cached this key and ended since the first check.
            Entry::Vacant(vacant) => match self.get(body, kind, now) {
                Some(keys) => return Lookup::Hit(keys),
                None => (Lookup::Miss(KeyUnwrapGuard::begin(&self.pending, vacant)), &self.misses),
            },
        };
        if kind == LookupKind::Arrival {
            counter.fetch_add(1, Ordering::Relaxed);
        }
        lookup
    }

    /// Caches a key that successfully decrypted a body, and evicts what no longer fits.
    pub fn put(&self, key: &ProvenKey, now: Moment) {
        let mut evicted = lock(&self.evicted);
        if let Some(displaced) = self.shard(key.source).put(key, &self.limits, now) {
            self.count_evictions(1);
            if !displaced.is_expired(now) {
                evicted.record(key.source, displaced.tag(), CacheLimit::KeysPerMachine);
            }
        }
        while let Some((source, limit)) = self.next_eviction(key.source) {
            let Some(machine) = self.shard(source).remove(source) else { continue };
            self.count_evictions(machine.usage().keys);
            for cached in machine.keys().filter(|cached| !cached.is_expired(now)) {
                evicted.record(source, cached.tag(), limit);
            }
        }
    }

    /// Returns the machine to evict and the limit that requires it, or `None` if the cache is within its limits.
    /// `inserting` has just added a key.
    fn next_eviction(&self, inserting: Guid) -> Option<(Guid, CacheLimit)> {
        let (mut probation, mut protected) = (SegmentTotal::default(), SegmentTotal::default());
        for shard in self.shards() {
            probation.add(&shard.probation, inserting);
            protected.add(&shard.protected, inserting);
        }
        let limit = self.capacity.exceeded_by(probation.usage + protected.usage)?;
        let has_too_many_protected = self.capacity.protected_share().exceeded_by(protected.usage).is_some();
        let (_, source) = if has_too_many_protected { protected.least_recent } else { probation.least_recent }?;
        Some((source, limit))
    }

    /// Returns the limit for which the key of `body` was evicted, if it was. Keeps only a sample of many evictions.
    pub(crate) fn why_evicted(&self, body: &EncryptedBody) -> Option<CacheLimit> {
        lock(&self.evicted).take(body.source(), body.key_id().tag())
    }

    /// Removes the keys that have expired, and the machines that have been silent for a key's lifetime. Call it
    /// periodically: a lookup never returns an expired key, but leaves it in memory.
    pub fn sweep(&self, now: Moment) {
        self.count_evictions(self.shards().map(|mut shard| shard.expire(self.limits.lifetime, now)).sum());
    }

    /// Removes all keys, for example after a private key is retired. Later lookups do not join RSA operations in
    /// progress, and the caller must not cache their results.
    pub fn clear(&self) {
        self.pending.forget();
        self.count_evictions(self.shards().map(|mut shard| shard.clear()).sum());
    }

    /// Returns the current statistics.
    pub fn stats(&self) -> KeyCacheStats {
        // An insertion exceeds the limits until it has evicted.
        let _no_insertion = lock(&self.evicted);
        let (mut hits, mut usage) = (0, Usage::default());
        for shard in self.shards() {
            hits += shard.hits;
            usage += shard.usage();
        }
        KeyCacheStats {
            hits,
            misses: self.misses.load(Ordering::Relaxed),
            joined: self.joined.load(Ordering::Relaxed),
            evictions: self.evictions.load(Ordering::Relaxed),
            rsa_operations: self.pending.rsa_operations(),
            machines: usage.machines_with_keys,
            keys: usage.keys,
        }
    }

    fn count_evictions(&self, keys: usize) {
        self.evictions.fetch_add(keys as u64, Ordering::Relaxed);
    }

    /// Locks the shard of a machine. A sender can choose its shard, but gains nothing, because shards have no limits.
    fn shard(&self, source: Guid) -> MutexGuard<'_, Shard> {
        let hash = source.to_wire().into_iter().fold(0, |hash, byte| hash ^ byte);
        lock(&self.shards[usize::from(hash) % SHARDS])
    }

    /// Locks one shard after another.
    fn shards(&self) -> impl Iterator<Item = MutexGuard<'_, Shard>> {
        self.shards.iter().map(lock)
    }
}

/// The limits on all machines together.
#[derive(Clone, Copy, Debug)]
struct Capacity {
    machines: usize,
    bytes: usize,
}

impl Capacity {
    fn exceeded_by(self, usage: Usage) -> Option<CacheLimit> {
        if usage.machines > self.machines {
            return Some(CacheLimit::Machines);
        }
        (usage.bytes > self.bytes).then_some(CacheLimit::Memory)
    }

    /// Returns the part that protected machines can keep in a full cache. The last fifth lets a new machine stay until
    /// its second message.
    const fn protected_share(self) -> Self {
        Self { machines: self.machines - self.machines.div_ceil(5), bytes: self.bytes - self.bytes.div_ceil(5) }
    }
}

/// One segment, summed over all shards.
#[derive(Default)]
struct SegmentTotal {
    usage: Usage,
    least_recent: Option<(Moment, Guid)>,
}

impl SegmentTotal {
    fn add(&mut self, segment: &Segment, inserting: Guid) {
        self.usage += segment.usage();
        let candidates = self.least_recent.into_iter().chain(segment.least_recent());
        // With a coarse clock, the machine that has just added a key is still the more recent one.
        self.least_recent = candidates.min_by_key(|(last_used, source)| (*last_used, *source == inserting));
    }
}

/// Locks a mutex and ignores poisoning, because the data guarded here is consistent at all times.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}
