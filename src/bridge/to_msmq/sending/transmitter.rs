//! Decides what the sender of an outgoing queue reads, sends, resends and removes (MS-MQQB 3.1.5.2, 3.1.6, 3.1.7.1). A
//! state machine without I/O.

#[cfg(test)]
mod tests;

use std::collections::{HashSet, VecDeque};
use std::time::Duration;

use foldhash::HashMap;
use msmq::Moment;
use msmq::sequence::{OutgoingSequence, SendAction, SequencePosition};
use msmq::wire::{MessageClass, MessageId, UserHeader, UserMessage};

use crate::bridge::routes::outgoing_marks::OutgoingMarks;
use crate::bridge::services::stored::{deadline, read_packet};
use crate::bridge::tracking::deliveries::Source;
use crate::bridge::tracking::deliveries::tracker::{DeliveryTracker, SendPermission};
use crate::store::{Position, QueueId, StoredMessage};

/// The most unacknowledged messages passed to a session. It exceeds the session window, so that the session never runs
/// dry. Their size does not count, because a session keeps no packet that it has written.
pub(super) const MAX_IN_FLIGHT: usize = 128;
/// The most rows in one read. Those of a shared ledger are recorded together, and wait for one round trip to the broker.
const MAX_READ: usize = 1024;
/// How long restored messages may delay later ones for lack of an order acknowledgment.
const RESTORED_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the resend timer (30 s) may expire for a restored row when no later row waits. A limit is needed because
/// restored rows can fill a route's prefetch.
const RESTORED_EXPIRIES: u32 = 3;
/// Seconds that a sequence waits for the clock to reach its time stamp. A larger lead means that the clock was set back.
const MAX_STAMP_LEAD: u64 = 5;
const STAMP_INTERVAL: Duration = Duration::from_millis(50);

/// The reason of a dead letter that the destination may have received.
pub(crate) const IN_DOUBT: &str =
    "in doubt: it comes from a restored store, and the destination no longer acknowledges its sequence";

/// The state that a transmitter shares with others, borrowed for one poll.
pub(crate) struct PollContext<'a> {
    pub(crate) tracker: &'a mut DeliveryTracker,
    pub(crate) sequence: &'a mut OutgoingSequence,
    pub(crate) now: Moment,
    /// The wall clock, in Unix seconds.
    pub(crate) unix_now: u64,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "the large variant is the common one")]
pub(crate) enum Action {
    /// Read the next rows, at most `limit`, and call [`Transmitter::on_read`] before polling again.
    Read {
        from_start: bool,
        limit: usize,
    },
    /// Open a session.
    Connect,
    Send(Transmission),
    /// Remove these undeliverable messages from the queue before polling again.
    GiveUp(Vec<Undeliverable>),
    /// Log that this many transactional messages are resent for lack of an order acknowledgment (3.1.6.5).
    ReportResend(usize),
}

#[derive(Debug)]
pub(crate) struct Transmission {
    pub(crate) token: u64,
    pub(crate) stored: StoredMessage,
    pub(crate) message: UserMessage,
    /// Sequence position; `None` unless transactional.
    pub(crate) place: Option<SequencePosition>,
}

/// A message that will not be sent.
#[derive(Debug)]
pub(crate) struct Undeliverable {
    pub(crate) position: Position,
    /// The size of its packet.
    pub(crate) bytes: usize,
    pub(crate) class: MessageClass,
    pub(crate) reason: String,
    pub(crate) message: Option<Box<UserMessage>>,
    /// Whether the message is dead-lettered instead of dropped.
    pub(crate) keep: bool,
    /// Whether the destination may already have received the message.
    pub(crate) is_in_doubt: bool,
}

/// A message in flight.
#[derive(Debug)]
pub(crate) struct InFlightMessage {
    pub(crate) position: Position,
    pub(crate) id: MessageId,
    pub(crate) sent_at: Moment,
    pub(crate) disposal: AfterAck,
}

/// What to do with a row once the session has acknowledged it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AfterAck {
    Remove,
    /// Move the row to the system journal (3.1.5.5.4).
    Journal,
    /// Keep the row until its order acknowledgment: a session also acknowledges transactional messages that it has
    /// dropped as out of order (3.1.1.6.2).
    AwaitOrderAck,
}

/// Where the next read begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cursor {
    Start,
    Middle,
    End,
}

#[derive(Debug)]
pub(crate) struct Transmitter {
    queue: QueueId,
    cursor: Cursor,
    /// Rows that were read but not yet sent.
    pending: VecDeque<StoredMessage>,
    has_session: bool,
    in_flight: HashMap<u64, InFlightMessage>,
    next_token: u64,
    /// Acknowledged rows whose removal is not committed.
    removing: usize,
    /// Non-transactional rows that were in flight when the queue was read again.
    skip: HashSet<Position>,
    /// Whether the first pending row waits for the tracker.
    waits_for_tracker: bool,
    /// Set while the first pending row waits for a timer of its sequence.
    resume_at: Option<Moment>,
    /// The last time stamp that was waited for, and when the wait ends at the latest.
    stamp_due: (u32, Moment),
    /// Rows that arrived before this come from a restored copy of the store.
    restored_below: u64,
    /// The restored row whose order acknowledgment later rows wait for, and since when.
    blocked_by: Option<(u64, Moment)>,
    /// The restored row for which the resend timer has expired, and how often.
    expiries: (u64, u32),
    /// Whether a transactional row was sent since the last rewind.
    has_sent: bool,
    run: Run,
}

/// The latest transactional rows that were sent in a row for one shared ledger, or for none.
#[derive(Clone, Copy, Debug, Default)]
struct Run {
    source: Option<Source>,
    /// The arrival numbers of the row before them, and of the last of them.
    before: Option<u64>,
    last: Option<u64>,
}

impl Run {
    fn push(&mut self, source: Option<Source>, arrival: u64) {
        *self = Self { source, before: self.last_other_than(source), last: Some(arrival) };
    }

    fn last_other_than(self, source: Option<Source>) -> Option<u64> {
        if self.source == source { self.before } else { self.last }
    }
}

impl Undeliverable {
    /// Returns `None` if the message has not expired.
    pub(super) fn if_expired(stored: &StoredMessage, message: &UserMessage, unix_now: u64) -> Option<Self> {
        (unix_now > deadline(message)?).then(|| Self {
            position: stored.position,
            bytes: stored.frame.len(),
            class: MessageClass::NACK_REACH_QUEUE_TIMEOUT,
            reason: "it expired before it reached its queue".to_owned(),
            message: Some(Box::new(message.clone())),
            keep: OutgoingMarks::from_bits(stored.marks).keeps_failed
                || message.user.has(UserHeader::NEGATIVE_SOURCE_JOURNAL),
            is_in_doubt: false,
        })
    }

    pub(super) fn invalid(stored: &StoredMessage, message: Option<UserMessage>, reason: String) -> Self {
        let (class, message) = (MessageClass::NACK_DELETED, message.map(Box::new));
        Self {
            position: stored.position,
            bytes: stored.frame.len(),
            class,
            reason,
            message,
            keep: true,
            is_in_doubt: false,
        }
    }

    fn in_doubt(stored: &StoredMessage, message: UserMessage) -> Self {
        Self { is_in_doubt: true, ..Self::invalid(stored, Some(message), IN_DOUBT.to_owned()) }
    }
}

impl Transmitter {
    pub(crate) fn new(queue: QueueId, restored_below: u64) -> Self {
        Self {
            queue,
            cursor: Cursor::Start,
            pending: VecDeque::new(),
            has_session: false,
            in_flight: HashMap::default(),
            next_token: 0,
            removing: 0,
            skip: HashSet::new(),
            waits_for_tracker: false,
            resume_at: None,
            stamp_due: Default::default(),
            restored_below,
            blocked_by: None,
            expiries: (0, 0),
            has_sent: false,
            run: Run::default(),
        }
    }

    /// Returns the next action. To pause sending, stop polling.
    pub(crate) fn poll(&mut self, context: &mut PollContext<'_>) -> Option<Action> {
        (self.waits_for_tracker, self.resume_at) = (false, None);
        if self.has_sent
            && context.sequence.first_unacknowledged().is_some_and(|first| context.sequence.is_in_doubt(first))
        {
            self.rewind();
        }
        if context.sequence.due().is_some_and(|due| due <= context.now) {
            if !self.has_session {
                return Some(Action::Connect);
            }
            context.sequence.is_due(context.now);
            self.rewind();
            if self.count_expiry(context) < RESTORED_EXPIRIES {
                return Some(Action::ReportResend(context.sequence.unacknowledged()));
            }
            context.sequence.abandon_unacknowledged();
        }
        while self.in_flight.len() < MAX_IN_FLIGHT {
            let Some(stored) = self.pending.pop_front() else { return self.poll_read(context) };
            if self.skip.remove(&stored.position) {
                continue;
            }
            let message = match read_packet(&stored.frame) {
                Ok(message) => message,
                Err(error) => {
                    let invalid = Undeliverable::invalid(&stored, None, error.to_string());
                    return Some(Action::GiveUp(vec![invalid]));
                }
            };
            match self.decide(&stored, &message, context) {
                SendDecision::Skip => {}
                SendDecision::Send(place) => return Some(self.send(stored, message, place, context)),
                SendDecision::GiveUp(expired) => return Some(self.give_up_expired(expired, &message, context)),
                SendDecision::InDoubt => return Some(self.give_up_in_doubt(&stored, message, context)),
                decision @ (SendDecision::Wait | SendDecision::Connect) => {
                    self.pending.push_front(stored);
                    return matches!(decision, SendDecision::Connect).then_some(Action::Connect);
                }
            }
        }
        None
    }

    /// Returns the latest time at which to poll again.
    pub(crate) fn deadline(&self, sequence: &OutgoingSequence) -> Option<Moment> {
        self.resume_at.into_iter().chain(sequence.due()).min()
    }

    pub(crate) const fn waits_for_tracker(&self) -> bool {
        self.waits_for_tracker
    }

    pub(crate) fn waits_for_arrival(&self) -> bool {
        self.cursor == Cursor::End
    }

    /// Whether no message is in flight or being removed.
    pub(crate) fn is_quiet(&self) -> bool {
        self.in_flight.is_empty() && self.removing == 0
    }

    /// Whether any message lacks its session acknowledgment.
    pub(crate) fn is_sending(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Handles the rows from a read. An empty `rows` means the end of the queue.
    pub(crate) fn on_read(&mut self, rows: Vec<StoredMessage>, sequence: &mut OutgoingSequence, now: Moment) {
        self.cursor = if rows.is_empty() { Cursor::End } else { Cursor::Middle };
        if rows.is_empty() {
            sequence.read_to_the_end(now);
        }
        self.pending = rows.into();
    }

    pub(crate) fn on_arrival(&mut self) {
        if self.cursor == Cursor::End {
            self.cursor = Cursor::Middle;
        }
    }

    pub(crate) fn on_session_opened(&mut self, sequence: &mut OutgoingSequence, now: Moment) {
        self.has_session = true;
        // Everything is sent again anyway.
        sequence.is_due(now);
        self.rewind();
    }

    /// Returns whether the session failed with work left. After an `orderly` end, messages that lack only their order
    /// acknowledgment wait for the resend timer.
    pub(crate) fn on_session_closed(&mut self, orderly: bool, sequence: &mut OutgoingSequence) -> bool {
        let has_work = sequence.unacknowledged() > 0 || !self.pending.is_empty() && !self.waits_for_tracker();
        let has_failed = !self.in_flight.is_empty() || has_work && !orderly;
        self.in_flight.clear();
        self.has_session = false;
        if has_failed {
            sequence.on_session_end();
            self.rewind();
        }
        has_failed
    }

    /// Handles a session acknowledgment. Dispose of the row as the ticket specifies, then call [`Self::on_removed`].
    pub(crate) fn on_acknowledged(&mut self, token: u64) -> Option<InFlightMessage> {
        let ticket = self.cancel(token)?;
        self.removing += usize::from(ticket.disposal != AfterAck::AwaitOrderAck);
        Some(ticket)
    }

    /// Removes a transmission from those in flight, for example because it could not be encoded.
    pub(crate) fn cancel(&mut self, token: u64) -> Option<InFlightMessage> {
        self.in_flight.remove(&token)
    }

    pub(crate) const fn on_removed(&mut self, count: usize) {
        self.removing = self.removing.saturating_sub(count);
    }

    /// Starts again at the first row. Needed after others have changed the queue.
    pub(crate) fn rewind(&mut self) {
        self.pending.clear();
        (self.cursor, self.blocked_by, self.has_sent) = (Cursor::Start, None, false);
    }

    fn poll_read(&mut self, context: &mut PollContext<'_>) -> Option<Action> {
        let from_start = self.cursor == Cursor::Start;
        // An acknowledged row must not be read again.
        if self.cursor == Cursor::End || from_start && self.removing > 0 {
            return None;
        }
        if from_start {
            context.sequence.begin();
            let plain = self.in_flight.values().filter(|ticket| ticket.disposal != AfterAck::AwaitOrderAck);
            self.skip = plain.map(|ticket| ticket.position).collect();
        }
        context.tracker.on_read(self.queue);
        // A stop has to send every recorded row, so only a destination that is fast gets many at once.
        let limit = context.sequence.unacknowledged().clamp(MAX_IN_FLIGHT, MAX_READ);
        Some(Action::Read { from_start, limit })
    }

    fn decide(&mut self, stored: &StoredMessage, message: &UserMessage, context: &mut PollContext<'_>) -> SendDecision {
        let clearance = context.tracker.clearance((self.queue, stored.position), message.id());
        match clearance {
            SendPermission::Discarded => return SendDecision::Skip,
            SendPermission::Pending => {
                self.waits_for_tracker = true;
                return SendDecision::Wait;
            }
            SendPermission::Send | SendPermission::ListFirst(_) if !self.has_session => return SendDecision::Connect,
            SendPermission::Send | SendPermission::ListFirst(_) => {}
        }
        let arrival = stored.position.arrival();
        let place = match message.transaction().map(|_| context.sequence.step(arrival)) {
            Some(_) if context.sequence.is_in_doubt(arrival) => return SendDecision::InDoubt,
            Some(SendAction::Skip) => return SendDecision::Skip,
            Some(SendAction::Wait) => {
                self.time_restored_rows(context);
                return SendDecision::Wait;
            }
            Some(SendAction::Send(place)) if self.is_early(place.id.timestamp, context) => return SendDecision::Wait,
            Some(SendAction::Send(place)) => Some(place),
            None => None,
        };
        match (Undeliverable::if_expired(stored, message, context.unix_now), clearance) {
            (Some(expired), _) => SendDecision::GiveUp(expired),
            (None, SendPermission::ListFirst(source)) => {
                self.list_rows(stored.position, source, context);
                self.waits_for_tracker = true;
                SendDecision::Wait
            }
            (None, _) => SendDecision::Send(place),
        }
    }

    /// Has the first pending row recorded in the shared ledger, with those that follow it from the same route.
    fn list_rows(&self, first: Position, source: Source, context: &mut PollContext<'_>) {
        // A bridge that takes over skips what the ledger does not list, so all such rows must have arrived.
        let unacknowledged = context.sequence.first_unacknowledged();
        if unacknowledged.is_some() && unacknowledged <= self.run.last_other_than(Some(source)) {
            return;
        }
        let (sequence, _) = context.sequence.position(first.arrival());
        for row in std::iter::once(first).chain(self.pending.iter().map(|stored| stored.position)) {
            let position = context.sequence.position(row.arrival());
            if position.0 != sequence || !context.tracker.list_row((self.queue, row), source, position) {
                return;
            }
        }
    }

    /// Whether a sequence's time stamp is still in the future. Never using one early ensures that the next start
    /// chooses a later one, even after a restore.
    fn is_early(&mut self, stamp: u32, context: &PollContext<'_>) -> bool {
        let lead = u64::from(stamp).saturating_sub(context.unix_now);
        if !(1..=MAX_STAMP_LEAD).contains(&lead) {
            return false;
        }
        if self.stamp_due.0 != stamp {
            self.stamp_due = (stamp, context.now + Duration::from_secs(lead));
        }
        self.resume_at = (context.now < self.stamp_due.1).then(|| context.now + STAMP_INTERVAL);
        self.resume_at.is_some()
    }

    /// The first row without an order acknowledgment, if it is restored and the receiver has read all that was sent.
    fn unanswered_restored_row(&self, context: &PollContext<'_>) -> Option<u64> {
        let first = context.sequence.first_unacknowledged();
        first.filter(|first| *first < self.restored_below && self.in_flight.is_empty())
    }

    /// Returns how often the resend timer has expired for the same restored row.
    fn count_expiry(&mut self, context: &PollContext<'_>) -> u32 {
        let Some(first) = self.unanswered_restored_row(context) else { return 0 };
        self.expiries = (first, if self.expiries.0 == first { self.expiries.1 + 1 } else { 1 });
        self.expiries.1
    }

    /// Times out restored rows that the receiver has read but does not acknowledge. It may have silently moved on to a
    /// later sequence.
    fn time_restored_rows(&mut self, context: &mut PollContext<'_>) {
        let Some(first) = self.unanswered_restored_row(context) else { return };
        let since = self.blocked_by.filter(|(row, _)| *row == first).map_or(context.now, |(_, since)| since);
        self.blocked_by = Some((first, since));
        if context.now >= since + RESTORED_TIMEOUT {
            context.sequence.abandon_unacknowledged();
        }
        self.resume_at = Some(since + RESTORED_TIMEOUT);
    }

    /// Adds the pending rows that have expired too, so that they share a commit.
    fn give_up_expired(&mut self, first: Undeliverable, like: &UserMessage, context: &mut PollContext<'_>) -> Action {
        let mut rows = vec![first];
        while let Some(next) = self.pending.front()
            && !self.skip.contains(&next.position)
            && let Ok(message) = read_packet(&next.frame)
            // Only a transactional row shows that later ones are neither acknowledged nor in doubt.
            && (like.transaction().is_some() || message.transaction().is_none())
            && let Some(expired) = Undeliverable::if_expired(next, &message, context.unix_now)
            && let SendPermission::Send | SendPermission::ListFirst(_) =
                context.tracker.clearance((self.queue, next.position), message.id())
        {
            rows.push(expired);
            self.pending.pop_front();
        }
        Action::GiveUp(rows)
    }

    /// Adds the pending rows that are in doubt too, so that they share a commit.
    fn give_up_in_doubt(
        &mut self,
        first: &StoredMessage,
        message: UserMessage,
        context: &mut PollContext<'_>,
    ) -> Action {
        let mut rows = vec![Undeliverable::in_doubt(first, message)];
        while let Some(next) = self.pending.front()
            && let Ok(message) = read_packet(&next.frame)
            && message.transaction().is_some()
            && context.sequence.is_in_doubt(next.position.arrival())
            && context.tracker.clearance((self.queue, next.position), message.id()) == SendPermission::Send
        {
            rows.push(Undeliverable::in_doubt(next, message));
            self.pending.pop_front();
        }
        Action::GiveUp(rows)
    }

    fn send(
        &mut self,
        stored: StoredMessage,
        message: UserMessage,
        place: Option<SequencePosition>,
        context: &mut PollContext<'_>,
    ) -> Action {
        let position = stored.position;
        let is_journaled = message.user.has(UserHeader::POSITIVE_SOURCE_JOURNAL);
        let source = context.tracker.on_sent((self.queue, position));
        let disposal = match place {
            Some(_) => {
                let awaits_final = is_journaled || message.user.has(UserHeader::NEGATIVE_SOURCE_JOURNAL);
                context.sequence.sent(position.arrival(), awaits_final, context.now);
                self.has_sent = true;
                self.run.push(source, position.arrival());
                AfterAck::AwaitOrderAck
            }
            None if is_journaled => AfterAck::Journal,
            None => AfterAck::Remove,
        };
        self.next_token += 1;
        self.in_flight
            .insert(self.next_token, InFlightMessage { position, id: message.id(), sent_at: context.now, disposal });
        Action::Send(Transmission { token: self.next_token, stored, message, place })
    }
}

/// What to do with the first pending row.
enum SendDecision {
    Skip,
    Wait,
    Connect,
    Send(Option<SequencePosition>),
    GiveUp(Undeliverable),
    InDoubt,
}
