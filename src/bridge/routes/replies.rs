pub(crate) mod endpoints;
pub(crate) mod pulled;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use connector_api::Address;
use msmq::wire::{DirectName, FormatName, Protocol};

use self::endpoints::EndpointTable;
use self::pulled::PulledQueues;
use crate::bridge::services::live::Reloadable;
use crate::bridge::services::peers::locator::Locator;
use crate::config::names::reply_to::queue_name;
use crate::config::{AmqpSource, Brokers, Config, Destination, ReturnRoute, Route};

/// Maps an MSMQ response queue to the broker queue whose route delivers to it, for use as the reply-to address.
#[derive(Debug, Default)]
pub(crate) struct ReplyAddresses {
    /// The sources of routes, by the lower-case format name of their destination.
    fixed: HashMap<String, Vec<AmqpSource>>,
    /// The sources of the routes that send each message to its own reply-to address.
    anywhere: Vec<AmqpSource>,
    brokers: Brokers,
    endpoints: Arc<EndpointTable>,
}

impl ReplyAddresses {
    /// Builds the map from these routes; the first one wins if several deliver to the same queue. `spellings` returns a
    /// queue's other format names.
    pub(crate) fn new(routes: &[ReturnRoute], spellings: impl Fn(&FormatName) -> Vec<FormatName>) -> Self {
        let mut addresses = Self::default();
        for route in routes {
            match &route.to.queue {
                Destination::Fixed(name) => {
                    for name in std::iter::once(name.clone()).chain(spellings(name)) {
                        addresses.fixed.entry(identity(&name)).or_default().push(route.from.clone());
                    }
                }
                Destination::ReplyTo => addresses.anywhere.push(route.from.clone()),
            }
        }
        addresses
    }

    /// Like [`Self::of`], for a service on the broker of `connector`.
    pub(crate) fn on_broker_of(&self, connector: &str, queue: &FormatName) -> Option<&str> {
        let source = self.sources(queue).find(|source| self.brokers.is_same(&source.connector, connector))?;
        Some(&source.queue)
    }

    fn sources(&self, queue: &FormatName) -> impl Iterator<Item = &AmqpSource> {
        self.fixed.get(&identity(queue)).into_iter().flatten().chain(&self.anywhere)
    }

    pub(crate) const fn brokers(&self) -> &Brokers {
        &self.brokers
    }

    /// Returns the address table for messages to the broker.
    pub(crate) fn endpoints(&self) -> &EndpointTable {
        &self.endpoints
    }
}

/// Returns the lookup key for a name. MSMQ compares names case-insensitively.
fn identity(name: &FormatName) -> String {
    crate::config::names::queue_name::folded(name)
}

/// Maps a broker address to the local MSMQ queue that is forwarded to it. Covers only routes with a fixed routing key.
#[derive(Debug, Default)]
pub(crate) struct OwnQueues {
    /// Connector and queue of each route, by exchange and routing key.
    by_address: HashMap<(String, String), Vec<(String, FormatName)>>,
    /// The broker queues that routes to MSMQ consume.
    sources: HashSet<String>,
    brokers: Brokers,
    /// [`reply_addresses`] adds the directory's names of the destinations.
    endpoints: Reloadable<EndpointTable>,
    pulled: PulledQueues,
}

/// The part of [`OwnQueues`] that the clients of one connector can use.
#[derive(Debug)]
pub(crate) struct QueuesOfConnector<'a> {
    pub(crate) all: &'a OwnQueues,
    pub(crate) connector: &'a str,
}

impl OwnQueues {
    /// Builds the map from a complete configuration.
    pub(crate) fn from_config(config: &Config) -> Self {
        let queues = Self::of_routes(&config.queue_manager.name, &config.routes);
        Self {
            endpoints: Reloadable::new(EndpointTable::new(config)),
            sources: config.return_routes.iter().map(|route| queue_name(&route.from.queue).into_owned()).collect(),
            brokers: Brokers::of(config),
            pulled: PulledQueues::new(config),
            ..queues
        }
    }

    /// Builds the map from these routes of the machine `name`. A pulling route has no queue on it.
    fn of_routes(name: &str, routes: &[Route]) -> Self {
        let mut queues = HashMap::<_, Vec<_>>::new();
        for route in routes.iter().filter(|route| route.from.pull.is_none()) {
            let Some(key) = route.to.reply_key() else { continue };
            let direct = DirectName {
                protocol: Protocol::Os,
                address: route.addressed_machine(name).to_owned(),
                queue: route.from.queue.clone(),
            };
            queues
                .entry((route.to.exchange.clone(), key))
                .or_default()
                .push((route.to.connector.clone(), FormatName::Direct(direct)));
        }
        Self { by_address: queues, ..Self::default() }
    }

    /// Returns the queue whose route publishes to `address`; with `connector`, on that connector's broker.
    pub(crate) fn leading_to(&self, address: &Address, connector: Option<&str>) -> Option<FormatName> {
        let routes = self.by_address.get(&(address.exchange.clone(), address.routing_key.clone()))?;
        let (_, queue) = routes.iter().find(|(own, _)| connector.is_none_or(|it| self.brokers.is_same(own, it)))?;
        Some(queue.clone())
    }

    /// Returns the queues that lead to the broker of `connector`.
    pub(crate) const fn of_connector<'a>(&'a self, connector: &'a str) -> QueuesOfConnector<'a> {
        QueuesOfConnector { all: self, connector }
    }

    /// Returns the queues on Windows from which replies can be pulled.
    pub(crate) const fn pulled(&self) -> &PulledQueues {
        &self.pulled
    }

    /// Returns whether a route to MSMQ consumes the broker queue that `reply_to` names.
    pub(crate) fn is_source(&self, reply_to: &str) -> bool {
        self.sources.contains(&*queue_name(reply_to))
    }

    /// Returns the address table for messages to MSMQ.
    pub(crate) fn endpoints(&self) -> Arc<EndpointTable> {
        self.endpoints.now()
    }
}

/// Maps every known name of each route's MSMQ destination to the broker address used as `reply-to`, and adds these
/// names to the address table of `own`.
pub(crate) async fn reply_addresses(routes: &[ReturnRoute], own: &OwnQueues, locator: &Locator) -> ReplyAddresses {
    let (mut spellings, mut endpoints) = (BTreeMap::new(), EndpointTable::clone(&own.endpoints()));
    for route in routes {
        let Destination::Fixed(name) = &route.to.queue else { continue };
        match locator.spellings(name).await {
            Ok(names) => {
                for other in &names {
                    endpoints.add_spelling(route, other);
                }
                spellings.insert(name.to_string(), names);
            }
            Err(error) => tracing::warn!(
                event = "directory_unavailable", route = %route.name, reason = %error,
                "cannot look up other names of the destination; response queues match only the name in the route"
            ),
        }
    }
    let addresses = ReplyAddresses::new(routes, |name| spellings.get(&name.to_string()).cloned().unwrap_or_default());
    own.endpoints.replace(endpoints);
    ReplyAddresses { endpoints: own.endpoints(), brokers: own.brokers.clone(), ..addresses }
}
