//! What differs between brokers where AMQP 1.0 leaves a choice, in one table.

use connector_api::FaultKind;
use fe2o3_amqp::types::performatives::Open;
use fe2o3_amqp::types::primitives::{Symbol, Value};

use crate::error::{BrokerError, NOT_FOUND, UNAUTHORIZED};
use crate::message_form::MessageRules;
use crate::message_form::expiry::ExpiryRules;
use crate::message_form::limits::Limits;
use crate::message_form::property_values::{BinarySupport, PropertyTypes};

/// A family of brokers that speak AMQP 1.0 alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BrokerKind {
    /// A broker of which only the specification is assumed.
    Standard,
    /// RabbitMQ 4.
    RabbitMq,
    /// Azure Service Bus.
    ServiceBus,
    /// Apache Artemis, and Red Hat AMQ Broker.
    Artemis,
    /// Apache ActiveMQ Classic, and Amazon MQ for ActiveMQ.
    ActiveMq,
    /// IBM MQ.
    IbmMq,
}

impl BrokerKind {
    /// All kinds, with their names in the configuration.
    pub const NAMES: &[(&str, Self)] = &[
        ("standard", Self::Standard),
        ("rabbitmq", Self::RabbitMq),
        ("service-bus", Self::ServiceBus),
        ("artemis", Self::Artemis),
        ("activemq", Self::ActiveMq),
        ("ibm-mq", Self::IbmMq),
    ];

    /// Returns the kind's name in the configuration.
    pub fn name(self) -> &'static str {
        Self::NAMES.iter().find(|(_, kind)| *kind == self).map_or("", |(name, _)| name)
    }

    /// Identifies a broker by its `open` frame and the SASL mechanisms that it offered.
    pub(crate) fn of(open: &Open, mechanisms: &[String]) -> Result<Self, BrokerError> {
        match (property(open, "product"), property(open, "version")) {
            (Some("RabbitMQ"), Some(version)) if version.starts_with("3.") => Err(BrokerError::with_remedy(
                FaultKind::Connection,
                format!(
                    "this is RabbitMQ {version}, whose plugin rabbitmq_amqp1_0 accepts unroutable messages, so they would be lost"
                ),
                "set type = \"amqp091\", or upgrade to RabbitMQ 4",
            )),
            (Some("RabbitMQ"), _) => Ok(Self::RabbitMq),
            (Some("apache-activemq-artemis"), _) => Ok(Self::Artemis),
            (Some("ActiveMQ"), _) => Ok(Self::ActiveMq),
            (Some(product), _) if product.starts_with("IBM MQ") => Ok(Self::IbmMq),
            // Service Bus sends no properties.
            (None, _) if is_gateway(&open.container_id) || mechanisms.iter().any(|name| name == "MSSBCBS") => {
                Ok(Self::ServiceBus)
            }
            _ => Ok(Self::Standard),
        }
    }

    pub(crate) const fn dialect(self) -> &'static Dialect {
        match self {
            Self::Standard => &STANDARD,
            Self::RabbitMq => &RABBITMQ,
            Self::ServiceBus => &SERVICE_BUS,
            Self::Artemis => &ARTEMIS,
            Self::ActiveMq => &ACTIVEMQ,
            Self::IbmMq => &IBM_MQ,
        }
    }
}

/// Returns a text property of a broker's `open` frame.
pub(crate) fn property<'a>(open: &'a Open, name: &str) -> Option<&'a str> {
    match open.properties.as_ref()?.get(&Symbol::from(name))? {
        Value::String(text) | Value::Symbol(Symbol(text)) => Some(text),
        _ => None,
    }
}

/// Returns whether a container id is that of a Service Bus gateway, such as `840f4a5f7c20441e82256fc7d0d1ef77_G9`.
fn is_gateway(container_id: &str) -> bool {
    container_id
        .split_once("_G")
        .is_some_and(|(id, _)| id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// How a broker tells queues from topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Addresses {
    /// It interprets the name, with any prefix.
    Literal,
    /// By `/queues/` and `/exchanges/`. One link serves all addresses.
    Paths,
    /// Each name is one entity that exists beforehand.
    Entities,
    /// By the routing types of the address, which a link's capability may extend.
    RoutingTypes,
    /// By the link's capability alone.
    Capabilities,
}

/// How to find out whether a node exists, without creating it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lookup {
    Link,
    Management,
    Impossible,
}

/// One row of the table.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a column of the table")]
pub(crate) struct Dialect {
    pub(crate) kind: BrokerKind,
    pub(crate) addresses: Addresses,
    /// Texts, and words between dots, that change the meaning of an address.
    pub(crate) separators: &'static [&'static str],
    pub(crate) wildcards: &'static [&'static str],
    pub(crate) lookup: Lookup,
    /// The broker rejects messages with the condition `failed` for any cause. These parts of the description stand for a
    /// standard condition.
    pub(crate) failures: &'static [(&'static str, &'static str)],
    /// What to receive from instead of a topic.
    pub(crate) subscription: &'static str,
    /// The prefix of temporary queues, if a deleted one is reported with another condition than `not-found`.
    pub(crate) temporary_prefix: Option<&'static str>,
    /// `released` means that no queue is bound, and `rejected` without an error that a queue is full.
    pub(crate) routes_by_bindings: bool,
    /// Every redelivery is marked, also after `released` or a restart.
    pub(crate) marks_redeliveries: bool,
    /// Settlements wait in the session; only an echo or a detach shows that the queue has them.
    pub(crate) holds_back_settlements: bool,
    pub(crate) has_streams: bool,
    /// A container id has at most 256 letters, digits and few other characters.
    pub(crate) restricts_container_id: bool,
    /// Unsettled messages and sessions are locked for a limited time.
    pub(crate) locks_deliveries: bool,
    /// If `rejected` is not supported: the suffix of the queue that refused messages are moved to.
    pub(crate) backout_suffix: Option<&'static str>,
    pub(crate) messages: MessageRules,
}

const STANDARD: Dialect = Dialect {
    kind: BrokerKind::Standard,
    addresses: Addresses::Literal,
    separators: &[],
    wildcards: &[],
    lookup: Lookup::Link,
    failures: &[],
    subscription: "a queue that subscribes to it",
    temporary_prefix: None,
    routes_by_bindings: false,
    marks_redeliveries: false,
    holds_back_settlements: false,
    has_streams: false,
    restricts_container_id: false,
    locks_deliveries: false,
    backout_suffix: None,
    messages: MessageRules::STANDARD,
};

/// Source: "AMQP 1.0" in RabbitMQ's documentation.
const RABBITMQ: Dialect = Dialect {
    kind: BrokerKind::RabbitMq,
    addresses: Addresses::Paths,
    routes_by_bindings: true,
    marks_redeliveries: true,
    holds_back_settlements: true,
    has_streams: true,
    messages: MessageRules {
        converts_to_amqp091: true,
        // RabbitMQ counts `ttl` from the arrival in a queue and removes it from dead letters. It neither reads nor
        // changes `absolute-expiry-time` (mc_amqp.erl).
        expiry: ExpiryRules {
            expires_by_ttl_alone: true,
            keeps_past_expiry: true,
            dead_letter_annotation: Some("x-opt-deaths"),
            ..ExpiryRules::STANDARD
        },
        ..MessageRules::STANDARD
    },
    ..STANDARD
};

/// Source: "AMQP 1.0 in Azure Service Bus and Event Hubs protocol guide".
const SERVICE_BUS: Dialect = Dialect {
    kind: BrokerKind::ServiceBus,
    addresses: Addresses::Entities,
    subscription: "TOPIC/subscriptions/NAME",
    locks_deliveries: true,
    messages: MessageRules {
        // The service rejects binary values (azure-sdk-for-net, issue 43181), and the .NET SDK throws on a map in an
        // annotation (AmqpAnnotatedMessageConverter.cs).
        property_types: Some(PropertyTypes { binary: BinarySupport::None, has_timestamps: true }),
        // It stores every message. It returns `durable` as it was sent, but its SDKs omit the field.
        is_durable_by_default: true,
        // Dead letters do not expire, and may be forwarded ("Service Bus dead-letter queues").
        expiry: ExpiryRules {
            unlimited_ttl: Some(u32::MAX),
            dead_letter_annotation: Some("x-opt-deadletter-source"),
            dead_letter_suffix: Some("/$DeadLetterQueue"),
            ..ExpiryRules::STANDARD
        },
        // "Service Bus quotas", which has no limit for the correlation id.
        limits: Some(Limits { property: 32_767, all_properties: 65_536, id: 128 }),
        ..MessageRules::STANDARD
    },
    ..STANDARD
};

/// Source: `ProtonServerReceiverContext` and `DefaultSenderController` of Artemis 2.44.
const ARTEMIS: Dialect = Dialect {
    kind: BrokerKind::Artemis,
    addresses: Addresses::RoutingTypes,
    separators: &["://", "::"],
    wildcards: &["*", "#"],
    lookup: Lookup::Management,
    failures: &[("AMQ119002", NOT_FOUND), ("AMQ229032", UNAUTHORIZED)],
    subscription: "a durable subscription queue, written ADDRESS::QUEUE",
    // Seen with Qpid JMS 1.15.
    messages: MessageRules { marks_false_text: true, ..MessageRules::STANDARD },
    ..STANDARD
};

/// Source: `AmqpSession` and `AmqpSupport` of ActiveMQ 5.17.
const ACTIVEMQ: Dialect = Dialect {
    kind: BrokerKind::ActiveMq,
    separators: &["://", ",", "?"],
    wildcards: &["*", ">"],
    lookup: Lookup::Impossible,
    failures: &[("is not authorized to", UNAUTHORIZED)],
    subscription: "a queue of a virtual topic, such as Consumer.mqbridge.VirtualTopic.NAME",
    temporary_prefix: Some("temp-queue://"),
    messages: MessageRules {
        // Its transformers copy properties and annotations into a JMS message (InboundTransformer.java). They fail on
        // timestamps and nested values, and `jms` turns binary values into text.
        property_types: Some(PropertyTypes { binary: BinarySupport::MayEscape, has_timestamps: false }),
        // Seen with Qpid JMS 1.15.
        marks_false_text: true,
        // With the default transformer, dead letters keep their original bytes, also when they are moved back. The
        // transformer `jms` casts the remaining time to 32 bits (JMSMappingOutboundTransformer.java).
        expiry: ExpiryRules {
            unlimited_ttl: Some(0),
            may_wrap_ttl: true,
            keeps_past_expiry: true,
            ..ExpiryRules::STANDARD
        },
        ..MessageRules::STANDARD
    },
    ..STANDARD
};

/// Source: "AMQP 1.0 support" in the documentation of IBM MQ 9.2.
const IBM_MQ: Dialect = Dialect {
    kind: BrokerKind::IbmMq,
    addresses: Addresses::Capabilities,
    separators: &["://", "/"],
    subscription: "the destination queue of an administrative subscription",
    restricts_container_id: true,
    backout_suffix: Some(".BACKOUT"),
    messages: MessageRules {
        // "Mapping AMQP fields onto IBM MQ fields": it rejects message annotations, names that are not Java identifiers,
        // and uuid and ulong ids. MQ programs cannot read a data section.
        needs_jms_properties: true,
        needs_value_body: true,
        allows_numeric_ids: false,
        expiry: ExpiryRules { unlimited_ttl: Some(u32::MAX), ..ExpiryRules::STANDARD },
        ..MessageRules::STANDARD
    },
    ..STANDARD
};
