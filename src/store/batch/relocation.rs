//! Moves message rows between queues. Frame slices are not copied.

use std::collections::BTreeMap;
use std::ops::Bound;

use redb::ReadableTable;

use super::{Batch, MessageHistory, QuotaMode, in_stream};
use crate::store::engine_errors::DatabaseFailure;
use crate::store::schema::{self, Provenance, Row, RowHeader};
use crate::store::{
    Change, Enqueued, IfFull, NewMessage, Position, QueueId, Reason, Requeue, Requeued, RetentionQueue, SetAside,
    StoreError, Transfer, TransferItem, Transferred,
};

/// Result of moving one row.
enum MoveResult {
    Moved,
    /// The row no longer exists.
    Gone,
    Failed(StoreError),
}

impl<'r> Batch<'_, 'r> {
    /// Moves messages in order. Stops at the first failure, so that no message overtakes another.
    pub(super) fn transfer(
        &mut self,
        transfer: &'r Transfer,
        marks: Option<u8>,
    ) -> Result<Transferred, DatabaseFailure> {
        let Transfer { from, to, items, reason, quota, if_full } = transfer;
        let mut transferred = Transferred::default();
        for TransferItem { position, is_repeat, companions } in items {
            let change = |head: &mut RowHeader| {
                head.may_be_repeated |= *is_repeat;
                head.marks = marks.unwrap_or(head.marks);
            };
            match self.relocate((*from, *position), *to, reason, None, *quota, change)? {
                MoveResult::Moved => transferred.moved.push(*position),
                MoveResult::Gone => continue,
                MoveResult::Failed(StoreError::QueueFull { .. }) if *if_full == IfFull::Remove => {
                    self.remove(*from, &[*position])?;
                    transferred.removed += 1;
                }
                MoveResult::Failed(error) => {
                    transferred.stopped = Some(error);
                    break;
                }
            }
            self.store_companions(companions, QuotaMode::Unlimited);
        }
        Ok(transferred)
    }

    /// Removes messages, moving those that fit to the `keep` queue. Returns the number that were not kept.
    pub(super) fn remove_keeping(
        &mut self,
        queue: QueueId,
        positions: &[Position],
        keep: RetentionQueue,
    ) -> Result<u64, DatabaseFailure> {
        let mut positions = positions.to_vec();
        positions.sort_unstable();
        let mut left = Vec::new();
        for position in positions {
            let result = self.relocate((queue, position), keep.queue, &Reason::None, None, keep.quota, |head| {
                head.may_be_repeated = true;
            })?;
            if let MoveResult::Failed(_) = result {
                left.push(position);
            }
        }
        self.remove(queue, &left)?;
        Ok(left.len() as u64)
    }

    /// Stores a message that was queued before, and marks it as a possible redelivery.
    pub(super) fn restore(
        &mut self,
        message: &'r NewMessage,
        room: QuotaMode,
        reason: Option<&SetAside>,
        provenance: Provenance<'_>,
    ) -> Result<Enqueued, StoreError> {
        let past = MessageHistory { may_be_repeated: true, reason, provenance };
        in_stream(message.stream.as_ref(), || self.store_row(message, room, past))
    }

    /// See [`Store::requeue_all`](crate::store::Store::requeue_all).
    pub(super) fn requeue(
        &mut self,
        from: QueueId,
        items: &'r [Requeue],
        reason: &Reason,
    ) -> Result<Vec<Requeued>, DatabaseFailure> {
        let (mut results, mut full) = (Vec::with_capacity(items.len()), BTreeMap::<_, StoreError>::new());
        for Requeue { position, to, quota, change, route } in items {
            let route = route.as_deref();
            let moved = match (full.get(to), change) {
                (Some(error), _) => MoveResult::Failed(error.clone()),
                (None, Change::Marks(marks)) => {
                    self.relocate((from, *position), *to, reason, route, *quota, |head| head.marks = *marks)?
                }
                (None, Change::Replace(successor)) => self.supersede((from, *position), &successor.0, route)?,
            };
            if let MoveResult::Failed(error @ StoreError::QueueFull { .. }) = &moved {
                full.insert(*to, error.clone());
            }
            results.push(match moved {
                MoveResult::Moved => Ok(true),
                MoveResult::Gone => Ok(false),
                MoveResult::Failed(error) => Err(error),
            });
        }
        Ok(results)
    }

    /// Removes a message, provided that it exists and that its successor can be stored.
    fn supersede(
        &mut self,
        (from, position): (QueueId, Position),
        successor: &'r NewMessage,
        route: Option<&str>,
    ) -> Result<MoveResult, DatabaseFailure> {
        let key = schema::message_key(from, position);
        let foreign_id_in = |value: &[u8]| Some(Row::decode(&key, value).ok()?.provenance.foreign_id?.to_owned());
        let Some(foreign_id) = self.messages.get(&key)?.map(|value| foreign_id_in(value.value())) else {
            return Ok(MoveResult::Gone);
        };
        let provenance = Provenance { route, foreign_id: foreign_id.as_deref() };
        if let Err(error) = self.store(successor, QuotaMode::Unlimited, provenance) {
            return Ok(MoveResult::Failed(error));
        }
        self.remove(from, &[position])?;
        Ok(MoveResult::Moved)
    }

    /// Moves messages to the same positions of another queue. An unreadable one stays, and is the error.
    pub(super) fn shift(
        &mut self,
        from: QueueId,
        positions: &[Position],
        to: QueueId,
        marks: &[(Position, u8)],
    ) -> Result<Result<(), StoreError>, DatabaseFailure> {
        if self.writer_state.ledger.account(to).is_none() {
            return Ok(Err(StoreError::NoSuchQueue(to)));
        }
        let (repeated_below, mut outcome) = (self.writer_state.repeated_below, Ok(()));
        let (mut encoded, mut moved) = (Vec::new(), Vec::with_capacity(positions.len()));
        let taken = self.take_rows(from, positions, |position, row| match row {
            Ok(Row { head, provenance, inline, .. }) => {
                let may_be_repeated = head.may_be_repeated || position.arrival < repeated_below;
                let (key, start) = (schema::message_key(to, position), encoded.len());
                let added = marks.iter().find(|(marked, _)| *marked == position).map_or(0, |(_, bits)| *bits);
                let head = RowHeader { may_be_repeated, marks: head.marks | added, ..head };
                schema::encode_row(&mut encoded, &key, head, None, provenance, inline);
                moved.push((key, start..encoded.len()));
                true
            }
            Err(why) => {
                outcome = Err(StoreError::Unreadable { position, reason: why.to_owned() });
                false
            }
        })?;
        for head in taken.into_iter().filter_map(|(_, head)| head) {
            self.writer_state.ledger.add_again(to, head.length.into());
        }
        // Insert at once: the keys may precede existing rows, and the bulk insert at the end can only append.
        let (Some((first, _)), Some((last, _))) = (moved.first(), moved.last()) else { return Ok(outcome) };
        let rows = moved.iter().map(|(key, place)| (key, encoded.get(place.clone()).unwrap_or_default()));
        if self.messages.range(first..=last)?.next().is_some() {
            for (key, row) in rows {
                self.messages.insert(key, row)?;
            }
        } else {
            let mut cursor = self.messages.upper_bound_mut(Bound::Included(first))?;
            for (key, row) in rows {
                cursor.insert_before(key, row)?;
            }
            cursor.close()?;
        }
        Ok(outcome)
    }

    /// Without `route`, the message keeps its own.
    fn relocate(
        &mut self,
        (from, position): (QueueId, Position),
        to: QueueId,
        reason: &Reason,
        route: Option<&str>,
        quota: u64,
        change: impl FnOnce(&mut RowHeader),
    ) -> Result<MoveResult, DatabaseFailure> {
        let no_such_queue = || MoveResult::Failed(StoreError::NoSuchQueue(to));
        if self.writer_state.ledger.account(to).is_none() {
            return Ok(no_such_queue());
        }
        let key = schema::message_key(from, position);
        let Some(value) = self.messages.get(&key)?.map(|value| value.value().to_vec()) else {
            return Ok(MoveResult::Gone);
        };
        let unreadable = |why: &str| MoveResult::Failed(StoreError::Unreadable { position, reason: why.to_owned() });
        let row = match Row::decode(&key, &value) {
            Ok(row) => row,
            Err(why) => return Ok(unreadable(why)),
        };
        let why = match reason {
            Reason::None => None,
            Reason::Set(why) => Some(why.clone()),
            Reason::KeepOr(why) => match row.reason() {
                Ok(had) => Some(had.unwrap_or_else(|| why.clone())),
                Err(why) => return Ok(unreadable(why)),
            },
        };
        let bytes = u64::from(row.head.length);
        // Subtract first, so that a move between a queue and its sub-queue is not counted twice against the quota.
        self.writer_state.ledger.subtract(from, position, bytes);
        let used = self.writer_state.ledger.bytes_with_sub_queues(to);
        let are_related = self.writer_state.ledger.are_related(from, to);
        // Messages that pass through short queues must not accumulate in one that then fills the store.
        let quota = if are_related { quota } else { self.writer_state.quota.limit_move(quota) };
        if used.saturating_add(bytes) > quota {
            self.writer_state.ledger.put_back(from, bytes);
            return Ok(MoveResult::Failed(StoreError::QueueFull { used, quota }));
        }
        let ledger = &mut self.writer_state.ledger;
        let Some(arrival) = (if are_related { ledger.add_again(to, bytes) } else { ledger.add(to, bytes) }) else {
            self.writer_state.ledger.put_back(from, bytes);
            return Ok(no_such_queue());
        };
        self.messages.remove(&key)?;
        let may_be_repeated = row.head.may_be_repeated || position.arrival < self.writer_state.repeated_below;
        let mut head = RowHeader { may_be_repeated, ..row.head };
        change(&mut head);
        let moved = Position { inverse_priority: position.inverse_priority, arrival };
        let provenance = Provenance { route: route.or(row.provenance.route), ..row.provenance };
        self.put(schema::message_key(to, moved), head, why.as_ref(), provenance, row.inline);
        Ok(MoveResult::Moved)
    }
}
