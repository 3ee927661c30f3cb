use connector_api::{BrokerConfig, BrokerUri, Credentials, Mechanism, Secret};

/// What a connector is made of.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The connector's name in the configuration.
    pub name: String,
    /// How to reach the broker.
    pub broker: BrokerConfig,
    /// Who logs in, unless the URIs say it.
    pub login: Option<Login>,
    /// Milliseconds since 1970, for `absolute-expiry-time`.
    pub clock: fn() -> i64,
}

/// A login by SASL PLAIN.
#[derive(Clone, Debug)]
pub struct Login {
    /// The user's name.
    pub user: String,
    /// The user's password.
    pub password: Secret,
}

/// What is wrong with a connector's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// No address to connect to.
    #[error("uris is empty: name at least one broker")]
    NoUri,
    /// Certificates for a connection in clear.
    #[error("tls files are set, but a URI does not begin with amqps://")]
    UnusedTls,
    /// A login in a URI, and another beside it.
    #[error("a URI has a login, and there is user as well; write only one of them")]
    TwoLogins,
    /// Login by certificate without one.
    #[error("auth_mechanism=external logs in by certificate: it needs an amqps:// URI, tls.cert_file and tls.key_file")]
    NoCertificateForLogin,
    /// A mechanism of the older protocol.
    #[error("auth_mechanism=amqplain belongs to AMQP 0-9-1; remove it")]
    AmqPlain,
}

impl Settings {
    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        let BrokerConfig { uris, tls, .. } = &self.broker;
        if uris.is_empty() {
            return Err(ConfigError::NoUri);
        }
        uris.iter().try_for_each(|uri| match uri.mechanism() {
            Some(Mechanism::AmqPlain) => Err(ConfigError::AmqPlain),
            Some(Mechanism::External) if tls.client.is_none() => Err(ConfigError::NoCertificateForLogin),
            _ if !uri.is_tls() && (tls.ca_file.is_some() || tls.client.is_some()) => Err(ConfigError::UnusedTls),
            _ if uri.user().is_some() && self.login.is_some() => Err(ConfigError::TwoLogins),
            _ => Ok(()),
        })
    }

    /// The part of the settings that can be rotated.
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

    /// User and password for this URI.
    pub(crate) fn credentials<'a>(&'a self, uri: &'a BrokerUri) -> Option<(&'a str, &'a str)> {
        match &self.login {
            Some(login) => Some((&login.user, login.password.expose())),
            None => Some((uri.user()?, uri.password().map_or("", Secret::expose))),
        }
    }
}
