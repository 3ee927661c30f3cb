//! Reads the topology as the user `watcher`.

use std::time::Duration;

use connector_api::TlsFiles;
use connector_management::{Client, Login, ReadError, Topology};

pub(crate) async fn read_within(
    url: &str,
    password: &str,
    tls: &TlsFiles,
    timeout: Duration,
) -> Result<Topology, ReadError> {
    Client::new(url.parse().unwrap(), "/", Login::new("watcher", password), tls)?.read(timeout).await
}

pub(crate) async fn read(url: &str) -> Result<Topology, ReadError> {
    read_within(url, "watcher", &TlsFiles::default(), Duration::from_secs(120)).await
}
