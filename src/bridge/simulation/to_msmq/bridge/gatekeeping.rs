//! Connects a [`Gate`] to the simulated disk, as `consuming/task/inspection.rs` does to the real one.

use connector_api::Fault;
use msmq::wire::MAX_PACKET_SIZE;

use super::{Io, Write};
use crate::bridge::services::store_fault::store_fault;
use crate::bridge::simulation::to_msmq::disk::{Disk, MESSAGE_BYTES};
use crate::bridge::simulation::to_msmq::{Unsendable, World};
use crate::bridge::to_msmq::consuming::gate::{Conditions, Gate, GateOptions, History, Hold, Inspection};
use crate::bridge::to_msmq::consuming::sharing::Sharing;
use crate::store::{QueueId, StoreError};

pub(super) struct RouteGate {
    pub(super) gate: Gate,
    queue: QueueId,
    saved: History,
    pub(super) has_connection_failed: bool,
    reloads: u32,
}

impl RouteGate {
    pub(super) fn load(queue: QueueId, options: GateOptions, disk: &Disk, world: &World) -> Self {
        let saved = History::decode(disk.histories.get(&queue).map(History::encode).as_deref());
        let gate = Gate::new(options, saved.clone(), world.now);
        Self { gate, queue, saved, has_connection_failed: false, reloads: world.reloads }
    }

    /// Returns whether the route may consume.
    pub(super) fn inspect(&mut self, sharing: Option<&Sharing>, has_takeover_ended: bool, io: &mut Io<'_>) -> bool {
        if let Some(inspection) = self.gate.poll(io.world.now) {
            let conditions = Conditions {
                obstacle: has_obstacle(&inspection, io).then(|| Fault::unclassified("it cannot be prepared")),
                lack_of_room: self.lack_of_room(io).as_ref().map(store_fault),
                has_connection_failed: std::mem::take(&mut self.has_connection_failed),
                has_reloaded: std::mem::replace(&mut self.reloads, io.world.reloads) != io.world.reloads
                    || io.world.scenario.flaws.never_pauses,
                has_takeover_ended,
            };
            self.gate.on_inspected(conditions, sharing, io.tracker, io.world.now);
            if self.gate.hold().is_some_and(|hold| sharing.is_none() || matches!(hold, Hold::Fault(_))) {
                self.gate.on_counts(Some(io.world.broker.counts(self.queue.0 as usize)));
            }
        }
        self.save_changes(io);
        self.gate.hold().is_none()
    }

    fn lack_of_room(&self, io: &Io<'_>) -> Option<StoreError> {
        let scenario = io.world.scenario;
        let filled = self.gate.history().full_queues.iter().copied().map(QueueId);
        if filled.chain((!scenario.has_replies).then_some(self.queue)).any(|queue| io.disk.is_at_quota(queue)) {
            return Some(StoreError::QueueFull { used: io.disk.quota, quota: io.disk.quota });
        }
        let needed = (self.gate.needed_space()? * MESSAGE_BYTES * scenario.growth).div_ceil(MAX_PACKET_SIZE.into());
        let free = io.disk.free(self.queue);
        (free < needed && !scenario.flaws.overlooks_room).then_some(StoreError::VolumeFull { free, reserve: 0 })
    }

    pub(super) fn save_changes(&mut self, io: &mut Io<'_>) {
        if self.saved != *self.gate.history() && !io.world.scenario.flaws.forgets_history {
            self.saved = self.gate.history().clone();
            io.writes.push_back(Write::History(self.queue, self.saved.clone()));
        }
    }

    pub(super) fn take(&mut self, io: &Io<'_>) {
        self.gate.on_counts(Some(io.world.broker.counts(self.queue.0 as usize)));
        self.gate.take(io.world.now);
        self.saved = self.gate.history().clone();
    }

    /// Writes the history of [`Self::take`], behind all earlier writes of it.
    pub(super) fn save(&self, io: &mut Io<'_>) {
        io.writes.retain(|write| !matches!(write, Write::History(queue, _) if *queue == self.queue));
        if !io.world.scenario.flaws.forgets_history {
            io.disk.histories.insert(self.queue, self.saved.clone());
        }
    }
}

fn has_obstacle(inspection: &Inspection, io: &Io<'_>) -> bool {
    let is_at_quota =
        matches!(io.world.scenario.unsendable, Unsendable::KeptUpTo(most) if io.disk.unsendable.len() >= most);
    inspection.needs_keys && io.world.is_key_missing
        || is_at_quota && inspection.job.as_ref().is_some_and(|job| !job.has_gone_back)
}
