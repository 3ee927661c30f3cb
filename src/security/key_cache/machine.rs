//! The cached keys of one source machine, and the memory that they take.

use std::hash::{Hash, Hasher};
use std::num::NonZeroUsize;
use std::ops::{Add, AddAssign, SubAssign};
use std::time::Duration;

use bytes::Bytes;
use lru::LruCache;
use msmq::Moment;

use crate::security::{Cipher, ProvenKey, Provider, UnwrappedKeys};

/// The memory of a machine without keys, and of a key without its wrapped form. Both include the allocator's rounding
/// and a share of the hash tables; `cargo xtask bench security` measures their sum.
pub(super) const MACHINE_BYTES: usize = 376;
pub(super) const KEY_BYTES: usize = 224;

/// Identifies a symmetric key within its source machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::security) struct KeyId {
    pub(in crate::security) provider: Provider,
    pub(in crate::security) cipher: Cipher,
    /// The key as the sender has encrypted it with RSA: little-endian, without padding.
    pub(in crate::security) wrapped: Bytes,
}

impl KeyId {
    /// Returns a short hash. The lowest bytes of RSA output are uniform, so they serve as they are.
    pub(super) fn tag(&self) -> u64 {
        let lowest = self.wrapped.first_chunk().map_or(0, |lowest| u64::from_le_bytes(*lowest));
        lowest ^ self.provider as u64 ^ (self.cipher as u64) << 8
    }
}

impl Hash for KeyId {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.tag());
    }
}

#[derive(Debug)]
pub(super) struct CachedKey {
    id: KeyId,
    keys: UnwrappedKeys,
    expires: Moment,
}

impl CachedKey {
    pub(super) fn tag(&self) -> u64 {
        self.id.tag()
    }

    pub(super) fn is_expired(&self, now: Moment) -> bool {
        now >= self.expires
    }

    const fn bytes(&self) -> usize {
        KEY_BYTES + self.id.wrapped.len()
    }
}

#[derive(Debug)]
pub(super) struct Machine {
    /// By tag, and boxed, because each `LruCache` allocates two empty entries and most machines have only one key.
    keys: LruCache<u64, Box<CachedKey>>,
    bytes: usize,
    pub(super) last_used: Moment,
}

impl Machine {
    pub(super) fn new(max_keys: NonZeroUsize) -> Self {
        Self { keys: LruCache::sparse(max_keys), bytes: MACHINE_BYTES, last_used: Moment::ZERO }
    }

    pub(super) fn get(&mut self, id: &KeyId, now: Moment) -> Option<UnwrappedKeys> {
        let cached = self.keys.get(&id.tag())?;
        (cached.id == *id && !cached.is_expired(now)).then(|| cached.keys.clone())
    }

    /// Adds a key unless it is cached. Returns the key that it displaces: its expired copy, or the least recently used.
    pub(super) fn put(&mut self, key: &ProvenKey, lifetime: Duration, now: Moment) -> Option<Box<CachedKey>> {
        if self.get(&key.id, now).is_some() {
            return None;
        }
        // Copy the bytes: a slice would keep the whole message in memory.
        let id = KeyId { wrapped: Bytes::copy_from_slice(&key.id.wrapped), ..key.id };
        self.push(Box::new(CachedKey { id, keys: key.keys.clone(), expires: now + lifetime }))
    }

    fn push(&mut self, cached: Box<CachedKey>) -> Option<Box<CachedKey>> {
        self.bytes += cached.bytes();
        let (_, displaced) = self.keys.push(cached.tag(), cached)?;
        self.bytes -= displaced.bytes();
        Some(displaced)
    }

    /// Removes the expired keys. The others move to a new table, because a hash table never shrinks by itself.
    pub(super) fn expire(&mut self, now: Moment) {
        if self.keys().any(|cached| cached.is_expired(now)) {
            let empty = Self { last_used: self.last_used, ..Self::new(self.keys.cap()) };
            for (_, cached) in std::mem::replace(self, empty).keys {
                if !cached.is_expired(now) {
                    self.push(cached);
                }
            }
        }
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &CachedKey> {
        self.keys.iter().map(|(_, cached)| &**cached)
    }

    pub(super) fn usage(&self) -> Usage {
        let keys = self.keys.len();
        Usage { machines: 1, machines_with_keys: usize::from(keys > 0), keys, bytes: self.bytes }
    }
}

/// What one or more machines take up in the cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Usage {
    pub(super) machines: usize,
    pub(super) machines_with_keys: usize,
    pub(super) keys: usize,
    pub(super) bytes: usize,
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        self.machines += other.machines;
        self.machines_with_keys += other.machines_with_keys;
        self.keys += other.keys;
        self.bytes += other.bytes;
    }
}

impl SubAssign for Usage {
    fn sub_assign(&mut self, other: Self) {
        self.machines -= other.machines;
        self.machines_with_keys -= other.machines_with_keys;
        self.keys -= other.keys;
        self.bytes -= other.bytes;
    }
}

impl Add for Usage {
    type Output = Self;

    fn add(mut self, other: Self) -> Self {
        self += other;
        self
    }
}
