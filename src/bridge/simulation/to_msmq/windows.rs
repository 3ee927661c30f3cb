//! A simulated Windows receiver, written from MS-MQQB independently of the bridge's own receiver.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::time::Duration;

use super::{QUEUES, number};
use crate::mqqb::Moment;
use crate::mqqb::sequence::SequencePosition;
use crate::mqqb::wire::{Guid, MessageId, TxSequenceId, UserMessage};

const ORDER_ACK_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Windows {
    pub(super) queues: [Vec<u32>; QUEUES],
    pub(super) off_until: Moment,
    answers_obsolete: bool,
    history: HashSet<MessageId>,
    sequences: BTreeMap<(Guid, usize), Sequence>,
}

#[derive(Default)]
struct Sequence {
    id: TxSequenceId,
    number: u32,
    order_ack_at: Option<Moment>,
    /// Pending negative final acknowledgments. They are recoverable, so they stay until the sender has processed them.
    refusals: VecDeque<SequencePosition>,
}

pub(super) enum Answer {
    Order(TxSequenceId, u32),
    /// A negative final acknowledgment.
    Refused(SequencePosition),
}

impl Windows {
    pub(super) fn new(answers_obsolete: bool) -> Self {
        Self { answers_obsolete, ..Self::default() }
    }

    pub(super) fn receive(
        &mut self,
        queue: usize,
        message: &UserMessage,
        place: Option<SequencePosition>,
        now: Moment,
    ) {
        let body = number(&message.properties.body);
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
            last.order_ack_at = Some(now + ORDER_ACK_TIMEOUT);
        }
        let continues = place.id == last.id && place.number > last.number && place.previous <= last.number;
        if continues || place.id > last.id && place.previous == 0 {
            (last.id, last.number) = (place.id, place.number);
            if body % 37 == 36 {
                last.refusals.push_back(place);
            } else {
                self.queues[queue].push(body);
            }
        }
    }

    pub(super) fn answer(&mut self, sender: Guid, queue: usize, now: Moment) -> Option<Answer> {
        let last = self.sequences.get_mut(&(sender, queue)).filter(|_| now >= self.off_until)?;
        let refusal = last.refusals.front().copied().map(Answer::Refused);
        refusal.or_else(|| last.order_ack_at.take_if(|at| *at <= now).map(|_| Answer::Order(last.id, last.number)))
    }

    pub(super) fn on_refusal_taken(&mut self, sender: Guid, queue: usize) {
        self.sequences.entry((sender, queue)).or_default().refusals.pop_front();
    }
}
