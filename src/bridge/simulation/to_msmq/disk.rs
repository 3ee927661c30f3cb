//! The simulated store: the state that survives a crash.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use msmq::wire::Guid;

use super::{QUEUES, number};
use crate::bridge::services::stored::read_packet;
use crate::bridge::to_msmq::consuming::gate::History;
use crate::store::{DeliveryRecord, DeliveryUpdate, Position, QueueId, RowKey, StoredMessage};

/// What a message counts for, unless it has grown. Its delivery is not larger.
pub(super) const MESSAGE_BYTES: u64 = 64;

/// Returns the outgoing queue in which a route keeps the replies for a client that is gone.
pub(super) const fn queue_of_gone_client(route: usize) -> QueueId {
    QueueId((QUEUES + route) as u32)
}

pub(super) const fn route_of(queue: QueueId) -> usize {
    queue.0 as usize % QUEUES
}

#[derive(Clone, Default)]
pub(super) struct Disk {
    pub(super) guid: Guid,
    pub(super) last_ordinal: u32,
    /// A value of `last_ordinal`, and the Unix time at which it was recorded.
    pub(super) watermark: (u32, Duration),
    pub(super) next_arrival: u64,
    /// Rows with a lower arrival number come from a restored copy.
    pub(super) restored_below: u64,
    pub(super) epochs: BTreeMap<u64, u32>,
    pub(super) rows: BTreeMap<RowKey, StoredMessage>,
    records: BTreeMap<u64, (DeliveryRecord, RowKey)>,
    /// The queue and body of each delivery that was kept because it could not be sent.
    pub(super) unsendable: Vec<(usize, u32)>,
    pub(super) is_full: bool,
    /// The bytes that the volume has for each outgoing queue, if it is that small.
    pub(super) capacity: Option<u64>,
    /// How many messages in a row each queue has taken beyond its quota.
    pub(super) excess: BTreeMap<QueueId, u16>,
    /// By the route's outgoing queue.
    pub(super) histories: BTreeMap<QueueId, History>,
    /// The quota of each outgoing queue, and how many of its bytes are copies that await their final acknowledgment.
    pub(super) quota: u64,
    pub(super) unread: [u64; QUEUES],
    sizes: BTreeMap<RowKey, u64>,
}

impl Disk {
    pub(super) fn new(guid: Guid, quota: u64) -> Self {
        Self { guid, quota, ..Self::default() }
    }

    /// The quota is a setting, and the unread messages are those of Windows.
    pub(super) fn restore(&mut self, backup: &Self) {
        *self = Self { quota: self.quota, unread: self.unread, capacity: self.capacity, ..backup.clone() };
    }

    /// Returns the time stamp of the current sequences.
    pub(super) fn stamp(&self) -> u32 {
        self.epochs.last_key_value().map_or(0, |(_, stamp)| *stamp)
    }

    pub(super) fn begin_epoch(&mut self, unix_now: u64) {
        self.epochs.insert(self.next_arrival, self.stamp().max(unix_now as u32) + 1);
    }

    pub(super) fn read(&self, queue: QueueId, from: u64) -> impl Iterator<Item = &StoredMessage> {
        let key = |arrival| (queue, Position::of_lowest_priority(arrival));
        self.rows.range(key(from)..key(u64::MAX)).map(|(_, row)| row)
    }

    fn bytes(&self, queue: QueueId) -> u64 {
        self.read(queue, 0).map(|row| self.sizes[&(queue, row.position)]).sum()
    }

    pub(super) fn is_at_quota(&self, queue: QueueId) -> bool {
        self.bytes(queue) + self.unread.get(queue.0 as usize).unwrap_or(&0) >= self.quota
    }

    /// Returns the room on the volume.
    pub(super) fn free(&self, queue: QueueId) -> u64 {
        if self.is_full { 0 } else { self.capacity.map_or(u64::MAX, |bytes| bytes.saturating_sub(self.bytes(queue))) }
    }

    fn rows_of(&self, route: usize) -> impl Iterator<Item = &StoredMessage> {
        self.read(QueueId(route as u32), 0).chain(self.read(queue_of_gone_client(route), 0))
    }

    /// Notes that a removed row still counts towards the quota.
    pub(super) fn keep_copy(&mut self, row: RowKey) {
        self.unread[row.0.0 as usize] += self.sizes[&row];
    }

    pub(super) fn bodies(&self, queue: usize) -> impl Iterator<Item = u32> {
        self.rows_of(queue).map(body)
    }

    /// Returns `None` if the volume is full.
    pub(super) fn store(
        &mut self,
        queue: QueueId,
        (frame, size): (Bytes, u64),
        marks: u8,
        record: DeliveryRecord,
    ) -> Option<RowKey> {
        if size > self.free(queue) {
            return None;
        }
        let excess = if self.is_at_quota(queue) { self.excess.get(&queue).unwrap_or(&0) + 1 } else { 0 };
        self.excess.insert(queue, excess);
        let position = Position::of_lowest_priority(self.next_arrival);
        self.next_arrival += 1;
        let row = StoredMessage { position, frame, received_at: 0, may_be_repeated: false, marks, reason: None };
        self.rows.insert((queue, position), row);
        self.sizes.insert((queue, position), size);
        self.records.insert(record.number, (record, (queue, position)));
        Some((queue, position))
    }

    pub(super) fn update(&mut self, update: &DeliveryUpdate) {
        for (number, flags) in &update.set_flags {
            self.records.entry(*number).and_modify(|(record, _)| record.flags |= flags);
        }
        self.records.retain(|number, _| !update.remove_records.contains(number));
        self.rows.retain(|row, _| !update.remove_rows.contains(row));
    }

    pub(super) fn deliveries(&self) -> Vec<(DeliveryRecord, Option<RowKey>)> {
        self.records.values().map(|(record, row)| (*record, self.rows.get(row).map(|_| *row))).collect()
    }

    pub(super) fn kept(&self, queue: usize) -> impl Iterator<Item = u32> {
        self.unsendable.iter().filter(move |(from, _)| *from == queue).map(|(_, body)| *body)
    }

    /// The bodies that would be sent after a restart even without a redelivery.
    pub(super) fn owned(&self, queue: usize) -> impl Iterator<Item = u32> {
        let is_brokers = |stored: &StoredMessage| {
            self.records.values().any(|(record, row)| row.1 == stored.position && !record.has(DeliveryRecord::OWNED))
        };
        self.rows_of(queue).filter(move |stored| !is_brokers(stored)).map(body)
    }
}

pub(super) fn body(stored: &StoredMessage) -> u32 {
    number(&read_packet(&stored.frame).unwrap().properties.body)
}
