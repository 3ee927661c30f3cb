//! The connector's settings in one struct, as version 0.1.0 had them. [`BrokerConfig`] explains them.

use std::path::PathBuf;
use std::time::Duration;

use connector_api::{BrokerConfig, BrokerUri, ClientCertificate};

use crate::ConfigError;
use crate::settings::{CONNECT_TIMEOUT, Settings};

/// One configured RabbitMQ, or several nodes of one cluster.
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
    /// How long one attempt to connect and log in may take, unless the URI says so.
    pub connect_timeout: Duration,
    /// See [`BrokerConfig::confirm_timeout`].
    pub confirm_timeout: Duration,
}

/// Certificates of a TLS connection, in PEM files.
#[derive(Clone, Debug, Default)]
pub struct TlsFiles {
    /// The authorities that may have signed the broker's certificate; the system's own when absent.
    pub ca_file: Option<PathBuf>,
    /// The client certificate, with its chain.
    pub cert_file: Option<PathBuf>,
    /// The private key of `cert_file`.
    pub key_file: Option<PathBuf>,
}

impl Amqp091Config {
    /// With the usual values for all but name and addresses.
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
