//! The keys of `[to]` that name a route's target in the broker, and what depends on their form.

use std::fmt;

use super::amqp_target::AmqpTarget;
use super::properties::require_schema;
use crate::config::connector::{BrokerKind, TargetForm};
use crate::config::names::pasted_address::BrokerName;
use crate::config::names::routing_key::{Placeholder, RoutingKeyTemplate};
use crate::config::names::{address, pasted_address, reply_to};
use crate::config::reading::raw::Section;

/// The fields of [`AmqpTarget`] that depend on the form.
pub(super) struct Place {
    pub(in crate::config) exchange: String,
    pub(in crate::config) routing_key: RoutingKeyTemplate,
    pub(in crate::config) group_id: Option<RoutingKeyTemplate>,
}

impl TargetForm {
    /// Returns the form that a route seems to have, for one whose connector is unknown.
    pub(in crate::config) fn guess(to: &Section<'_>) -> Self {
        if to.has("address") { Self::Address } else { Self::RoutingKey }
    }

    /// Returns `None` after an error.
    pub(super) fn read(self, to: &Section<'_>) -> Option<Place> {
        let place = self.read_keys(to)?;
        let key = if self == Self::Address { "address" } else { "routing_key" };
        for (key, template) in [(key, Some(&place.routing_key)), ("group_id", place.group_id.as_ref())] {
            if template.is_some_and(RoutingKeyTemplate::has_body_class) {
                require_schema(to, key);
            }
        }
        Some(place)
    }

    fn read_keys(self, to: &Section<'_>) -> Option<Place> {
        match self {
            Self::RoutingKey => {
                let place = read_exchange(to);
                Self::Address.refuse(to, ["address", "group_id"]);
                place.map(|(exchange, routing_key)| Place { exchange, routing_key, group_id: None })
            }
            Self::Address => {
                let address = read_address(to);
                Self::RoutingKey.refuse(to, ["exchange", "routing_key"]);
                let group_id = to.text("group_id").and_then(|text| to.parsed("group_id", &text, str::parse));
                let (exchange, routing_key) = address?;
                Some(Place { exchange, routing_key, group_id: group_id.map(|it| it.value) })
            }
        }
    }

    /// Reports the `keys` of this form in a route that has another.
    fn refuse(self, to: &Section<'_>, keys: [&'static str; 2]) {
        for key in keys.into_iter().filter(|key| to.has(key) && to.text(key).is_some()) {
            to.key_error(key, BrokerKind::only_for(|kind| kind.target == self));
        }
    }
}

impl AmqpTarget {
    /// Returns whether the broker's message ids have types. In AMQP 0-9-1, every id is a string.
    pub(crate) const fn has_typed_ids(&self) -> bool {
        match self.form {
            TargetForm::RoutingKey => false,
            TargetForm::Address => true,
        }
    }

    /// Takes the `key` that the template gives with these values, and escapes them if the broker would read them as
    /// syntax. That also prevents a label from choosing an exchange.
    pub(crate) fn escaped(&self, key: String, class: &str, value: impl Fn(Placeholder) -> String) -> String {
        if self.is_path(&key) {
            self.routing_key
                .render_with_class(&address::escape(class), |placeholder| address::escape(&value(placeholder)))
        } else {
            key
        }
    }

    /// Returns the routing key or address of a reply to `reply_to`. It names a queue, or is a key of the route's own
    /// exchange: a missing or forbidden exchange would block the route, so a requester must not choose one.
    pub(crate) fn key_for_reply(&self, reply_to: &str) -> String {
        if !self.exchange.is_empty() {
            return reply_to.to_owned();
        }
        let queue = reply_to::queue_name(reply_to);
        if self.is_path(&queue) { address::escape(&queue) } else { queue.into_owned() }
    }

    /// Returns the `reply_to` value that directs replies to this route's target.
    pub(crate) fn reply_key(&self) -> Option<String> {
        let key = self.routing_key.fixed()?;
        Some(match self.form {
            TargetForm::RoutingKey => key,
            TargetForm::Address => address::queue_of(&key).map(String::from).unwrap_or(key),
        })
    }

    /// Returns whether the broker reads `key` as a path, whose parts are percent-encoded.
    pub(in crate::config) fn is_path(&self, key: &str) -> bool {
        match self.form {
            TargetForm::RoutingKey => false,
            TargetForm::Address => address::is_path(key),
        }
    }

    /// Writes the target as the end of a line of the summary.
    pub(in crate::config) fn describe(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = match self.form {
            TargetForm::Address if !self.exchange.is_empty() => address::of_exchange(&self.exchange, &self.routing_key),
            TargetForm::Address | TargetForm::RoutingKey => self.routing_key.to_string(),
        };
        match (self.form, self.exchange.as_str(), &self.group_id) {
            (_, _, Some(group)) => writeln!(f, "address \"{key}\", group id \"{group}\""),
            (TargetForm::Address, ..) => writeln!(f, "address \"{key}\""),
            (TargetForm::RoutingKey, "", _) => writeln!(f, "default exchange, routing key \"{key}\""),
            (TargetForm::RoutingKey, exchange, _) => writeln!(f, "exchange \"{exchange}\", routing key \"{key}\""),
        }
    }
}

fn read_exchange(to: &Section<'_>) -> Option<(String, RoutingKeyTemplate)> {
    let exchange = to.text("exchange");
    match &exchange {
        // Exchange names are short strings (AMQP 0-9-1, 4.2.5.3).
        Some(exchange) if exchange.value.len() > 255 => {
            to.error("exchange", exchange.line, "the name of an exchange has at most 255 bytes".to_owned());
        }
        None if !to.has("exchange") => {
            to.missing(
                "exchange",
                "write exchange = \"\" for the default exchange, which treats the routing key as a queue name",
            );
        }
        Some(exchange) => pasted_address::warn(to, "exchange", exchange, BrokerName::Exchange),
        None => {}
    }
    let routing_key = match to.text("routing_key") {
        Some(text) => {
            let names_queue = exchange.as_ref().is_some_and(|exchange| exchange.value.is_empty());
            pasted_address::warn(
                to,
                "routing_key",
                &text,
                if names_queue { BrokerName::QueueAsKey } else { BrokerName::RoutingKey },
            );
            to.parsed("routing_key", &text, RoutingKeyTemplate::of_route).map(|template| template.value)
        }
        None => "{queue}".parse().ok(),
    };
    Some((exchange?.value, routing_key?))
}

fn read_address(to: &Section<'_>) -> Option<(String, RoutingKeyTemplate)> {
    if !to.has("address") {
        to.missing("address", "write a queue's name, or for RabbitMQ \"/exchanges/NAME/KEY\"");
    }
    let text = to.text("address")?;
    pasted_address::warn(to, "address", &text, BrokerName::Target);
    Some(to.parsed("address", &text, address::parse)?.value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::routes::amqp_target::ExtensionPolicy;
    use crate::config::routes::body::BodyReading;
    use crate::config::routes::properties::AmqpProperties;

    fn target(form: TargetForm, template: &str) -> AmqpTarget {
        AmqpTarget {
            connector: "bus".to_owned(),
            exchange: String::new(),
            routing_key: RoutingKeyTemplate::of_route(template).unwrap(),
            form,
            exposed_broker: None,
            properties: AmqpProperties::default(),
            priority: None,
            transactional_order: true,
            translate_addresses: false,
            group_id: None,
            content_type: None,
            body: BodyReading::default(),
            max_in_flight: 1,
            strict_order: false,
            extension_limit: 0,
            extension_policy: ExtensionPolicy::Omit,
            unpack: None,
        }
    }

    #[test]
    fn a_label_cannot_choose_an_exchange() {
        for (form, template, label, key) in [
            (TargetForm::Address, "{label}", "/exchanges/a/b", "%2Fexchanges%2Fa%2Fb"),
            (TargetForm::Address, "/exchanges/shop/{label}", "a/b", "/exchanges/shop/a%2Fb"),
            (TargetForm::Address, "{label}", "a/b", "a/b"),
            (TargetForm::RoutingKey, "{label}", "/exchanges/a/b", "/exchanges/a/b"),
        ] {
            let (to, value) = (target(form, template), |_| label.to_owned());
            assert_eq!(to.escaped(to.routing_key.render(value), "", value), key);
        }
    }

    #[test]
    fn a_requester_cannot_choose_an_exchange() {
        for (form, reply_to, key) in [
            (TargetForm::Address, "/queues/answers", "answers"),
            (TargetForm::Address, "/exchanges/a/b", "%2Fexchanges%2Fa%2Fb"),
            (TargetForm::Address, "/queues/%2Fexchanges%2Fa", "%2Fexchanges%2Fa"),
            (TargetForm::Address, "queue:////exchanges/a", "%2Fexchanges%2Fa"),
            (TargetForm::RoutingKey, "queue://answers", "answers"),
        ] {
            assert_eq!(target(form, "{reply_to}").key_for_reply(reply_to), key);
        }
    }
}
