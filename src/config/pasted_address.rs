//! Recognises the address of a messaging framework, or the notation of another broker, in a key that takes a plain name
//! in the broker.
//!
//! The broker would accept most such addresses as names, and the messages would then wait where no endpoint reads.

use super::name_doubts::{broker_path, has_placeholder, has_wildcard};
use super::problem::Quoted;
use super::raw::{Located, Section};

/// What a key names in the broker.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BrokerName {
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
pub(super) fn warn(section: &Section<'_>, key: &'static str, text: &Located<String>, name: BrokerName) {
    if let Some(advice) = of_framework(&text.value, name).or_else(|| of_notation(&text.value, name)) {
        section.warning(key, text.line, format!("{} is used as it is, but {advice}", Quoted(&text.value)));
    }
}

fn of_framework(text: &str, name: BrokerName) -> Option<String> {
    let (scheme, rest) = text.split_once(':').unwrap_or_default();
    let last = rest.split('?').next().and_then(|path| path.rsplit('/').next()).unwrap_or_default();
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
    let advice = match name {
        _ if text != text.trim() => "it begins or ends with a space; remove that",
        _ if text.to_ascii_lowercase().contains(r"private$\") => {
            "it looks like the path of a queue in MSMQ; write a name in the broker here"
        }
        _ if !name.takes_placeholders() && has_placeholder(text) => {
            "this key has no placeholders; write the name itself"
        }
        BrokerName::Exchange if ["amq.default", "(AMQP default)"].contains(&text) => {
            "the default exchange has the empty name; write exchange = \"\""
        }
        BrokerName::RoutingKey if has_wildcard(text) => {
            "only a binding has wildcards; write the key that each message gets, as in \"orders.{label}\""
        }
        // A key may be any text, and brokers with AMQP 1.0 have wildcards, lists and paths of their own.
        BrokerName::RoutingKey | BrokerName::Source | BrokerName::Target => return None,
        _ if let Some(meant) = broker_path(text) => {
            return Some(format!("AMQP 0-9-1 has no such addresses; write only the name {}", Quoted(meant)));
        }
        _ if has_wildcard(text) || text.contains(',') => {
            "RabbitMQ has no wildcards or lists in this name; write one name, and a route for each further one"
        }
        _ => return None,
    };
    Some(advice.to_owned())
}
