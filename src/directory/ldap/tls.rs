//! TLS for LDAP. Trusts the certificate authorities of a file or of the system. Verification of the server's
//! certificate and name cannot be disabled.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::config::files;

/// Builds the TLS configuration. Reads the CA certificates on each call, so that they can be renewed at run time.
/// Blocks on file I/O.
///
/// # Errors
/// Fails if no usable CA certificate can be loaded.
pub(super) fn client(ca_file: Option<&Path>) -> Result<Arc<ClientConfig>, String> {
    let roots = match ca_file {
        Some(file) => of_file(file).map_err(|why| format!("{} {why}", file.display()))?,
        None => of_system()?,
    };
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| format!("TLS can't be set up: {error}"))?;
    Ok(Arc::new(builder.with_root_certificates(roots).with_no_client_auth()))
}

/// Performs the TLS handshake with `host`, a DNS name or IP address.
///
/// # Errors
/// Fails if the server's certificate is invalid or the connection breaks.
pub(super) async fn begin<S>(stream: S, host: &str, config: Arc<ClientConfig>) -> io::Result<TlsStream<S>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let name = ServerName::try_from(host.to_owned()).map_err(|error| io::Error::other(error.to_string()))?;
    TlsConnector::from(config).connect(name, stream).await
}

fn of_file(file: &Path) -> Result<RootCertStore, String> {
    const MAX_FILE_SIZE: u64 = 1 << 20;
    let pem = files::read_bytes(file, MAX_FILE_SIZE)?;
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(&pem) {
        let certificate = certificate.map_err(|error| format!("holds an invalid certificate: {error}"))?;
        roots.add(certificate).map_err(|error| format!("holds an unusable certificate: {error}"))?;
    }
    if roots.is_empty() {
        return Err("holds no certificate in PEM".to_owned());
    }
    Ok(roots)
}

fn of_system() -> Result<RootCertStore, String> {
    let found = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    let (added, _) = roots.add_parsable_certificates(found.certs);
    if added == 0 {
        return Err("the system has no CA certificates; set tls.ca_file".to_owned());
    }
    Ok(roots)
}
