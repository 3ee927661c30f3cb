use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use connector_api::{BrokerConfig, Credentials, Reporter, SharedCredentials};

/// Timeout for one attempt to connect and log in, unless the URI sets its own.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for closing a probe's connection.
pub(crate) const PROBE_CLOSE_LIMIT: Duration = Duration::from_millis(500);

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionPurpose {
    Publishing,
    Consuming,
    /// Reading streams.
    Reading,
    Probing,
}

impl ConnectionPurpose {
    /// Returns the name used in logs.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Publishing => "publishing",
            Self::Consuming => "consuming",
            Self::Reading => "reading",
            Self::Probing => "probing",
        }
    }
}

/// The connection settings of a connector.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// The connector's name in the configuration.
    pub(crate) name: String,
    /// The broker's settings. Consuming and probing connections append their purpose to the connection name.
    pub(crate) broker: BrokerConfig<Arc<SharedCredentials>>,
    /// The index of the URI that a supervised connection tries first.
    pub(crate) first_uri: usize,
    pub(crate) reporter: Arc<Reporter>,
}

impl Settings {
    pub(crate) fn new(name: String, broker: BrokerConfig) -> Self {
        let BrokerConfig { uris, tls, heartbeat, confirm_timeout, connection_name } = broker;
        let uris = Arc::new(SharedCredentials::new(Credentials::new(uris, None)));
        // The time only words a fault.
        let clock = || UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as i64);
        let reporter = Arc::new(Reporter::new(&name, Arc::clone(&uris), clock));
        let broker = BrokerConfig { uris, tls, heartbeat, confirm_timeout, connection_name };
        Self { name, broker, first_uri: 0, reporter }
    }
}
