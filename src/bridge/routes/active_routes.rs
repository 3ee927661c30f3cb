//! The set of routes and connectors that is currently active.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use connector_api::{Connector, Fault, Status};
use tokio::sync::watch;

use super::RouteTable;
use super::redaction::about_addresses;
use super::return_entry::ReturnEntry;
use crate::config::{Acknowledge, Config, ManagementConfig};

/// The routes and connectors that a bridge currently runs, and how it reports them. A reload replaces the whole set.
#[derive(Default)]
pub(crate) struct ActiveRoutes {
    pub(crate) routes: Arc<RouteTable>,
    pub(crate) return_routes: Vec<Arc<ReturnEntry>>,
    pub(crate) connectors: BTreeMap<String, Arc<dyn Connector>>,
    /// `[log] heartbeat`.
    pub(crate) heartbeat: Duration,
    /// The management APIs, by the name of their connector.
    pub(crate) management: BTreeMap<String, ManagementConfig>,
    /// The status of each connector's publishing connection; `inlets` has that of its consuming connection.
    outlets: BTreeMap<String, watch::Receiver<Status>>,
    inlets: BTreeMap<String, watch::Receiver<Status>>,
}

impl ActiveRoutes {
    /// Creates the set and subscribes to the status of the connections that its routes need.
    pub(crate) fn new(
        routes: Arc<RouteTable>,
        return_routes: Vec<Arc<ReturnEntry>>,
        connectors: BTreeMap<String, Arc<dyn Connector>>,
        config: &Config,
    ) -> Self {
        let sends = |name: &str| routes.entries().iter().any(|route| route.config.to.connector == name);
        let receives = |name: &str| return_routes.iter().any(|route| route.config.from.connector == name);
        // Open only the connections that routes use. An unused connector still gets a publishing connection, so that it
        // has a status.
        let outlets = connectors.iter().filter(|(name, _)| sends(name) || !receives(name));
        let inlets = connectors.iter().filter(|(name, _)| receives(name));
        Self {
            outlets: outlets.map(|(name, connector)| (name.clone(), connector.status())).collect(),
            inlets: inlets.map(|(name, connector)| (name.clone(), connector.inlet_status())).collect(),
            routes,
            return_routes,
            connectors,
            heartbeat: config.log.heartbeat,
            management: config
                .connectors
                .iter()
                .filter_map(|(name, it)| Some((name.clone(), it.management.clone()?)))
                .collect(),
        }
    }

    /// Returns the status of a connector's publishing connection.
    pub(crate) fn outlet(&self, connector: &str) -> Option<Status> {
        self.outlets.get(connector).map(|status| status.borrow().clone())
    }

    /// Returns the status of a connector's consuming connection.
    pub(crate) fn inlet(&self, connector: &str) -> Option<Status> {
        self.inlets.get(connector).map(|status| status.borrow().clone())
    }

    /// Whether routes for senders exist, and all of them have `acknowledge = "confirmed"` and an unreachable broker.
    pub(crate) fn is_cut_off(&self) -> bool {
        let mut routes = self.routes.entries().iter().filter(|route| !route.is_pulling()).peekable();
        routes.peek().is_some()
            && routes.all(|route| {
                route.config.from.acknowledge == Acknowledge::Confirmed
                    && !self.outlet(&route.config.to.connector).is_some_and(|status| status.is_connected())
            })
    }

    /// Returns the fault in a connector's status, redacted only if one of its routes can put content into it.
    pub(crate) fn fault_of(&self, connector: &str, status: &Status) -> Option<Fault> {
        let fault = status.fault()?.clone();
        let routes = self.routes.entries().iter().map(|route| &route.config);
        Some(about_addresses(fault, routes.filter(|route| route.to.connector == connector)))
    }

    /// Returns the status of every connection, with its connector's name.
    pub(crate) fn statuses(&self) -> impl Iterator<Item = (&String, &watch::Receiver<Status>)> {
        self.outlets.iter().chain(&self.inlets)
    }

    /// Returns one status for each connector: of its publishing connection if it has one, else of its consuming
    /// connection.
    pub(crate) fn connections(&self) -> Vec<(&str, Status)> {
        let inlets = self.inlets.iter().filter(|(name, _)| !self.outlets.contains_key(*name));
        let all = self.outlets.iter().chain(inlets);
        all.map(|(name, status)| (name.as_str(), status.borrow().clone())).collect()
    }
}

impl fmt::Debug for ActiveRoutes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ActiveRoutes")
            .field("routes", &self.routes.entries().len())
            .field("return_routes", &self.return_routes.len())
            .field("connectors", &self.connectors.keys())
            .finish_non_exhaustive()
    }
}
