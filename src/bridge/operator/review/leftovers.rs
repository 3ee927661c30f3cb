//! The queues and bindings that routes have declared, and no longer use after a reload.
//!
//! The bridge deletes none of them, because a consumer or another bridge may depend on one. Virtual hosts of one name
//! count as the same, because a new connector or host name can lead to the same broker.

use std::collections::{BTreeMap, BTreeSet};

use connector_api::QueueDeclaration;
use connector_management::{KeyIndex, Keys};

use super::removal::RemovalCommands;
use crate::config::names::reply_to::queue_name;
use crate::config::{Config, Problem, Severity};

/// A virtual host, and a queue in it.
type QueueKey = (String, String);

/// What the routes of a configuration use in their brokers.
#[derive(Default)]
struct Usage<'a> {
    commands: BTreeMap<String, RemovalCommands>,
    declared: BTreeMap<QueueKey, Vec<Declaration<'a>>>,
    /// The queues that routes name, or would declare: one that has only lost its `declare` still uses them.
    named: BTreeSet<QueueKey>,
    /// The routes that declare nothing, with their keys, by virtual host and exchange.
    publishers: BTreeMap<(String, String), KeyIndex<(&'a str, Keys)>>,
}

struct Declaration<'a> {
    route: &'a str,
    connector: &'a str,
    queue: QueueDeclaration,
}

/// Returns a warning for each queue and binding that is left over. Reads the connectors' files of URIs.
pub(crate) fn leftovers(before: &Config, after: &Config) -> Vec<Problem> {
    let earlier = Usage::of(before);
    let current = Usage::of(after);
    let new_queues = current.declarations().filter(|(key, _)| !earlier.declared.contains_key(key));
    let by_binding: BTreeMap<_, _> =
        new_queues.filter_map(|((host, _), new)| Some(((host, new.queue.binding.as_ref()?), new))).collect();
    let leftover = |(key @ (host, _), old): (&QueueKey, &Declaration<'_>)| {
        let commands = earlier.commands.get(old.connector)?;
        let successor = old.queue.binding.as_ref().and_then(|binding| by_binding.get(&(host, binding)));
        let (route, text) = match (current.declared.get(key), successor) {
            (Some(same), _) if same.iter().any(|it| it.queue.binding == old.queue.binding) => return None,
            (Some(_), _) => (old.route, current.unused_binding(host, old, commands)?),
            (None, Some(new)) => (new.route, current.second_queue(key, old, &new.queue.name, commands)),
            (None, None) if current.named.contains(key) => return None,
            (None, None) => (old.route, current.unused_queue(host, old, commands)),
        };
        Some(Problem { severity: Severity::Warning, file: after.route_file(route), line: None, key: None, text })
    };
    earlier.declarations().filter_map(leftover).collect()
}

impl<'a> Usage<'a> {
    fn of(config: &'a Config) -> Self {
        let mut usage = Self::default();
        for (name, connector) in &config.connectors {
            let commands = RemovalCommands::new(&connector.broker.uris, connector.management.as_ref());
            // Without its virtual host, nothing shows whether a queue is still in use.
            usage.commands.extend(commands.map(|commands| (name.clone(), commands)));
        }
        let mut publishers = BTreeMap::<_, Vec<_>>::new();
        for route in &config.routes {
            let declares = route.declare;
            let host = usage.add(&route.name, &route.to.connector, route.topology(), declares);
            match route.exchange_and_keys() {
                Some((exchange, Keys::One(queue))) if exchange.is_empty() => {
                    usage.named.insert((host, queue));
                }
                Some((exchange, keys)) if !declares => {
                    publishers.entry((host, exchange)).or_default().push((route.name.as_str(), keys));
                }
                _ => {}
            }
        }
        for (exchange, routes) in publishers {
            usage.publishers.insert(exchange, KeyIndex::new(routes, |(_, keys)| keys.as_str()));
        }
        for route in &config.return_routes {
            let host = usage.add(&route.name, &route.from.connector, route.topology(), route.declare);
            usage.named.insert((host, queue_name(&route.from.queue).into_owned()));
        }
        usage
    }

    /// Returns the connector's virtual host.
    fn add(&mut self, route: &'a str, connector: &'a str, queues: Vec<QueueDeclaration>, declares: bool) -> String {
        let host = self.commands.get(connector).map_or_default(|it| it.virtual_host.clone());
        for queue in queues {
            let key = (host.clone(), queue.name.clone());
            self.named.insert(key.clone());
            if declares {
                self.declared.entry(key).or_default().push(Declaration { route, connector, queue });
            }
        }
        host
    }

    fn declarations(&self) -> impl Iterator<Item = (&QueueKey, &Declaration<'a>)> {
        self.declared.iter().flat_map(|(key, all)| all.iter().map(move |declaration| (key, declaration)))
    }

    fn unused_binding(&self, host: &str, old: &Declaration<'_>, commands: &RemovalCommands) -> Option<String> {
        let Declaration { route, queue, .. } = old;
        let (exchange, key) = queue.binding.as_ref()?;
        Some(format!(
            "route {route} has bound queue {:?} to exchange {exchange:?} with {key:?}, and no longer uses that binding; \
             {}the queue gets every message that matches it, also of other routes, until you run: {}",
            queue.name,
            self.dependent_route(host, queue),
            commands.unbind(exchange, key, &queue.name)
        ))
    }

    /// Has no command for the new queue, because the way back gets this warning too.
    fn second_queue(&self, key: &QueueKey, old: &Declaration<'_>, new: &str, commands: &RemovalCommands) -> String {
        let name = &old.queue.name;
        let both = format!(
            "the route declares queue {new:?} with the same binding as its earlier queue {name:?}, so both get every \
             message; if the consumers are to read {name:?}, give the route's file its former name and reload"
        );
        if self.named.contains(key) {
            return format!("{both}; another route names that queue, so it is probably the right one");
        }
        let delete = self.delete(&key.0, &old.queue, commands);
        format!("{both}; if they read {new:?}, and need no message that only {name:?} has, run: {delete}")
    }

    fn unused_queue(&self, host: &str, old: &Declaration<'_>, commands: &RemovalCommands) -> String {
        let Declaration { route, queue, .. } = old;
        format!(
            "route {route} has declared queue {:?}, which no route names any more; {}unless a program or another bridge \
             still needs the queue or its messages, run: {}",
            queue.name,
            self.dependent_route(host, queue),
            self.delete(host, queue, commands)
        )
    }

    fn delete(&self, host: &str, queue: &QueueDeclaration, commands: &RemovalCommands) -> String {
        let command = commands.delete_queue(&queue.name);
        match &queue.dead_letters {
            Some(name) if !self.named.contains(&(host.to_owned(), name.clone())) => {
                format!("{command}; likewise for its dead letters in {name:?}")
            }
            _ => command,
        }
    }

    /// Returns a clause about a route whose messages may reach no other queue than this one.
    fn dependent_route(&self, host: &str, queue: &QueueDeclaration) -> String {
        let dependent = queue.binding.as_ref().and_then(|(exchange, key)| {
            let publishers = self.publishers.get(&(host.to_owned(), exchange.clone()))?;
            publishers.candidates(&Keys::of_pattern(key)).find(|(_, keys)| keys.may_match(key))
        });
        let clause = |(route, _): &(&str, _)| {
            format!("route {route} has keys that match the binding, so first make sure that they reach another queue; ")
        };
        dependent.map_or_default(clause)
    }
}
