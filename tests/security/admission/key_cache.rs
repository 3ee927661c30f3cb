//! Each encrypted message is one hit or one miss, and is decrypted once while it stays in memory.

use mqbridge::internals::bridge::KeyCacheStatus;
use mqbridge::internals::security::Cipher;
use msmq::wire::Guid;

use super::fixture::GuardedBridge;
use super::{log, numbered, sealed, sealing_key};
use crate::harness::vectors::message;

/// Sends `each` messages with each of five keys, and waits until they are published.
async fn send(setup: &GuardedBridge, each: u32, is_broker_down: bool) -> KeyCacheStatus {
    let keys = [(); 5].map(|()| sealing_key("qm-local-2048", Cipher::Aes256));
    let messages = keys.iter().flat_map(|key| (0..each).map(|_| sealed(message(b"order"), key)));
    let messages: Vec<_> = (1..).zip(messages).map(|(ordinal, message)| numbered(message, ordinal)).collect();
    if is_broker_down {
        setup.system.disconnect("down");
    }
    setup.send(&messages).await;
    setup.system.reconnect();
    let arrived = setup.wait_for(messages.len()).await;
    assert!(arrived.iter().all(|message| message.body.bytes() == b"order".as_slice()));
    setup.stats().key_cache
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_counts_once_whether_it_is_read_from_memory_or_from_disk() {
    for (each, is_broker_down, hits) in [(1, false, 0), (1, true, 0), (3, false, 10), (3, true, 10)] {
        let cache = send(&GuardedBridge::start("", "").await, each, is_broker_down).await;
        assert_eq!(
            (cache.hits + cache.joined, cache.misses, cache.rsa_operations),
            (hits, 5, 5),
            "{each} {is_broker_down}"
        );
    }
}

/// The cache holds one key, so a second decryption of an earlier message would need RSA again.
#[tokio::test(flavor = "multi_thread")]
async fn a_message_in_memory_is_decrypted_once() {
    let route = "[on_failure]\nrefused = \"exchange:refused\"\n[from]\nacknowledge = \"confirmed\"";
    let setup = GuardedBridge::start("[key_cache]\nkeys_per_machine = 1", route).await;
    setup.system.disconnect("down");
    let messages = (1..=5)
        .map(|ordinal| numbered(sealed(message(b"order"), &sealing_key("qm-local-2048", Cipher::Aes256)), ordinal));
    let messages: Vec<_> = messages.collect();
    let reconnect = async {
        test_support::wait::until("all five are decrypted", || setup.stats().metrics.bodies.contains(&("opened", 5)))
            .await;
        setup.system.reconnect();
    };
    tokio::join!(setup.send(&messages), reconnect);
    setup.wait_for(5).await;
    assert_eq!(setup.stats().key_cache.rsa_operations, 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_names_the_limit_for_which_a_key_in_use_was_evicted() {
    log::install();
    let key = sealing_key("qm-local-2048", Cipher::Aes256);
    let from = |machine: u32, ordinal| {
        let mut message = numbered(message(b"order"), ordinal);
        message.user.source_queue_manager = Guid::derived(Guid::NULL, &format!("evicted {machine}"));
        sealed(message, &key)
    };
    let warnings = |remedy: &str| log::lines("key_cache_too_small").iter().filter(|line| line.contains(remedy)).count();
    for (setting, count, remedy) in
        [("memory = '64 KiB'", 100, "raise memory in"), ("machines = 3", 4, "raise machines in")]
    {
        let setup = GuardedBridge::start(&format!("[key_cache]\n{setting}"), "").await;
        setup.send(&(0..count).map(|machine| from(machine, 1)).collect::<Vec<_>>()).await;
        assert!(setup.stats().key_cache.evictions > 0);
        assert_eq!(warnings(remedy), 0, "no evicted key has come again");
        setup.send(&[from(0, 2), from(1, 2)]).await;
        assert_eq!(warnings(remedy), 1);
    }
}
