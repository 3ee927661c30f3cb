//! The writer's handling of in-memory heads before and after a transaction. No head changes during one, so a failed
//! commit leaves nothing to undo.

use std::collections::{BTreeMap, HashMap};
use std::sync::PoisonError;

use redb::ReadableDatabase;

use super::{Writer, refuse, undisturbed};
use crate::store::fault::{Fault, guarded};
use crate::store::late::pending::{Order, Round, Way};
use crate::store::late::reservations::Block;
use crate::store::line::{LateRow, Request};
use crate::store::{Enqueued, Offer, Position, QueueId, StoreError, Stream, Writing, schema};

/// The requests collected for the next transaction.
#[derive(Default)]
struct Gathered {
    requests: Vec<Request>,
    round: Round,
    /// Id blocks to reserve, each with the arrival time of one of its messages.
    blocks: HashMap<Block, u64>,
}

impl Gathered {
    fn note_block(&mut self, request: &Request, way: Way) {
        if let (Request::Offer(offer), Way::Reserve) = (request, way) {
            self.blocks.insert(Block::of(offer.id), offer.message.received_at);
        }
    }
}

/// Which in-memory messages of a queue must be written.
enum Need {
    All,
    These(Vec<Position>),
}

impl Writer<'_> {
    /// Executes the requests that need no disk, parks those that must wait, and returns the rest. Waiting requests are
    /// considered first.
    pub(super) fn sort_out(&mut self, batch: Vec<Request>) -> Vec<Request> {
        let mut next = Gathered::default();
        let mut has_moved = !batch.is_empty();
        for lane in self.books.parked.lanes() {
            while let Some(request) = self.books.parked.front(&lane) {
                let way = self.books.way(self.shared, request, &next.round);
                let is_given_up = request.stream().is_some_and(Stream::is_over);
                if way == Way::Reserve || way == Way::Wait && !is_given_up {
                    next.note_block(request, way);
                    break;
                }
                let Some(request) = self.books.parked.pop(&lane) else { break };
                has_moved = true;
                self.go(way, request, &mut next);
            }
        }
        for request in batch {
            let way = self.books.way(self.shared, &request, &next.round);
            let waits = matches!(way, Way::Reserve | Way::Wait) || self.books.is_behind_parked(&request);
            let Some(lane) = self.books.lane_of(&request).filter(|_| waits) else {
                self.go(way, request, &mut next);
                continue;
            };
            next.note_block(&request, way);
            while way != Way::Reserve
                && let Some(evicted) = self.books.parked.evict_for(lane.1, &request)
            {
                self.go(Way::Wait, evicted, &mut next);
            }
            // A reservation takes only one commit. Other waits can last as long as a broker outage, so they are
            // limited.
            if way != Way::Reserve && self.books.parked.is_full() {
                self.go(Way::Wait, request, &mut next);
            } else {
                self.books.parked.push(lane, request);
            }
        }
        if !next.blocks.is_empty() {
            has_moved = true;
            next.requests.push(Request::Reserve { blocks: next.blocks });
        }
        if has_moved && !self.books.parked.is_empty() {
            self.shared.line.nudge();
        }
        next.requests
    }

    /// Executes a request in memory or adds it to the next transaction. Fails one that would have to wait; its sender
    /// keeps the message.
    fn go(&mut self, way: Way, request: Request, next: &mut Gathered) {
        match way {
            Way::Memory => self.books.in_memory(self.shared, request).tell(),
            Way::Disk => {
                next.round.extend(request.sequence().map(Order::Sequence));
                let request = match request {
                    Request::Offer(offer) => {
                        next.round.insert(Order::Queue(offer.message.queue));
                        self.for_the_disk(*offer)
                    }
                    request => request,
                };
                next.requests.push(request);
            }
            Way::Reserve | Way::Wait => {
                let error = if request.stream().is_some_and(Stream::is_over) {
                    StoreError::Interrupted
                } else {
                    StoreError::NoMemory
                };
                undisturbed(|| request.fail(error));
            }
        }
    }

    fn for_the_disk(&self, offer: Offer) -> Request {
        let Offer { message, id, may_be_repeated, mut waiter, .. } = offer;
        let done = Box::new(move |outcome| {
            if let Ok(Enqueued::Stored(position)) = outcome {
                waiter.taken(position);
            }
            waiter.settled(outcome);
        });
        Request::Store { message, may_be_repeated: may_be_repeated || self.books.reservations.is_in_doubt(id), done }
    }

    /// Writes, in a separate transaction, the in-memory messages that these requests need or must not overtake. Returns
    /// the requests that can proceed.
    pub(super) fn write_heads_for(&mut self, batch: Vec<Request>) -> Vec<Request> {
        if self.books.pending.is_empty() {
            return batch;
        }
        let mut needs = BTreeMap::new();
        for (queue, need) in batch.iter().flat_map(|request| self.needs(request)) {
            match (needs.entry(queue).or_insert(Need::These(Vec::new())), need) {
                (Need::These(known), Need::These(more)) => known.extend(more),
                (known, _) => *known = Need::All,
            }
        }
        let mut batch = match self.write_heads(needs) {
            Ok(()) => batch,
            Err(error) => {
                let is_open = !self.books.is_stale || self.reopen().is_ok();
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

    fn needs(&self, request: &Request) -> Vec<(QueueId, Need)> {
        let all = |id: QueueId| (!self.shared.queues.by_id(id)?.head().is_empty()).then_some((id, Need::All));
        let these = |id: QueueId, mut positions: Vec<Position>| {
            let queue = self.shared.queues.by_id(id)?;
            let head = queue.head();
            positions.retain(|position| head.get(*position).is_some());
            if positions.is_empty() {
                return None;
            }
            Some((id, if head.writing() == Some(Writing::Never) { Need::These(positions) } else { Need::All }))
        };
        let of_sequence = |part| self.books.pending.queue_of(part).and_then(all);
        match request {
            Request::Store { message, .. } => {
                all(message.queue).into_iter().chain(message.sequence.as_ref().and_then(of_sequence)).collect()
            }
            Request::Refuse { refusal, .. } => Vec::from_iter(of_sequence(&refusal.sequence)),
            Request::WriteHead { queue, .. } => Vec::from_iter(all(*queue)),
            Request::DropQueues { queues, .. } => queues.iter().copied().filter_map(all).collect(),
            Request::Remove { queue, positions, keep: Some(_), .. } => Vec::from_iter(these(*queue, positions.clone())),
            Request::Shift { from, position, .. } => Vec::from_iter(these(*from, vec![*position])),
            Request::Transfer { transfer, .. } => {
                Vec::from_iter(these(transfer.from, transfer.items.iter().map(|item| item.position).collect()))
            }
            _ => Vec::new(),
        }
    }

    /// Writes all heads whose policy allows it. Called when the store closes.
    pub(super) fn write_late_heads(&mut self) -> Result<(), StoreError> {
        let queues = self.shared.heads.queues().into_iter();
        let late = queues.filter(|queue| queue.head().writing() == Some(Writing::Late));
        self.write_heads(late.map(|queue| (queue.id, Need::All)).collect())
    }

    fn write_heads(&mut self, needs: BTreeMap<QueueId, Need>) -> Result<(), StoreError> {
        let (mut requests, mut bytes) = (Vec::new(), 0);
        for (id, need) in needs {
            let queue = self.shared.queues.by_id_or_empty(id);
            let head = queue.head();
            let is_whole = matches!(need, Need::All);
            let mut positions = match need {
                Need::All => head.iter().map(|(position, _)| position).collect(),
                Need::These(positions) => positions,
            };
            positions.sort_unstable_by_key(|position| position.arrival);
            positions.dedup();
            let row = |position| {
                let offer = head.get(position)?;
                bytes += offer.message.frame.len() as u64;
                Some(LateRow { position, message: offer.message.clone(), may_be_repeated: offer.may_be_repeated })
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
        self.look_at_volume();
        self.books.volume.map_or(Ok(()), |volume| volume.has_room(bytes))?;
        self.write(&requests).map(drop).inspect_err(|_| self.shared.record.failed())
    }

    /// Settles the in-memory messages that a committed batch wrote or removed.
    pub(super) fn settle_heads(&mut self, batch: &[Request]) {
        for request in batch {
            if self.books.pending.is_empty() {
                return;
            }
            let (queue, positions) = match request {
                Request::Remove { queue, positions, .. } => (queue, positions),
                Request::Rows { queue, rows, .. } => (queue, &rows.iter().map(|row| row.position).collect()),
                _ => continue,
            };
            self.books.are_safe(&self.shared.queues.by_id_or_empty(*queue), positions).tell();
        }
    }

    /// Settles the in-memory messages that are found on disk after a reopen: a failed commit may have succeeded.
    pub(super) fn find_written(&mut self) -> Result<(), Fault> {
        for queue in self.shared.heads.queues() {
            let positions: Vec<_> = queue.head().iter().map(|(position, _)| position).collect();
            let written = guarded(|| {
                let engine = self.shared.engine.read().unwrap_or_else(PoisonError::into_inner);
                let engine = engine.as_ref().ok_or_else(|| Fault::new("the database is not open"))?;
                let table = engine.get()?.begin_read()?.open_table(schema::MESSAGES)?;
                let mut written = Vec::new();
                for position in positions {
                    if table.get(&schema::message_key(queue.id, position))?.is_some() {
                        written.push(position);
                    }
                }
                Ok(written)
            })?;
            self.books.are_safe(&queue, &written).tell();
        }
        Ok(())
    }
}
