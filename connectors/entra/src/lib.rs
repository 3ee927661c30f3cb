//! Access tokens for Azure Service Bus from Microsoft Entra ID.
//!
//! `azure_identity` builds the requests and reads the tokens. The cache, the time limit and the transport are here,
//! because the library renews a token only in its last five minutes, retries for more than a minute, and keeps the
//! secret that it was created with.

mod cache;
mod credential;
mod error;
mod response;
mod settings;
mod transport;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use connector_amqp10::{AccessToken, TokenSource};
use connector_api::{Fault, FaultKind};
use futures_util::future::BoxFuture;
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::cache::TokenCache;
use crate::credential::Credential;
pub use crate::error::SettingsError;
use crate::error::TokenError;
pub use crate::settings::{Application, Method, Proxy, SecretSource, Settings};

/// Shorter than the timeouts of the connector and of `check --online`, so that they can report the cause.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

/// The tokens of one identity, shared by all connections of a connector.
pub struct EntraTokens(Arc<Shared>);

struct Shared {
    connector: String,
    clock: fn() -> i64,
    credential: Credential,
    cache: Mutex<TokenCache>,
}

impl EntraTokens {
    /// Validates the settings. Reads no file and does not connect.
    pub fn new(Settings { connector, method, clock }: Settings) -> Result<Self, SettingsError> {
        Ok(Self(Arc::new(Shared { connector, clock, credential: Credential::new(method)?, cache: Mutex::default() })))
    }
}

impl TokenSource for EntraTokens {
    fn token(&self) -> BoxFuture<'_, Result<AccessToken, Fault>> {
        // A task, so that the request survives its caller: other connections may be waiting for the result.
        let request = async { tokio::spawn(Arc::clone(&self.0).token()).await };
        Box::pin(async { request.await.map_err(|error| Fault::plain(FaultKind::Connection, error.to_string()))? })
    }
}

impl Shared {
    async fn token(self: Arc<Self>) -> Result<AccessToken, Fault> {
        let mut cache = self.cache.lock().await;
        if let Some(answer) = cache.answer((self.clock)()) {
            return answer;
        }
        let TokenError { cause, remedy, retry_after } = match self.request().await {
            Ok(token) => {
                cache.store(token.clone(), (self.clock)());
                return Ok(token);
            }
            Err(error) => error,
        };
        let fault =
            Fault::new(FaultKind::Connection, format!("no token from {}: {cause}", self.credential.issuer()), remedy);
        let now = (self.clock)();
        let Some(token) = cache.store_failure(fault.clone(), retry_after, now) else { return Err(fault) };
        // New connections can still use the previous token, so the connector does not learn of the failure.
        tracing::warn!(
            event = "token_renewal_failed",
            connector = self.connector,
            expires_in_s = (token.expires_at() - now) / 1000,
            reason = fault.reveal().reason,
            "cannot renew the access token: {}",
            fault.reveal()
        );
        Ok(token)
    }

    async fn request(&self) -> Result<AccessToken, TokenError> {
        let requested = timeout(REQUEST_TIMEOUT, self.credential.request()).await;
        let token = requested.map_err(|_| {
            TokenError::new(format!("no answer within {REQUEST_TIMEOUT:?}"), self.credential.network_remedy())
        })??;
        if token.expires_at() <= (self.clock)() {
            return Err(TokenError::new("the new token has already expired", "check this machine's clock"));
        }
        Ok(token)
    }
}

impl fmt::Debug for EntraTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EntraTokens").field("issuer", &self.0.credential.issuer()).finish_non_exhaustive()
    }
}
