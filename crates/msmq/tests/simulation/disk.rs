//! The durable state of a simulated machine, and its pending writes.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use msmq::Moment;
use msmq::session::Receipt;
use msmq::wire::{DeliveryMode, DirectField, Guid, MessageId, Padding, QueueField, UserMessage, WideText};
use test_support::packets::{SeededRng, encode, message};

/// The number of destination queues on each machine.
pub(crate) const DESTINATIONS: usize = 4;

/// A simulated message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SimulatedMessage {
    pub(crate) ordinal: u32,
    pub(crate) destination: usize,
    pub(crate) recoverable: bool,
}

#[derive(Default)]
pub(crate) struct SimulatedDisk {
    /// Unacknowledged recoverable messages for each destination, in order of creation.
    pub(crate) outgoing: [VecDeque<SimulatedMessage>; DESTINATIONS],
    /// The first ordinal that has not been reserved.
    next_ordinal: u32,
    /// Received messages in the order in which they became safe, on disk or at the broker. They survive crashes.
    pub(crate) inbox: Vec<(MessageId, SimulatedMessage)>,
    /// The IDs of all received messages, for duplicate detection.
    history: BTreeSet<MessageId>,
    /// History entries that a crash loses: the broker confirmed these messages, and no row has been written since.
    unwritten: Vec<MessageId>,
}

/// The point at which a received message is settled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AckMode {
    /// When it is on disk.
    Stored,
    /// When it is on disk or confirmed by the broker, whichever is first.
    Safe,
    /// When the broker has confirmed it. The receiver keeps nothing across a crash.
    Confirmed,
}

/// The simulated latency of a store and its broker.
#[derive(Clone, Copy)]
pub(crate) struct WriteLatency {
    pub(crate) usual: Duration,
    pub(crate) worst: Duration,
    pub(crate) slow_percent: u64,
    pub(crate) acknowledge: AckMode,
    /// The percentage of confirms that take minutes.
    pub(crate) outage_percent: u64,
}

/// The write queues of a machine between two crashes, one per destination. Each completes its writes in order after a
/// delay, so a session's messages can become durable out of order, but only across destinations.
pub(crate) struct WriteQueues {
    pace: WriteLatency,
    queues: [WriteQueue; DESTINATIONS],
}

#[derive(Default)]
struct WriteQueue {
    waiting: VecDeque<(Moment, PendingWrite)>,
    last_due: Moment,
}

pub(crate) enum PendingWrite {
    /// Stores a received message.
    Arrival { id: MessageId, letter: SimulatedMessage, slip: PendingReceipt, has_row: bool },
    /// Removes an outgoing message that was acknowledged.
    Removal(SimulatedMessage),
}

/// The data needed to settle a received message with its session.
pub(crate) struct PendingReceipt {
    pub(crate) connection: u64,
    /// The index of the message on its connection.
    pub(crate) place: usize,
    pub(crate) receipt: Receipt,
}

/// The result of a write.
pub(crate) enum WriteResult {
    /// The message was stored for the first time, or refused.
    Settled(SimulatedMessage, PendingReceipt),
    /// The message is a duplicate.
    Duplicate(PendingReceipt),
    Removed,
}

impl SimulatedDisk {
    /// The number of ordinals that one write reserves.
    const BLOCK: u32 = 8;

    pub(crate) fn reserve_ordinals(&mut self) -> Range<u32> {
        let first = self.next_ordinal.max(1);
        self.next_ordinal = first + Self::BLOCK;
        first..self.next_ordinal
    }

    /// Drops the unwritten history, as a crash does. Returns the forgotten IDs.
    pub(crate) fn forget(&mut self) -> Vec<MessageId> {
        for id in &self.unwritten {
            self.history.remove(id);
        }
        std::mem::take(&mut self.unwritten)
    }

    /// Makes a write durable, updating the message and the history atomically.
    pub(crate) fn commit(&mut self, write: PendingWrite) -> WriteResult {
        match write {
            PendingWrite::Arrival { id, letter, slip, has_row } => {
                if !self.history.insert(id) {
                    return WriteResult::Duplicate(slip);
                }
                if has_row {
                    self.unwritten.clear();
                } else {
                    self.unwritten.push(id);
                }
                if !letter.is_refused() {
                    self.inbox.push((id, letter));
                }
                WriteResult::Settled(letter, slip)
            }
            PendingWrite::Removal(letter) => {
                self.outgoing[letter.destination].retain(|waiting| *waiting != letter);
                WriteResult::Removed
            }
        }
    }
}

impl WriteQueues {
    pub(crate) fn new(pace: WriteLatency) -> Self {
        Self { pace, queues: Default::default() }
    }

    pub(crate) fn submit(&mut self, now: Moment, mut write: PendingWrite, chance: &mut SeededRng) {
        let limit = if chance.percent(self.pace.slow_percent) { self.pace.worst } else { self.pace.usual };
        let mut wait = Duration::from_millis(chance.below(limit.as_millis() as u64 + 1));
        if let PendingWrite::Arrival { has_row, .. } = &mut write {
            let limit = if chance.percent(self.pace.outage_percent) { 240_000 } else { 200 };
            let (confirm, late_row) = (Duration::from_millis(chance.below(limit)), Duration::from_millis(100) + wait);
            (wait, *has_row) = match self.pace.acknowledge {
                AckMode::Stored => (wait, true),
                AckMode::Safe if late_row < confirm => (late_row, true),
                AckMode::Safe | AckMode::Confirmed => (confirm, false),
            };
        }
        let (PendingWrite::Arrival { letter, .. } | PendingWrite::Removal(letter)) = &write;
        let queue = &mut self.queues[letter.destination];
        queue.last_due = queue.last_due.max(now + wait);
        queue.waiting.push_back((queue.last_due, write));
    }

    pub(crate) fn next_due(&self) -> Option<Moment> {
        self.queues.iter().filter_map(WriteQueue::next_due).min()
    }

    /// Takes the next write that is due at `now`.
    pub(crate) fn take_due(&mut self, now: Moment) -> Option<PendingWrite> {
        let queue =
            self.queues.iter_mut().min_by_key(|queue| queue.next_due().map_or((true, now), |due| (false, due)))?;
        queue.waiting.pop_front_if(|(due, _)| *due <= now).map(|(_, write)| write)
    }

    /// Returns a random part of the pending writes, which become durable in a crash without being reported.
    pub(crate) fn take_some(&mut self, chance: &mut SeededRng) -> Vec<PendingWrite> {
        let mut durable = Vec::new();
        for WriteQueue { waiting, .. } in &mut self.queues {
            let count = chance.below(waiting.len() as u64 + 1) as usize;
            durable.extend(waiting.drain(..count).map(|(_, write)| write));
        }
        durable
    }

    /// Fails one write and, to keep the order, all later writes of its connection in that queue. Returns the
    /// connection.
    pub(crate) fn fail_one(&mut self, chance: &mut SeededRng) -> Option<u64> {
        let busy = self.queues.iter_mut().filter(|queue| !queue.waiting.is_empty()).collect::<Vec<_>>();
        let chosen = chance.below(busy.len() as u64) as usize;
        let WriteQueue { waiting, .. } = busy.into_iter().nth(chosen)?;
        let at = chance.below(waiting.len() as u64) as usize;
        let (_, PendingWrite::Arrival { slip: PendingReceipt { connection: failed, .. }, .. }) = waiting.get(at)?
        else {
            return None;
        };
        let failed = *failed;
        let mut place = 0;
        waiting.retain(|(_, write)| {
            place += 1;
            place <= at || !matches!(write, PendingWrite::Arrival { slip, .. } if slip.connection == failed)
        });
        Some(failed)
    }
}

impl WriteQueue {
    fn next_due(&self) -> Option<Moment> {
        self.waiting.front().map(|(due, _)| *due)
    }
}

impl SimulatedMessage {
    /// Returns whether the receiver refuses this message. One of the queues refuses every fourth.
    pub(crate) const fn is_refused(self) -> bool {
        self.destination == 3 && self.ordinal.is_multiple_of(4)
    }

    pub(crate) fn packet(&self, source: Guid) -> Bytes {
        let delivery = if self.recoverable { DeliveryMode::Recoverable } else { DeliveryMode::Express };
        let name = format!("OS:there\\private$\\queue{}", self.destination);
        let destination = DirectField { name: WideText::from_text(&name), padding: Padding::default() };
        let mut message = message(delivery);
        message.user.source_queue_manager = source;
        message.user.message_id = self.ordinal;
        message.user.destination = QueueField::Direct(destination);
        encode(&message)
    }

    pub(crate) fn read(message: &UserMessage) -> Self {
        let QueueField::Direct(DirectField { name, .. }) = &message.user.destination else { panic!("a direct name") };
        let digit = name.to_string().chars().last().and_then(|digit| digit.to_digit(10)).expect("a number of a queue");
        Self { ordinal: message.id().ordinal, destination: digit as usize, recoverable: message.is_recoverable() }
    }
}
