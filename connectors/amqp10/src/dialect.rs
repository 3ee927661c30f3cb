//! Broker-specific behavior that AMQP 1.0 leaves open: address formats and the meaning of outcomes.

use connector_api::{Address, DeliveryError};
use fe2o3_amqp::types::definitions::Error;
use fe2o3_amqp::types::messaging::DeliveryState;
use fe2o3_amqp::types::performatives::Open;
use fe2o3_amqp::types::primitives::{Symbol, Value};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::error::{BrokerError, UNAUTHORIZED};

const IN_NAME: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const IN_PATH: &AsciiSet = &IN_NAME.remove(b'/').remove(b'%');

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BrokerDialect {
    Standard,
    RabbitMq,
}

impl BrokerDialect {
    pub(crate) fn of(open: &Open) -> Result<Self, BrokerError> {
        let property = |name: &str| match open.properties.as_ref()?.get(&Symbol::from(name))? {
            Value::String(text) => Some(text.as_str()),
            _ => None,
        };
        match (property("product"), property("version")) {
            (Some("RabbitMQ"), Some(version)) if version.starts_with("3.") => Err(BrokerError::new(format!(
                "this is RabbitMQ {version}, whose plugin rabbitmq_amqp1_0 accepts unroutable messages, so they \
                 would be lost; set type = \"amqp091\", or upgrade to RabbitMQ 4"
            ))),
            (Some("RabbitMQ"), _) => Ok(Self::RabbitMq),
            _ => Ok(Self::Standard),
        }
    }

    /// Returns the broker's address for a name in a route. For RabbitMQ it is always a path, because its older address
    /// forms would create a queue.
    pub(crate) fn node(self, name: &str) -> String {
        match self {
            Self::Standard => name.to_owned(),
            Self::RabbitMq if is_path(name) => utf8_percent_encode(name, IN_PATH).collect(),
            Self::RabbitMq => format!("/queues/{}", utf8_percent_encode(name, IN_NAME)),
        }
    }

    /// Converts a queue's address back to its name; the inverse of [`node`](Self::node).
    pub(crate) fn name(self, node: &str) -> String {
        match node.strip_prefix("/queues/") {
            Some(queue) if self == Self::RabbitMq => percent_decode_str(queue).decode_utf8_lossy().into_owned(),
            _ => node.to_owned(),
        }
    }

    /// Returns the address to publish to. For brokers without exchanges, the exchange name itself is the address.
    pub(crate) fn target(self, Address { exchange, routing_key }: &Address) -> String {
        if exchange.is_empty() {
            return self.node(routing_key);
        }
        if self == Self::Standard || is_path(exchange) {
            return self.node(exchange);
        }
        let [exchange, key] = [exchange, routing_key].map(|name| utf8_percent_encode(name, IN_NAME));
        format!("/exchanges/{exchange}/{key}")
    }

    /// Maps a delivery state to a settlement; `None` if the state is not terminal.
    pub(crate) fn outcome(self, state: &DeliveryState, to: &str) -> Option<Result<(), DeliveryError>> {
        Some(Err(match state {
            DeliveryState::Received(_) => return None,
            DeliveryState::Accepted(_) => return Some(Ok(())),
            DeliveryState::Released(_) if self == Self::RabbitMq => {
                DeliveryError::Unroutable { reason: format!("no queue is bound to {to:?}") }
            }
            DeliveryState::Released(_) | DeliveryState::Modified(_) => {
                DeliveryError::retry(format!("the broker released the message for {to:?}"))
            }
            DeliveryState::Rejected(rejected) if self == Self::RabbitMq && rejected.error.is_none() => {
                DeliveryError::retry(format!("a destination queue of {to:?} is full or not available"))
            }
            DeliveryState::Rejected(rejected) => {
                let fault =
                    BrokerError::told(&format!("the broker rejected the message for {to:?}"), rejected.error.as_ref());
                if fault.is_transient() || rejected.error.as_ref().is_some_and(is_unavailable) {
                    DeliveryError::retry(fault.text)
                } else {
                    DeliveryError::Refused { reason: fault.text }
                }
            }
        }))
    }
}

/// RabbitMQ 4.3 rejects with `amqp:precondition-failed` and this reason while a queue is down.
fn is_unavailable(error: &Error) -> bool {
    let reason = error.info.as_ref().and_then(|info| info.get(&Symbol::from("reason")));
    matches!(reason, Some(Value::Symbol(Symbol(text)) | Value::String(text)) if text == "unavailable")
}

fn is_path(name: &str) -> bool {
    name.starts_with("/queues/") || name.starts_with("/exchanges/")
}

/// Returns whether RabbitMQ ended the session because the user has no topic permission for this address's routing key.
pub(crate) fn forbids_topic(fault: &BrokerError, to: &str) -> bool {
    let Some((exchange, key)) = to.strip_prefix("/exchanges/").and_then(|path| path.split_once('/')) else {
        return false;
    };
    let [exchange, key] = [exchange, key].map(|name| percent_decode_str(name).decode_utf8_lossy());
    let words = BrokerError::new(format!("access to topic '{key}' in exchange '{exchange}'")).text;
    fault.condition == UNAUTHORIZED && fault.text.contains(&words)
}
