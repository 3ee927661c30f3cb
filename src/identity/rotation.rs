//! Key rotation: a new key is published, and the former one keeps decrypting messages until it is retired.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{io, thread};

use jiff::Timestamp;
use rand::CryptoRng;

use super::files::{create_once, replace, sync_directory, write_beside};
use super::private_keys::{PrivateKeys, former_file, is_same_file, numbers_in, read};
use super::{IDENTITY_FILE, Identity, IdentityError, KEY_FILE, is_absent};
use crate::config::{KeysConfig, QueueManagerConfig};
use crate::security::{Certificate, Keyring, PrivateKey, PublicKey};

/// Result of a key rotation.
#[derive(Debug)]
pub struct RotationResult {
    /// The identity, with its new key.
    pub identity: Identity,
    /// Path of the former key's file.
    pub former_file: PathBuf,
    /// Number of the former key.
    pub former: u32,
    /// The renewed certificate, if there was one before. On error the old one remains, and the next start replaces it.
    pub certificate: Option<Result<Certificate, IdentityError>>,
}

/// Selects a former key to retire.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FormerKeySelector {
    /// The key with this number in the state directory.
    Number(u32),
    /// The key in this file.
    File(PathBuf),
}

/// Result of retiring a former key.
#[derive(Debug)]
pub struct RetiredKey {
    /// Path of the deleted file.
    pub file: PathBuf,
    /// Another file that still holds the same key, for example after an interrupted rotation. If `None`, messages
    /// encrypted for the key can no longer be decrypted.
    pub remains_in: Option<PathBuf>,
}

/// A former key of which the bridge has no second copy.
pub(crate) struct LastCopy {
    pub(crate) key: PrivateKey,
    pub(crate) file: PathBuf,
    /// The keys that remain without it.
    pub(crate) others: Keyring,
    /// Whether `keys.former_key_files` lists it, so that only the operator can retire it.
    pub(crate) is_configured: bool,
}

/// Errors from rotating or retiring a key. The messages include a remedy.
#[derive(Debug, thiserror::Error)]
pub enum RotationError {
    /// The keys can't be read or written.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The key is not in the state directory.
    #[error(
        "keys.private_key_file sets the key to {file}, and only keys in the state directory are rotated. Create \
         a new one with: mqbridge key new NEW.pem; write the private_key_file that it prints and \
         former_key_files = [\"{file}\"] into [keys]; if a route signs, run mqbridge key new-cert and register \
         the certificate with the receivers; then run mqbridge reload",
        file = .0.display()
    )]
    Configured(PathBuf),
    /// The maximum number of former keys has been reached.
    #[error(
        "there are {count} former keys already, and each adds an RSA operation for every new session key; \
         retire the oldest with: mqbridge key retire --former N, or remove one from keys.former_key_files"
    )]
    Full {
        /// Number of former keys.
        count: usize,
    },
    /// The selected key is not a former key in the state directory.
    #[error("{what} is not a former key in {}; {there}", state_dir.display())]
    NotFormer {
        /// The number or path that was given.
        what: String,
        /// The directory that was searched.
        state_dir: PathBuf,
        /// Text that lists the existing former keys.
        there: String,
    },
    /// The selected key is currently published.
    #[error(
        "{} is the published key; replace it first with mqbridge key rotate, or in [keys] if it is set there",
        .0.display()
    )]
    Published(PathBuf),
    /// The key file is a symbolic link, so deleting it would not delete the key.
    #[error(
        "{} is a link to {}, so removing it would not delete the key. Remove both by hand, and run mqbridge \
         reload",
        file.display(),
        target.display()
    )]
    Link {
        /// Path of the link.
        file: PathBuf,
        /// Target of the link.
        target: PathBuf,
    },
    /// The key is listed in `keys.former_key_files`.
    #[error(
        "{} is listed in keys.former_key_files: remove it there, run mqbridge reload, and delete the file",
        .0.display()
    )]
    ConfiguredFormer(PathBuf),
}

/// Exclusive lock on the keys and certificate. Hold it to change them or to read them consistently, because a rotation
/// replaces the key before the certificate.
#[derive(Debug)]
pub(crate) struct KeyLock(#[expect(dead_code, reason = "the lock is held as long as the file is open")] File);

impl KeyLock {
    /// Lock timeout for a command, in tenths of a second.
    pub(crate) const COMMAND: u32 = 10;
    /// Lock timeout for the running bridge, in tenths of a second. Longer than key generation takes, because a failed
    /// reload is not retried.
    pub(crate) const BRIDGE: u32 = 100;

    /// Acquires the lock, blocking for at most `tenths` tenths of a second.
    pub(crate) fn wait(state_dir: &Path, tenths: u32) -> Result<Self, IdentityError> {
        let path = state_dir.join(IDENTITY_FILE);
        let file = File::open(&path).map_err(|why| match why.kind() {
            io::ErrorKind::NotFound => IdentityError::Absent(state_dir.to_owned()),
            _ => IdentityError::Read { path: path.clone(), why },
        })?;
        for _ in 0..tenths {
            match file.try_lock() {
                Ok(()) => return Ok(Self(file)),
                Err(fs::TryLockError::WouldBlock) => thread::sleep(Duration::from_millis(100)),
                Err(fs::TryLockError::Error(why)) => return Err(IdentityError::Read { path, why }),
            }
        }
        Err(IdentityError::Busy(state_dir.to_owned()))
    }
}

impl Identity {
    /// Replaces the published key in the state directory with a new one, and keeps the old one as a former key. Renews
    /// the certificate if there is one.
    ///
    /// Crash safe: the published file always holds one of the two keys, and the old key is never lost.
    pub fn rotate<R: CryptoRng>(
        manager: &QueueManagerConfig,
        config: &KeysConfig,
        random: &mut R,
        now: Timestamp,
    ) -> Result<RotationResult, RotationError> {
        if let Some(file) = &config.private_key_file {
            // Show an absolute path, because relative paths in the configuration start at its own directory.
            let file = std::path::absolute(file).unwrap_or_else(|_| file.clone());
            return Err(RotationError::Configured(file));
        }
        let state_dir = &manager.state_dir;
        let _alone = KeyLock::wait(state_dir, KeyLock::COMMAND)?;
        let identity = Self::open(state_dir, None)?;
        let held = PrivateKeys::open(&identity, state_dir, config)?;
        let former = held.former.iter().filter(|former| former.key.public() != identity.key.public()).count();
        if former >= Keyring::MAX_FORMER {
            return Err(RotationError::Full { count: former });
        }
        let number = keep_former(state_dir, &identity.key, || {
            let key_file = identity.key_file.clone();
            let key = PrivateKey::generate(random);
            let pem = key.and_then(|key| key.to_pem()).map_err(|why| IdentityError::Key { path: key_file, why })?;
            write_beside(state_dir, KEY_FILE, pem.as_bytes(), random)
                .map_err(|why| IdentityError::Write { path: identity.key_file.clone(), why })
        })?;
        let identity = Self::open(state_dir, None)?;
        let certificate = match is_absent(&Self::certificate_file(state_dir)) {
            Ok(true) => None,
            _ => Some(identity.renew_certificate(state_dir, &manager.name, random, now)),
        };
        let former_file = state_dir.join(former_file(number));
        Ok(RotationResult { identity, former_file, former: number, certificate })
    }

    /// Deletes a former key from the state directory. Messages encrypted for it can no longer be decrypted.
    pub fn retire(
        state_dir: &Path,
        config: &KeysConfig,
        former: &FormerKeySelector,
    ) -> Result<RetiredKey, RotationError> {
        let _alone = KeyLock::wait(state_dir, KeyLock::COMMAND)?;
        let identity = Self::open(state_dir, config.private_key_file.as_deref())?;
        let file = find_former(&identity, state_dir, config, former)?;
        let key = read(state_dir, &file, PublicKey::MIN_BITS)?;
        let rest = PrivateKeys::open_without(Some(&file), &identity, state_dir, config)?;
        let remains_in = rest.place_of(key.public()).map(Path::to_owned);
        fs::remove_file(&file)
            .and_then(|()| sync_directory(state_dir))
            .map_err(|why| IdentityError::Write { path: file.clone(), why })?;
        Ok(RetiredKey { file, remains_in })
    }
}

impl LastCopy {
    /// Loads a former key. Returns `None` if the bridge also has it from another file.
    pub(crate) fn find(
        state_dir: &Path,
        config: &KeysConfig,
        former: &FormerKeySelector,
    ) -> Result<Option<Self>, RotationError> {
        let _alone = KeyLock::wait(state_dir, KeyLock::COMMAND)?;
        let identity = Identity::open(state_dir, config.private_key_file.as_deref())?;
        let (file, is_configured) = match find_former(&identity, state_dir, config, former) {
            Err(RotationError::ConfiguredFormer(file)) => (file, true),
            found => (found?, false),
        };
        let key = read(state_dir, &file, PublicKey::MIN_BITS)?;
        let rest = PrivateKeys::open_without(Some(&file), &identity, state_dir, config)?;
        Ok(rest.place_of(key.public()).is_none().then(|| Self { key, file, others: rest.keyring(), is_configured }))
    }

    /// Writes the key to a file that the bridge does not load, and returns its path.
    pub(crate) fn archive<R: CryptoRng>(&self, state_dir: &Path, random: &mut R) -> Result<PathBuf, IdentityError> {
        let name = format!("qm-key.retired-{}.pem", self.key.fingerprint());
        let path = state_dir.join(&name);
        let pem = self.key.to_pem().map_err(|why| IdentityError::Key { path: path.clone(), why })?;
        replace(state_dir, &name, pem.as_bytes(), random)
            .map_err(|why| IdentityError::Write { path: path.clone(), why })?;
        Ok(path)
    }
}

/// Generates a key and writes it to a new file that only its owner can read.
pub(crate) fn new_key_file<R: CryptoRng>(path: &Path, random: &mut R) -> Result<PublicKey, IdentityError> {
    let failed = |why| IdentityError::Key { path: path.to_owned(), why };
    let unwritten = |why| IdentityError::Write { path: path.to_owned(), why };
    let Some(name) = path.file_name().and_then(|name| name.to_str()) else {
        return Err(unwritten(io::Error::new(io::ErrorKind::InvalidInput, "not a valid file name")));
    };
    if path.symlink_metadata().is_ok() {
        return Err(IdentityError::Exists(path.to_owned()));
    }
    let dir = match path.parent() {
        Some(dir) if dir != Path::new("") => dir,
        _ => Path::new("."),
    };
    let key = PrivateKey::generate(random).map_err(failed)?;
    let pem = key.to_pem().map_err(failed)?;
    match create_once(dir, name, pem.as_bytes(), random) {
        Ok(true) => Ok(key.public().clone()),
        Ok(false) => Err(IdentityError::Exists(path.to_owned())),
        Err(why) => Err(unwritten(why)),
    }
}

/// Hard-links the published key as a former key, then replaces it with the file that `make` writes. Returns the former
/// key's number.
fn keep_former(
    state_dir: &Path,
    key: &PrivateKey,
    make: impl FnOnce() -> Result<PathBuf, IdentityError>,
) -> Result<u32, IdentityError> {
    let place = state_dir.join(KEY_FILE);
    let numbers = numbers_in(state_dir)?;
    let made = make()?;
    let moved = || {
        // An interrupted rotation may already have linked this key as a former one.
        let is_kept = |number: &&u32| {
            let kept = read(state_dir, &state_dir.join(former_file(**number)), PublicKey::MIN_BITS);
            kept.is_ok_and(|kept| kept.public() == key.public())
        };
        let kept = numbers.iter().find(is_kept).copied();
        let number = kept.unwrap_or_else(|| numbers.first().map_or(1, |last| last.saturating_add(1)));
        if kept.is_none() {
            // A hard link is atomic and never replaces an existing file.
            fs::hard_link(&place, state_dir.join(former_file(number)))?;
        }
        sync_directory(state_dir)?;
        fs::rename(&made, &place)?;
        sync_directory(state_dir)?;
        Ok(number)
    };
    moved().map_err(|why| {
        let _ = fs::remove_file(&made);
        IdentityError::Write { path: place.clone(), why }
    })
}

/// Resolves a former key's file in the state directory. Fails if the file is also published, configured or a symbolic
/// link.
fn find_former(
    identity: &Identity,
    state_dir: &Path,
    config: &KeysConfig,
    former: &FormerKeySelector,
) -> Result<PathBuf, RotationError> {
    let numbers = numbers_in(state_dir)?;
    let mut files = numbers.iter().map(|number| state_dir.join(former_file(*number)));
    let (found, what, named) = match former {
        FormerKeySelector::Number(number) => {
            let named = state_dir.join(former_file(*number));
            (files.find(|file| *file == named), format!("number {number}"), named)
        }
        FormerKeySelector::File(named) => {
            // A bare file name refers to the state directory.
            let named = if named.exists() { named.clone() } else { state_dir.join(named) };
            (files.find(|file| is_same_file(file, &named)), named.display().to_string(), named)
        }
    };
    // After a rollback, the configuration may publish a former key's file again.
    let published = std::iter::once(&identity.key_file).chain(config.of_providers.values());
    for published in published {
        if is_same_file(published, &named) {
            return Err(RotationError::Published(named));
        }
    }
    if config.former_key_files.iter().any(|file| is_same_file(file, &named)) {
        return Err(RotationError::ConfiguredFormer(named));
    }
    let Some(file) = found else {
        let there = if numbers.is_empty() {
            "there are none".to_owned()
        } else {
            let numbers: Vec<String> = numbers.iter().map(ToString::to_string).collect();
            format!("available: --former {}", numbers.join(", --former "))
        };
        return Err(RotationError::NotFormer { what, state_dir: state_dir.to_owned(), there });
    };
    match fs::read_link(&file) {
        Ok(target) => Err(RotationError::Link { file, target }),
        Err(_) => Ok(file),
    }
}
