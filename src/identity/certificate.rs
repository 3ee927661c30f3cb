//! The queue manager's signing certificate, generated from its key.

use std::io;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use rand::CryptoRng;

use super::files::{create_once, replace};
use super::private_keys::PrivateKeys;
use super::{Identity, IdentityError, is_absent};
use crate::config::reading::files::{MAX_FILE_SIZE, read_any};
use crate::security::Certificate;

/// Name of the certificate file in the state directory.
pub(super) const CERTIFICATE_FILE: &str = "qm-cert.der";
/// Validity period in days (ten years). Queue managers do not check it.
const VALIDITY: u16 = 3653;

impl Identity {
    /// Returns the path of the certificate file.
    pub fn certificate_file(state_dir: &Path) -> PathBuf {
        state_dir.join(CERTIFICATE_FILE)
    }

    /// Loads the certificate from the state directory, or returns `None` if there is none.
    ///
    /// # Errors
    /// Fails if it cannot be read or belongs to another key.
    pub fn certificate(&self, state_dir: &Path) -> Result<Option<Certificate>, IdentityError> {
        let Some(certificate) = read(state_dir)? else { return Ok(None) };
        if certificate.key() != self.key.public() {
            let why = "it does not match this queue manager's key".to_owned();
            return Err(IdentityError::Certificate { path: Self::certificate_file(state_dir), why });
        }
        Ok(Some(certificate))
    }

    /// Returns the certificate for the current key, creating a new one if the stored one is absent or belongs to a
    /// former key. The flag is true if it was created.
    pub fn certificate_of_now<R: CryptoRng>(
        &self,
        keys: &PrivateKeys,
        state_dir: &Path,
        name: &str,
        random: &mut R,
        now: Timestamp,
    ) -> Result<(Certificate, bool), IdentityError> {
        if self.has_certificate_of_former(keys, state_dir)? {
            return Ok((self.renew_certificate(state_dir, name, random, now)?, true));
        }
        self.certificate_or_create(state_dir, name, random, now)
    }

    /// Checks, without writing anything, whether [`Identity::certificate_of_now`] is expected to succeed.
    pub(super) fn usable_certificate(&self, keys: &PrivateKeys, state_dir: &Path) -> Result<(), IdentityError> {
        if self.has_certificate_of_former(keys, state_dir)? { Ok(()) } else { self.certificate(state_dir).map(drop) }
    }

    fn has_certificate_of_former(&self, keys: &PrivateKeys, state_dir: &Path) -> Result<bool, IdentityError> {
        Ok(read(state_dir)?.is_some_and(|there| {
            there.key() != self.key.public() && keys.former.iter().any(|former| former.key.public() == there.key())
        }))
    }

    /// Loads the certificate, creating it if absent. The flag is true if it was created.
    pub fn certificate_or_create<R: CryptoRng>(
        &self,
        state_dir: &Path,
        name: &str,
        random: &mut R,
        now: Timestamp,
    ) -> Result<(Certificate, bool), IdentityError> {
        if let Some(certificate) = self.certificate(state_dir)? {
            return Ok((certificate, false));
        }
        let path = Self::certificate_file(state_dir);
        let made = self.make_certificate(&path, name, random, now)?;
        let made = create_once(state_dir, CERTIFICATE_FILE, made.der(), random)
            .map_err(|why| IdentityError::Write { path: path.clone(), why })?;
        // Read it back: another process may have created the file first.
        match self.certificate(state_dir)? {
            Some(certificate) => Ok((certificate, made)),
            None => Err(IdentityError::Read { path, why: io::Error::from(io::ErrorKind::NotFound) }),
        }
    }

    /// Creates a new certificate and replaces the existing one.
    pub fn renew_certificate<R: CryptoRng>(
        &self,
        state_dir: &Path,
        name: &str,
        random: &mut R,
        now: Timestamp,
    ) -> Result<Certificate, IdentityError> {
        let path = Self::certificate_file(state_dir);
        let made = self.make_certificate(&path, name, random, now)?;
        replace(state_dir, CERTIFICATE_FILE, made.der(), random).map_err(|why| IdentityError::Write { path, why })?;
        Ok(made)
    }

    fn make_certificate<R: CryptoRng>(
        &self,
        path: &Path,
        name: &str,
        random: &mut R,
        now: Timestamp,
    ) -> Result<Certificate, IdentityError> {
        let not_before = u64::try_from(now.as_second()).unwrap_or_default();
        Certificate::internal(&self.key, name, name, not_before, VALIDITY, random)
            .map_err(|why| IdentityError::Certificate { path: path.to_owned(), why: why.to_string() })
    }
}

fn read(state_dir: &Path) -> Result<Option<Certificate>, IdentityError> {
    let path = Identity::certificate_file(state_dir);
    if is_absent(&path)? {
        return Ok(None);
    }
    let der = read_any(&path, MAX_FILE_SIZE).map_err(|why| IdentityError::Read { path: path.clone(), why })?;
    let certificate = Certificate::from_der(der.into());
    certificate.map(Some).map_err(|why| IdentityError::Certificate { path, why: why.to_string() })
}
