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

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const BROKER_TIMEOUT: Duration = Duration::from_secs(30);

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
            warn(route);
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
            let keeps_expired = match review.as_ref().and_then(|it| it.keeps_expired.get(&route.config.name)) {
                Some(keeps_expired) => *keeps_expired,
                None => has_created_queue(route, connector.as_ref()).await,
            };
            if !keeps_expired {
                warn(route);
            }
            route.is_expiry_checked.store(true, Ordering::Relaxed);
        }
    }
}

/// AMQP does not show a queue's arguments. But a route creates the queue for dead letters only together with its own.
async fn has_created_queue(route: &RouteEntry, connector: &dyn Connector) -> bool {
    let declared = route.config.declarations(&route.options).into_iter().flatten().next();
    let Some(name) = declared.and_then(|queue| queue.dead_letters) else { return false };
    connector.missing(&[BrokerEntity::Queue(name)], BROKER_TIMEOUT).await.is_ok_and(|missing| missing.is_empty())
}

fn warn(route: &RouteEntry) {
    tracing::warn!(
        event = "expiry_unprotected",
        route = %route.config.name,
        message_id = route.first_expiring.get().map(tracing::field::display),
        "messages have a time limit and ask for dead letters, but their queue in the broker is not known to keep \
         expired messages; those that no consumer takes in time can be lost without notice"
    );
}
