//! Services that every layer of the bridge uses.

pub(super) mod backoff;
pub(super) mod balance;
pub(super) mod cpu_pool;
pub(super) mod discard;
pub(super) mod disk_watch;
pub(super) mod fairness;
pub(super) mod guid_ids;
pub(super) mod kept_delivery;
pub(super) mod live;
pub(super) mod peers;
pub(crate) mod pulled;
pub(super) mod queue_names;
pub(super) mod reader_lock;
pub(super) mod replay_command;
pub(super) mod route_state;
pub(super) mod senders;
pub(super) mod store_fault;
pub(super) mod stored;
pub(super) mod stored_packet;
pub(super) mod tap;

use std::sync::Arc;

use msmq::net::Clock;

use self::balance::Balances;
use self::cpu_pool::CpuPool;
use self::disk_watch::DiskWatch;
use self::guid_ids::GuidSenders;
use self::replay_command::ReplayCommand;
use self::route_state::RouteStates;
use self::senders::Senders;
use crate::store::Store;
use crate::telemetry::Counters;

/// The services that all components of a running bridge share.
#[derive(Debug)]
pub(crate) struct Services {
    pub(crate) store: Store,
    pub(crate) disk: DiskWatch,
    pub(crate) clock: Clock,
    pub(crate) chance: fn() -> f64,
    pub(crate) counters: Arc<Counters>,
    pub(crate) states: RouteStates,
    pub(crate) cpu_pool: CpuPool,
    pub(crate) balances: Balances,
    pub(crate) senders: Arc<Senders>,
    pub(crate) guid_senders: GuidSenders,
    pub(crate) replay: ReplayCommand,
}
