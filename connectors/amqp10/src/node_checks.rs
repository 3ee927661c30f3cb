//! Checks a broker's queues and exchanges without creating any, and without sending or consuming their messages.

mod streams;

use std::time::Duration;

use connector_api::{Address, BrokerUri, Fault, FaultKind, Reporter};
use tokio::time::timeout;

pub(crate) use self::streams::refuse_stream;
use crate::address::{Node, NodeKind};
use crate::artemis::Management;
use crate::connection::{Connection, within};
use crate::dialect::{Addresses, Lookup};
use crate::error::BrokerError;
use crate::receiver::requires_sessions;
use crate::{Settings, link, target};

const PURPOSE: &str = "probing";

#[derive(Clone, Copy)]
pub(crate) enum NodeCheck<'a> {
    Source(&'a str),
    Target(&'a str),
    Exchange(&'a str),
    /// Whether a source's type can be consumed from, which a stream cannot.
    Kind(&'a str),
    /// Whether the other checks are possible.
    Lookup,
}

/// Runs the checks and returns a fault for each that fails. Each has its own connection and time limit, since a
/// queue may end the session or not answer. Fails only if no broker can be reached.
pub(crate) async fn ask(
    settings: &Settings,
    reporter: &Reporter,
    questions: Vec<NodeCheck<'_>>,
    limit: Duration,
) -> Result<Vec<Fault>, Fault> {
    let (mut uris, mut faults) = (settings.broker.uris.clone(), Vec::new());
    if questions.is_empty() {
        connect(&mut uris, settings, reporter, limit).await?.close().await;
    }
    for question in questions {
        let connection = connect(&mut uris, settings, reporter, limit).await?;
        faults.extend(Box::pin(answer(connection, question, limit)).await);
    }
    Ok(faults)
}

/// Connects to the first broker that answers, and moves it to the front of `uris`.
async fn connect(
    uris: &mut [BrokerUri],
    settings: &Settings,
    reporter: &Reporter,
    limit: Duration,
) -> Result<Connection, Fault> {
    let (share, mut reasons) = (limit / uris.len() as u32, Vec::new());
    for _ in 0..uris.len() {
        match timeout(share, Connection::open(&uris[0], settings, PURPOSE)).await {
            Ok(Ok(connection)) => return Ok(connection),
            Ok(Err(error)) => reasons.push(reporter.explain(error.fault).reveal().reason.clone()),
            Err(_) => reasons.push(format!("{}: no answer within {} s", uris[0].endpoint(), share.as_secs_f32())),
        }
        uris.rotate_left(1);
    }
    Err(Fault::plain(FaultKind::Connection, reasons.join("; ")))
}

async fn answer(mut connection: Connection, question: NodeCheck<'_>, limit: Duration) -> Option<Fault> {
    let finding = |reason: String| Fault::plain(FaultKind::Other, reason);
    let (dialect, topic_prefix) = (connection.dialect, connection.topic_prefix.clone());
    let (name, is_source) = match question {
        NodeCheck::Kind(name) => {
            let refusal = match dialect.source(&dialect.qualified(name), topic_prefix.as_deref()) {
                Ok(_) => within(limit, Box::pin(refuse_stream(connection, name))).await.err(),
                Err(error) => {
                    connection.close().await;
                    Some(error)
                }
            };
            return refusal.map(|error| finding(format!("{name:?}: {error}")));
        }
        NodeCheck::Lookup => {
            let reason = match within(limit, why_unchecked(&mut connection)).await {
                Ok(reason) => reason,
                Err(error) => {
                    return Some(finding(format!("a request to the broker's management address has failed: {error}")));
                }
            };
            connection.close().await;
            return reason.map(str::to_owned).map(finding);
        }
        NodeCheck::Source(name) => (dialect.qualified(name), true),
        NodeCheck::Target(name) => (dialect.qualified(name), false),
        NodeCheck::Exchange(name) => {
            (dialect.target(&Address { exchange: name.to_owned(), routing_key: String::new() }), false)
        }
    };
    // `Kind` reports a source that is refused by its name.
    let node = if is_source { dialect.source(&name, topic_prefix.as_deref()).ok() } else { Some(dialect.split(&name)) };
    let problem = match node {
        Some(node) => within(limit, problem(&mut connection, node, is_source)).await,
        None => Ok(None),
    };
    let context = format!("can't {} {name:?}", if is_source { "receive from" } else { "send to" });
    match problem {
        Ok(problem) => {
            connection.close().await;
            problem.map(|problem| finding(format!("{context}: {problem}")))
        }
        // The kind tells the caller that the broker has not refused the node, which may well exist.
        Err(error) if error.condition.is_empty() => Some(error.fault.within(&context).of_kind(FaultKind::Connection)),
        Err(error) => Some(finding(format!("{context}: {error}"))),
    }
}

async fn why_unchecked(connection: &mut Connection) -> Result<Option<&'static str>, BrokerError> {
    Ok(match connection.dialect.lookup {
        Lookup::Link => None,
        Lookup::Management => open_management(connection).await?.is_none().then_some(
            "Artemis would create a missing address; to look it up, the user needs the permissions send and manage on \
             activemq.management, and createAddress, createNonDurableQueue and consume for a temporary queue",
        ),
        Lookup::Impossible => Some("this broker would create a missing queue, and has no way to look one up"),
    })
}

async fn open_management(connection: &mut Connection) -> Result<Option<Management<'_>>, BrokerError> {
    let handles = connection.session.reserve_handles()?;
    Management::open(connection, handles).await
}

/// Returns why a route cannot use a node. A refusal by the broker is an error with a condition.
async fn problem(
    connection: &mut Connection,
    mut node: Node<'_>,
    is_source: bool,
) -> Result<Option<String>, BrokerError> {
    match connection.dialect.lookup {
        Lookup::Link => {}
        Lookup::Management => {
            let Some(mut management) = open_management(connection).await? else { return Ok(None) };
            if let Some(problem) = management.problem(node, is_source).await? {
                return Ok(Some(problem));
            }
        }
        Lookup::Impossible => return Ok(None),
    }
    let handle = connection.session.reserve_handle()?;
    if connection.dialect.addresses == Addresses::Capabilities && node.kind.is_none() {
        let is_topic = target::is_topic_string(connection, handle, node).await?;
        node = node.with(if is_topic { NodeKind::Topic } else { NodeKind::Queue });
    }
    let link = if is_source { link::receiver(handle, node) } else { target::sender(connection.dialect, handle, node) };
    match connection.try_link(link).await {
        Err(error) if connection.dialect.locks_deliveries && requires_sessions(&error) => Ok(None),
        outcome => outcome.map(|()| None),
    }
}
