//! Who this queue manager is: a GUID that is made once, and the key that senders encrypt for.
//!
//! Senders recognise a queue manager by its GUID, number their messages for it, and put it into the names of its
//! private queues. A new GUID is a new machine, so that one is made only when there is none: a damaged file is an
//! error. Files are written beside their place, synced, and linked into it; whoever comes second finds the first one's.

mod adoption;
mod card;
mod certificate;
mod files;
mod inspection;
mod modes;
mod private_keys;
mod rotation;

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use rand::CryptoRng;
use serde::{Deserialize, Serialize};

use crate::mqqb::wire::Guid;
use crate::security::{KeyError, Keyring, PrivateKey, Provider};

pub use card::{FormerKeyCard, IdentityCard, PublicKeyCard};
pub use inspection::inspect_state;
pub(crate) use modes::{configured_keys, repair_modes};
pub use private_keys::{FormerKey, PrivateKeys, PublishedKey};
pub use rotation::{Alone, Former, Retired, Rotated, RotationError, new_key_file};

use certificate::CERTIFICATE_FILE;
use files::{create_once, remove_leftovers, sync_directory};

/// The file of the GUID in the state directory.
pub const IDENTITY_FILE: &str = "identity";
/// The file of the key in the state directory, when the configuration names none.
const KEY_FILE: &str = "qm.pem";
/// The version of the identity file that is written, and the latest that is understood.
const FORMAT: u32 = 1;

/// Who this queue manager is.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The queue manager's identifier (`QueueManager.Identifier`, MS-MQDMPR 3.1.1.1).
    pub guid: Guid,
    /// When it was made.
    pub created: Timestamp,
    /// What opens bodies that were encrypted for it.
    pub key: PrivateKey,
    /// Where that is kept.
    pub key_file: PathBuf,
}

/// What [`Identity::open_or_create`] had to make.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Made {
    /// The GUID.
    pub identity: bool,
    /// The key.
    pub key: bool,
}

/// Why there is no identity. Each is a sentence with its remedy.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// Nothing was made yet.
    #[error("{} holds no identity yet; make it with: mqbridge init", .0.display())]
    Absent(PathBuf),
    /// The state directory.
    #[error("the state directory {} can't be made: {why}; make it and give it to the user that runs mqbridge", path.display())]
    StateDirectory {
        /// The directory.
        path: PathBuf,
        /// What the operating system says.
        why: io::Error,
    },
    /// A file can't be read.
    #[error("{} can't be read: {why}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// What the operating system says.
        why: io::Error,
    },
    /// A file can't be written.
    #[error("{} can't be written: {why}", path.display())]
    Write {
        /// The file.
        path: PathBuf,
        /// What the operating system says.
        why: io::Error,
    },
    /// The identity file is there, but not what was written.
    #[error(
        "{} is damaged: {why}. Restore it from a backup: with a new identity every sender would take this for \
         another machine",
        path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// A file with a private key is not there, not a key, too short or too long, or others can read it.
    #[error("{0}")]
    PrivateKey(String),
    /// A key can't be made.
    #[error("{}: {why}", path.display())]
    Key {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        why: KeyError,
    },
    /// A file that was to be made.
    #[error("{} exists already and was not touched; name another file", .0.display())]
    Exists(PathBuf),
    /// A key that is published and named as one that is not.
    #[error(
        "{} is the key that is published, and no former one: remove it from keys.former_key_files, or name the new key in \
         [keys] first",
        .0.display()
    )]
    PublishedFormer(PathBuf),
    /// More former keys than are tried.
    #[error(
        "there are {count} former keys, those in {} and those of keys.former_key_files together, and at most {most} are \
         tried; retire the oldest with: mqbridge key retire --former N",
        state_dir.display(),
        most = Keyring::MAX_FORMER
    )]
    TooManyFormer {
        /// Where some of them are.
        state_dir: PathBuf,
        /// How many.
        count: usize,
    },
    /// Somebody else is at it.
    #[error("another mqbridge changes or reads the keys of {} just now; try again", .0.display())]
    Busy(PathBuf),
    /// The certificate that messages are signed with.
    #[error("the certificate {} is of no use: {why}; make another with: mqbridge key new-cert", path.display())]
    Certificate {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
}

/// What the identity file holds.
#[derive(Serialize, Deserialize)]
struct IdentityFile {
    format: u32,
    guid: String,
    created: String,
}

impl Identity {
    /// Opens the identity in the state directory, making what is absent: the directory (0700), the GUID, and the key
    /// unless `private_key_file` is given, which has to be there. `now` is written down as the time of making.
    /// Repairs the modes of the bridge's files there, and logs that.
    pub fn open_or_create<R: CryptoRng + ?Sized>(
        state_dir: &Path,
        private_key_file: Option<&Path>,
        random: &mut R,
        now: Timestamp,
    ) -> Result<(Self, Made), IdentityError> {
        make_state_dir(state_dir).map_err(|why| IdentityError::StateDirectory { path: state_dir.to_owned(), why })?;
        repair_modes(state_dir, private_key_file.as_slice()).log();
        let mut made = Made::default();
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
        // What counts is on the disk, whoever has put it there.
        let identity = Self::open(state_dir, private_key_file)?;
        remove_leftovers(state_dir, &[IDENTITY_FILE, KEY_FILE, CERTIFICATE_FILE]);
        Ok((identity, made))
    }

    /// Opens the identity in the state directory and changes nothing.
    pub fn open(state_dir: &Path, private_key_file: Option<&Path>) -> Result<Self, IdentityError> {
        let path = state_dir.join(IDENTITY_FILE);
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(why) if why.kind() == io::ErrorKind::NotFound => {
                return Err(IdentityError::Absent(state_dir.to_owned()));
            }
            Err(why) if why.kind() == io::ErrorKind::InvalidData => {
                return Err(IdentityError::Damaged { path, why: "it is not a text".to_owned() });
            }
            Err(why) => return Err(IdentityError::Read { path, why }),
        };
        let (guid, created) = parse_file(&text).map_err(|why| IdentityError::Damaged { path, why })?;
        let key_file = private_key_file.map_or_else(|| state_dir.join(KEY_FILE), Path::to_owned);
        let key = private_keys::read(state_dir, &key_file, Provider::Aes.min_key_bits())?;
        Ok(Self { guid, created, key, key_file })
    }
}

/// Whether a file of the state directory is the identity, a key or the certificate.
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
        return Err(format!("it has format {} of a later version of mqbridge", file.format));
    }
    let guid: Guid = file.guid.parse().map_err(|error| format!("{error}"))?;
    if guid.is_null() {
        return Err("its GUID is null".to_owned());
    }
    let created = file.created.parse().map_err(|_| "created is not a time".to_owned())?;
    Ok((guid, created))
}
