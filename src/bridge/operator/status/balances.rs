//! The balances of the routes, and their discarded messages.

use super::BridgeView;
use crate::bridge::services::balance::RouteBalance;
use crate::bridge::services::discard::DiscardReason;
use crate::bridge::services::queue_names::PREFIX;
use crate::config::Destination;

/// The number of messages of one route that were discarded for one reason.
#[derive(Clone, Debug)]
pub(crate) struct Discards {
    /// Empty if the messages have no route.
    pub(crate) route: String,
    pub(crate) reason: &'static str,
    pub(crate) messages: u64,
}

impl BridgeView {
    /// Returns the balance of each route, and last that of the messages which matched no route. Routes that send to the
    /// same queue on Windows share its outgoing queue, and each shows all that wait in it or were delivered from it.
    pub fn balances(&self) -> Vec<RouteBalance> {
        let (active, balances) = (self.active_routes.now(), &self.services.balances);
        let mut senders = balances.queues_by_sender();
        let from_msmq = active.routes.entries().iter().map(|route| balances.of(&route.config.name, &[route.queue]));
        let to_msmq = active.return_routes.iter().map(|route| {
            let mut queues = senders.remove(&route.config.name).unwrap_or_default();
            if let Destination::Fixed(name) = &route.config.to.queue {
                let own = self.store.find(&format!("{PREFIX}{name}")).filter(|queue| !queues.contains(queue));
                queues.extend(own);
            }
            balances.of(&route.config.name, &queues)
        });
        from_msmq.chain(to_msmq).chain([balances.of("", &[])]).collect()
    }

    /// Returns how many messages a route keeps, or those without one for an empty name. `None` if the route is gone.
    pub(super) fn kept_by(&self, route: &str) -> Option<u64> {
        let active = self.active_routes.now();
        let queue = active.routes.by_name(route).map(|route| route.queue);
        let exists =
            queue.is_some() || route.is_empty() || active.return_routes.iter().any(|it| it.config.name == route);
        exists.then(|| self.services.balances.of(route, queue.as_slice()).kept)
    }

    /// Returns a count for every current route, and for no route, with every reason.
    pub(crate) fn discards(&self) -> Vec<Discards> {
        let counts = self.services.balances.discards();
        let routes = self.route_names().into_iter().chain([String::new()]);
        let of_route = |route: String| {
            DiscardReason::ALL.map(|reason| {
                let messages = counts.get(&(route.clone(), reason)).copied().unwrap_or(0);
                Discards { route: route.clone(), reason: reason.word(), messages }
            })
        };
        routes.flat_map(of_route).collect()
    }
}
