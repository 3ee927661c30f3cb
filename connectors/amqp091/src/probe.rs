//! The queries of `check --online`, on connections of their own.

use std::time::Duration;

use connector_api::{BrokerEntity, Fault, FaultKind, reconnect};
use futures_util::future::BoxFuture;
use tokio::time::timeout;

use crate::connection::BrokerConnection;
use crate::error::{ConnectError, OpenError};
use crate::settings::{ConnectionPurpose, PROBE_CLOSE_LIMIT, Settings};

/// After this many queries without an answer, the rest are not made.
const MAX_FAILURES: usize = 8;

/// What is wrong with one exchange or queue, if anything.
type Finding<'a> = BoxFuture<'a, Result<Option<Fault>, OpenError>>;

/// Connects to the first URI that accepts the login.
pub(crate) async fn connect(settings: &Settings, limit: Duration) -> Result<BrokerConnection, Fault> {
    let credentials = settings.broker.uris.current();
    let open = |uri| BrokerConnection::open(uri, settings, ConnectionPurpose::Probing, limit);
    let attempts = credentials.uris.iter().map(open).collect();
    let mut reasons = Vec::new();
    let report = |_, error: ConnectError| reasons.push(settings.reporter.explain(error.into()).reveal().reason.clone());
    let connected = reconnect::first_to_connect(attempts, report).await;
    connected.map(|(_, link)| link).ok_or_else(|| Fault::plain(FaultKind::Connection, reasons.join("; ")))
}

/// Makes one query for each exchange or queue, and returns their findings. One that gets no answer, or makes the broker
/// close the connection, is a finding too.
pub(crate) async fn each(
    settings: &Settings,
    entities: &[BrokerEntity],
    limit: Duration,
    query: impl for<'a> Fn(&'a BrokerConnection, &'a BrokerEntity) -> Finding<'a>,
) -> Result<Vec<Fault>, Fault> {
    let limit = limit / 2;
    let mut link = connect(settings, limit).await?;
    let (mut findings, mut failures) = (Vec::new(), 0);
    for (index, entity) in entities.iter().enumerate() {
        let reason = match timeout(limit, query(&link, entity)).await {
            Ok(Ok(finding)) => {
                findings.extend(finding);
                continue;
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no answer within {} s", limit.as_secs_f32()),
        };
        let fault = Fault::plain(FaultKind::Connection, format!("{}: cannot check {entity}: {reason}", link.peer));
        findings.push(fault);
        failures += 1;
        let left = entities.len() - index - 1;
        if left == 0 || failures == MAX_FAILURES {
            let rest =
                Fault::plain(FaultKind::Connection, format!("{left} more exchanges and queues were not checked"));
            findings.extend((left > 0).then_some(rest));
            break;
        }
        link.close(PROBE_CLOSE_LIMIT).await;
        link = connect(settings, limit).await?;
    }
    link.close(PROBE_CLOSE_LIMIT).await;
    Ok(findings)
}
