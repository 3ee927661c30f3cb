//! TLS for the connections to brokers and directory servers. The server's certificate and name are always verified.
//!
//! Callers build a configuration for each connection, so that renewed certificates need no restart.

mod advice;
pub mod key_file;
mod verifier;

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

pub use rustls::ClientConfig;
use rustls::RootCertStore;
use rustls::client::WebPkiServerVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls_pki_types::{CertificateDer, ServerName, pem};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
pub use tokio_rustls::client::TlsStream;
use zeroize::Zeroizing;

pub use crate::advice::Advice;
use crate::key_file::{Content, certificates, private_key};
use crate::verifier::Verifier;

/// Why a TLS configuration could not be built.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
#[non_exhaustive]
pub enum TlsError {
    #[error("{} can't be read: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("{} contains no usable {what}: {}", path.display(), pem_defect(source))]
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
    #[error("{} {}; {remedy}", path.display(), content.in_words())]
    Format { path: PathBuf, content: Content, remedy: String },
}

impl TlsError {
    /// Returns the file that the error is about.
    pub fn path(&self) -> Option<&Path> {
        match self {
            // The first has only the path of the key.
            Self::Identity { source: rustls::Error::InvalidCertificate(_), .. }
            | Self::NoSystemAuthorities
            | Self::Setup(_) => None,
            Self::Read { path, .. }
            | Self::Pem { path, .. }
            | Self::NoCertificate { path }
            | Self::InvalidAuthority { path, .. }
            | Self::Identity { key_file: path, .. }
            | Self::Format { path, .. } => Some(path),
        }
    }
}

fn pem_defect(error: &pem::Error) -> &'static str {
    match error {
        pem::Error::NoItemsFound => "it has no BEGIN line of one",
        pem::Error::MissingSectionEnd { .. } => "it is not valid PEM, because an END line is missing",
        _ => "it is not valid PEM, because a block is not Base64",
    }
}

/// Builds a configuration that trusts the CAs in `ca_file`, or else those of the system. Invalid CA certificates are
/// skipped if there is a valid one. `identity` has the files of a client certificate and its key. Blocks on file I/O.
pub fn client_config(ca_file: Option<&Path>, identity: Option<(&Path, &Path)>) -> Result<Arc<ClientConfig>, TlsError> {
    let Some(path) = ca_file else { return build(system_authorities()?, Vec::new(), identity) };
    let listed = certificates(path, &read(path)?)?;
    match authorities(path, &listed) {
        (roots, Some(invalid)) if roots.is_empty() => Err(invalid),
        (roots, _) => build(roots, listed, identity),
    }
}

/// Builds a configuration that trusts the CAs in `pem`, the contents of `path`. All of them must be valid.
pub fn client_config_from_pem(path: &Path, pem: &[u8]) -> Result<Arc<ClientConfig>, TlsError> {
    let listed = certificates(path, pem)?;
    let (roots, invalid) = authorities(path, &listed);
    invalid.map_or_else(|| build(roots, listed, None), Err)
}

/// Performs the TLS handshake with `host`, a DNS name or IP address.
pub async fn handshake<S>(stream: S, host: &str, config: Arc<ClientConfig>) -> io::Result<TlsStream<S>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    TlsConnector::from(config).connect(name, stream).await
}

fn build(
    roots: RootCertStore,
    listed: Vec<CertificateDer<'static>>,
    identity: Option<(&Path, &Path)>,
) -> Result<Arc<ClientConfig>, TlsError> {
    #[expect(deprecated, reason = "ring lacks post-quantum key exchange, but the program needs it for signatures too")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let chains = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider)).build();
    let chains = chains.map_err(|error| TlsError::Setup(rustls::Error::General(error.to_string())))?;
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider));
    let builder = builder.with_safe_default_protocol_versions().map_err(TlsError::Setup)?;
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(Verifier { chains, listed }));
    let Some((cert_file, key_file)) = identity else { return Ok(Arc::new(builder.with_no_client_auth())) };
    let mut chain = certificates(cert_file, &read(cert_file)?)?;
    let unusable = |source| TlsError::Identity { key_file: key_file.to_owned(), source };
    let key = provider.key_provider.load_private_key(private_key(key_file, &read(key_file)?)?).map_err(unusable)?;
    // A file that was converted from PFX may have its authorities first.
    let is_own =
        |it: &CertificateDer<'static>| CertifiedKey::new(vec![it.clone()], Arc::clone(&key)).keys_match().is_ok();
    if let Some(own) = chain.iter().position(is_own) {
        let own = chain.remove(own);
        chain.insert(0, own);
    }
    let identity = CertifiedKey::new(chain, key);
    identity.keys_match().map_err(unusable)?;
    Ok(Arc::new(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))))
}

/// Returns the valid CA certificates of a file, and the error of the first invalid one.
fn authorities(path: &Path, listed: &[CertificateDer<'static>]) -> (RootCertStore, Option<TlsError>) {
    let (mut roots, mut invalid) = (RootCertStore::empty(), None);
    for certificate in listed {
        if let Err(source) = roots.add(certificate.clone()) {
            invalid.get_or_insert(TlsError::InvalidAuthority { path: path.to_owned(), source });
        }
    }
    (roots, invalid)
}

fn system_authorities() -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() { Err(TlsError::NoSystemAuthorities) } else { Ok(roots) }
}

fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>, TlsError> {
    read_limited(path).map_err(|source| TlsError::Read { path: path.to_owned(), source })
}

fn read_limited(path: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    /// A bundle of all public authorities has a fiftieth of this.
    const LIMIT: u64 = 16 << 20;
    let file = fs::File::open(path)?;
    // A growing buffer would leave copies of a private key behind.
    let mut bytes = Zeroizing::new(Vec::with_capacity(file.metadata()?.len().min(LIMIT) as usize + 1));
    if file.take(LIMIT + 1).read_to_end(&mut bytes)? as u64 > LIMIT {
        return Err(io::Error::other(format!("it is larger than the limit of {} MiB", LIMIT >> 20)));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_file_is_refused_with_the_limit() {
        let error = read(Path::new("/dev/zero")).unwrap_err().to_string();
        assert!(error.contains("the limit of 16 MiB"), "{error}");
    }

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
