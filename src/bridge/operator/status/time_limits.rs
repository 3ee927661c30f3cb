//! Warns of messages that ask for dead letters, but can expire in the broker without one.
//!
//! Their sender has been told that they were received, and the bridge never learns of their expiry. So it checks a
//! route's queues when the route publishes the first such message.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use connector_api::{BrokerEntity, Connector};

use super::{BridgeView, brokers};
use crate::bridge::routes::RouteEntry;
use crate::net::Stop;
use crate::store::{RouteNote, Store};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const BROKER_TIMEOUT: Duration = Duration::from_secs(30);

const DISCARDS: &str = "their queue in the broker discards those that expire, and nobody is told -> give the queue a \
    dead-letter exchange that leads to another queue";
const CANNOT_SEE: &str = "the bridge cannot see whether their queue in the broker keeps those that expire, so they can \
    be lost without notice -> give the queue a dead-letter exchange, and let the bridge read the broker's management \
    API, so that it can check this";

pub(super) async fn run(view: Arc<BridgeView>, mut shutdown: Stop) {
    let watch = async {
        loop {
            view.clock.sleep(POLL_INTERVAL).await;
            check_new_routes(&view).await;
        }
    };
    tokio::select! {
        () = watch => {}
        () = shutdown.requested() => {}
    }
    // A stop does not wait for the broker's answer, so it reports only the routes that need none.
    let active = view.active_routes.now();
    for route in active.routes.entries().iter().filter(|route| is_due(route)) {
        if !route.options.declare && !active.management.contains_key(&route.config.to.connector) {
            warn_once(route, &view.internal.store);
        }
    }
}

fn is_due(route: &RouteEntry) -> bool {
    route.first_expiring.get().is_some() && !route.is_expiry_checked.load(Ordering::Relaxed)
}

async fn check_new_routes(view: &BridgeView) {
    let active = view.active_routes.now();
    let due: Vec<_> = active.routes.entries().iter().filter(|route| is_due(route)).collect();
    for (name, connector) in &active.connectors {
        let routes: Vec<_> = due.iter().filter(|route| route.config.to.connector == *name).collect();
        // An API that fails is a problem of its own.
        let review = match active.management.get(name).filter(|_| !routes.is_empty()) {
            Some(config) => brokers::read(Arc::clone(&active), name.clone(), config, view.clock).await.ok(),
            None => None,
        };
        for route in routes {
            match review.as_ref().and_then(|it| it.keeps_expired.get(&route.config.name)) {
                Some(false) => warn(route, DISCARDS),
                None if !has_created_queue(route, connector.as_ref()).await => warn_once(route, &view.internal.store),
                _ => {}
            }
            route.is_expiry_checked.store(true, Ordering::Relaxed);
        }
    }
}

/// AMQP does not show a queue's arguments. But a route creates the exchange and the queue for dead letters only together
/// with its own queue.
async fn has_created_queue(route: &RouteEntry, connector: &dyn Connector) -> bool {
    let declared = route.config.declarations(&route.options).into_iter().flatten().next();
    let Some(name) = declared.and_then(|queue| queue.dead_letters) else { return false };
    let entities = [BrokerEntity::Exchange(name.clone()), BrokerEntity::Queue(name)];
    connector.missing(&entities, BROKER_TIMEOUT).await.is_ok_and(|missing| missing.is_empty())
}

/// The queue may well keep its dead letters, and then no repair could end an alert that came at every start.
fn warn_once(route: &RouteEntry, store: &Store) {
    let to = &route.config.to;
    let destination = format!("{}\n{}\n{}", to.connector, to.exchange, to.routing_key).into_bytes();
    if !store.route_note(RouteNote::ExpiryAlert, &route.path).is_ok_and(|noted| noted.as_ref() == Some(&destination)) {
        warn(route, CANNOT_SEE);
        // If the note is lost, the next start warns again.
        drop(store.note_route(RouteNote::ExpiryAlert, &route.path, destination));
    }
}

fn warn(route: &RouteEntry, finding: &str) {
    tracing::warn!(
        event = "expiry_unprotected",
        route = %route.config.name,
        message_id = route.first_expiring.get().map(tracing::field::display),
        "messages have a time limit and ask for dead letters, but {finding}; or set from.ignore_expiry = true in \
         the route, which then publishes them without the time limit"
    );
}
