//! Services that every layer of the bridge uses.

pub(super) mod backoff;
pub(super) mod cpu_pool;
pub(super) mod live;
pub(super) mod queue_names;
pub(super) mod reader_lock;
pub(super) mod route_state;
pub(super) mod stored;

use std::sync::Arc;

use self::cpu_pool::Processors;
use self::route_state::StateBoard;
use crate::bridge::acks::ordered::OrderAcks;
use crate::bridge::acks::{Acknowledger, AcknowledgerCell};
use crate::bridge::deliveries::Deliveries;
use crate::bridge::encryption::sealer::Sealer;
use crate::bridge::ids::ordinals::Ordinals;
use crate::bridge::msmq_out::Outgoing;
use crate::bridge::peers::return_addresses::ReturnAddresses;
use crate::bridge::queue_admin::InternalQueues;
use crate::bridge::queues::dead_letters::DeadLetters;
use crate::bridge::routes::admission::Admission;
use crate::bridge::status::reconnects::Reconnects;
use crate::config::StoreConfig;
use crate::net::{Clock, Stop};
use crate::store::Store;
use crate::telemetry::Counters;

/// The services that all components of a running bridge share.
#[derive(Debug)]
pub(crate) struct Ground {
    pub(crate) store: Store,
    pub(crate) clock: Clock,
    pub(crate) chance: fn() -> f64,
    pub(crate) counters: Arc<Counters>,
    pub(crate) states: StateBoard,
    pub(crate) dead_letters: DeadLetters,
    pub(crate) sealer: Sealer,
    pub(crate) processors: Processors,
    pub(crate) order_acks: OrderAcks,
    pub(crate) return_addresses: ReturnAddresses,
    pub(crate) reconnects: Reconnects,
}

impl Ground {
    pub(crate) fn acknowledger(
        &self,
        admission: &Arc<Admission>,
        outgoing: &Outgoing,
        ordinals: &Ordinals,
        insecure_nacks: bool,
    ) -> Acknowledger {
        Acknowledger {
            admission: Arc::clone(admission),
            outgoing: outgoing.downgrade(),
            ordinals: ordinals.clone(),
            clock: self.clock,
            insecure_nacks,
            return_addresses: self.return_addresses.clone(),
        }
    }

    pub(crate) fn internal(
        &self,
        admission: &Arc<Admission>,
        outgoing: &Outgoing,
        acknowledger: &AcknowledgerCell,
        deliveries: &Deliveries,
        store: StoreConfig,
        stop: &Stop,
    ) -> InternalQueues {
        InternalQueues {
            store: self.store.clone(),
            admission: Arc::clone(admission),
            outgoing: outgoing.clone(),
            acknowledger: Arc::clone(acknowledger),
            deliveries: deliveries.clone(),
            dead_letter_quota: store.dead_letter_quota,
            clock: self.clock,
            processors: self.processors.clone(),
            stop: stop.clone(),
        }
    }
}
