use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Semaphore;

use super::misses::KeyCacheMisses;
use super::rate_limit::{RsaRateLimiter, TokenGrant};
use super::throttle::{DecryptionAttempt, DecryptionThrottle};
use crate::bridge::services::cpu_pool::CpuPool;
use crate::config::{Config, KeyCacheConfig, Options};
use crate::mqqb::Moment;
use crate::mqqb::wire::UserMessage;
use crate::net::Clock;
use crate::security::{
    BadJwe, CacheLimits, CipherPolicy, ClearBody, DecryptError, DecryptedJwe, EncryptedBody, Jwe, JweEncryptError,
    KeyCache, KeyCacheStats, Keyring, Lookup, PrivateKeyInfo, ProvenKey, Provider, PublicKey, ReceivedJwe,
    UnwrappedKeys,
};

/// Decrypts message bodies, with a cached symmetric key or else an RSA operation on the CPU pool. Transparent routes
/// have none. Cheap to clone.
#[derive(Clone, Debug)]
pub struct BodyDecryptor(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// Write-locked to replace private keys, and read-locked for cache lookups and inserts, so that a key unwrapped by
    /// a removed private key cannot enter the cache afterwards. Never held across an await.
    keyring: RwLock<Arc<Keyring>>,
    cache: KeyCache,
    misses: KeyCacheMisses,
    /// Total time spent in RSA, in nanoseconds.
    rsa_time: AtomicU64,
    /// Runs RSA operations in FIFO order, so that a session with many new keys cannot starve the others.
    cpu_pool: CpuPool,
    /// Admits one suspect sender's RSA operation at a time.
    suspects: Semaphore,
    allowances: RsaRateLimiter,
    attempts: DecryptionThrottle,
    clock: Clock,
}

/// Statistics of body decryption.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DecryptionStats {
    /// Statistics of the symmetric key cache.
    pub cache: KeyCacheStats,
    /// Total time spent in RSA operations.
    pub rsa_time: Duration,
    /// The private keys in use.
    pub private_keys: Vec<PrivateKeyInfo>,
}

/// The origin of a decryption request, which is charged for any RSA operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DecryptionRequester {
    /// The bridge itself, for a message that was admitted.
    Route,
    /// A sender, identified by its IP address.
    Sender { address: IpAddr, trust_level: SenderTrustLevel },
}

/// Whether a sender's recent bodies decrypted successfully, which decides whether its RSA operations are throttled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SenderTrustLevel {
    /// No recent decryption failures.
    Good,
    /// Recent bodies failed to decrypt. Such senders, and addresses over their [rate limit](RsaRateLimiter) for new keys,
    /// share a fifth of one CPU, so that forged keys cannot starve other senders.
    Suspect,
}

/// After a suspect sender's RSA operation, all suspects pause for this multiple of its duration.
const SUSPECT_PAUSE_FACTOR: u32 = 4;

/// Maximum number of cache lookups for one body. A lookup is repeated when the RSA operation it waited for was
/// cancelled.
const TRIES: usize = 16;

impl BodyDecryptor {
    pub(crate) fn from_config(config: &Config, options: &Options, keyring: Keyring, clock: Clock) -> Self {
        let KeyCacheConfig { machines, keys_per_machine, lifetime } = config.key_cache;
        let memory = options.key_cache_memory.unwrap_or(KeyCache::DEFAULT_MEMORY);
        let cache = KeyCache::with_memory(CacheLimits { machines, keys_per_machine, lifetime }, memory);
        Self::new(keyring, cache, CpuPool::all_but_one(), clock)
    }

    /// Creates a decryptor with these private keys.
    pub(crate) fn new(keyring: Keyring, cache: KeyCache, cpu_pool: CpuPool, clock: Clock) -> Self {
        let inner = Inner {
            keyring: RwLock::new(Arc::new(keyring)),
            cache,
            misses: KeyCacheMisses::new(),
            rsa_time: AtomicU64::new(0),
            cpu_pool,
            suspects: Semaphore::new(1),
            allowances: RsaRateLimiter::new(),
            attempts: DecryptionThrottle::new(clock),
            clock,
        };
        Self(Arc::new(inner))
    }

    /// Returns the CPU pool, to share it with other expensive work.
    pub(crate) fn cpu_pool(&self) -> CpuPool {
        self.0.cpu_pool.clone()
    }

    /// Returns the body of a message, decrypted if necessary.
    ///
    /// # Errors
    /// All failures that depend on the key give the same error, to avoid an oracle.
    pub(crate) async fn open(
        &self,
        message: &UserMessage,
        policy: &CipherPolicy,
        requester: DecryptionRequester,
    ) -> Result<ClearBody, DecryptError> {
        if let Some(body) = ClearBody::of(message) {
            return Ok(body);
        }
        self.open_sealed(&EncryptedBody::of(message, policy)?, policy, requester).await
    }

    /// Decrypts an encrypted body.
    ///
    /// # Errors
    /// As for [`open`](Self::open).
    pub(crate) async fn open_sealed(
        &self,
        sealed: &EncryptedBody,
        policy: &CipherPolicy,
        requester: DecryptionRequester,
    ) -> Result<ClearBody, DecryptError> {
        let Inner { suspects, clock, .. } = &*self.0;
        let mut standing = None;
        let mut turn = None;
        for attempt in 0..TRIES {
            let (keyring, found) = match requester {
                DecryptionRequester::Sender { address, .. } if attempt == 0 => self.look_up_on_arrival(sealed, address),
                _ => self.look_up(sealed, KeyCache::look_up_again),
            };
            let (keys, flight, began) = match found {
                Lookup::Hit(keys) => return sealed.open(&keys, policy).map(|(body, _)| body),
                Lookup::Joined(landing) => match landing.await {
                    Some(keys) => (keys, None, None),
                    None => continue,
                },
                Lookup::Miss(flight) => {
                    let is_suspect = *standing.get_or_insert_with(|| self.is_suspect(requester));
                    if is_suspect && turn.is_none() {
                        // Give up the shared operation before queuing, so that other senders with the same key are not
                        // throttled too.
                        drop(flight);
                        // The semaphore is never closed.
                        turn = Some(suspects.acquire().await.map_err(|_| DecryptError::Closed)?);
                        continue;
                    }
                    let (keys, began) = self.unwrap(&keyring, sealed).await?;
                    flight.land(&keys);
                    (keys, Some(flight), Some(began))
                }
            };
            let opened = sealed.open(&keys, policy);
            if let Ok((_, proven)) = &opened {
                self.keep(&keyring, proven);
            }
            drop(flight);
            if let (Some(_), Some(began)) = (&turn, began) {
                clock.sleep((clock.now() - began) * SUSPECT_PAUSE_FACTOR).await;
            }
            return opened.map(|(body, _)| body);
        }
        Err(DecryptError::Closed)
    }

    /// Decrypts a JWE. Returns `Ok(None)` if the text is not a JWE or is for another recipient, and `None` if the
    /// bridge is stopping. Its key is not cached, because each JWE has its own.
    pub(crate) async fn open_jwe(&self, text: &Bytes) -> Option<Result<Option<DecryptedJwe>, BadJwe>> {
        self.decrypt_jwe(text, PublicKey::MIN_JWE_BITS).await
    }

    /// Decrypts what [`Self::seal_for_self`] has encrypted. The bridge's key may be shorter than a JWE from others
    /// requires.
    pub(crate) async fn open_own(&self, text: &Bytes) -> Option<Bytes> {
        Some(self.decrypt_jwe(text, PublicKey::MIN_BITS).await?.ok()??.plaintext)
    }

    async fn decrypt_jwe(&self, text: &Bytes, min_bits: usize) -> Option<Result<Option<DecryptedJwe>, BadJwe>> {
        let Inner { keyring, cpu_pool, clock, rsa_time, .. } = &*self.0;
        let keyring = Arc::clone(&keyring.read().unwrap_or_else(PoisonError::into_inner));
        let (text, clock) = (text.clone(), *clock);
        let opening = cpu_pool.run(move || {
            let Some(jwe) = ReceivedJwe::read(&text) else { return (Ok(None), Duration::ZERO) };
            let began = clock.now();
            (jwe.open_with_min_bits(&keyring, min_bits, &mut rand::rng()), clock.now() - began)
        });
        let (opened, took) = opening.await?;
        rsa_time.fetch_add(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX), Ordering::Relaxed);
        Some(opened)
    }

    /// Encrypts bytes as a JWE that [`Self::open_own`] decrypts. Returns `Ok(None)` if the bridge has no key.
    pub(crate) async fn seal_for_self(&self, plaintext: Bytes) -> Result<Option<Bytes>, JweEncryptError> {
        let key = self.0.keyring.read().unwrap_or_else(PoisonError::into_inner).published(Provider::Aes).cloned();
        let Some(key) = key else { return Ok(None) };
        let jwe = self.0.cpu_pool.run(move || Jwe::seal(&plaintext, &key, &mut rand::rng())).await;
        Ok(Some(Bytes::copy_from_slice(jwe.ok_or(JweEncryptError)??.as_str().as_bytes())))
    }

    /// Waits until the sender's rate limit allows a decryption. Routes are never limited.
    pub(crate) async fn attempt(&self, requester: DecryptionRequester) -> Option<DecryptionAttempt> {
        match requester {
            DecryptionRequester::Route => None,
            DecryptionRequester::Sender { address, .. } => Some(self.0.attempts.begin(address).await),
        }
    }

    /// Looks up the body's key in the cache, and returns the keyring that was current at that moment.
    fn look_up(
        &self,
        sealed: &EncryptedBody,
        search: fn(&KeyCache, &EncryptedBody, Moment) -> Lookup,
    ) -> (Arc<Keyring>, Lookup) {
        let Inner { keyring, cache, clock, .. } = &*self.0;
        let keyring = keyring.read().unwrap_or_else(PoisonError::into_inner);
        (Arc::clone(&keyring), search(cache, sealed, clock.now()))
    }

    /// Does the first lookup for a message, the only one counted as a hit or a miss.
    fn look_up_on_arrival(&self, sealed: &EncryptedBody, address: IpAddr) -> (Arc<Keyring>, Lookup) {
        let (keyring, found) = self.look_up(sealed, KeyCache::look_up);
        if matches!(found, Lookup::Miss(_)) {
            self.0.misses.count(sealed.source(), address);
            if let Some(limit) = self.0.cache.why_evicted(sealed) {
                self.0.misses.report_eviction(limit, sealed.source(), self.0.clock.now());
            }
            tracing::debug!(
                event = "key_cache_miss", source_machine = %sealed.source(), address = %address, cipher = %sealed.cipher(),
                "the symmetric key of a message is not cached and needs an RSA operation"
            );
        }
        (keyring, found)
    }

    /// Returns the machines with the most cache misses, for the log.
    pub(crate) fn most_misses(&self) -> Option<String> {
        self.0.misses.most()
    }

    /// Caches a key unwrapped with the keyring `used`, unless the keyring has been replaced since.
    fn keep(&self, used: &Arc<Keyring>, proven: &ProvenKey) {
        let Inner { keyring, cache, clock, .. } = &*self.0;
        let current = keyring.read().unwrap_or_else(PoisonError::into_inner);
        if Arc::ptr_eq(&current, used) {
            cache.put(proven, clock.now());
        }
    }

    /// Replaces the private keys. Clears the cache if any key was removed.
    pub(crate) fn replace(&self, keyring: Keyring) {
        let mut current = self.0.keyring.write().unwrap_or_else(PoisonError::into_inner);
        let is_all_kept = keyring.opens_all_of(&current);
        *current = Arc::new(keyring);
        if !is_all_kept {
            self.0.cache.clear();
        }
    }

    /// Unwraps the symmetric key with RSA. Also returns when the operation started.
    async fn unwrap(
        &self,
        keyring: &Arc<Keyring>,
        sealed: &EncryptedBody,
    ) -> Result<(UnwrappedKeys, Moment), DecryptError> {
        let Inner { cpu_pool, clock, .. } = &*self.0;
        let (keyring, body) = (Arc::clone(keyring), sealed.clone());
        let of_thread = *clock;
        let unwrapped = cpu_pool.run(move || {
            let began = of_thread.now();
            let keys = keyring.unwrap(&body, &mut rand::rng());
            (keys, began, of_thread.now() - began)
        });
        let (keys, began, took) = unwrapped.await.ok_or(DecryptError::Closed)?;
        self.0.rsa_time.fetch_add(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX), Ordering::Relaxed);
        Ok((keys, began))
    }

    /// Returns whether the request must be throttled. Charges one operation to the sender's address.
    fn is_suspect(&self, requester: DecryptionRequester) -> bool {
        match requester {
            DecryptionRequester::Route => false,
            DecryptionRequester::Sender { address, trust_level } => {
                let grant = self.0.allowances.take(address, self.0.clock.now());
                if grant == (TokenGrant::Spent { is_news: true }) {
                    tracing::warn!(
                        event = "keys_slowed", address = %address,
                        "this address sends new symmetric keys too often; each costs an RSA operation, so its \
                         messages are now throttled"
                    );
                }
                trust_level == SenderTrustLevel::Suspect || grant != TokenGrant::Given
            }
        }
    }

    /// Returns the current statistics.
    pub fn figures(&self) -> DecryptionStats {
        let Inner { keyring, cache, rsa_time, .. } = &*self.0;
        DecryptionStats {
            cache: cache.figures(),
            rsa_time: Duration::from_nanos(rsa_time.load(Ordering::Relaxed)),
            private_keys: keyring.read().unwrap_or_else(PoisonError::into_inner).holdings(),
        }
    }

    /// Removes expired keys from the cache.
    pub(crate) fn sweep(&self) {
        self.0.cache.sweep(self.0.clock.now());
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::num::NonZeroUsize;
    use std::time::Duration;

    use super::*;
    use crate::mqqb::wire::{Guid, MessageId, QueueField};
    use crate::security::{BodyEncryptionKey, CacheLimits, Cipher, PrivateKey, Provider};

    fn limits(machines: usize, keys_per_machine: usize) -> CacheLimits {
        let some = |count| NonZeroUsize::new(count).unwrap();
        CacheLimits {
            machines: some(machines),
            keys_per_machine: some(keys_per_machine),
            lifetime: Duration::from_hours(1),
        }
    }

    /// Returns an encrypted message from the machine with this number.
    fn sealed(machine: u32, sealing: &BodyEncryptionKey) -> UserMessage {
        let id = MessageId { source: Guid::derived(Guid::NULL, &machine.to_string()), ordinal: 1 };
        let mut message = UserMessage::new(id, 0, Guid::NULL, QueueField::PrivateOnDestination(1));
        message.properties.set_body(Bytes::from_static(b"x"), 8);
        sealing.seal(&mut message).unwrap();
        message
    }

    fn sealing_key(key: &PrivateKey) -> BodyEncryptionKey {
        BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes128, key.public(), &mut rand::rng()).unwrap()
    }

    const fn sender(last: u8, trust_level: SenderTrustLevel) -> DecryptionRequester {
        DecryptionRequester::Sender { address: IpAddr::V4(Ipv4Addr::new(192, 0, 2, last)), trust_level }
    }

    fn opener(key: &PrivateKey) -> BodyDecryptor {
        BodyDecryptor::new(Keyring::new(key), KeyCache::new(limits(100, 100)), CpuPool::new(1), Clock::start())
    }

    /// An RSA operation that started before its key was removed is neither joined nor cached.
    #[tokio::test]
    async fn retiring_a_private_key_evicts_the_session_keys_it_decrypted() {
        let (old, new) =
            (PrivateKey::generate(&mut rand::rng()).unwrap(), PrivateKey::generate(&mut rand::rng()).unwrap());
        let opener = opener(&old);
        let message = sealed(1, &sealing_key(&old));
        let policy = CipherPolicy::default();
        let body = EncryptedBody::of(&message, &policy).unwrap();
        let (used, found) = opener.look_up(&body, KeyCache::look_up);
        let Lookup::Miss(flight) = found else { unreachable!("nothing was opened yet") };
        let keys = used.unwrap(&body, &mut rand::rng());
        let (_, proven) = body.open(&keys, &policy).unwrap();

        let mut both = Keyring::new(&old);
        for provider in Provider::ALL {
            both.put(provider, new.clone());
        }
        opener.replace(both.clone());
        assert!(matches!(opener.look_up(&body, KeyCache::look_up).1, Lookup::Joined(_)), "no key has gone");
        opener.keep(&opener.look_up(&body, KeyCache::look_up).0, &proven);
        assert!(matches!(opener.look_up(&body, KeyCache::look_up).1, Lookup::Hit(_)));

        opener.replace(Keyring::new(&new));
        opener.keep(&used, &proven);
        let (_, found) = opener.look_up(&body, KeyCache::look_up);
        let Lookup::Miss(next) = found else { unreachable!("{found:?}") };
        flight.land(&keys);
        drop(flight);
        assert!(
            matches!(opener.look_up(&body, KeyCache::look_up).1, Lookup::Joined(_)),
            "the old flight's end is not the new one's"
        );
        drop(next);
        assert_eq!(opener.open(&message, &policy, DecryptionRequester::Route).await, Err(DecryptError::Closed));
        assert_eq!(opener.figures().cache.keys, 0);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn suspect_senders_share_a_fifth_of_a_cpu_and_do_not_delay_others() {
        let key = PrivateKey::generate(&mut rand::rng()).unwrap();
        let (clock, opener) = (Clock::start(), opener(&key));
        let open = async |requester| {
            opener.open(&sealed(1, &sealing_key(&key)), &CipherPolicy::default(), requester).await.unwrap();
        };
        // An address over its rate limit is suspect even if its keys are valid. Draining the bucket an hour ahead keeps
        // it from refilling during the test.
        let (address, in_an_hour) = (IpAddr::from([192, 0, 2, 2]), clock.now() + Duration::from_hours(1));
        while opener.0.allowances.take(address, in_an_hour) == TokenGrant::Given {}
        let (greedy, bad, good) = (
            sender(2, SenderTrustLevel::Good),
            sender(3, SenderTrustLevel::Suspect),
            sender(1, SenderTrustLevel::Good),
        );

        let (began, before) = (clock.now(), opener.figures().rsa_time);
        tokio::join!(open(bad), open(greedy), open(greedy));
        let (took, worked) = (clock.now() - began, opener.figures().rsa_time - before);
        assert!(took >= worked * (1 + SUSPECT_PAUSE_FACTOR), "{took:?} for {worked:?} of RSA");

        let suspects = async { tokio::join!(open(bad), open(greedy), open(greedy)) };
        let honest = async {
            open(good).await;
            open(DecryptionRequester::Route).await;
        };
        tokio::pin!(suspects);
        // Only throttled requests need this permit.
        let permit = opener.0.suspects.acquire().await.unwrap();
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
        let opener = opener(&key);
        let message = sealed(1, &sealing_key(&key));
        let policy = CipherPolicy::default();
        let line = opener.0.suspects.acquire().await.unwrap();
        let suspect = opener.open(&message, &policy, sender(1, SenderTrustLevel::Suspect));
        let honest = opener.open(&message, &policy, sender(2, SenderTrustLevel::Good));
        let honest = tokio::time::timeout(Duration::from_secs(120), honest);
        tokio::pin!(suspect);
        tokio::select! {
            biased;
            _ = &mut suspect => unreachable!("it has no turn"),
            opened = honest => assert!(opened.is_ok_and(|opened| opened.is_ok())),
        }
        drop(line);
        assert!(suspect.await.is_ok());
        let cache = opener.figures().cache;
        assert_eq!((cache.rsa_operations, cache.hits + cache.joined + cache.misses), (1, 2), "each counts once");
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
        let cache = KeyCache::new(limits(MACHINES as usize, KEYS));
        let opener = BodyDecryptor::new(Keyring::new(&key), cache, CpuPool::new(2), Clock::start());
        let mut tasks = tokio::task::JoinSet::new();
        for machine in 0..MACHINES {
            for _ in 0..KEYS {
                let message = Arc::new(sealed(machine, &sealing_key(&key)));
                for _ in 0..MESSAGES {
                    let (opener, policy, message) = (opener.clone(), policy.clone(), Arc::clone(&message));
                    let address = IpAddr::V4(Ipv4Addr::from_bits(0x0A00_0000 + machine));
                    let requester = DecryptionRequester::Sender { address, trust_level: SenderTrustLevel::Good };
                    tasks.spawn(async move { opener.open(&message, &policy, requester).await.is_ok() });
                }
            }
        }
        assert!(tasks.join_all().await.into_iter().all(|opened| opened));
        let figures = opener.figures().cache;
        assert_eq!((figures.rsa_operations, figures.misses), (4000, 4000));
        assert_eq!(figures.hits + figures.joined, 4000 * (MESSAGES as u64 - 1));
        assert!(figures.joined > 0, "none came at the same time");
        assert_eq!((figures.machines, figures.keys, figures.evictions), (1000, 4000, 0));
    }
}
