//! The files that a configuration consists of and those that it names.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, Read};
use std::mem;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use super::access::Access;
use super::connector;
use super::problem::{Problem, Severity};
use crate::security::{Keyring, PrivateKey, Trust};

/// No sensible configuration file is longer.
const MAX_FILE_SIZE: u64 = 1 << 20;

/// What a named file is used as, which decides who may read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileUse {
    /// Anybody may read it: a certificate.
    Public,
    /// Only its owner may read it, or its group if root owns it: a private key, a password.
    Secret,
    /// Like a secret; holds AMQP URIs, one a line.
    Uris,
    /// Anybody may read it: certificates of authorities that are trusted.
    Authorities,
    /// Like a secret; holds an RSA key that opens bodies.
    PrivateKey {
        /// The fewest bits of it.
        min_bits: usize,
    },
    /// Made by the bridge itself, so that it need not be there.
    OurOwn,
}

/// A file that the configuration names and that has to be there when the bridge starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedFile {
    /// Where it is.
    pub path: PathBuf,
    /// What it is for.
    pub used_as: FileUse,
    /// The configuration file that names it.
    pub config_file: PathBuf,
    /// The line there.
    pub line: u32,
    /// The key there.
    pub key: String,
}

impl NamedFile {
    /// Looks whether the file is there and fit for its use. `None` when it is.
    pub fn inspect(&self) -> Option<Problem> {
        self.inspect_with(None)
    }

    /// Like [`inspect`](Self::inspect); a private key in `state_dir` counts as the bridge's own.
    pub(super) fn inspect_with(&self, state_dir: Option<&Path>) -> Option<Problem> {
        let fault = match self.used_as {
            FileUse::OurOwn => return None,
            FileUse::Public if self.key.ends_with(".public_key_file") => fault_of_public_key(&self.path),
            FileUse::Public => about(&self.path, Opened::file(&self.path)),
            FileUse::Secret => about(&self.path, Opened::secret(&self.path, None)),
            FileUse::Authorities => add_authorities(&mut Trust::default(), &self.path).err(),
            FileUse::PrivateKey { min_bits } => private_key_with(&self.path, min_bits, state_dir).err(),
            FileUse::Uris => {
                let found = connector::inspect_file(&self.path);
                return found.map(|(severity, text)| Problem { severity, ..self.problem(text) });
            }
        };
        fault.map(|text| self.problem(text))
    }

    fn problem(&self, text: String) -> Problem {
        Problem {
            severity: Severity::Error,
            file: self.config_file.clone(),
            line: Some(self.line),
            key: Some(self.key.clone()),
            text,
        }
    }
}

/// Reads the files of one `from.trust`.
///
/// # Errors
/// A sentence about the file that is of no use, or about all of them when none holds a root.
pub fn read_trust(files: &[PathBuf]) -> Result<Trust, String> {
    let mut trust = Trust::default();
    files.iter().try_for_each(|file| add_authorities(&mut trust, file))?;
    if trust.has_root() {
        return Ok(trust);
    }
    let of = match files {
        [file] => format!("{} holds", file.display()),
        _ => "these files hold".to_owned(),
    };
    Err(format!("{of} no root, which is signed with its own key; chains have to end in one"))
}

/// What is wrong with the files of a `from.trust` together, when nothing is with each of them.
pub(super) fn without_root<'a>(named: impl Iterator<Item = &'a NamedFile>) -> Vec<Problem> {
    let mut lists: BTreeMap<&Path, Vec<&NamedFile>> = BTreeMap::new();
    for file in named.filter(|file| file.used_as == FileUse::Authorities) {
        lists.entry(&file.config_file).or_default().push(file);
    }
    let fault = |list: Vec<&NamedFile>| {
        let paths: Vec<_> = list.iter().map(|file| file.path.clone()).collect();
        let are_fine = list.iter().all(|file| file.inspect().is_none());
        let text = read_trust(&paths).err().filter(|_| are_fine)?;
        list.first().map(|file| file.problem(text))
    };
    lists.into_values().filter_map(fault).collect()
}

/// What tells whether a file says something else than before.
pub(super) type Fingerprint = [u8; 32];

/// That of a file; `None` for one that can't be read.
pub(super) fn fingerprint(path: &Path) -> Option<Fingerprint> {
    let bytes = Opened::file(path).and_then(|opened| opened.bytes(MAX_FILE_SIZE)).ok()?;
    Some(Sha256::digest(&*bytes).into())
}

/// What kept a file from being opened, as a sentence.
fn about(path: &Path, opened: Result<Opened, String>) -> Option<String> {
    opened.err().map(|why| format!("{} {why}", path.display()))
}

/// A consumer's private key must not stay on this machine, or get into its backups.
fn fault_of_public_key(path: &Path) -> Option<String> {
    let why = match read_bytes(path, MAX_FILE_SIZE) {
        Ok(bytes) if String::from_utf8_lossy(&bytes).contains("PRIVATE KEY-----") => {
            "holds a private key, which only the consumer may have; name the public key (openssl pkey -pubout)"
                .to_owned()
        }
        Ok(_) => return None,
        Err(why) => why,
    };
    Some(format!("{} {why}", path.display()))
}

fn add_authorities(trust: &mut Trust, path: &Path) -> Result<(), String> {
    let pem = read_bytes(path, MAX_FILE_SIZE).map_err(|why| format!("{} {why}", path.display()))?;
    trust.add_pem(&pem).map_err(|why| format!("{} {why}", path.display()))
}

/// Reads a private key that opens bodies.
///
/// # Errors
/// A sentence about the file.
pub fn private_key(path: &Path, min_bits: usize) -> Result<PrivateKey, String> {
    private_key_with(path, min_bits, None)
}

/// Like [`private_key`]; a key in `state_dir` counts as the bridge's own.
pub(crate) fn private_key_with(path: &Path, min_bits: usize, state_dir: Option<&Path>) -> Result<PrivateKey, String> {
    let shown = path.display();
    let bytes = Opened::secret(path, state_dir).and_then(|opened| opened.bytes(MAX_FILE_SIZE));
    let bytes = bytes.map_err(|why| format!("{shown} {why}"))?;
    let key = PrivateKey::from_file(&bytes).map_err(|why| format!("{shown} is of no use: {why}"))?;
    match key.public().bits() {
        bits if bits < min_bits => Err(format!("the key in {shown} has {bits} bits; it takes at least {min_bits}")),
        bits if bits > Keyring::MAX_BITS => {
            Err(format!("the key in {shown} has {bits} bits; at most {} open bodies", Keyring::MAX_BITS))
        }
        _ => Ok(key),
    }
}

/// Reads a text of moderate length.
///
/// # Errors
/// The second half of a sentence about the file.
pub(crate) fn read(path: &Path) -> Result<String, String> {
    let bytes = read_bytes(path, MAX_FILE_SIZE)?;
    match String::from_utf8(bytes) {
        // The letters of ASCII in UTF-16 are valid here, each with a NUL.
        Ok(text) if !text.contains('\0') => Ok(text),
        Ok(text) => Err(why_no_text(text.as_bytes())),
        Err(error) => Err(why_no_text(error.as_bytes())),
    }
}

/// Reads a file of at most so many bytes.
///
/// # Errors
/// The second half of a sentence about the file.
pub(crate) fn read_bytes(path: &Path, most: u64) -> Result<Vec<u8>, String> {
    Opened::file(path)?.bytes(most).map(|mut bytes| mem::take(&mut *bytes))
}

/// Reads a secret text. No other copy of it stays in memory.
///
/// # Errors
/// A sentence about the file, with the command that puts it right.
pub(crate) fn read_secret(path: &Path) -> Result<Zeroizing<String>, String> {
    let read = || {
        let mut bytes = Opened::secret(path, None)?.bytes(MAX_FILE_SIZE)?;
        match String::from_utf8(mem::take(&mut *bytes)) {
            Ok(text) => Ok(Zeroizing::new(text)),
            Err(error) => Err(why_no_text(&Zeroizing::new(error.into_bytes()))),
        }
    };
    read().map_err(|why| format!("{} {why}", path.display()))
}

/// In which encoding a file was saved that is not in UTF-8, as the second half of a sentence about it.
fn why_no_text(bytes: &[u8]) -> String {
    if bytes.starts_with(&[0xFF, 0xFE]) || bytes.starts_with(&[0xFE, 0xFF]) || bytes.contains(&0) {
        return "is in UTF-16, which Notepad and PowerShell call Unicode; save it as UTF-8".to_owned();
    }
    let valid = str::from_utf8(bytes).err().map_or(0, |error| error.valid_up_to());
    let line = 1 + bytes.iter().take(valid).filter(|byte| **byte == b'\n').count();
    format!("is not a text in UTF-8: line {line} has a letter in another encoding; save it as UTF-8")
}

/// A file that is open, and what it was when it was opened: whoever puts another one into its place changes nothing. The
/// only way to the contents of named files. Errors are the second half of a sentence about it.
struct Opened {
    file: File,
    metadata: Metadata,
}

impl Opened {
    /// Opens a regular file.
    fn file(path: &Path) -> Result<Self, String> {
        Self::regular(open(path).map_err(|error| why(&error))?)
    }

    fn regular(file: File) -> Result<Self, String> {
        let metadata = file.metadata().map_err(|error| why(&error))?;
        match metadata.file_type() {
            kind if kind.is_file() => Ok(Self { file, metadata }),
            kind if kind.is_dir() => Err("is a directory".to_owned()),
            _ => Err("is no regular file but a pipe or a device".to_owned()),
        }
    }

    /// Opens a secret, if its owner and mode are safe. `state_dir` is given for private keys, which may be the bridge's own.
    fn secret(path: &Path, state_dir: Option<&Path>) -> Result<Self, String> {
        let user = rustix::process::geteuid().as_raw();
        let file = open(path).map_err(|error| match fs::metadata(path) {
            Ok(metadata) if error.kind() == io::ErrorKind::PermissionDenied => {
                format!("{}; {}", why(&error), Access::of(&metadata).explain_denial(user, path))
            }
            _ => why(&error),
        })?;
        let opened = Self::regular(file)?;
        let in_state_dir = state_dir.is_some_and(|state_dir| resolve_within(state_dir, path).is_some());
        Access::of(&opened.metadata).check(user, in_state_dir, path)?;
        Ok(opened)
    }

    /// All of it, when it is not longer. It is read into one buffer of its size, so that wiping that leaves no copy.
    fn bytes(mut self, most: u64) -> Result<Zeroizing<Vec<u8>>, String> {
        if self.metadata.len() > most {
            let most = if most < 1 << 20 { format!("{} KiB", most >> 10) } else { format!("{} MiB", most >> 20) };
            return Err(format!("is longer than {most} and surely not what was meant"));
        }
        // By the byte more it shows that there is nothing behind.
        let mut bytes = Zeroizing::new(vec![0; self.metadata.len() as usize + 1]);
        let mut filled = 0;
        while let Some(room) = bytes.get_mut(filled..).filter(|room| !room.is_empty()) {
            match self.file.read(room) {
                Ok(0) => {
                    bytes.truncate(filled);
                    return Ok(bytes);
                }
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(why(&error)),
            }
        }
        Err("grew while it was read; try again".to_owned())
    }
}

/// Does not block: opening a pipe would otherwise wait for a writer.
fn open(path: &Path) -> io::Result<File> {
    let flags = OFlags::NONBLOCK.union(OFlags::NOCTTY).bits();
    OpenOptions::new().read(true).custom_flags(flags.cast_signed()).open(path)
}

/// The path without symbolic links, if it exists and is `directory` or lies below it.
pub(crate) fn resolve_within(directory: &Path, path: &Path) -> Option<PathBuf> {
    let directory = fs::canonicalize(directory).ok()?;
    fs::canonicalize(path).ok().filter(|path| path.starts_with(directory))
}

/// Who besides the owner may do what with a file.
pub(crate) fn mode(path: &Path) -> Option<u32> {
    fs::metadata(path).ok().map(|metadata| metadata.permissions().mode())
}

/// What a directory of routes holds.
#[derive(Debug, Default)]
pub(crate) struct RouteFiles {
    /// The route files, by name.
    pub(crate) routes: Vec<PathBuf>,
    /// What was surely meant to be one; see [`meant_as`].
    pub(crate) misnamed: Vec<PathBuf>,
    /// The names of what else is not read. Hidden files are not meant to be, and are not among them.
    pub(crate) strays: Vec<String>,
}

/// The right name of a file that an editor of Windows has called `Orders.TOML` or `orders.toml.txt`.
pub(super) fn meant_as(path: &Path) -> Option<PathBuf> {
    let name = path.file_name()?.to_str()?;
    let lower = name.to_ascii_lowercase();
    let stem = lower.strip_suffix(".txt").unwrap_or(&lower).strip_suffix(".toml")?;
    let meant = format!("{}.toml", name.get(..stem.len())?);
    (meant != name).then(|| path.with_file_name(meant))
}

/// The file that was probably meant to be this one, which is not there.
pub(crate) fn misnamed(path: &Path) -> Option<PathBuf> {
    let directory = path.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new("."));
    let wanted = path.file_name()?;
    let is_it = |found: &PathBuf| {
        let name = meant_as(found).and_then(|meant| Some(meant.file_name()?.to_owned()));
        name.is_some_and(|name| name.eq_ignore_ascii_case(wanted))
    };
    let found =
        fs::read_dir(directory).ok()?.flatten().map(|entry| path.with_file_name(entry.file_name())).find(is_it)?;
    found.is_file().then_some(found)
}

/// Looks into a directory of routes.
pub(crate) fn route_files(directory: &Path) -> io::Result<RouteFiles> {
    let mut files = RouteFiles::default();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default();
        if name.as_encoded_bytes().starts_with(b".") {
            continue;
        }
        // A dangling link stays in: reading it says so, skipping it would lose a route in silence.
        if path.extension().is_some_and(|extension| extension == "toml") && !path.is_dir() {
            files.routes.push(path);
        } else if meant_as(&path).is_some() && path.is_file() {
            files.misnamed.push(path);
        } else {
            files.strays.push(name.to_string_lossy().into_owned());
        }
    }
    files.routes.sort();
    files.misnamed.sort();
    files.strays.sort();
    Ok(files)
}

/// What the operating system says, as the second half of a sentence about the file.
pub(crate) fn why(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::NotFound => "does not exist".to_owned(),
        io::ErrorKind::PermissionDenied => "can't be read: permission denied".to_owned(),
        io::ErrorKind::IsADirectory => "is a directory".to_owned(),
        io::ErrorKind::NotADirectory => "is not a directory".to_owned(),
        _ => format!("can't be read: {error}"),
    }
}
