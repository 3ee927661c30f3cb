//! Finds out which stored messages a private key is needed for.

use std::num::NonZeroUsize;

use bytes::Bytes;
use connector_api::Value;
use lru::LruCache;

use crate::bridge::services::kept_delivery::KeptDelivery;
use crate::bridge::services::stored_packet::StoredPacket;
use crate::security::{Keyring, PrivateKey, PublicKey, ReceivedJwe};

/// A sender uses one symmetric key for many messages in a row, so recent results spare most RSA operations.
const MAX_WRAPPED_KEYS: NonZeroUsize = NonZeroUsize::MIN.saturating_add(4095);

/// Tests stored frames for one private key. Blocks for an RSA operation for each symmetric key.
pub(crate) struct KeyMatcher {
    key: PrivateKey,
    /// Holds only `key`.
    alone: Keyring,
    /// The bridge's other keys.
    others: Keyring,
    results: LruCache<Vec<u8>, bool>,
}

impl KeyMatcher {
    pub(crate) fn new(key: PrivateKey, others: Keyring) -> Self {
        Self { alone: Keyring::new(&key), key, others, results: LruCache::sparse(MAX_WRAPPED_KEYS) }
    }

    /// Returns whether the message in `frame` is encrypted for the key.
    pub(crate) fn matches(&mut self, frame: &Bytes) -> bool {
        if let Ok(kept) = KeptDelivery::from_frame(frame) {
            return self.matches_delivery(&kept);
        }
        let Ok(packet) = StoredPacket::read(frame) else { return false };
        let security = packet.message().security.as_ref().filter(|security| security.is_encrypted());
        security.is_some_and(|security| self.unwraps(&security.encryption_key.data))
    }

    fn matches_delivery(&mut self, KeptDelivery { is_encrypted, message, .. }: &KeptDelivery) -> bool {
        if matches!(message.headers.get("msmq-dest-symm-key"), Some(Value::Bytes(wrapped)) if self.unwraps(wrapped)) {
            return true;
        }
        // The bridge's own encryption of the copy may enclose a publisher's JWE.
        let enclosed = || decrypt_jwe(&message.body, &self.others).and_then(|body| decrypt_jwe(&body, &self.alone));
        decrypt_jwe(&message.body, &self.alone).is_some() || *is_encrypted && enclosed().is_some()
    }

    fn unwraps(&mut self, wrapped: &Bytes) -> bool {
        *self.results.get_or_insert_ref(&wrapped[..], || self.key.can_unwrap(wrapped, &mut rand::rng()))
    }
}

/// Returns `None` unless `text` is a JWE for the keyring. One that only another program can decrypt counts as empty.
fn decrypt_jwe(text: &[u8], keyring: &Keyring) -> Option<Bytes> {
    let outcome = ReceivedJwe::read(text)?.open(keyring, PublicKey::MIN_BITS, &mut rand::rng());
    Some(outcome.transpose()?.map_or_default(|(jwe, _)| jwe.plaintext))
}
