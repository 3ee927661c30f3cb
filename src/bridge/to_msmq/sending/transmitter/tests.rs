use msmq::sequence::{Epochs, SequenceNumbering};
use msmq::wire::{DeliveryMode, Guid, QueueField, TransactionHeader, TxSequenceId};

use super::*;

struct Rig {
    transmitter: Transmitter,
    sequence: OutgoingSequence,
    rows: Vec<StoredMessage>,
    now: Moment,
    /// The limit of the last read.
    read_limit: usize,
}

impl Rig {
    /// An open session, and one row for each flag: whether it is transactional.
    fn new(rows: &[bool]) -> Self {
        let (mut transmitter, now) = (Transmitter::new(QueueId(1), 0), Moment::default());
        let mut sequence = OutgoingSequence::new(SequenceNumbering::new(Epochs::new([(0, 1)]), 1));
        transmitter.on_session_opened(&mut sequence, now);
        let rows = (1..).zip(rows).map(|(number, flag)| row(number, *flag)).collect();
        Self { transmitter, sequence, rows, now, read_limit: 0 }
    }

    /// Polls to the end, and returns the numbers of the rows that are sent.
    fn sent(&mut self) -> Vec<u32> {
        let (tracker, now, mut sent) = (&mut DeliveryTracker::default(), self.now, Vec::new());
        loop {
            match self.transmitter.poll(&mut PollContext { tracker, sequence: &mut self.sequence, now, unix_now: 1 }) {
                Some(Action::Read { from_start, limit }) => {
                    self.read_limit = limit;
                    let rows = if from_start { self.rows.clone() } else { Vec::new() };
                    self.transmitter.on_read(rows, &mut self.sequence, now);
                }
                Some(Action::Connect) => self.transmitter.on_session_opened(&mut self.sequence, now),
                Some(Action::Send(transmission)) => sent.push(transmission.message.id().ordinal),
                Some(Action::GiveUp(rows)) => assert!(rows.iter().all(|row| row.keep)),
                Some(Action::ReportResend(_)) => {}
                None => return sent,
            }
        }
    }
}

fn row(ordinal: u32, is_transactional: bool) -> StoredMessage {
    let guid = Guid::from_random([1; 16]);
    let mut message =
        UserMessage::new(MessageId { source: guid, ordinal }, 0, guid, QueueField::PrivateOnDestination(9));
    if is_transactional {
        message.base.flags = 0;
        message.delivery = DeliveryMode::Transactional(TransactionHeader {
            flags: TransactionHeader::FIRST | TransactionHeader::LAST,
            sequence_id: TxSequenceId::default(),
            sequence_number: 0,
            previous_sequence_number: 0,
            connector_queue_manager: None,
        });
    }
    let (position, frame) = (Position::of_lowest_priority(ordinal.into()), message.to_packet().unwrap());
    StoredMessage { position, frame, received_at: 0, may_be_repeated: false, marks: 0, reason: None }
}

#[test]
fn the_window_is_bounded_and_an_invalid_row_does_not_block_it() {
    let mut rig = Rig::new(&[false; 200]);
    rig.rows[0].frame.truncate(3);
    assert_eq!(rig.sent(), (2..130).collect::<Vec<_>>());
    rig.transmitter.on_acknowledged(1);
    assert_eq!(rig.sent(), [130]);
}

/// A destination waits half a second with its acknowledgment until it has 32 messages.
#[test]
fn large_messages_do_not_narrow_the_window() {
    let mut rig = Rig::new(&[false; 40]);
    let mut message = read_packet(&rig.rows[0].frame).unwrap();
    message.properties.set_body(vec![0; 4_000_000].into(), 0);
    let frame = message.to_packet().unwrap();
    rig.rows.iter_mut().for_each(|row| row.frame = frame.clone());
    assert_eq!(rig.sent().len(), 40);
}

#[test]
fn reads_grow_with_the_messages_that_await_their_order_acknowledgment() {
    for (rows, is_transactional, limit) in [(10, true, 128), (300, true, 300), (2000, true, 1024), (300, false, 128)] {
        let mut rig = Rig::new(&vec![is_transactional; rows]);
        for token in 1..=rows as u64 {
            rig.sent();
            rig.transmitter.on_acknowledged(token);
        }
        assert_eq!(rig.read_limit, limit);
    }
}

#[test]
fn after_a_failure_an_acknowledged_row_is_not_read_again() {
    let mut rig = Rig::new(&[false; 2]);
    rig.sent();
    rig.transmitter.on_acknowledged(1);
    assert!(rig.transmitter.on_session_closed(false, &mut rig.sequence));
    assert!(rig.sent().is_empty());
    rig.rows.remove(0);
    rig.transmitter.on_removed(1);
    assert_eq!(rig.sent(), [2]);
}

#[test]
fn the_timer_resends_only_transactional_messages() {
    let mut rig = Rig::new(&[true, false, true]);
    assert_eq!(rig.sent(), [1, 2, 3]);
    rig.now = rig.transmitter.deadline(&rig.sequence).unwrap();
    assert_eq!(rig.sent(), [1, 3]);
}

#[test]
fn a_sequence_is_not_used_before_its_time_stamp_unless_the_clock_was_set_back() {
    for (stamp, wait) in [(1, 0), (3, 2), (1000, 0)] {
        let mut rig = Rig::new(&[true]);
        rig.sequence = OutgoingSequence::new(SequenceNumbering::new(Epochs::new([(0, stamp)]), 1));
        while rig.sent().is_empty() {
            rig.now = rig.transmitter.deadline(&rig.sequence).unwrap();
        }
        assert_eq!(rig.now.since_start(), Duration::from_secs(wait));
    }
}

#[test]
fn only_a_restored_row_is_in_doubt_after_two_unanswered_resends() {
    for (restored_below, expected) in [(2, [1, 1, 1, 0]), (1, [1; 4])] {
        let mut rig = Rig::new(&[true]);
        rig.transmitter.restored_below = restored_below;
        let sent = [1, 2, 3, 4].map(|token| {
            let count = rig.sent().len();
            rig.transmitter.on_acknowledged(token);
            rig.now = rig.transmitter.deadline(&rig.sequence).unwrap_or(rig.now);
            count
        });
        assert_eq!((sent, rig.sequence.is_in_doubt(1)), (expected, restored_below == 2));
    }
}

#[test]
fn an_idle_session_ends_without_a_resend() {
    let mut rig = Rig::new(&[true]);
    rig.sent();
    assert_eq!(rig.transmitter.on_acknowledged(1).unwrap().disposal, AfterAck::AwaitOrderAck);
    assert!(!rig.transmitter.on_session_closed(true, &mut rig.sequence));
    assert!(rig.sent().is_empty());
    rig.now = rig.transmitter.deadline(&rig.sequence).unwrap();
    assert_eq!(rig.sent(), [1]);
}
