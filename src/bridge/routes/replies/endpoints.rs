//! The address table of `to.translate_addresses`. Every route joins an MSMQ queue and a place in a broker, so the two
//! are names of the same endpoint.

use std::collections::HashMap;

use msmq::wire::{FormatName, Protocol, QueuePath};

use crate::config::names::queue_name::{folded, is_destination};
use crate::config::{Accepts, Config, Delivery, Destination, ReturnRoute, Route};

/// The exchange through which Rebus sends to a queue, with the queue's name as the routing key.
const REBUS_DIRECT: &str = "RebusDirect";

/// How a framework names an endpoint in the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum BrokerNaming {
    /// By an exchange that has the name of the endpoint's queue.
    Exchange,
    /// By `key` or `key@exchange`.
    RoutingKey,
}

/// A private queue, the only kind that the frameworks use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MsmqEndpoint {
    pub(crate) queue: String,
    pub(crate) machine: String,
    /// `None` for a pulled queue whose route does not say, because a remote read does not tell.
    pub(crate) is_transactional: Option<bool>,
}

/// The exchange and, if it is the same for all messages, the routing key.
#[derive(Clone, Debug, PartialEq, Eq)]
struct BrokerEndpoint {
    exchange: String,
    key: Option<String>,
}

impl BrokerEndpoint {
    fn queue(name: &str) -> Self {
        Self { exchange: String::new(), key: Some(name.to_owned()) }
    }

    fn name(&self, naming: BrokerNaming) -> Option<String> {
        match (self.exchange.as_str(), naming) {
            ("" | REBUS_DIRECT, _) => self.key.clone(),
            (exchange, BrokerNaming::Exchange) => Some(exchange.to_owned()),
            (exchange, BrokerNaming::RoutingKey) => self.key.as_ref().map(|key| format!("{key}@{exchange}")),
        }
    }
}

/// The endpoints that the routes of one connector join.
#[derive(Clone, Debug, Default)]
pub(crate) struct Endpoints {
    /// By queue and machine in lower case.
    in_broker: HashMap<(String, String), BrokerEndpoint>,
    /// By queue and the first label of the machine's DNS name; `None` if several machines share it.
    by_short_name: HashMap<(String, String), Option<(String, BrokerEndpoint)>>,
    in_msmq: HashMap<(BrokerNaming, String), MsmqEndpoint>,
}

impl Endpoints {
    /// Returns the broker's name for an MSMQ queue. `machine` may be the short form of a DNS name in a route.
    pub(crate) fn in_broker(&self, queue: &str, machine: &str, naming: BrokerNaming) -> Option<String> {
        let key = (folded(&queue), machine.to_lowercase());
        let by_short_name = || self.by_short_name.get(&key)?.as_ref().map(|(_, endpoint)| endpoint);
        self.in_broker.get(&key).or_else(by_short_name)?.name(naming)
    }

    /// Returns the MSMQ queue for a name in the broker.
    pub(crate) fn in_msmq(&self, name: &str, naming: BrokerNaming) -> Option<&MsmqEndpoint> {
        let name = name.strip_suffix(REBUS_DIRECT).and_then(|rest| rest.strip_suffix('@')).unwrap_or(name);
        self.in_msmq.get(&(naming, name.to_owned()))
    }

    /// Adds both directions. An earlier entry wins.
    fn join(&mut self, msmq: &MsmqEndpoint, broker: &BrokerEndpoint) {
        self.spell(&msmq.queue, &msmq.machine, broker);
        for naming in [BrokerNaming::Exchange, BrokerNaming::RoutingKey] {
            if let Some(name) = broker.name(naming) {
                self.in_msmq.entry((naming, name)).or_insert_with(|| msmq.clone());
            }
        }
    }

    /// Adds a name under which MSMQ knows an endpoint.
    fn spell(&mut self, queue: &str, machine: &str, broker: &BrokerEndpoint) {
        let (queue, machine) = (folded(&queue), machine.to_lowercase());
        if let Some((short, _)) = machine.split_once('.') {
            self.by_short_name
                .entry((queue.clone(), short.to_owned()))
                .and_modify(|known| *known = known.take().filter(|(other, _)| *other == machine))
                .or_insert_with(|| Some((machine.clone(), broker.clone())));
        }
        self.in_broker.entry((queue, machine)).or_insert_with(|| broker.clone());
    }
}

/// The [`Endpoints`] of each connector.
#[derive(Clone, Debug, Default)]
pub(crate) struct EndpointTable {
    connectors: HashMap<String, Endpoints>,
    none: Endpoints,
}

impl EndpointTable {
    /// Builds the table. Of several routes for one endpoint, one that carries a framework's headers is preferred, and
    /// then one whose queues have the same name on both sides.
    pub(super) fn new(config: &Config) -> Self {
        let mut table = Self::default();
        let mut to_msmq: Vec<_> =
            config.return_routes.iter().filter_map(|route| Some((route, destination(route)?))).collect();
        to_msmq.sort_by_key(|(route, to)| (route.to.pack.is_none(), !to.queue.eq_ignore_ascii_case(&route.from.queue)));
        for (route, msmq) in to_msmq {
            table.of_mut(&route.from.connector).join(&msmq, &BrokerEndpoint::queue(&route.from.queue));
        }
        let mut from_msmq: Vec<_> = config.routes.iter().collect();
        from_msmq.sort_by_cached_key(|route| {
            let is_pulling = route.from.pull.is_some();
            (!is_destination(&route.from.queue), route.to.unpack.is_none(), is_pulling, !has_one_name(route))
        });
        for route in from_msmq {
            table.add_source_queue(route, config);
        }
        table
    }

    fn add_source_queue(&mut self, route: &Route, config: &Config) {
        let QueuePath::Private { name: queue, .. } = &route.from.queue else { return };
        let own = &config.queue_manager;
        let msmq = MsmqEndpoint {
            queue: queue.clone(),
            machine: route.addressed_machine(&own.name).to_owned(),
            is_transactional: match route.from.pull.as_ref() {
                Some(source) => source.is_transactional,
                None => Some(route.from.announced != Accepts::NonTransactional),
            },
        };
        let broker = BrokerEndpoint { exchange: route.to.exchange.clone(), key: route.fixed_key() };
        let endpoints = self.of_mut(&route.to.connector);
        endpoints.join(&msmq, &broker);
        if let Some(source) = route.from.pull.as_ref() {
            // The endpoint keeps its address on the Windows machine.
            for machine in [&source.machine.name, &source.machine.host] {
                endpoints.spell(queue, machine, &broker);
            }
        } else if route.from.computer.is_none() {
            own.accept_as.iter().for_each(|machine| endpoints.spell(queue, machine, &broker));
        }
    }

    /// Adds another name of a route's destination, from the directory.
    pub(super) fn add_spelling(&mut self, route: &ReturnRoute, name: &FormatName) {
        let Some((to, (queue, machine))) = destination(route).zip(private_queue(name)) else { return };
        let endpoints = self.of_mut(&route.from.connector);
        // Another route to the same queue may have precedence.
        if let Some(broker) = endpoints.in_broker.get(&(folded(&to.queue), to.machine.to_lowercase())).cloned() {
            endpoints.spell(queue, machine, &broker);
        }
    }

    /// Returns the endpoints of a connector.
    pub(crate) fn of(&self, connector: &str) -> &Endpoints {
        self.connectors.get(connector).unwrap_or(&self.none)
    }

    fn of_mut(&mut self, connector: &str) -> &mut Endpoints {
        self.connectors.entry(connector.to_owned()).or_default()
    }
}

/// Returns whether a route's queue has the name of its exchange or routing key.
fn has_one_name(route: &Route) -> bool {
    let QueuePath::Private { name, .. } = &route.from.queue else { return false };
    let in_broker = match route.to.exchange.as_str() {
        "" | REBUS_DIRECT => route.fixed_key(),
        exchange => Some(exchange.to_owned()),
    };
    in_broker.is_some_and(|other| other.eq_ignore_ascii_case(name))
}

fn destination(route: &ReturnRoute) -> Option<MsmqEndpoint> {
    let Destination::Fixed(name) = &route.to.queue else { return None };
    let (queue, machine) = private_queue(name)?;
    let is_transactional = Some(route.to.delivery == Some(Delivery::Transactional));
    Some(MsmqEndpoint { queue: queue.to_owned(), machine: machine.to_owned(), is_transactional })
}

/// Returns queue and machine of a direct name of a private queue.
fn private_queue(name: &FormatName) -> Option<(&str, &str)> {
    let FormatName::Direct(direct) = name else { return None };
    match (&direct.protocol, &direct.queue) {
        (Protocol::Os | Protocol::Tcp, QueuePath::Private { name, suffix: None }) => Some((name, &direct.address)),
        _ => None,
    }
}
