//! TLS for the connection to the broker.

use std::io;
use std::sync::Arc;

use connector_api::TlsFiles;
use mqbridge_tls::{ClientConfig, TlsStream};
use tokio::net::TcpStream;
use tokio_util::compat::{Compat, TokioAsyncReadCompatExt};

use crate::error::ConnectError;

/// A TLS stream with the I/O traits that lapin uses.
pub(crate) type EncryptedStream = Compat<Box<TlsStream<TcpStream>>>;

/// Reads the certificate files.
pub(crate) async fn config(files: TlsFiles) -> Result<Arc<ClientConfig>, ConnectError> {
    let load = move || mqbridge_tls::client_config(files.ca_file.as_deref(), files.identity());
    Ok(tokio::task::spawn_blocking(load).await??)
}

pub(crate) async fn handshake(stream: TcpStream, host: &str, config: Arc<ClientConfig>) -> io::Result<EncryptedStream> {
    Ok(Box::new(mqbridge_tls::handshake(stream, host, config).await?).compat())
}
