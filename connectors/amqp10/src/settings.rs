use std::net::SocketAddr;
use std::sync::Arc;

use connector_api::{BrokerConfig, BrokerUri, Credentials, Mechanism, Secret};

use crate::{BrokerKind, TokenSource};

/// The settings of an AMQP 1.0 connector.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The connector's name in the configuration.
    pub name: String,
    /// The broker's connection settings.
    pub broker: BrokerConfig,
    /// The login, unless the URIs contain one.
    pub login: Option<Login>,
    /// Returns the milliseconds since 1970, for `absolute-expiry-time`.
    pub clock: fn() -> i64,
    /// Overrides the kind of broker, which is otherwise detected when a connection opens.
    pub dialect: Option<BrokerKind>,
    /// Whether application properties get names and types that JMS allows.
    pub jms_property_names: bool,
    /// Whether text bodies are sent as strings, which JMS presents as `TextMessage`.
    pub jms_text_messages: bool,
    /// The queue that refused messages are moved to on IBM MQ. The default is the name of their queue with `.BACKOUT`.
    pub backout_queue: Option<String>,
    /// Logs in with these tokens, by claims-based security, instead of a user and password.
    pub tokens: Option<Arc<dyn TokenSource>>,
    /// Connects to this address, such as a local proxy. TLS and the handshake still name the URI's host.
    pub connect_to: Option<SocketAddr>,
}

/// The credentials for a SASL PLAIN login.
#[derive(Clone, Debug)]
pub struct Login {
    /// The user's name.
    pub user: String,
    /// The user's password.
    pub password: Secret,
}

/// An error in a connector's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// No address to connect to.
    #[error("uris is empty; set at least one broker URI")]
    NoUri,
    /// TLS files are set, but a URI does not use TLS.
    #[error("tls files are set, but a URI does not begin with amqps://")]
    UnusedTls,
    /// Certificate login is requested without a client certificate.
    #[error("auth_mechanism=external logs in by certificate: it needs an amqps:// URI, tls.cert_file and tls.key_file")]
    NoCertificateForLogin,
    /// The mechanism AMQPLAIN exists only in AMQP 0-9-1.
    #[error("auth_mechanism=amqplain belongs to AMQP 0-9-1; remove it")]
    AmqPlain,
}

impl Settings {
    /// Creates settings without a separate login, for a broker whose kind is detected.
    pub fn new(name: impl Into<String>, broker: BrokerConfig, clock: fn() -> i64) -> Self {
        Self {
            name: name.into(),
            broker,
            login: None,
            clock,
            dialect: None,
            jms_property_names: false,
            jms_text_messages: false,
            backout_queue: None,
            tokens: None,
            connect_to: None,
        }
    }

    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        let BrokerConfig { uris, tls, .. } = &self.broker;
        if uris.is_empty() {
            return Err(ConfigError::NoUri);
        }
        uris.iter().try_for_each(|uri| match uri.mechanism() {
            Some(Mechanism::AmqPlain) => Err(ConfigError::AmqPlain),
            Some(Mechanism::External) if tls.client.is_none() => Err(ConfigError::NoCertificateForLogin),
            _ if !uri.is_tls() && (tls.ca_file.is_some() || tls.client.is_some()) => Err(ConfigError::UnusedTls),
            _ => Ok(()),
        })
    }

    /// Returns the part of the settings that can be rotated.
    pub(crate) fn to_credentials(&self) -> Credentials {
        Credentials::new(self.broker.uris.clone(), self.login.as_ref().map(|login| login.password.clone()))
    }

    pub(crate) fn with_credentials(&self, credentials: &Credentials) -> Self {
        let mut settings = self.clone();
        settings.broker.uris.clone_from(&credentials.uris);
        if let (Some(login), Some(password)) = (&mut settings.login, &credentials.password) {
            login.password = password.clone();
        }
        settings
    }

    /// Returns the user name and password for this URI.
    pub(crate) fn credentials<'a>(&'a self, uri: &'a BrokerUri) -> Option<(&'a str, &'a str)> {
        match &self.login {
            Some(login) => Some((&login.user, login.password.expose())),
            None => Some((uri.user()?, uri.password().map_or("", Secret::expose))),
        }
    }
}
