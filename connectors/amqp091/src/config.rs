//! The connector's settings as one struct, kept for compatibility with version 0.1.0. See [`BrokerConfig`] for details.

use std::path::PathBuf;
use std::time::Duration;

use connector_api::{BrokerConfig, BrokerUri, ClientCertificate};

use crate::error::ConfigError;
use crate::settings::{CONNECT_TIMEOUT, Settings};

/// The settings for one RabbitMQ broker, or for several nodes of one cluster.
#[derive(Clone, Debug)]
pub struct Amqp091Config {
    /// The connector's name in the configuration.
    pub name: String,
    /// See [`BrokerConfig::uris`].
    pub uris: Vec<BrokerUri>,
    /// Certificates, for `amqps` URIs.
    pub tls: TlsFiles,
    /// See [`BrokerConfig::heartbeat`].
    pub heartbeat: Duration,
    /// See [`BrokerConfig::connection_name`].
    pub connection_name: String,
    /// Timeout for one attempt to connect and log in, unless the URI sets its own.
    pub connect_timeout: Duration,
    /// See [`BrokerConfig::confirm_timeout`].
    pub confirm_timeout: Duration,
}

/// Certificates of a TLS connection, in PEM files.
#[derive(Clone, Debug, Default)]
pub struct TlsFiles {
    /// The CA certificates that verify the broker's certificate. Defaults to the system's trust store.
    pub ca_file: Option<PathBuf>,
    /// The client certificate, with its chain.
    pub cert_file: Option<PathBuf>,
    /// The private key of `cert_file`.
    pub key_file: Option<PathBuf>,
}

impl Amqp091Config {
    /// Creates a configuration with defaults for everything except the name and the URIs.
    pub fn new(name: impl Into<String>, uris: Vec<BrokerUri>) -> Self {
        let name = name.into();
        Self {
            connection_name: format!("mqbridge {name}"),
            name,
            uris,
            tls: TlsFiles::default(),
            heartbeat: Duration::from_secs(10),
            connect_timeout: CONNECT_TIMEOUT,
            confirm_timeout: Duration::from_secs(30),
        }
    }

    pub(crate) fn into_settings(self) -> Result<Settings, ConfigError> {
        let Self { name, uris, tls, heartbeat, connection_name, connect_timeout, confirm_timeout } = self;
        let client = match (tls.cert_file, tls.key_file) {
            (Some(cert_file), Some(key_file)) => Some(ClientCertificate { cert_file, key_file }),
            (None, None) => None,
            _ => return Err(ConfigError::HalfIdentity),
        };
        let tls = connector_api::TlsFiles { ca_file: tls.ca_file, client };
        let broker = BrokerConfig { uris, tls, heartbeat, confirm_timeout, connection_name };
        Ok(Settings::new(name, broker, connect_timeout))
    }
}
