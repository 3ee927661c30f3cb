//! The private keys that a queue manager has: those that are published, and former ones.

use std::fs;
use std::path::{Path, PathBuf};

use super::{Identity, IdentityError};
use crate::config::KeysConfig;
use crate::config::files::private_key_with;
use crate::security::{Keyring, PrivateKey, Provider, PublicKey};

/// Everything that opens bodies which were encrypted for this queue manager.
#[derive(Clone, Debug)]
pub struct PrivateKeys {
    /// Those that senders are to encrypt for; each once, with all of its providers.
    pub published: Vec<PublishedKey>,
    /// Those that senders may still encrypt for, the newest first.
    pub former: Vec<FormerKey>,
}

/// A key that senders encrypt for.
#[derive(Clone, Debug)]
pub struct PublishedKey {
    /// The key.
    pub key: PrivateKey,
    /// Where it is kept.
    pub file: PathBuf,
    /// The providers of Windows that it is for.
    pub providers: Vec<Provider>,
}

/// A key that senders have encrypted for.
#[derive(Clone, Debug)]
pub struct FormerKey {
    /// The key.
    pub key: PrivateKey,
    /// Where it is kept.
    pub file: PathBuf,
    /// Which one of the state directory; `None` when the configuration names it.
    pub number: Option<u32>,
}

impl PrivateKeys {
    /// Reads all keys: those that the configuration names, and those in the state directory. `identity` was opened with
    /// the same configuration.
    pub fn open(identity: &Identity, state_dir: &Path, config: &KeysConfig) -> Result<Self, IdentityError> {
        let keys = Self::open_without(None, identity, state_dir, config)?;
        match keys.former.len() {
            0..=Keyring::MAX_FORMER => Ok(keys),
            count => Err(IdentityError::TooManyFormer { state_dir: state_dir.to_owned(), count }),
        }
    }

    /// The same, however many there are, and without the former key in one file, whatever other path leads to it.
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
        let is_left_out = |file: &Path| left_out.is_some_and(|left_out| are_one(file, left_out));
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

    /// Where there is a key that opens whatever was encrypted for `key`.
    pub(super) fn place_of(&self, key: &PublicKey) -> Option<&Path> {
        let published = self.published.iter().filter(|held| held.providers.len() == Provider::ALL.len());
        let published = published.map(|held| (&held.key, &held.file));
        let mut held = published.chain(self.former.iter().map(|held| (&held.key, &held.file)));
        held.find(|(held, _)| held.public() == key).map(|(_, file)| file.as_path())
    }

    fn add_former(&mut self, state_dir: &Path, file: PathBuf, number: Option<u32>) -> Result<(), IdentityError> {
        let key = read(state_dir, &file, PublicKey::MIN_BITS)?;
        // A rotation that was cut short leaves a key in both places.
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

    /// What bodies are opened with.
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

/// The file of a former key in the state directory.
pub(super) fn former_file(number: u32) -> String {
    format!("{FORMER_BEGIN}{number}{FORMER_END}")
}

const FORMER_BEGIN: &str = "qm-key.former-";
const FORMER_END: &str = ".pem";

/// The inverse of [`former_file`].
pub(super) fn former_number(name: &str) -> Option<u32> {
    let text = name.strip_prefix(FORMER_BEGIN)?.strip_suffix(FORMER_END)?;
    // A number written differently, such as 01, names a file of the operator.
    text.parse().ok().filter(|number: &u32| number.to_string() == text)
}

/// The numbers of the former keys in the state directory, the newest first.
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

/// Whether two paths lead to one file. `false` when one of them leads nowhere.
pub(super) fn are_one(one: &Path, other: &Path) -> bool {
    fs::canonicalize(one).is_ok_and(|one| fs::canonicalize(other).is_ok_and(|other| one == other))
}

pub(super) fn read(state_dir: &Path, path: &Path, min_bits: usize) -> Result<PrivateKey, IdentityError> {
    private_key_with(path, min_bits, Some(state_dir)).map_err(IdentityError::PrivateKey)
}
