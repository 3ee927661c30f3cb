//! The client against a real RabbitMQ, and against a server that answers wrongly.
#![cfg(test)]

mod faults;
mod rabbitmq;

use std::time::Duration;

use connector_api::TlsFiles;
use connector_management::{Client, Login, ReadError, Topology};

async fn read_within(url: &str, password: &str, tls: &TlsFiles, timeout: Duration) -> Result<Topology, ReadError> {
    Client::new(url.parse().unwrap(), "/", Login::new("watcher", password), tls)?.read(timeout).await
}

async fn read(url: &str) -> Result<Topology, ReadError> {
    read_within(url, "watcher", &TlsFiles::default(), Duration::from_secs(120)).await
}
