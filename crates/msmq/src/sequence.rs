//! Exactly-once, in-order delivery of transactional messages (MS-MQQB 3.1.1.5).
//!
//! A sequence is independent of sessions: it continues across any number of them, and across restarts of both sides.
//! Its messages are acknowledged by `OrderAck` packets. [`OrderAckSchedule`] decides when to send one, and
//! [`ResendSchedule`] how long to wait for one.

mod outgoing;
pub(crate) mod single_session;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub use outgoing::{Acknowledged, OutgoingSequence, SendAction};

use super::Moment;
use super::wire::{TransactionHeader, TxSequenceId};

/// The position of a transactional message in its sequence (MS-MQMQ 2.2.20.5).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SequencePosition {
    /// The sequence id.
    pub id: TxSequenceId,
    /// The message's sequence number, from 1.
    pub number: u32,
    /// The previous message's number; 0 if there is none. Numbers in between belong to messages that expired unsent.
    pub previous: u32,
}

impl SequencePosition {
    /// Returns the position given in a transaction header.
    pub const fn of(header: &TransactionHeader) -> Self {
        Self { id: header.sequence_id, number: header.sequence_number, previous: header.previous_sequence_number }
    }
}

/// The receiver's position in a sequence (`IncomingTxSequenceID`, `IncomingTxSequenceNumber`). It advances with each
/// message that is accepted or refused, but not with one that is out of order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IncomingSequence {
    /// The current sequence id; 0 before the first sequence.
    pub id: TxSequenceId,
    /// The number of the last message received in order, or 0. An `OrderAck` reports this number.
    pub number: u32,
}

/// The result of checking a transactional message against the receiver's position (3.1.5.8.6).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OrderCheck {
    /// The message is the next in order.
    Now,
    /// This message or a later one was already received.
    Past,
    /// An earlier message is missing.
    NotYet,
    /// The message belongs to a sequence that a later one has replaced.
    Stale,
}

impl IncomingSequence {
    /// Checks whether the message at `place` is the next in order.
    pub fn turn(self, place: SequencePosition) -> OrderCheck {
        if place.id == self.id {
            match (place.number > self.number, place.previous <= self.number) {
                (false, _) => OrderCheck::Past,
                (true, true) => OrderCheck::Now,
                (true, false) => OrderCheck::NotYet,
            }
        } else if place.id < self.id {
            OrderCheck::Stale
        } else if place.previous == 0 && place.number > 0 {
            OrderCheck::Now
        } else {
            OrderCheck::NotYet
        }
    }

    /// Returns the receiver's position after the message at `place`.
    pub const fn after(place: SequencePosition) -> Self {
        Self { id: place.id, number: place.number }
    }
}

/// Decides when to send an `OrderAck` (Order Ack Send Timer, 3.1.2.7, 3.1.1.6.2): half a second after the last message.
/// Further messages stop postponing it one second after the previous `OrderAck`.
#[derive(Clone, Copy, Debug)]
pub struct OrderAckSchedule {
    due: Option<Moment>,
    last_sent: Moment,
}

impl OrderAckSchedule {
    /// `OrderAckTimeout` (3.1.3.2).
    pub const DELAY: Duration = Duration::from_millis(500);
    /// `MaximumOrderAckDelay` (3.1.3.2), specified as ten seconds. Shorter here, so that the sender of a steady stream
    /// has less to keep, and less to resend after a crash.
    pub const LONGEST: Duration = Duration::from_secs(1);

    /// Creates a schedule with nothing due. `LastOrderAckSendTime` starts at `now` (3.1.3.2).
    pub const fn new(now: Moment) -> Self {
        Self { due: None, last_sent: now }
    }

    /// Records a received transactional message.
    pub fn on_message(&mut self, now: Moment) {
        if self.due.is_none() || now.saturating_since(self.last_sent) < Self::LONGEST {
            self.due = Some(now + Self::DELAY);
        }
    }

    /// Returns when the next `OrderAck` is due.
    pub const fn due(&self) -> Option<Moment> {
        self.due
    }

    /// Records that an `OrderAck` was sent.
    pub const fn on_sent(&mut self, now: Moment) {
        self.due = None;
        self.last_sent = now;
    }
}

/// Decides when to resend messages that have no `OrderAck` (Transactional Ack Wait Timer, 3.1.2.6, and
/// `ResendTimerTable`, 3.1.3.1): three times after 30 s, three times after 5 min, three times after 30 min, then every
/// 6 h.
///
/// Section 3.1.5.6 advances in the table with each acknowledgment. Here each timeout advances and each acknowledgment
/// resets, which is how Windows documents its resend intervals.
#[derive(Clone, Copy, Debug, Default)]
pub struct ResendSchedule {
    index: usize,
    due: Option<Moment>,
}

impl ResendSchedule {
    const TABLE: [Duration; 10] = [
        Duration::from_secs(30),
        Duration::from_secs(30),
        Duration::from_secs(30),
        Duration::from_mins(5),
        Duration::from_mins(5),
        Duration::from_mins(5),
        Duration::from_mins(30),
        Duration::from_mins(30),
        Duration::from_mins(30),
        Duration::from_hours(6),
    ];

    /// Records a sent message, and starts the timer unless it is running.
    pub fn on_sent(&mut self, now: Moment) {
        if self.due.is_none() {
            self.due = Some(now + self.interval());
        }
    }

    /// Resets the schedule after an acknowledgment advanced the sequence. `more` is whether unacknowledged messages
    /// remain.
    pub fn on_progress(&mut self, now: Moment, more: bool) {
        self.index = 0;
        self.due = more.then(|| now + self.interval());
    }

    /// Records that the timer expired and moves to the next interval. The caller resends all unacknowledged messages.
    pub fn on_due(&mut self, now: Moment) {
        self.index = (self.index + 1).min(Self::TABLE.len() - 1);
        self.due = Some(now + self.interval());
    }

    /// Stops the timer until something is sent on the next session. The current interval is kept.
    pub const fn on_session_end(&mut self) {
        self.due = None;
    }

    /// Returns when the timer expires.
    pub const fn due(&self) -> Option<Moment> {
        self.due
    }

    /// Returns the current `ResendInterval`.
    pub fn interval(&self) -> Duration {
        Self::TABLE.get(self.index).copied().unwrap_or(Duration::from_hours(6))
    }
}

/// The epochs of a store: for each, its first arrival number and a strictly increasing start time in seconds since
/// 1970.
///
/// A store restored from a backup reuses the arrival numbers issued after that backup, so a sequence never continues
/// into another epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Epochs(Arc<[(u64, u32)]>);

impl Epochs {
    /// Creates the list from the epochs that may still have messages, as pairs of first arrival number and start time.
    pub fn new(lives: impl IntoIterator<Item = (u64, u32)>) -> Self {
        let mut lives: Vec<_> = lives.into_iter().collect();
        lives.sort_unstable();
        Self(lives.into())
    }

    /// Merges in the `later` epochs, which replace those with the same first arrival number.
    fn merged(&self, later: &Self) -> Self {
        Self::new(self.0.iter().chain(&*later.0).copied().collect::<BTreeMap<_, _>>())
    }

    /// Returns the start time of the current epoch.
    fn current(&self) -> u32 {
        self.0.last().map_or(0, |(_, stamp)| *stamp)
    }

    /// Returns the epoch that contains an arrival number.
    fn of(&self, arrival: u64) -> (u64, u32) {
        let behind = self.0.partition_point(|(first, _)| *first <= arrival);
        self.0.get(behind.saturating_sub(1)).copied().unwrap_or_default()
    }

    /// Returns the epoch with this start time.
    fn begun(&self, stamp: u32) -> Option<(u64, u32)> {
        self.0.iter().copied().find(|(_, begun)| *begun == stamp)
    }
}

/// Maps the store's arrival numbers to the sequence ids and numbers of one outgoing queue. The store never reuses an
/// arrival number within an epoch, so sequence numbers are unique across crashes without being stored.
///
/// Arrival numbers are wider than sequence numbers, so a queue uses consecutive sequences, at least one per epoch. A
/// sequence's messages may be sent only when all messages of earlier sequences are acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SequenceNumbering {
    lives: Epochs,
    queue: u32,
}

impl SequenceNumbering {
    /// The exclusive upper bound of queue numbers.
    pub const QUEUES: u32 = 1 << Self::QUEUE_BITS;
    const QUEUE_BITS: u32 = 20;
    /// The count of numbers in one sequence: 1 to 0xFFFFFFFF.
    const NUMBERS: u64 = u32::MAX as u64;

    /// Creates the numbering for a queue number below [`Self::QUEUES`].
    pub const fn new(lives: Epochs, queue: u32) -> Self {
        Self { lives, queue }
    }

    /// Returns the queue number of a sequence, if the sequence belongs to one of these epochs.
    pub fn queue(lives: &Epochs, id: TxSequenceId) -> Option<u32> {
        lives.begun(id.timestamp).map(|_| Self::queue_of(id))
    }

    /// Returns the queue number of a sequence, even if a restore has removed its epoch.
    pub const fn queue_of(id: TxSequenceId) -> u32 {
        id.ordinal & (Self::QUEUES - 1)
    }

    /// Returns the sequence of the message with this arrival number.
    pub fn sequence(&self, arrival: u64) -> TxSequenceId {
        let (first, stamp) = self.lives.of(arrival);
        // Overflows only after 2^44 messages, which no store reaches.
        let epoch = (arrival.saturating_sub(first) / Self::NUMBERS) as u32;
        TxSequenceId { timestamp: stamp, ordinal: epoch << Self::QUEUE_BITS | self.queue }
    }

    /// Returns the sequence position of the message with this arrival number. `previous` is the unacknowledged message
    /// sent before it.
    pub fn place(&self, arrival: u64, previous: Option<u64>) -> SequencePosition {
        let id = self.sequence(arrival);
        let previous = previous.filter(|previous| self.sequence(*previous) == id);
        SequencePosition {
            id,
            number: self.number(arrival),
            previous: previous.map_or(0, |previous| self.number(previous)),
        }
    }

    /// Returns the arrival number for a sequence id and number; `None` if they do not belong to this queue.
    pub fn arrival(&self, id: TxSequenceId, number: u32) -> Option<u64> {
        let (first, _) = self.lives.begun(id.timestamp)?;
        let epoch = id.ordinal >> Self::QUEUE_BITS;
        let arrival = first + u64::from(epoch) * Self::NUMBERS + u64::from(number.checked_sub(1)?);
        (self.sequence(arrival) == id).then_some(arrival)
    }

    fn number(&self, arrival: u64) -> u32 {
        let (first, _) = self.lives.of(arrival);
        (arrival.saturating_sub(first) % Self::NUMBERS) as u32 + 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRAP: u64 = u32::MAX as u64;

    #[test]
    fn every_stored_message_has_a_unique_and_reversible_sequence_position() {
        let lives = Epochs::new([(1000, 1_700_000_500), (1, 1_700_000_000)]);
        for queue in [1, 77, SequenceNumbering::QUEUES - 1] {
            let numbering = SequenceNumbering::new(lives.clone(), queue);
            let mut last = None;
            let late = [999 + WRAP, 1000 + WRAP, 1001 + WRAP, 1000 + 7 * WRAP, (WRAP << 11) + 5];
            for arrival in [1, 2, 998, 999, 1000, 1001].into_iter().chain(late) {
                let place = numbering.place(arrival, None);
                assert!(place.number > 0);
                assert!(last < Some((place.id, place.number)), "{arrival}: a later message has a later place");
                last = Some((place.id, place.number));
                assert_eq!(SequenceNumbering::queue(&lives, place.id), Some(queue));
                assert_eq!(numbering.arrival(place.id, place.number), Some(arrival));
                assert_eq!(SequenceNumbering::new(lives.clone(), queue ^ 1).arrival(place.id, place.number), None);
                let other = Epochs::new([(1, 1_800_000_000)]);
                assert_eq!(SequenceNumbering::queue(&other, place.id), None);
                assert_eq!(SequenceNumbering::new(other, queue).arrival(place.id, place.number), None);
            }
            let first = numbering.sequence(5);
            assert_eq!(numbering.arrival(first, 0), None);
            assert_eq!(numbering.arrival(first, 999), Some(999));
            assert_eq!(numbering.arrival(first, 1000), None, "that is in the next life");
        }
    }

    #[test]
    fn the_previous_number_refers_only_to_the_same_sequence() {
        let numbering = SequenceNumbering::new(Epochs::new([(1, 5), (100, 6)]), 1);
        assert_eq!(numbering.place(10, Some(7)).previous, 7);
        assert_eq!(numbering.place(10, None).previous, 0);
        assert_eq!(
            numbering.place(100, Some(99)),
            SequencePosition { id: numbering.sequence(100), number: 1, previous: 0 }
        );
        assert_eq!(numbering.place(100 + WRAP, Some(99 + WRAP)).previous, 0);
        assert_eq!(numbering.place(101 + WRAP, Some(100 + WRAP)).previous, 1);
    }

    /// The backup was made before message 100 arrived; the receiver has since accepted 100 and later ones.
    #[test]
    fn messages_of_a_restored_store_are_not_duplicates_of_the_lost_epoch() {
        let lost = SequenceNumbering::new(Epochs::new([(1, 5), (90, 6)]), 1);
        let restored = SequenceNumbering::new(Epochs::new([(1, 5), (90, 6), (100, 9)]), 1);
        let mut receiver = IncomingSequence::default();
        for arrival in 95..120 {
            let place = lost.place(arrival, Some(arrival - 1).filter(|previous| *previous >= 95));
            assert_eq!(receiver.turn(place), OrderCheck::Now);
            receiver = IncomingSequence::after(place);
        }
        assert_eq!(receiver.turn(restored.place(99, None)), OrderCheck::Past, "it is the same message");
        assert_eq!(receiver.turn(restored.place(100, None)), OrderCheck::Now, "it is another message");
    }

    const fn id(ordinal: u32) -> TxSequenceId {
        TxSequenceId { timestamp: 7, ordinal }
    }

    const fn place(id: TxSequenceId, previous: u32, number: u32) -> SequencePosition {
        SequencePosition { id, number, previous }
    }

    fn at(millis: u64) -> Moment {
        Moment::from_start(Duration::from_millis(millis))
    }

    #[test]
    fn a_sequence_accepts_messages_once_and_in_order() {
        let mut sequence = IncomingSequence::default();
        for (message, turn) in [
            (place(id(1), 1, 2), OrderCheck::NotYet),
            (place(id(1), 0, 0), OrderCheck::NotYet),
            (place(id(1), 0, 1), OrderCheck::Now),
            (place(id(1), 0, 1), OrderCheck::Past),
            (place(id(1), 2, 3), OrderCheck::NotYet),
            (place(id(1), 1, 2), OrderCheck::Now),
            // 3 to 5 expired at the sender.
            (place(id(1), 2, 6), OrderCheck::Now),
            // Sent again, with the gap bridged.
            (place(id(1), 0, 7), OrderCheck::Now),
            (place(id(1), 5, 7), OrderCheck::Past),
            (place(id(2), 7, 8), OrderCheck::NotYet),
            (place(id(2), 0, 1), OrderCheck::Now),
            (place(id(1), 7, 8), OrderCheck::Stale),
            (place(id(2), 1, 2), OrderCheck::Now),
        ] {
            assert_eq!(sequence.turn(message), turn, "{message:?} after {sequence:?}");
            if turn == OrderCheck::Now {
                sequence = IncomingSequence::after(message);
            }
        }
        assert_eq!(sequence, IncomingSequence { id: id(2), number: 2 });
    }

    #[test]
    fn sequence_ids_compare_by_time_stamp_before_ordinal() {
        let (old, new) = (TxSequenceId { timestamp: 7, ordinal: 9 }, TxSequenceId { timestamp: 8, ordinal: 1 });
        let sequence = IncomingSequence { id: old, number: 4 };
        assert_eq!(sequence.turn(place(new, 0, 1)), OrderCheck::Now);
        assert_eq!(IncomingSequence { id: new, number: 1 }.turn(place(old, 4, 5)), OrderCheck::Stale);
    }

    #[test]
    fn an_order_ack_is_delayed_until_a_pause_or_a_maximum_delay() {
        let mut schedule = OrderAckSchedule::new(at(0));
        assert_eq!(schedule.due(), None);
        let mut now = 0;
        while schedule.due().is_none_or(|due| at(now) < due) {
            schedule.on_message(at(now));
            now += 100;
            assert!(now < 2_000, "a steady stream puts it off for ever");
        }
        assert!((1_000..=1_600).contains(&now), "{now}");
        schedule.on_sent(at(now));
        assert_eq!(schedule.due(), None);
        schedule.on_message(at(now + 50));
        assert_eq!(schedule.due(), Some(at(now + 550)));
    }

    #[test]
    fn resend_intervals_follow_the_backoff_table() {
        let mut schedule = ResendSchedule::default();
        let mut now = at(0);
        schedule.on_sent(now);
        let mut waits = Vec::new();
        for _ in 0..12 {
            let due = schedule.due().unwrap_or_default();
            waits.push((due - now).as_secs());
            now = due;
            schedule.on_due(now);
        }
        assert_eq!(waits, [30, 30, 30, 300, 300, 300, 1800, 1800, 1800, 21_600, 21_600, 21_600]);
        schedule.on_progress(now, true);
        assert_eq!(schedule.due(), Some(now + Duration::from_secs(30)));
        schedule.on_progress(now, false);
        assert_eq!(schedule.due(), None);
    }
}
