//! The key cache saves RSA operations. It is bounded, expires entries and keeps each machine's keys separate.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use mqbridge::internals::security::{
    BodyEncryptionKey, CacheLimits, Cipher, ClearBody, EncryptedBody, KeyCache, Keyring, Lookup, LookupKind, Provider,
    SendKeyCache,
};
use msmq::Moment;
use msmq::wire::{Guid, SecurityItem, UserMessage};

use crate::harness::vectors::{any_cipher, key, message};

const LIFETIME: Duration = Duration::from_secs(3600);

fn cache(machines: usize, keys_per_machine: usize) -> KeyCache {
    let count = |count| NonZeroUsize::new(count).unwrap();
    KeyCache::new(
        CacheLimits { machines: count(machines), keys_per_machine: count(keys_per_machine), lifetime: LIFETIME },
        u64::MAX,
    )
}

fn at(seconds: u64) -> Moment {
    Moment::from_start(Duration::from_secs(seconds))
}

/// Uses the shortest key to keep RSA operations fast.
fn keyring() -> Keyring {
    Keyring::new(&key("qm-local-512"))
}

fn sealing_key() -> BodyEncryptionKey {
    BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes128, key("qm-local-512").public(), &mut rand::rng()).unwrap()
}

/// Returns an encrypted message from the machine with the given number.
fn sealed(machine: u32, key: &BodyEncryptionKey) -> UserMessage {
    let mut message = message(b"the body");
    message.user.source_queue_manager = Guid::derived(Guid::NULL, &machine.to_string());
    key.seal(&mut message).unwrap();
    message
}

/// Decrypts a message synchronously through the cache.
fn receive(cache: &KeyCache, keyring: &Keyring, message: &UserMessage, now: Moment) -> Option<Bytes> {
    let sealed = EncryptedBody::of(message, &any_cipher()).unwrap();
    let opened = match cache.look_up(&sealed, LookupKind::Arrival, now) {
        Lookup::Hit(keys) => sealed.open(&keys, &any_cipher()),
        Lookup::Miss(guard) => {
            let keys = keyring.unwrap(&sealed, &mut rand::rng());
            guard.complete(&keys);
            let opened = sealed.open(&keys, &any_cipher());
            if let Ok((_, proven)) = &opened {
                cache.put(proven, now);
            }
            opened
        }
        Lookup::Joined(_) => panic!("nobody else is there"),
    };
    opened.ok().map(|(body, _): (ClearBody, _)| body.plaintext().clone())
}

#[test]
fn a_cached_key_costs_one_rsa_operation_per_lifetime() {
    let (cache, keyring, key) = (cache(4, 4), keyring(), sealing_key());
    let message = sealed(1, &key);
    for second in [0, 1, LIFETIME.as_secs() - 1] {
        assert!(receive(&cache, &keyring, &message, at(second)).is_some());
    }
    assert_eq!((cache.stats().rsa_operations, cache.stats().hits), (1, 2));
    // Using a key does not extend its lifetime.
    assert!(receive(&cache, &keyring, &message, at(LIFETIME.as_secs())).is_some());
    let stats = cache.stats();
    assert_eq!((stats.rsa_operations, stats.hits, stats.evictions, stats.keys), (2, 2, 1, 1));

    cache.sweep(at(2 * LIFETIME.as_secs() - 1));
    assert_eq!(cache.stats().keys, 1);
    cache.sweep(at(2 * LIFETIME.as_secs()));
    let stats = cache.stats();
    assert_eq!((stats.machines, stats.keys, stats.evictions), (0, 0, 2));
}

#[test]
fn a_machine_that_floods_loses_its_own_keys() {
    let (cache, keyring) = (cache(8, 4), keyring());
    let quiet = sealed(1, &sealing_key());
    let mine: Vec<_> = (0..10).map(|_| sealed(2, &sealing_key())).collect();
    receive(&cache, &keyring, &quiet, at(0)).unwrap();
    for message in &mine {
        receive(&cache, &keyring, message, at(1)).unwrap();
    }
    let stats = cache.stats();
    assert_eq!((stats.machines, stats.keys, stats.evictions), (2, 5, 6));
    receive(&cache, &keyring, &quiet, at(2)).unwrap();
    // The four newest keys are cached; the one before them was evicted.
    for message in &mine[6..] {
        receive(&cache, &keyring, message, at(2)).unwrap();
    }
    assert_eq!(cache.stats().hits, 5);
    receive(&cache, &keyring, &mine[5], at(2)).unwrap();
    assert_eq!((cache.stats().hits, cache.stats().evictions), (5, 7));
}

#[test]
fn a_key_in_use_outlives_those_that_are_not() {
    let (cache, keyring) = (cache(1, 4), keyring());
    let in_use = sealed(1, &sealing_key());
    receive(&cache, &keyring, &in_use, at(0)).unwrap();
    for second in 1..10 {
        receive(&cache, &keyring, &sealed(1, &sealing_key()), at(second)).unwrap();
        // The second use finds the key already marked as most recent.
        receive(&cache, &keyring, &in_use, at(second)).unwrap();
        receive(&cache, &keyring, &in_use, at(second)).unwrap();
    }
    let stats = cache.stats();
    assert_eq!((stats.hits, stats.rsa_operations, stats.evictions), (18, 10, 6));
}

#[test]
fn the_least_recently_used_machine_is_evicted() {
    let (cache, keyring) = (cache(3, 4), keyring());
    let key = sealing_key();
    for (machine, second) in [(1, 0), (2, 1), (3, 2), (1, 3), (4, 4)] {
        receive(&cache, &keyring, &sealed(machine, &key), at(second)).unwrap();
    }
    let stats = cache.stats();
    assert_eq!((stats.machines, stats.keys, stats.evictions, stats.hits), (3, 3, 1, 1));
    for machine in [1, 3, 4] {
        receive(&cache, &keyring, &sealed(machine, &key), at(5)).unwrap();
    }
    assert_eq!(cache.stats().hits, 4, "the second machine went");
    cache.clear();
    assert_eq!((cache.stats().machines, cache.stats().keys, cache.stats().evictions), (0, 0, 4));
}

/// A key that fails to decrypt its body is never cached, even briefly.
#[test]
fn only_keys_that_decrypted_a_body_are_cached() {
    let (cache, keyring) = (cache(4, 4), keyring());
    let mut bad = sealed(1, &sealing_key());
    let mut body = bad.properties.body.to_vec();
    body[0] ^= 1;
    // Replace the body with one arbitrary block. If its padding happens to be valid, retry with another key.
    bad.properties.body = body.into();
    let mut tried = 0;
    while receive(&cache, &keyring, &bad, at(0)).is_some() {
        cache.clear();
        bad = sealed(1, &sealing_key());
        let mut body = bad.properties.body.to_vec();
        body[0] ^= 1;
        bad.properties.body = body.into();
        tried += 1;
        assert!(tried < 20, "a wrong body opens once in 256 times");
    }
    assert_eq!((cache.stats().keys, cache.stats().machines), (0, 0));
}

#[test]
fn cached_keys_are_not_shared_between_machines() {
    let (cache, keyring, key) = (cache(4, 4), keyring(), sealing_key());
    receive(&cache, &keyring, &sealed(1, &key), at(0)).unwrap();
    receive(&cache, &keyring, &sealed(2, &key), at(0)).unwrap();
    assert_eq!((cache.stats().hits, cache.stats().rsa_operations), (0, 2));
    // The key is not used for another cipher either, whatever the message declares.
    let mut lying = sealed(1, &key);
    lying.properties.encryption_algorithm = Cipher::Aes256.calg();
    assert!(EncryptedBody::of(&lying, &any_cipher()).is_err());
}

/// Otherwise one RSA operation would buy a sender the memory of 70 machines.
#[test]
fn zeros_behind_a_wrapped_key_do_not_make_it_another_key() {
    let (cache, keyring, key) = (cache(4, 4), keyring(), sealing_key());
    for zeros in [60_000, 0, 8] {
        let mut message = sealed(1, &key);
        let wrapped = &mut message.security.as_mut().unwrap().encryption_key;
        *wrapped = SecurityItem::new([&wrapped.data[..], &vec![0; zeros]].concat().into());
        assert_eq!(receive(&cache, &keyring, &message, at(0)).unwrap(), "the body");
    }
    assert_eq!((cache.stats().keys, cache.stats().rsa_operations), (1, 1));
}

/// Decrypts as the daemon does, with RSA on a blocking thread behind a semaphore.
async fn receive_among_others(
    cache: Arc<KeyCache>,
    keyring: Arc<Keyring>,
    permits: Arc<tokio::sync::Semaphore>,
    message: UserMessage,
) -> bool {
    let sealed = EncryptedBody::of(&message, &any_cipher()).unwrap();
    for _ in 0..10 {
        let (keys, _guard) = match cache.look_up(&sealed, LookupKind::Arrival, Moment::ZERO) {
            Lookup::Hit(keys) => return sealed.open(&keys, &any_cipher()).is_ok(),
            Lookup::Joined(pending) => match pending.await {
                Some(keys) => (keys, None),
                None => continue,
            },
            Lookup::Miss(guard) => {
                let _permit = permits.acquire().await.unwrap();
                let (keyring, body) = (Arc::clone(&keyring), sealed.clone());
                let keys = tokio::task::spawn_blocking(move || keyring.unwrap(&body, &mut rand::rng()));
                let keys = keys.await.unwrap();
                guard.complete(&keys);
                (keys, Some(guard))
            }
        };
        let opened = sealed.open(&keys, &any_cipher());
        if let Ok((_, proven)) = &opened {
            cache.put(proven, Moment::ZERO);
        }
        return opened.is_ok();
    }
    false
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn concurrent_misses_cost_one_rsa_operation_for_each_key() {
    const MACHINES: u32 = 50;
    const KEYS: usize = 4;
    const MESSAGES: usize = 8;
    let (cache, keyring) = (Arc::new(cache(MACHINES as usize, KEYS)), Arc::new(keyring()));
    let permits = Arc::new(tokio::sync::Semaphore::new(2));
    let keys: Vec<_> = (0..KEYS).map(|_| sealing_key()).collect();
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..MESSAGES {
        for machine in 0..MACHINES {
            for key in &keys {
                tasks.spawn(receive_among_others(
                    Arc::clone(&cache),
                    Arc::clone(&keyring),
                    Arc::clone(&permits),
                    sealed(machine, key),
                ));
            }
        }
    }
    assert!(tasks.join_all().await.into_iter().all(|opened| opened));
    let stats = cache.stats();
    let expected = u64::from(MACHINES) * KEYS as u64;
    assert_eq!((stats.rsa_operations, stats.misses), (expected, expected));
    assert_eq!(stats.hits + stats.joined, expected * (MESSAGES as u64 - 1));
    assert_eq!((stats.keys as u64, stats.evictions), (expected, 0));
}

#[tokio::test]
async fn a_cancelled_unwrap_lets_the_next_waiter_try() {
    let (cache, keyring, key) = (Arc::new(cache(4, 4)), keyring(), sealing_key());
    let message = sealed(1, &key);
    let body = EncryptedBody::of(&message, &any_cipher()).unwrap();
    let Lookup::Miss(guard) = cache.look_up(&body, LookupKind::Arrival, at(0)) else {
        panic!("the first one is to do it")
    };
    let woken = Arc::new(AtomicUsize::new(0));
    let waiting: Vec<_> = (0..3)
        .map(|_| {
            let Lookup::Joined(pending) = cache.look_up(&body, LookupKind::Arrival, at(0)) else {
                panic!("the others are to wait")
            };
            let woken = Arc::clone(&woken);
            tokio::spawn(async move {
                let result = pending.await;
                woken.fetch_add(1, Ordering::Relaxed);
                result.is_none()
            })
        })
        .collect();
    tokio::task::yield_now().await;
    assert_eq!(woken.load(Ordering::Relaxed), 0, "there is no result yet");
    drop(guard);
    for waiting in waiting {
        assert!(waiting.await.unwrap(), "it was cancelled");
    }
    assert!(receive(&cache, &keyring, &message, at(0)).is_some());
    assert_eq!((cache.stats().misses, cache.stats().joined, cache.stats().rsa_operations), (2, 3, 1));
}

#[test]
fn keys_for_receivers_are_made_once_too() {
    let sends = SendKeyCache::new(2.try_into().unwrap(), LIFETIME);
    let (first, second) = (key("qm-local-1024"), key("qm-other-1024"));
    let machine = |number: u32| Guid::derived(Guid::NULL, &number.to_string());
    let make = |number, receiver: &mqbridge::internals::security::PrivateKey, cipher, now| {
        sends.key_for(machine(number), receiver.public(), Provider::Aes, cipher, now, &mut rand::rng()).unwrap()
    };
    let key = make(1, &first, Cipher::Aes256, at(0));
    assert!(Arc::ptr_eq(&key, &make(1, &first, Cipher::Aes256, at(LIFETIME.as_secs() - 1))));
    for other in [
        make(1, &first, Cipher::Aes128, at(0)),
        make(1, &second, Cipher::Aes256, at(0)),
        make(1, &second, Cipher::Aes256, at(LIFETIME.as_secs())),
    ] {
        assert!(!Arc::ptr_eq(&key, &other));
    }
    // The two newest stay.
    let kept = make(1, &second, Cipher::Aes256, at(LIFETIME.as_secs()));
    make(2, &first, Cipher::Aes256, at(LIFETIME.as_secs()));
    make(3, &first, Cipher::Aes256, at(LIFETIME.as_secs()));
    assert!(!Arc::ptr_eq(&kept, &make(1, &second, Cipher::Aes256, at(LIFETIME.as_secs()))));
    let none = sends.key_for(machine(1), first.public(), Provider::Base, Cipher::Aes128, at(0), &mut rand::rng());
    assert!(none.is_err());
}
