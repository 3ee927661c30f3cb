//! Builds connectors from their configuration.

use std::sync::Arc;

use connector_amqp10::{Amqp10Connector, BrokerKind, ConfigError, Login, Settings};
use connector_api::{BrokerUri, Connector, CredentialSource, Credentials, Secret};

use super::MakeConnector;
use super::entra::{self, EntraError};
use crate::config::connection_string::is_connection_string;
use crate::config::connector::amqp10::options::ConnectorOptions;
use crate::config::login::{LoginError, MISPLACED_CONNECTION_STRING};
use crate::config::{Amqp10Config, AmqpUri, AnyConnector, ConnectorConfig, Options, PasswordSource, UriSource};

/// Why a connector could not be built. The texts come from public functions that report their errors as text.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MakeConnectorError {
    #[error("{0}")]
    Uris(String),
    #[error("{0}")]
    Password(String),
    #[error("the password {MISPLACED_CONNECTION_STRING}")]
    ConnectionStringAsPassword,
    #[error(transparent)]
    Login(#[from] LoginError),
    #[error(transparent)]
    Entra(#[from] EntraError),
    #[error("{0}")]
    Amqp091(String),
    #[error(transparent)]
    Amqp10(#[from] ConfigError),
}

/// Builds a connector. AMQP 0-9-1 connectors come from the factory that the binary supplies.
pub(crate) fn make(
    name: &str,
    config: AnyConnector,
    options: &Options,
    amqp091: MakeConnector,
) -> Result<Arc<dyn Connector>, MakeConnectorError> {
    let options = options.connector(name);
    let uris = read_uris(&config, &options)?;
    let source = credential_source(config.clone(), options.clone());
    let connector = match config {
        AnyConnector::Amqp091(config) => {
            amqp091(name, &ConnectorConfig::Amqp091(config)).map_err(MakeConnectorError::Amqp091)?
        }
        AnyConnector::Amqp10(config) => amqp10(name, config, &uris, options)?,
    };
    if let Some(source) = source {
        connector.set_credential_source(source);
    }
    Ok(connector)
}

fn amqp10(
    name: &str,
    Amqp10Config { broker, login }: Amqp10Config,
    uris: &[AmqpUri],
    configured: ConnectorOptions,
) -> Result<Arc<dyn Connector>, MakeConnectorError> {
    let login = match login {
        Some((user, password)) => Some(Login { user, password: read_password(&password)? }),
        None => None,
    };
    let broker = broker.with_uris(|_| Ok::<_, MakeConnectorError>(brokers(uris)))?;
    let clock = || jiff::Timestamp::now().as_millisecond();
    let mut options = connector_amqp10::Options::default();
    let named = BrokerKind::NAMES.iter().find(|(name, _)| Some(*name) == configured.dialect).map(|(_, kind)| *kind);
    // Only Service Bus has these logins, and its `open` frame does not name it.
    let is_service_bus = configured.entra.is_some() || uris.iter().any(AmqpUri::is_connection_string);
    options.dialect = named.or(is_service_bus.then_some(BrokerKind::ServiceBus));
    options.jms_property_names = configured.jms_property_names;
    options.jms_text_messages = configured.jms_text_messages;
    options.backout_queue = configured.backout_queue;
    if let Some(config) = configured.entra {
        options.tokens = Some(Arc::new(entra::tokens(name, config, clock)?));
    }
    Ok(Arc::new(Amqp10Connector::with_options(Settings { name: name.to_owned(), broker, login, clock }, options)?))
}

/// Returns a callback that rereads the files of URIs and password; `None` if the connector has neither.
fn credential_source(config: AnyConnector, options: ConnectorOptions) -> Option<CredentialSource> {
    let password = config.password().cloned();
    if !matches!(config.broker().uris, UriSource::File(_)) && !matches!(password, Some(PasswordSource::File(_))) {
        return None;
    }
    let read = move || {
        let uris = brokers(&read_uris(&config, &options)?);
        Ok(Credentials::new(uris, password.as_ref().map(read_password).transpose()?))
    };
    Some(Box::new(move || read().map_err(|error: MakeConnectorError| error.to_string())))
}

fn read_uris(config: &AnyConnector, options: &ConnectorOptions) -> Result<Vec<AmqpUri>, MakeConnectorError> {
    let uris = match &config.broker().uris {
        UriSource::File(path) if options.has_connection_string_file => {
            AmqpUri::read_connection_string(path).map(|uri| vec![uri])
        }
        source => source.read(),
    };
    let uris = uris.map_err(MakeConnectorError::Uris)?;
    uris.iter().try_for_each(|uri| config.check_login(uri, options.entra.is_some()))?;
    Ok(uris)
}

fn brokers(uris: &[AmqpUri]) -> Vec<BrokerUri> {
    uris.iter().map(AmqpUri::broker).cloned().collect()
}

fn read_password(source: &PasswordSource) -> Result<Secret, MakeConnectorError> {
    let password = source.read().map_err(MakeConnectorError::Password)?;
    if is_connection_string(password.expose()) {
        return Err(MakeConnectorError::ConnectionStringAsPassword);
    }
    Ok(Secret::new(password.expose()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::connector::amqp10::options::DIALECTS;

    #[test]
    fn the_configuration_offers_the_dialects_of_the_connector() {
        assert_eq!(BrokerKind::NAMES.iter().map(|(name, _)| *name).collect::<Vec<_>>(), DIALECTS);
    }
}
