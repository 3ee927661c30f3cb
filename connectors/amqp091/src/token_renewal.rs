//! Renews the OAuth 2 token of an open connection.
//!
//! When a token expires, RabbitMQ keeps the connection and refuses every operation on it. So no failed login would ever
//! make the connector read the new token.

use std::time::Duration;

use connector_api::{BrokerUri, Fault, FaultKind, Secret};
use tokio::time::{sleep, timeout};

use crate::connection::BrokerConnection;
use crate::error::describe;
use crate::settings::{CONNECT_TIMEOUT, Settings};

const INTERVAL: Duration = Duration::from_secs(2);

/// Gives the broker each new token for the connection's node. Resolves, with the fault, only if the connection must be
/// replaced instead.
pub(crate) async fn keep_current(link: &BrokerConnection, settings: &Settings) -> Fault {
    let Some(mut in_use) = token(&link.login).cloned() else { return std::future::pending().await };
    let credentials = &settings.broker.uris;
    loop {
        sleep(INTERVAL).await;
        // A file that is being replaced can be unreadable for a moment. If that lasts, the next login reports it.
        if credentials.reload().await.is_err() {
            continue;
        }
        let latest = credentials.current();
        let Some(next) = latest.uri_for(&link.login).and_then(token) else {
            return Fault::plain(
                FaultKind::Connection,
                "the connection's token has been removed from the configured URIs",
            );
        };
        // A blocked broker reads nothing, and would not answer.
        if *next == in_use || *link.blocked.borrow() {
            continue;
        }
        let update = link.connection.update_secret(next.expose().into(), "the token was renewed".into());
        match timeout(CONNECT_TIMEOUT, update).await {
            Ok(Ok(())) => in_use = next.clone(),
            Ok(Err(error)) => {
                return Fault::plain(
                    FaultKind::Login,
                    format!("the broker did not accept the new token: {}", describe(&error)),
                );
            }
            Err(_) => return Fault::plain(FaultKind::Connection, "the broker did not answer the new token"),
        }
    }
}

fn token(uri: &BrokerUri) -> Option<&Secret> {
    uri.password().filter(|secret| secret.is_token())
}
