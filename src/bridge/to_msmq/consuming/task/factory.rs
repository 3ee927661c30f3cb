//! Creates the tasks of the routes to MSMQ.

use std::sync::Arc;
use std::time::Duration;

use connector_api::Connector;

use super::{ConsumerTask, LedgerClient, UnsendableDeliveries};
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::services::peers::reachability::Machines;
use crate::bridge::to_msmq::preparing::{Preparer, PreparerParts};
use crate::bridge::tracking::acks::received::AckReceiver;
use crate::bridge::tracking::deliveries::Fingerprinter;
use crate::bridge::tracking::ids::rollback::RollbackGuard;
use crate::bridge::tracking::queues::refused::RefusedQueue;
use crate::config::Destination;

/// What the routes to MSMQ share.
pub(crate) struct ConsumerFactory {
    pub(crate) parts: Arc<PreparerParts>,
    pub(crate) rollback: RollbackGuard,
    pub(crate) ack_receiver: Arc<AckReceiver>,
    /// The bridge's name, and a random number that tells this process from one with a copy of its state.
    pub(crate) name: String,
    pub(crate) process: u64,
    pub(crate) unsendable: RefusedQueue,
    pub(crate) shutdown_timeout: Duration,
}

impl ConsumerFactory {
    /// Tells the tracker of deliveries which routes are configured from now on.
    pub(crate) fn set_routes(&self, routes: &[Arc<ReturnEntry>]) {
        let source =
            |route: &Arc<ReturnEntry>| Fingerprinter::new(&route.config, route.config.from.ledger.as_deref()).source();
        let destination = |route: &Arc<ReturnEntry>| match &route.config.to.queue {
            Destination::Fixed(name) => Some((source(route), name.to_string().to_lowercase())),
            Destination::ReplyTo => None,
        };
        let store = &self.parts.services.store;
        self.parts.deliveries.with(|tracker, _| {
            tracker.set_shared_routes(routes.iter().map(source).filter(|source| source.has_ledger()).collect());
            // The bridge may crash again before it has completed a restore.
            if store.is_restored() || store.restored_below() > 0 {
                tracker.set_restored_routes(routes.iter().filter_map(destination).collect());
            }
        });
    }

    pub(crate) fn task(&self, route: &Arc<ReturnEntry>, connector: Arc<dyn Connector>) -> ConsumerTask {
        let PreparerParts { services, outgoing, connections, decryptor, deliveries, .. } = &*self.parts;
        let fingerprinter = Fingerprinter::new(&route.config, route.config.from.ledger.as_deref());
        let machines = Machines::default();
        let ledger = route.config.from.ledger.as_deref().map(|name| LedgerClient {
            name: name.to_owned(),
            route: Arc::clone(route),
            fingerprinter: fingerprinter.clone(),
            connector: Arc::clone(&connector),
            services: Arc::clone(services),
            deliveries: deliveries.clone(),
            connections: Arc::clone(connections),
            machines: machines.clone(),
            ack_receiver: Arc::clone(&self.ack_receiver),
            rollback: self.rollback.clone(),
            bridge_name: self.name.clone(),
            process: self.process,
        });
        let unsendable = UnsendableDeliveries {
            route: Arc::clone(route),
            fingerprinter: fingerprinter.clone(),
            services: Arc::clone(services),
            decryptor: decryptor.clone(),
            queue: self.unsendable.clone(),
        };
        ConsumerTask {
            route: Arc::clone(route),
            fingerprinter,
            connector,
            services: Arc::clone(services),
            deliveries: deliveries.clone(),
            outgoing: outgoing.clone(),
            connections: Arc::clone(connections),
            machines,
            ack_receiver: Arc::clone(&self.ack_receiver),
            preparer: Preparer::new(route, &self.parts),
            unsendable,
            ledger: ledger.map(Arc::new),
            shutdown_timeout: self.shutdown_timeout,
            last_queue: 0.into(),
        }
    }
}
