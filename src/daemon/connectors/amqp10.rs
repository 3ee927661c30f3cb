//! Builds an AMQP 1.0 connector.

use std::sync::Arc;

use connector_amqp10::{Amqp10Connector, BrokerKind, Login, Settings, TokenSource};
use connector_api::Connector;

use super::{MakeConnectorError, brokers, read_password};
use crate::config::connector::Amqp10Config;
use crate::config::connector::entra::EntraConfig;
use crate::config::{AmqpUri, ConnectorConfig};

pub(super) fn make(
    name: &str,
    ConnectorConfig { broker, login, .. }: &ConnectorConfig,
    configured: &Amqp10Config,
    uris: &[AmqpUri],
) -> Result<Arc<dyn Connector>, MakeConnectorError> {
    let login = match login {
        Some((user, password)) => Some(Login { user: user.clone(), password: read_password(password)? }),
        None => None,
    };
    let broker = broker.with_uris(|_| Ok::<_, MakeConnectorError>(brokers(uris)))?;
    let clock = || jiff::Timestamp::now().as_millisecond();
    let named = BrokerKind::NAMES.iter().find(|(name, _)| Some(*name) == configured.dialect).map(|(_, kind)| *kind);
    // Only Service Bus has these logins, and its `open` frame does not name it.
    let is_service_bus = configured.entra.is_some() || uris.iter().any(AmqpUri::is_connection_string);
    let settings = Settings {
        login,
        dialect: named.or(is_service_bus.then_some(BrokerKind::ServiceBus)),
        jms_property_names: configured.jms_property_names,
        jms_text_messages: configured.jms_text_messages,
        backout_queue: configured.backout_queue.clone(),
        tokens: configured.entra.clone().map(|config| tokens(name, config, clock)).transpose()?,
        ..Settings::new(name, broker, clock)
    };
    Ok(Arc::new(Amqp10Connector::new(settings)?))
}

#[cfg(feature = "entra")]
fn tokens(name: &str, config: EntraConfig, clock: fn() -> i64) -> Result<Arc<dyn TokenSource>, MakeConnectorError> {
    Ok(Arc::new(super::entra::tokens(name, config, clock)?))
}

#[cfg(not(feature = "entra"))]
fn tokens(_: &str, _: EntraConfig, _: fn() -> i64) -> Result<Arc<dyn TokenSource>, MakeConnectorError> {
    Err(crate::features::MissingFeature("entra").into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::connector::amqp10::DIALECTS;

    #[test]
    fn the_configuration_offers_the_dialects_of_the_connector() {
        assert_eq!(BrokerKind::NAMES.iter().map(|(name, _)| *name).collect::<Vec<_>>(), DIALECTS);
    }
}
