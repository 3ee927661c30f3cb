//! `[to]` of a route from MSMQ: where and how it publishes.

use super::body::BodyReading;
use super::draft::check_connector;
use super::framework::Unpack;
use super::priority::PriorityRule;
use super::properties::AmqpProperties;
use super::route::SecurityMode;
use super::target::Place;
use crate::config::connector::{Connectors, ExposedBroker, TargetForm};
use crate::config::names::routing_key::RoutingKeyTemplate;
use crate::config::reading::raw::Section;

/// `[to]` of a route to AMQP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AmqpTarget {
    /// The connector's name.
    pub connector: String,
    /// The exchange; empty for the default exchange, which treats the routing key as a queue name.
    pub exchange: String,
    /// The template for the routing key.
    pub routing_key: RoutingKeyTemplate,
    /// For an address of AMQP 1.0, `routing_key` is `to.address`, and `exchange` is empty.
    pub(crate) form: TargetForm,
    /// Present if the connector may not carry a decrypted body.
    pub(crate) exposed_broker: Option<ExposedBroker>,
    /// The template for the AMQP 1.0 group id.
    pub group_id: Option<RoutingKeyTemplate>,
    /// The content type; if `None`, derived from the body type.
    pub content_type: Option<String>,
    /// How bodies are converted.
    pub(crate) body: BodyReading,
    /// `headers`, `type`, `message_id` and `correlation_id`.
    pub(crate) properties: AmqpProperties,
    pub(crate) priority: Option<PriorityRule>,
    /// Maximum number of published but unconfirmed messages.
    pub max_in_flight: u16,
    /// Whether a message is published only after the one before it was confirmed.
    pub strict_order: bool,
    /// Whether transactional messages keep their order after a negative confirm.
    pub transactional_order: bool,
    /// Maximum size in bytes of an extension that is passed on as a header.
    pub extension_limit: u64,
    /// What happens to a message whose extension exceeds that limit.
    pub extension_policy: ExtensionPolicy,
    /// The framework whose headers in the extension become AMQP headers.
    pub unpack: Option<Unpack>,
    /// Whether endpoint addresses in those headers are rewritten for the broker.
    pub translate_addresses: bool,
}

/// `to.extension_policy`: what happens to a message whose extension is too large.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExtensionPolicy {
    /// Without the key: the message goes where `on_failure.refused` says, unless `to.unpack` has published all headers
    /// of the extension.
    Refuse,
    /// The message is published without the extension, with a header that gives its size.
    Omit,
    /// The message becomes a dead letter.
    DeadLetter,
}

pub(super) fn read_to_amqp(
    to: &Section<'_>,
    connectors: Option<&Connectors>,
    mode: SecurityMode,
    is_strict_by_default: bool,
) -> Option<AmqpTarget> {
    let properties = AmqpProperties::read(to);
    let priority = PriorityRule::read(to, u8::MAX);
    let transactional_order = to.flag("transactional_order").is_none_or(|flag| flag.value);
    let translate_addresses = super::framework::read_translation(to, "unpack");
    let body = BodyReading::read(to, mode);
    let connector = to.text("connector");
    match &connector {
        Some(connector) => check_connector(to, connector, connectors),
        None if !to.has("connector") => to.missing("connector", "write the name of a section [connectors.NAME]"),
        None => {}
    }
    let kind = connector.as_ref().and_then(|name| connectors?.kind_of(&name.value));
    let form = kind.map_or_else(|| TargetForm::guess(to), |kind| kind.target);
    let place = form.read(to);
    let content_type = to.text("content_type");
    if let Some(text) = content_type.as_ref().filter(|text| text.value.is_empty() || text.value.len() > 255) {
        to.error("content_type", text.line, "a content type has 1 to 255 bytes".to_owned());
    }
    let max_in_flight = to.integer("max_in_flight", 1..=65_535);
    let strict_order = to.flag("strict_order").map_or(is_strict_by_default, |flag| flag.value);
    let extension_limit = to.size("extension_limit", 0..=4 << 20).map_or(64 << 10, |size| size.value);
    let extension_policy =
        to.choice("extension_policy", &[("omit", ExtensionPolicy::Omit), ("dead-letter", ExtensionPolicy::DeadLetter)]);
    let unpack = to.choice("unpack", &Unpack::WORDS);
    to.finish();
    let Place { exchange, routing_key, group_id } = place?;
    let connector = connector?.value;
    Some(AmqpTarget {
        exposed_broker: connectors.and_then(|all| all.exposed.get(&connector).cloned()),
        connector,
        exchange,
        routing_key,
        form,
        group_id,
        content_type: content_type.map(|text| text.value),
        body,
        properties,
        priority,
        max_in_flight: max_in_flight.and_then(|number| u16::try_from(number.value).ok()).unwrap_or(512),
        strict_order,
        transactional_order,
        extension_limit,
        extension_policy: extension_policy.map_or(ExtensionPolicy::Refuse, |policy| policy.value),
        unpack: unpack.map(|unpack| unpack.value),
        translate_addresses,
    })
}
