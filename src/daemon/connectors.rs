//! Builds connectors from their configuration.

#[cfg(feature = "amqp10")]
mod amqp10;
#[cfg(feature = "entra")]
mod entra;

use std::sync::Arc;

use connector_amqp091::Amqp091Connector;
pub(crate) use connector_amqp091::CHATTY_LOG_TARGETS;
use connector_api::{BrokerUri, Connector, CredentialSource, Credentials, Secret};

use crate::config::connector::login::{LoginError, MISPLACED_CONNECTION_STRING};
use crate::config::connector::{Protocol, is_exposed};
use crate::config::reading::connection_string::is_connection_string;
use crate::config::{AmqpUri, ConnectorConfig, PasswordSource, UriSource};
use crate::features::MissingFeature;

/// Why a connector could not be built. The texts come from public functions that report their errors as text.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MakeConnectorError {
    #[error("{0}")]
    Uris(String),
    #[error("{0}")]
    Password(String),
    #[error("the password {MISPLACED_CONNECTION_STRING}")]
    ConnectionStringAsPassword,
    #[error("the file of URIs now leads to {0} without TLS, which takes effect only with mqbridge reload")]
    NewlyExposed(String),
    #[error(transparent)]
    Login(#[from] LoginError),
    #[cfg(feature = "entra")]
    #[error(transparent)]
    Entra(#[from] entra::EntraError),
    #[error(transparent)]
    Amqp091(#[from] connector_amqp091::ConfigError),
    #[cfg(feature = "amqp10")]
    #[error(transparent)]
    Amqp10(#[from] connector_amqp10::ConfigError),
    #[error(transparent)]
    Feature(#[from] MissingFeature),
}

/// Builds a connector.
pub(crate) fn make(name: &str, config: &ConnectorConfig) -> Result<Arc<dyn Connector>, MakeConnectorError> {
    let uris = read_uris(config)?;
    let source = credential_source(config.clone(), brokers(&uris).iter().any(is_exposed));
    let connector: Arc<dyn Connector> = match &config.protocol {
        Protocol::Amqp091 => {
            let broker = config.broker.with_uris(|_| Ok::<_, MakeConnectorError>(credentials(config, &uris)?.uris))?;
            Arc::new(Amqp091Connector::new(name, broker)?)
        }
        #[cfg(feature = "amqp10")]
        Protocol::Amqp10(own) => amqp10::make(name, config, own, &uris)?,
        #[cfg(not(feature = "amqp10"))]
        Protocol::Amqp10(own) => {
            return Err(MissingFeature(if own.entra.is_some() { "entra" } else { "amqp10" }).into());
        }
    };
    if let Some(source) = source {
        connector.set_credential_source(source);
    }
    Ok(connector)
}

/// Returns a callback that rereads the files of URIs and password; `None` if the connector has neither.
fn credential_source(config: ConnectorConfig, was_exposed: bool) -> Option<CredentialSource> {
    if !matches!(config.broker.uris, UriSource::File(_)) && !matches!(config.password(), Some(PasswordSource::File(_)))
    {
        return None;
    }
    let read = move || {
        let credentials = credentials(&config, &read_uris(&config)?)?;
        // The routes would go on publishing decrypted bodies.
        if let Some(uri) = credentials.uris.iter().find(|uri| !was_exposed && is_exposed(uri)) {
            return Err(MakeConnectorError::NewlyExposed(uri.endpoint()));
        }
        Ok(credentials)
    };
    Some(Box::new(move || read().map_err(|error: MakeConnectorError| error.to_string())))
}

/// Reads the connector's password. The connector for AMQP 0-9-1 takes its login from each URI.
fn credentials(config: &ConnectorConfig, uris: &[AmqpUri]) -> Result<Credentials, MakeConnectorError> {
    let Some((user, source)) = &config.login else { return Ok(Credentials::new(brokers(uris), None)) };
    let (uris, password) = (brokers(uris), read_password(source)?);
    Ok(match config.protocol {
        Protocol::Amqp091 => {
            Credentials::new(uris.into_iter().map(|uri| uri.with_login(user, password.clone())).collect(), None)
        }
        Protocol::Amqp10(_) => Credentials::new(uris, Some(password)),
    })
}

fn read_uris(config: &ConnectorConfig) -> Result<Vec<AmqpUri>, MakeConnectorError> {
    let uris = match &config.broker.uris {
        UriSource::File(path) if config.amqp10().is_some_and(|it| it.has_connection_string_file) => {
            AmqpUri::read_connection_string(path).map(|uri| vec![uri])
        }
        source => source.read(),
    };
    let uris = uris.map_err(MakeConnectorError::Uris)?;
    let has_entra = config.amqp10().is_some_and(|it| it.entra.is_some());
    uris.iter().try_for_each(|uri| config.check_login(uri, has_entra))?;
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
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    use connector_api::BrokerConfig;

    use super::*;

    #[test]
    fn a_file_of_uris_cannot_drop_tls_without_a_reload() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
        let broker = BrokerConfig::new(UriSource::File(file.path().to_owned()));
        let config = ConnectorConfig { broker, login: None, protocol: Protocol::Amqp091, management: None };
        for (uri, was_exposed, is_used) in
            [("amqps://rabbit2", false, true), ("amqp://rabbit2", false, false), ("amqp://rabbit2", true, true)]
        {
            fs::write(&file, uri).unwrap();
            let read = credential_source(config.clone(), was_exposed).unwrap();
            assert_eq!(read().is_ok(), is_used, "{uri} {was_exposed}");
        }
    }
}
