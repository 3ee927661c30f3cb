//! The queues, exchanges and bindings of a virtual host, with the effect of their policies.

use std::collections::HashMap;
use std::time::Duration;

use serde_json::Value;

use crate::responses::{QueueRow, Responses, Table};

const LENGTH_LIMITS: [&str; 2] = ["max-length", "max-length-bytes"];
/// The delivery limit of quorum queues from RabbitMQ 4.0 on, unless they set another.
const DEFAULT_DELIVERY_LIMIT: u64 = 20;

/// A virtual host at one moment. Its parts are read one after the other, so a binding can lead to an unknown queue.
#[derive(Debug)]
pub struct Topology {
    version: (u32, u32),
    pub(crate) queues: HashMap<String, Queue>,
    pub(crate) exchanges: HashMap<String, Exchange>,
}

#[derive(Debug)]
pub(crate) struct Exchange {
    pub(crate) kind: String,
    pub(crate) alternate: Option<String>,
    pub(crate) bindings: Vec<Binding>,
}

#[derive(Debug)]
pub(crate) struct Binding {
    pub(crate) key: String,
    pub(crate) destination: String,
    pub(crate) is_to_queue: bool,
}

/// A queue. Its methods combine arguments, policy and operator policy as RabbitMQ does.
#[derive(Debug)]
pub struct Queue {
    name: String,
    kind: String,
    is_durable: bool,
    is_temporary: bool,
    arguments: Table,
    /// The definitions of the policy and the operator policy.
    policies: Vec<Table>,
    certainty: Certainty,
    default_delivery_limit: Option<u64>,
    /// The broker's own `consumer_timeout`, if any consumer shows it.
    default_consumer_timeout: Option<u64>,
    consumer_tags: Vec<String>,
}

/// How much of a queue's limits the API has shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Certainty {
    Complete,
    /// An operator policy may have set a length limit since the last statistics. It can't set the overflow.
    OverflowOnly,
    None,
}

impl Topology {
    /// Returns the major and minor version of RabbitMQ.
    pub const fn version(&self) -> (u32, u32) {
        self.version
    }

    /// Returns a queue by name.
    pub fn queue(&self, name: &str) -> Option<&Queue> {
        self.queues.get(name)
    }

    /// Returns whether there is an exchange with this name.
    pub fn has_exchange(&self, name: &str) -> bool {
        self.exchanges.contains_key(name)
    }
}

impl From<Responses> for Topology {
    fn from(responses: Responses) -> Self {
        let Responses { overview, queues, exchanges, bindings, policies, operator_policies, consumers, statistics } =
            responses;
        let mut numbers = overview.rabbitmq_version.split('.').map(|number| number.parse().unwrap_or(0));
        let version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
        let policies = Policies {
            ordinary: policies.into_iter().map(|row| (row.name, row.definition)).collect(),
            operator: operator_policies.into_iter().map(|row| (row.0.name, row.0.definition)).collect(),
            operator_of_queue: statistics
                .into_iter()
                .filter_map(|row| Some((row.name, row.operator_policy?)))
                .collect(),
        };

        let mut queues: HashMap<_, _> =
            queues.into_iter().map(|row| (row.name.clone(), policies.queue(row, version))).collect();
        let mut consumer_timeout = None;
        for consumer in consumers {
            let Some(queue) = queues.get_mut(&consumer.queue.name) else { continue };
            if queue.least("consumer-timeout").is_none() {
                consumer_timeout = consumer_timeout.or(consumer.consumer_timeout.as_u64());
            }
            queue.consumer_tags.push(consumer.consumer_tag.as_str().unwrap_or_default().to_owned());
        }
        for queue in queues.values_mut() {
            queue.default_consumer_timeout = consumer_timeout;
        }

        let mut by_name = HashMap::new();
        for row in exchanges {
            let of_policy = row.policy.and_then(|name| policies.ordinary.get(&name));
            let alternate =
                [Some(&row.arguments), of_policy].into_iter().flatten().find_map(|it| it.0.get("alternate-exchange"));
            let alternate = alternate.and_then(Value::as_str).map(str::to_owned);
            by_name.insert(row.name, Exchange { kind: row.kind, alternate, bindings: Vec::new() });
        }
        for row in bindings.into_iter().filter(|row| !row.source.is_empty()) {
            let binding = Binding {
                key: row.routing_key,
                destination: row.destination,
                is_to_queue: row.destination_type == "queue",
            };
            if let Some(exchange) = by_name.get_mut(&row.source) {
                exchange.bindings.push(binding);
            }
        }
        Self { version, queues, exchanges: by_name }
    }
}

/// The definitions of policies, by name.
struct Policies {
    ordinary: HashMap<String, Table>,
    operator: HashMap<String, Table>,
    operator_of_queue: HashMap<String, String>,
}

impl Policies {
    fn queue(&self, row: QueueRow, version: (u32, u32)) -> Queue {
        let (policies, certainty) = match row.effective_policy_definition {
            Some(effective) => (vec![effective], Certainty::Complete),
            None => self.by_names(&row.name, row.policy.as_deref()),
        };
        let kind = row.kind.unwrap_or_default();
        let is_known = row.arguments.is_some() && ["classic", "quorum", "stream"].contains(&kind.as_str());
        Queue {
            name: row.name,
            is_durable: row.durable != Some(false),
            is_temporary: row.auto_delete == Some(true) || row.exclusive == Some(true),
            arguments: row.arguments.unwrap_or_default(),
            policies,
            certainty: if is_known { certainty } else { Certainty::None },
            default_delivery_limit: (kind == "quorum" && version >= (4, 0)).then_some(DEFAULT_DELIVERY_LIMIT),
            default_consumer_timeout: None,
            consumer_tags: Vec::new(),
            kind,
        }
    }

    fn by_names(&self, queue: &str, policy: Option<&str>) -> (Vec<Table>, Certainty) {
        let ordinary = policy.filter(|name| !name.is_empty()).map(|name| self.ordinary.get(name));
        let operator = self.operator_of_queue.get(queue).and_then(|name| self.operator.get(name));
        let any_sets = |key| self.operator.values().any(|definition| definition.0.contains_key(key));
        let certainty = if matches!(ordinary, Some(None)) || any_sets("overflow") {
            Certainty::None
        } else if LENGTH_LIMITS.into_iter().any(any_sets) {
            Certainty::OverflowOnly
        } else {
            Certainty::Complete
        };
        (ordinary.flatten().into_iter().chain(operator).cloned().collect(), certainty)
    }
}

impl Queue {
    /// Returns the name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns whether it is a quorum queue.
    pub fn is_quorum(&self) -> bool {
        self.kind == "quorum"
    }

    /// Returns whether it survives a restart of the broker.
    pub const fn is_durable(&self) -> bool {
        self.is_durable
    }

    /// Returns whether it is deleted with its connection or its last consumer.
    pub const fn is_temporary(&self) -> bool {
        self.is_temporary
    }

    /// Returns whether it may answer a message with a negative confirm because it is full. In doubt, it may.
    pub fn may_reject(&self) -> bool {
        let rejects = self.values("overflow").any(|overflow| overflow != "drop-head");
        match self.certainty {
            Certainty::Complete => rejects && self.has_length_limit(),
            Certainty::OverflowOnly => rejects,
            Certainty::None => true,
        }
    }

    /// Returns whether it removes its oldest messages when it is full.
    pub fn drops_head(&self) -> bool {
        // A quorum queue does not know `reject-publish-dlx`, and falls back to its default.
        let drops = |overflow: &Value| overflow == "drop-head" || self.is_quorum() && overflow == "reject-publish-dlx";
        self.has_length_limit() && self.values("overflow").next().is_none_or(drops)
    }

    /// Returns how long a message may wait in it.
    pub fn message_ttl(&self) -> Option<Duration> {
        self.least("message-ttl").map(Duration::from_millis)
    }

    /// Returns after how long without use it is deleted.
    pub fn expires(&self) -> Option<Duration> {
        self.least("expires").map(Duration::from_millis)
    }

    /// Returns how often it delivers a message again before it gives up.
    pub fn delivery_limit(&self) -> Option<u64> {
        // A negative limit switches the default off.
        let default = self.default_delivery_limit.filter(|_| self.values("delivery-limit").next().is_none());
        self.least("delivery-limit").or(default).filter(|_| self.is_quorum())
    }

    /// Returns its dead-letter exchange, and the routing key if that is fixed.
    pub fn dead_letters(&self) -> Option<(&str, Option<&str>)> {
        let text = |key| self.values(key).find_map(Value::as_str);
        Some((text("dead-letter-exchange")?, text("dead-letter-routing-key")))
    }

    /// Returns how long a delivery may stay unacknowledged, if the API shows it.
    pub fn consumer_timeout(&self) -> Option<Duration> {
        self.least("consumer-timeout").or(self.default_consumer_timeout).map(Duration::from_millis)
    }

    /// Returns whether only one consumer at a time gets messages.
    pub fn has_single_active_consumer(&self) -> bool {
        self.arguments.0.get("x-single-active-consumer") == Some(&Value::Bool(true))
    }

    /// Returns whether it is a classic queue with priorities.
    pub fn has_max_priority(&self) -> bool {
        self.kind == "classic" && self.arguments.0.get("x-max-priority").and_then(Value::as_u64) > Some(0)
    }

    /// Returns the tags of its consumers.
    pub fn consumer_tags(&self) -> &[String] {
        &self.consumer_tags
    }

    /// A stream's limits are its retention.
    fn has_length_limit(&self) -> bool {
        self.kind != "stream" && LENGTH_LIMITS.into_iter().any(|key| self.least(key).is_some())
    }

    /// Returns the values of a setting, that of the argument first.
    fn values<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a Value> {
        let of_policies = self.policies.iter().filter_map(move |policy| policy.0.get(key));
        self.arguments.0.get(&format!("x-{key}")).into_iter().chain(of_policies)
    }

    /// Of several limits, the lowest applies.
    fn least(&self, key: &str) -> Option<u64> {
        self.values(key).filter_map(Value::as_u64).min()
    }
}
