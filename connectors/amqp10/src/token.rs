//! Access tokens, for brokers with claims-based security.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use connector_api::{Fault, FaultKind, Secret};
use futures_util::future::BoxFuture;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::Settings;
use crate::error::BrokerError;

const FETCH_TIMEOUT: Duration = Duration::from_secs(30);
/// The bounds of the time between two requests to the source.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_mins(5);
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(15);

/// Issues the tokens with which a connector logs in.
pub trait TokenSource: Send + Sync + fmt::Debug {
    /// Returns a valid token. Every connection calls this when it opens, and again when half of the token's
    /// remaining lifetime or five minutes have passed, so the source should cache. The fault is logged, and must not
    /// contain a secret.
    fn token(&self) -> BoxFuture<'_, Result<AccessToken, Fault>>;
}

/// A token and its expiry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessToken {
    pub(crate) secret: Secret,
    /// Milliseconds since 1970.
    pub(crate) expires_at: i64,
}

impl AccessToken {
    /// Creates a JSON Web Token, such as Microsoft Entra ID issues. It expires at this many milliseconds since 1970.
    pub const fn jwt(secret: Secret, expires_at: i64) -> Self {
        Self { secret, expires_at }
    }

    /// Returns the token.
    pub const fn secret(&self) -> &Secret {
        &self.secret
    }

    /// Returns the expiry, in milliseconds since 1970.
    pub const fn expires_at(&self) -> i64 {
        self.expires_at
    }
}

/// The token of one connection, and the task that fetches the next one.
pub(crate) struct RenewedToken {
    connector: String,
    source: Arc<dyn TokenSource>,
    clock: fn() -> i64,
    current: AccessToken,
    /// A separate task, so that the source makes progress while the connection is busy.
    next: AbortOnDropHandle<Result<AccessToken, Fault>>,
    has_failed: bool,
}

impl RenewedToken {
    pub(crate) async fn fetch(source: &Arc<dyn TokenSource>, settings: &Settings) -> Result<Self, BrokerError> {
        let current = fetch(source.as_ref()).await?;
        let next = fetch_after(source, interval(&current, settings.clock, MAX_INTERVAL));
        let (connector, source) = (settings.name.clone(), Arc::clone(source));
        Ok(Self { connector, source, clock: settings.clock, current, next, has_failed: false })
    }

    pub(crate) const fn expires_at(&self) -> i64 {
        self.current.expires_at
    }

    pub(crate) fn secret(&self) -> &str {
        self.current.secret.expose()
    }

    /// Removes the token from a text of the broker.
    pub(crate) fn redact(&self, text: &str) -> String {
        self.secret()
            .split('.')
            .filter(|part| part.len() > 8)
            .fold(text.to_owned(), |text, part| text.replace(part, "…"))
    }

    /// Waits until the source has been asked again. Returns whether the token has changed. Cancel safe.
    pub(crate) async fn renewed(&mut self) -> bool {
        match (&mut self.next)
            .await
            .unwrap_or_else(|_| Err(Fault::plain(FaultKind::Connection, "the token source failed")))
        {
            Ok(token) => {
                let has_changed = token.secret != self.current.secret;
                self.has_failed &= !has_changed;
                self.current = token;
                self.next = fetch_after(&self.source, interval(&self.current, self.clock, MAX_INTERVAL));
                has_changed
            }
            Err(fault) => {
                self.report_failure(&fault.into());
                self.retry_soon();
                false
            }
        }
    }

    pub(crate) fn retry_soon(&mut self) {
        self.next = fetch_after(&self.source, interval(&self.current, self.clock, MAX_RETRY_INTERVAL));
    }

    /// Logs the first failure since the token last changed.
    pub(crate) fn report_failure(&mut self, error: &BrokerError) {
        if !std::mem::replace(&mut self.has_failed, true) {
            let (connector, reason) = (&self.connector, error.text());
            let expires_in_s = self.current.expires_at.saturating_sub((self.clock)()).max(0) / 1000;
            tracing::warn!(
                event = "token_renewal_failed",
                connector,
                expires_in_s,
                reason,
                "cannot renew the access token: {}",
                error.fault.reveal()
            );
        }
    }
}

fn interval(token: &AccessToken, clock: fn() -> i64, longest: Duration) -> Duration {
    let remaining = token.expires_at.saturating_sub(clock()).max(0).cast_unsigned();
    Duration::from_millis(remaining / 2).clamp(MIN_INTERVAL, longest)
}

fn fetch_after(source: &Arc<dyn TokenSource>, delay: Duration) -> AbortOnDropHandle<Result<AccessToken, Fault>> {
    let source = Arc::clone(source);
    AbortOnDropHandle::new(tokio::spawn(async move {
        sleep(delay).await;
        fetch(source.as_ref()).await
    }))
}

async fn fetch(source: &dyn TokenSource) -> Result<AccessToken, Fault> {
    let late = |_| Fault::plain(FaultKind::Connection, format!("no access token within {} s", FETCH_TIMEOUT.as_secs()));
    timeout(FETCH_TIMEOUT, source.token()).await.map_err(late)?
}
