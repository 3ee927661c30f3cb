//! Converts between the names in routes and the addresses of a broker.

use connector_api::{Address, FaultKind};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::dialect::{Addresses, Dialect};
use crate::error::{BrokerError, UNAUTHORIZED, one_line};

const IN_NAME: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const IN_PATH: &AsciiSet = &IN_NAME.remove(b'/').remove(b'%');
/// IBM MQ writes its own addresses with three slashes.
const PREFIXES: [(&str, NodeKind); 3] =
    [("queue:///", NodeKind::Queue), ("queue://", NodeKind::Queue), ("topic://", NodeKind::Topic)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeKind {
    Queue,
    Topic,
}

/// The address syntax that a route's messages may use.
#[derive(Clone, Debug)]
pub(crate) enum AddressLimit {
    /// As much as this address has.
    Like(String),
    /// None, except for the prefix of a temporary queue.
    Queue,
}

/// The broker's end of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Node<'a> {
    pub(crate) address: &'a str,
    /// Sent as a capability.
    pub(crate) kind: Option<NodeKind>,
}

impl<'a> Node<'a> {
    pub(crate) const fn at(address: &'a str) -> Self {
        Self { address, kind: None }
    }

    pub(crate) const fn with(self, kind: NodeKind) -> Self {
        Self { kind: Some(kind), ..self }
    }

    fn prefixed(name: &'a str) -> Self {
        let strip = |(prefix, kind)| Some(Self::at(name.strip_prefix(prefix)?).with(kind));
        PREFIXES.into_iter().find_map(strip).unwrap_or(Self::at(name))
    }
}

impl Dialect {
    /// Returns the broker's address for a name in a route.
    pub(crate) fn node(&self, name: &str) -> String {
        self.split(&self.qualified(name)).address.to_owned()
    }

    /// Returns a name in the form that [`split`](Self::split) takes. For RabbitMQ it is always a path, because its older
    /// address forms would create a queue.
    pub(crate) fn qualified(&self, name: &str) -> String {
        match self.addresses {
            Addresses::Paths if is_path(name) => utf8_percent_encode(name, IN_PATH).collect(),
            Addresses::Paths => format!("/queues/{}", utf8_percent_encode(name, IN_NAME)),
            _ => name.to_owned(),
        }
    }

    /// Separates `queue://` or `topic://` from a name, unless the broker interprets names itself.
    pub(crate) fn split<'a>(&self, qualified: &'a str) -> Node<'a> {
        match self.addresses {
            Addresses::Literal | Addresses::Paths => Node::at(qualified),
            Addresses::Entities => Node::at(Node::prefixed(qualified).address),
            // With a capability, Artemis may give a subscription queue the wrong routing type, or discard its messages.
            Addresses::RoutingTypes if self.is_subscription(Node::at(qualified)) => {
                Node::at(Node::prefixed(qualified).address)
            }
            Addresses::RoutingTypes | Addresses::Capabilities => Node::prefixed(qualified),
        }
    }

    /// Converts a queue's address back to its name; the inverse of [`node`](Self::node).
    pub(crate) fn name(&self, node: &str) -> String {
        match node.strip_prefix("/queues/") {
            Some(queue) if self.addresses == Addresses::Paths => {
                percent_decode_str(queue).decode_utf8_lossy().into_owned()
            }
            _ => node.to_owned(),
        }
    }

    /// Returns the [qualified](Self::qualified) name to publish to. For brokers without exchanges, that of an exchange
    /// is its name.
    pub(crate) fn target(&self, Address { exchange, routing_key }: &Address) -> String {
        if exchange.is_empty() {
            return self.qualified(routing_key);
        }
        if self.addresses != Addresses::Paths || is_path(exchange) {
            return self.qualified(exchange);
        }
        let [exchange, key] = [exchange, routing_key].map(|name| utf8_percent_encode(name, IN_NAME));
        format!("/exchanges/{exchange}/{key}")
    }

    /// Returns a piece of the broker's address syntax that `address` has beyond the limit.
    pub(crate) fn added_syntax(&self, address: &str, limit: &AddressLimit) -> Option<&'static str> {
        let (address, example) = match limit {
            AddressLimit::Like(example) => (address, example.as_str()),
            AddressLimit::Queue => {
                (self.temporary_prefix.and_then(|it| address.strip_prefix(it)).unwrap_or(address), "x")
            }
        };
        let words =
            |text: &str, wildcard| Node::prefixed(text).address.split('.').filter(|word| *word == wildcard).count();
        let separator = self.separators.iter().find(|it| address.matches(**it).count() > example.matches(**it).count());
        separator.or_else(|| self.wildcards.iter().find(|it| words(address, **it) > words(example, **it))).copied()
    }

    /// Returns whether an address is that of a temporary queue, if the broker has a prefix for those.
    pub(crate) fn is_temporary(&self, address: &str) -> bool {
        self.temporary_prefix.is_some_and(|prefix| address.starts_with(prefix))
    }

    /// Returns the node to receive from. A topic is refused: a link to it gets only what is published while it is
    /// attached.
    pub(crate) fn source<'a>(&self, qualified: &'a str, topic_prefix: Option<&str>) -> Result<Node<'a>, BrokerError> {
        let node = self.split(qualified);
        // ActiveMQ reads a list as a composite destination.
        let has_prefix = |prefix| qualified.split(',').any(|part| part.trim().starts_with(prefix));
        if topic_prefix.is_some_and(has_prefix) || node.kind == Some(NodeKind::Topic) {
            return Err(self.topic_as_source());
        }
        Ok(match self.addresses {
            _ if self.is_subscription(node) => node,
            Addresses::RoutingTypes | Addresses::Capabilities => node.with(NodeKind::Queue),
            _ => node,
        })
    }

    /// Returns whether an address is Artemis's `ADDRESS::QUEUE`, which selects one queue of any routing type.
    pub(crate) fn is_subscription(&self, node: Node<'_>) -> bool {
        self.addresses == Addresses::RoutingTypes && node.address.contains("::")
    }

    pub(crate) fn topic_as_source(&self) -> BrokerError {
        let cause = "it is a topic, so messages that are published while the bridge is stopped would never arrive";
        BrokerError::with_remedy(FaultKind::Other, cause, format!("receive from {}", self.subscription))
    }
}

fn is_path(name: &str) -> bool {
    name.starts_with("/queues/") || name.starts_with("/exchanges/")
}

/// Returns whether RabbitMQ ended the session because the user has no topic permission for this address's routing key.
pub(crate) fn forbids_topic(error: &BrokerError, to: &str) -> bool {
    let Some((exchange, key)) = to.strip_prefix("/exchanges/").and_then(|path| path.split_once('/')) else {
        return false;
    };
    let [exchange, key] = [exchange, key].map(|name| percent_decode_str(name).decode_utf8_lossy());
    let words = one_line(&format!("access to topic '{key}' in exchange '{exchange}'"));
    error.condition == UNAUTHORIZED && error.text().contains(&words)
}
