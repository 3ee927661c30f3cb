//! Recognises the address of a messaging framework in a key that takes a plain name in the broker.
//!
//! The broker would accept most such addresses as names, and the messages would then wait where no endpoint reads.

use super::problem::Quoted;
use super::raw::{Located, Section};

/// What a key names in the broker.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BrokerName {
    QueueOrExchange,
    /// A routing key of a named exchange, or an AMQP 1.0 address. Either may contain `@`.
    Other,
}

/// Warns if `text` is a framework's address. A broker may really have such a name, so this is no error.
pub(super) fn warn(section: &Section<'_>, key: &'static str, text: &Located<String>, name: BrokerName) {
    if let Some(advice) = advice(&text.value, name) {
        section.warning(key, text.line, format!("{} is used as it is, but {advice}", Quoted(&text.value)));
    }
}

fn advice(text: &str, name: BrokerName) -> Option<String> {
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
            let (before, after) = text.split_once('@').filter(|_| name != BrokerName::Other)?;
            Some(format!(
                "it looks like an address of NServiceBus or Rebus, in which {} is the queue or routing key, and {} the \
                 machine or exchange; write only a name in the broker here",
                Quoted(before),
                Quoted(after)
            ))
        }
    }
}
