//! Reads private keys and the certificates of authorities.

use std::path::{Path, PathBuf};

use mqbridge_tls::{TlsError, key_file};

use super::file_error::{PathError, PrivateKeyError};
use super::files::{MAX_FILE_SIZE, OpenedFile, read_bytes};
use crate::security::{BadAuthority, Keyring, PrivateKey, Trust};

/// Reads the CA certificates of one `from.trust` list.
///
/// # Errors
/// A file is unusable, or none of them holds a root certificate.
pub(crate) fn read_trust(files: &[PathBuf]) -> Result<Trust, String> {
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

pub(in crate::config) fn add_authorities(trust: &mut Trust, path: &Path) -> Result<(), String> {
    let pem = read_bytes(path, MAX_FILE_SIZE).map_err(|why| format!("{} {why}", path.display()))?;
    trust.add_pem(&pem).map_err(|why| match key_file::certificates(path, &pem) {
        // This error can name the format, and the command for this file.
        Err(error @ TlsError::Format { .. }) if why == BadAuthority::NoCertificate => error.to_string(),
        _ => format!("{} {why}", path.display()),
    })
}

/// Reads a private key for decrypting bodies. A key in `state_dir` counts as the bridge's own.
pub(crate) fn private_key(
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
