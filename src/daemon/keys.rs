//! Loads the bridge's private keys and signing certificate, at startup and on reload.

use std::path::PathBuf;

use crate::bridge::Credentials;
use crate::config::{Config, KeysConfig, QueueManagerConfig, ReturnRoute};
use crate::identity::{Identity, IdentityError, KeyLock, PrivateKeys, configured_keys, repair_modes};
use crate::security::Keyring;

/// Loads the private keys and the signing certificate from the state directory.
#[derive(Clone, Debug)]
pub(super) struct KeySource {
    /// Fixed at startup, like `name`; a reload does not change it.
    state_dir: PathBuf,
    name: String,
    /// Whether any route signs or has signed: a removed route may still have messages in flight.
    signs: bool,
}

impl KeySource {
    pub(super) fn of(config: &Config) -> Self {
        let QueueManagerConfig { state_dir, name, .. } = &config.queue_manager;
        Self { state_dir: state_dir.clone(), name: name.clone(), signs: signs(config) }
    }

    /// Returns a copy that also accounts for the routes of `config`.
    pub(super) fn with_routes_of(&self, config: &Config) -> Self {
        Self { signs: self.signs || signs(config), ..self.clone() }
    }

    /// Loads the decryption keys and the signing credentials. No other copy of the private keys stays in memory.
    /// Blocks.
    pub(super) fn open(&self, config: &KeysConfig) -> Result<(Keyring, Option<Credentials>), IdentityError> {
        let Self { state_dir, .. } = self;
        // Lock the state directory: during a key rotation, a new key could otherwise get a second certificate here.
        let _alone = KeyLock::wait(state_dir, KeyLock::BRIDGE)?;
        repair_modes(state_dir, &configured_keys(config)).log();
        let identity = Identity::open(state_dir, config.private_key_file.as_deref())?;
        let keys = PrivateKeys::open(&identity, state_dir, config)?;
        let credentials = self.credentials(&identity, &keys)?;
        Ok((keys.keyring(), credentials))
    }

    /// Returns the signing credentials if any route signs. The certificate is created on first use and whenever the key
    /// changes.
    fn credentials(&self, identity: &Identity, keys: &PrivateKeys) -> Result<Option<Credentials>, IdentityError> {
        if !self.signs {
            return Ok(None);
        }
        let Self { state_dir, name, .. } = self;
        let (certificate, made) =
            identity.certificate_of_now(keys, state_dir, name, &mut rand::rng(), jiff::Timestamp::now())?;
        if made {
            tracing::warn!(
                event = "certificate_made", file = %Identity::certificate_file(state_dir).display(),
                "the bridge had no signing certificate for its key, so it has created one, which no receiver knows yet"
            );
        }
        Ok(Some(Credentials { key: identity.key.clone(), certificate }))
    }
}

fn signs(config: &Config) -> bool {
    config.return_routes.iter().any(ReturnRoute::signs)
}
