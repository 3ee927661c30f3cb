use std::fmt;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use lru::LruCache;
use msmq::Moment;
use msmq::wire::Guid;
use parking_lot::Mutex;
use rand::TryCryptoRng;

use super::key_cache::lock;
use super::{BodyEncryptionKey, Cipher, EncryptError, Provider, PublicKey};

/// Caches the symmetric keys generated for receivers (MS-MQQB 3.1.7.1.5), so that the receivers rarely need an RSA
/// operation.
pub struct SendKeyCache {
    keys: Mutex<LruCache<(Guid, Provider, Cipher), CachedKey>>,
    lifetime: Duration,
}

struct CachedKey {
    key: Arc<BodyEncryptionKey>,
    /// The public key that wrapped it. A machine that publishes a new public key gets a new symmetric key.
    receiver: PublicKey,
    since: Moment,
}

impl SendKeyCache {
    /// Creates an empty cache for up to `keys` keys, each used for `lifetime`.
    pub fn new(keys: NonZeroUsize, lifetime: Duration) -> Self {
        Self { keys: Mutex::new(LruCache::sparse(keys)), lifetime }
    }

    /// Returns the symmetric key for `machine`, whose public key is `receiver`, generating one if necessary.
    pub fn key_for<R: TryCryptoRng + ?Sized>(
        &self,
        machine: Guid,
        receiver: &PublicKey,
        provider: Provider,
        cipher: Cipher,
        now: Moment,
        random: &mut R,
    ) -> Result<Arc<BodyEncryptionKey>, EncryptError> {
        let id = (machine, provider, cipher);
        if let Some(held) = lock(&self.keys).get(&id) {
            let fresh = now.saturating_since(held.since) < self.lifetime;
            if fresh && held.receiver == *receiver {
                return Ok(Arc::clone(&held.key));
            }
        }
        // Generate outside the lock. Concurrent callers may create two keys, both of which are valid.
        let key = Arc::new(BodyEncryptionKey::generate(provider, cipher, receiver, random)?);
        let held = CachedKey { key: Arc::clone(&key), receiver: receiver.clone(), since: now };
        lock(&self.keys).put(id, held);
        Ok(key)
    }
}

impl fmt::Debug for SendKeyCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SendKeyCache({} keys)", lock(&self.keys).len())
    }
}
