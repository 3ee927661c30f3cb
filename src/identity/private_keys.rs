//! Loads the queue manager's private keys, both published and former.

use std::fs;
use std::path::{Path, PathBuf};

use super::{Identity, IdentityError};
use crate::config::{KeysConfig, private_key};
use crate::security::{Keyring, PrivateKey, Provider, PublicKey};

/// All private keys that decrypt messages for this queue manager.
#[derive(Clone, Debug)]
pub struct PrivateKeys {
    /// The current keys, each listed once with all of its providers.
    pub published: Vec<PublishedKey>,
    /// Previous keys that senders may still use, newest first.
    pub former: Vec<FormerKey>,
}

/// A current private key, whose public key senders encrypt for.
#[derive(Clone, Debug)]
pub struct PublishedKey {
    /// The private key.
    pub key: PrivateKey,
    /// Path of the key file.
    pub file: PathBuf,
    /// The Windows cryptographic providers that use this key.
    pub providers: Vec<Provider>,
}

/// A previously published private key, kept to decrypt messages from senders that still use it.
#[derive(Clone, Debug)]
pub struct FormerKey {
    /// The private key.
    pub key: PrivateKey,
    /// Path of the key file.
    pub file: PathBuf,
    /// The key's number in the state directory; `None` if the configuration names the file.
    pub number: Option<u32>,
}

impl PrivateKeys {
    /// Loads the configured keys and those in the state directory. `identity` must have been opened with the same
    /// configuration.
    pub fn open(identity: &Identity, state_dir: &Path, config: &KeysConfig) -> Result<Self, IdentityError> {
        let keys = Self::open_without(None, identity, state_dir, config)?;
        match keys.former.len() {
            0..=Keyring::MAX_FORMER => Ok(keys),
            count => Err(IdentityError::TooManyFormer { state_dir: state_dir.to_owned(), count }),
        }
    }

    /// Like `open`, but without the limit on former keys, and omitting the former key in the file `left_out` under any
    /// path.
    pub(super) fn open_without(
        left_out: Option<&Path>,
        identity: &Identity,
        state_dir: &Path,
        config: &KeysConfig,
    ) -> Result<Self, IdentityError> {
        let mut published: Vec<PublishedKey> = Vec::new();
        for provider in Provider::ALL {
            let (key, file) = match config.of_providers.get(&provider) {
                Some(file) => (read(state_dir, file, provider.min_key_bits())?, file),
                None => (identity.key.clone(), &identity.key_file),
            };
            match published.iter_mut().find(|held| held.key.public() == key.public()) {
                Some(held) => held.providers.push(provider),
                None => published.push(PublishedKey { key, file: file.clone(), providers: vec![provider] }),
            }
        }
        let is_left_out = |file: &Path| left_out.is_some_and(|left_out| is_same_file(file, left_out));
        let mut keys = Self { published, former: Vec::new() };
        for number in numbers_in(state_dir)? {
            let file = state_dir.join(former_file(number));
            if !is_left_out(&file) {
                keys.add_former(state_dir, file, Some(number))?;
            }
        }
        for file in &config.former_key_files {
            if !is_left_out(file) {
                keys.add_former(state_dir, file.clone(), None)?;
            }
        }
        Ok(keys)
    }

    /// Returns the path of a loaded key that decrypts everything encrypted for `key`, with any provider.
    pub(super) fn place_of(&self, key: &PublicKey) -> Option<&Path> {
        let published = self.published.iter().filter(|held| held.providers.len() == Provider::ALL.len());
        let published = published.map(|held| (&held.key, &held.file));
        let mut held = published.chain(self.former.iter().map(|held| (&held.key, &held.file)));
        held.find(|(held, _)| held.public() == key).map(|(_, file)| file.as_path())
    }

    fn add_former(&mut self, state_dir: &Path, file: PathBuf, number: Option<u32>) -> Result<(), IdentityError> {
        let key = read(state_dir, &file, PublicKey::MIN_BITS)?;
        // An interrupted rotation leaves the same key as both the published and a numbered former key, which is
        // allowed.
        let is_published =
            |held: &PublishedKey| held.key.public() == key.public() && held.providers.len() == Provider::ALL.len();
        if number.is_none() && self.published.iter().any(is_published) {
            return Err(IdentityError::PublishedFormer(file));
        }
        if self.place_of(key.public()).is_none() {
            self.former.push(FormerKey { key, file, number });
        }
        Ok(())
    }

    /// Builds the keyring that decrypts message bodies.
    pub fn keyring(&self) -> Keyring {
        let mut ring = Keyring::default();
        for former in self.former.iter().rev() {
            for provider in Provider::ALL {
                ring.put(provider, former.key.clone());
            }
        }
        for PublishedKey { key, providers, .. } in &self.published {
            for provider in providers {
                ring.put(*provider, key.clone());
            }
        }
        ring
    }
}

/// Returns the file name of a former key in the state directory.
pub(super) fn former_file(number: u32) -> String {
    format!("{FORMER_BEGIN}{number}{FORMER_END}")
}

const FORMER_BEGIN: &str = "qm-key.former-";
const FORMER_END: &str = ".pem";

/// The inverse of [`former_file`].
pub(super) fn former_number(name: &str) -> Option<u32> {
    let text = name.strip_prefix(FORMER_BEGIN)?.strip_suffix(FORMER_END)?;
    // A non-canonical number, such as 01, means that the operator created the file.
    text.parse().ok().filter(|number: &u32| number.to_string() == text)
}

/// Returns the numbers of the former keys in the state directory, newest first.
pub(super) fn numbers_in(state_dir: &Path) -> Result<Vec<u32>, IdentityError> {
    let unreadable = |why| IdentityError::Read { path: state_dir.to_owned(), why };
    let mut numbers = Vec::new();
    for entry in fs::read_dir(state_dir).map_err(unreadable)? {
        let name = entry.map_err(unreadable)?.file_name();
        numbers.extend(name.to_str().and_then(former_number));
    }
    numbers.sort_unstable_by(|one, other| other.cmp(one));
    Ok(numbers)
}

/// Returns whether two paths resolve to the same file; `false` if either does not exist.
pub(super) fn is_same_file(one: &Path, other: &Path) -> bool {
    fs::canonicalize(one).is_ok_and(|one| fs::canonicalize(other).is_ok_and(|other| one == other))
}

pub(super) fn read(state_dir: &Path, path: &Path, min_bits: usize) -> Result<PrivateKey, IdentityError> {
    private_key(path, min_bits, Some(state_dir)).map_err(|error| IdentityError::PrivateKey(error.to_string()))
}
