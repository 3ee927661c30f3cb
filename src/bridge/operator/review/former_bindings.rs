//! Finds the bindings that a route has probably declared with an earlier key, and that lead another route's messages into
//! its queue. The broker does not say who has made a binding.

use std::collections::{BTreeMap, BTreeSet};

use connector_management::Topology;

use crate::config::{Route, RouteOptions};

pub(super) struct FormerBinding<'a> {
    pub(super) exchange: &'a str,
    pub(super) key: &'a str,
    /// The route that declares the binding's queue, which has its name.
    pub(super) owner: &'a Route,
    /// A route whose messages the binding matches.
    pub(super) sender: &'a Route,
}

pub(super) fn former_bindings<'a>(
    topology: &'a Topology,
    routes: &[(&'a Route, &RouteOptions)],
) -> Vec<FormerBinding<'a>> {
    let exchanges: BTreeSet<_> = routes.iter().map(|(route, _)| route.to.exchange.as_str()).collect();
    let of_exchange = |exchange| topology.topic_bindings(exchange).map(move |(key, queue)| (exchange, key, queue));
    let bindings: BTreeSet<_> = exchanges.into_iter().flat_map(of_exchange).collect();
    let with_declared_key = |&(route, options): &(&'a Route, &RouteOptions)| {
        let (exchange, key) = route.declarations(options)?.into_iter().next()?.binding?;
        // If the broker has refused this binding, the route depends on the others.
        let exists = bindings.contains(&(exchange.as_str(), key.as_str(), route.name.as_str()));
        exists.then_some((route.name.as_str(), (route, key)))
    };
    let owners: BTreeMap<_, _> = routes.iter().filter_map(with_declared_key).collect();
    let former = |(exchange, key, queue): (&'a str, &'a str, &str)| {
        let &(owner, _) = owners.get(queue).filter(|(owner, own)| owner.to.exchange != exchange || own != key)?;
        let matches = |route: &Route| {
            route.to.exchange == exchange && route.exchange_and_keys().is_some_and(|(_, keys)| keys.may_match(key))
        };
        // An operator may have bound the queue for a route that has none, but then not with the owner's keys too.
        let has_own_keys = matches(owner);
        let mut others =
            routes.iter().filter(|(route, options)| route.name != queue && (options.declare || has_own_keys));
        let (sender, _) = others.find(|(route, _)| matches(route))?;
        Some(FormerBinding { exchange, key, owner, sender })
    };
    bindings.iter().copied().filter_map(former).collect()
}
