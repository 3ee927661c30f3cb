//! Builds the token source of a connector that logs in with Microsoft Entra ID.

use std::sync::Arc;

use connector_api::Secret;
use connector_entra::{Application, EntraTokens, Method, Proxy, SecretSource, Settings, SettingsError};

use crate::config::Password;
use crate::config::connector::entra::{self, EntraConfig};

/// Opens no connection. Reads the secret once, so that an unusable file stops the start.
pub(super) fn tokens(name: &str, config: EntraConfig, clock: fn() -> i64) -> Result<EntraTokens, EntraError> {
    let method = match config {
        EntraConfig::ClientSecret { application: configured, secret } => {
            Method::ClientSecret(application(configured), source(move || entra::client_secret(&secret))?)
        }
        EntraConfig::WorkloadIdentity { application: configured, token_file } => {
            Method::WorkloadIdentity(application(configured), source(move || entra::federated_token(&token_file))?)
        }
        EntraConfig::ManagedIdentity { client_id, metadata_host } => {
            Method::ManagedIdentity { client_id, metadata_host }
        }
    };
    Ok(EntraTokens::new(Settings { connector: name.to_owned(), method, clock })?)
}

/// Why a token source could not be built.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EntraError {
    #[error("{0}")]
    Secret(String),
    #[error(transparent)]
    Settings(#[from] SettingsError),
}

fn application(configured: entra::Application) -> Application {
    let entra::Application { tenant_id, client_id, authority_host, ca_file, proxy, no_proxy } = configured;
    let proxy = proxy.map(|url| Proxy { url: Secret::new(url.expose()), exceptions: no_proxy });
    Application { tenant_id, client_id, authority_host, ca_file, proxy }
}

fn source(read: impl Fn() -> Result<Password, String> + Send + Sync + 'static) -> Result<SecretSource, EntraError> {
    read().map_err(EntraError::Secret)?;
    Ok(Arc::new(move || Ok(Secret::new(read()?.expose()))))
}
