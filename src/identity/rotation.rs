//! From one key to the next: the new one is published, the former one still opens bodies, until it is retired.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use jiff::Timestamp;
use rand::CryptoRng;

use super::files::{create_once, sync_directory, write_beside};
use super::private_keys::{PrivateKeys, are_one, former_file, numbers_in, read};
use super::{IDENTITY_FILE, Identity, IdentityError, KEY_FILE, is_absent};
use crate::config::{KeysConfig, QueueManagerConfig};
use crate::security::{Certificate, Keyring, PrivateKey, PublicKey};

/// What a rotation has made.
#[derive(Debug)]
pub struct Rotated {
    /// Who published the former key and publishes the new one from now on.
    pub identity: Identity,
    /// Where the former key is.
    pub former_file: PathBuf,
    /// Its number.
    pub former: u32,
    /// The certificate for the new key, when there was one for the former. An error leaves the old one, which the next
    /// start replaces.
    pub certificate: Option<Result<Certificate, IdentityError>>,
}

/// Which former key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Former {
    /// The one of this number in the state directory.
    Number(u32),
    /// The one in this file.
    File(PathBuf),
}

/// A former key that is gone.
#[derive(Debug)]
pub struct Retired {
    /// Where it was.
    pub file: PathBuf,
    /// Where the same key still is, as when a rotation was cut short. `None`: nothing opens any more what was encrypted
    /// for it.
    pub remains_in: Option<PathBuf>,
}

/// Why a key stays as it is. Each is a sentence with its remedy.
#[derive(Debug, thiserror::Error)]
pub enum RotationError {
    /// The keys can't be read or written.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The key is not in the state directory.
    #[error(
        "the key is {file}, which keys.private_key_file names, and only keys in the state directory are rotated. Make a new \
         one with: mqbridge key new NEW.pem; write the private_key_file that it prints and former_key_files = [\"{file}\"] into \
         [keys]; where a route signs, run mqbridge key new-cert and register the certificate at the receivers; then run \
         mqbridge reload",
        file = .0.display()
    )]
    Configured(PathBuf),
    /// There are enough former keys.
    #[error(
        "there are {count} former keys already, and each costs an RSA operation for every new key of a sender; retire the \
         oldest with: mqbridge key retire --former N, or remove one from keys.former_key_files"
    )]
    Full {
        /// How many.
        count: usize,
    },
    /// It is not there.
    #[error("{what} is no former key of {}; {there}", state_dir.display())]
    NotFormer {
        /// What was named.
        what: String,
        /// Where it was looked for.
        state_dir: PathBuf,
        /// What is there.
        there: String,
    },
    /// It is published.
    #[error(
        "{} is the key that is published; replace it first, with mqbridge key rotate, or in [keys] where that names it",
        .0.display()
    )]
    Published(PathBuf),
    /// Removing it would remove a link.
    #[error(
        "{} is a link, and the key is in {}: removing the link would leave the key where it is. Remove both by hand, and run \
         mqbridge reload",
        file.display(),
        target.display()
    )]
    Link {
        /// The link.
        file: PathBuf,
        /// Where it leads.
        target: PathBuf,
    },
    /// The configuration names it.
    #[error(
        "{} stands in keys.former_key_files: remove it there, run mqbridge reload, and delete the file",
        .0.display()
    )]
    ConfiguredFormer(PathBuf),
}

/// Held while keys and certificate are changed, or read as those of one moment: a rotation puts the new key into its place
/// first and its certificate then.
#[derive(Debug)]
pub struct Alone(#[expect(dead_code, reason = "the lock goes with the file")] File);

impl Alone {
    /// How long a command waits for another one, in tenths of a second.
    pub const COMMAND: u32 = 10;
    /// The same of a bridge, which nobody will tell again: longer than a key takes to be made.
    pub const BRIDGE: u32 = 100;

    /// Waits for whoever else is at it, so many tenths of a second. Blocks.
    pub fn wait(state_dir: &Path, tenths: u32) -> Result<Self, IdentityError> {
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
    /// Makes a new key in the state directory in place of the one that is published, which is kept beside it, and a
    /// certificate for it when there is one to replace.
    ///
    /// At any moment the published file holds one of the two keys, and the former one is on the disk.
    pub fn rotate<R: CryptoRng>(
        manager: &QueueManagerConfig,
        config: &KeysConfig,
        random: &mut R,
        now: Timestamp,
    ) -> Result<Rotated, RotationError> {
        if let Some(file) = &config.private_key_file {
            // The configuration takes relative paths to be beside itself.
            let file = std::path::absolute(file).unwrap_or_else(|_| file.clone());
            return Err(RotationError::Configured(file));
        }
        let state_dir = &manager.state_dir;
        let _alone = Alone::wait(state_dir, Alone::COMMAND)?;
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
        Ok(Rotated { identity, former_file, former: number, certificate })
    }

    /// Takes a former key out of the state directory. What was encrypted for it can't be opened any more.
    pub fn retire(state_dir: &Path, config: &KeysConfig, former: &Former) -> Result<Retired, RotationError> {
        let _alone = Alone::wait(state_dir, Alone::COMMAND)?;
        let identity = Self::open(state_dir, config.private_key_file.as_deref())?;
        let file = find_former(&identity, state_dir, config, former)?;
        let key = read(state_dir, &file, PublicKey::MIN_BITS)?;
        let rest = PrivateKeys::open_without(Some(&file), &identity, state_dir, config)?;
        let remains_in = rest.place_of(key.public()).map(Path::to_owned);
        fs::remove_file(&file)
            .and_then(|()| sync_directory(state_dir))
            .map_err(|why| IdentityError::Write { path: file.clone(), why })?;
        Ok(Retired { file, remains_in })
    }
}

/// Writes a new key into a file that is not there yet, for its owner alone.
pub fn new_key_file<R: CryptoRng>(path: &Path, random: &mut R) -> Result<PublicKey, IdentityError> {
    let failed = |why| IdentityError::Key { path: path.to_owned(), why };
    let unwritten = |why| IdentityError::Write { path: path.to_owned(), why };
    let Some(name) = path.file_name().and_then(|name| name.to_str()) else {
        return Err(unwritten(io::Error::new(io::ErrorKind::InvalidInput, "that is not the name of a file")));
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

/// Gives the published key a second name, as a former one, and puts what `make` has written into its place. Gives its
/// number.
fn keep_former(
    state_dir: &Path,
    key: &PrivateKey,
    make: impl FnOnce() -> Result<PathBuf, IdentityError>,
) -> Result<u32, IdentityError> {
    let place = state_dir.join(KEY_FILE);
    let numbers = numbers_in(state_dir)?;
    let made = make()?;
    let moved = || {
        // Where a rotation was cut short here, the key has its second name.
        let is_kept = |number: &&u32| {
            let kept = read(state_dir, &state_dir.join(former_file(**number)), PublicKey::MIN_BITS);
            kept.is_ok_and(|kept| kept.public() == key.public())
        };
        let kept = numbers.iter().find(is_kept).copied();
        let number = kept.unwrap_or_else(|| numbers.first().map_or(1, |last| last.saturating_add(1)));
        if kept.is_none() {
            // A link never replaces what is there, and both names are of one file: there is nothing to be cut short.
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

/// The file of a former key in the state directory, when it is one and nothing else.
fn find_former(
    identity: &Identity,
    state_dir: &Path,
    config: &KeysConfig,
    former: &Former,
) -> Result<PathBuf, RotationError> {
    let numbers = numbers_in(state_dir)?;
    let mut files = numbers.iter().map(|number| state_dir.join(former_file(*number)));
    let (found, what, named) = match former {
        Former::Number(number) => {
            let named = state_dir.join(former_file(*number));
            (files.find(|file| *file == named), format!("number {number}"), named)
        }
        Former::File(named) => {
            // A bare name is one in the state directory.
            let named = if named.exists() { named.clone() } else { state_dir.join(named) };
            (files.find(|file| are_one(file, &named)), named.display().to_string(), named)
        }
    };
    // After a rollback a former key may be published again, under the name that it has here.
    let published = std::iter::once(&identity.key_file).chain(config.of_providers.values());
    for published in published {
        if are_one(published, &named) {
            return Err(RotationError::Published(named));
        }
    }
    if config.former_key_files.iter().any(|file| are_one(file, &named)) {
        return Err(RotationError::ConfiguredFormer(named));
    }
    let Some(file) = found else {
        let there = if numbers.is_empty() {
            "there are none".to_owned()
        } else {
            let numbers: Vec<String> = numbers.iter().map(ToString::to_string).collect();
            format!("there are: --former {}", numbers.join(", --former "))
        };
        return Err(RotationError::NotFormer { what, state_dir: state_dir.to_owned(), there });
    };
    match fs::read_link(&file) {
        Ok(target) => Err(RotationError::Link { file, target }),
        Err(_) => Ok(file),
    }
}
