//! Services that every layer of the bridge uses.

pub(super) mod backoff;
pub(super) mod cpu_pool;
pub(super) mod destination_cache;
pub(super) mod fairness;
pub(super) mod live;
pub(crate) mod pulled;
pub(super) mod queue_names;
pub(super) mod reader_lock;
pub(super) mod route_state;
pub(super) mod stored;
pub(super) mod stored_packet;

use std::sync::Arc;

use self::cpu_pool::CpuPool;
use self::route_state::RouteStates;
use crate::net::Clock;
use crate::store::Store;
use crate::telemetry::Counters;

/// The services that all components of a running bridge share.
#[derive(Debug)]
pub(crate) struct Services {
    pub(crate) store: Store,
    pub(crate) clock: Clock,
    pub(crate) chance: fn() -> f64,
    pub(crate) counters: Arc<Counters>,
    pub(crate) states: RouteStates,
    pub(crate) cpu_pool: CpuPool,
}
