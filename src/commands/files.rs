//! Reads and writes files that are named on the command line.

use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use zeroize::Zeroizing;

use crate::config::reading::files::{MAX_FILE_SIZE, read_any, read_stream};
use crate::directory::file::material::{self, MaterialError};
use crate::security::{Certificate, CertificateError, KeyFileError, PrivateKey, PublicKey};

/// Why a file that is named on the command line is unusable.
#[derive(Debug, thiserror::Error)]
pub(super) enum InputFileError {
    #[error("{} can't be read: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("standard input can't be read: {0}")]
    StandardInput(#[source] io::Error),
    #[error(transparent)]
    Format(#[from] MaterialError),
    #[error(transparent)]
    Key(#[from] KeyFileError),
    #[error("{} is not usable: {source}", path.display())]
    Certificate { path: PathBuf, source: CertificateError },
}

/// Reads a file of at most `most` bytes, or standard input for `-`.
pub(super) fn read(path: &Path, most: u64) -> Result<Bytes, InputFileError> {
    if path == Path::new("-") {
        return read_stream(io::stdin(), most).map(Bytes::from).map_err(InputFileError::StandardInput);
    }
    read_any(path, most).map(Bytes::from).map_err(|source| InputFileError::Read { path: path.to_owned(), source })
}

/// Reads a private key in PEM format.
pub(super) fn private_key(path: &Path) -> Result<PrivateKey, InputFileError> {
    let bytes = Zeroizing::new(read(path, MAX_FILE_SIZE)?.to_vec());
    Ok(PrivateKey::read(path, &bytes)?)
}

/// Reads a certificate in DER or PEM format.
pub(super) fn certificate(path: &Path) -> Result<Certificate, InputFileError> {
    let der = material::certificate(path, &read(path, MAX_FILE_SIZE)?)?;
    Certificate::from_der(der).map_err(|source| InputFileError::Certificate { path: path.to_owned(), source })
}

/// Reads a public key in PEM or PUBLICKEYBLOB format.
pub(super) fn public_key(path: &Path) -> Result<PublicKey, InputFileError> {
    Ok(PublicKey::read(path, &read(path, MAX_FILE_SIZE)?)?)
}

/// Writes a new file that only its owner can read, because it may hold the content of messages.
pub(super) fn write_new_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let mut file = file.map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => io::Error::new(error.kind(), "the file already exists and is not replaced"),
        _ => error,
    })?;
    // A partial file would block the next attempt.
    file.write_all(bytes).or_else(|error| fs::remove_file(path).and(Err(error)))
}
