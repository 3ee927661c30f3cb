//! Connects a [`Gate`] to the simulated disk, as `consuming/task/inspection.rs` does to the real one.

use super::{Io, Write};
use crate::bridge::simulation::to_msmq::World;
use crate::bridge::simulation::to_msmq::disk::Disk;
use crate::bridge::to_msmq::consuming::gate::{Changes, Conditions, Gate, GateOptions, History, Hold, Prefetch};
use crate::bridge::to_msmq::consuming::sharing::Sharing;
use crate::store::{QueueId, StoreError};

pub(super) struct RouteGate {
    pub(super) gate: Gate,
    queue: QueueId,
    pub(super) has_connection_failed: bool,
    has_taken: bool,
    reloads: u32,
}

impl RouteGate {
    pub(super) fn load(queue: QueueId, options: GateOptions, disk: &Disk, world: &World) -> Self {
        let history = disk.histories.get(&queue).map(|it| History::decode(Some(&it.encode()), it.prefetch));
        let gate = Gate::new(options, history.unwrap_or_default(), world.now);
        Self { gate, queue, has_connection_failed: false, has_taken: false, reloads: world.reloads }
    }

    /// Returns whether the route may consume.
    pub(super) fn inspect(&mut self, sharing: Option<&Sharing>, has_takeover_ended: bool, io: &mut Io<'_>) -> bool {
        if let Some(inspection) = self.gate.poll(io.world.now) {
            let used = io.disk.used(self.queue);
            let quota = io.disk.quota;
            let mut free = io.disk.free(self.queue);
            if io.world.scenario.flaws.wants_half_the_quota && io.world.audit.was_full && free < used {
                free = 0;
            }
            if io.world.scenario.flaws.overlooks_room && (free > 0 || !self.has_taken) {
                free = u64::MAX;
            }
            let lacks_key = inspection.needs_keys && io.world.is_key_missing;
            let conditions = Conditions {
                obstacle: lacks_key.then(|| connector_api::Fault::unclassified("no key")),
                used,
                free,
                limit: StoreError::QueueFull { used, quota },
            };
            let changes = Changes {
                has_connection_failed: std::mem::take(&mut self.has_connection_failed),
                has_reloaded: std::mem::replace(&mut self.reloads, io.world.reloads) != io.world.reloads
                    || io.world.scenario.flaws.never_pauses,
                has_takeover_ended,
            };
            self.gate.on_inspected(conditions, changes, sharing, io.tracker, io.world.now);
            if self.gate.hold().is_some_and(|hold| sharing.is_none() || matches!(hold, Hold::Fault(_))) {
                self.gate.on_counts(Some(io.world.broker.counts(self.queue.0 as usize)));
            }
        }
        self.save_changes(io);
        self.gate.hold().is_none()
    }

    pub(super) fn save_changes(&mut self, io: &mut Io<'_>) {
        if let Some(history) = self.gate.take_unsaved().filter(|_| !io.world.scenario.flaws.forgets_history) {
            io.writes.push_back(Write::History(self.queue, history));
        }
    }

    pub(super) fn take(&mut self, sharing: Option<&Sharing>, io: &Io<'_>) -> (History, Prefetch) {
        let unconsumed = (io.world.scenario.raised_prefetch.is_some() && sharing.is_none()).then_some(1);
        self.gate.on_counts(Some(io.world.broker.counts(self.queue.0 as usize)));
        self.has_taken = true;
        self.gate.take(unconsumed, sharing, io.tracker, io.world.now)
    }

    /// Writes the history of [`Self::take`], behind all earlier writes of it.
    pub(super) fn save(&self, history: History, io: &mut Io<'_>) {
        io.writes.retain(|write| !matches!(write, Write::History(queue, _) if *queue == self.queue));
        if !io.world.scenario.flaws.forgets_history {
            io.disk.histories.insert(self.queue, history);
        }
    }
}
