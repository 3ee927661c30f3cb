use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::BrokerUri;

/// The connection settings for a broker or cluster, shared by all connectors.
///
/// `U` is the source of the URIs. A connector needs the URIs themselves, but the configuration may name a file instead,
/// which [`with_uris`](Self::with_uris) resolves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerConfig<U = Vec<BrokerUri>> {
    /// The broker's addresses, with credentials. The nodes of a cluster are tried in turn.
    pub uris: U,
    /// Certificates, for `amqps` URIs.
    pub tls: TlsFiles,
    /// The heartbeat interval, in whole seconds from 1 to 65535. A peer that is silent for two intervals counts as
    /// lost. A URI's own `heartbeat` takes precedence, and the broker may negotiate a shorter one.
    pub heartbeat: Duration,
    /// How long a route waits without any confirm before its channel is abandoned and the pending messages are
    /// published again. Suspended while the broker blocks publishing. Needed because a quorum queue without a leader,
    /// for example, never answers.
    pub confirm_timeout: Duration,
    /// The name shown in the broker's list of connections.
    pub connection_name: String,
}

/// The PEM files for a TLS connection. They are read on each connection attempt, so renewed certificates need no
/// restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    /// The CA certificates that verify the broker's certificate. Defaults to the system's trust store.
    pub ca_file: Option<PathBuf>,
    /// The client certificate and key, for brokers that require one.
    pub client: Option<ClientCertificate>,
}

impl TlsFiles {
    /// Returns the files of the client certificate and of its key.
    pub fn identity(&self) -> Option<(&Path, &Path)> {
        self.client.as_ref().map(|client| (client.cert_file.as_path(), client.key_file.as_path()))
    }
}

/// A client certificate and its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    /// The certificate, followed by any intermediate certificates.
    pub cert_file: PathBuf,
    /// The certificate's private key.
    pub key_file: PathBuf,
}

impl<U> BrokerConfig<U> {
    /// Creates a configuration with defaults for everything except the URIs.
    pub fn new(uris: U) -> Self {
        Self {
            uris,
            tls: TlsFiles::default(),
            heartbeat: Duration::from_secs(20),
            confirm_timeout: Duration::from_secs(30),
            connection_name: "mqbridge".to_owned(),
        }
    }

    /// Returns a copy whose URIs are produced by `read`.
    pub fn with_uris<V, E>(&self, read: impl FnOnce(&U) -> Result<V, E>) -> Result<BrokerConfig<V>, E> {
        let Self { uris, tls, heartbeat, confirm_timeout, connection_name } = self;
        Ok(BrokerConfig {
            uris: read(uris)?,
            tls: tls.clone(),
            heartbeat: *heartbeat,
            confirm_timeout: *confirm_timeout,
            connection_name: connection_name.clone(),
        })
    }
}
