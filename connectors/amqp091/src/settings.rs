use std::sync::Arc;
use std::time::Duration;

use connector_api::{BrokerConfig, Credentials, SharedCredentials};

pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// What the connections of a connector are made by.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// The connector's name in the configuration.
    pub(crate) name: String,
    /// The connections that consume, and short ones that only look, add their purpose to its connection name.
    pub(crate) broker: BrokerConfig<Arc<SharedCredentials>>,
    /// How long one attempt to connect and log in may take, unless the URI says so.
    pub(crate) connect_timeout: Duration,
}

impl Settings {
    pub(crate) fn new(name: String, broker: BrokerConfig, connect_timeout: Duration) -> Self {
        let BrokerConfig { uris, tls, heartbeat, confirm_timeout, connection_name } = broker;
        let uris = Arc::new(SharedCredentials::new(Credentials::new(uris, None)));
        Self { name, broker: BrokerConfig { uris, tls, heartbeat, confirm_timeout, connection_name }, connect_timeout }
    }
}
