//! A simulated Windows receiver, written from MS-MQQB independently of the bridge's own receiver.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::time::Duration;

use msmq::Moment;
use msmq::sequence::SequencePosition;
use msmq::wire::{Guid, MessageId, TxSequenceId, UserMessage};

use super::{QUEUES, number};

/// Each message restarts the timer of the order acknowledgment, but only for this long (3.1.3.2).
const MAX_ORDER_ACK_DELAY: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Windows {
    pub(super) queues: [Vec<u32>; QUEUES],
    pub(super) off_until: Moment,
    /// When it reads the next message for each queue, and how long one takes.
    pub(super) reads_at: [Moment; QUEUES],
    pub(super) read_time: Duration,
    /// Whether no program reads its queues, so that it sends no positive final acknowledgments.
    pub(super) keeps_messages: bool,
    answers_obsolete: bool,
    order_ack_delay: Duration,
    history: HashSet<MessageId>,
    refused: HashMap<MessageId, u32>,
    sequences: BTreeMap<(Guid, usize), Sequence>,
}

#[derive(Default)]
struct Sequence {
    id: TxSequenceId,
    number: u32,
    order_ack_at: Option<Moment>,
    unacknowledged_since: Moment,
    /// Order acknowledgments go to the address that the sequence last came from (3.1.7.17).
    address: usize,
    /// Pending negative final acknowledgments. They are recoverable, so they stay until the sender has processed them.
    refusals: VecDeque<(SequencePosition, MessageId)>,
}

impl Windows {
    pub(super) fn new(answers_obsolete: bool, order_ack_delay: Duration) -> Self {
        Self { answers_obsolete, order_ack_delay, ..Self::default() }
    }

    /// Lets the name lead to a new machine. The former one has sent its refusals by then.
    pub(super) fn replace_machine(&mut self) {
        self.history.clear();
        self.sequences.retain(|_, sequence| !sequence.refusals.is_empty());
    }

    pub(super) fn reads(&self, queue: usize, now: Moment) -> bool {
        now >= self.reads_at[queue].max(self.off_until)
    }

    pub(super) fn receive(
        &mut self,
        (address, queue): (usize, usize),
        message: &UserMessage,
        place: Option<SequencePosition>,
        now: Moment,
    ) {
        let body = number(&message.properties.body);
        self.reads_at[queue] = now + self.read_time;
        let Some(place) = place else {
            // 3.1.5.8.1: duplicates are detected by id alone, across all queues.
            if self.history.insert(message.id()) {
                self.queues[queue].push(body);
            }
            return;
        };
        // 3.1.5.8.6.
        let last = self.sequences.entry((message.id().source, queue)).or_default();
        if self.answers_obsolete || place.id >= last.id {
            if last.order_ack_at.is_none() {
                last.unacknowledged_since = now;
            }
            last.order_ack_at = Some((now + self.order_ack_delay).min(last.unacknowledged_since + MAX_ORDER_ACK_DELAY));
            last.address = address;
        }
        let continues = place.id == last.id && place.number > last.number && place.previous <= last.number;
        if continues || place.id > last.id && place.previous == 0 {
            (last.id, last.number) = (place.id, place.number);
            if body % 37 == 36 {
                last.refusals.push_back((place, message.id()));
                self.refused.insert(message.id(), body);
            } else {
                self.queues[queue].push(body);
            }
        }
    }

    /// Returns the first negative final acknowledgment for a sender.
    pub(super) fn refusal(&self, sender: Guid, queue: usize, now: Moment) -> Option<(SequencePosition, MessageId)> {
        self.sequences.get(&(sender, queue)).filter(|_| now >= self.off_until)?.refusals.front().copied()
    }

    /// A refused message counts for every queue.
    pub(super) fn has_read(&self, queue: usize, body: u32) -> bool {
        self.queues[queue].iter().chain(self.refused.values()).any(|other| *other == body)
    }

    pub(super) fn refused_body(&self, id: MessageId) -> u32 {
        self.refused[&id]
    }

    pub(super) fn on_refusal_taken(&mut self, sender: Guid, queue: usize, place: SequencePosition) {
        let is_taken = |(other, _): &mut (SequencePosition, _)| (other.id, other.number) == (place.id, place.number);
        self.sequences.entry((sender, queue)).or_default().refusals.pop_front_if(is_taken);
    }

    /// Returns an order acknowledgment that is due for an address. It follows the negative final ones.
    pub(super) fn order_ack(&mut self, (address, queue): (usize, usize), now: Moment) -> Option<(TxSequenceId, u32)> {
        let mut sequences = self.sequences.iter_mut().filter(|((_, other), last)| {
            (last.address, *other) == (address, queue) && last.refusals.is_empty() && now >= self.off_until
        });
        sequences.find_map(|(_, last)| last.order_ack_at.take_if(|at| *at <= now).map(|_| (last.id, last.number)))
    }
}
