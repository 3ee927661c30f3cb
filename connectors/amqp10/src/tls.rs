use connector_api::{Fault, FaultKind, TlsFiles};
use mqbridge_tls::{Advice, TlsStream};
use tokio::net::TcpStream;

use crate::error::BrokerError;

/// Reads the certificate files and performs the TLS handshake.
pub(crate) async fn secure(
    stream: TcpStream,
    host: &str,
    files: TlsFiles,
) -> Result<TlsStream<TcpStream>, BrokerError> {
    let load = move || mqbridge_tls::client_config(files.ca_file.as_deref(), files.identity());
    let config = tokio::task::spawn_blocking(load).await.map_err(|error| BrokerError::new(error.to_string()))?;
    let config = config.map_err(|error| {
        let Advice { cause, remedy, .. } = Advice::of_files(&error, "tls");
        Fault::new(FaultKind::Connection, cause, remedy).because(error)
    })?;
    mqbridge_tls::handshake(stream, host, config).await.map_err(|error| {
        let Advice { cause, remedy, .. } = Advice::of_handshake(&error, "the broker", "tls");
        let reason = format!("TLS failed: {cause}; {remedy} ({error})");
        Fault::new(FaultKind::Connection, cause, remedy).because(reason).into()
    })
}
