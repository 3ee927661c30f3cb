//! Where the private keys of a bridge come from, at the start and when they are read anew.

use std::path::PathBuf;

use crate::bridge::Credentials;
use crate::config::{Config, KeysConfig, QueueManagerConfig, ReturnRoute};
use crate::identity::{Alone, Identity, IdentityError, PrivateKeys, configured_keys, repair_modes};
use crate::security::Keyring;

/// Where the keys of a bridge come from.
#[derive(Clone, Debug)]
pub(super) struct KeySource {
    /// State directory and name stay what they were at the start.
    state_dir: PathBuf,
    name: String,
    /// Whether a route signs, or did: it may still finish what it has on its way.
    signs: bool,
}

impl KeySource {
    pub(super) fn of(config: &Config) -> Self {
        let QueueManagerConfig { state_dir, name, .. } = &config.queue_manager;
        Self { state_dir: state_dir.clone(), name: name.clone(), signs: signs(config) }
    }

    /// The same, with other routes.
    pub(super) fn with_routes_of(&self, config: &Config) -> Self {
        Self { signs: self.signs || signs(config), ..self.clone() }
    }

    /// What bodies are opened with, and what messages are signed with. Beside these nothing of the private keys stays in
    /// memory. Blocks.
    pub(super) fn open(&self, config: &KeysConfig) -> Result<(Keyring, Option<Credentials>), IdentityError> {
        let Self { state_dir, .. } = self;
        // A new key whose certificate is still being made would get another one here.
        let _alone = Alone::wait(state_dir, Alone::BRIDGE)?;
        repair_modes(state_dir, &configured_keys(config)).log();
        let identity = Identity::open(state_dir, config.private_key_file.as_deref())?;
        let keys = PrivateKeys::open(&identity, state_dir, config)?;
        let credentials = self.credentials(&identity, &keys)?;
        Ok((keys.keyring(), credentials))
    }

    /// What messages are signed with, when a route signs any. The certificate is made the first time, and when the key is
    /// another one.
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
                "a certificate to sign with was made; receivers that demand signatures need it in their directory for this machine"
            );
        }
        Ok(Some(Credentials { key: identity.key.clone(), certificate }))
    }
}

fn signs(config: &Config) -> bool {
    config.return_routes.iter().any(ReturnRoute::signs)
}
