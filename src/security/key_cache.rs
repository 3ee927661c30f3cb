//! The keys of bodies that were opened, by the machine that sent them (MS-MQQB 3.1.1.3.3).
//!
//! RSA costs milliseconds, a look-up less than a microsecond, and senders use a key for hours. The cache never does RSA
//! itself, never holds a lock while somebody does, and never waits: it says who is to do it, and lets others await it.

use std::hash::{Hash, Hasher};
use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use dashmap::mapref::one::Ref;
use dashmap::{DashMap, Entry};
use lru::LruCache;

use super::flight::{Flight, Flights, Landing};
use super::{Cipher, ProvenKey, Provider, SealedBody, UnwrappedKeys};
use crate::mqqb::Moment;
use crate::mqqb::wire::Guid;

/// How much a cache may hold, and for how long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheLimits {
    /// Machines. Beyond them the one that was quiet for longest goes, with its keys.
    pub machines: NonZeroUsize,
    /// Keys of each. Beyond them its least recently used one goes: a machine that floods the cache loses its own keys.
    pub keys_per_machine: NonZeroUsize,
    /// How long a key is kept, from the message that brought it.
    pub lifetime: Duration,
}

/// Keys of bodies, wiped when they leave. For many threads.
///
/// What a source machine is, is the sender's word. Whoever can encrypt for us can invent machines, and so drive out
/// others; it takes a well-formed message and an RSA operation for each.
#[derive(Debug)]
pub struct KeyCache {
    machines: DashMap<Guid, Machine>,
    /// Held while a machine is added, so that there are never too many.
    growing: Mutex<()>,
    flights: Arc<Flights>,
    limits: CacheLimits,
    /// Hits of machines that are gone.
    past_hits: Arc<AtomicU64>,
    misses: AtomicU64,
    joined: AtomicU64,
    evictions: AtomicU64,
}

/// What a cache did and holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheFigures {
    /// Look-ups that found a key.
    pub hits: u64,
    /// Look-ups that have to do RSA.
    pub misses: u64,
    /// Look-ups that wait for another one's RSA.
    pub joined: u64,
    /// Keys that went: for room, for age, or by [`KeyCache::clear`].
    pub evictions: u64,
    /// RSA operations.
    pub rsa_operations: u64,
    /// Machines in the cache.
    pub machines: usize,
    /// Keys in the cache.
    pub keys: usize,
}

/// What the cache knows of a body's key.
#[derive(Debug)]
pub enum Lookup {
    /// The key. Open the body.
    Hit(UnwrappedKeys),
    /// Nothing. Do the RSA operation, [land](Flight::land) what comes out, open the body, put the key into the cache,
    /// and drop the flight only then.
    Miss(Flight),
    /// Another one does the RSA operation for this key just now: await it, open the body, and put the key into the cache,
    /// since the other one's body may not have opened. `None` means that it gave up; look again.
    Joined(Landing),
}

/// What a key is found by, within its machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyId {
    pub(super) provider: Provider,
    pub(super) cipher: Cipher,
    pub(super) encryption_key: Bytes,
}

/// Some bytes of an encrypted key do: they are out of RSA, so that nobody can make many that agree in them. To hash all 140
/// and more would only take time.
impl Hash for KeyId {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.encryption_key.last_chunk().map_or(0, |last| u64::from_ne_bytes(*last)));
    }
}

/// What each hit writes stands together: it goes from one processor to another as one line of memory.
#[derive(Debug)]
#[repr(C)]
struct Machine {
    /// Nanoseconds since the start of time.
    last_used: AtomicU64,
    /// Counted here, where the threads seldom meet, and written only under the lock of the keys: with one number for all
    /// machines, each hit would wait for what another thread has just written.
    hits: AtomicU64,
    past_hits: Arc<AtomicU64>,
    keys: Mutex<Keys>,
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.past_hits.fetch_add(*self.hits.get_mut(), Ordering::Relaxed);
    }
}

/// The keys of one machine.
///
/// Of two keys the one that was used since the last key came is the younger. Which of those was used last nobody asks: to
/// put each hit at the front would write to half a dozen places that other threads have just read.
#[derive(Debug)]
struct Keys {
    held: LruCache<KeyId, Held>,
    /// Keys that came.
    came: u64,
}

#[derive(Debug)]
struct Held {
    key: UnwrappedKeys,
    since: Moment,
    /// Keys that had come when this one was put at the front last.
    at_front: u64,
}

impl Keys {
    fn new(most: NonZeroUsize) -> Self {
        Self { held: LruCache::sparse(most), came: 0 }
    }

    /// The key, and since when it is there.
    fn get(&mut self, id: &KeyId) -> Option<(UnwrappedKeys, Moment)> {
        let held = self.held.peek_mut(id)?;
        let found = (held.key.clone(), held.since);
        if held.at_front != self.came {
            held.at_front = self.came;
            self.held.promote(id);
        }
        Some(found)
    }

    /// Adds one that is not there. Says whether another one went for it.
    fn add(&mut self, id: KeyId, key: UnwrappedKeys, since: Moment) -> bool {
        self.came += 1;
        self.held.push(id, Held { key, since, at_front: self.came }).is_some()
    }
}

impl KeyCache {
    /// An empty cache.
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

    /// Looks for the key of `body`.
    pub fn look_up(&self, body: &SealedBody, now: Moment) -> Lookup {
        self.search(body, now, 1)
    }

    /// Like [`Self::look_up`], for a body whose hit or miss has been counted.
    pub(crate) fn look_up_again(&self, body: &SealedBody, now: Moment) -> Lookup {
        self.search(body, now, 0)
    }

    /// Adds `count` to the counter of the result.
    fn search(&self, body: &SealedBody, now: Moment, count: u64) -> Lookup {
        if let Some(key) = self.find(body.source(), body.key_id(), now, count) {
            return Lookup::Hit(key);
        }
        match self.flights.entry(body.source(), body.key_id().clone()) {
            Entry::Occupied(flying) => {
                self.joined.fetch_add(count, Ordering::Relaxed);
                Lookup::Joined(flying.get().landing())
            }
            Entry::Vacant(place) => {
                // The key may have come since it was looked for: whoever brings one ends the flight afterwards.
                let (source, id) = place.key();
                if let Some(key) = self.find(*source, id, now, count) {
                    return Lookup::Hit(key);
                }
                self.misses.fetch_add(count, Ordering::Relaxed);
                Lookup::Miss(Flight::begin(&self.flights, place))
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

    /// Keeps a key that a body was opened with.
    pub fn put(&self, key: &ProvenKey, now: Moment) {
        let machine = self.machine(key.source, now);
        // A copy: a slice of the message would keep all of it in memory.
        let id = KeyId { encryption_key: Bytes::copy_from_slice(&key.id.encryption_key), ..key.id };
        let mut keys = lock(&machine.keys);
        if keys.held.contains(&id) {
            return;
        }
        if keys.add(id, key.keys.clone(), now) {
            self.evictions.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The machine in the cache, made when it is not there.
    fn machine(&self, source: Guid, now: Moment) -> Ref<'_, Guid, Machine> {
        if let Some(machine) = self.machines.get(&source) {
            return machine;
        }
        let _growing = lock(&self.growing);
        while self.machines.len() >= self.limits.machines.get() && !self.machines.contains_key(&source) {
            let quietest = self.machines.iter().min_by_key(|machine| machine.last_used.load(Ordering::Relaxed));
            let Some(quietest) = quietest.map(|machine| *machine.key()) else { break };
            self.remove(quietest);
        }
        let new = || Machine {
            keys: Mutex::new(Keys::new(self.limits.keys_per_machine)),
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

    /// Lets keys go whose time is over, and machines that have none left. To be called now and then: a key that nobody
    /// asks for would stay.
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

    /// Lets all keys go, as when a private key is not to open anything any more. Whoever looks for a key from now on
    /// does not join RSA operations that are under way either; what comes out of those must not be put in.
    pub fn clear(&self) {
        self.flights.forget();
        let sources: Vec<Guid> = self.machines.iter().map(|machine| *machine.key()).collect();
        for source in sources {
            self.remove(source);
        }
    }

    /// What the cache did and holds.
    pub fn figures(&self) -> CacheFigures {
        let present: u64 = self.machines.iter().map(|machine| machine.hits.load(Ordering::Relaxed)).sum();
        CacheFigures {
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

/// What a lock guards here is whole at any time: a thread that panicked elsewhere while it held it changes nothing.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
