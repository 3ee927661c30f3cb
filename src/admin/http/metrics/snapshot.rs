//! Collects everything that one scrape of `/metrics` shows.

use crate::bridge::{BridgeSnapshot, BridgeView, Discards, PullStatus, RouteBalance};
use crate::telemetry::counter_table::CounterFamily;

/// The released [`BridgeSnapshot`], and the values that it has no fields for.
#[derive(Debug)]
pub(super) struct MetricsSnapshot {
    pub(super) figures: BridgeSnapshot,
    pub(super) counters: Vec<CounterFamily>,
    /// Seconds without progress, by outgoing queue.
    pub(super) stalled: Vec<(String, u64)>,
    pub(super) pulls: Vec<PullStatus>,
    pub(super) balances: Vec<RouteBalance>,
    pub(super) discards: Vec<Discards>,
}

impl MetricsSnapshot {
    /// Blocks on store reads.
    pub(super) fn take(view: &BridgeView) -> Self {
        let figures = view.figures();
        Self {
            stalled: view.stalled_seconds(&figures.queues),
            counters: view.counter_families(),
            pulls: view.pulls(),
            balances: view.balances(),
            discards: view.discards(),
            figures,
        }
    }
}
