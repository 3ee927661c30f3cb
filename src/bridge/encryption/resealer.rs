use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;

use super::sealer::{Receiver, Sealer};
use crate::bridge::translate::{Conversion, Resealed};
use crate::config::{Reseal, ResealForm};
use crate::directory::{NoKey, Unavailable};
use crate::mqqb::wire::{SecurityHeader, SecurityItem, UserMessage};
use crate::security::{CannotSeal, CannotSealJwe, Cipher, ClearBody, Jwe, PublicKey};

/// Encrypts what a route has opened for another machine: the foreign system never sees it in clear. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Resealer {
    reseal: Arc<Reseal>,
    sealer: Sealer,
    /// The last key that was said to be too short.
    short: Arc<Mutex<Option<PublicKey>>>,
}

/// Whom it is done for now: the directory may say something else later.
#[derive(Clone, Debug)]
pub(crate) enum ResealKey {
    /// In MSMQ's own form.
    Msmq(Receiver),
    /// As JWE.
    Jwe(PublicKey),
}

/// Why a body can't be encrypted again. Its route waits until it can.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotResealed {
    /// Nobody knows the key now.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// There is no such machine.
    #[error("security.reseal_for: the directory has no machine {0}")]
    NoMachine(String),
    /// The machine has no key.
    #[error("security.reseal_for: {0}")]
    NoKey(#[from] NoKey),
    /// The key is of no use.
    #[error("a body can't be encrypted again: {0}")]
    Seal(#[from] CannotSeal),
    /// The same.
    #[error("a body can't be encrypted again: {0}")]
    Jwe(#[from] CannotSealJwe),
    /// The task was taken away.
    #[error("a body was not encrypted again: the bridge is stopping")]
    Stopping,
}

impl Resealer {
    pub(crate) fn new(reseal: Reseal, sealer: Sealer) -> Self {
        Self { reseal: Arc::new(reseal), sealer, short: Arc::default() }
    }

    /// The key of the machine, as the directory has it now.
    pub(crate) async fn key(&self) -> Result<ResealKey, NotResealed> {
        let Reseal { machine: name, form } = &*self.reseal;
        let machine = self.sealer.locator().machine_by_name(name).await?;
        let machine = machine.ok_or_else(|| NotResealed::NoMachine(name.clone()))?;
        Ok(match form {
            ResealForm::Msmq => ResealKey::Msmq(Receiver::of(&machine, Cipher::Aes256)?),
            ResealForm::Jwe => {
                let key = machine.key_for_jwe()?;
                self.mention_short(key);
                ResealKey::Jwe(key.clone())
            }
        })
    }

    /// Says once of each key that it is shorter than a JWE's may be. It is used all the same: its receiver has no other one,
    /// and opens what comes.
    fn mention_short(&self, key: &PublicKey) {
        let (bits, least) = (key.bits(), PublicKey::MIN_JWE_BITS);
        if bits >= least {
            return;
        }
        let said = self.short.lock().unwrap_or_else(PoisonError::into_inner).replace(key.clone());
        if said.as_ref() != Some(key) {
            tracing::warn!(
                event = "jwe_key_short", machine = %self.reseal.machine, bits, least,
                "bodies are encrypted as JWE for a key that is too short (RFC 7518 4.3); give the machine a longer one"
            );
        }
    }

    /// Encrypts the body of `message`, which has been opened, or what it was converted to.
    pub(in crate::bridge) async fn seal(
        &self,
        key: &ResealKey,
        message: &UserMessage,
        body: &ClearBody,
        conversion: &Conversion,
    ) -> Result<Resealed, NotResealed> {
        let (key, is_msmq) = (key.clone(), matches!(key, ResealKey::Msmq(_)));
        let (plaintext, message) = match conversion {
            Conversion::Done { body, .. } => (body.clone(), is_msmq.then(|| unsigned(message, body.clone()))),
            _ => (body.plaintext().clone(), is_msmq.then(|| in_clear(message, body))),
        };
        let sealed = self.sealer.blocking(move |sealer| match (key, message) {
            (ResealKey::Msmq(receiver), Some(mut message)) => {
                sealer.encrypt(&mut message, &receiver)?;
                Ok(Resealed::Msmq { message: Box::new(message), provider: receiver.provider })
            }
            (ResealKey::Msmq(_), None) => Err(NotResealed::Stopping),
            (ResealKey::Jwe(key), _) => Ok(Resealed::Jwe(Jwe::seal(&plaintext, &key, &mut rand::rng())?)),
        });
        sealed.await.unwrap_or(Err(NotResealed::Stopping))
    }
}

/// The message with another body, which its signature does not cover.
fn unsigned(message: &UserMessage, body: Bytes) -> UserMessage {
    let mut message = message.clone();
    (message.security, message.multi_queue) = (None, None);
    message.properties.set_body(body, 0);
    message
}

/// The message as it was before it was encrypted, its signature still in it.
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
