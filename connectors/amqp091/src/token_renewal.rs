//! Renews the OAuth 2 token of an open connection.
//!
//! When a token expires, RabbitMQ keeps the connection and refuses every operation on it. So no failed login would ever
//! make the connector read the new token.

use std::time::Duration;

use connector_api::{BrokerUri, Secret};
use tokio::time::{sleep, timeout};

use crate::connection::BrokerConnection;
use crate::error::describe;
use crate::settings::Settings;

const INTERVAL: Duration = Duration::from_secs(2);

/// Gives the broker each new token for the connection's node. Resolves, with the reason, only if the connection must be
/// replaced instead.
pub(crate) async fn keep_current(link: &BrokerConnection, settings: &Settings) -> String {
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
            return "the connection's token has been removed from the configured URIs".to_owned();
        };
        // A blocked broker reads nothing, and would not answer.
        if *next == in_use || *link.blocked.borrow() {
            continue;
        }
        let update = link.connection.update_secret(next.expose().into(), "the token was renewed".into());
        match timeout(settings.connect_timeout, update).await {
            Ok(Ok(())) => in_use = next.clone(),
            Ok(Err(error)) => return format!("the broker did not accept the new token: {}", describe(&error)),
            Err(_) => return "the broker did not answer the new token".to_owned(),
        }
    }
}

/// Returns the password if it is a JSON Web Token: three parts, of which the first encodes `{"`.
fn token(uri: &BrokerUri) -> Option<&Secret> {
    uri.password().filter(|secret| secret.expose().starts_with("eyJ") && secret.expose().split('.').count() == 3)
}
