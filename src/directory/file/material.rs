//! Parses certificate and public key files.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use mqbridge_tls::{TlsError, key_file};

use crate::config::reading::file_error::{FileError, PathError};
use crate::security::{Certificate, CertificateError, KeyFileError, PublicKey};

/// Why a certificate or public key file is unusable.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MaterialError {
    #[error(transparent)]
    Read(#[from] PathError<FileError>),
    #[error(transparent)]
    File(TlsError),
    #[error("{} is not a certificate in DER or PEM (BEGIN CERTIFICATE) format", .0.display())]
    NotACertificate(PathBuf),
    #[error("{} holds more than one certificate; remove those of authorities, and write each other one into a file of its own", .0.display())]
    Several(PathBuf),
    #[error(transparent)]
    Key(#[from] KeyFileError),
}

/// Parses the one certificate of a file, and returns it as DER. Its contents are parsed when a signature is verified.
pub(crate) fn certificate(path: &Path, bytes: &[u8]) -> Result<Bytes, MaterialError> {
    match key_file::certificates(path, bytes) {
        Ok(found) => match found.as_slice() {
            [der] if key_file::is_certificate(der) => Ok(Bytes::copy_from_slice(der)),
            [_] => Err(MaterialError::NotACertificate(path.to_owned())),
            _ => Err(MaterialError::Several(path.to_owned())),
        },
        Err(TlsError::NoCertificate { .. }) => Err(MaterialError::NotACertificate(path.to_owned())),
        Err(error) => Err(MaterialError::File(error)),
    }
}

/// Returns the reason if the certificate definitely cannot verify signatures, otherwise `None`.
pub(crate) fn fault_of_certificate(der: &Bytes) -> Option<CertificateError> {
    match Certificate::from_der(der.clone()) {
        Err(error @ (CertificateError::NotRsa | CertificateError::Key(_))) => Some(error),
        Ok(_) | Err(CertificateError::NotX509 | CertificateError::NotMade(_)) => None,
    }
}

pub(crate) fn public_key(path: &Path, bytes: &[u8]) -> Result<PublicKey, MaterialError> {
    Ok(PublicKey::read(path, bytes)?)
}
