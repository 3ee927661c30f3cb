mod flow;
mod new_sequences;

use bytes::Bytes;
use connector_api::{Address, Receipt};
use msmq::wire::{Guid, MessageId};

use super::*;
use crate::bridge::tracking::deliveries::ledger::Presence;
use crate::bridge::tracking::deliveries::tracker::{SendOutcome, SendPermission};
use crate::bridge::tracking::deliveries::{Attempt, tracker};
use crate::store::Position;

const QUEUE: QueueId = QueueId(1);

struct Rig {
    tracker: DeliveryTracker,
    consumer: Consumer<()>,
    now: Moment,
}

impl Rig {
    fn new() -> Self {
        Self::with(Some(Duration::from_mins(1)))
    }

    fn with(settle_after: Option<Duration>) -> Self {
        let (mut tracker, now, minute) = (DeliveryTracker::default(), Moment::default(), Duration::from_mins(1));
        let channel = ChannelOptions { settle_after, prefetch: 256, ..ChannelOptions::default() };
        let options = ConsumerOptions { channel, blocked_timeout: minute, drain_timeout: minute, jitter: 1.0 };
        let consumer = Consumer::new(options, None, &mut tracker, now);
        Self { tracker, consumer, now }
    }

    fn after(&mut self, event: Event<()>) -> Option<Action<()>> {
        self.consumer.handle(event, &mut self.tracker, self.now);
        self.consumer.poll(&mut self.tracker, self.now)
    }

    fn at_deadline(&mut self) -> Option<Action<()>> {
        self.now = self.consumer.deadline(&self.tracker).unwrap();
        self.consumer.poll(&mut self.tracker, self.now)
    }

    fn deliver(&mut self, bytes: usize) -> Option<Action<()>> {
        assert!(self.consumer.wants_delivery());
        let address = Address { exchange: String::new(), routing_key: String::new() };
        let message =
            IncomingMessage { expiration: Some(100_000), ..IncomingMessage::new(address, Bytes::from(vec![0; bytes])) };
        let identity = DeliveryIdentity {
            has_id: true,
            attempt: Attempt { redelivered: Some(false), ..Attempt::default() },
            ..DeliveryIdentity::default()
        };
        self.after(Event::Delivered(Delivery { message, receipt: Receipt::new(drop) }, identity))
    }

    /// Takes a delivery until it is sent, and returns its position.
    fn send(&mut self) -> Position {
        let PreparedMessage { number, .. } = self.submit(100);
        let position = Position::of_lowest_priority(number);
        self.tracker.on_stored(number, (QUEUE, position), self.now);
        self.after(Event::Stored { count: 1, bytes: 100 });
        self.tracker.on_sent((QUEUE, position));
        position
    }

    fn submit(&mut self, bytes: usize) -> PreparedMessage<()> {
        let Some(Action::Prepare(job)) = self.deliver(bytes) else { panic!("not prepared") };
        let prepared_message = PreparedMessage { number: job.number, queue: QUEUE, bytes, content: () };
        let Some(Action::Store(prepared_message)) = self.after(Event::Prepared(prepared_message)) else {
            panic!("not stored")
        };
        prepared_message
    }
}

#[test]
fn a_slow_disk_stops_receiving() {
    let mut rig = Rig::new();
    let bytes = rig.submit(MAX_STORING_BYTES).bytes;
    assert!(rig.deliver(1).is_none() && !rig.consumer.wants_delivery());
    assert!(matches!(rig.after(Event::Stored { count: 1, bytes }), Some(Action::ReportHealthy)));
    assert!(matches!(rig.consumer.poll(&mut rig.tracker, rig.now), Some(Action::Prepare(_))));
}

#[test]
fn failed_messages_are_retried_together_and_nothing_overtakes_them() {
    let mut rig = Rig::new();
    for prepared_message in [rig.submit(1), rig.submit(2)] {
        assert!(rig.after(Event::StoreFailed(prepared_message)).is_none() && rig.deliver(3).is_none());
    }
    let Some(Action::Retry(parcels)) = rig.at_deadline() else { panic!("not retried") };
    assert_eq!(parcels.iter().map(|prepared_message| prepared_message.bytes).collect::<Vec<_>>(), [1, 2]);
    assert!(rig.consumer.poll(&mut rig.tracker, rig.now).is_none(), "the backlog waits for the result");
}

#[test]
fn a_deferred_message_ages_and_is_returned_after_the_timeout() {
    let mut rig = Rig::new();
    let mut action = rig.deliver(1);
    while let Some(Action::Prepare(job)) = action {
        assert_eq!(job.message.expiration, Some(100_000 - rig.now.since_start().as_millis() as u64));
        action = rig.after(Event::Deferred(job)).or_else(|| rig.at_deadline());
    }
    assert!(matches!(action, Some(Action::Close(CloseReason::Deferred(_)))));
    assert!((60..=70).contains(&rig.now.since_start().as_secs()));
}

#[test]
fn a_confirmed_route_that_holds_a_blocked_message_does_not_blame_its_destination() {
    for lacks_key in [true, false] {
        let mut rig = Rig::new();
        rig.consumer.options.channel.settle_after = None;
        rig.consumer.options.blocked_timeout = Duration::MAX;
        let mut action = rig.deliver(1);
        let end = loop {
            let event = match action.unwrap() {
                Action::Prepare(job) if lacks_key => Event::Deferred(job),
                Action::Prepare(job) => {
                    Event::Prepared(PreparedMessage { number: job.number, queue: QUEUE, bytes: 1, content: () })
                }
                Action::Store(message) => Event::StoreFailed(message),
                Action::Retry(mut messages) => Event::StoreFailed(messages.remove(0)),
                Action::Close(end) => break end,
                other => panic!("{other:?}"),
            };
            action = rig.after(event).or_else(|| rig.at_deadline());
        };
        assert!(
            matches!((lacks_key, &end), (true, CloseReason::Deferred(_)) | (false, CloseReason::NoSpace)),
            "{end:?}"
        );
        assert!(rig.now.since_start() >= STALL_TIMEOUT);
    }
}

#[test]
fn a_blocked_route_pauses_then_drops_bodies_and_returns_them_when_the_rest_is_settled() {
    let mut rig = Rig::new();
    let mut prepared_message = rig.submit(1);
    rig.after(Event::StoreFailed(prepared_message));
    for _ in 0..32 {
        assert!(rig.deliver(1 << 20).is_none());
    }
    loop {
        let is_paused = !rig.consumer.wants_delivery();
        assert_eq!(is_paused, rig.now.since_start() < OVERFLOW_TIMEOUT);
        let Some(Action::Retry(mut parcels)) = rig.at_deadline() else { panic!("not retried") };
        prepared_message = parcels.remove(0);
        if !is_paused {
            break;
        }
        assert!(rig.after(Event::StoreFailed(prepared_message)).is_none());
    }
    let position = Position::of_lowest_priority(0);
    rig.tracker.on_stored(prepared_message.number, (QUEUE, position), rig.now);
    assert!(rig.after(Event::Stored { count: 1, bytes: 1 }).is_none(), "the stored message is still open");
    assert!(rig.deliver(1 << 20).is_none(), "it would overtake the dropped ones");
    assert_eq!((rig.consumer.backlog.bytes, rig.consumer.deadline(&rig.tracker)), (0, None));
    rig.tracker.on_removed(QUEUE, &[position], SendOutcome::Delivered, rig.now);
    let Some(Action::Close(CloseReason::Overflow(dropped))) = rig.consumer.poll(&mut rig.tracker, rig.now) else {
        panic!("not closed")
    };
    assert_eq!((dropped.count, dropped.bytes >> 20), (33, 33));
}

#[test]
fn a_channel_makes_way_only_when_its_sent_messages_are_acknowledged() {
    let mut rig = Rig::new();
    let position = rig.send();
    assert!(rig.after(Event::Reopen).is_none() && rig.deliver(1).is_none());
    rig.now = rig.now + Duration::from_mins(2);
    assert!(rig.consumer.poll(&mut rig.tracker, rig.now).is_none() && rig.consumer.waits_for_tracker());
    rig.tracker.on_removed(QUEUE, &[position], SendOutcome::Delivered, rig.now);
    assert!(matches!(rig.consumer.poll(&mut rig.tracker, rig.now), Some(Action::Close(CloseReason::Reopened))));
}

#[test]
fn a_lost_channel_closes_after_pending_writes_complete() {
    let mut rig = Rig::new();
    rig.submit(1);
    assert!(rig.after(Event::ChannelLost(Fault::unclassified("cut"))).is_none() && !rig.consumer.wants_delivery());
    assert_eq!(rig.consumer.deadline(&rig.tracker), None);
    assert!(matches!(rig.after(Event::Stored { count: 1, bytes: 1 }), Some(Action::Close(CloseReason::Lost(_)))));
}

#[test]
fn unsent_rows_are_discarded_in_one_commit_once_all_are_stored() {
    let mut rig = Rig::new();
    let rows = [0, 1].map(|arrival| (QUEUE, Position::of_lowest_priority(arrival)));
    let [first, second] = [rig.submit(1), rig.submit(1)];
    rig.tracker.on_stored(first.number, rows[0], rig.now);
    rig.consumer.handle(Event::Stop, &mut rig.tracker, rig.now);
    let removals = |tracker: &mut DeliveryTracker| match tracker.poll() {
        Some(tracker::Action::Commit(update)) => update.remove_rows,
        _ => Vec::new(),
    };
    assert!(rig.after(Event::Stored { count: 1, bytes: 1 }).is_none());
    assert_eq!(removals(&mut rig.tracker), []);
    assert_eq!(rig.tracker.clearance(rows[0], MessageId { source: Guid::NULL, ordinal: 1 }), SendPermission::Pending);
    rig.tracker.on_stored(second.number, rows[1], rig.now);
    assert!(matches!(rig.after(Event::Stored { count: 1, bytes: 1 }), Some(Action::Close(CloseReason::Stopped))));
    assert_eq!(removals(&mut rig.tracker), rows);
}

#[test]
fn one_of_two_bridges_leaves_a_time_stamp_that_each_has_taken_in_another_ledger() {
    let open =
        |bridge: u8, stamp| Sharing::new(0, Guid::from_wire([bridge; 16]), bridge.into(), stamp, Presence::default());
    for (own, other, must_leave) in [(1, 2, false), (2, 1, true)] {
        let (mut sharing, _) = open(own, 100);
        sharing.catch_up(&open(other, 101).1, Moment::ZERO).unwrap();
        assert_eq!([101, 102].map(|stamp| sharing.must_leave(stamp)), [must_leave, false]);
    }
}
