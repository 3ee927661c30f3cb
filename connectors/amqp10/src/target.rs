//! Attaches a sender to a queue or a topic, on brokers that would otherwise take the wrong one and discard the messages.

use fe2o3_amqp::types::messaging::{DistributionMode, Source};
use fe2o3_amqp::types::performatives::Attach;

use crate::address::{Node, NodeKind};
use crate::artemis::Management;
use crate::connection::Connection;
use crate::dialect::{Addresses, Dialect};
use crate::error::{BrokerError, ILLEGAL_STATE, NOT_FOUND, one_line};
use crate::link;

/// What became of an attempt to attach a sender.
pub(crate) enum TargetLink {
    /// The attach frame with this link name is sent.
    Attaching(String),
    /// The node is not of the kind that the route names.
    Unroutable(String),
}

/// Starts to attach a sender to `to`, a [qualified](Dialect::qualified) name. `spare` are free handles.
pub(crate) async fn attach(
    connection: &mut Connection,
    handle: u32,
    spare @ [probe, _]: [u32; 2],
    to: &str,
    route: &str,
) -> Result<TargetLink, BrokerError> {
    let (mut node, mut is_probe_open) = (connection.dialect.split(to), false);
    let mut is_unnamed_topic = false;
    if connection.dialect.addresses == Addresses::Capabilities {
        is_unnamed_topic = node.kind.is_none() && is_topic_string(connection, probe, node).await?;
        node.kind.get_or_insert(if is_unnamed_topic { NodeKind::Topic } else { NodeKind::Queue });
    } else if !connection.dialect.is_subscription(node) {
        if node.kind != Some(NodeKind::Topic)
            && let Some(mut management) = Management::open(connection, spare).await?
        {
            let hazard = management.hazard(node.address).await?;
            management.close()?;
            if let Some(reason) = hazard {
                return Ok(TargetLink::Unroutable(one_line(&reason)));
            }
        }
        match connection.attach(link::receiver_from(probe, browser(node))).await {
            Ok(_) => is_probe_open = true,
            Err(error) if error.refused_link.is_none() => return Err(error),
            Err(error) if error.condition == ILLEGAL_STATE => match node.kind {
                Some(kind) => return Ok(TargetLink::Unroutable(wrong_kind(node.address, kind))),
                None => is_unnamed_topic = true,
            },
            // Artemis creates the queue before it checks the right to browse. The sender's attach reports the rest.
            Err(_) => {}
        }
    }
    if is_unnamed_topic {
        tracing::warn!(
            event = "address_is_topic",
            route,
            address = node.address,
            "the address is a topic, which discards messages unless it has a subscription"
        );
    }
    let attach = sender(connection.dialect, handle, node);
    let name = attach.name.clone();
    connection.begin_attach(attach)?;
    // Only now, because Artemis may delete the address that it created when its last link closes.
    if is_probe_open {
        connection.session.detach(probe, true)?;
    }
    Ok(TargetLink::Attaching(name))
}

/// Builds the attach frame of a sender to a node whose kind is decided.
pub(crate) fn sender(dialect: &Dialect, handle: u32, node: Node<'_>) -> Attach {
    let mut attach = link::sender(handle, Some(node));
    // IBM MQ expects the topic string as the link's name.
    if dialect.addresses == Addresses::Capabilities && node.kind == Some(NodeKind::Topic) {
        node.address.clone_into(&mut attach.name);
    }
    attach
}

/// Returns the source of a link that tests an Artemis address, and consumes nothing.
///
/// Artemis adds the routing type in a sender's capability to an existing address, and creates a missing address as
/// multicast if there is no capability. For a receiver it does what is needed: it creates a missing address with the
/// type in the capability, and refuses the link with `amqp:illegal-state` if an existing one lacks that type.
fn browser(node: Node<'_>) -> Source {
    let source = link::source(node.with(node.kind.unwrap_or(NodeKind::Queue)));
    Source { distribution_mode: Some(DistributionMode::Copy), ..source }
}

/// Returns whether a name without a prefix is a topic string of IBM MQ. Any name is a valid topic there, so a missing
/// queue is not enough.
pub(crate) async fn is_topic_string(
    connection: &mut Connection,
    handle: u32,
    node: Node<'_>,
) -> Result<bool, BrokerError> {
    if !node.address.contains('/') {
        return Ok(false);
    }
    match connection.try_link(link::sender(handle, Some(node.with(NodeKind::Queue)))).await {
        Err(error) if error.refused_link.is_none() => Err(error),
        outcome => Ok(outcome.is_err_and(|error| error.condition == NOT_FOUND)),
    }
}

pub(crate) fn wrong_kind(address: &str, wanted: NodeKind) -> String {
    match wanted {
        NodeKind::Queue => format!("{address:?} is a topic (multicast), not a queue; write topic:// before it"),
        NodeKind::Topic => format!("{address:?} is a queue (anycast), not a topic; write queue:// before it"),
    }
}
