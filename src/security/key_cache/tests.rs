//! The cache at sizes for which real RSA operations would take minutes.

use super::*;
use crate::config::KeyCacheConfig;
use crate::security::UnwrappedKey;

fn cache(memory: u64) -> KeyCache {
    let KeyCacheConfig { machines, keys_per_machine, lifetime } = KeyCacheConfig::default();
    KeyCache::with_memory(CacheLimits { machines, keys_per_machine, lifetime }, memory)
}

/// Returns a key that is wrapped with RSA-2048.
fn key(machine: u32, number: u8) -> ProvenKey {
    let tag = (u64::from(machine) << 8 | u64::from(number)).wrapping_mul(0x9E37_79B9_7F4A_7C15).swap_bytes();
    let encryption_key = [&[number; 260][..], &tag.to_le_bytes()].concat().into();
    let keys = UnwrappedKeys::new(vec![UnwrappedKey::new(Provider::Aes, Cipher::Aes256, &[number; 32], 2048)], 0);
    let id = KeyId { provider: Provider::Aes, cipher: Cipher::Aes256, encryption_key };
    ProvenKey { source: Guid::from_wire(u128::from(machine).to_le_bytes()), id, keys }
}

/// Returns whether the message needs an RSA operation.
fn receive(cache: &KeyCache, key: &ProvenKey, millis: u64) -> bool {
    let now = Moment::from_start(Duration::from_millis(millis));
    let is_miss = cache.find(key.source, &key.id, now, 1).is_none();
    if is_miss {
        cache.put(key, now);
    }
    is_miss
}

#[test]
fn by_default_each_key_of_100_000_machines_costs_one_rsa_operation() {
    let cache = cache(KeyCache::DEFAULT_MEMORY);
    let round = |number, millis| (0..100_000).filter(|machine| receive(&cache, &key(*machine, number), millis)).count();
    assert_eq!([round(0, 0), round(1, 1), round(0, 2), round(1, 3)], [100_000, 100_000, 0, 0]);
    assert_eq!(cache.figures().evictions, 0);
}

#[test]
fn a_flood_of_machines_stays_within_the_memory_and_evicts_none_that_keep_sending() {
    const MEMORY: u64 = 1 << 20;
    let (cache, regular) = (cache(MEMORY), (0..1000).map(|machine| key(machine, 0)).collect::<Vec<_>>());
    let misses = |millis| regular.iter().filter(|key| receive(&cache, key, millis)).count();
    assert_eq!([misses(0), misses(1000)], [1000, 0]);
    for machine in 1000..20_000 {
        // A second message needs no RSA operation, so it is cheap for the sender.
        let millis = 3 * u64::from(machine);
        assert!(receive(&cache, &key(machine, 0), millis) && !receive(&cache, &key(machine, 0), millis + 2));
        assert!(cache.bytes.load(Ordering::Relaxed) as u64 <= MEMORY);
    }
    assert_eq!(misses(60_000), 0);
    cache.clear();
    assert_eq!(cache.bytes.load(Ordering::Relaxed), 0);
}

#[test]
fn machines_that_have_stopped_make_room_for_new_ones() {
    let (cache, hour) = (cache(1 << 20), 3_600_000);
    let misses = |first: u32, millis| (first..first + 1000).filter(|it| receive(&cache, &key(*it, 0), millis)).count();
    assert_eq!([misses(0, 0), misses(0, hour), misses(1000, 2 * hour), misses(1000, 2 * hour)], [1000, 0, 1000, 0]);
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
