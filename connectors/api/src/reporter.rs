//! Logs a connector's connection events, and completes its faults.

use std::sync::Arc;

use futures_util::TryFutureExt;

use crate::{BrokerUri, Credentials, Fault, FaultKind, SharedCredentials, Status};

const RECONNECTS: &str = "check the broker and the network; the bridge reconnects by itself";

/// Gives all connectors the same events in the log, and the same remedies. `purpose` names a connection in the log.
#[derive(Debug)]
pub struct Reporter {
    connector: String,
    credentials: Arc<SharedCredentials>,
    clock: fn() -> i64,
}

impl Reporter {
    /// `clock` returns the milliseconds since 1970.
    pub fn new(connector: &str, credentials: Arc<SharedCredentials>, clock: fn() -> i64) -> Self {
        Self { connector: connector.to_owned(), credentials, clock }
    }

    /// Tries the URIs in turn until one connects, and reloads the credentials before each retry. Cancel safe.
    /// `failures` counts the failed rounds, and the caller resets it once a connection has lasted for
    /// [`STEADY`](crate::reconnect::STEADY). Logs each failed attempt, and passes its status to `show`.
    pub async fn connect<C, F: Future<Output = Result<C, Fault>>>(
        &self,
        purpose: &str,
        failures: &mut u32,
        open: impl Fn(BrokerUri, Arc<Credentials>) -> F,
        show: impl Fn(Status),
    ) -> C {
        let open = |uri, credentials| open(uri, credentials).map_err(|fault| self.explain(fault));
        let report = |attempt, fault: Fault, is_news| {
            let (connector, words) = (&self.connector, fault.reveal());
            let reason = &words.reason;
            if is_news {
                tracing::warn!(
                    event = "connector_retry",
                    connector,
                    purpose,
                    attempt,
                    reason,
                    "connector {connector} cannot connect: {words}"
                );
            } else {
                tracing::debug!(event = "connector_retry", connector, purpose, attempt, reason, "still can't connect");
            }
            show(Status::Connecting { attempt, fault: Some(fault) });
        };
        self.credentials.connect(failures, open, report).await
    }

    /// Logs a new connection. `dialect` is the kind of broker, if the connector tells them apart.
    pub fn up(&self, purpose: &str, peer: &str, dialect: Option<&str>) {
        tracing::info!(event = "connector_up", connector = self.connector, purpose, peer, dialect, "connected");
    }

    /// Logs a lost connection.
    pub fn down(&self, purpose: &str, peer: &str, fault: &Fault) {
        let (connector, reason) = (&self.connector, &fault.reveal().reason);
        tracing::warn!(
            event = "connector_down",
            connector,
            purpose,
            peer,
            reason,
            "connector {connector} has lost its connection: {}",
            fault.reveal()
        );
    }

    /// Logs that the broker blocks publishing.
    pub fn blocked(&self, purpose: &str, peer: &str, fault: &Fault) {
        let (connector, reason) = (&self.connector, &fault.reveal().reason);
        tracing::warn!(
            event = "connector_blocked",
            connector,
            purpose,
            peer,
            reason,
            "connector {connector} is blocked: {}",
            fault.reveal()
        );
    }

    /// Logs that the broker takes messages again.
    pub fn unblocked(&self, purpose: &str, peer: &str) {
        tracing::info!(
            event = "connector_unblocked",
            connector = self.connector,
            purpose,
            peer,
            "the broker has unblocked publishing"
        );
    }

    /// Logs that a connection is closed for good.
    pub fn closed(&self, purpose: &str) {
        tracing::info!(event = "connector_closed", connector = self.connector, purpose, "connector closed");
    }

    /// Logs that a route's outlet has failed.
    pub fn outlet_failed(&self, route: &str, fault: &Fault) {
        let words = fault.reveal();
        tracing::warn!(event = "outlet_failed", route, reason = words.reason, "cannot publish: {words}");
    }

    /// Logs that a route's inlet has failed.
    pub fn inlet_failed(&self, route: &str, queue: &str, fault: &Fault) {
        let words = fault.reveal();
        tracing::warn!(event = "inlet_failed", route, queue, reason = words.reason, "cannot consume: {words}");
    }

    /// Adds what only the connector knows: that it reconnects, or that its password is a token and may have expired. Call
    /// it for every fault whose kind can be `Connection`, `Login` or `Permission`.
    pub fn explain(&self, fault: Fault) -> Fault {
        if fault.kind() == FaultKind::Connection {
            return fault.edit(|it| _ = it.remedy.get_or_insert_with(|| RECONNECTS.to_owned()));
        }
        let credentials = self.credentials.current();
        match credentials.password.as_ref().or_else(|| credentials.uris.first()?.password()) {
            Some(password) => password.explain_refusal(fault, (self.clock)()),
            None => fault,
        }
    }
}

#[cfg(test)]
mod tests {
    use base64ct::{Base64UrlUnpadded, Encoding};

    use super::*;

    fn reporter(password: &str) -> Reporter {
        let uris = vec![format!("amqp://user:{password}@broker").parse().unwrap()];
        Reporter::new("rabbit", Arc::new(SharedCredentials::new(Credentials::new(uris, None))), || 1_000_000)
    }

    #[test]
    fn a_refusal_is_explained_by_the_token() {
        let words = |expires: u32, kind| {
            let claims = Base64UrlUnpadded::encode_string(format!("{{\"exp\":{expires}}}").as_bytes());
            let reporter = reporter(&format!("eyJ9.{claims}.signature"));
            reporter.explain(Fault::new(kind, "refused", "grant it")).reveal().to_string()
        };
        assert!(words(1000, FaultKind::Login).starts_with("the OAuth 2 token has expired"));
        assert!(words(1000, FaultKind::Permission).starts_with("the OAuth 2 token has expired"));
        assert!(words(1001, FaultKind::Login).starts_with("the broker refuses the OAuth 2 token"));
        assert_eq!(words(1001, FaultKind::Permission), "refused -> use an OAuth 2 token whose scopes permit it");
        assert_eq!(words(1000, FaultKind::Connection), "refused -> grant it");
    }
}
