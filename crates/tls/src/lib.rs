//! TLS for the connections to brokers and directory servers. The server's certificate and name are always verified.
//!
//! Callers build a configuration for each connection, so that renewed certificates need no restart.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

pub use rustls::ClientConfig;
use rustls::RootCertStore;
use rustls_pki_types::pem::{self, PemObject};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
pub use tokio_rustls::client::TlsStream;

/// Why a TLS configuration could not be built.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
#[non_exhaustive]
pub enum TlsError {
    #[error("{} can't be read: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("{} contains no usable {what}: {source}", path.display())]
    Pem { path: PathBuf, what: &'static str, source: pem::Error },
    #[error("{} contains no usable certificate: it has no BEGIN CERTIFICATE line", path.display())]
    NoCertificate { path: PathBuf },
    #[error("{} holds an unusable certificate: {source}", path.display())]
    InvalidAuthority { path: PathBuf, source: rustls::Error },
    #[error("the system has no CA certificates; set tls.ca_file")]
    NoSystemAuthorities,
    #[error("the certificates can't be used: {source}; check the key in {}", key_file.display())]
    Identity { key_file: PathBuf, source: rustls::Error },
    #[error("TLS can't be set up: {0}")]
    Setup(#[source] rustls::Error),
}

/// Builds a configuration that trusts the CAs in `ca_file`, or else those of the system. Invalid CA certificates are
/// skipped if there is a valid one. `identity` has the files of a client certificate and its key. Blocks on file I/O.
pub fn client_config(ca_file: Option<&Path>, identity: Option<(&Path, &Path)>) -> Result<Arc<ClientConfig>, TlsError> {
    let roots = match ca_file {
        Some(path) => match authorities(path, &read(path)?)? {
            (roots, Some(invalid)) if roots.is_empty() => return Err(invalid),
            (roots, _) => roots,
        },
        None => system_authorities()?,
    };
    build(roots, identity)
}

/// Builds a configuration that trusts the CAs in `pem`, the contents of `path`. All of them must be valid.
pub fn client_config_from_pem(path: &Path, pem: &[u8]) -> Result<Arc<ClientConfig>, TlsError> {
    let (roots, invalid) = authorities(path, pem)?;
    invalid.map_or_else(|| build(roots, None), Err)
}

/// Performs the TLS handshake with `host`, a DNS name or IP address.
pub async fn handshake<S>(stream: S, host: &str, config: Arc<ClientConfig>) -> io::Result<TlsStream<S>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    TlsConnector::from(config).connect(name, stream).await
}

fn build(roots: RootCertStore, identity: Option<(&Path, &Path)>) -> Result<Arc<ClientConfig>, TlsError> {
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let builder = builder.with_safe_default_protocol_versions().map_err(TlsError::Setup)?.with_root_certificates(roots);
    let Some((cert_file, key_file)) = identity else { return Ok(Arc::new(builder.with_no_client_auth())) };
    let chain = certificates(cert_file, &read(cert_file)?)?;
    let key = PrivateKeyDer::from_pem_slice(&read(key_file)?).map_err(|source| TlsError::Pem {
        path: key_file.to_owned(),
        what: "private key",
        source,
    })?;
    let config = builder.with_client_auth_cert(chain, key);
    config.map(Arc::new).map_err(|source| TlsError::Identity { key_file: key_file.to_owned(), source })
}

/// Returns the valid CA certificates of a file, and the error of the first invalid one.
fn authorities(path: &Path, pem: &[u8]) -> Result<(RootCertStore, Option<TlsError>), TlsError> {
    let (mut roots, mut invalid) = (RootCertStore::empty(), None);
    for certificate in certificates(path, pem)? {
        if let Err(source) = roots.add(certificate) {
            invalid.get_or_insert(TlsError::InvalidAuthority { path: path.to_owned(), source });
        }
    }
    Ok((roots, invalid))
}

fn system_authorities() -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() { Err(TlsError::NoSystemAuthorities) } else { Ok(roots) }
}

fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    match CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>() {
        Ok(found) if found.is_empty() => Err(TlsError::NoCertificate { path: path.to_owned() }),
        found => found.map_err(|source| TlsError::Pem { path: path.to_owned(), what: "certificate", source }),
    }
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    fs::read(path).map_err(|source| TlsError::Read { path: path.to_owned(), source })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unusable_ca_files_are_refused() {
        let load = |pem: &str| client_config_from_pem(Path::new("ca.pem"), pem.as_bytes());
        assert!(matches!(load("no PEM"), Err(TlsError::NoCertificate { .. })));
        assert!(matches!(load("-----BEGIN CERTIFICATE-----\nAAAA\n"), Err(TlsError::Pem { .. })));
        let not_x509 = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        assert!(matches!(load(not_x509), Err(TlsError::InvalidAuthority { .. })));
        assert!(matches!(client_config(Some(Path::new("no-such-ca.pem")), None), Err(TlsError::Read { .. })));
    }
}
