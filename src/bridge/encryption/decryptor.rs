//! Decrypts the bodies of non-transparent routes: with a key from the [`KeyCache`], or else after one RSA operation.

mod jwe;
#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use msmq::Moment;
use msmq::net::Clock;
use parking_lot::{RwLock, RwLockReadGuard};
use tokio::sync::Semaphore;

pub(crate) use self::jwe::JweOutcome;
use super::key_use::{KeyUse, KeyUseTable, KeyUser};
use super::misses::KeyCacheMisses;
use super::rate_limit::{RsaRateLimiter, TokenGrant};
use super::throttle::{DecryptionAttempt, DecryptionThrottle};
use crate::bridge::services::cpu_pool::CpuPool;
use crate::config::{Config, KeyCacheConfig};
use crate::security::{
    CacheLimits, CipherPolicy, ClearBody, DecryptError, EncryptedBody, KeyCache, KeyCacheStats, KeyFingerprint,
    Keyring, Lookup, LookupKind, PrivateKeyInfo, UnwrappedKeys,
};

/// After a suspect sender's RSA operation, all suspects pause for this multiple of its duration.
const SUSPECT_PAUSE_FACTOR: u32 = 4;

/// Decrypts message bodies, with a cached symmetric key or else an RSA operation on the CPU pool. Transparent routes
/// have none. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct BodyDecryptor(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// Read-locked while a miss begins and while its key is cached, so that a key that a retired private key has
    /// unwrapped cannot enter the cache afterwards. A hit does not take it. Never held across an await.
    keyring: RwLock<Arc<Keyring>>,
    cache: KeyCache,
    misses: KeyCacheMisses,
    key_use: KeyUseTable,
    /// Total time spent in RSA, in nanoseconds.
    rsa_time: AtomicU64,
    /// Runs RSA operations in FIFO order, so that a session with many new keys cannot starve the others.
    cpu_pool: CpuPool,
    /// Admits one suspect sender's RSA operation at a time.
    suspects: Semaphore,
    rate_limiter: RsaRateLimiter,
    attempts: DecryptionThrottle,
    clock: Clock,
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

/// Why a body was not decrypted.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DecryptFailure {
    /// The message is at fault. All causes that depend on the key give the same error, to avoid an oracle.
    #[error(transparent)]
    Invalid(#[from] DecryptError),
    #[error(transparent)]
    Interrupted(#[from] Interrupted),
}

/// An RSA operation did not finish. That says nothing about the message, which must be tried again.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the decryption was interrupted, because the bridge is stopping or had an internal error")]
pub(crate) struct Interrupted;

/// Statistics of body decryption.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DecryptionStats {
    /// Statistics of the symmetric key cache.
    pub cache: KeyCacheStats,
    /// Total time spent in RSA operations.
    pub rsa_time: Duration,
    /// The private keys in use.
    pub private_keys: Vec<PrivateKeyInfo>,
}

impl BodyDecryptor {
    pub(crate) fn from_config(config: &Config, keyring: Keyring, clock: Clock) -> Self {
        let KeyCacheConfig { machines, keys_per_machine, lifetime, memory } = config.key_cache;
        let cache = KeyCache::new(CacheLimits { machines, keys_per_machine, lifetime }, memory);
        Self::new(keyring, cache, CpuPool::all_but_one(), clock)
    }

    fn new(keyring: Keyring, cache: KeyCache, cpu_pool: CpuPool, clock: Clock) -> Self {
        let key_use = KeyUseTable::default();
        key_use.set_keys(&keyring, clock.now());
        Self(Arc::new(Inner {
            keyring: RwLock::new(Arc::new(keyring)),
            cache,
            misses: KeyCacheMisses::new(),
            key_use,
            rsa_time: AtomicU64::new(0),
            cpu_pool,
            suspects: Semaphore::new(1),
            rate_limiter: RsaRateLimiter::new(),
            attempts: DecryptionThrottle::new(clock),
            clock,
        }))
    }

    /// Waits until the sender's limit of failed decryptions allows another attempt. Routes are never limited.
    pub(crate) async fn begin_attempt(&self, requester: DecryptionRequester) -> Option<DecryptionAttempt> {
        match requester {
            DecryptionRequester::Route => None,
            DecryptionRequester::Sender { address, .. } => Some(self.0.attempts.begin(address).await),
        }
    }

    /// Decrypts a body. With a cached key, it is ready when it is first polled.
    pub(crate) async fn decrypt(
        &self,
        body: &EncryptedBody,
        policy: &CipherPolicy,
        requester: DecryptionRequester,
    ) -> Result<ClearBody, DecryptFailure> {
        match self.0.cache.get(body, requester.lookup_kind(), self.0.clock.now()) {
            Some(keys) => Ok(body.open(&keys, policy)?.0),
            // Boxed, so that its size does not add to the future of every hit.
            None => Box::pin(self.decrypt_after_miss(body, policy, requester)).await,
        }
    }

    /// Performs the RSA operation for the body's key, or waits for the caller that already does.
    async fn decrypt_after_miss(
        &self,
        body: &EncryptedBody,
        policy: &CipherPolicy,
        requester: DecryptionRequester,
    ) -> Result<ClearBody, DecryptFailure> {
        let Inner { suspects, clock, .. } = &*self.0;
        let mut suspect_permit = None;
        let (mut keyring, mut lookup) = self.look_up(body, requester.lookup_kind());
        if let (Lookup::Miss(_), DecryptionRequester::Sender { address, .. }) = (&lookup, requester) {
            self.report_miss(body, address);
        }
        loop {
            match lookup {
                Lookup::Hit(keys) => return Ok(body.open(&keys, policy)?.0),
                Lookup::Joined(operation) => {
                    // If the other caller is cancelled, one of those that have waited takes its place.
                    if let Some(keys) = operation.await {
                        return self.decrypt_and_cache(body, &keys, policy, &keyring);
                    }
                }
                Lookup::Miss(guard) if suspect_permit.is_none() && self.must_throttle(requester) => {
                    // Give up the shared operation before queuing, so that other senders with the same key are not
                    // throttled too.
                    drop(guard);
                    suspect_permit = Some(suspects.acquire().await.map_err(|_| Interrupted)?);
                }
                Lookup::Miss(guard) => {
                    let (private_keys, encrypted) = (Arc::clone(&keyring), body.clone());
                    let (keys, began) = self.run_rsa(move || private_keys.unwrap(&encrypted, &mut rand::rng())).await?;
                    guard.complete(&keys);
                    let decrypted = self.decrypt_and_cache(body, &keys, policy, &keyring);
                    drop(guard);
                    if suspect_permit.is_some() {
                        clock.sleep((clock.now() - began) * SUSPECT_PAUSE_FACTOR).await;
                    }
                    return decrypted;
                }
            }
            (keyring, lookup) = self.look_up(body, LookupKind::Repeat);
        }
    }

    /// Looks up the body's key in the cache, and returns the keyring that was current at that moment.
    fn look_up(&self, body: &EncryptedBody, kind: LookupKind) -> (Arc<Keyring>, Lookup) {
        let keyring = self.keyring();
        (Arc::clone(&keyring), self.0.cache.look_up(body, kind, self.0.clock.now()))
    }

    /// Decrypts with keys that `unwrapped_by` has produced. Caches the right one, unless the keyring has been replaced.
    fn decrypt_and_cache(
        &self,
        body: &EncryptedBody,
        keys: &UnwrappedKeys,
        policy: &CipherPolicy,
        unwrapped_by: &Arc<Keyring>,
    ) -> Result<ClearBody, DecryptFailure> {
        let (decrypted, key) = body.open(keys, policy)?;
        let current = self.keyring();
        if Arc::ptr_eq(&current, unwrapped_by) {
            self.0.cache.put(&key, self.0.clock.now());
        }
        Ok(decrypted)
    }

    /// Runs an RSA operation on the CPU pool. Also returns when it began, which is after its wait for the pool.
    async fn run_rsa<T: Send + 'static>(
        &self,
        operation: impl FnOnce() -> T + Send + 'static,
    ) -> Result<(T, Moment), Interrupted> {
        let clock = self.0.clock;
        let timed = self.0.cpu_pool.run(move || {
            let began = clock.now();
            (operation(), began, clock.now())
        });
        let (result, began, ended) = timed.await.ok_or(Interrupted)?;
        self.0.rsa_time.fetch_add((ended - began).as_nanos().try_into().unwrap_or(u64::MAX), Ordering::Relaxed);
        Ok((result, began))
    }

    /// Charges one RSA operation to the sender's address, and returns whether it must queue with the suspects.
    fn must_throttle(&self, requester: DecryptionRequester) -> bool {
        let DecryptionRequester::Sender { address, trust_level } = requester else { return false };
        let grant = self.0.rate_limiter.take(address, self.0.clock.now());
        if grant == (TokenGrant::Spent { is_news: true }) {
            tracing::warn!(
                event = "keys_slowed", address = %address,
                "this address sends new symmetric keys too often; each costs an RSA operation, so its \
                 messages are now throttled"
            );
        }
        trust_level == SenderTrustLevel::Suspect || grant != TokenGrant::Given
    }

    fn report_miss(&self, body: &EncryptedBody, address: IpAddr) {
        let Inner { cache, misses, clock, .. } = &*self.0;
        misses.count(body.source(), address);
        if let Some(limit) = cache.why_evicted(body) {
            misses.report_eviction(limit, body.source(), clock.now());
        }
        tracing::debug!(
            event = "key_cache_miss", source_machine = %body.source(), address = %address, cipher = %body.cipher(),
            "the symmetric key of a message is not cached and needs an RSA operation"
        );
    }

    fn keyring(&self) -> RwLockReadGuard<'_, Arc<Keyring>> {
        self.0.keyring.read()
    }

    /// Replaces the private keys. Clears the cache if any key was removed.
    pub(crate) fn replace(&self, keyring: Keyring) {
        let mut current = self.0.keyring.write();
        let is_all_kept = keyring.opens_all_of(&current);
        self.0.key_use.set_keys(&keyring, self.0.clock.now());
        *current = Arc::new(keyring);
        if !is_all_kept {
            self.0.cache.clear();
        }
    }

    /// Records that `user` has sent a valid message for a private key.
    pub(crate) fn record_use(&self, key: KeyFingerprint, user: &KeyUser) {
        self.0.key_use.record(key, user, self.0.clock.now());
    }

    pub(crate) fn key_use(&self) -> Vec<KeyUse> {
        self.0.key_use.report(self.0.clock.now())
    }

    /// Removes expired keys from the cache.
    pub(crate) fn sweep(&self) {
        self.0.cache.sweep(self.0.clock.now());
    }

    /// Returns the CPU pool, to share it with other expensive work.
    pub(crate) fn cpu_pool(&self) -> CpuPool {
        self.0.cpu_pool.clone()
    }

    /// Returns the machines with the most cache misses, for the log.
    pub(crate) fn most_misses(&self) -> Option<String> {
        self.0.misses.most()
    }

    /// Returns the current statistics.
    pub(crate) fn stats(&self) -> DecryptionStats {
        DecryptionStats {
            cache: self.0.cache.stats(),
            rsa_time: Duration::from_nanos(self.0.rsa_time.load(Ordering::Relaxed)),
            private_keys: self.keyring().holdings(),
        }
    }
}

impl DecryptFailure {
    /// Returns whether the failure tells the sender something about the key or the plaintext.
    pub(crate) const fn depends_on_key(&self) -> bool {
        matches!(self, Self::Invalid(DecryptError::Closed))
    }
}

impl DecryptionRequester {
    /// A route decrypts only messages that were looked up when they arrived.
    const fn lookup_kind(self) -> LookupKind {
        match self {
            Self::Route => LookupKind::Repeat,
            Self::Sender { .. } => LookupKind::Arrival,
        }
    }
}
