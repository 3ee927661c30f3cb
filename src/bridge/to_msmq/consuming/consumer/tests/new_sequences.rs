//! A bridge completes a sequence in the shared ledger before it begins the next.

use bytes::Bytes;
use connector_api::Address;
use msmq::wire::{Guid, TxSequenceId};

use crate::bridge::to_msmq::consuming::consumer::*;
use crate::bridge::tracking::deliveries::ledger::{Change, Entry, EntryKind, Presence, SentMessage};
use crate::bridge::tracking::deliveries::tracker::{self, SendOutcome};
use crate::store::DeliveryRecord;

const BRIDGE: Guid = Guid::from_wire([1; 16]);
const SEQUENCE: TxSequenceId = TxSequenceId { timestamp: 100, ordinal: 1 };
/// A message that the ledger does not have.
const NEW: u8 = 9;

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Resent(u32),
    MadeVoid(u32),
    SentAsNew,
}

struct Rig {
    tracker: DeliveryTracker,
    consumer: Consumer<()>,
    now: Moment,
    appended: Vec<Entry>,
}

fn record(number: u8) -> SentMessage {
    SentMessage {
        id: MessageId { source: BRIDGE, ordinal: number.into() },
        sequence: SEQUENCE,
        number: number.into(),
        destination: 0,
        fingerprint: [number; 16],
        flags: DeliveryRecord::HAS_ID,
        record: number.into(),
    }
}

/// Returns the state of a bridge that has recorded these messages, and whose disk is older than they are.
fn restored_after(messages: u8) -> Sharing {
    let (mut sharing, hello) = Sharing::new(0, BRIDGE, 2, SEQUENCE.timestamp + 1, Presence::default());
    let join = Entry { kind: EntryKind::Join, writer: 1, ..Entry::decode(&hello).unwrap() };
    let update = Entry { kind: EntryKind::Update, sent: (1..=messages).map(record).collect(), ..join.clone() };
    for entry in [join.encode(), update.encode(), hello] {
        sharing.catch_up(&entry, Moment::ZERO).unwrap();
    }
    sharing
}

impl Rig {
    fn restored() -> Self {
        let now = Moment::ZERO;
        let sharing = restored_after(3);
        let minute = Duration::from_mins(1);
        let channel = ChannelOptions { prefetch: 256, is_shared: true, ..ChannelOptions::default() };
        let options = ConsumerOptions { channel, blocked_timeout: minute, drain_timeout: minute, jitter: 1.0 };
        let mut tracker = DeliveryTracker::default();
        Self { consumer: Consumer::new(options, Some(sharing), &mut tracker, now), tracker, now, appended: Vec::new() }
    }

    fn deliver(&mut self, number: u8) -> Vec<Step> {
        assert!(self.consumer.wants_delivery());
        let address = Address { exchange: String::new(), routing_key: String::new() };
        let delivery = Delivery { message: IncomingMessage::new(address, Bytes::new()), receipt: Receipt::new(drop) };
        let attempt = Attempt { redelivered: Some(number != NEW), ..Attempt::default() };
        let identity = DeliveryIdentity { fingerprint: [number; 16], has_id: true, attempt, ..Default::default() };
        self.after(Event::Delivered(delivery, identity))
    }

    fn after(&mut self, event: Event<()>) -> Vec<Step> {
        self.consumer.handle(event, &mut self.tracker, self.now);
        self.run()
    }

    /// Polls the consumer, with a broker that answers at once.
    fn run(&mut self) -> Vec<Step> {
        let mut steps = Vec::new();
        for _ in 0..100 {
            let answer = match self.consumer.poll(&mut self.tracker, self.now) {
                Some(Action::RoundTrip) => Event::RoundTrip,
                Some(Action::Sharing(SharingAction::Append(bytes) | SharingAction::Announce(bytes))) => {
                    let entry = Entry::decode(&bytes).unwrap();
                    let void = entry.changes.iter().filter(|(_, change)| *change == Change::Void);
                    steps.extend(void.map(|(id, _)| Step::MadeVoid(id.ordinal)));
                    self.appended.push(entry);
                    Event::Sharing(SharingEvent::Read(bytes))
                }
                action => {
                    steps.extend(match action {
                        Some(Action::Resend(_, _, position)) => Some(Step::Resent(position.number)),
                        Some(Action::Prepare(_)) => Some(Step::SentAsNew),
                        _ => None,
                    });
                    continue;
                }
            };
            self.consumer.handle(answer, &mut self.tracker, self.now);
        }
        steps
    }
}

#[test]
fn a_new_message_waits_until_a_restored_bridge_has_completed_its_earlier_sequence() {
    let mut rig = Rig::restored();
    assert_eq!(rig.deliver(NEW), []);
    for number in 1..=3 {
        assert_eq!(rig.deliver(number), [Step::Resent(number.into())]);
    }
    assert_eq!(rig.after(Event::Sharing(SharingEvent::OrderAck(SEQUENCE, 2))), []);
    assert_eq!(rig.after(Event::Sharing(SharingEvent::OrderAck(SEQUENCE, 3))), [Step::SentAsNew]);
}

#[test]
fn records_whose_messages_have_left_the_broker_are_void_before_a_new_sequence_begins() {
    let mut rig = Rig::restored();
    assert_eq!(rig.deliver(NEW), []);
    // A further new message does not prolong the wait.
    rig.now = rig.consumer.pause_begins(&rig.tracker).unwrap();
    assert_eq!(
        rig.deliver(NEW),
        [Step::MadeVoid(1), Step::MadeVoid(2), Step::MadeVoid(3), Step::SentAsNew, Step::SentAsNew]
    );
}

/// Returns a bridge that knows the outcome of its earlier sequence, has not appended it, and has a record in a new one.
fn before_a_new_sequence() -> Rig {
    let mut rig = Rig::restored();
    rig.deliver(1);
    rig.tracker.on_finished_elsewhere(record(1).id, SendOutcome::Delivered, rig.now);
    let queue = rig.tracker.ledger_queue(rig.consumer.channel()).unwrap();
    queue.changes.clear();
    queue.sent.push_back(SentMessage { sequence: TxSequenceId { timestamp: 101, ..SEQUENCE }, ..record(NEW) });
    rig.appended.clear();
    rig.run();
    assert_eq!(rig.appended, []);
    while rig.tracker.poll().is_some() {}
    rig
}

#[test]
fn a_record_in_a_new_sequence_waits_for_the_outcome_of_the_earlier_one_but_not_behind_its_own() {
    for (finished, expected) in [(1, &[(1, 0), (0, 1)][..]), (NEW, &[(1, 1)])] {
        let mut rig = before_a_new_sequence();
        let change = (record(finished).id, Change::Finished(SendOutcome::Removed));
        rig.tracker.append_changes(rig.consumer.channel(), [change]);
        assert!(matches!(rig.tracker.poll(), Some(tracker::Action::WakeConsumer(_))));
        rig.run();
        let counts: Vec<_> = rig.appended.iter().map(|entry| (entry.changes.len(), entry.sent.len())).collect();
        assert_eq!(counts, expected);
    }
}
