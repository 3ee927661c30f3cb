//! The queues, exchanges and bindings of a virtual host, with the effect of their policies.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

use serde_json::Value;

use crate::key_index::KeyIndex;
use crate::queue::{Doubt, OverflowRule, Queue};
use crate::responses::{QueueRow, Responses, Table};
use crate::topic::Keys;

/// The versions whose rules this crate knows. A new minor version counts, because the reasons for which a queue rejects
/// a message are the same in RabbitMQ's source from 3.10 to 4.4.
const KNOWN_VERSIONS: Range<(u32, u32)> = (3, 10)..(5, 0);
/// The states of a queue that accepts messages. Their names depend on the version and on the kind of listing.
const RUNNING: [&str; 4] = ["running", "live", "idle", "flow"];

/// A virtual host at one moment. Its parts are read one after the other, so a binding can lead to an unknown queue.
#[derive(Debug)]
pub struct Topology {
    version: (u32, u32),
    shows_consumers: bool,
    hides_operator_policies: bool,
    /// The API may list neither the policy nor the bindings of such a queue.
    pub(crate) has_down_queue: bool,
    pub(crate) queues: HashMap<String, Queue>,
    pub(crate) exchanges: HashMap<String, Exchange>,
}

#[derive(Debug)]
pub(crate) struct Exchange {
    pub(crate) kind: String,
    pub(crate) alternate: Option<String>,
    bindings: KeyIndex<Binding>,
}

impl Exchange {
    /// Returns the bindings that can match one of `keys`, and possibly others.
    pub(crate) fn bindings_for(&self, keys: &Keys) -> Vec<&Binding> {
        match self.kind.as_str() {
            "direct" | "topic" => self.bindings.candidates(keys).collect(),
            _ => self.bindings.values().iter().collect(),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Binding {
    pub(crate) key: String,
    pub(crate) destination: String,
    pub(crate) is_to_queue: bool,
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

    /// Returns a sentence for each thing that can't be seen, with its consequence and the remedy. `needs_consumers`
    /// says whether the caller uses what queues report of their consumers.
    pub fn unseen(&self, needs_consumers: bool) -> Vec<String> {
        let (major, minor) = self.version;
        let version = format!(
            "the bridge does not know the rules of RabbitMQ {major}.{minor}, so warnings may be wrong or missing, and \
             ordered messages wait for each confirm; use RabbitMQ 3.10 to 4.x, or a later release of the bridge that \
             knows this version"
        );
        let sentences = [
            (!KNOWN_VERSIONS.contains(&self.version), version.as_str()),
            (
                // Every virtual host has the default exchange.
                self.exchanges.is_empty(),
                "the API lists nothing of the virtual host, so no queue is checked; give its user a permission for the \
                 virtual host",
            ),
            (
                self.hides_operator_policies,
                "without statistics, RabbitMQ does not show which queues have an operator policy, so its limits can \
                 discard messages without a warning; enable the statistics, or use RabbitMQ 4.2.5 or later \
                 without enable_queue_totals",
            ),
            (
                needs_consumers && !self.shows_consumers,
                "without statistics, RabbitMQ does not show consumers, so its own consumer timeout is not checked; \
                 keep consumer_timeout above from.settle_after",
            ),
            (
                self.has_down_queue,
                "RabbitMQ does not show the policy and bindings of a queue that is down, so such queues are not \
                 checked; start their nodes",
            ),
        ];
        sentences.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned()).collect()
    }
}

impl From<Responses> for Topology {
    fn from(responses: Responses) -> Self {
        let shows_consumers = responses.consumers.is_some();
        let hides_operator_policies = responses.lacks_operator_policies() && !shows_consumers;
        let Responses { overview, queues, exchanges, bindings, policies, operator_policies, consumers, statistics } =
            responses;
        let mut numbers = overview.rabbitmq_version.split('.').map(|number| number.parse().unwrap_or(0));
        let version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
        let policies = Policies {
            ordinary: policies.into_iter().map(|row| (row.name, row.definition)).collect(),
            operator_rules: operator_policies.iter().map(|row| OverflowRule::of(&row.0.definition)).collect(),
            operator: operator_policies.into_iter().map(|row| (row.0.name, row.0.definition)).collect(),
            operator_of_queue: statistics
                .into_iter()
                .filter_map(|row| Some((row.name, row.operator_policy?)))
                .collect(),
        };

        let mut queues: HashMap<_, _> =
            queues.into_iter().map(|row| (row.name.clone(), policies.queue(row, version))).collect();
        let mut consumer_timeout = None;
        for consumer in consumers.into_iter().flatten() {
            let Some(queue) = queues.get_mut(&consumer.queue.name) else { continue };
            if queue.least("consumer-timeout").is_none() {
                consumer_timeout = consumer_timeout.or(consumer.consumer_timeout.as_u64());
            }
            queue.consumer_tags.push(consumer.consumer_tag.as_str().unwrap_or_default().to_owned());
        }
        for queue in queues.values_mut() {
            queue.default_consumer_timeout = consumer_timeout;
        }

        let mut by_source = HashMap::<_, Vec<_>>::new();
        for row in bindings.into_iter().filter(|row| !row.source.is_empty()) {
            by_source.entry(row.source).or_default().push(Binding {
                key: row.routing_key,
                destination: row.destination,
                is_to_queue: row.destination_type == "queue",
            });
        }
        let mut by_name = HashMap::new();
        for row in exchanges {
            let of_policy = row.policy.and_then(|name| policies.ordinary.get(&name));
            let alternate =
                [Some(&row.arguments), of_policy].into_iter().flatten().find_map(|it| it.0.get("alternate-exchange"));
            let alternate = alternate.and_then(Value::as_str).map(str::to_owned);
            let bindings = by_source.remove(&row.name).unwrap_or_default();
            for binding in bindings.iter().filter(|binding| binding.is_to_queue) {
                let Some(queue) = queues.get_mut(&binding.destination) else { continue };
                queue.bound_keys.push(match row.kind.as_str() {
                    "direct" => Keys::One(binding.key.clone()),
                    "topic" => Keys::of_pattern(&binding.key),
                    _ => Keys::of_pattern("#"),
                });
            }
            let bindings = KeyIndex::new(bindings, |binding| &binding.key);
            // An exchange can be on two pages, and the first has taken its bindings.
            by_name.entry(row.name).or_insert(Exchange { kind: row.kind, alternate, bindings });
        }
        let has_down_queue = queues.values().any(|queue| queue.doubt == Some(Doubt::Down));
        Self { version, shows_consumers, hides_operator_policies, has_down_queue, queues, exchanges: by_name }
    }
}

/// The definitions of policies, by name.
struct Policies {
    ordinary: HashMap<String, Table>,
    operator: HashMap<String, Table>,
    /// What the operator policies say about overflow. There can be one policy for each queue, but only four rules.
    operator_rules: BTreeSet<OverflowRule>,
    operator_of_queue: HashMap<String, String>,
}

impl Policies {
    fn queue(&self, row: QueueRow, version: (u32, u32)) -> Queue {
        let is_resolved = row.effective_policy_definition.is_some();
        let ordinary = row.policy.filter(|name| !name.is_empty() && !is_resolved).map(|name| self.ordinary.get(&name));
        let operator = self.operator_of_queue.get(&row.name).and_then(|name| self.operator.get(name));
        let by_names = || operator.into_iter().chain(ordinary.flatten()).cloned().collect();
        let (kind, state) = (row.kind.unwrap_or_default(), row.state.unwrap_or_default());
        let is_known = row.arguments.is_some() && ["classic", "quorum", "stream"].contains(&kind.as_str());
        let queue = Queue {
            name: row.name,
            kind,
            version,
            is_durable: row.durable != Some(false),
            is_temporary: row.auto_delete == Some(true) || row.exclusive == Some(true),
            arguments: row.arguments.unwrap_or_default(),
            policies: row.effective_policy_definition.map_or_else(by_names, |effective| vec![effective]),
            doubt: None,
            default_consumer_timeout: None,
            consumer_tags: Vec::new(),
            bound_keys: Vec::new(),
        };
        let is_running = RUNNING.contains(&state.as_str());
        let doubts = [
            (Doubt::Down, state == "down" && !is_resolved),
            (Doubt::NotRunning, !is_running),
            (Doubt::UnknownType, !is_known),
            (Doubt::UnknownVersion, !KNOWN_VERSIONS.contains(&version)),
            (Doubt::UnlistedPolicy, matches!(ordinary, Some(None))),
            (
                Doubt::OperatorPolicy,
                !is_resolved && self.operator_rules.iter().any(|rule| queue.could_reject_with(*rule)),
            ),
        ];
        Queue { doubt: doubts.into_iter().find_map(|(doubt, applies)| applies.then_some(doubt)), ..queue }
    }
}
