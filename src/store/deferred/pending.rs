//! Tracks messages that are only in memory: admits them to a head, and settles them once they are written or removed.

use std::collections::{HashMap, HashSet, VecDeque};
use std::fmt;

use msmq::sequence::{IncomingSequence, OrderCheck};
use msmq::wire::MessageId;

use super::reservations::IdBlock;
use super::{Offer, OfferCallback, WritePolicy};
use crate::store::batch::WriterState;
use crate::store::depth::Queue;
use crate::store::request_queue::{CompletionCallback, Request};
use crate::store::writer::catch_panic;
use crate::store::{
    Depth, Enqueued, InSequence, NewMessage, Position, QueueId, SequenceKey, Shared, StoreError, Stream,
};

/// Memory limit for all heads together. One that is never written may use half, so that a stalled route does not starve
/// the others.
const MEMORY: u64 = 64 << 20;
/// Extra memory shared among the queues that never write to disk. Each can use its share even when [`MEMORY`] is
/// exhausted.
pub(super) const RESERVE: u64 = 32 << 20;
/// Estimated memory overhead per message, in addition to its frame.
pub(super) const EACH: u64 = 1024;
/// With more messages in memory, new ones drop their decoded form, which [`EACH`] does not cover.
pub(super) const MAX_DECODED: u64 = 4096;

/// In-memory messages that must not be recorded in the history and sequences yet.
#[derive(Default)]
pub(in crate::store) struct PendingMessages {
    /// Duplicate keys of the in-memory messages.
    known: HashSet<MessageId>,
    sequences: HashMap<SequenceKey, PendingSequence>,
    /// Total depth of all heads.
    depth: Depth,
    /// Bytes of the in-memory messages that may still be written to disk.
    late: u64,
}

/// The messages of a sequence, starting at the first that is neither written nor removed. Never empty.
struct PendingSequence {
    queue: QueueId,
    steps: VecDeque<PendingSequenceEntry>,
}

struct PendingSequenceEntry {
    position: Position,
    id: MessageId,
    part: InSequence,
    received_at: u64,
    /// Set once this message is safe; notified when all earlier ones are safe too.
    waiter: Option<Box<dyn OfferCallback>>,
}

/// How and when a request is executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::store) enum ExecutionPath {
    /// Immediately, without a transaction.
    Memory,
    /// In the next transaction.
    Disk,
    /// After the message's id block has been reserved on disk.
    Reserve,
    /// After other messages have been written or removed.
    Wait,
}

/// A scope within which messages must stay in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::store) enum OrderingScope {
    Sequence(SequenceKey),
    Queue(QueueId),
}

/// The sequences and queues that have requests in the next transaction. Later requests for them cannot run before it.
pub(in crate::store) type BatchScopes = HashSet<OrderingScope>;

/// Callbacks to run after the writer state has been released.
#[derive(Default)]
#[must_use]
pub(in crate::store) struct Completions {
    settled: Vec<(Box<dyn OfferCallback>, Result<Enqueued, StoreError>)>,
    removed: Option<CompletionCallback<u64>>,
}

impl Completions {
    pub(in crate::store) fn tell(self) {
        for (waiter, outcome) in self.settled {
            catch_panic(|| waiter.settled(outcome));
        }
        if let Some(done) = self.removed {
            catch_panic(|| done(Ok(0)));
        }
    }
}

impl PendingMessages {
    pub(in crate::store) const fn is_empty(&self) -> bool {
        self.depth.messages == 0
    }

    /// Returns the queue that holds the in-memory messages of a sequence.
    pub(in crate::store) fn queue_of(&self, sequence: &InSequence) -> Option<QueueId> {
        self.sequences.get(&sequence.key).map(|open| open.queue)
    }

    /// Returns the id blocks of all pending messages.
    pub(in crate::store) fn blocks(&self, shared: &Shared) -> HashSet<IdBlock> {
        let steps = self.sequences.values().flat_map(|open| &open.steps);
        let mut blocks: HashSet<_> = steps.map(|step| IdBlock::of(step.id)).collect();
        for queue in shared.heads.queues() {
            blocks.extend(queue.head().iter().map(|(_, offer)| IdBlock::of(offer.id)));
        }
        blocks
    }

    /// Fails all pending messages when the store closes. Their senders still have them.
    pub(in crate::store) fn give_up(&mut self, shared: &Shared) -> Completions {
        let steps = std::mem::take(self).sequences.into_values().flat_map(|open| open.steps);
        let mut waiters: Vec<_> = steps.filter_map(|step| step.waiter).collect();
        for queue in shared.heads.queues() {
            let mut head = queue.head();
            let positions: Vec<_> = head.iter().map(|(position, _)| position).collect();
            waiters.extend(positions.into_iter().filter_map(|position| Some(head.remove(position)?.waiter)));
        }
        Completions {
            settled: waiters.into_iter().map(|waiter| (waiter, Err(StoreError::Closed))).collect(),
            removed: None,
        }
    }
}

impl WriterState {
    /// Decides how to execute a request that has no parked request ahead of it.
    pub(in crate::store) fn way(&self, shared: &Shared, request: &Request, round: &BatchScopes) -> ExecutionPath {
        match request {
            Request::Offer(offer) => self.path_of_offer(shared, offer, round),
            Request::Refuse { refusal, .. } => {
                let queue = self.pending.queue_of(&refusal.sequence).and_then(|queue| shared.queues.by_id(queue));
                let is_never_written = queue.is_some_and(|queue| queue.head().writing() == Some(WritePolicy::Never));
                if is_never_written { ExecutionPath::Wait } else { ExecutionPath::Disk }
            }
            Request::Remove { queue, positions, companions, keep: None, .. }
                if companions.is_empty() && !self.pending.is_empty() =>
            {
                let queue = shared.queues.by_id_or_empty(*queue);
                let head = queue.head();
                let needs_no_disk =
                    |at: &Position| head.get(*at).is_some_and(|offer| offer.message.companions.is_empty());
                if positions.iter().all(needs_no_disk) { ExecutionPath::Memory } else { ExecutionPath::Disk }
            }
            Request::Forget { .. } => ExecutionPath::Memory,
            _ => ExecutionPath::Disk,
        }
    }

    fn path_of_offer(&self, shared: &Shared, offer: &Offer, round: &BatchScopes) -> ExecutionPath {
        let message = &offer.message;
        let otherwise = match offer.writing {
            WritePolicy::AtOnce => return ExecutionPath::Disk,
            WritePolicy::Late => ExecutionPath::Disk,
            WritePolicy::Never => ExecutionPath::Wait,
        };
        let is_behind_the_disk = round.contains(&OrderingScope::Queue(message.queue))
            || message.sequence.is_some_and(|part| round.contains(&OrderingScope::Sequence(part.key)));
        let head = shared.queues.by_id_or_empty(message.queue).head().depth();
        let memory = |depth: Depth| depth.bytes + depth.messages * EACH;
        let (share, most) =
            if offer.writing == WritePolicy::Never { (shared.heads.share(), MEMORY / 2) } else { (0, MEMORY) };
        let has_memory = memory(head) < share || memory(self.pending.depth) < MEMORY && memory(head) < most;
        if is_behind_the_disk || !has_memory || self.depends_on_pending(message) {
            otherwise
        } else if offer.writing == WritePolicy::Late
            && (!self.is_within_quotas(message, head) || self.follows_gap(message))
        {
            ExecutionPath::Disk
        } else if self.reservations.has(offer.id) {
            ExecutionPath::Memory
        } else {
            ExecutionPath::Reserve
        }
    }

    /// Returns whether the message duplicates a pending one, or is out of order in a sequence that has pending
    /// messages.
    fn depends_on_pending(&self, message: &NewMessage) -> bool {
        let is_out_of_turn = |part: &InSequence| {
            self.pending.sequences.get(&part.key).is_some_and(|open| {
                let last = open.steps.back().map_or_default(|last| IncomingSequence::after(last.part.place));
                let is_next = open.queue == message.queue && last.turn(part.place) == OrderCheck::Now;
                !is_next && self.sequences.turn(part).0 != OrderCheck::Past
            })
        };
        message.sequence.as_ref().is_some_and(is_out_of_turn)
            || message.history_id().is_some_and(|key| self.pending.known.contains(&key))
    }

    /// Returns whether the message may be dropped as out of order, which takes a note on disk.
    fn follows_gap(&self, message: &NewMessage) -> bool {
        message.sequence.as_ref().is_some_and(|part| {
            self.pending.queue_of(part).is_none() && self.sequences.turn(part).0 == OrderCheck::NotYet
        })
    }

    /// Returns the bytes that count towards the store's quota.
    pub(in crate::store) fn bytes_in_quota(&self) -> u64 {
        self.ledger.bytes().saturating_add(self.pending.late)
    }

    /// Checks the quotas on arrival; they are not checked again when the message is written.
    fn is_within_quotas(&self, message: &NewMessage, head: Depth) -> bool {
        let bytes = message.frame.len() as u64;
        let in_queue = self.ledger.bytes_with_another(message.queue, message.counts_too);
        in_queue.saturating_add(head.bytes + bytes) <= message.queue_quota
            && self.quota.check(self.bytes_in_quota(), in_queue + head.bytes, bytes).is_ok()
    }

    /// Executes a request classified as [`ExecutionPath::Memory`].
    pub(in crate::store) fn in_memory(&mut self, shared: &Shared, request: Request) -> Completions {
        match request {
            Request::Offer(offer) => match self.rejection_outcome(&offer.message) {
                Some(outcome) => return Completions { settled: vec![(offer.waiter, outcome)], removed: None },
                None => self.take(shared, offer),
            },
            Request::Remove { queue, positions, done, .. } => {
                let news = self.mark_safe(&shared.queues.by_id_or_empty(queue), &positions);
                return Completions { removed: Some(done), ..news };
            }
            Request::Forget { key } => self.history.forget(key),
            request => shared.push(request),
        }
        Completions::default()
    }

    /// Returns the outcome for a message that must not be enqueued, or `None` to accept it.
    fn rejection_outcome(&mut self, message: &NewMessage) -> Option<Result<Enqueued, StoreError>> {
        let stream = message.stream.as_ref();
        if stream.is_some_and(Stream::is_broken) {
            return Some(Err(StoreError::Interrupted));
        }
        if self.ledger.account(message.queue).is_none() {
            stream.inspect(|stream| stream.break_off());
            return Some(Err(StoreError::NoSuchQueue(message.queue)));
        }
        if let Some(part) = &message.sequence {
            let (turn, last) = if self.pending.queue_of(part).is_some() {
                // With pending messages in the sequence, only the next message and duplicates of safe ones get here.
                let (turn, last) = self.sequences.turn(part);
                let turn = if turn == OrderCheck::Past { turn } else { OrderCheck::Now };
                (stream.map_or(turn, |stream| stream.turn(part, turn, last)), last)
            } else {
                self.sequences.turn_in(stream, part, message.received_at)
            };
            if turn != OrderCheck::Now {
                return Some(Ok(Enqueued::OutOfTurn(turn, last)));
            }
        }
        let is_repeat = self.history.is_repeat(message.duplicate_key?, message.sent_time, message.received_at);
        is_repeat.then_some(Ok(Enqueued::Duplicate))
    }

    fn take(&mut self, shared: &Shared, mut offer: Box<Offer>) {
        let NewMessage { queue, priority, received_at, sequence, .. } = offer.message;
        let position = Position::new(priority, self.ledger.take_arrival());
        self.pending.known.extend(offer.message.history_id());
        if let Some(part) = sequence {
            let open = self.pending.sequences.entry(part.key);
            let open = open.or_insert_with(|| PendingSequence { queue, steps: VecDeque::new() });
            open.steps.push_back(PendingSequenceEntry { position, id: offer.id, part, received_at, waiter: None });
        }
        self.pending.depth.messages += 1;
        self.pending.depth.bytes += offer.message.frame.len() as u64;
        self.pending.late += late_bytes(&offer);
        self.reservations.reserve(IdBlock::of(offer.id), received_at);
        offer.may_be_repeated |= self.reservations.is_in_doubt(offer.id);
        offer.message.if_full = None;
        catch_panic(|| offer.waiter.taken(position));
        if self.pending.depth.messages > MAX_DECODED {
            offer.waiter.take_decoded();
        }
        shared.heads.insert(&shared.queues.by_id_or_empty(queue), position, offer);
    }

    /// Settles messages that were written or removed. Ignores positions that are not in the head.
    pub(in crate::store) fn mark_safe(&mut self, queue: &Queue, positions: &[Position]) -> Completions {
        let mut news = Completions::default();
        let mut head = queue.head();
        for &position in positions {
            let Some(offer) = head.remove(position) else { continue };
            self.pending.late -= late_bytes(&offer);
            let Offer { message, waiter, .. } = *offer;
            self.pending.depth.messages -= 1;
            self.pending.depth.bytes -= message.frame.len() as u64;
            if let Some(key) = message.history_id() {
                self.pending.known.remove(&key);
                self.history.learn(key, message.received_at);
            }
            match message.sequence {
                Some(part) => self.advance_sequence(part.key, position, waiter, &mut news),
                None => news.settled.push((waiter, Ok(Enqueued::Stored(position)))),
            }
        }
        news
    }

    /// Marks one message as safe, and advances its sequence over all leading safe messages.
    fn advance_sequence(
        &mut self,
        key: SequenceKey,
        position: Position,
        waiter: Box<dyn OfferCallback>,
        news: &mut Completions,
    ) {
        let Some(PendingSequence { steps, .. }) = self.pending.sequences.get_mut(&key) else { return };
        let place = steps.partition_point(|step| step.position.arrival < position.arrival);
        if let Some(step) = steps.get_mut(place) {
            step.waiter = Some(waiter);
        }
        while let Some(step) = steps.pop_front_if(|step| step.waiter.is_some()) {
            self.sequences.advance(&step.part, step.received_at);
            news.settled.extend(step.waiter.map(|waiter| (waiter, Ok(Enqueued::Stored(step.position)))));
        }
        if steps.is_empty() {
            self.pending.sequences.remove(&key);
        }
    }
}

fn late_bytes(offer: &Offer) -> u64 {
    if offer.writing == WritePolicy::Late { offer.message.frame.len() as u64 } else { 0 }
}

impl fmt::Debug for PendingMessages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.depth.fmt(f)
    }
}
