//! Caches the symmetric keys of decrypted bodies per source machine (MS-MQQB 3.1.1.3.3).
//!
//! RSA costs milliseconds, a lookup less than a microsecond, and senders use a key for hours. The cache never performs
//! or waits for RSA, and holds no lock during it: it selects one caller to do the operation and lets the others await
//! the result.

use std::hash::{Hash, Hasher};
use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use dashmap::mapref::one::Ref;
use dashmap::{DashMap, Entry};
use lru::LruCache;

use super::single_flight::{KeyUnwrapFuture, KeyUnwrapGuard, PendingKeyUnwraps};
use super::{Cipher, EncryptedBody, ProvenKey, Provider, UnwrappedKeys};
use crate::mqqb::Moment;
use crate::mqqb::wire::Guid;

/// The size and lifetime limits of a key cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheLimits {
    /// Maximum number of machines. The least recently used one is evicted with its keys.
    pub machines: NonZeroUsize,
    /// Maximum number of keys per machine. Its least recently used key is evicted, so that a flood displaces only that
    /// machine's keys.
    pub keys_per_machine: NonZeroUsize,
    /// How long a key is kept after the first message that used it.
    pub lifetime: Duration,
}

/// A thread-safe cache of symmetric body keys, which are zeroized on eviction.
///
/// The source machine is not authenticated. Any sender with the public key can invent machines and so evict others, at
/// the cost of a well-formed message and an RSA operation each.
#[derive(Debug)]
pub struct KeyCache {
    machines: DashMap<Guid, MachineEntry>,
    /// Held while a machine is added, so that the limit is never exceeded.
    growing: Mutex<()>,
    flights: Arc<PendingKeyUnwraps>,
    limits: CacheLimits,
    /// Hits of evicted machines.
    past_hits: Arc<AtomicU64>,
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

/// Hashes only the last eight bytes, for speed. They are RSA output, so a sender cannot produce many valid keys that
/// collide.
impl Hash for KeyId {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.encryption_key.last_chunk().map_or(0, |last| u64::from_ne_bytes(*last)));
    }
}

/// The cache entry of one source machine. The fields that a hit writes are adjacent, to share one cache line.
#[derive(Debug)]
#[repr(C)]
struct MachineEntry {
    /// Time of the last lookup, in nanoseconds since the clock's start.
    last_used: AtomicU64,
    /// Counted per machine, because a global counter would be contended on every hit. Written only while `keys` is
    /// locked.
    hits: AtomicU64,
    past_hits: Arc<AtomicU64>,
    keys: Mutex<MachineKeys>,
}

impl Drop for MachineEntry {
    fn drop(&mut self) {
        self.past_hits.fetch_add(*self.hits.get_mut(), Ordering::Relaxed);
    }
}

/// The cached keys of one machine, in approximate LRU order.
///
/// A key is promoted only on its first hit after each insertion. Promoting on every hit would write to several cache
/// lines that other threads are reading.
#[derive(Debug)]
struct MachineKeys {
    held: LruCache<KeyId, CachedKey>,
    /// Number of keys inserted so far.
    came: u64,
}

#[derive(Debug)]
struct CachedKey {
    key: UnwrappedKeys,
    since: Moment,
    /// The insertion count when this key was last promoted.
    at_front: u64,
}

impl MachineKeys {
    fn new(most: NonZeroUsize) -> Self {
        Self { held: LruCache::sparse(most), came: 0 }
    }

    /// Returns the key and the time when it was cached.
    fn get(&mut self, id: &KeyId) -> Option<(UnwrappedKeys, Moment)> {
        let held = self.held.peek_mut(id)?;
        let found = (held.key.clone(), held.since);
        if held.at_front != self.came {
            held.at_front = self.came;
            self.held.promote(id);
        }
        Some(found)
    }

    /// Inserts a new key. Returns whether another one was evicted.
    fn add(&mut self, id: KeyId, key: UnwrappedKeys, since: Moment) -> bool {
        self.came += 1;
        self.held.push(id, CachedKey { key, since, at_front: self.came }).is_some()
    }
}

impl KeyCache {
    /// Creates an empty cache.
    pub fn new(limits: CacheLimits) -> Self {
        Self {
            machines: DashMap::new(),
            growing: Mutex::new(()),
            flights: Arc::default(),
            limits,
            past_hits: Arc::default(),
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
        machine.last_used.store(nanoseconds(now), Ordering::Relaxed);
        let mut keys = lock(&machine.keys);
        let (key, since) = keys.get(id)?;
        if now.saturating_since(since) < self.limits.lifetime {
            machine.hits.store(machine.hits.load(Ordering::Relaxed) + count, Ordering::Relaxed);
            return Some(key);
        }
        keys.held.pop(id);
        self.evictions.fetch_add(1, Ordering::Relaxed);
        None
    }

    /// Caches a key that successfully decrypted a body.
    pub fn put(&self, key: &ProvenKey, now: Moment) {
        let machine = self.machine(key.source, now);
        // Copy the bytes: a slice would keep the whole message in memory.
        let id = KeyId { encryption_key: Bytes::copy_from_slice(&key.id.encryption_key), ..key.id };
        let mut keys = lock(&machine.keys);
        if keys.held.contains(&id) {
            return;
        }
        if keys.add(id, key.keys.clone(), now) {
            self.evictions.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns a machine's entry, creating it if necessary.
    fn machine(&self, source: Guid, now: Moment) -> Ref<'_, Guid, MachineEntry> {
        if let Some(machine) = self.machines.get(&source) {
            return machine;
        }
        let _growing = lock(&self.growing);
        while self.machines.len() >= self.limits.machines.get() && !self.machines.contains_key(&source) {
            let quietest = self.machines.iter().min_by_key(|machine| machine.last_used.load(Ordering::Relaxed));
            let Some(quietest) = quietest.map(|machine| *machine.key()) else { break };
            self.remove(quietest);
        }
        let new = || MachineEntry {
            keys: Mutex::new(MachineKeys::new(self.limits.keys_per_machine)),
            last_used: AtomicU64::new(nanoseconds(now)),
            hits: AtomicU64::new(0),
            past_hits: Arc::clone(&self.past_hits),
        };
        self.machines.entry(source).or_insert_with(new).downgrade()
    }

    fn remove(&self, source: Guid) {
        if let Some((_, machine)) = self.machines.remove(&source) {
            let keys = lock(&machine.keys).held.len() as u64;
            self.evictions.fetch_add(keys, Ordering::Relaxed);
        }
    }

    /// Removes expired keys, and machines that have none left. Call it periodically, because otherwise keys expire only
    /// when looked up.
    pub fn sweep(&self, now: Moment) {
        let mut expired = 0;
        self.machines.retain(|_, machine| {
            let mut keys = lock(&machine.keys);
            let old: Vec<KeyId> = keys
                .held
                .iter()
                .filter(|(_, held)| now.saturating_since(held.since) >= self.limits.lifetime)
                .map(|(id, _)| id.clone())
                .collect();
            for id in old {
                keys.held.pop(&id);
                expired += 1;
            }
            !keys.held.is_empty()
        });
        self.evictions.fetch_add(expired, Ordering::Relaxed);
    }

    /// Removes all keys, for example after a private key is retired. Later lookups do not join RSA operations in
    /// progress, and the caller must not cache their results.
    pub fn clear(&self) {
        self.flights.forget();
        let sources: Vec<Guid> = self.machines.iter().map(|machine| *machine.key()).collect();
        for source in sources {
            self.remove(source);
        }
    }

    /// Returns the current statistics.
    pub fn figures(&self) -> KeyCacheStats {
        let present: u64 = self.machines.iter().map(|machine| machine.hits.load(Ordering::Relaxed)).sum();
        KeyCacheStats {
            hits: self.past_hits.load(Ordering::Relaxed) + present,
            misses: self.misses.load(Ordering::Relaxed),
            joined: self.joined.load(Ordering::Relaxed),
            evictions: self.evictions.load(Ordering::Relaxed),
            rsa_operations: self.flights.rsa_operations(),
            machines: self.machines.len(),
            keys: self.machines.iter().map(|machine| lock(&machine.keys).held.len()).sum(),
        }
    }
}

fn nanoseconds(moment: Moment) -> u64 {
    u64::try_from(moment.since_start().as_nanos()).unwrap_or(u64::MAX)
}

/// Locks a mutex and ignores poisoning, because the data guarded here is consistent at all times.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
