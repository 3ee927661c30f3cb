use std::collections::{BTreeMap, BTreeSet};

use super::{Lives, Numbering, Place, ResendSchedule};
use crate::Moment;
use crate::wire::TxSequenceId;

/// How far the transactional messages of one outgoing queue have come (`TxOutgoingSequence`, MS-MQQB 3.1.1.3.1). Messages are
/// told by their running numbers in the store, which are in order.
///
/// Nothing of it is kept over a restart: what is in the queue then is sent again, and the other side says how far it has
/// come.
#[derive(Debug)]
pub struct OutgoingSequence {
    numbering: Numbering,
    schedule: ResendSchedule,
    /// Sent in this life of the process, and not acknowledged.
    sent: BTreeMap<u64, Sent>,
    /// Up to this one all are acknowledged.
    acknowledged: Option<u64>,
    /// Those behind it that are done with nevertheless: their final acknowledgment came first.
    finished: BTreeSet<u64>,
    /// The last one sent since the queue is read from its head.
    previous: Option<u64>,
    /// How often it was.
    pass: u64,
    /// The last one sent in this life of the process.
    furthest: Option<u64>,
    /// Messages before this sequence and number are in doubt.
    in_doubt_before: (TxSequenceId, u32),
}

#[derive(Clone, Copy, Debug)]
struct Sent {
    pass: u64,
    awaits_final: bool,
}

/// A message that an acknowledgment takes out of the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acknowledged {
    /// Its running number.
    pub arrival: u64,
    /// It is kept until its final acknowledgment has come.
    pub awaits_final: bool,
}

/// What is to be done with a message at the head of the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// It is sent.
    Send(Place),
    /// It is acknowledged, and on its way out of the store.
    Skip,
    /// It has to wait for acknowledgments of those before it.
    Wait,
}

/// Messages without an acknowledgment at a time. A receiver may take ten seconds to acknowledge a steady stream.
const MOST_SENT: usize = 100_000;
/// Messages that are remembered as done with while they leave the store.
const MOST_FINISHED: usize = 10_000;

impl OutgoingSequence {
    /// Nothing was sent in this life of the process.
    pub fn new(numbering: Numbering) -> Self {
        Self {
            numbering,
            schedule: ResendSchedule::default(),
            sent: BTreeMap::new(),
            acknowledged: None,
            finished: BTreeSet::new(),
            previous: None,
            pass: 0,
            furthest: None,
            in_doubt_before: Default::default(),
        }
    }

    /// The store has begun another life. To be called before any message of that life is read.
    pub fn add_lives(&mut self, lives: &Lives) {
        self.numbering.lives = self.numbering.lives.merged(lives);
    }

    /// Whether a message can no longer be acknowledged, and may or may not have arrived. It must not be sent.
    pub fn is_in_doubt(&self, arrival: u64) -> bool {
        let Place { id, number, .. } = self.numbering.place(arrival, None);
        (id, number) < self.in_doubt_before && !self.is_done(arrival)
    }

    /// The oldest message that was sent and has no acknowledgment.
    pub fn first_unacknowledged(&self) -> Option<u64> {
        self.sent.first_key_value().map(|(arrival, _)| *arrival)
    }

    /// Stops waiting for acknowledgments: all messages that were sent are [in doubt](Self::is_in_doubt).
    pub fn abandon_unacknowledged(&mut self) {
        if let Some((last, _)) = self.sent.last_key_value() {
            let Place { id, number, .. } = self.numbering.place(*last, None);
            self.in_doubt_before = self.in_doubt_before.max((id, number.saturating_add(1)));
        }
    }

    fn is_done(&self, arrival: u64) -> bool {
        self.acknowledged.is_some_and(|acknowledged| arrival <= acknowledged) || self.finished.contains(&arrival)
    }

    /// The queue is read from its head again: what was sent is sent again.
    pub const fn begin(&mut self) {
        self.previous = None;
        self.pass += 1;
    }

    /// The message that is read next.
    pub fn step(&mut self, arrival: u64) -> Step {
        // What was sent before and has not been met again by now is not in the queue any more: nobody waits for it.
        while let Some(first) = self.sent.first_entry()
            && *first.key() < arrival
            && first.get().pass != self.pass
        {
            first.remove();
        }
        if self.is_done(arrival) {
            return Step::Skip;
        }
        if self.sent.len() >= MOST_SENT && !self.sent.contains_key(&arrival) {
            return Step::Wait;
        }
        // A new sequence begins when nothing of the one before is missing: its first message asks for nothing before it.
        let place = self.numbering.place(arrival, self.previous.filter(|previous| self.is_open(*previous)));
        match self.sent.first_key_value() {
            Some((first, _)) if self.numbering.sequence(*first) != place.id => Step::Wait,
            _ => Step::Send(place),
        }
    }

    /// Whether a message that was sent is without an acknowledgment.
    fn is_open(&self, arrival: u64) -> bool {
        self.sent.contains_key(&arrival)
    }

    /// The message was handed to a session.
    pub fn sent(&mut self, arrival: u64, awaits_final: bool, now: Moment) {
        self.previous = Some(arrival);
        self.furthest = self.furthest.max(self.previous);
        // Its acknowledgment has overtaken us.
        if self.step(arrival) != Step::Skip {
            self.sent.insert(arrival, Sent { pass: self.pass, awaits_final });
            self.schedule.on_sent(now);
        }
    }

    /// The queue was read to its end. What was sent before and was not met again is not in it any more.
    pub fn read_to_the_end(&mut self, now: Moment) {
        let pass = self.pass;
        let before = self.sent.len();
        self.sent.retain(|_, sent| sent.pass == pass);
        if self.sent.is_empty() && before > 0 {
            self.schedule.on_progress(now, false);
        }
    }

    /// An order acknowledgment has come (3.1.5.6): what it takes out of the queue, in order. Nothing that was not sent.
    ///
    /// One for an unknown sequence or number shows that the store was restored from a copy. The receiver ignores all messages
    /// before that one (3.1.5.8.6), and they may have been skipped instead of sent: they are [in doubt](Self::is_in_doubt).
    pub fn on_order_ack(&mut self, id: TxSequenceId, number: u32, now: Moment) -> Vec<Acknowledged> {
        let Some(arrival) = self.numbering.arrival(id, number) else {
            if Numbering::queue_of(id) == self.numbering.queue && !self.sent.is_empty() {
                let current = TxSequenceId { timestamp: self.numbering.lives.current(), ordinal: 0 };
                self.in_doubt_before = self.in_doubt_before.max((id, number).min((current, 0)));
            }
            return Vec::new();
        };
        let rest = self.sent.split_off(&arrival.saturating_add(1));
        let done = std::mem::replace(&mut self.sent, rest);
        let before = self.acknowledged;
        // Of what is not sent yet it says nothing.
        self.acknowledged = self.acknowledged.max(self.furthest.map(|furthest| furthest.min(arrival)));
        self.finished.retain(|finished| Some(*finished) > self.acknowledged);
        // It is progress even if final acknowledgments have taken out all that it covers.
        if done.is_empty() && self.acknowledged == before {
            return Vec::new();
        }
        self.schedule.on_progress(now, !self.sent.is_empty());
        done.into_iter().map(|(arrival, sent)| Acknowledged { arrival, awaits_final: sent.awaits_final }).collect()
    }

    /// A message is done with before its order acknowledgment: its final one has come, or it has expired. Whether it was
    /// sent.
    pub fn finish(&mut self, arrival: u64, now: Moment) -> bool {
        self.finished.insert(arrival);
        if self.finished.len() > MOST_FINISHED {
            // Long out of the store; sent again it would be known as a repeat.
            self.finished.pop_first();
        }
        let was_sent = self.sent.remove(&arrival).is_some();
        if was_sent && self.sent.is_empty() {
            self.schedule.on_progress(now, false);
        }
        was_sent
    }

    /// The running number that a message has by its number in a sequence.
    pub fn arrival(&self, id: TxSequenceId, number: u32) -> Option<u64> {
        self.numbering.arrival(id, number)
    }

    /// Whether the timer has ended: then everything without an acknowledgment is to be sent again.
    pub fn is_due(&mut self, now: Moment) -> bool {
        let is_due = self.schedule.due().is_some_and(|due| due <= now);
        if is_due {
            self.schedule.on_due(now);
        }
        is_due
    }

    /// When the timer ends.
    pub const fn due(&self) -> Option<Moment> {
        self.schedule.due()
    }

    /// The session is over, and everything is sent again on the next one.
    pub const fn on_session_end(&mut self) {
        self.schedule.on_session_end();
    }

    /// How many are without an acknowledgment.
    pub fn unacknowledged(&self) -> usize {
        self.sent.len()
    }

    /// The number of the last one that was acknowledged since the start.
    pub fn last_acknowledged(&self) -> Option<u32> {
        self.acknowledged.map(|arrival| self.numbering.place(arrival, None).number)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const STAMP: u32 = 1_700_000_000;

    fn numbering() -> Numbering {
        Numbering::new(Lives::new([(0, STAMP)]), 5)
    }

    fn sequence() -> OutgoingSequence {
        OutgoingSequence::new(numbering())
    }

    fn at(seconds: u64) -> Moment {
        Moment::from_start(Duration::from_secs(seconds))
    }

    /// Sends what the queue has from its head, and says which places the messages got.
    fn pass(sequence: &mut OutgoingSequence, queue: &[u64], now: u64) -> Vec<(u32, u32)> {
        sequence.begin();
        let mut places = Vec::new();
        for arrival in queue {
            if let Step::Send(place) = sequence.step(*arrival) {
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
    fn each_message_names_the_one_before_it_that_is_not_acknowledged() {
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

    /// The copy has messages 1 to 3 of its life; 4 is the first one after the restore.
    fn restored() -> OutgoingSequence {
        let mut sequence = OutgoingSequence::new(Numbering::new(Lives::new([(1, STAMP), (4, STAMP + 100)]), 5));
        assert_eq!(pass(&mut sequence, &[1, 2, 4], 0), [(0, 1), (1, 2)]);
        sequence
    }

    fn in_doubt(sequence: &OutgoingSequence) -> Vec<u64> {
        (1..=4).filter(|arrival| sequence.is_in_doubt(*arrival)).collect()
    }

    #[test]
    fn an_acknowledgment_beyond_a_restored_life_puts_all_of_it_in_doubt() {
        let (mut sequence, id) = (restored(), TxSequenceId { timestamp: STAMP, ordinal: 5 });
        assert_eq!((sequence.on_order_ack(id, 0, at(1)), in_doubt(&sequence)), (vec![], vec![]));
        assert_eq!((sequence.on_order_ack(id, 4, at(1)), in_doubt(&sequence)), (vec![], vec![1, 2, 3]));
    }

    #[test]
    fn an_acknowledgment_for_a_lost_life_puts_only_earlier_lives_in_doubt() {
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
    fn abandoning_concerns_only_what_was_sent() {
        let mut sequence = restored();
        sequence.abandon_unacknowledged();
        assert_eq!(in_doubt(&sequence), [1, 2]);
    }

    #[test]
    fn an_acknowledgment_takes_nothing_that_was_not_sent() {
        let mut sequence = sequence();
        assert_eq!(order_ack(&mut sequence, 1000, 0), Vec::<u64>::new());
        pass(&mut sequence, &[1, 2], 0);
        let strangers = [Numbering::new(Lives::new([(0, STAMP + 1)]), 5), Numbering::new(Lives::new([(0, STAMP)]), 6)];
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
    fn a_new_sequence_waits_for_the_last_one() {
        const WRAP: u64 = u32::MAX as u64;
        let mut sequence = sequence();
        assert_eq!(pass(&mut sequence, &[WRAP - 1, WRAP, WRAP + 1], 0), [(0, u32::MAX)]);
        assert_eq!(sequence.step(WRAP), Step::Wait);
        order_ack(&mut sequence, WRAP - 1, 1);
        assert_eq!(pass(&mut sequence, &[WRAP, WRAP + 1], 2), [(0, 1), (1, 2)]);
    }

    #[test]
    fn the_timer_runs_while_something_is_missing_and_keeps_its_place_over_sessions() {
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
    fn what_is_not_in_the_queue_any_more_is_not_waited_for() {
        let mut sequence = sequence();
        pass(&mut sequence, &[1, 2, 3], 0);
        assert_eq!(pass(&mut sequence, &[1, 3], 30), [(0, 2), (2, 4)]);
        assert_eq!(sequence.unacknowledged(), 2);
        pass(&mut sequence, &[], 60);
        assert_eq!((sequence.due(), sequence.unacknowledged()), (None, 0));
    }

    #[test]
    fn what_was_purged_does_not_hold_up_the_next_sequence() {
        let mut sequence = OutgoingSequence::new(Numbering::new(Lives::new([(1, STAMP), (10, STAMP + 9)]), 5));
        assert_eq!(pass(&mut sequence, &[8, 9, 10], 0), [(0, 8), (8, 9)]);
        // 9 is taken out of the queue by hand.
        assert_eq!(pass(&mut sequence, &[8, 10], 1), [(0, 8)]);
        assert_eq!(sequence.step(10), Step::Wait);
        // And so is 8.
        assert_eq!(pass(&mut sequence, &[10, 11], 2), [(0, 1), (1, 2)]);
    }

    #[test]
    fn a_message_whose_fate_is_known_is_not_sent_again() {
        let mut sequence = sequence();
        pass(&mut sequence, &[1, 2], 0);
        sequence.finish(2, at(1));
        assert_eq!(pass(&mut sequence, &[1, 2, 3], 2), [(0, 2), (2, 4)]);
        assert_eq!(order_ack(&mut sequence, 3, 3), [1, 3]);
    }

    #[test]
    fn a_reader_that_is_faster_than_the_order_acknowledgment_causes_no_resend() {
        let mut sequence = sequence();
        pass(&mut sequence, &[1, 2], 0);
        sequence.finish(1, at(20));
        assert_eq!(order_ack(&mut sequence, 1, 20), Vec::<u64>::new());
        assert_eq!(sequence.due(), Some(at(50)));
    }

    #[test]
    fn no_more_are_on_their_way_than_can_be_remembered() {
        let mut sequence = sequence();
        let queue: Vec<u64> = (1..=MOST_SENT as u64 + 1).collect();
        assert_eq!(pass(&mut sequence, &queue, 0).len(), MOST_SENT);
        assert_eq!(pass(&mut sequence, &queue, 1).len(), MOST_SENT, "those are sent again all the same");
        order_ack(&mut sequence, 1, 2);
        assert_eq!(
            sequence.step(MOST_SENT as u64 + 1),
            Step::Send(numbering().place(MOST_SENT as u64 + 1, Some(MOST_SENT as u64)))
        );
    }
}
