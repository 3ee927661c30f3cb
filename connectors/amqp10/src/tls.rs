use std::path::Path;
use std::sync::Arc;

use connector_api::{ClientCertificate, TlsFiles};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::error::BrokerError;

/// Performs the TLS handshake. The files are read each time, so that renewed certificates need no restart.
pub(crate) async fn secure(
    stream: TcpStream,
    host: &str,
    files: TlsFiles,
) -> Result<TlsStream<TcpStream>, BrokerError> {
    let config = tokio::task::spawn_blocking(move || config(&files)).await.map_err(failed)??;
    let name = ServerName::try_from(host.to_owned()).map_err(failed)?;
    TlsConnector::from(Arc::new(config)).connect(name, stream).await.map_err(failed)
}

fn failed(error: impl std::error::Error) -> BrokerError {
    BrokerError::new(format!("TLS failed: {error}; check tls.ca_file, the host name in the URI, and the port"))
}

fn config(files: &TlsFiles) -> Result<ClientConfig, BrokerError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match &files.ca_file {
        Some(path) => certificates(path)?,
        None => rustls_native_certs::load_native_certs().certs,
    });
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let builder = builder.with_safe_default_protocol_versions().map_err(failed)?.with_root_certificates(roots);
    let Some(ClientCertificate { cert_file, key_file }) = &files.client else {
        return Ok(builder.with_no_client_auth());
    };
    let key = PrivateKeyDer::from_pem_file(key_file).map_err(|why| unusable(key_file, "private key", why))?;
    builder.with_client_auth_cert(certificates(cert_file)?, key).map_err(|why| unusable(key_file, "private key", why))
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, BrokerError> {
    match CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
        Ok(found) if found.is_empty() => Err(unusable(path, "certificate", "it has no BEGIN CERTIFICATE line")),
        found => found.map_err(|why| unusable(path, "certificate", why)),
    }
}

fn unusable(path: &Path, what: &str, why: impl std::fmt::Display) -> BrokerError {
    BrokerError::new(format!("{} contains no usable {what}: {why}", path.display()))
}
