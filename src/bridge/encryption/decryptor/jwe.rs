//! JWEs for the bridge's own key. Each has a symmetric key of its own, so none is cached.

use std::sync::Arc;

use bytes::Bytes;

use super::{BodyDecryptor, Interrupted};
use crate::security::{BadJwe, DecryptedJwe, Jwe, JweEncryptError, KeyFingerprint, Provider, PublicKey, ReceivedJwe};

/// What a text that may be a JWE turns out to be.
pub(crate) enum JweOutcome {
    /// Another JOSE object, such as a signature.
    NoJwe,
    ForOtherKey,
    Decrypted(DecryptedJwe, KeyFingerprint),
    /// It is for a key of the bridge, but cannot be decrypted.
    Invalid(BadJwe),
}

impl BodyDecryptor {
    /// Decrypts a JWE that a publisher has sent.
    pub(crate) async fn decrypt_jwe(&self, text: &Bytes) -> Result<JweOutcome, Interrupted> {
        self.decrypt_jwe_with(text, PublicKey::MIN_JWE_BITS).await
    }

    /// Encrypts bytes as a JWE that [`Self::decrypt_own`] decrypts. Returns `Ok(None)` if the bridge has no key.
    pub(crate) async fn encrypt_for_self(&self, plaintext: Bytes) -> Result<Option<Bytes>, JweEncryptError> {
        let Some(key) = self.keyring().published(Provider::Aes).cloned() else { return Ok(None) };
        let jwe = self.0.cpu_pool.run(move || Jwe::seal(&plaintext, &key, &mut rand::rng())).await;
        Ok(Some(Bytes::copy_from_slice(jwe.ok_or(JweEncryptError)??.as_str().as_bytes())))
    }

    /// Decrypts what [`Self::encrypt_for_self`] has encrypted, or returns `Ok(None)` if that key is gone. The bridge's
    /// key may be shorter than a JWE from others requires.
    pub(crate) async fn decrypt_own(&self, text: &Bytes) -> Result<Option<Bytes>, Interrupted> {
        let outcome = self.decrypt_jwe_with(text, PublicKey::MIN_BITS).await?;
        Ok(if let JweOutcome::Decrypted(jwe, _) = outcome { Some(jwe.plaintext) } else { None })
    }

    async fn decrypt_jwe_with(&self, text: &Bytes, min_bits: usize) -> Result<JweOutcome, Interrupted> {
        let (keyring, text) = (Arc::clone(&self.keyring()), text.clone());
        let decrypt = move || {
            let Some(jwe) = ReceivedJwe::read(&text) else { return JweOutcome::NoJwe };
            match jwe.open(&keyring, min_bits, &mut rand::rng()) {
                Ok(Some((jwe, key))) => JweOutcome::Decrypted(jwe, key),
                Ok(None) => JweOutcome::ForOtherKey,
                Err(why) => JweOutcome::Invalid(why),
            }
        };
        Ok(self.run_rsa(decrypt).await?.0)
    }
}
