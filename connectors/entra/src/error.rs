//! The errors of this crate. None contains a secret or a token.

use std::error::Error;
use std::iter::successors;
use std::time::Duration;

/// An error in the settings.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SettingsError {
    /// The login host is invalid, or would receive the secret unencrypted.
    #[error("entra.authority_host is not an https:// URL")]
    AuthorityHost,
    /// The address of the metadata service is invalid.
    #[error("entra.metadata_host is not an http:// URL")]
    MetadataHost,
    /// The proxy's URL is invalid, or has an unsupported scheme.
    #[error("HTTPS_PROXY is not of the form http://[user:password@]host:port; SOCKS and TLS proxies are not supported")]
    Proxy,
    /// The environment selects a source of managed identities that the library lacks.
    #[error("{0}; use another entra.method")]
    ManagedIdentity(String),
}

/// Why a request gave no token.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{cause}; {remedy}")]
pub(crate) struct TokenError {
    /// Worded to follow the name of the issuer.
    pub(crate) cause: String,
    pub(crate) remedy: String,
    pub(crate) retry_after: Option<Duration>,
}

impl TokenError {
    pub(crate) fn new(cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { cause: cause.into(), remedy: remedy.into(), retry_after: None }
    }

    pub(crate) fn malformed() -> Self {
        Self::new("the answer is not a token", "check the host's name, and whether a proxy answers in its place")
    }
}

impl From<azure_core::Error> for TokenError {
    fn from(error: azure_core::Error) -> Self {
        if let Some(own) = causes(&error).find_map(|cause| cause.downcast_ref::<Self>()) {
            return own.clone();
        }
        // A parser's message may quote the answer.
        if causes(&error).any(<dyn Error>::is::<serde_json::Error>) {
            return Self::malformed();
        }
        Self::new(error.to_string().lines().next().unwrap_or_default(), "check the keys in entra")
    }
}

/// Returns the error, followed by its sources.
pub(crate) fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    successors(Some(error), |&error| error.source())
}
