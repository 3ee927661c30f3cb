//! Decides what becomes of the copies of one destination's non-transactional messages. A state machine without I/O.
//!
//! A session acknowledgment says only that a packet has arrived. Windows reports some refusals if asked, and withholds
//! others (MS-MQQB 3.1.7.15), so only a positive acknowledgment shows that a queue takes messages. The rules:
//!
//! 1. Every message asks for a negative acknowledgment. One at a time, the *request*, also asks for a positive one,
//!    because a machine that cannot reach the bridge keeps every answer.
//! 2. An answer decides about the copies since the answer before it. They are in doubt if a request among them has
//!    stayed unanswered, and have arrived otherwise.
//! 3. A message that Windows may already have does not become a request, because a duplicate gets no answer (3.1.5.8.1).
//! 4. No message waits for an answer.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::Duration;

use foldhash::HashMap;
use msmq::Moment;
use msmq::wire::MessageId;

use crate::store::Position;

/// An unanswered request is followed by another after a tenth of the silence, within these limits.
const MIN_REQUEST_INTERVAL: Duration = Duration::from_secs(5);
const MAX_REQUEST_INTERVAL: Duration = Duration::from_mins(5);
/// Each answer costs both machines a write to disk. So once this many messages have followed a request, the next request
/// waits for the interval.
const BUSY_MESSAGES: u64 = 64;
const BUSY_REQUEST_INTERVAL: Duration = Duration::from_millis(200);
/// How long the last copies wait for a later message, if the destination has answered every request.
const LINGER: Duration = Duration::from_mins(30);
/// The most copies of one destination. Each takes 40 bytes of memory.
const MAX_COPIES: usize = 1_000_000;

#[derive(Clone, Copy, Debug)]
pub(crate) struct SentCopy {
    pub(crate) position: Position,
    pub(crate) id: MessageId,
    pub(crate) state: CopyState,
    /// Whether the journal gets a copy too, when the message leaves its outgoing queue.
    pub(crate) is_journaled: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CopyState {
    /// It was in the outgoing queue at the start, and is not known to have been sent.
    Unsent,
    /// It asks only for a negative acknowledgment.
    Sent,
    Request,
    /// Its row is gone.
    Answered,
}

/// The copies that the bridge no longer waits for, in the order in which they were sent.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Decided {
    pub(crate) released: Vec<Position>,
    pub(crate) in_doubt: Vec<Position>,
}

#[derive(Debug, Default)]
pub(crate) struct Copies {
    /// Rows of the outgoing queue. An answer often comes before the session acknowledgment.
    in_transit: HashMap<Position, SentCopy>,
    /// Rows of `sent:`, in the order in which they were sent. An operator may have removed some.
    kept: VecDeque<SentCopy>,
    /// The length of `kept` up to its last answered copy, now and at the last tick.
    answered: usize,
    answered_at_tick: usize,
    /// The request that the next one has to wait for.
    open_request: Option<Position>,
    /// When the last request was sent, and how many messages have followed it.
    last_request: (Moment, u64),
    has_answered: bool,
    silent_since: Option<Moment>,
    last_kept: Moment,
    /// The copies that were dropped during the silence.
    dropped: u64,
    /// The bridge's address in the administration queue of the last request.
    pub(crate) answer_address: Option<String>,
}

impl Copies {
    /// Takes the copies that were in the store at the start.
    pub(crate) fn restored(in_transit: Vec<SentCopy>, mut kept: Vec<SentCopy>, now: Moment) -> Self {
        kept.sort_unstable_by_key(|copy| copy.position.arrival());
        let in_transit = in_transit.into_iter().map(|copy| (copy.position, copy)).collect();
        Self { in_transit, kept: kept.into(), last_kept: now, ..Self::default() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    pub(crate) fn is_overfull(&self) -> bool {
        self.kept.len() > MAX_COPIES
    }

    /// Returns since when a request has been unanswered, and how many copies were dropped meanwhile.
    pub(crate) fn silence(&self) -> Option<(Moment, u64)> {
        self.silent_since.map(|since| (since, self.dropped))
    }

    pub(crate) fn in_transit(&self, position: Position) -> Option<SentCopy> {
        self.in_transit.get(&position).copied()
    }

    /// Notes that a message is sent, and returns whether it asks for a positive acknowledgment.
    pub(crate) fn on_send(&mut self, position: Position, id: MessageId, is_journaled: bool, now: Moment) -> bool {
        let may_ask = self.may_ask(now);
        let unsent = SentCopy { position, id, state: CopyState::Unsent, is_journaled };
        let copy = self.in_transit.entry(position).or_insert(unsent);
        if copy.state == CopyState::Unsent {
            copy.state = if may_ask { CopyState::Request } else { CopyState::Sent };
        }
        let is_request = copy.state == CopyState::Request;
        if is_request {
            (self.open_request, self.last_request) = (Some(position), (now, 0));
        } else {
            self.last_request.1 += 1;
        }
        is_request
    }

    fn may_ask(&self, now: Moment) -> bool {
        let (sent_at, followers) = self.last_request;
        if self.open_request.is_none() {
            return followers < BUSY_MESSAGES || now >= sent_at + BUSY_REQUEST_INTERVAL;
        }
        let silence = self.silent_since.map_or_default(|since| now.saturating_since(since));
        now >= sent_at + (silence / 10).clamp(MIN_REQUEST_INTERVAL, MAX_REQUEST_INTERVAL)
    }

    /// Makes the next message a request, because the cause of a silence may have been corrected.
    pub(crate) const fn ask_next(&mut self) {
        self.open_request = None;
    }

    /// Forgets a message that is sent without asking after all.
    pub(crate) fn cancel(&mut self, position: Position) {
        self.in_transit.remove(&position);
        self.open_request.take_if(|request| *request == position);
    }

    /// Forgets the messages that have left the outgoing queue without a session acknowledgment.
    pub(crate) fn on_idle(&mut self) {
        self.open_request.take_if(|request| self.in_transit.contains_key(request));
        self.in_transit.clear();
    }

    /// Notes that rows have left the outgoing queue after their session acknowledgment.
    pub(crate) fn on_kept(&mut self, positions: &[Position], now: Moment) {
        for copy in positions.iter().filter_map(|position| self.in_transit.remove(position)) {
            self.kept.push_back(copy);
            if copy.state == CopyState::Answered {
                // A tick since its answer has taken an earlier request for the beginning of a silence.
                (self.answered, self.silent_since) = (self.kept.len(), None);
            }
        }
        self.last_kept = now;
    }

    /// Returns the copy that waits for an answer with this id.
    pub(crate) fn find(&self, id: MessageId) -> Option<SentCopy> {
        let in_transit = self.in_transit.values().find(|copy| copy.awaits(id));
        in_transit.or_else(|| self.kept.get(self.index_of(id)?)).copied()
    }

    /// Answers come in order, so the search begins behind the last one.
    fn index_of(&self, id: MessageId) -> Option<usize> {
        let mut indices = (self.answered..self.kept.len()).chain((0..self.answered).rev());
        indices.find(|index| self.kept.get(*index).is_some_and(|copy| copy.awaits(id)))
    }

    /// Notes a positive or negative answer, whose row has been disposed of.
    pub(crate) fn on_answer(&mut self, id: MessageId) {
        let copy = if let Some(copy) = self.in_transit.values_mut().find(|copy| copy.awaits(id)) {
            copy
        } else {
            let Some(index) = self.index_of(id) else { return };
            self.answered = self.answered.max(index + 1);
            let Some(copy) = self.kept.get_mut(index) else { return };
            copy
        };
        // The late answer to an earlier request leaves the latest one open.
        self.open_request.take_if(|request| *request == copy.position || copy.state != CopyState::Request);
        copy.state = CopyState::Answered;
        (self.has_answered, self.silent_since, self.dropped) = (true, None, 0);
    }

    /// Applies the answers from before the last tick. That delay lets an answer of a lower priority catch up. With
    /// `is_crowded`, an unused destination loses its copies even if it is silent.
    pub(crate) fn on_tick(&mut self, is_crowded: bool, now: Moment) -> Decided {
        let mut decided = Decided::default();
        let due = self.take_oldest(self.answered_at_tick);
        for run in due.split(|copy| copy.state == CopyState::Answered) {
            let fate = if has_request(run) { &mut decided.in_doubt } else { &mut decided.released };
            fate.extend(run.iter().map(|copy| copy.position));
        }
        self.answered_at_tick = self.answered;
        if self.silent_since.is_none() && has_request(self.kept.range(self.answered..)) {
            self.silent_since = Some(now);
        }
        let is_healthy = self.has_answered && self.silent_since.is_none();
        if now >= self.last_kept + LINGER && self.answered == 0 && (is_healthy || is_crowded) {
            decided.released.extend(self.kept.iter().map(|copy| copy.position));
            self.on_emptied();
        }
        decided
    }

    /// Releases copies ahead of [`Self::on_tick`], up to the first whose own answer could still be on its way. Answers
    /// of one priority keep their order.
    pub(crate) fn release_early(&mut self) -> Vec<Position> {
        let (mut count, mut lowest) = (0, u8::MAX);
        for (index, copy) in self.kept.range(..self.answered).enumerate() {
            match copy.state {
                CopyState::Unsent | CopyState::Sent => lowest = lowest.min(copy.position.priority()),
                CopyState::Answered if copy.position.priority() <= lowest => (count, lowest) = (index + 1, u8::MAX),
                CopyState::Answered | CopyState::Request => break,
            }
        }
        let released = self.take_oldest(count).into_iter().filter(|copy| copy.state != CopyState::Answered);
        released.map(|copy| copy.position).collect()
    }

    /// Notes that `sent:` is empty, for example after a purge.
    pub(crate) fn on_emptied(&mut self) {
        self.open_request.take_if(|request| !self.in_transit.contains_key(request));
        (self.kept, self.answered, self.answered_at_tick) = (VecDeque::new(), 0, 0);
        (self.silent_since, self.dropped) = (None, 0);
    }

    /// Gives up the oldest eighth of the copies. Their last unanswered request stays, because it puts the later copies in
    /// doubt.
    pub(crate) fn drop_oldest(&mut self) -> Vec<Position> {
        let mut oldest = self.take_oldest((self.kept.len() / 8).max(2).min(self.kept.len()));
        let last_asked = oldest.iter().rposition(|copy| matches!(copy.state, CopyState::Request | CopyState::Answered));
        if let Some(index) = last_asked.filter(|index| has_request(oldest.get(*index))) {
            self.kept.push_front(oldest.remove(index));
            self.answered += usize::from(self.answered > 0);
            self.answered_at_tick += usize::from(self.answered_at_tick > 0);
        }
        if self.silent_since.is_some() {
            self.dropped += oldest.len() as u64;
        }
        oldest.into_iter().map(|copy| copy.position).collect()
    }

    fn take_oldest(&mut self, count: usize) -> Vec<SentCopy> {
        self.answered = self.answered.saturating_sub(count);
        self.answered_at_tick = self.answered_at_tick.saturating_sub(count);
        let oldest = self.kept.drain(..count).collect();
        self.kept.shrink_to(4 * self.kept.len().max(count));
        oldest
    }
}

impl SentCopy {
    fn awaits(&self, id: MessageId) -> bool {
        self.id == id && self.state != CopyState::Answered
    }
}

fn has_request<'a>(copies: impl IntoIterator<Item = &'a SentCopy>) -> bool {
    copies.into_iter().any(|copy| copy.state == CopyState::Request)
}
