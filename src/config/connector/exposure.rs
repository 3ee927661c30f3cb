//! `trusted_network`: whether a connector may carry bodies that were encrypted on their way to the bridge.

use std::fmt;

use connector_api::BrokerUri;

use super::uri_source::UriSource;
use crate::config::reading::raw::Section;

/// A broker that is reached over a network without encryption.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ExposedBroker {
    connector: String,
    endpoint: String,
}

impl ExposedBroker {
    /// Reads a file of URIs, too. If that fails, the connector does not start.
    pub(super) fn read(connector: &str, section: &Section<'_>, uris: &UriSource) -> Option<Self> {
        if section.flag("trusted_network").is_some_and(|flag| flag.value) {
            return None;
        }
        let endpoint = uris.brokers().ok()?.into_iter().find(is_exposed)?.endpoint();
        Some(Self { connector: connector.to_owned(), endpoint })
    }
}

/// Formats the cause and the remedy.
impl fmt::Display for ExposedBroker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { connector, endpoint } = self;
        write!(
            f,
            "the plaintext would cross the network to {endpoint} without TLS; use amqps://, or write trusted_network = \
             true in [connectors.{connector}]"
        )
    }
}

/// Returns whether others on the network could read what is sent to `uri`.
pub(crate) fn is_exposed(uri: &BrokerUri) -> bool {
    let is_own_name = || rustix::system::uname().nodename().to_bytes().eq_ignore_ascii_case(uri.host().as_bytes());
    !uri.is_tls() && !uri.is_loopback() && !is_own_name()
}
