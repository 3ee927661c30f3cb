//! Logs a connector's connection events, and remembers its faults.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::TryFutureExt;

use crate::{BrokerUri, Credentials, Fault, FaultKind, SharedCredentials, Status};

/// The number of different faults that are remembered at least. A fault that lasts is reported again with each retry.
const REMEMBERED: usize = 1024;

const RECONNECTS: &str = "check the broker and the network; the bridge reconnects by itself";

/// The one place where a connector turns a [`Fault`] into the text that [`Status`] and the errors carry, so that
/// [`Connector::fault`](crate::Connector::fault) can turn it back. `purpose` names a connection in the log.
#[derive(Debug)]
pub struct Reporter {
    connector: String,
    credentials: Arc<SharedCredentials>,
    clock: fn() -> i64,
    /// By reason. When the first map is full, it replaces the second.
    faults: Mutex<[HashMap<String, Fault>; 2]>,
}

impl Reporter {
    /// `clock` returns the milliseconds since 1970.
    pub fn new(connector: &str, credentials: Arc<SharedCredentials>, clock: fn() -> i64) -> Self {
        Self { connector: connector.to_owned(), credentials, clock, faults: Mutex::default() }
    }

    /// Remembers a fault, and returns its reason.
    pub fn report(&self, fault: Fault) -> String {
        self.remember(self.explain(fault))
    }

    /// Returns the fault that was reported with this reason.
    pub fn fault(&self, reason: &str) -> Fault {
        let found = self.faults().iter().find_map(|faults| faults.get(reason)).cloned();
        found.unwrap_or_else(|| Fault::unclassified(reason))
    }

    /// Connects like [`SharedCredentials::connect`]. Logs each failed attempt, and passes its status to `show`.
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
            let reason = self.remember(fault.clone());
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
            show(Status::Connecting { attempt, reason: Some(reason) });
        };
        self.credentials.try_in_turn(failures, open, report).await
    }

    /// Logs a new connection. `dialect` is the kind of broker, if the connector tells them apart.
    pub fn up(&self, purpose: &str, peer: &str, dialect: Option<&str>) {
        tracing::info!(event = "connector_up", connector = self.connector, purpose, peer, dialect, "connected");
    }

    /// Logs a lost connection. `reason` was [reported](Self::report).
    pub fn down(&self, purpose: &str, peer: &str, reason: &str) {
        let (connector, fault) = (&self.connector, self.fault(reason));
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

    /// Logs that the broker blocks publishing. `reason` was [reported](Self::report).
    pub fn blocked(&self, purpose: &str, peer: &str, reason: &str) {
        let (connector, fault) = (&self.connector, self.fault(reason));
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

    /// Logs that a route's outlet has failed. `reason` was [reported](Self::report).
    pub fn outlet_failed(&self, route: &str, reason: &str) {
        tracing::warn!(event = "outlet_failed", route, reason, "cannot publish: {}", self.fault(reason).reveal());
    }

    /// Logs that a route's inlet has failed. `reason` was [reported](Self::report).
    pub fn inlet_failed(&self, route: &str, queue: &str, reason: &str) {
        tracing::warn!(event = "inlet_failed", route, queue, reason, "cannot consume: {}", self.fault(reason).reveal());
    }

    fn explain(&self, fault: Fault) -> Fault {
        if fault.kind() == FaultKind::Connection {
            return fault.edit(|it| _ = it.remedy.get_or_insert_with(|| RECONNECTS.to_owned()));
        }
        let credentials = self.credentials.current();
        match credentials.password.as_ref().or_else(|| credentials.uris.first()?.password()) {
            Some(password) => password.explain_refusal(fault, (self.clock)()),
            None => fault,
        }
    }

    fn remember(&self, fault: Fault) -> String {
        let (reason, [new, old]) = (fault.reveal().reason.clone(), &mut *self.faults());
        if new.len() >= REMEMBERED {
            *old = std::mem::take(new);
        }
        new.insert(reason.clone(), fault);
        reason
    }

    fn faults(&self) -> MutexGuard<'_, [HashMap<String, Fault>; 2]> {
        self.faults.lock().unwrap_or_else(PoisonError::into_inner)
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
    fn a_reason_leads_back_to_its_fault_until_many_others_have_followed() {
        let (reporter, fault) = (reporter("password"), Fault::new(FaultKind::Login, "refused", "log in"));
        let reason = reporter.report(fault.clone());
        for (round, expected) in [fault, Fault::unclassified(&reason)].into_iter().enumerate() {
            (0..REMEMBERED)
                .for_each(|it| drop(reporter.report(Fault::plain(FaultKind::Other, format!("{round} {it}")))));
            assert_eq!(reporter.fault(&reason), expected);
        }
    }

    #[test]
    fn a_refusal_is_explained_by_the_token() {
        let words = |expires: u32, kind| {
            let claims = Base64UrlUnpadded::encode_string(format!("{{\"exp\":{expires}}}").as_bytes());
            let reporter = reporter(&format!("eyJ9.{claims}.signature"));
            reporter.fault(&reporter.report(Fault::new(kind, "refused", "grant it"))).reveal().to_string()
        };
        assert!(words(1000, FaultKind::Login).starts_with("the OAuth 2 token has expired"));
        assert!(words(1000, FaultKind::Permission).starts_with("the OAuth 2 token has expired"));
        assert!(words(1001, FaultKind::Login).starts_with("the broker refuses the OAuth 2 token"));
        assert_eq!(words(1001, FaultKind::Permission), "refused -> use an OAuth 2 token whose scopes permit it");
        assert_eq!(words(1000, FaultKind::Connection), "refused -> grant it");
    }
}
