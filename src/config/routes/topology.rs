//! `declare = true`: the exchanges and queues that a route creates in its broker.

use std::collections::HashMap;

use connector_api::QueueDeclaration;
use connector_management::{KeyIndex, Keys};

use super::draft::AnyRoute;
use super::return_route::ReturnRoute;
use super::route::Route;
use crate::config::connector::{Connectors, TargetForm};
use crate::config::names::address::{escape, exchange_and_key, exchange_of, queue_of};
use crate::config::names::routing_key::{Placeholder, RoutingKeyTemplate};
use crate::text::Quoted;

/// Suffix for the names of a queue's dead-letter exchange and dead-letter queue.
const DEAD_LETTERS: &str = ".dead";
/// Marks a part of a routing key that varies from message to message.
const VARIABLE: char = '\0';

impl Route {
    /// Returns what the route creates in its broker; `None` without `declare = true`.
    pub(crate) fn declarations(&self) -> Option<Vec<QueueDeclaration>> {
        self.declare.then(|| self.topology())
    }

    /// Returns the queues and bindings that the route creates with `declare = true`.
    pub(crate) fn topology(&self) -> Vec<QueueDeclaration> {
        let main = match self.to.exchange.as_str() {
            "" => queue(&self.key_pattern()),
            exchange => queue(&self.name).bound_to(exchange, binding_key(&self.key_pattern())),
        };
        let refusals = self.refusal_exchanges().filter(|name| *name != self.to.exchange);
        let mut queues: Vec<_> = std::iter::once(main).chain(refusals.map(QueueDeclaration::behind_exchange)).collect();
        queues.dedup();
        queues
    }

    /// Returns the routing key if it is the same for all messages; for AMQP 1.0, the name of the queue.
    pub(crate) fn fixed_key(&self) -> Option<String> {
        self.to.reply_key().or_else(|| Some(self.key_pattern()).filter(|key| !key.contains(VARIABLE)))
    }

    /// Returns the broker's queue that all messages go to, if the route publishes to the default exchange.
    pub(crate) fn fixed_queue(&self) -> Option<String> {
        let names_queue = match self.to.form {
            TargetForm::RoutingKey => self.to.exchange.is_empty() && !self.to.routing_key.is_reply_to(),
            TargetForm::Address => false,
        };
        self.fixed_key().filter(|_| names_queue)
    }

    /// Returns the AMQP 1.0 node that all messages go to, if it is fixed.
    pub(crate) fn fixed_node(&self) -> Option<String> {
        let names_node = match self.to.form {
            TargetForm::RoutingKey => false,
            TargetForm::Address => !self.to.routing_key.is_reply_to(),
        };
        if !names_node {
            return None;
        }
        let mut address = self.key_pattern();
        if self.to.is_path(&address) {
            address = self.pattern_with(escape);
        }
        match address.split_once(VARIABLE) {
            Some((beginning, _)) => exchange_of(beginning),
            None => Some(address),
        }
    }

    /// Returns the exchange that the route publishes to on RabbitMQ, and its keys; `None` if messages choose them.
    pub(crate) fn exchange_and_keys(&self) -> Option<(String, Keys)> {
        if self.to.routing_key.is_reply_to() {
            return None;
        }
        let (mut exchange, mut key) = (self.to.exchange.clone(), self.key_pattern());
        if self.to.is_path(&key) {
            (exchange, key) = split_path(&self.pattern_with(escape))?;
        }
        let keys = if key.contains(VARIABLE) { Keys::Like(topic_pattern(&key)) } else { Keys::One(key) };
        (!exchange.contains(VARIABLE)).then_some((exchange, keys))
    }

    /// Returns the exchanges and routing keys that RabbitMQ gets the route's refused messages with.
    pub(crate) fn refusal_addresses(&self) -> impl Iterator<Item = (String, String)> {
        self.refusal_exchanges().map(|name| match self.to.form {
            TargetForm::RoutingKey => (name.to_owned(), self.name.clone()),
            TargetForm::Address => split_path(name).unwrap_or_else(|| (name.to_owned(), self.name.clone())),
        })
    }

    /// Returns the routing key with [`VARIABLE`] in place of per-message values.
    fn key_pattern(&self) -> String {
        self.pattern_with(str::to_owned)
    }

    fn pattern_with(&self, spell_queue: fn(&str) -> String) -> String {
        self.to.routing_key.render_with_class(&VARIABLE.to_string(), |placeholder| match placeholder {
            Placeholder::Queue => spell_queue(crate::config::names::queue_name::short_name(&self.from.queue)),
            _ => VARIABLE.to_string(),
        })
    }
}

impl ReturnRoute {
    /// Returns what the route creates in its broker; `None` without `declare = true`.
    pub(crate) fn declarations(&self) -> Option<Vec<QueueDeclaration>> {
        self.declare.then(|| self.topology())
    }

    /// Returns the queue that the route creates with `declare = true`, and the stream of its shared ledger.
    pub(crate) fn topology(&self) -> Vec<QueueDeclaration> {
        let source = queue(&self.from.queue);
        let source = if self.expects_other_bridges() { source.with_single_active_consumer() } else { source };
        std::iter::once(source).chain(self.from.ledger.as_deref().map(super::ledger::declaration)).collect()
    }
}

/// Returns the exchange and the routing key that an address in RabbitMQ's path form stands for.
fn split_path(path: &str) -> Option<(String, String)> {
    match exchange_and_key(path) {
        Some((exchange, key)) => Some((exchange.into_owned(), key.into_owned())),
        None => Some((String::new(), queue_of(path)?.into_owned())),
    }
}

pub(super) fn queue(name: &str) -> QueueDeclaration {
    QueueDeclaration::new(name).with_dead_letters(format!("{name}{DEAD_LETTERS}"))
}

/// Returns a topic pattern that matches all keys of a route. A value may contain dots, so its word becomes `#`, not
/// `*`.
fn topic_pattern(pattern: &str) -> String {
    let any = QueueDeclaration::ANY_KEY;
    let mut words: Vec<_> = pattern.split('.').map(|word| if word.contains(VARIABLE) { any } else { word }).collect();
    words.dedup_by(|one, other| *one == any && *other == any);
    words.join(".")
}

/// Returns the key with which a route binds its queue. RabbitMQ refuses more than two `#` since 4.3.5, so such a
/// pattern ends at its second, which also matches the rest.
fn binding_key(pattern: &str) -> String {
    let pattern = topic_pattern(pattern);
    let words: Vec<_> = pattern.split('.').collect();
    let wildcards: Vec<_> = (0..words.len()).filter(|index| words[*index] == QueueDeclaration::ANY_KEY).collect();
    match wildcards[..] {
        [_, second, _, ..] => words[..=second].join("."),
        _ => pattern,
    }
}

/// Returns a warning for each route whose declared queue would also get the messages of another route.
pub(in crate::config) fn shared_bindings(routes: &[Route]) -> Vec<(&str, String)> {
    let declaring = routes.iter().filter(|route| route.declare);
    let mut by_exchange = HashMap::<_, Vec<_>>::new();
    for route in declaring.filter(|route| !route.to.exchange.is_empty()) {
        let Some((_, keys)) = route.exchange_and_keys() else { continue };
        by_exchange.entry((&route.to.connector, &route.to.exchange)).or_default().push((route, keys));
    }
    let mut warnings = Vec::new();
    for ((_, exchange), routes) in by_exchange {
        let routes = KeyIndex::new(routes, |(_, keys)| keys.as_str());
        for (route, _) in routes.values() {
            let binding = binding_key(&route.key_pattern());
            let is_other = |(other, keys): &&(&Route, Keys)| other.name != route.name && keys.may_match(&binding);
            let other = routes.candidates(&Keys::of_pattern(&binding)).find(is_other);
            warnings.extend(other.map(|(other, _)| {
                let text = format!(
                    "the route's queue is bound to exchange {} with {}, so it also gets messages of route {}; begin each \
                     routing key with a word of its own, as in \"{{queue}}.{{label}}\", or, if it is a fanout or headers \
                     exchange, which ignores keys, give each route its own",
                    Quoted(exchange),
                    Quoted(&binding),
                    Quoted(&other.name)
                );
                (route.name.as_str(), text)
            }));
        }
    }
    warnings
}

/// Returns an error message if the route can't use `declare = true`.
pub(super) fn obstacle(route: &AnyRoute, connectors: Option<&Connectors>) -> Option<String> {
    let (connector, queues) = match route {
        AnyRoute::ToAmqp(route) => (&route.to.connector, route.topology()),
        AnyRoute::ToMsmq(route) => (&route.from.connector, route.topology()),
    };
    let kind = connectors?.kind_of(connector)?;
    if let Some(why) = kind.why_no_declare {
        return Some(format!(
            "connector {connector} has the type \"{}\", and {why}; create them in the broker and remove this line",
            kind.name
        ));
    }
    let name = &queues.first()?.name;
    let longest = RoutingKeyTemplate::MAX_LENGTH - DEAD_LETTERS.len();
    if name.is_empty() || name.contains(VARIABLE) {
        Some(
            "with the default exchange the routing key names the queue, and this one names no fixed queue; write a fixed \
             to.routing_key, or name an exchange"
                .to_owned(),
        )
    } else if name.len() > longest {
        Some(format!("the queue's name may have {longest} bytes, to leave room for \"{DEAD_LETTERS}\""))
    } else if name.starts_with("amq.") {
        Some(format!("the queue {} can't be created: names that begin with \"amq.\" are reserved", Quoted(name)))
    } else {
        None
    }
}

/// Describes a declaration in one line, for `mqbridge check`.
pub(in crate::config) fn describe(queue: &QueueDeclaration) -> String {
    if queue.stream_bytes.is_some() {
        return format!("creates if missing: stream {:?}", queue.name);
    }
    let single = if queue.single_active_consumer { " with a single active consumer" } else { "" };
    let bound = queue.binding.as_ref().map(|(exchange, key)| format!(", bound to exchange {exchange:?} with {key:?}"));
    let dead = queue.dead_letters.as_ref().map(|name| format!(", dead letters in {name:?}"));
    format!(
        "creates if missing: queue {:?}{single}{}{}",
        queue.name,
        bound.unwrap_or_default(),
        dead.unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_the_queue_is_part_of_a_fixed_address() {
        let folder = tempfile::tempdir().unwrap();
        let main = folder.path().join("mqbridge.toml");
        let bus = "[queue_manager]\nname = 'b'\n[connectors.bus]\ntype = 'amqp10'\nuris = ['amqp://127.0.0.1:1']";
        std::fs::write(&main, bus).unwrap();
        std::fs::create_dir(folder.path().join("routes")).unwrap();
        for (address, node) in [
            ("{queue}", Some("a/b")),
            ("/queues/{queue}", Some("/queues/a%2Fb")),
            ("/exchanges/{queue}/{label}", Some("/exchanges/a%2Fb")),
            ("/exchanges/x{label}/key", None),
            ("{queue}.{label}", None),
            ("{reply_to}", None),
        ] {
            let route = format!("[from]\nqueue = 'a/b'\n[to]\nconnector = 'bus'\naddress = '{address}'");
            std::fs::write(folder.path().join("routes/it.toml"), route).unwrap();
            let settings = crate::config::load(&main, |_| None).unwrap();
            assert_eq!(settings.routes[0].fixed_node().as_deref(), node, "{address}");
        }
    }

    #[test]
    fn a_word_with_a_placeholder_matches_any_number_of_words() {
        for (pattern, key) in [
            ("orders", "orders"),
            ("", ""),
            ("orders.\0", "orders.#"),
            ("a-\0.\0.b", "#.b"),
            ("a..\0.b.\0", "a..#.b.#"),
        ] {
            assert_eq!(binding_key(pattern), key);
        }
    }

    #[test]
    fn a_binding_with_more_than_two_wildcards_ends_at_the_second() {
        for (pattern, key) in [
            ("a.\0.b.\0.c.\0", "a.#.b.#"),
            ("\0.a.\0.b.\0.c.\0.d", "#.a.#"),
            ("#.a.\0.b.\0", "#.a.#"),
            ("a.\0.b.\0.c", "a.#.b.#.c"),
            ("a#.\0.\0.b.\0.c", "a#.#.b.#.c"),
        ] {
            assert_eq!(binding_key(pattern), key);
        }
    }
}
