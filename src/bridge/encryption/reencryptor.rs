use std::sync::Arc;

use bytes::Bytes;
use connector_api::{Fault, FaultKind};
use msmq::wire::{SecurityHeader, SecurityItem, UserMessage};
use parking_lot::Mutex;

use super::protector::{MessageProtector, RecipientKey};
use crate::config::{Reseal, ResealForm};
use crate::directory::{NoKey, Unavailable};
use crate::security::{Cipher, ClearBody, EncryptError, Jwe, JweEncryptError, Provider, PublicKey};

/// Re-encrypts a route's decrypted bodies for another machine, so that the broker never sees plaintext. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Reencryptor {
    reseal: Arc<Reseal>,
    protector: MessageProtector,
    /// The last key that was logged as too short.
    short: Arc<Mutex<Option<PublicKey>>>,
}

/// The recipient's current key for re-encryption. The directory may return a different one later.
#[derive(Clone, Debug)]
pub(crate) enum ReencryptionKey {
    /// Encrypt in MSMQ's own format.
    Msmq(RecipientKey),
    /// Encrypt as a JWE.
    Jwe(PublicKey),
}

/// A re-encrypted body.
#[derive(Debug)]
pub(crate) enum Resealed {
    /// Encrypted in MSMQ's format.
    Msmq {
        /// The message with the re-encrypted body.
        message: Box<UserMessage>,
        /// The cryptographic provider of the recipient's key.
        provider: Provider,
    },
    /// Encrypted as a JWE.
    Jwe(Jwe),
}

/// The reason why a body cannot be re-encrypted. The route waits and retries.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReencryptError {
    /// The directory is unavailable.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// The directory does not list the machine.
    #[error("security.reseal_for: the directory has no machine {0}")]
    NoMachine(String),
    /// The machine has no suitable key.
    #[error("security.reseal_for: {0}")]
    NoKey(#[from] NoKey),
    /// Encryption in MSMQ's format failed.
    #[error("cannot re-encrypt a message body: {0}")]
    Seal(#[from] EncryptError),
    /// Encryption as a JWE failed.
    #[error("cannot re-encrypt a message body: {0}")]
    Jwe(#[from] JweEncryptError),
    /// The task was cancelled.
    #[error("cannot re-encrypt a message body: the bridge is stopping")]
    Stopping,
}

impl From<ReencryptError> for Fault {
    fn from(error: ReencryptError) -> Self {
        let remedy = match error {
            ReencryptError::Unavailable(_) => "check the directory",
            ReencryptError::NoMachine(_) | ReencryptError::NoKey(_) => {
                "add the machine with its key to the directory, or correct security.reseal_for"
            }
            _ => return Self::plain(FaultKind::Other, error.to_string()),
        };
        Self::new(FaultKind::Other, error.to_string(), remedy).because(error)
    }
}

impl Reencryptor {
    pub(crate) fn new(reseal: Reseal, protector: MessageProtector) -> Self {
        Self { reseal: Arc::new(reseal), protector, short: Arc::default() }
    }

    /// Looks up the recipient's current key in the directory.
    pub(crate) async fn key(&self) -> Result<ReencryptionKey, ReencryptError> {
        let Reseal { machine: name, form } = &*self.reseal;
        let machine = self.protector.locator().machine_by_name(name).await?;
        let machine = machine.ok_or_else(|| ReencryptError::NoMachine(name.clone()))?;
        Ok(match form {
            ResealForm::Msmq => ReencryptionKey::Msmq(RecipientKey::of(&machine, Cipher::Aes256)?),
            ResealForm::Jwe => {
                let key = machine.key_for_jwe()?;
                self.warn_short_key(key);
                ReencryptionKey::Jwe(key.clone())
            }
        })
    }

    /// Warns once per key if it is shorter than JWE requires. The key is still used, because the recipient has no
    /// other.
    fn warn_short_key(&self, key: &PublicKey) {
        let (bits, least) = (key.bits(), PublicKey::MIN_JWE_BITS);
        if bits >= least {
            return;
        }
        let logged = self.short.lock().replace(key.clone());
        if logged.as_ref() != Some(key) {
            tracing::warn!(
                event = "jwe_key_short", machine = %self.reseal.machine, bits, least,
                "the recipient's key is shorter than JWE requires (RFC 7518 4.3) and is used anyway; give the \
                 machine a longer key"
            );
        }
    }

    /// Encrypts the decrypted body of `message`, or its converted form.
    pub(in crate::bridge) async fn encrypt(
        &self,
        key: &ReencryptionKey,
        message: &UserMessage,
        body: &ClearBody,
        converted: Option<&Bytes>,
    ) -> Result<Resealed, ReencryptError> {
        let (key, is_msmq) = (key.clone(), matches!(key, ReencryptionKey::Msmq(_)));
        let (plaintext, message) = match converted {
            Some(body) => (body.clone(), is_msmq.then(|| unsigned(message, body.clone()))),
            None => (body.plaintext().clone(), is_msmq.then(|| in_clear(message, body))),
        };
        let sealed = self.protector.blocking(move |protector| match (key, message) {
            (ReencryptionKey::Msmq(receiver), Some(mut message)) => {
                protector.encrypt(&mut message, &receiver)?;
                Ok(Resealed::Msmq { message: Box::new(message), provider: receiver.provider })
            }
            (ReencryptionKey::Msmq(_), None) => Err(ReencryptError::Stopping),
            (ReencryptionKey::Jwe(key), _) => Ok(Resealed::Jwe(Jwe::seal(&plaintext, &key, &mut rand::rng())?)),
        });
        sealed.await.unwrap_or(Err(ReencryptError::Stopping))
    }
}

/// Returns the message with a new body, and without the signature, which no longer matches.
fn unsigned(message: &UserMessage, body: Bytes) -> UserMessage {
    let mut message = message.clone();
    (message.security, message.multi_queue) = (None, None);
    message.properties.set_body(body, 0);
    message
}

/// Returns the message as it was before encryption, including its signature.
fn in_clear(message: &UserMessage, body: &ClearBody) -> UserMessage {
    let mut message = message.clone();
    let body_type = message.properties.body_type;
    message.properties.set_body(body.plaintext().clone(), body_type);
    if let Some(security) = &mut message.security {
        security.flags &= !SecurityHeader::ENCRYPTED;
        security.encryption_key = SecurityItem::default();
        security.provider_info = SecurityItem::default();
    }
    message
}
