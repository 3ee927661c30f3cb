//! The errors of reading a file that the configuration refers to.

use std::io;
use std::path::{Path, PathBuf};

use super::access::InsecureFile;
use crate::security::{KeyFileError, Keyring};
use crate::text::NotText;

/// Why a file could not be read. The messages are worded to follow the file's name; see [`PathError`].
#[derive(Debug, thiserror::Error)]
pub(crate) enum FileError {
    #[error("{}", why(.0))]
    Io(#[from] io::Error),
    #[error("{}; {remedy}", why(.source))]
    SecretDenied { source: io::Error, remedy: String },
    #[error(transparent)]
    Insecure(#[from] InsecureFile),
    #[error("is a directory")]
    Directory,
    #[error("is a pipe or a device, not a regular file")]
    NotRegular,
    #[error("is larger than the limit of {}", size(*.limit))]
    TooLarge { limit: u64 },
    #[error("grew while it was read; try again")]
    Grew,
    #[error(transparent)]
    NotText(#[from] NotText),
}

/// A file's path with an error that is worded to follow it.
#[derive(Debug, thiserror::Error)]
#[error("{} {source}", path.display())]
pub(crate) struct PathError<E> {
    path: PathBuf,
    source: E,
}

impl<E> PathError<E> {
    pub(crate) fn new(path: &Path, source: E) -> Self {
        Self { path: path.to_owned(), source }
    }
}

/// Why a private key file is unusable.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PrivateKeyError {
    #[error(transparent)]
    Read(#[from] PathError<FileError>),
    #[error(transparent)]
    Invalid(#[from] KeyFileError),
    #[error("the key in {} has {bits} bits; at least {min_bits} are required", path.display())]
    TooShort { path: PathBuf, bits: usize, min_bits: usize },
    #[error("the key in {} has {bits} bits; at most {} are supported", path.display(), Keyring::MAX_BITS)]
    TooLong { path: PathBuf, bits: usize },
}

/// Describes an I/O error, worded to follow the file's name.
pub(crate) fn why(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::NotFound => "does not exist".to_owned(),
        io::ErrorKind::PermissionDenied => "can't be read: permission denied".to_owned(),
        io::ErrorKind::IsADirectory => "is a directory".to_owned(),
        io::ErrorKind::NotADirectory => "is not a directory".to_owned(),
        _ => format!("can't be read: {error}"),
    }
}

fn size(bytes: u64) -> String {
    if bytes < 1 << 20 { format!("{} KiB", bytes >> 10) } else { format!("{} MiB", bytes >> 20) }
}
