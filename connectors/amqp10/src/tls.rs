use connector_api::TlsFiles;
use mqbridge_tls::TlsStream;
use tokio::net::TcpStream;

use crate::error::BrokerError;

/// Reads the certificate files and performs the TLS handshake.
pub(crate) async fn secure(
    stream: TcpStream,
    host: &str,
    files: TlsFiles,
) -> Result<TlsStream<TcpStream>, BrokerError> {
    let load = move || mqbridge_tls::client_config(files.ca_file.as_deref(), files.identity());
    let config = tokio::task::spawn_blocking(load).await.map_err(failed)?;
    let config = config.map_err(|error| BrokerError::new(error.to_string()))?;
    mqbridge_tls::handshake(stream, host, config).await.map_err(failed)
}

fn failed(error: impl std::error::Error) -> BrokerError {
    BrokerError::new(format!("TLS failed: {error}; check tls.ca_file, the host name in the URI, and the port"))
}
