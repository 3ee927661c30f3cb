use std::collections::{BTreeMap, BTreeSet};

use super::{Epochs, ResendSchedule, SequenceNumbering, SequencePosition};
use crate::Moment;
use crate::wire::TxSequenceId;

/// The send state of the transactional messages of one outgoing queue (`TxOutgoingSequence`, MS-MQQB 3.1.1.3.1).
/// Messages are identified by their ascending arrival numbers in the store.
///
/// This state is not persisted: after a restart the whole queue is resent, and the receiver reports its position.
#[derive(Debug)]
pub struct OutgoingSequence {
    numbering: SequenceNumbering,
    schedule: ResendSchedule,
    /// Messages sent since startup that have no order acknowledgment.
    sent: BTreeMap<u64, SentMessage>,
    /// All messages up to this arrival number are acknowledged.
    acknowledged: Option<u64>,
    /// Later messages that are already complete, because their final acknowledgment came first.
    finished: BTreeSet<u64>,
    /// The last message sent in the current pass over the queue.
    previous: Option<u64>,
    /// The number of passes over the queue, each starting at its head.
    pass: u64,
    /// The last pass that has reached the end of the queue.
    ended_pass: Option<u64>,
    /// The highest arrival number sent since startup.
    furthest: Option<u64>,
    /// Messages before this sequence and number are in doubt.
    in_doubt_before: (TxSequenceId, u32),
}

#[derive(Clone, Copy, Debug)]
struct SentMessage {
    pass: u64,
    awaits_final: bool,
}

/// A message that an order acknowledgment removes from the outgoing queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acknowledged {
    /// The message's arrival number.
    pub arrival: u64,
    /// Whether the message must be kept until its final acknowledgment arrives.
    pub awaits_final: bool,
}

/// The action to take for the next message of a transactional outgoing queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendAction {
    /// Send the message at this sequence position.
    Send(SequencePosition),
    /// Skip the message: it is acknowledged and is being removed from the store.
    Skip,
    /// Wait until earlier messages are acknowledged.
    Wait,
}

/// The maximum number of unacknowledged messages. A receiver may take ten seconds to acknowledge a steady stream.
const MAX_SENT: usize = 100_000;
/// The maximum number of completed messages remembered while they are being removed from the store.
const MOST_FINISHED: usize = 10_000;

impl OutgoingSequence {
    /// Creates the state with nothing sent.
    pub fn new(numbering: SequenceNumbering) -> Self {
        Self {
            numbering,
            schedule: ResendSchedule::default(),
            sent: BTreeMap::new(),
            acknowledged: None,
            finished: BTreeSet::new(),
            previous: None,
            pass: 0,
            ended_pass: None,
            furthest: None,
            in_doubt_before: Default::default(),
        }
    }

    /// Adds the store's new epochs. Must be called before any message of those epochs is read.
    pub fn add_lives(&mut self, lives: &Epochs) {
        self.numbering.lives = self.numbering.lives.merged(lives);
    }

    /// Returns whether a message is in doubt: it can no longer be acknowledged, and may or may not have arrived. It
    /// must not be sent.
    pub fn is_in_doubt(&self, arrival: u64) -> bool {
        let SequencePosition { id, number, .. } = self.numbering.place(arrival, None);
        (id, number) < self.in_doubt_before && !self.is_done(arrival)
    }

    /// Returns the oldest sent message that is not acknowledged.
    pub fn first_unacknowledged(&self) -> Option<u64> {
        self.sent.first_key_value().map(|(arrival, _)| *arrival)
    }

    /// Stops waiting for acknowledgments: all messages that were sent are [in doubt](Self::is_in_doubt).
    pub fn abandon_unacknowledged(&mut self) {
        if let Some((last, _)) = self.sent.last_key_value() {
            let SequencePosition { id, number, .. } = self.numbering.place(*last, None);
            self.in_doubt_before = self.in_doubt_before.max((id, number.saturating_add(1)));
        }
    }

    fn is_done(&self, arrival: u64) -> bool {
        self.acknowledged.is_some_and(|acknowledged| arrival <= acknowledged) || self.finished.contains(&arrival)
    }

    /// Starts a new pass from the head of the queue, which resends the unacknowledged messages.
    pub const fn begin(&mut self) {
        self.previous = None;
        self.pass += 1;
    }

    /// Returns the action for the next message read from the queue.
    pub fn step(&mut self, arrival: u64) -> SendAction {
        // Messages of an earlier pass that this pass has not seen by now have left the queue; stop waiting for them.
        while let Some(first) = self.sent.first_entry()
            && *first.key() < arrival
            && first.get().pass != self.pass
        {
            first.remove();
        }
        if self.is_done(arrival) {
            return SendAction::Skip;
        }
        if self.sent.len() >= MAX_SENT && !self.sent.contains_key(&arrival) {
            return SendAction::Wait;
        }
        // A new sequence may start only when the previous one is fully acknowledged, because its first message names no
        // predecessor.
        let place = self.numbering.place(arrival, self.previous.filter(|previous| self.is_open(*previous)));
        match self.sent.first_key_value() {
            Some((first, _)) if self.numbering.sequence(*first) != place.id => SendAction::Wait,
            _ => SendAction::Send(place),
        }
    }

    /// Returns whether a message was sent and is not acknowledged.
    fn is_open(&self, arrival: u64) -> bool {
        self.sent.contains_key(&arrival)
    }

    /// Records that a message was handed to a session.
    pub fn sent(&mut self, arrival: u64, awaits_final: bool, now: Moment) {
        self.previous = Some(arrival);
        self.furthest = self.furthest.max(self.previous);
        // Its acknowledgment may already have arrived.
        if self.step(arrival) != SendAction::Skip {
            self.sent.insert(arrival, SentMessage { pass: self.pass, awaits_final });
            self.schedule.on_sent(now);
        }
    }

    /// Ends a pass. Forgets messages of earlier passes that were not seen again, since they have left the queue.
    pub fn read_to_the_end(&mut self, now: Moment) {
        let pass = self.pass;
        if self.ended_pass.replace(pass) == Some(pass) {
            return;
        }
        let before = self.sent.len();
        self.sent.retain(|_, sent| sent.pass == pass);
        if self.sent.is_empty() && before > 0 {
            self.schedule.on_progress(now, false);
        }
    }

    /// Processes an order acknowledgment (3.1.5.6). Returns the sent messages that it covers, in order.
    ///
    /// An unknown sequence or number shows that the store was restored from a backup. The receiver ignores all messages
    /// before that position (3.1.5.8.6), although it may never have received them, so they are [in
    /// doubt](Self::is_in_doubt).
    pub fn on_order_ack(&mut self, id: TxSequenceId, number: u32, now: Moment) -> Vec<Acknowledged> {
        let Some(arrival) = self.numbering.arrival(id, number) else {
            if SequenceNumbering::queue_of(id) == self.numbering.queue && !self.sent.is_empty() {
                let current = TxSequenceId { timestamp: self.numbering.lives.current(), ordinal: 0 };
                self.in_doubt_before = self.in_doubt_before.max((id, number).min((current, 0)));
            }
            return Vec::new();
        };
        let rest = self.sent.split_off(&arrival.saturating_add(1));
        let done = std::mem::replace(&mut self.sent, rest);
        let before = self.acknowledged;
        // An acknowledgment never covers messages that have not been sent yet.
        self.acknowledged = self.acknowledged.max(self.furthest.map(|furthest| furthest.min(arrival)));
        self.finished.retain(|finished| Some(*finished) > self.acknowledged);
        // This counts as progress even if final acknowledgments have already removed every message that it covers.
        if done.is_empty() && self.acknowledged == before {
            return Vec::new();
        }
        self.schedule.on_progress(now, !self.sent.is_empty());
        done.into_iter().map(|(arrival, sent)| Acknowledged { arrival, awaits_final: sent.awaits_final }).collect()
    }

    /// Completes a message before its order acknowledgment, because its final acknowledgment arrived or it expired.
    /// Returns whether it had been sent and was unacknowledged.
    pub fn finish(&mut self, arrival: u64, now: Moment) -> bool {
        self.finished.insert(arrival);
        if self.finished.len() > MOST_FINISHED {
            // The oldest has long left the store; even if it were resent, the receiver would detect the duplicate.
            self.finished.pop_first();
        }
        let was_sent = self.sent.remove(&arrival).is_some();
        if was_sent && self.sent.is_empty() {
            self.schedule.on_progress(now, false);
        }
        was_sent
    }

    /// Returns the sequence id and number that the message with this arrival number is sent with.
    pub fn position(&self, arrival: u64) -> (TxSequenceId, u32) {
        let SequencePosition { id, number, .. } = self.numbering.place(arrival, None);
        (id, number)
    }

    /// Returns the arrival number for a sequence id and number.
    pub fn arrival(&self, id: TxSequenceId, number: u32) -> Option<u64> {
        self.numbering.arrival(id, number)
    }

    /// Returns whether the resend timer has expired, and restarts it if so. The caller then resends all unacknowledged
    /// messages.
    pub fn is_due(&mut self, now: Moment) -> bool {
        let is_due = self.schedule.due().is_some_and(|due| due <= now);
        if is_due {
            self.schedule.on_due(now);
        }
        is_due
    }

    /// Returns when the resend timer expires.
    pub const fn due(&self) -> Option<Moment> {
        self.schedule.due()
    }

    /// Stops the resend timer when the session ends. Everything unacknowledged is resent on the next session.
    pub const fn on_session_end(&mut self) {
        self.schedule.on_session_end();
    }

    /// Returns the number of unacknowledged messages.
    pub fn unacknowledged(&self) -> usize {
        self.sent.len()
    }

    /// Returns the sequence number of the last message acknowledged since startup.
    pub fn last_acknowledged(&self) -> Option<u32> {
        self.acknowledged.map(|arrival| self.numbering.place(arrival, None).number)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const STAMP: u32 = 1_700_000_000;

    fn numbering() -> SequenceNumbering {
        SequenceNumbering::new(Epochs::new([(0, STAMP)]), 5)
    }

    fn sequence() -> OutgoingSequence {
        OutgoingSequence::new(numbering())
    }

    fn at(seconds: u64) -> Moment {
        Moment::from_start(Duration::from_secs(seconds))
    }

    /// Sends the queue from its head, and returns each message's previous and own sequence number.
    fn pass(sequence: &mut OutgoingSequence, queue: &[u64], now: u64) -> Vec<(u32, u32)> {
        sequence.begin();
        let mut places = Vec::new();
        for arrival in queue {
            if let SendAction::Send(place) = sequence.step(*arrival) {
                sequence.sent(*arrival, false, at(now));
                places.push((place.previous, place.number));
            }
        }
        sequence.read_to_the_end(at(now));
        places
    }

    fn order_ack(sequence: &mut OutgoingSequence, arrival: u64, now: u64) -> Vec<u64> {
        let place = numbering().place(arrival, None);
        let done = sequence.on_order_ack(place.id, place.number, at(now));
        done.iter().map(|acknowledged| acknowledged.arrival).collect()
    }

    #[test]
    fn the_previous_number_is_that_of_the_preceding_unacknowledged_message() {
        let mut sequence = sequence();
        assert_eq!(pass(&mut sequence, &[10, 12, 20], 0), [(0, 11), (11, 13), (13, 21)]);
        assert_eq!(order_ack(&mut sequence, 12, 1), [10, 12]);
        // On the next session, though 10 and 12 have not left the store yet.
        assert_eq!(pass(&mut sequence, &[10, 12, 20, 21], 2), [(0, 21), (21, 22)]);
        // 20 has expired: the gap is bridged.
        sequence.finish(20, at(3));
        assert_eq!(pass(&mut sequence, &[21, 30], 3), [(0, 22), (22, 31)]);
        assert_eq!(order_ack(&mut sequence, 30, 4), [21, 30]);
        assert_eq!(pass(&mut sequence, &[31], 5), [(0, 32)]);
        assert_eq!(sequence.last_acknowledged(), Some(31));
    }

    /// The backup has messages 1 to 3 of its epoch; 4 is the first message after the restore.
    fn restored() -> OutgoingSequence {
        let mut sequence =
            OutgoingSequence::new(SequenceNumbering::new(Epochs::new([(1, STAMP), (4, STAMP + 100)]), 5));
        assert_eq!(pass(&mut sequence, &[1, 2, 4], 0), [(0, 1), (1, 2)]);
        sequence
    }

    fn in_doubt(sequence: &OutgoingSequence) -> Vec<u64> {
        (1..=4).filter(|arrival| sequence.is_in_doubt(*arrival)).collect()
    }

    #[test]
    fn an_acknowledgment_beyond_a_restored_epoch_puts_the_whole_epoch_in_doubt() {
        let (mut sequence, id) = (restored(), TxSequenceId { timestamp: STAMP, ordinal: 5 });
        assert_eq!((sequence.on_order_ack(id, 0, at(1)), in_doubt(&sequence)), (vec![], vec![]));
        assert_eq!((sequence.on_order_ack(id, 4, at(1)), in_doubt(&sequence)), (vec![], vec![1, 2, 3]));
    }

    #[test]
    fn an_acknowledgment_for_a_lost_epoch_puts_only_earlier_epochs_in_doubt() {
        for (timestamp, ordinal, expected) in [
            (STAMP + 50, 5, vec![1, 2, 3]),
            (STAMP + 200, 5, vec![1, 2, 3]),
            (STAMP - 1, 5, vec![]),
            (STAMP + 50, 6, vec![]),
        ] {
            let mut sequence = restored();
            assert_eq!(sequence.on_order_ack(TxSequenceId { timestamp, ordinal }, 7, at(1)), []);
            assert_eq!(in_doubt(&sequence), expected, "{timestamp} {ordinal}");
        }
    }

    #[test]
    fn abandoning_affects_only_sent_messages() {
        let mut sequence = restored();
        sequence.abandon_unacknowledged();
        assert_eq!(in_doubt(&sequence), [1, 2]);
    }

    #[test]
    fn an_acknowledgment_never_covers_unsent_messages() {
        let mut sequence = sequence();
        assert_eq!(order_ack(&mut sequence, 1000, 0), Vec::<u64>::new());
        pass(&mut sequence, &[1, 2], 0);
        let strangers = [
            SequenceNumbering::new(Epochs::new([(0, STAMP + 1)]), 5),
            SequenceNumbering::new(Epochs::new([(0, STAMP)]), 6),
        ];
        for stranger in strangers {
            let place = stranger.place(2, None);
            assert_eq!(sequence.on_order_ack(place.id, place.number, at(0)), []);
        }
        assert_eq!(sequence.on_order_ack(numbering().sequence(1), 0, at(0)), []);
        assert_eq!(order_ack(&mut sequence, 1000, 0), [1, 2]);
        assert_eq!(order_ack(&mut sequence, 1000, 0), Vec::<u64>::new(), "a repeat");
        assert_eq!(pass(&mut sequence, &[3], 0), [(0, 4)], "it says nothing of what was not there");
    }

    #[test]
    fn a_new_sequence_waits_until_the_previous_one_is_acknowledged() {
        const WRAP: u64 = u32::MAX as u64;
        let mut sequence = sequence();
        assert_eq!(pass(&mut sequence, &[WRAP - 1, WRAP, WRAP + 1], 0), [(0, u32::MAX)]);
        assert_eq!(sequence.step(WRAP), SendAction::Wait);
        order_ack(&mut sequence, WRAP - 1, 1);
        assert_eq!(pass(&mut sequence, &[WRAP, WRAP + 1], 2), [(0, 1), (1, 2)]);
    }

    #[test]
    fn the_resend_timer_runs_while_unacknowledged_and_keeps_its_backoff_across_sessions() {
        let mut sequence = sequence();
        assert_eq!(sequence.due(), None);
        pass(&mut sequence, &[1, 2, 3], 0);
        for due in [30, 60, 90] {
            assert!(!sequence.is_due(at(due - 1)));
            assert!(sequence.is_due(at(due)));
            assert!(!sequence.is_due(at(due)), "once");
        }
        sequence.on_session_end();
        assert_eq!(sequence.due(), None);
        pass(&mut sequence, &[1, 2, 3], 100);
        assert_eq!(sequence.due(), Some(at(400)), "five minutes");
        order_ack(&mut sequence, 1, 110);
        assert_eq!(sequence.due(), Some(at(140)), "progress begins the table anew");
        order_ack(&mut sequence, 3, 120);
        assert_eq!((sequence.due(), sequence.unacknowledged()), (None, 0));
    }

    #[test]
    fn removed_messages_need_no_acknowledgment() {
        let mut sequence = sequence();
        pass(&mut sequence, &[1, 2, 3], 0);
        assert_eq!(pass(&mut sequence, &[1, 3], 30), [(0, 2), (2, 4)]);
        assert_eq!(sequence.unacknowledged(), 2);
        pass(&mut sequence, &[], 60);
        assert_eq!((sequence.due(), sequence.unacknowledged()), (None, 0));
    }

    #[test]
    fn purged_messages_do_not_block_the_next_sequence() {
        let mut sequence = OutgoingSequence::new(SequenceNumbering::new(Epochs::new([(1, STAMP), (10, STAMP + 9)]), 5));
        assert_eq!(pass(&mut sequence, &[8, 9, 10], 0), [(0, 8), (8, 9)]);
        // An operator removes 9 from the queue.
        assert_eq!(pass(&mut sequence, &[8, 10], 1), [(0, 8)]);
        assert_eq!(sequence.step(10), SendAction::Wait);
        // Then 8 is removed too.
        assert_eq!(pass(&mut sequence, &[10, 11], 2), [(0, 1), (1, 2)]);
    }

    #[test]
    fn a_finished_message_is_not_resent() {
        let mut sequence = sequence();
        pass(&mut sequence, &[1, 2], 0);
        sequence.finish(2, at(1));
        assert_eq!(pass(&mut sequence, &[1, 2, 3], 2), [(0, 2), (2, 4)]);
        assert_eq!(order_ack(&mut sequence, 3, 3), [1, 3]);
    }

    #[test]
    fn a_final_acknowledgment_before_the_order_acknowledgment_causes_no_resend() {
        let mut sequence = sequence();
        pass(&mut sequence, &[1, 2], 0);
        sequence.finish(1, at(20));
        assert_eq!(order_ack(&mut sequence, 1, 20), Vec::<u64>::new());
        assert_eq!(sequence.due(), Some(at(50)));
    }

    #[test]
    fn unacknowledged_messages_are_limited() {
        let mut sequence = sequence();
        let queue: Vec<u64> = (1..=MAX_SENT as u64 + 1).collect();
        assert_eq!(pass(&mut sequence, &queue, 0).len(), MAX_SENT);
        assert_eq!(pass(&mut sequence, &queue, 1).len(), MAX_SENT, "those are sent again all the same");
        order_ack(&mut sequence, 1, 2);
        assert_eq!(
            sequence.step(MAX_SENT as u64 + 1),
            SendAction::Send(numbering().place(MAX_SENT as u64 + 1, Some(MAX_SENT as u64)))
        );
    }
}
