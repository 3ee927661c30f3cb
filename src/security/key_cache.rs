//! Caches the symmetric keys of decrypted bodies per source machine (MS-MQQB 3.1.1.3.3).
//!
//! RSA costs milliseconds, a lookup less than a microsecond, and senders use a key for hours. The cache never performs
//! or waits for RSA, and holds no lock during it: it selects one caller to do the operation and lets the others await
//! the result.

mod eviction;
#[cfg(test)]
mod tests;

use std::hash::{Hash, Hasher};
use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use dashmap::{DashMap, Entry};

pub(crate) use self::eviction::CacheLimit;
use self::eviction::{EvictedKeys, Rank};
use super::single_flight::{KeyUnwrapFuture, KeyUnwrapGuard, PendingKeyUnwraps};
use super::{Cipher, EncryptedBody, ProvenKey, Provider, UnwrappedKeys};
use crate::mqqb::Moment;
use crate::mqqb::wire::Guid;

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

/// A thread-safe cache of symmetric body keys, which are zeroized on eviction.
///
/// The source machine is not authenticated, so any sender with the public key can invent machines. A full cache therefore
/// evicts the machines that were silent for an hour, and then those that have been sending for the shortest time.
#[derive(Debug)]
pub struct KeyCache {
    machines: DashMap<Guid, Mutex<MachineEntry>>,
    /// Held while a key is added, so that the limits are never exceeded.
    evicted: Mutex<EvictedKeys>,
    /// The estimated memory of all entries.
    bytes: AtomicUsize,
    max_bytes: usize,
    flights: Arc<PendingKeyUnwraps>,
    limits: CacheLimits,
    /// Hits of evicted machines.
    past_hits: AtomicU64,
    misses: AtomicU64,
    joined: AtomicU64,
    evictions: AtomicU64,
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
    /// Machines in the cache.
    pub machines: usize,
    /// Keys in the cache.
    pub keys: usize,
}

/// The result of looking up a body's key in the cache.
#[derive(Debug)]
pub enum Lookup {
    /// The key is cached and can decrypt the body.
    Hit(UnwrappedKeys),
    /// The key is not cached. Perform the RSA operation, [publish](KeyUnwrapGuard::land) its result, decrypt the body, put the
    /// key into the cache, and only then drop the guard.
    Miss(KeyUnwrapGuard),
    /// Another caller is unwrapping this key. Await it, decrypt the body, and put the key into the cache, because the
    /// other caller's body may fail to decrypt. On `None` it was cancelled; repeat the lookup.
    Joined(KeyUnwrapFuture),
}

/// Identifies a cached key within its source machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyId {
    pub(super) provider: Provider,
    pub(super) cipher: Cipher,
    pub(super) encryption_key: Bytes,
}

impl KeyId {
    /// Returns the last eight bytes. They are RSA output, so a sender cannot produce many valid keys that share them.
    fn tag(&self) -> u64 {
        self.encryption_key.last_chunk().map_or(0, |last| u64::from_le_bytes(*last))
    }

    /// Returns the memory of a cached key, with what the allocator adds.
    const fn bytes(&self) -> usize {
        256 + self.encryption_key.len()
    }
}

impl Hash for KeyId {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.tag());
    }
}

/// The memory of a machine without keys, in a hash table that has just grown.
const MACHINE_BYTES: usize = 224;

/// The cache entry of one source machine.
#[derive(Debug)]
struct MachineEntry {
    first_arrival: Moment,
    last_arrival: Moment,
    /// Counted per machine, because a global counter would be contended on every hit.
    hits: u64,
    /// The most recently used key comes first. Most machines have one.
    keys: Vec<CachedKey>,
}

#[derive(Debug)]
struct CachedKey {
    tag: u64,
    id: KeyId,
    key: UnwrappedKeys,
    since: Moment,
}

impl MachineEntry {
    fn position(&self, id: &KeyId) -> Option<usize> {
        let tag = id.tag();
        self.keys.iter().position(|cached| cached.tag == tag && cached.id == *id)
    }

    fn bytes(&self) -> usize {
        MACHINE_BYTES + self.keys.iter().map(|cached| cached.id.bytes()).sum::<usize>()
    }
}

impl KeyCache {
    /// Enough for 100,000 machines with two keys each, which they have while they change keys.
    pub(crate) const DEFAULT_MEMORY: u64 = 128 << 20;

    /// Creates an empty cache that is bounded only by `limits`.
    pub fn new(limits: CacheLimits) -> Self {
        Self::with_memory(limits, u64::MAX)
    }

    /// Creates an empty cache that also takes at most `memory` bytes.
    pub(crate) fn with_memory(limits: CacheLimits, memory: u64) -> Self {
        Self {
            machines: DashMap::new(),
            evicted: Mutex::new(EvictedKeys::new()),
            bytes: AtomicUsize::new(0),
            max_bytes: usize::try_from(memory).unwrap_or(usize::MAX),
            flights: Arc::default(),
            limits,
            past_hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
            joined: AtomicU64::new(0),
            evictions: AtomicU64::new(0),
        }
    }

    /// Looks up the key of `body`.
    pub fn look_up(&self, body: &EncryptedBody, now: Moment) -> Lookup {
        self.search(body, now, 1)
    }

    /// Like [`Self::look_up`], for a body whose hit or miss has already been counted.
    pub(crate) fn look_up_again(&self, body: &EncryptedBody, now: Moment) -> Lookup {
        self.search(body, now, 0)
    }

    /// Looks up the key, and adds `count` to the hit, miss or joined counter.
    fn search(&self, body: &EncryptedBody, now: Moment, count: u64) -> Lookup {
        if let Some(key) = self.find(body.source(), body.key_id(), now, count) {
            return Lookup::Hit(key);
        }
        match self.flights.entry(body.source(), body.key_id().clone()) {
            Entry::Occupied(flying) => {
                self.joined.fetch_add(count, Ordering::Relaxed);
                Lookup::Joined(flying.get().landing())
            }
            Entry::Vacant(place) => {
                // Check again: a caller caches its key before it ends its operation, which may have happened since the
                // first check.
                let (source, id) = place.key();
                if let Some(key) = self.find(*source, id, now, count) {
                    return Lookup::Hit(key);
                }
                self.misses.fetch_add(count, Ordering::Relaxed);
                Lookup::Miss(KeyUnwrapGuard::begin(&self.flights, place))
            }
        }
    }

    fn find(&self, source: Guid, id: &KeyId, now: Moment, count: u64) -> Option<UnwrappedKeys> {
        let machine = self.machines.get(&source)?;
        let mut machine = lock(&machine);
        // Decrypting a stored message again does not show that its machine still sends.
        if count > 0 {
            machine.last_arrival = machine.last_arrival.max(now);
        }
        let position = machine.position(id)?;
        machine.keys.get_mut(..=position)?.rotate_right(1);
        let cached = machine.keys.first()?;
        if now.saturating_since(cached.since) < self.limits.lifetime {
            let key = cached.key.clone();
            machine.hits += count;
            return Some(key);
        }
        self.count_removed(&machine.keys.remove(0));
        None
    }

    /// Caches a key that successfully decrypted a body.
    pub fn put(&self, key: &ProvenKey, now: Moment) {
        let mut evicted = lock(&self.evicted);
        if self.machines.get(&key.source).is_some_and(|machine| lock(&machine).position(&key.id).is_some()) {
            return;
        }
        self.make_room(key, &mut evicted, now);
        let new = || {
            self.bytes.fetch_add(MACHINE_BYTES, Ordering::Relaxed);
            Mutex::new(MachineEntry { first_arrival: now, last_arrival: now, hits: 0, keys: Vec::with_capacity(1) })
        };
        let machine = self.machines.entry(key.source).or_insert_with(new).downgrade();
        let keys = &mut lock(&machine).keys;
        if keys.len() >= self.limits.keys_per_machine.get()
            && let Some(oldest) = keys.pop()
        {
            self.count_removed(&oldest);
            evicted.note(key.source, oldest.tag, CacheLimit::KeysPerMachine);
        }
        // Copy the bytes: a slice would keep the whole message in memory.
        let id = KeyId { encryption_key: Bytes::copy_from_slice(&key.id.encryption_key), ..key.id };
        self.bytes.fetch_add(id.bytes(), Ordering::Relaxed);
        keys.reserve_exact(1);
        keys.insert(0, CachedKey { tag: id.tag(), id, key: key.keys.clone(), since: now });
    }

    /// Evicts other machines until a key fits. Ranking visits every machine, so a sixty-fourth of them goes at once.
    fn make_room(&self, key: &ProvenKey, evicted: &mut EvictedKeys, now: Moment) {
        let exceeded = || {
            if self.machines.len() >= self.limits.machines.get() && !self.machines.contains_key(&key.source) {
                return Some(CacheLimit::Machines);
            }
            let bytes = self.bytes.load(Ordering::Relaxed) + MACHINE_BYTES + key.id.bytes();
            (bytes > self.max_bytes).then_some(CacheLimit::Memory)
        };
        while let Some(limit) = exceeded() {
            let others = self.machines.iter().filter(|machine| *machine.key() != key.source);
            let mut ranked: Vec<_> = others.map(|machine| (Rank::of(&lock(&machine), now), *machine.key())).collect();
            let Some(last) = ranked.len().div_ceil(64).checked_sub(1) else { return };
            ranked.select_nth_unstable_by_key(last, |(rank, _)| *rank);
            for (_, source) in ranked.into_iter().take(last + 1) {
                self.remove(source).for_each(|cached| evicted.note(source, cached.tag, limit));
            }
        }
    }

    /// Returns the limit for which the key of `body` was evicted, if it was. Keeps only a sample of many evictions.
    pub(crate) fn why_evicted(&self, body: &EncryptedBody) -> Option<CacheLimit> {
        lock(&self.evicted).take(body.source(), body.key_id().tag())
    }

    /// Removes a machine, and returns its keys.
    fn remove(&self, source: Guid) -> impl Iterator<Item = CachedKey> + use<> {
        let machine = self
            .machines
            .remove(&source)
            .map(|(_, machine)| machine.into_inner().unwrap_or_else(PoisonError::into_inner));
        if let Some(machine) = &machine {
            self.count_gone(machine);
        }
        machine.into_iter().flat_map(|machine| machine.keys)
    }

    fn count_gone(&self, machine: &MachineEntry) {
        self.past_hits.fetch_add(machine.hits, Ordering::Relaxed);
        self.evictions.fetch_add(machine.keys.len() as u64, Ordering::Relaxed);
        self.bytes.fetch_sub(machine.bytes(), Ordering::Relaxed);
    }

    fn count_removed(&self, cached: &CachedKey) {
        self.evictions.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_sub(cached.id.bytes(), Ordering::Relaxed);
    }

    /// Removes expired keys, and machines that have none left. Call it periodically, because otherwise keys expire only
    /// when looked up.
    pub fn sweep(&self, now: Moment) {
        self.machines.retain(|_, machine| {
            let mut machine = lock(machine);
            let is_expired = |cached: &mut CachedKey| now.saturating_since(cached.since) >= self.limits.lifetime;
            machine.keys.extract_if(.., is_expired).for_each(|cached| self.count_removed(&cached));
            machine.keys.shrink_to_fit();
            if machine.keys.is_empty() {
                self.count_gone(&machine);
            }
            !machine.keys.is_empty()
        });
    }

    /// Removes all keys, for example after a private key is retired. Later lookups do not join RSA operations in
    /// progress, and the caller must not cache their results.
    pub fn clear(&self) {
        self.flights.forget();
        let sources: Vec<Guid> = self.machines.iter().map(|machine| *machine.key()).collect();
        for source in sources {
            drop(self.remove(source));
        }
    }

    /// Returns the current statistics.
    pub fn figures(&self) -> KeyCacheStats {
        let (present, keys) = self.machines.iter().fold((0, 0), |(hits, keys), machine| {
            let machine = lock(&machine);
            (hits + machine.hits, keys + machine.keys.len())
        });
        KeyCacheStats {
            hits: self.past_hits.load(Ordering::Relaxed) + present,
            misses: self.misses.load(Ordering::Relaxed),
            joined: self.joined.load(Ordering::Relaxed),
            evictions: self.evictions.load(Ordering::Relaxed),
            rsa_operations: self.flights.rsa_operations(),
            machines: self.machines.len(),
            keys,
        }
    }
}

/// Locks a mutex and ignores poisoning, because the data guarded here is consistent at all times.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
