//! Reads and checks the configuration files and the files that they refer to.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, Read};
use std::mem;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use mqbridge_tls::TlsError;
use mqbridge_tls::key_file::{self, Content};
use rustix::fs::OFlags;
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use super::access::FileAccess;
use super::file_error::{FileError, PathError, PrivateKeyError};
use super::machines;
use super::problem::{Problem, Severity};
use super::uri_source::{self, AmqpUri};
use crate::security::{BadAuthority, Keyring, PrivateKey, Trust};

/// Maximum size of a configuration file, a key or a certificate.
pub(crate) const MAX_FILE_SIZE: u64 = 1 << 20;

/// The purpose of a file that the configuration refers to, which determines who may read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileUse {
    /// A file that any user may read, such as a certificate.
    Public,
    /// A private key or password. Only its owner may read it, or also its group if root owns it.
    Secret,
    /// A secret file with one AMQP URI per line.
    Uris,
    /// Trusted CA certificates, which any user may read.
    Authorities,
    /// A secret file with an RSA key for decrypting bodies.
    PrivateKey {
        /// The minimum key size in bits.
        min_bits: usize,
    },
    /// A path that is not checked here, for example because the bridge creates it.
    OurOwn,
}

/// A file that the configuration refers to and that must exist when the bridge starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedFile {
    /// The file's path.
    pub path: PathBuf,
    /// The file's purpose.
    pub used_as: FileUse,
    /// The configuration file that refers to it.
    pub config_file: PathBuf,
    /// The line of the reference.
    pub line: u32,
    /// The configuration key of the reference.
    pub key: String,
}

impl NamedFile {
    /// Checks that the file exists and suits its purpose. Returns `None` if it does.
    pub fn inspect(&self) -> Option<Problem> {
        self.inspect_with(None)
    }

    /// Like [`inspect`](Self::inspect); a private key in `state_dir` counts as the bridge's own.
    pub(super) fn inspect_with(&self, state_dir: Option<&Path>) -> Option<Problem> {
        let fault = match self.used_as {
            FileUse::OurOwn => return None,
            FileUse::Public if self.key.ends_with(".public_key_file") => fault_of_public_key(&self.path),
            FileUse::Public => about(&self.path, OpenedFile::file(&self.path)),
            FileUse::Secret if self.key.starts_with("machines.") && self.key.ends_with(".password_file") => {
                let found = machines::login::inspect_password_file(&self.path);
                return found.map(|(severity, text)| Problem { severity, ..self.problem(text) });
            }
            FileUse::Secret if self.key.ends_with(".keytab") => fault_of_keytab(&self.path),
            FileUse::Secret => about(&self.path, OpenedFile::secret(&self.path, None)),
            FileUse::Authorities => add_authorities(&mut Trust::default(), &self.path).err(),
            FileUse::PrivateKey { min_bits } => {
                private_key_with(&self.path, min_bits, state_dir).err().map(|error| error.to_string())
            }
            FileUse::Uris if self.key.ends_with(".connection_string_file") => {
                AmqpUri::read_connection_string(&self.path).err()
            }
            FileUse::Uris => {
                let found = uri_source::inspect_file(&self.path);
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

/// Reads the CA certificates of one `from.trust` list.
///
/// # Errors
/// A file is unusable, or none of them holds a root certificate.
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
    Err(format!("{of} no self-signed root certificate; certificate chains must end in one"))
}

/// Reports each `from.trust` list whose files are all valid but hold no root certificate.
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

/// SHA-256 of a file's content, used to detect changes.
pub(super) type Fingerprint = [u8; 32];

/// Returns a file's fingerprint, or `None` if it can't be read.
pub(super) fn fingerprint(path: &Path) -> Option<Fingerprint> {
    let bytes = OpenedFile::file(path).and_then(|opened| opened.bytes(MAX_FILE_SIZE)).ok()?;
    Some(Sha256::digest(&*bytes).into())
}

/// Returns the error message for a file that could not be opened.
fn about(path: &Path, opened: Result<OpenedFile, FileError>) -> Option<String> {
    opened.err().map(|why| format!("{} {why}", path.display()))
}

/// Rejects a private key in place of a public one: a consumer's private key must not be on this machine or in its
/// backups.
fn fault_of_public_key(path: &Path) -> Option<String> {
    let why = match read_bytes(path, MAX_FILE_SIZE) {
        Ok(bytes)
            if let Err(TlsError::Format { content: Content::PrivateKey, .. }) = key_file::public_key(path, &bytes) =>
        {
            "holds a private key, which only the consumer may have; name the public key (openssl pkey -pubout)"
                .to_owned()
        }
        Ok(_) => return None,
        Err(why) => why.to_string(),
    };
    Some(format!("{} {why}", path.display()))
}

/// A keytab begins with 5 and its version, 1 or 2.
fn fault_of_keytab(path: &Path) -> Option<String> {
    let why = match OpenedFile::secret(path, None).and_then(|opened| opened.bytes(MAX_FILE_SIZE)) {
        Ok(bytes) if matches!(bytes.as_slice(), [5, 1 | 2, ..]) => return None,
        Ok(_) => "is not a keytab; create one with ktpass or ktutil, and copy it as a binary file".to_owned(),
        Err(why) => why.to_string(),
    };
    Some(format!("{} {why}", path.display()))
}

fn add_authorities(trust: &mut Trust, path: &Path) -> Result<(), String> {
    let pem = read_bytes(path, MAX_FILE_SIZE).map_err(|why| format!("{} {why}", path.display()))?;
    trust.add_pem(&pem).map_err(|why| match key_file::certificates(path, &pem) {
        // This error can name the format, and the command for this file.
        Err(error @ TlsError::Format { .. }) if why == BadAuthority::NoCertificate => error.to_string(),
        _ => format!("{} {why}", path.display()),
    })
}

/// Reads a private key for decrypting bodies.
///
/// # Errors
/// The file is unreadable or insecure, or the key is invalid or has an unsupported size.
pub fn private_key(path: &Path, min_bits: usize) -> Result<PrivateKey, String> {
    private_key_with(path, min_bits, None).map_err(|error| error.to_string())
}

/// Like [`private_key`]; a key in `state_dir` counts as the bridge's own.
pub(crate) fn private_key_with(
    path: &Path,
    min_bits: usize,
    state_dir: Option<&Path>,
) -> Result<PrivateKey, PrivateKeyError> {
    let bytes = OpenedFile::secret(path, state_dir).and_then(|opened| opened.bytes(MAX_FILE_SIZE));
    let bytes = bytes.map_err(|error| PathError::new(path, error))?;
    let key = PrivateKey::read(path, &bytes)?;
    match key.public().bits() {
        bits if bits < min_bits => Err(PrivateKeyError::TooShort { path: path.to_owned(), bits, min_bits }),
        bits if bits > Keyring::MAX_BITS => Err(PrivateKeyError::TooLong { path: path.to_owned(), bits }),
        _ => Ok(key),
    }
}

/// Reads a UTF-8 text file of limited size.
pub(crate) fn read(path: &Path) -> Result<String, FileError> {
    read_at_most(path, MAX_FILE_SIZE)
}

/// Like [`read`], for a file that may have `most` bytes.
pub(crate) fn read_at_most(path: &Path, most: u64) -> Result<String, FileError> {
    match String::from_utf8(read_bytes(path, most)?) {
        // ASCII text in UTF-16 is valid UTF-8, but contains NUL bytes.
        Ok(text) if !text.contains('\0') => Ok(text),
        Ok(text) => Err(why_no_text(text.as_bytes())),
        Err(error) => Err(why_no_text(error.as_bytes())),
    }
}

/// Reads a file of at most `most` bytes.
pub(crate) fn read_bytes(path: &Path, most: u64) -> Result<Vec<u8>, FileError> {
    OpenedFile::file(path)?.bytes(most).map(|mut bytes| mem::take(&mut *bytes))
}

/// Like [`read_bytes`], but the file may also be a pipe or a device.
pub(crate) fn read_any(path: &Path, most: u64) -> io::Result<Vec<u8>> {
    read_stream(File::open(path)?, most)
}

/// Reads `input` to its end, and fails as soon as it has more than `most` bytes.
pub(crate) fn read_stream(input: impl Read, most: u64) -> io::Result<Vec<u8>> {
    // Room for a private key, because growing would leave copies of it.
    let mut bytes = Vec::with_capacity(16 << 10);
    if input.take(most + 1).read_to_end(&mut bytes)? as u64 > most {
        let why = FileError::TooLarge { limit: most };
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, format!("it {why}")));
    }
    Ok(bytes)
}

/// Reads a secret text file, leaving no other copy in memory. It may have a byte order mark, and then also be in UTF-16,
/// as Notepad and PowerShell write it.
pub(crate) fn read_secret(path: &Path) -> Result<Zeroizing<String>, PathError<FileError>> {
    let read = || {
        let mut bytes = OpenedFile::secret(path, None)?.bytes(MAX_FILE_SIZE)?;
        match bytes.as_slice() {
            [0xFF, 0xFE, units @ ..] => return from_utf16(units, u16::from_le_bytes),
            [0xFE, 0xFF, units @ ..] => return from_utf16(units, u16::from_be_bytes),
            [0xEF, 0xBB, 0xBF, ..] => drop(bytes.drain(..3)),
            text if text.contains(&0) => return Err(FileError::Utf16),
            _ => {}
        }
        match String::from_utf8(mem::take(&mut *bytes)) {
            Ok(text) => Ok(Zeroizing::new(text)),
            Err(error) => Err(why_no_text(&Zeroizing::new(error.into_bytes()))),
        }
    };
    read().map_err(|error| PathError::new(path, error))
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Zeroizing<String>, FileError> {
    let (units, []) = bytes.as_chunks() else { return Err(FileError::Utf16) };
    // Large enough never to be reallocated, which would leave a copy.
    let mut text = Zeroizing::new(String::with_capacity(units.len() * 3));
    for letter in char::decode_utf16(units.iter().copied().map(unit)) {
        text.push(letter.map_err(|_| FileError::Utf16)?);
    }
    Ok(text)
}

/// Describes the encoding of a file that is not UTF-8.
fn why_no_text(bytes: &[u8]) -> FileError {
    if bytes.starts_with(&[0xFF, 0xFE]) || bytes.starts_with(&[0xFE, 0xFF]) || bytes.contains(&0) {
        return FileError::Utf16;
    }
    let valid = str::from_utf8(bytes).err().map_or(0, |error| error.valid_up_to());
    let line = 1 + bytes.iter().take(valid).filter(|byte| **byte == b'\n').count();
    FileError::NotUtf8 { line }
}

/// An open file with its metadata, so that replacing the path after the checks has no effect. All referenced files are
/// read through it.
struct OpenedFile {
    file: File,
    metadata: Metadata,
}

impl OpenedFile {
    /// Opens a regular file.
    fn file(path: &Path) -> Result<Self, FileError> {
        Self::regular(open(path)?)
    }

    fn regular(file: File) -> Result<Self, FileError> {
        let metadata = file.metadata()?;
        match metadata.file_type() {
            kind if kind.is_file() => Ok(Self { file, metadata }),
            kind if kind.is_dir() => Err(FileError::Directory),
            _ => Err(FileError::NotRegular),
        }
    }

    /// Opens a secret, if its owner and mode are safe. `state_dir` is given for private keys, which may be the bridge's own.
    fn secret(path: &Path, state_dir: Option<&Path>) -> Result<Self, FileError> {
        let user = rustix::process::geteuid().as_raw();
        let file = open(path).map_err(|error| match fs::metadata(path) {
            Ok(metadata) if error.kind() == io::ErrorKind::PermissionDenied => {
                FileError::SecretDenied { source: error, remedy: FileAccess::of(&metadata).explain_denial(user, path) }
            }
            _ => error.into(),
        })?;
        let opened = Self::regular(file)?;
        let in_state_dir = state_dir.is_some_and(|state_dir| resolve_within(state_dir, path).is_some());
        FileAccess::of(&opened.metadata).check(user, in_state_dir, path)?;
        Ok(opened)
    }

    /// Reads the whole file if it has at most `most` bytes. Uses a single buffer, so that wiping it leaves no copy.
    fn bytes(mut self, most: u64) -> Result<Zeroizing<Vec<u8>>, FileError> {
        if self.metadata.len() > most {
            return Err(FileError::TooLarge { limit: most });
        }
        // The extra byte detects a file that has grown.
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
                Err(error) => return Err(error.into()),
            }
        }
        Err(FileError::Grew)
    }
}

/// Opens a file without blocking; opening a pipe would otherwise wait for a writer.
fn open(path: &Path) -> io::Result<File> {
    let flags = OFlags::NONBLOCK.union(OFlags::NOCTTY).bits();
    OpenOptions::new().read(true).custom_flags(flags.cast_signed()).open(path)
}

/// Returns the canonical path if it exists and is `directory` or lies below it.
pub(crate) fn resolve_within(directory: &Path, path: &Path) -> Option<PathBuf> {
    let directory = fs::canonicalize(directory).ok()?;
    fs::canonicalize(path).ok().filter(|path| path.starts_with(directory))
}

/// Returns a file's permission bits.
pub(crate) fn mode(path: &Path) -> Option<u32> {
    fs::metadata(path).ok().map(|metadata| metadata.permissions().mode())
}

/// The contents of the routes directory.
#[derive(Debug, Default)]
pub(crate) struct RouteFiles {
    /// The route files, by name.
    pub(crate) routes: Vec<PathBuf>,
    /// Route files with a wrong extension; see [`meant_as`].
    pub(crate) misnamed: Vec<PathBuf>,
    /// Names of the other entries, which are not read. Hidden files are omitted.
    pub(crate) strays: Vec<String>,
}

/// Returns the intended name of a file that a Windows editor saved as `Orders.TOML` or `orders.toml.txt`.
pub(super) fn meant_as(path: &Path) -> Option<PathBuf> {
    let name = path.file_name()?.to_str()?;
    let lower = name.to_ascii_lowercase();
    let stem = lower.strip_suffix(".txt").unwrap_or(&lower).strip_suffix(".toml")?;
    let meant = format!("{}.toml", name.get(..stem.len())?);
    (meant != name).then(|| path.with_file_name(meant))
}

/// Finds a misnamed file that was probably meant to be the missing `path`.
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

/// Lists and classifies the entries of a routes directory.
pub(crate) fn route_files(directory: &Path) -> io::Result<RouteFiles> {
    let mut files = RouteFiles::default();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default();
        if name.as_encoded_bytes().starts_with(b".") {
            continue;
        }
        // Keep a dangling link: reading it reports an error, while skipping it would silently lose a route.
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
