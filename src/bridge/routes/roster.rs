use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use connector_api::{Connector, Status};
use tokio::sync::watch;

use super::RouteTable;
use super::return_entry::ReturnEntry;
use crate::config::Acknowledge;

/// What a bridge runs: its routes, and the foreign systems that they lead to. Replaced as a whole.
#[derive(Default)]
pub(crate) struct Roster {
    pub(crate) routes: Arc<RouteTable>,
    pub(crate) return_routes: Vec<Arc<ReturnEntry>>,
    pub(crate) connectors: BTreeMap<String, Arc<dyn Connector>>,
    /// How the connections are: for sending to a foreign system, and for receiving from it where a route does.
    outlets: BTreeMap<String, watch::Receiver<Status>>,
    inlets: BTreeMap<String, watch::Receiver<Status>>,
}

impl Roster {
    /// Begins to look after the connections that these routes need.
    pub(crate) fn new(
        routes: Arc<RouteTable>,
        return_routes: Vec<Arc<ReturnEntry>>,
        connectors: BTreeMap<String, Arc<dyn Connector>>,
    ) -> Self {
        let sends = |name: &str| routes.entries().iter().any(|route| route.config.to.connector == name);
        let receives = |name: &str| return_routes.iter().any(|route| route.config.from.connector == name);
        // A connection is made for what uses it; a connector that nothing uses is looked after all the same.
        let outlets = connectors.iter().filter(|(name, _)| sends(name) || !receives(name));
        let inlets = connectors.iter().filter(|(name, _)| receives(name));
        Self {
            outlets: outlets.map(|(name, connector)| (name.clone(), connector.status())).collect(),
            inlets: inlets.map(|(name, connector)| (name.clone(), connector.inlet_status())).collect(),
            routes,
            return_routes,
            connectors,
        }
    }

    /// How the connection is on which a connector sends.
    pub(crate) fn outlet(&self, connector: &str) -> Option<Status> {
        self.outlets.get(connector).map(|status| status.borrow().clone())
    }

    /// The same of the one on which it receives.
    pub(crate) fn inlet(&self, connector: &str) -> Option<Status> {
        self.inlets.get(connector).map(|status| status.borrow().clone())
    }

    /// Whether there are routes from MSMQ, and each waits for a broker that it does not reach before it acknowledges.
    pub(crate) fn is_cut_off(&self) -> bool {
        let routes = self.routes.entries();
        !routes.is_empty()
            && routes.iter().all(|route| {
                route.config.from.acknowledge == Acknowledge::Confirmed
                    && !self.outlet(&route.config.to.connector).is_some_and(|status| status.is_connected())
            })
    }

    /// All connections, by the names of their connectors.
    pub(crate) fn statuses(&self) -> impl Iterator<Item = (&String, &watch::Receiver<Status>)> {
        self.outlets.iter().chain(&self.inlets)
    }

    /// Each connector with one of its connections, the one for sending where there is one.
    pub(crate) fn connections(&self) -> Vec<(&str, Status)> {
        let inlets = self.inlets.iter().filter(|(name, _)| !self.outlets.contains_key(*name));
        let all = self.outlets.iter().chain(inlets);
        all.map(|(name, status)| (name.as_str(), status.borrow().clone())).collect()
    }
}

impl fmt::Debug for Roster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Roster")
            .field("routes", &self.routes.entries().len())
            .field("return_routes", &self.return_routes.len())
            .field("connectors", &self.connectors.keys())
            .finish_non_exhaustive()
    }
}
