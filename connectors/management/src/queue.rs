//! A queue, and how RabbitMQ combines its arguments, its policy and its operator policy.

use std::time::Duration;

use serde_json::Value;

use crate::responses::Table;
use crate::topic::Keys;

const LENGTH_LIMITS: [&str; 2] = ["max-length", "max-length-bytes"];
/// From this version on, quorum queues have a delivery limit by default, and a negative one stands for none.
const DEFAULT_LIMIT_SINCE: (u32, u32) = (4, 0);
const DEFAULT_DELIVERY_LIMIT: u64 = 20;
/// RabbitMQ 3 has no value for "no delivery limit", so `NServiceBus` sets this one instead.
const NO_DELIVERY_LIMIT: u64 = 100_000;
/// From this version on, quorum queues can delay returned messages, and wait for the consumers of a dead node.
const DELAYS_SINCE: (u32, u32) = (4, 3);
const DEFAULT_SEGMENT_BYTES: u64 = 500_000_000;

/// A queue. Its methods combine arguments, policy and operator policy as RabbitMQ does.
#[derive(Debug)]
pub struct Queue {
    pub(crate) name: String,
    pub(crate) kind: String,
    pub(crate) version: (u32, u32),
    pub(crate) is_durable: bool,
    pub(crate) is_temporary: bool,
    pub(crate) arguments: Table,
    /// The definitions of the operator policy and the policy, in that order.
    pub(crate) policies: Vec<Table>,
    pub(crate) doubt: Option<Doubt>,
    /// The broker's own `consumer_timeout`, if any consumer shows it.
    pub(crate) default_consumer_timeout: Option<u64>,
    pub(crate) consumer_tags: Vec<String>,
    /// The routing keys that each of its bindings lets in.
    pub(crate) bound_keys: Vec<Keys>,
}

/// Why a queue's settings do not prove that it accepts every message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    /// The API lists such a queue without its policy.
    Down,
    NotRunning,
    UnknownType,
    UnknownVersion,
    UnlistedPolicy,
    /// Only statistics show whether it has an operator policy, and they are missing or seconds old.
    OperatorPolicy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Overflow {
    DropHead,
    Reject,
    RejectAndDeadLetter,
}

/// What a policy says about a full queue.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OverflowRule {
    has_limit: bool,
    rejects: bool,
}

impl OverflowRule {
    pub(crate) fn of(Table(policy): &Table) -> Self {
        let has_limit = LENGTH_LIMITS.iter().any(|key| policy.contains_key(*key));
        Self { has_limit, rejects: policy.get("overflow").is_some_and(rejects) }
    }
}

fn rejects(overflow: &Value) -> bool {
    overflow != "drop-head"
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

    /// Returns whether it is a stream.
    pub fn is_stream(&self) -> bool {
        self.kind == "stream"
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
        self.why_may_reject().is_some()
    }

    /// Returns whether it removes its oldest messages when it is full.
    pub fn drops_head(&self) -> bool {
        self.when_full() == Some(Overflow::DropHead)
    }

    /// Returns how long a message may wait in it.
    pub fn message_ttl(&self) -> Option<Duration> {
        self.least("message-ttl").map(Duration::from_millis)
    }

    /// Returns after how long without use it is deleted.
    pub fn expires(&self) -> Option<Duration> {
        self.least("expires").map(Duration::from_millis)
    }

    /// Returns how often it delivers a message again before it gives up. A limit of 100,000 or more counts as none.
    pub fn delivery_limit(&self) -> Option<u64> {
        let mut limits = self.values("delivery-limit").filter_map(Value::as_i64).peekable();
        let limit = match (self.version >= DEFAULT_LIMIT_SINCE, limits.peek()) {
            (true, None) => Some(DEFAULT_DELIVERY_LIMIT),
            (true, Some(_)) => self.least("delivery-limit"),
            (false, _) => limits.min().map(|limit| u64::try_from(limit).unwrap_or(0)),
        };
        limit.filter(|limit| self.is_quorum() && *limit < NO_DELIVERY_LIMIT)
    }

    /// Returns how many bytes a stream is certain to keep, if it does not keep everything. It deletes whole segments.
    pub fn retention(&self) -> Option<u64> {
        let size = |key| self.of_policy_first(key).and_then(Value::as_u64);
        let segment = size("stream-max-segment-size-bytes").unwrap_or(DEFAULT_SEGMENT_BYTES);
        let by_size = size("max-length-bytes").map(|limit| limit.saturating_sub(segment));
        self.of_policy_first("max-age").map(|_| 0).or(by_size).filter(|_| self.kind == "stream")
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

    /// Returns whether the API shows its policy, and its type is one whose settings this crate knows.
    pub const fn has_known_settings(&self) -> bool {
        matches!(self.doubt, None | Some(Doubt::OperatorPolicy))
    }

    /// Returns whether it holds back a returned message for a while, and delivers later ones meanwhile.
    pub fn delays_returns(&self) -> bool {
        let kind = self.of_policy_first("delayed-retry-type").and_then(Value::as_str);
        self.has_delays()
            && matches!(kind, Some("all" | "failed" | "returned"))
            && self.least("delayed-retry-min") > Some(0)
    }

    /// Returns whether it waits for the consumer of a dead node for the broker's `consumer_disconnected_timeout`, which
    /// the API does not show.
    pub fn has_default_disconnected_timeout(&self) -> bool {
        self.has_delays() && self.least("consumer-disconnected-timeout").is_none()
    }

    /// Returns whether it is a classic queue with priorities.
    pub fn has_max_priority(&self) -> bool {
        self.kind == "classic" && self.arguments.0.get("x-max-priority").and_then(Value::as_u64) > Some(0)
    }

    /// Returns the tags of its consumers.
    pub fn consumer_tags(&self) -> &[String] {
        &self.consumer_tags
    }

    /// Returns the end of a sentence about the queue.
    pub(crate) fn why_may_reject(&self) -> Option<&'static str> {
        Some(match self.doubt {
            Some(Doubt::Down | Doubt::NotRunning) => "is not running",
            Some(Doubt::UnknownType) => "has a type that the bridge does not know",
            _ if self.when_full().is_some_and(|it| it != Overflow::DropHead) => "may reject messages when it is full",
            Some(Doubt::UnknownVersion) => "is on a version of RabbitMQ that the bridge does not know",
            Some(Doubt::UnlistedPolicy) => "has a policy that the API does not list",
            Some(Doubt::OperatorPolicy) => "may have an operator policy that makes it reject messages",
            None => return None,
        })
    }

    /// Returns whether an operator policy with this rule could make it reject messages.
    pub(crate) fn could_reject_with(&self, rule: OverflowRule) -> bool {
        (rule.has_limit || self.has_length_limit()) && (rule.rejects || self.values("overflow").any(rejects))
    }

    /// Returns `None` if it has no length limit.
    pub(crate) fn when_full(&self) -> Option<Overflow> {
        self.has_length_limit().then(|| self.overflow())
    }

    /// Returns whether it removes messages that no consumer has rejected.
    pub(crate) fn removes_messages(&self) -> bool {
        self.drops_head() || self.message_ttl().is_some() || self.delivery_limit().is_some()
    }

    /// Returns whether it holds each dead letter until another queue has confirmed it.
    pub fn retries_dead_letters(&self) -> bool {
        let is_wanted = self.values("dead-letter-strategy").next().is_some_and(|it| it == "at-least-once");
        is_wanted && self.is_quorum() && self.overflow() == Overflow::Reject && self.dead_letters().is_some()
    }

    /// Of several limits, the lowest applies.
    pub(crate) fn least(&self, key: &str) -> Option<u64> {
        self.values(key).filter_map(Value::as_u64).min()
    }

    fn has_delays(&self) -> bool {
        self.is_quorum() && self.version >= DELAYS_SINCE
    }

    fn overflow(&self) -> Overflow {
        let value = if self.is_quorum() { self.of_policy_first("overflow") } else { self.values("overflow").next() };
        match value.and_then(Value::as_str) {
            None | Some("drop-head") => Overflow::DropHead,
            // A quorum queue does not know this one, and falls back to its default.
            Some("reject-publish-dlx") if self.is_quorum() => Overflow::DropHead,
            Some("reject-publish-dlx") => Overflow::RejectAndDeadLetter,
            Some(_) => Overflow::Reject,
        }
    }

    /// A stream's limits are its retention.
    fn has_length_limit(&self) -> bool {
        self.kind != "stream" && LENGTH_LIMITS.into_iter().any(|key| self.least(key).is_some())
    }

    fn of_policy_first(&self, key: &str) -> Option<&Value> {
        self.of_policies(key).next().or_else(|| self.argument(key))
    }

    /// Returns the values of a setting, that of the argument first.
    fn values(&self, key: &str) -> impl Iterator<Item = &Value> {
        self.argument(key).into_iter().chain(self.of_policies(key))
    }

    fn argument(&self, key: &str) -> Option<&Value> {
        self.arguments.0.get(&format!("x-{key}"))
    }

    fn of_policies(&self, key: &str) -> impl Iterator<Item = &Value> {
        self.policies.iter().filter_map(move |policy| policy.0.get(key))
    }
}
