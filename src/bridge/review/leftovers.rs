//! The queues and bindings that routes have declared, and no longer use after a reload.
//!
//! The bridge deletes none of them, because a consumer or another bridge may depend on one.

use std::collections::{BTreeMap, BTreeSet};

use connector_api::QueueDeclaration;

use super::removal::RemovalCommands;
use crate::config::{Config, Options, Problem, Severity};

/// A configuration at one time.
pub(crate) type Configuration<'a> = (&'a Config, &'a Options);

/// The routes that declare each queue, with their declarations, by connector and queue.
type Declared<'a> = BTreeMap<(&'a str, String), Vec<(&'a str, QueueDeclaration)>>;

/// Returns a warning for each queue and binding that is left over. May read a connector's file of URIs.
pub(crate) fn leftovers(before: Configuration<'_>, after: Configuration<'_>) -> Vec<Problem> {
    let earlier = declared(before);
    let current = declared(after);
    let named = named_queues(after.0);
    let connectors = before.0.all_connectors();
    let new_queues = each(&current).filter(|(key, ..)| !earlier.contains_key(key));
    let by_binding: BTreeMap<_, _> = new_queues
        .filter_map(|((connector, name), route, queue)| Some(((*connector, queue.binding.as_ref()?), (route, name))))
        .collect();
    let leftover = |(key @ (connector, _), route, queue): (&(&str, String), &str, &QueueDeclaration)| {
        let uris = &connectors.get(*connector)?.broker().uris;
        let commands = || RemovalCommands::new(uris, before.1.management.get(*connector));
        let successor = queue.binding.as_ref().and_then(|binding| by_binding.get(&(*connector, binding)));
        let (route, text) = match (current.get(key), successor) {
            (Some(same), _) if same.iter().any(|(_, it)| it.binding == queue.binding) => return None,
            (Some(_), _) => (route, unused_binding(route, queue, &commands())?),
            (None, Some((renamed, new))) => (*renamed, second_queue(queue, new, &commands())?),
            (None, None) if named.contains(key) => return None,
            (None, None) => (route, unused_queue(route, queue, &commands())),
        };
        Some(Problem { severity: Severity::Warning, file: after.0.route_file(route), line: None, key: None, text })
    };
    each(&earlier).filter_map(leftover).collect()
}

fn each<'a>(all: &'a Declared<'a>) -> impl Iterator<Item = (&'a (&'a str, String), &'a str, &'a QueueDeclaration)> {
    all.iter().flat_map(|(key, routes)| routes.iter().map(move |(route, queue)| (key, *route, queue)))
}

fn declared((config, options): Configuration<'_>) -> Declared<'_> {
    let from_msmq =
        config.routes.iter().map(|it| (&it.to.connector, &it.name, it.declarations(&options.route(&it.name))));
    let to_msmq = config.return_routes.iter();
    let to_msmq = to_msmq.map(|it| (&it.from.connector, &it.name, it.declarations(&options.return_route(&it.name))));
    let mut declared = Declared::new();
    for (connector, route, queues) in from_msmq.chain(to_msmq) {
        for queue in queues.into_iter().flatten() {
            declared.entry((connector, queue.name.clone())).or_default().push((route, queue));
        }
    }
    declared
}

/// Returns the queues that the routes would declare. One that has only lost its `declare` still uses them.
fn named_queues(config: &Config) -> BTreeSet<(&str, String)> {
    let from_msmq = config
        .routes
        .iter()
        .flat_map(|route| route.topology().into_iter().map(|queue| (route.to.connector.as_str(), queue.name)));
    let to_msmq = config.return_routes.iter().map(|route| (route.from.connector.as_str(), route.from.queue.clone()));
    from_msmq.chain(to_msmq).collect()
}

fn unused_binding(route: &str, queue: &QueueDeclaration, commands: &RemovalCommands) -> Option<String> {
    let (exchange, key) = queue.binding.as_ref()?;
    Some(format!(
        "route {route} has bound queue {:?} to exchange {exchange:?} with {key:?}, and no longer uses that binding; the \
         queue gets every message that matches it, also of other routes, until you run: {}",
        queue.name,
        commands.unbind(exchange, key, &queue.name)
    ))
}

fn second_queue(old: &QueueDeclaration, new: &str, commands: &RemovalCommands) -> Option<String> {
    let (exchange, key) = old.binding.as_ref()?;
    let old = &old.name;
    Some(format!(
        "the route declares queue {new:?} with the same binding as its earlier queue {old:?}, so both get every message; \
         if the consumers stay with {old:?}, give the route's file its former name, reload, and run: {}; to move them \
         to {new:?}, which repeats what both queues have got, let them empty {old:?} after you have run: {}",
        commands.delete_queue(new),
        commands.unbind(exchange, key, old)
    ))
}

fn unused_queue(route: &str, queue: &QueueDeclaration, commands: &RemovalCommands) -> String {
    let dead_letters = queue.dead_letters.iter().map(|name| format!("; likewise for its dead letters in {name:?}"));
    format!(
        "route {route} has declared queue {:?}, which no route uses any more; unless a program or another bridge still \
         needs the queue or its messages, run: {}{}",
        queue.name,
        commands.delete_queue(&queue.name),
        dead_letters.collect::<String>()
    )
}
