//! Compares the routes of a connector with what RabbitMQ's management API shows. `check --online` and the running
//! bridge share this.

mod findings;
mod order;

use std::collections::BTreeMap;
use std::time::Duration;

use connector_api::Secret;
use connector_management::{Client, Login, Queue, ReadError, Topology};

pub(crate) use self::findings::Finding;
use self::findings::Findings;
use crate::config::promise::{BrokerFacts, Promise};
use crate::config::reply_to::queue_name;
use crate::config::{ManagementConfig, ReturnOptions, ReturnRoute, Route, RouteOptions};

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
    /// For each route to the broker, why it must wait for each confirm to keep its order, if it must.
    pub(crate) waits: BTreeMap<String, Option<String>>,
    pub(crate) promises: BTreeMap<String, Promise>,
}

/// Why the management API could not be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReviewError {
    /// The text comes from public functions that report their errors as text.
    #[error("its login can't be read: {0}")]
    Secret(String),
    #[error(transparent)]
    Api(#[from] ReadError),
    #[error(transparent)]
    Aborted(#[from] tokio::task::JoinError),
}

impl ReviewError {
    pub(crate) const fn remedy(&self) -> &'static str {
        match self {
            Self::Secret(_) => "correct the file",
            Self::Api(error) => error.remedy(),
            Self::Aborted(_) => "try again",
        }
    }
}

/// Reads the broker's topology. The files of secrets are read each time, so they can be rotated.
pub(crate) async fn read(config: &ManagementConfig) -> Result<Topology, ReviewError> {
    let config = config.clone();
    Ok(tokio::task::spawn_blocking(move || client(config)).await??.read(TIMEOUT).await?)
}

fn client(ManagementConfig { url, login, tls, uris, .. }: ManagementConfig) -> Result<Client, ReviewError> {
    let uris = uris.brokers().map_err(ReviewError::Secret)?;
    let uri = uris.first().ok_or_else(|| ReviewError::Secret("the connector has no URI".to_owned()))?;
    let login = match login {
        Some((user, password)) => Login::new(&user, password.read().map_err(ReviewError::Secret)?.expose()),
        None => Login::new(uri.user().unwrap_or(DEFAULT_LOGIN), uri.password().map_or(DEFAULT_LOGIN, Secret::expose)),
    };
    let virtual_host = Some(uri.virtual_host()).filter(|name| !name.is_empty()).unwrap_or("/");
    Ok(Client::new(url, virtual_host, login, &tls)?)
}

impl Review {
    /// Reviews the routes of the connector whose broker has `topology`.
    pub(crate) fn new<'a>(
        topology: &Topology,
        ignore_queues: &[String],
        from_msmq: impl Iterator<Item = (&'a Route, &'a RouteOptions)>,
        to_msmq: impl Iterator<Item = (&'a ReturnRoute, &'a ReturnOptions)>,
    ) -> Self {
        let (mut findings, mut waits) = (Findings::new(topology, ignore_queues), BTreeMap::new());
        let (mut promises, mut has_consumers) = (BTreeMap::new(), false);
        for (route, options) in from_msmq {
            let target = route.exchange_and_keys();
            let reach = target.as_ref().map(|(exchange, keys)| topology.reach(exchange, keys));
            if let Some(((exchange, keys), reach)) = target.as_ref().zip(reach.as_ref()) {
                findings.of_target((route, options), (exchange, keys), reach);
            }
            findings.of_refusals(route);
            let why_wait = order::why_wait(route, options, reach.as_ref());
            // A quorum queue can reject the first message of a channel, which only ordered messages wait for.
            let has_quorum = reach.iter().flat_map(|reach| &reach.queues).any(|queue| queue.is_quorum());
            let (never_rejects, discards) = (why_wait.is_none() && !has_quorum, findings.discards(&route.name));
            let facts = BrokerFacts { never_rejects, discards, ..BrokerFacts::default() };
            promises.insert(route.name.clone(), route.promise(options, facts));
            waits.insert(route.name.clone(), why_wait);
        }
        for (route, options) in to_msmq {
            findings.of_source(route, options);
            has_consumers = true;
            let has_single_active_consumer =
                topology.queue(&queue_name(&route.from.queue)).is_some_and(Queue::has_single_active_consumer);
            let facts = BrokerFacts {
                has_single_active_consumer,
                discards: findings.discards(&route.name),
                never_rejects: false,
            };
            promises.insert(route.name.clone(), route.promise(options, facts));
        }
        Self { findings: findings.into_sorted(), unseen: topology.unseen(has_consumers), waits, promises }
    }
}
