use connector_api::TlsFiles;
use lapin::tcp::RustlsConnector;

use crate::error::ConnectError;

/// Reads the certificate files and builds the rustls connector.
pub(crate) async fn connector(files: TlsFiles) -> Result<RustlsConnector, ConnectError> {
    let load = move || mqbridge_tls::client_config(files.ca_file.as_deref(), files.identity());
    Ok(tokio::task::spawn_blocking(load).await??.into())
}
