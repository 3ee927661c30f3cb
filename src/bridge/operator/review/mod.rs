//! Compares the routes of a connector with what RabbitMQ's management API shows. `check --online` and the running
//! bridge share this.

mod findings;
pub(crate) mod leftovers;
mod order;
mod removal;

use std::collections::BTreeMap;
use std::time::Duration;

use connector_api::{Fault, FaultKind, Secret};
use connector_management::{Client, Login, Queue, Topology};
use msmq::net::Clock;

pub(crate) use self::findings::Finding;
use self::findings::Findings;
use crate::config::describing::promise::{BrokerFacts, Promise};
use crate::config::names::reply_to::queue_name;
use crate::config::{ManagementConfig, ReturnRoute, Route};

/// Generous, because a broker with tens of thousands of queues takes seconds to list them.
const TIMEOUT: Duration = Duration::from_secs(30);
/// RabbitMQ's default user name and password, as for AMQP.
const DEFAULT_LOGIN: &str = "guest";

/// What the broker's settings mean for the routes of one connector.
#[derive(Debug)]
pub(crate) struct Review {
    pub(crate) findings: Vec<Finding>,
    /// What the API does not show, as sentences.
    pub(crate) unseen: Vec<String>,
    /// For each route from MSMQ, why it must wait for each confirm to keep its order, if it must.
    pub(crate) waits: BTreeMap<String, Option<String>>,
    pub(crate) promises: BTreeMap<String, Promise>,
}

/// Reads the broker's topology. The files of secrets are read each time, so they can be rotated.
pub(crate) async fn read(config: &ManagementConfig, clock: Clock) -> Result<Topology, Fault> {
    let config = config.clone();
    let opened = tokio::task::spawn_blocking(move || client(config)).await;
    let (client, password) = opened.map_err(|error| Fault::plain(FaultKind::Other, error.to_string()))??;
    let now = clock.since_epoch().as_millis() as i64;
    client.read(TIMEOUT).await.map_err(|error| password.explain_refusal(client.fault(&error), now))
}

/// Reads the files of a management section. Returns its client, which has not connected yet, and its password.
pub(crate) fn client(
    ManagementConfig { url, login, tls, uris, .. }: ManagementConfig,
) -> Result<(Client, Secret), Fault> {
    let unusable = |why: String| Fault::new(FaultKind::Other, why, "correct the file");
    let no_login = |why: String| unusable(format!("its login can't be read: {why}"));
    let uris = uris.brokers().map_err(no_login)?;
    let uri = uris.first().ok_or_else(|| no_login("the connector has no URI".to_owned()))?;
    let (user, password) = match &login {
        Some((user, password)) => (user.as_str(), Secret::new(password.read().map_err(no_login)?.expose())),
        None => {
            (uri.user().unwrap_or(DEFAULT_LOGIN), Secret::new(uri.password().map_or(DEFAULT_LOGIN, Secret::expose)))
        }
    };
    let virtual_host = Some(uri.virtual_host()).filter(|name| !name.is_empty()).unwrap_or("/");
    let client = Client::new(url, virtual_host, Login::new(user, password.expose()), &tls);
    Ok((client.map_err(|error| unusable(error.to_string()))?, password))
}

impl Review {
    /// Reviews the routes of the connector whose broker has `topology`. May read the connector's file of URIs.
    pub(crate) fn new<'a>(
        topology: &Topology,
        management: &ManagementConfig,
        from_msmq: impl Iterator<Item = &'a Route>,
        to_msmq: impl Iterator<Item = &'a ReturnRoute>,
    ) -> Self {
        let (mut findings, mut waits) = (Findings::new(topology, management), BTreeMap::new());
        let (mut promises, mut has_consumers) = (BTreeMap::new(), false);
        let shows_all = topology.unseen(false).is_empty();
        for route in from_msmq {
            let target = route.exchange_and_keys();
            let reach = target.as_ref().map(|(exchange, keys)| topology.reach(exchange, keys));
            if let Some(((exchange, keys), reach)) = target.as_ref().zip(reach.as_ref()) {
                findings.of_target(route, (exchange, keys), reach);
            }
            findings.of_refusals(route);
            let why_wait = order::why_wait(route, reach.as_ref());
            // A quorum queue can reject the first message of a channel, which only ordered messages wait for.
            let has_quorum = reach.iter().flat_map(|reach| &reach.queues).any(|queue| queue.is_quorum());
            let never_rejects = why_wait.is_none() && !has_quorum;
            let is_known = shows_all && reach.is_some_and(|reach| reach.is_complete);
            let facts = BrokerFacts { never_rejects, ..findings.facts(&route.name, is_known) };
            promises.insert(route.name.clone(), route.promise(facts));
            waits.insert(route.name.clone(), why_wait);
        }
        for route in to_msmq {
            findings.of_source(route);
            has_consumers = true;
            let queue = topology.queue(&queue_name(&route.from.queue));
            let known = queue.filter(|queue| shows_all && queue.has_known_settings());
            let facts = BrokerFacts {
                has_single_active_consumer: queue.is_some_and(Queue::has_single_active_consumer),
                never_delays_returns: known.is_some_and(|queue| !queue.delays_returns()),
                has_max_priority: queue.is_some_and(Queue::has_max_priority),
                has_delivery_limit: known.map(|queue| queue.delivery_limit().is_some()),
                ..findings.facts(&route.name, known.is_some())
            };
            promises.insert(route.name.clone(), route.promise(facts));
        }
        Self { findings: findings.into_sorted(), unseen: topology.unseen(has_consumers), waits, promises }
    }
}
