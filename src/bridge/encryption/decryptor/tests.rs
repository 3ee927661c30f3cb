use std::net::Ipv4Addr;
use std::num::NonZeroUsize;

use bytes::Bytes;
use futures_util::FutureExt;
use msmq::wire::{Guid, MessageId, QueueField, UserMessage};

use super::*;
use crate::security::{BodyEncryptionKey, Cipher, PrivateKey, Provider};

fn limits(machines: usize, keys_per_machine: usize) -> CacheLimits {
    let some = |count| NonZeroUsize::new(count).unwrap();
    CacheLimits {
        machines: some(machines),
        keys_per_machine: some(keys_per_machine),
        lifetime: Duration::from_hours(1),
    }
}

/// Returns an encrypted body from the machine with this number.
fn encrypted(machine: u32, key: &BodyEncryptionKey) -> EncryptedBody {
    let id = MessageId { source: Guid::derived(Guid::NULL, &machine.to_string()), ordinal: 1 };
    let mut message = UserMessage::new(id, 0, Guid::NULL, QueueField::PrivateOnDestination(1));
    message.properties.set_body(Bytes::from_static(b"x"), 8);
    key.seal(&mut message).unwrap();
    EncryptedBody::of(&message, &CipherPolicy::default()).unwrap()
}

fn symmetric_key(key: &PrivateKey) -> BodyEncryptionKey {
    BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes128, key.public(), &mut rand::rng()).unwrap()
}

const fn sender(last: u8, trust_level: SenderTrustLevel) -> DecryptionRequester {
    DecryptionRequester::Sender { address: IpAddr::V4(Ipv4Addr::new(192, 0, 2, last)), trust_level }
}

fn decryptor(key: &PrivateKey) -> BodyDecryptor {
    BodyDecryptor::new(Keyring::new(key), KeyCache::new(limits(100, 100), u64::MAX), CpuPool::new(1), Clock::start())
}

/// An RSA operation that started before its key was removed is neither joined nor cached.
#[tokio::test]
async fn retiring_a_private_key_evicts_the_session_keys_it_decrypted() {
    let (old, new) = (PrivateKey::generate(&mut rand::rng()).unwrap(), PrivateKey::generate(&mut rand::rng()).unwrap());
    let decryptor = decryptor(&old);
    let body = encrypted(1, &symmetric_key(&old));
    let policy = CipherPolicy::default();
    let (used, found) = decryptor.look_up(&body, LookupKind::Arrival);
    let Lookup::Miss(guard) = found else { unreachable!("nothing was opened yet") };
    let keys = used.unwrap(&body, &mut rand::rng());

    let mut both = Keyring::new(&old);
    for provider in Provider::ALL {
        both.put(provider, new.clone());
    }
    decryptor.replace(both.clone());
    assert!(matches!(decryptor.look_up(&body, LookupKind::Arrival).1, Lookup::Joined(_)), "no key has gone");
    decryptor.decrypt_and_cache(&body, &keys, &policy, &decryptor.look_up(&body, LookupKind::Arrival).0).unwrap();
    assert!(matches!(decryptor.look_up(&body, LookupKind::Arrival).1, Lookup::Hit(_)));

    decryptor.replace(Keyring::new(&new));
    decryptor.decrypt_and_cache(&body, &keys, &policy, &used).unwrap();
    let (_, found) = decryptor.look_up(&body, LookupKind::Arrival);
    let Lookup::Miss(next) = found else { unreachable!("{found:?}") };
    guard.complete(&keys);
    drop(guard);
    assert!(
        matches!(decryptor.look_up(&body, LookupKind::Arrival).1, Lookup::Joined(_)),
        "the end of the old operation does not end the new one"
    );
    drop(next);
    assert_eq!(decryptor.decrypt(&body, &policy, DecryptionRequester::Route).await, Err(DecryptError::Closed.into()));
    assert_eq!(decryptor.stats().cache.keys, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn suspect_senders_share_a_fifth_of_a_cpu_and_do_not_delay_others() {
    let key = PrivateKey::generate(&mut rand::rng()).unwrap();
    let (clock, decryptor) = (Clock::start(), decryptor(&key));
    let open = async |requester| {
        decryptor.decrypt(&encrypted(1, &symmetric_key(&key)), &CipherPolicy::default(), requester).await.unwrap();
    };
    // An address over its rate limit is suspect even if its keys are valid. Draining the bucket an hour ahead keeps
    // it from refilling during the test.
    let (address, in_an_hour) = (IpAddr::from([192, 0, 2, 2]), clock.now() + Duration::from_hours(1));
    while decryptor.0.rate_limiter.take(address, in_an_hour) == TokenGrant::Given {}
    let (greedy, bad, good) =
        (sender(2, SenderTrustLevel::Good), sender(3, SenderTrustLevel::Suspect), sender(1, SenderTrustLevel::Good));

    let (began, before) = (clock.now(), decryptor.stats().rsa_time);
    tokio::join!(open(bad), open(greedy), open(greedy));
    let (took, worked) = (clock.now() - began, decryptor.stats().rsa_time - before);
    assert!(took >= worked * (1 + SUSPECT_PAUSE_FACTOR), "{took:?} for {worked:?} of RSA");

    let suspects = async { tokio::join!(open(bad), open(greedy), open(greedy)) };
    let honest = async {
        open(good).await;
        open(DecryptionRequester::Route).await;
    };
    tokio::pin!(suspects);
    // Only throttled requests need this permit.
    let permit = decryptor.0.suspects.acquire().await.unwrap();
    tokio::select! {
        biased;
        _ = &mut suspects => unreachable!("they have no permit"),
        done = tokio::time::timeout(Duration::from_secs(120), honest) => done.expect("they need no permit"),
    }
    drop(permit);
    suspects.await;
}

/// This holds however long the throttled queue is, and whichever sender used the key first.
#[tokio::test]
async fn a_sender_does_not_wait_for_a_suspect_sender_with_the_same_key() {
    let key = PrivateKey::generate(&mut rand::rng()).unwrap();
    let decryptor = decryptor(&key);
    let body = encrypted(1, &symmetric_key(&key));
    let policy = CipherPolicy::default();
    let permit = decryptor.0.suspects.acquire().await.unwrap();
    let suspect = decryptor.decrypt(&body, &policy, sender(1, SenderTrustLevel::Suspect));
    let honest = decryptor.decrypt(&body, &policy, sender(2, SenderTrustLevel::Good));
    let honest = tokio::time::timeout(Duration::from_secs(120), honest);
    tokio::pin!(suspect);
    tokio::select! {
        biased;
        _ = &mut suspect => unreachable!("it has no permit"),
        opened = honest => assert!(opened.is_ok_and(|opened| opened.is_ok())),
    }
    drop(permit);
    assert!(suspect.await.is_ok());
    let cache = decryptor.stats().cache;
    assert_eq!((cache.rsa_operations, cache.hits + cache.joined + cache.misses), (1, 2), "each counts once");
}

#[tokio::test]
async fn a_body_is_decrypted_however_many_callers_before_it_are_cancelled() {
    let key = PrivateKey::generate(&mut rand::rng()).unwrap();
    let (decryptor, body, policy) = (decryptor(&key), encrypted(1, &symmetric_key(&key)), CipherPolicy::default());
    let mut waiting = Box::pin(decryptor.decrypt(&body, &policy, sender(1, SenderTrustLevel::Good)));
    for _ in 0..100 {
        let (_, cancelled) = decryptor.look_up(&body, LookupKind::Arrival);
        assert!(matches!(cancelled, Lookup::Miss(_)));
        assert!(waiting.as_mut().now_or_never().is_none());
    }
    assert_eq!(waiting.await.unwrap().plaintext(), "x");
}

#[tokio::test]
async fn a_hit_does_not_wait_for_the_keyring() {
    let key = PrivateKey::generate(&mut rand::rng()).unwrap();
    let (decryptor, body, policy) = (decryptor(&key), encrypted(1, &symmetric_key(&key)), CipherPolicy::default());
    let requester = sender(1, SenderTrustLevel::Good);
    decryptor.decrypt(&body, &policy, requester).await.unwrap();
    let (same, (done, result)) = (decryptor.clone(), std::sync::mpsc::channel());
    let _replacing = decryptor.0.keyring.write();
    std::thread::spawn(move || done.send(same.decrypt(&body, &policy, requester).now_or_never()).unwrap());
    assert!(matches!(result.recv_timeout(Duration::from_mins(1)), Ok(Some(Ok(_)))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_thousand_machines_cost_one_rsa_operation_for_each_of_their_keys() {
    const MACHINES: u32 = 1000;
    const KEYS: usize = 4;
    const MESSAGES: usize = 4;
    // The shortest key: its operations take the least time.
    let file = format!("{}/tests/fixtures/vectors/keys/qm-local-512.pem", env!("CARGO_MANIFEST_DIR"));
    let key = PrivateKey::from_pem(&std::fs::read_to_string(file).unwrap()).unwrap();
    let policy = CipherPolicy { min_key_bits: 512, ..CipherPolicy::default() };
    let cache = KeyCache::new(limits(MACHINES as usize, KEYS), u64::MAX);
    let decryptor = BodyDecryptor::new(Keyring::new(&key), cache, CpuPool::new(2), Clock::start());
    let mut tasks = tokio::task::JoinSet::new();
    for machine in 0..MACHINES {
        for _ in 0..KEYS {
            let body = Arc::new(encrypted(machine, &symmetric_key(&key)));
            for _ in 0..MESSAGES {
                let (decryptor, policy, body) = (decryptor.clone(), policy.clone(), Arc::clone(&body));
                let address = IpAddr::V4(Ipv4Addr::from_bits(0x0A00_0000 + machine));
                let requester = DecryptionRequester::Sender { address, trust_level: SenderTrustLevel::Good };
                tasks.spawn(async move { decryptor.decrypt(&body, &policy, requester).await.is_ok() });
            }
        }
    }
    assert!(tasks.join_all().await.into_iter().all(|opened| opened));
    let stats = decryptor.stats().cache;
    assert_eq!((stats.rsa_operations, stats.misses), (4000, 4000));
    assert_eq!(stats.hits + stats.joined, 4000 * (MESSAGES as u64 - 1));
    assert!(stats.joined > 0, "none came at the same time");
    assert_eq!((stats.machines, stats.keys, stats.evictions), (1000, 4000, 0));
}
