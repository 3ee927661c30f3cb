//! Checks that a connector's URIs suit its type and its way of logging in. They may come from a file that changes.

use super::ConnectorConfig;
use super::uri_source::AmqpUri;

pub(crate) const MISPLACED_CONNECTION_STRING: &str = "is a connection string of Azure Service Bus; write it as \
    connection_string or connection_string_file, without uris, user and password, in a connector of the type \"amqp10\"";

/// Why a connector can't log in at a URI.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LoginError {
    #[error("a connection string of Azure Service Bus needs type = \"amqp10\"")]
    WrongType,
    #[error("the connection string has no SharedAccessKey; copy all of it, or add the section entra")]
    NoKey,
    #[error("the URI or connection string has a user or key, and the section entra is set too; use only one of them")]
    TwoLogins,
    #[error("a URI contains a login and user is set as well; use only one of them")]
    UserAndUri,
    #[error("a token of Entra ID is sent only over TLS or to loopback; write amqps://")]
    Unencrypted,
}

impl ConnectorConfig {
    pub(crate) fn check_login(&self, uri: &AmqpUri, has_entra: bool) -> Result<(), LoginError> {
        let broker = uri.broker();
        let has_login = broker.user().is_some() || broker.password().is_some();
        if uri.is_connection_string() && !self.kind().has_key("connection_string") {
            Err(LoginError::WrongType)
        } else if has_entra && has_login {
            Err(LoginError::TwoLogins)
        } else if has_login && self.login.is_some() {
            Err(LoginError::UserAndUri)
        } else if has_entra && !uri.is_tls() && !broker.is_loopback() {
            Err(LoginError::Unencrypted)
        } else if uri.is_connection_string() && self.password().is_none() && !has_login && !has_entra {
            Err(LoginError::NoKey)
        } else {
            Ok(())
        }
    }
}
