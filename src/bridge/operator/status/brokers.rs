//! The task that reads the brokers' management APIs: at the start, after a reload, and once a minute. Routes never wait
//! for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use connector_api::{Fault, FaultKind};
use futures_util::future::join_all;
use msmq::net::{Clock, Stop};
use parking_lot::{Mutex, MutexGuard};

use super::BridgeView;
use crate::bridge::operator::review::{self, Finding, Review};
use crate::bridge::routes::active_routes::ActiveRoutes;
use crate::bridge::routes::order_gate::OrderGate;
use crate::config::ManagementConfig;

const INTERVAL: Duration = Duration::from_mins(1);
/// The second reading follows sooner, because the first comes before the routes have connected and declared.
const FIRST_INTERVAL: Duration = Duration::from_secs(5);
const RELOAD_POLL: Duration = Duration::from_secs(1);

/// The last results, by connector.
#[derive(Debug, Default)]
pub(super) struct BrokerReviews(Mutex<BTreeMap<String, BrokerReview>>);

#[derive(Clone, Debug, Default)]
pub(super) struct BrokerReview {
    /// They stay while the API fails, because nothing shows that they have been corrected.
    pub(super) findings: Arc<[Finding]>,
    /// What the API did not show.
    unseen: Vec<String>,
    /// Why the last reading failed.
    pub(super) failure: Option<Fault>,
}

impl BrokerReviews {
    pub(super) fn all(&self) -> MutexGuard<'_, BTreeMap<String, BrokerReview>> {
        self.0.lock()
    }
}

pub(super) async fn run(view: Arc<BridgeView>, mut shutdown: Stop) {
    loop {
        let active = view.active_routes.now();
        let reloaded = async {
            while Arc::ptr_eq(&active, &view.active_routes.now()) {
                view.clock.sleep(RELOAD_POLL).await;
            }
        };
        tokio::select! {
            () = watch_all(&view, &active) => {}
            () = reloaded => {}
            () = shutdown.requested() => return,
        }
    }
}

/// Never resolves.
async fn watch_all(view: &BridgeView, active: &Arc<ActiveRoutes>) {
    view.reviews.all().retain(|connector, _| active.management.contains_key(connector));
    for route in active.routes.entries().iter().filter(|it| !active.management.contains_key(&it.config.to.connector)) {
        route.order.end_reading(route.order.begin_reading(), Some(OrderGate::NO_API.to_owned()));
    }
    for route in &active.return_routes {
        route.has_unlimited_returns.store(false, Ordering::Relaxed);
    }
    let watch = async |(connector, config): (&String, &ManagementConfig)| {
        for pause in std::iter::once(FIRST_INTERVAL).chain(std::iter::repeat(INTERVAL)) {
            read_once(view, active, connector, config).await;
            view.clock.sleep(pause).await;
        }
    };
    join_all(active.management.iter().map(watch)).await;
    std::future::pending::<()>().await;
}

async fn read_once(view: &BridgeView, active: &Arc<ActiveRoutes>, connector: &str, config: &ManagementConfig) {
    let routes = active.routes.entries().iter().filter(|route| route.config.to.connector == connector);
    let routes: Vec<_> = routes.map(|route| (route, route.order.begin_reading())).collect();
    let is_connected =
        || active.outlet(connector).or_else(|| active.inlet(connector)).is_some_and(|it| it.is_connected());
    let was_connected = is_connected();
    let mut result = read(Arc::clone(active), connector.to_owned(), config, view.clock).await;
    for (route, start) in routes {
        let why_wait = result.as_mut().ok().and_then(|review| review.waits.remove(&route.config.name));
        route.order.end_reading(start, why_wait.unwrap_or_else(|| Some("the management API can't be read".to_owned())));
    }
    let mut all = view.reviews.all();
    let last = all.entry(connector.to_owned()).or_default();
    match result {
        Ok(Review { findings, unseen, promises, .. }) => {
            for route in &active.return_routes {
                let Some(promise) = promises.get(&route.config.name) else { continue };
                route.has_unlimited_returns.store(!promise.risks_delivery_limit(), Ordering::Relaxed);
            }
            for reason in unseen.iter().filter(|reason| !last.unseen.contains(reason)) {
                tracing::warn!(
                    event = "management_incomplete",
                    connector,
                    reason,
                    "the bridge can't check all of the broker's settings"
                );
            }
            *last = BrokerReview { findings: findings.into(), unseen, failure: None };
        }
        Err(fault) if was_connected && is_connected() => last.failure = Some(fault),
        // A broker that is down is a problem of its own.
        Err(_) => {}
    }
}

async fn read(
    active: Arc<ActiveRoutes>,
    connector: String,
    config: &ManagementConfig,
    clock: Clock,
) -> Result<Review, Fault> {
    let topology = review::read(config, clock).await?;
    let config = config.clone();
    let compare = move || {
        let from_msmq = active.routes.entries().iter().filter(|route| route.config.to.connector == connector);
        let to_msmq = active.return_routes.iter().filter(|route| route.config.from.connector == connector);
        Review::new(&topology, &config, from_msmq.map(|route| &route.config), to_msmq.map(|route| &route.config))
    };
    tokio::task::spawn_blocking(compare).await.map_err(|error| Fault::plain(FaultKind::Other, error.to_string()))
}
