//! Recognises the address of a messaging framework, or the notation of another broker, in a key that takes a plain name
//! in the broker.
//!
//! The broker would accept most such addresses as names, and the messages would then wait where no endpoint reads.

use msmq::wire::FormatName;

use super::name_doubts::{EXCHANGE_PREFIXES, QUEUE_PREFIXES, has_placeholder, has_wildcard, name_after};
use crate::config::reading::raw::{Located, Section};
use crate::text::Quoted;

/// What a key names in the broker.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::config) enum BrokerName {
    Queue,
    Exchange,
    /// A routing key of the default exchange.
    QueueAsKey,
    /// A routing key of a named exchange.
    RoutingKey,
    /// An AMQP 1.0 address to receive from.
    Source,
    /// An AMQP 1.0 address to send to.
    Target,
}

impl BrokerName {
    const fn takes_placeholders(self) -> bool {
        matches!(self, Self::QueueAsKey | Self::RoutingKey | Self::Target)
    }
}

/// Warns if `text` probably means something else. A broker may really have such a name, so this is no error.
pub(in crate::config) fn warn(section: &Section<'_>, key: &'static str, text: &Located<String>, name: BrokerName) {
    if let Some(advice) = of_framework(&text.value, name).or_else(|| of_notation(&text.value, name)) {
        section.warning(key, text.line, format!("{} is used as it is, but {advice}", Quoted(&text.value)));
    }
}

fn of_framework(text: &str, name: BrokerName) -> Option<String> {
    let (scheme, rest) = text.split_once(':').unwrap_or_default();
    let last =
        rest.split('?').next().and_then(|path| path.trim_end_matches('/').rsplit('/').next()).unwrap_or_default();
    match (scheme.to_ascii_lowercase().as_str(), rest.starts_with("//")) {
        // `queue://name` is an address of ActiveMQ and IBM MQ.
        ("rabbitmq" | "rabbitmqs" | "amqp" | "amqps", true) | ("queue" | "exchange", false) => {
            Some(format!("it looks like an address of MassTransit; write only the name {}", Quoted(last)))
        }
        ("msmq" | "net.msmq", true) | ("formatname" | "msmq.formatname" | "direct=os" | "direct=tcp", _) => {
            Some("it looks like the address of a queue in MSMQ; write a name in the broker here".to_owned())
        }
        _ => {
            let (before, after) =
                text.split_once('@').filter(|_| !matches!(name, BrokerName::RoutingKey | BrokerName::Target))?;
            Some(format!(
                "it looks like an address of NServiceBus or Rebus, in which {} is the queue or routing key, and {} the \
                 machine or exchange; write only a name in the broker here",
                Quoted(before),
                Quoted(after)
            ))
        }
    }
}

fn of_notation(text: &str, name: BrokerName) -> Option<String> {
    const ONLY_BINDINGS: &str =
        "only a binding has wildcards; write the key that each message gets, as in \"orders.{label}\"";
    let is_in_msmq = text.to_ascii_lowercase().contains("private$") || text.parse::<FormatName>().is_ok();
    let advice = match name {
        _ if text != text.trim() => "it begins or ends with a space; remove that",
        _ if is_in_msmq => "it looks like the name of a queue in MSMQ; write a name in the broker here",
        _ if !name.takes_placeholders() && has_placeholder(text) => {
            "this key has no placeholders; write the name itself"
        }
        BrokerName::Exchange if ["amq.default", "(AMQP default)"].contains(&text) => {
            "the default exchange has the empty name; write exchange = \"\""
        }
        BrokerName::QueueAsKey if text.is_empty() => "with the default exchange, this key must be the name of a queue",
        BrokerName::RoutingKey if has_wildcard(text) => ONLY_BINDINGS,
        BrokerName::Target if text.starts_with("/exchanges/") && has_wildcard(text) => ONLY_BINDINGS,
        // A key may be any text, and brokers with AMQP 1.0 have wildcards, lists and paths of their own.
        BrokerName::RoutingKey | BrokerName::Source | BrokerName::Target => return None,
        _ if let Some(remedy) = of_path(text, name) => {
            return Some(format!("AMQP 0-9-1 has no such addresses; {remedy}"));
        }
        // The name of a .NET class has a comma and a space before its assembly.
        _ if has_wildcard(text) || text.replace(", ", "").contains(',') => {
            "RabbitMQ has no wildcards or lists in this name; write one name, and a route for each further one"
        }
        _ => return None,
    };
    Some(advice.to_owned())
}

/// Returns the remedy for the address of another protocol.
fn of_path(text: &str, name: BrokerName) -> Option<String> {
    let queue = name_after(text, QUEUE_PREFIXES).map(Quoted);
    let exchange = name_after(text, EXCHANGE_PREFIXES).map(Quoted);
    Some(match (name, queue, exchange) {
        (BrokerName::Exchange, Some(queue), _) => format!("write exchange = \"\" and routing_key = {queue}"),
        (BrokerName::Exchange, _, Some(meant)) | (_, Some(meant), _) => format!("write only the name {meant}"),
        (BrokerName::QueueAsKey, _, Some(exchange)) => format!("write exchange = {exchange}, and only the key here"),
        (_, _, Some(exchange)) => format!("write the name of a queue that is bound to {exchange}"),
        _ => text.contains("://").then(|| "write only a name in the broker".to_owned())?,
    })
}
