//! Creates the tasks of the routes to MSMQ.

use std::sync::Arc;
use std::time::Duration;

use connector_api::Connector;
use tokio::sync::OnceCell;

use super::ConsumerTask;
use crate::bridge::encryption::decryptor::BodyDecryptor;
use crate::bridge::encryption::protector::MessageProtector;
use crate::bridge::routes::admission::Admission;
use crate::bridge::routes::replies::OwnQueues;
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::services::Services;
use crate::bridge::services::live::Reloadable;
use crate::bridge::services::peers::connections::Connections;
use crate::bridge::services::peers::reachability::Machines;
use crate::bridge::tracking::acks::received::AckReceiver;
use crate::bridge::tracking::deliveries::{Deliveries, Fingerprinter};
use crate::bridge::tracking::ids::rollback::RollbackGuard;
use crate::bridge::tracking::queues::outgoing::OutgoingQueues;
use crate::bridge::tracking::queues::refused::RefusedQueue;
use crate::bridge::tracking::requests::Requests;
use crate::config::Destination;
use crate::mqqb::wire::FormatName;

/// What the routes to MSMQ share. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ConsumerFactory {
    pub(crate) services: Arc<Services>,
    pub(crate) outgoing: OutgoingQueues,
    pub(crate) connections: Arc<Connections>,
    pub(crate) protector: MessageProtector,
    pub(crate) decryptor: BodyDecryptor,
    pub(crate) rollback: RollbackGuard,
    pub(crate) ack_receiver: Arc<AckReceiver>,
    /// The bridge's name, and a random number that tells this process from one with a copy of its state.
    pub(crate) name: String,
    pub(crate) process: u64,
    pub(crate) deliveries: Deliveries,
    pub(crate) requests: Requests,
    pub(crate) admission: Arc<Admission>,
    /// The queue that receives acknowledgments for messages sent by this bridge.
    pub(crate) acks: FormatName,
    pub(crate) own_queues: Reloadable<OwnQueues>,
    pub(crate) unsendable: RefusedQueue,
    pub(crate) shutdown_timeout: Duration,
}

impl ConsumerFactory {
    /// Tells the tracker of deliveries which routes are configured from now on.
    pub(crate) fn set_routes(&self, routes: &[Arc<ReturnEntry>]) {
        let source = |route: &Arc<ReturnEntry>| Fingerprinter::new(&route.config, route.ledger()).source();
        let destination = |route: &Arc<ReturnEntry>| match &route.config.to.queue {
            Destination::Fixed(name) => Some((source(route), name.to_string().to_lowercase())),
            Destination::ReplyTo => None,
        };
        let store = &self.services.store;
        self.deliveries.with(|tracker, _| {
            tracker.set_shared_routes(routes.iter().map(source).filter(|source| source.has_ledger()).collect());
            // The bridge may crash again before it has completed a restore.
            if store.is_restored() || store.restored_below() > 0 {
                tracker.set_restored_routes(routes.iter().filter_map(destination).collect());
            }
        });
    }

    pub(crate) fn task(&self, route: &Arc<ReturnEntry>, connector: Arc<dyn Connector>) -> ConsumerTask {
        let shared = self.clone();
        ConsumerTask {
            route: Arc::clone(route),
            fingerprinter: Fingerprinter::new(&route.config, route.ledger()),
            connector,
            services: shared.services,
            outgoing: shared.outgoing,
            connections: shared.connections,
            protector: shared.protector,
            decryptor: shared.decryptor,
            rollback: shared.rollback,
            ack_receiver: shared.ack_receiver,
            bridge_name: shared.name,
            process: shared.process,
            deliveries: shared.deliveries,
            requests: shared.requests,
            admission: shared.admission,
            acks: shared.acks,
            own_queues: shared.own_queues,
            shutdown_timeout: shared.shutdown_timeout,
            first_machine: OnceCell::new(),
            has_dropped_correlation_id: false.into(),
            unsendable: shared.unsendable,
            last_queue: 0.into(),
            machines: Machines::default(),
        }
    }
}
