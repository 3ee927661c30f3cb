//! The writer's handling of in-memory heads before and after a transaction. No head changes during one, so a failed
//! commit leaves nothing to undo.

use std::collections::{BTreeMap, HashMap};

use redb::{ReadableDatabase, ReadableTable};

use super::{Writer, catch_panic, refuse};
use crate::store::deferred::pending::{BatchScopes, ExecutionPath, OrderingScope};
use crate::store::deferred::reservations::IdBlock;
use crate::store::engine_errors::{DatabaseFailure, catch_engine_panic};
use crate::store::request_queue::{DeferredRow, Request};
use crate::store::{Enqueued, Offer, Position, QueueId, StoreError, Stream, WritePolicy, schema};

/// The requests collected for the next transaction.
#[derive(Default)]
struct NextTransaction {
    requests: Vec<Request>,
    round: BatchScopes,
    /// Id blocks to reserve, each with the arrival time of one of its messages.
    blocks: HashMap<IdBlock, u64>,
}

impl NextTransaction {
    fn note_block(&mut self, request: &Request, way: ExecutionPath) {
        if let (Request::Offer(offer), ExecutionPath::Reserve) = (request, way) {
            self.blocks.insert(IdBlock::of(offer.id), offer.message.received_at);
        }
    }
}

/// Which in-memory messages of a queue must be written.
enum RowsToWrite {
    All,
    These(Vec<Position>),
}

impl Writer<'_> {
    /// Executes the requests that need no disk, parks those that must wait, and returns the rest. Waiting requests are
    /// considered first.
    pub(super) fn dispatch(&mut self, batch: Vec<Request>) -> Vec<Request> {
        let mut next = NextTransaction { requests: Vec::with_capacity(batch.len()), ..NextTransaction::default() };
        let mut has_moved = !batch.is_empty();
        for group in self.writer_state.parked.groups() {
            while let Some(request) = self.writer_state.parked.front(&group) {
                let way = self.writer_state.way(self.shared, request, &next.round);
                let is_given_up = request.stream().is_some_and(Stream::is_over);
                if way == ExecutionPath::Reserve || way == ExecutionPath::Wait && !is_given_up {
                    next.note_block(request, way);
                    break;
                }
                let Some(request) = self.writer_state.parked.pop(&group) else { break };
                has_moved = true;
                self.go(way, request, &mut next);
            }
        }
        for request in batch {
            let way = self.writer_state.way(self.shared, &request, &next.round);
            let waits = matches!(way, ExecutionPath::Reserve | ExecutionPath::Wait)
                || self.writer_state.is_behind_parked(&request);
            let Some(group) = self.writer_state.lane_of(&request).filter(|_| waits) else {
                self.go(way, request, &mut next);
                continue;
            };
            next.note_block(&request, way);
            while way != ExecutionPath::Reserve
                && let Some(evicted) = self.writer_state.parked.evict_for(group.1, &request)
            {
                self.go(ExecutionPath::Wait, evicted, &mut next);
            }
            // A reservation takes only one commit. Other waits can last as long as a broker outage, so they are
            // limited.
            if way != ExecutionPath::Reserve && self.writer_state.parked.is_full() {
                self.go(ExecutionPath::Wait, request, &mut next);
            } else {
                self.writer_state.parked.push(group, request);
            }
        }
        if !next.blocks.is_empty() {
            has_moved = true;
            next.requests.push(Request::Reserve { blocks: next.blocks });
        }
        if has_moved && !self.writer_state.parked.is_empty() {
            self.shared.line.nudge();
        }
        next.requests
    }

    /// Executes a request in memory or adds it to the next transaction. Fails one that would have to wait; its sender
    /// keeps the message.
    fn go(&mut self, way: ExecutionPath, request: Request, next: &mut NextTransaction) {
        match way {
            ExecutionPath::Memory => self.writer_state.in_memory(self.shared, request).tell(),
            ExecutionPath::Disk => {
                next.round.extend(request.sequence().map(OrderingScope::Sequence));
                let request = match request {
                    Request::Offer(offer) => {
                        next.round.insert(OrderingScope::Queue(offer.message.queue));
                        self.prepare_for_disk(*offer)
                    }
                    request => request,
                };
                next.requests.push(request);
            }
            ExecutionPath::Reserve | ExecutionPath::Wait => {
                let error = if request.stream().is_some_and(Stream::is_over) {
                    StoreError::Interrupted
                } else {
                    StoreError::NoMemory
                };
                catch_panic(|| request.fail(error));
            }
        }
    }

    fn prepare_for_disk(&self, offer: Offer) -> Request {
        let Offer { message, id, may_be_repeated, mut waiter, .. } = offer;
        let done = Box::new(move |outcome| {
            if let Ok(Enqueued::Stored(position)) = outcome {
                waiter.taken(position);
            }
            waiter.settled(outcome);
        });
        Request::Store {
            message,
            may_be_repeated: may_be_repeated || self.writer_state.reservations.is_in_doubt(id),
            done,
        }
    }

    /// Writes, in a separate transaction, the in-memory messages that these requests need or must not overtake. Returns
    /// the requests that can proceed.
    pub(super) fn write_heads_for(&mut self, batch: Vec<Request>) -> Vec<Request> {
        if self.writer_state.pending.is_empty() {
            return batch;
        }
        let mut needs = BTreeMap::new();
        for (queue, need) in batch.iter().flat_map(|request| self.needs(request)) {
            match (needs.entry(queue).or_insert(RowsToWrite::These(Vec::new())), need) {
                (RowsToWrite::These(known), RowsToWrite::These(more)) => known.extend(more),
                (known, _) => *known = RowsToWrite::All,
            }
        }
        let mut batch = match self.write_heads(needs) {
            Ok(()) => batch,
            Err(error) => {
                let is_open = !self.writer_state.is_stale || self.reopen().is_ok();
                let (free, bound) = batch.into_iter().partition(|request| is_open && self.needs(request).is_empty());
                refuse(bound, &error);
                free
            }
        };
        // The companions of a message that was never written are stored with its removal instead.
        for request in &mut batch {
            if let Request::Remove { queue, positions, companions, .. } = request {
                let queue = self.shared.queues.by_id_or_empty(*queue);
                let head = queue.head();
                let offers = positions.iter().filter_map(|position| head.get(*position));
                companions.splice(..0, offers.flat_map(|offer| offer.message.companions.iter().cloned()));
            }
        }
        batch
    }

    fn needs(&self, request: &Request) -> Vec<(QueueId, RowsToWrite)> {
        let all = |id: QueueId| (!self.shared.queues.by_id(id)?.head().is_empty()).then_some((id, RowsToWrite::All));
        let these = |id: QueueId, mut positions: Vec<Position>| {
            let queue = self.shared.queues.by_id(id)?;
            let head = queue.head();
            positions.retain(|position| head.get(*position).is_some());
            if positions.is_empty() {
                return None;
            }
            Some((
                id,
                if head.writing() == Some(WritePolicy::Never) {
                    RowsToWrite::These(positions)
                } else {
                    RowsToWrite::All
                },
            ))
        };
        let of_sequence = |part| self.writer_state.pending.queue_of(part).and_then(all);
        match request {
            Request::Store { message, .. } => {
                all(message.queue).into_iter().chain(message.sequence.as_ref().and_then(of_sequence)).collect()
            }
            Request::Refuse { refusal, .. } => Vec::from_iter(of_sequence(&refusal.sequence)),
            Request::WriteHead { queue, .. } => Vec::from_iter(all(*queue)),
            Request::DropQueues { queues, .. } => queues.iter().copied().filter_map(all).collect(),
            Request::Remove { queue, positions, keep: Some(_), .. } => Vec::from_iter(these(*queue, positions.clone())),
            Request::Shift { from, positions, .. } => Vec::from_iter(these(*from, positions.clone())),
            Request::Requeue { from, items, .. } => {
                Vec::from_iter(these(*from, items.iter().map(|item| item.position).collect()))
            }
            Request::Transfer { transfer, .. } => {
                Vec::from_iter(these(transfer.from, transfer.items.iter().map(|item| item.position).collect()))
            }
            _ => Vec::new(),
        }
    }

    /// Writes all heads whose policy allows it. Called when the store closes.
    pub(super) fn write_late_heads(&mut self) -> Result<(), StoreError> {
        let queues = self.shared.heads.queues().into_iter();
        let late = queues.filter(|queue| queue.head().writing() == Some(WritePolicy::Late));
        self.write_heads(late.map(|queue| (queue.id, RowsToWrite::All)).collect())
    }

    fn write_heads(&mut self, needs: BTreeMap<QueueId, RowsToWrite>) -> Result<(), StoreError> {
        let (mut requests, mut bytes) = (Vec::new(), 0);
        for (id, need) in needs {
            let queue = self.shared.queues.by_id_or_empty(id);
            let head = queue.head();
            let is_whole = matches!(need, RowsToWrite::All);
            let mut positions = match need {
                RowsToWrite::All => head.iter().map(|(position, _)| position).collect(),
                RowsToWrite::These(positions) => positions,
            };
            positions.sort_unstable_by_key(|position| position.arrival);
            positions.dedup();
            let row = |position| {
                let offer = head.get(position)?;
                bytes += offer.message.frame.len() as u64;
                Some(DeferredRow { position, message: offer.message.clone(), may_be_repeated: offer.may_be_repeated })
            };
            let rows: Vec<_> = positions.into_iter().filter_map(row).collect();
            if !rows.is_empty() {
                requests.push(Request::Rows { queue: id, rows, is_whole });
            }
        }
        if requests.is_empty() {
            return Ok(());
        }
        self.shared.look_for_file()?;
        self.refresh_free_space();
        self.writer_state.volume.map_or(Ok(()), |volume| volume.has_room(bytes))?;
        self.write(&requests).map(drop).inspect_err(|_| self.shared.record.failed())
    }

    /// Settles the in-memory messages that a committed batch wrote or removed.
    pub(super) fn settle_heads(&mut self, batch: &[Request]) {
        for request in batch {
            if self.writer_state.pending.is_empty() {
                return;
            }
            let (queue, positions) = match request {
                Request::Remove { queue, positions, .. } => (queue, positions),
                Request::Rows { queue, rows, .. } => (queue, &rows.iter().map(|row| row.position).collect()),
                _ => continue,
            };
            self.writer_state.mark_safe(&self.shared.queues.by_id_or_empty(*queue), positions).tell();
        }
    }

    /// Settles the in-memory messages that are found on disk after a reopen: a failed commit may have succeeded.
    pub(super) fn find_written(&mut self) -> Result<(), DatabaseFailure> {
        for queue in self.shared.heads.queues() {
            let positions: Vec<_> = queue.head().iter().map(|(position, _)| position).collect();
            let written = catch_engine_panic(|| {
                let engine = self.shared.engine.read();
                let engine = engine.as_ref().ok_or_else(|| DatabaseFailure::new("the database is not open"))?;
                let table = engine.get()?.begin_read()?.open_table(schema::MESSAGES)?;
                let mut written = Vec::new();
                for position in positions {
                    if table.get(&schema::message_key(queue.id, position))?.is_some() {
                        written.push(position);
                    }
                }
                Ok(written)
            })?;
            self.writer_state.mark_safe(&queue, &written).tell();
        }
        Ok(())
    }
}
