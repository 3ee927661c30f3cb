//! Reads the configuration files and the files that they refer to.

use std::fs::{File, Metadata, OpenOptions};
use std::io::Read;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::{fs, io, mem};

use rustix::fs::OFlags;
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use super::access::FileAccess;
use super::file_error::{FileError, PathError};
use crate::text;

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

/// SHA-256 of a file's content, used to detect changes.
pub(in crate::config) type Fingerprint = [u8; 32];

/// Returns a file's fingerprint, or `None` if it can't be read.
pub(in crate::config) fn fingerprint(path: &Path) -> Option<Fingerprint> {
    let bytes = OpenedFile::file(path).and_then(|opened| opened.bytes(MAX_FILE_SIZE)).ok()?;
    Some(Sha256::digest(&*bytes).into())
}

/// Reads a text file of limited size.
pub(crate) fn read(path: &Path) -> Result<String, FileError> {
    read_at_most(path, MAX_FILE_SIZE)
}

/// Like [`read`], for a file that may have `most` bytes.
pub(crate) fn read_at_most(path: &Path, most: u64) -> Result<String, FileError> {
    Ok(mem::take(&mut *text::decode(&OpenedFile::file(path)?.bytes(most)?)?))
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

/// Reads a secret text file, leaving no other copy in memory.
pub(crate) fn read_secret(path: &Path) -> Result<Zeroizing<String>, PathError<FileError>> {
    let read = || Ok(text::decode(&OpenedFile::secret(path, None)?.bytes(MAX_FILE_SIZE)?)?);
    read().map_err(|error| PathError::new(path, error))
}

/// An open file with its metadata, so that replacing the path after the checks has no effect. All referenced files are
/// read through it.
pub(in crate::config) struct OpenedFile {
    file: File,
    metadata: Metadata,
}

impl OpenedFile {
    /// Opens a regular file.
    pub(in crate::config) fn file(path: &Path) -> Result<Self, FileError> {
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
    pub(in crate::config) fn secret(path: &Path, state_dir: Option<&Path>) -> Result<Self, FileError> {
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
    pub(in crate::config) fn bytes(mut self, most: u64) -> Result<Zeroizing<Vec<u8>>, FileError> {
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
