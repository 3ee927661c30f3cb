//! The queue manager's identity: a GUID that is generated once, and the key that senders encrypt for.
//!
//! Senders recognize a queue manager by its GUID, number their messages for it, and use it in the format names of its
//! private queues. A new GUID means a new machine, so one is generated only if none exists; a damaged file is an error.
//! Files are written under a temporary name, synced and then hard-linked, so the first of two concurrent processes
//! wins.

mod adoption;
mod card;
mod certificate;
mod files;
mod inspection;
mod modes;
mod private_keys;
mod rotation;

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

pub(crate) use card::{FormerKeyCard, IdentityCard, PublicKeyCard};
use certificate::CERTIFICATE_FILE;
use files::{create_once, remove_leftovers, sync_directory};
pub(crate) use inspection::inspect_state;
use jiff::Timestamp;
pub(crate) use modes::{configured_keys, repair_modes};
use msmq::wire::Guid;
pub(crate) use private_keys::{FormerKey, PrivateKeys, PublishedKey};
use rand::CryptoRng;
pub(crate) use rotation::{FormerKeySelector, KeyLock, LastCopy, RotationError, new_key_file};
use serde::{Deserialize, Serialize};

use crate::config::reading::files::{MAX_FILE_SIZE, read_any};
use crate::security::{KeyError, Keyring, PrivateKey, Provider};
use crate::text;

/// Name of the file in the state directory that holds the GUID.
pub(crate) const IDENTITY_FILE: &str = "identity";
/// Name of the key file in the state directory, used if the configuration names none.
const KEY_FILE: &str = "qm.pem";
/// The identity file format that this program writes, and the latest that it reads.
const FORMAT: u32 = 1;

/// The GUID and private key of this queue manager.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The queue manager's identifier (`QueueManager.Identifier`, MS-MQDMPR 3.1.1.1).
    pub guid: Guid,
    /// When the identity was created.
    pub created: Timestamp,
    /// The private key that decrypts message bodies.
    pub key: PrivateKey,
    /// Path of the private key file.
    pub key_file: PathBuf,
}

/// Which parts [`Identity::open_or_create`] created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CreatedParts {
    /// Whether a new GUID was created.
    pub identity: bool,
    /// Whether a new key was created.
    pub key: bool,
}

/// Errors from loading or creating the identity and keys. The messages include a remedy where there is one.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The state directory has no identity yet.
    #[error("{} holds no identity yet; restore it if the bridge has run before, and otherwise create it with: mqbridge init", .0.display())]
    Absent(PathBuf),
    /// The state directory cannot be created.
    #[error("the state directory {} can't be created: {why}; create it and make the user that runs mqbridge its owner", path.display())]
    StateDirectory {
        /// Path of the state directory.
        path: PathBuf,
        /// The I/O error.
        why: io::Error,
    },
    /// A file can't be read.
    #[error("{} can't be read: {why}", path.display())]
    Read {
        /// Path of the file.
        path: PathBuf,
        /// The I/O error.
        why: io::Error,
    },
    /// A file can't be written.
    #[error("{} can't be written: {why}", path.display())]
    Write {
        /// Path of the file.
        path: PathBuf,
        /// The I/O error.
        why: io::Error,
    },
    /// The identity file exists but is invalid.
    #[error(
        "{} is damaged: {why}. Restore it from a backup: with a new identity, senders would treat the bridge as \
         a different machine",
        path.display()
    )]
    Damaged {
        /// Path of the identity file.
        path: PathBuf,
        /// Description of the damage.
        why: String,
    },
    /// A private key file is missing, invalid or readable by other users, or the key has an unsupported length.
    #[error("{0}")]
    PrivateKey(String),
    /// A key cannot be generated.
    #[error("{}: {why}", path.display())]
    Key {
        /// Path of the intended key file.
        path: PathBuf,
        /// The error from generating or encoding the key.
        why: KeyError,
    },
    /// A file that should be created already exists.
    #[error("{} exists already and was not changed; choose another file name", .0.display())]
    Exists(PathBuf),
    /// The published key is also listed as a former key.
    #[error(
        "{} is the published key, not a former one: remove it from keys.former_key_files, or set the new key in \
         [keys] first",
        .0.display()
    )]
    PublishedFormer(PathBuf),
    /// There are more former keys than the limit allows.
    #[error(
        "there are {count} former keys in {} and keys.former_key_files together, but at most {most} are \
         allowed; retire the oldest with: mqbridge key retire --former N",
        state_dir.display(),
        most = Keyring::MAX_FORMER
    )]
    TooManyFormer {
        /// The state directory, which holds some of the keys.
        state_dir: PathBuf,
        /// Total number of former keys.
        count: usize,
    },
    /// Another process holds the key lock.
    #[error("another mqbridge process is using the keys in {}; try again", .0.display())]
    Busy(PathBuf),
    /// The signing certificate is unusable.
    #[error("the certificate {} cannot be used: {why}; restore the key or the certificate if one was lost, and otherwise create a new certificate with: mqbridge key new-cert", path.display())]
    Certificate {
        /// Path of the certificate file.
        path: PathBuf,
        /// Description of the problem.
        why: String,
    },
}

/// The TOML contents of the identity file.
#[derive(Serialize, Deserialize)]
struct IdentityFile {
    format: u32,
    guid: String,
    created: String,
}

impl Identity {
    /// Opens the identity in the state directory and creates any missing part: the directory (0700), the GUID and the
    /// key. A given `private_key_file` must already exist. `now` is recorded as the creation time. Also repairs and
    /// logs the modes of the bridge's files.
    pub fn open_or_create<R: CryptoRng + ?Sized>(
        state_dir: &Path,
        private_key_file: Option<&Path>,
        random: &mut R,
        now: Timestamp,
    ) -> Result<(Self, CreatedParts), IdentityError> {
        make_state_dir(state_dir).map_err(|why| IdentityError::StateDirectory { path: state_dir.to_owned(), why })?;
        repair_modes(state_dir, private_key_file.as_slice()).log();
        let mut made = CreatedParts::default();
        let key_file = state_dir.join(KEY_FILE);
        if private_key_file.is_none() && is_absent(&key_file)? {
            let pem = PrivateKey::generate(random).and_then(|key| key.to_pem());
            let pem = pem.map_err(|why| IdentityError::Key { path: key_file.clone(), why })?;
            made.key = create_once(state_dir, KEY_FILE, pem.as_bytes(), random)
                .map_err(|why| IdentityError::Write { path: key_file, why })?;
        }
        let identity_file = state_dir.join(IDENTITY_FILE);
        if is_absent(&identity_file)? {
            let mut bytes = [0; 16];
            random.fill_bytes(&mut bytes);
            let text = render_file(Guid::from_random(bytes), now);
            made.identity = create_once(state_dir, IDENTITY_FILE, text.as_bytes(), random)
                .map_err(|why| IdentityError::Write { path: identity_file, why })?;
        }
        // Read it back: another process may have created the files first.
        let identity = Self::open(state_dir, private_key_file)?;
        remove_leftovers(state_dir, &[IDENTITY_FILE, KEY_FILE, CERTIFICATE_FILE]);
        Ok((identity, made))
    }

    /// Opens the identity in the state directory without modifying anything.
    pub fn open(state_dir: &Path, private_key_file: Option<&Path>) -> Result<Self, IdentityError> {
        let (guid, created) = read_file(state_dir)?;
        let key_file = private_key_file.map_or_else(|| state_dir.join(KEY_FILE), Path::to_owned);
        let key = private_keys::read(state_dir, &key_file, Provider::Aes.min_key_bits())?;
        Ok(Self { guid, created, key, key_file })
    }
}

/// Returns the GUID in the state directory, without reading the key.
pub(crate) fn read_guid(state_dir: &Path) -> Result<Guid, IdentityError> {
    read_file(state_dir).map(|(guid, _)| guid)
}

fn read_file(state_dir: &Path) -> Result<(Guid, Timestamp), IdentityError> {
    let path = state_dir.join(IDENTITY_FILE);
    let text = match read_any(&path, MAX_FILE_SIZE).map(|bytes| text::decode(&bytes)) {
        Ok(Ok(text)) => text,
        Ok(Err(why)) => return Err(IdentityError::Damaged { path, why: format!("it {why}") }),
        Err(why) if why.kind() == io::ErrorKind::NotFound => {
            return Err(IdentityError::Absent(state_dir.to_owned()));
        }
        Err(why) => return Err(IdentityError::Read { path, why }),
    };
    parse_file(&text).map_err(|why| IdentityError::Damaged { path, why })
}

/// Returns whether a file in the state directory is the identity, a key or the certificate.
pub(crate) fn is_own_file(name: &str) -> bool {
    [IDENTITY_FILE, KEY_FILE, CERTIFICATE_FILE].contains(&name) || private_keys::former_number(name).is_some()
}

fn make_state_dir(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    match path.parent() {
        Some(parent) if parent != Path::new("") => sync_directory(parent),
        _ => sync_directory(Path::new(".")),
    }
}

fn is_absent(path: &Path) -> Result<bool, IdentityError> {
    path.try_exists().map(|exists| !exists).map_err(|why| IdentityError::Read { path: path.to_owned(), why })
}

fn render_file(guid: Guid, now: Timestamp) -> String {
    format!(
        "# Who this queue manager is, made once. Keep a backup, and never copy it to another machine:\n\
         # two queue managers with one GUID take each other's acknowledgments.\n\
         format = {FORMAT}\n\
         guid = \"{guid}\"\n\
         created = \"{now:.0}\"\n"
    )
}

fn parse_file(text: &str) -> Result<(Guid, Timestamp), String> {
    if text.trim().is_empty() {
        return Err("it is empty".to_owned());
    }
    let file: IdentityFile = toml::from_str(text).map_err(|error| error.message().to_owned())?;
    if file.format > FORMAT {
        return Err(format!("it has format {}, from a later version of mqbridge", file.format));
    }
    let guid: Guid = file.guid.parse().map_err(|error| format!("{error}"))?;
    if guid.is_null() {
        return Err("its GUID is null".to_owned());
    }
    let created = file.created.parse().map_err(|_| "created is not a valid timestamp".to_owned())?;
    Ok((guid, created))
}
