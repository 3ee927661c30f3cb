//! The cache with synthetic keys, at sizes for which real RSA operations would take minutes.

mod model;

use std::ops::Range;
use std::sync::mpsc;

use super::*;
use crate::config::KeyCacheConfig;
use crate::security::{Cipher, Provider};

/// The size of a key that is wrapped with RSA-2048.
const WRAPPED: usize = 256;
const MEMORY: u64 = 1 << 20;
const HOUR: u64 = 3_600_000;

fn cache(memory: u64) -> KeyCache {
    let KeyCacheConfig { machines, keys_per_machine, lifetime, .. } = KeyCacheConfig::default();
    KeyCache::new(CacheLimits { machines, keys_per_machine, lifetime }, memory)
}

/// Returns a key whose [`UnwrappedKeys::operations`] differs from that of every other.
fn key(machine: u32, number: u8) -> ProvenKey {
    let unique = u64::from(machine) << 8 | u64::from(number);
    let mut wrapped = vec![0; WRAPPED];
    wrapped[..8].copy_from_slice(&unique.wrapping_mul(0x9E37_79B9_7F4A_7C15).to_be_bytes());
    ProvenKey {
        source: Guid::from_wire(u128::from(machine).to_le_bytes()),
        id: KeyId { provider: Provider::Aes, cipher: Cipher::Aes256, wrapped: wrapped.into() },
        keys: UnwrappedKeys::new(Vec::new(), unique),
    }
}

fn at(millis: u64) -> Moment {
    Moment::from_start(Duration::from_millis(millis))
}

fn get(cache: &KeyCache, key: &ProvenKey, kind: LookupKind, now: Moment) -> Option<UnwrappedKeys> {
    cache.shard(key.source).get(key.source, &key.id, kind, now)
}

/// Lets a message arrive, and the forwarder decrypt it again. Returns whether it needs an RSA operation.
fn receive(cache: &KeyCache, key: &ProvenKey, millis: u64) -> bool {
    let is_miss = get(cache, key, LookupKind::Arrival, at(millis)).is_none();
    if is_miss {
        cache.put(key, at(millis));
    }
    get(cache, key, LookupKind::Repeat, at(millis));
    is_miss
}

/// Lets each machine send one message, and returns the number of RSA operations.
fn misses(cache: &KeyCache, machines: Range<u32>, number: u8, millis: u64) -> usize {
    machines.filter(|machine| receive(cache, &key(*machine, number), millis)).count()
}

fn usage(cache: &KeyCache) -> Usage {
    cache.shards().fold(Usage::default(), |sum, shard| sum + shard.usage())
}

/// Sends one message with each of so many keys from 5,000 invented machines, which is several times the capacity.
fn flood(cache: &KeyCache, keys: u8, millis: u64) {
    for machine in 100_000..105_000 {
        for number in 0..keys {
            assert!(receive(cache, &key(machine, number), millis + u64::from(machine)));
            assert!(usage(cache).bytes as u64 <= MEMORY);
        }
    }
}

#[test]
fn by_default_each_key_of_100_000_machines_costs_one_rsa_operation() {
    let cache = cache(KeyCache::DEFAULT_MEMORY);
    let round = |number, millis| misses(&cache, 0..100_000, number, millis);
    assert_eq!([round(0, 0), round(1, 1), round(0, 2), round(1, 3)], [100_000, 100_000, 0, 0]);
    assert_eq!(cache.stats().evictions, 0);
}

#[test]
fn a_flood_of_machines_stays_within_the_memory_and_evicts_none_that_has_sent_twice() {
    for keys in [1, 16] {
        let cache = cache(MEMORY);
        assert_eq!([misses(&cache, 0..900, 0, 0), misses(&cache, 0..900, 0, 1)], [900, 0]);
        flood(&cache, keys, 0);
        assert_eq!(misses(&cache, 0..900, 0, HOUR), 0, "{keys}");
        cache.clear();
        assert_eq!(usage(&cache), Usage::default());
    }
}

#[test]
fn a_machine_whose_only_key_has_expired_stays_protected() {
    let cache = cache(MEMORY);
    assert!(receive(&cache, &key(1, 0), 0) && !receive(&cache, &key(1, 0), 11 * HOUR));
    cache.sweep(at(12 * HOUR));
    assert_eq!((cache.stats().machines, cache.stats().keys), (0, 0));
    assert!(receive(&cache, &key(1, 1), 12 * HOUR));
    flood(&cache, 1, 12 * HOUR);
    assert!(!receive(&cache, &key(1, 1), 13 * HOUR));
}

#[test]
fn new_machines_replace_protected_ones_that_have_stopped() {
    let cache = cache(MEMORY);
    // The first ones fill the cache, and so do the others.
    for first in (0..2400).step_by(200) {
        let (machines, millis) = (first..first + 200, u64::from(first));
        assert_eq!([misses(&cache, machines.clone(), 0, millis), misses(&cache, machines, 0, millis + 1)], [200, 0]);
    }
    assert_eq!([misses(&cache, 1400..2400, 0, HOUR), misses(&cache, 0..200, 0, HOUR)], [0, 200]);
}

#[test]
fn a_new_machine_enters_a_full_cache_even_if_the_clock_stands_still() {
    for machines in 1..20 {
        let cache = KeyCache::new(CacheLimits { machines: machines.try_into().unwrap(), ..cache(0).limits }, u64::MAX);
        for machine in 0..100 {
            assert!(receive(&cache, &key(machine, 0), 0) && !receive(&cache, &key(machine, 0), 0), "{machines}");
        }
    }
}

#[test]
fn keys_that_differ_anywhere_are_not_confused() {
    let (cache, cached) = (cache(MEMORY), key(1, 0));
    cache.put(&cached, at(0));
    let same_tag = [&cached.id.wrapped[..WRAPPED - 1], &[1]].concat().into();
    for id in [
        KeyId { wrapped: same_tag, ..cached.id },
        KeyId { provider: Provider::Enhanced, ..cached.id.clone() },
        KeyId { cipher: Cipher::Aes128, ..cached.id.clone() },
    ] {
        assert!(get(&cache, &ProvenKey { id, ..cached.clone() }, LookupKind::Arrival, at(0)).is_none());
    }
    assert!(!receive(&cache, &cached, 0));
}

#[test]
fn an_evicted_key_is_recognised_even_if_very_many_machines_send_in_turn() {
    let cache = cache(1 << 16);
    for machine in 0..50_000 {
        receive(&cache, &key(machine, 0), machine.into());
    }
    let why = |machine| {
        let ProvenKey { source, id, .. } = key(machine, 0);
        lock(&cache.evicted).take(source, id.tag())
    };
    assert_eq!((40_000..41_000).find_map(why), Some(CacheLimit::Memory));
    assert_eq!((50_000..51_000).find_map(why), None);
}

#[test]
fn a_hit_waits_neither_for_an_insertion_nor_for_another_shard() {
    let (cache, (done, result)) = (cache(MEMORY), mpsc::channel());
    cache.put(&key(0, 0), at(0));
    std::thread::scope(|scope| {
        let _locks = (lock(&cache.evicted), cache.shards[1..].iter().map(lock).collect::<Vec<_>>());
        scope.spawn(|| done.send(receive(&cache, &key(0, 0), 1)));
        assert_eq!(result.recv_timeout(Duration::from_mins(1)), Ok(false));
    });
}

#[test]
fn concurrent_use_keeps_the_limits_and_counts_every_key() {
    let limits = CacheLimits { machines: 50.try_into().unwrap(), lifetime: Duration::from_secs(1), ..cache(0).limits };
    let (cache, clock) = (KeyCache::new(limits, u64::MAX), AtomicU64::new(0));
    let send = |thread: u32| {
        let mut inserted = 0;
        for step in 0..5000 {
            // Each thread has a key of its own for every machine, so each of its misses adds a key.
            let (key, now) = (key(step * (thread + 1) / 3 % 80, thread as u8), clock.fetch_add(1, Ordering::Relaxed));
            inserted += u64::from(receive(&cache, &key, now));
            if step % 500 == 0 {
                cache.sweep(at(now));
            }
            assert!(cache.stats().machines <= 50);
        }
        inserted
    };
    let inserted: u64 = std::thread::scope(|scope| {
        [0, 1, 2, 3].map(|thread| scope.spawn(move || send(thread))).map(|sender| sender.join().unwrap()).iter().sum()
    });
    let stats = cache.stats();
    assert_eq!((stats.hits + inserted, stats.keys as u64 + stats.evictions), (20_000, inserted));
}
