use msmq::wire::Guid;

use super::retention::{HISTORY, MAX_WAIT};
use super::*;
use crate::bridge::tracking::deliveries::DeliveryIdentity;
use crate::bridge::tracking::deliveries::ledger::{Change, Entry as LedgerEntry, EntryKind, Ledger, sends};
use crate::store::Position;

const QUEUE: QueueId = QueueId(1);
const ID: MessageId = MessageId { source: Guid::NULL, ordinal: 1 };
const START: Moment = Moment::from_start(Duration::ZERO);
const MINUTE: Duration = Duration::from_mins(1);
const SOURCE: Source = Source(0x1111_1111_1111_0000);
const OTHER_SOURCE: Source = Source(0x2222_2222_2222_0000);

fn open_for(tracker: &mut DeliveryTracker, source: Source, has_round_trips: bool) -> ChannelId {
    let options = ChannelOptions { source, settle_after: Some(MINUTE), prefetch: 9, ..ChannelOptions::default() };
    tracker.open_channel(ChannelOptions { has_round_trips, ..options }, START)
}

fn open(tracker: &mut DeliveryTracker) -> ChannelId {
    open_for(tracker, SOURCE, false)
}

fn close(tracker: &mut DeliveryTracker, channel: ChannelId) {
    tracker.drain_channel(channel);
    tracker.discard_unsent(channel);
    tracker.close_channel(channel, START);
}

fn reconnect(tracker: &mut DeliveryTracker, channel: ChannelId) -> ChannelId {
    close(tracker, channel);
    open(tracker)
}

fn delivery(content: u128, redelivered: Option<bool>) -> DeliveryIdentity {
    let attempt = Attempt { redelivered, ..Attempt::default() };
    DeliveryIdentity { fingerprint: content.to_be_bytes(), attempt, ..DeliveryIdentity::default() }
}

fn first(content: u128) -> DeliveryIdentity {
    delivery(content, Some(false))
}

fn again(content: u128) -> DeliveryIdentity {
    delivery(content, Some(true))
}

const fn with_id(identity: DeliveryIdentity) -> DeliveryIdentity {
    DeliveryIdentity { has_id: true, ..identity }
}

/// Stores a delivery and returns its row, or `None` for a duplicate.
fn store(tracker: &mut DeliveryTracker, channel: ChannelId, identity: DeliveryIdentity) -> Option<RowKey> {
    let evidence = tracker.evidence(channel, &identity);
    let Admission::New { number, .. } = tracker.admit(channel, (identity, evidence), Receipt::new(drop), START) else {
        return None;
    };
    let row = (QUEUE, Position::of_lowest_priority(number));
    tracker.on_storing(number, QUEUE, ID);
    assert_eq!(tracker.clearance(row, ID), SendPermission::Pending);
    tracker.on_stored(number, row, START);
    Some(row)
}

fn send(tracker: &mut DeliveryTracker, channel: ChannelId, identity: DeliveryIdentity) -> Option<RowKey> {
    store(tracker, channel, identity).inspect(|row| _ = tracker.on_sent(*row))
}

/// Returns whether the message was new.
fn deliver(tracker: &mut DeliveryTracker, channel: ChannelId, identity: DeliveryIdentity) -> bool {
    let row = send(tracker, channel, identity);
    row.inspect(|row| tracker.on_removed(QUEUE, &[row.1], SendOutcome::Delivered, START));
    commit(tracker);
    row.is_some()
}

fn commit(tracker: &mut DeliveryTracker) {
    let update = std::mem::take(&mut tracker.update);
    tracker.on_committed(&update, START);
}

fn actions(tracker: &mut DeliveryTracker) -> Vec<Action> {
    std::iter::from_fn(|| tracker.poll()).filter(|it| !matches!(it, Action::Wake | Action::WakeConsumer(_))).collect()
}

/// Returns the tracker after a crash that has left the records and no rows.
fn restart(tracker: &DeliveryTracker) -> DeliveryTracker {
    DeliveryTracker::recover(tracker.entries.values().map(|entry| (entry.record, None)).collect(), START)
}

fn record(number: u64, source: Source, flags: u8) -> DeliveryRecord {
    DeliveryRecord { number, source: source.0, fingerprint: first(number.into()).fingerprint, flags, kept_id: None }
}

#[test]
fn the_timer_settles_only_after_ownership_is_committed() {
    let tracker = &mut DeliveryTracker::default();
    let channel = open(tracker);
    let row = store(tracker, channel, first(1)).unwrap();
    tracker.on_tick(START + MINUTE);
    let [Action::Commit(update)] = &actions(tracker)[..] else { panic!("only a commit is expected") };
    tracker.on_committed(update, START + MINUTE);
    assert!(matches!(actions(tracker)[..], [Action::Accept(_)]));
    reconnect(tracker, channel);
    assert_eq!(tracker.clearance(row, ID), SendPermission::Send);
}

#[test]
fn only_a_delivery_that_may_be_a_redelivery_matches_a_returned_message() {
    for (redelivered, copies, expected) in [
        (Some(false), 1, Evidence::New),
        (Some(true), 1, Evidence::Repeat(0)),
        (Some(true), 2, Evidence::Repeat(0)),
        (None, 1, Evidence::Repeat(0)),
        (None, 2, Evidence::Doubt(0)),
    ] {
        let tracker = &mut DeliveryTracker::default();
        let channel = open(tracker);
        (0..copies).for_each(|_| _ = send(tracker, channel, first(1)));
        let channel = reconnect(tracker, channel);
        assert_eq!(tracker.evidence(channel, &delivery(1, redelivered)), expected, "{redelivered:?} {copies}");
    }
}

#[test]
fn a_settled_message_is_matched_by_its_id_and_is_only_a_candidate_without_one() {
    let tracker = &mut DeliveryTracker::default();
    let channel = open(tracker);
    for identity in [with_id(first(0)), first(1), first(2), first(2)] {
        assert!(deliver(tracker, channel, identity));
    }
    store(tracker, channel, first(4));
    let channel = reconnect(tracker, channel);
    let deliveries = [with_id(again(0)), with_id(delivery(0, None)), again(1), again(2), again(4), again(5)];
    let evidence = deliveries.map(|identity| tracker.evidence(channel, &identity));
    let (repeat, requeued) = (Evidence::Repeat(0), Evidence::Requeued);
    assert_eq!(evidence, [repeat, repeat, Evidence::Candidate(1), Evidence::Doubt(2), requeued, Evidence::New]);
    assert_eq!(evidence.map(|evidence| tracker.is_proof(evidence)), [true, true, false, false, true, false]);
}

#[test]
fn a_confirmed_close_leaves_no_doubt() {
    let tracker = &mut DeliveryTracker::default();
    let channel = open(tracker);
    assert!(
        deliver(tracker, channel, first(1))
            && deliver(tracker, channel, first(1))
            && deliver(tracker, channel, first(2))
    );
    close(tracker, channel);
    tracker.on_close_confirmed(channel, SOURCE);
    let restarted = &mut restart(tracker);
    for tracker in [tracker, restarted] {
        let channel = open(tracker);
        assert_eq!([again(1), again(2)].map(|identity| tracker.evidence(channel, &identity)), [Evidence::New; 2]);
    }
}

#[test]
fn the_last_delivery_without_an_id_waits_for_a_round_trip_and_then_for_the_disk() {
    let tracker = &mut DeliveryTracker::default();
    let channel = open_for(tracker, SOURCE, true);
    let rows = [0, 1].map(|content| send(tracker, channel, first(content)).unwrap().1);
    tracker.on_removed(QUEUE, &rows, SendOutcome::Delivered, START);
    commit(tracker);
    assert!(matches!(actions(tracker)[..], [Action::Accept(_)]));
    let restarted = &mut restart(tracker);
    let later = open(restarted);
    assert_eq!([0, 1].map(|it| restarted.evidence(later, &again(it))), [Evidence::Candidate(0), Evidence::Repeat(1)]);

    assert!(tracker.begin_round_trip(channel) && !tracker.is_drained(channel));
    tracker.on_round_trip(channel, START);
    let [Action::Commit(update)] = &actions(tracker)[..] else { panic!("only a commit is expected") };
    tracker.on_committed(update, START);
    assert!(matches!(actions(tracker)[..], [Action::Accept(_)]));
}

#[test]
fn the_proof_for_lost_settlements_survives_a_lost_connection_and_then_a_crash() {
    for is_due in [false, true] {
        let tracker = &mut DeliveryTracker::default();
        let channel = open_for(tracker, SOURCE, true);
        let sent = [0, 1].map(|content| send(tracker, channel, first(content)).unwrap().1);
        store(tracker, channel, first(2));
        tracker.on_removed(QUEUE, &sent, SendOutcome::Delivered, START);
        if is_due {
            tracker.settle(2, START);
        }
        commit(tracker);
        close(tracker, channel);
        commit(tracker);
        let restarted = &mut restart(tracker);
        let channel = open(restarted);
        let proof = if is_due { 2 } else { 1 };
        assert_eq!(restarted.evidence(channel, &again(proof.into())), Evidence::Repeat(proof));
    }
}

#[test]
fn the_withheld_delivery_is_the_one_that_came_last() {
    let tracker = &mut DeliveryTracker::default();
    let channel = open(tracker);
    let late = send(tracker, channel, first(0)).unwrap().1;
    close(tracker, channel);
    let channel = open_for(tracker, SOURCE, true);
    let [one, two] = [1, 2].map(|content| send(tracker, channel, first(content)).unwrap().1);
    assert_eq!(send(tracker, channel, again(0)), None);
    tracker.on_removed(QUEUE, &[one, late, two], SendOutcome::Delivered, START);
    assert_eq!(tracker.channels[&channel].withheld, Some(0));
}

#[test]
fn a_returned_message_is_still_awaited_after_later_ones_and_a_crash() {
    let tracker = &mut DeliveryTracker::default();
    let channel = open(tracker);
    send(tracker, channel, with_id(first(0)));
    let channel = reconnect(tracker, channel);
    assert!((1..20).all(|content| deliver(tracker, channel, with_id(first(content)))));
    let tracker = &mut restart(tracker);
    let channel = open(tracker);
    assert_eq!(tracker.evidence(channel, &with_id(delivery(0, None))), Evidence::Repeat(0));
}

#[test]
fn refused_messages_do_not_displace_an_earlier_one_whose_settlement_may_be_lost() {
    let flags = |number| DeliveryRecord::HAS_ID | if number == 0 { 0 } else { DeliveryRecord::UNDELIVERED };
    let tracker =
        &mut DeliveryTracker::recover((0..20).map(|it| (record(it, SOURCE, flags(it)), None)).collect(), START);
    let channel = open(tracker);
    assert_eq!(tracker.evidence(channel, &with_id(delivery(0, None))), Evidence::Repeat(0));
}

#[test]
fn a_redelivery_on_the_same_channel_needs_a_sign_that_it_is_the_same_message() {
    let flagged =
        |count, serial| Attempt { redelivered: Some(true), count, returns: count, serial, was_rejected: false };
    for (earlier, later, is_new) in [
        (first(1).attempt, flagged(0, None), false),
        (flagged(1, None), flagged(2, None), false),
        (flagged(0, Some(7)), flagged(0, Some(7)), false),
        (flagged(0, Some(7)), flagged(0, Some(8)), true),
        (flagged(1, None), flagged(1, None), true),
    ] {
        let tracker = &mut DeliveryTracker::default();
        let channel = open(tracker);
        let [earlier, later] = [earlier, later].map(|attempt| DeliveryIdentity { attempt, ..with_id(first(1)) });
        assert!(deliver(tracker, channel, earlier));
        assert_eq!(deliver(tracker, channel, later), is_new, "{earlier:?} {later:?}");
    }
}

#[test]
fn a_message_is_sent_again_when_it_is_republished_after_a_failure() {
    let message = DeliveryIdentity { has_id: true, republished: true, ..first(1) };
    for outcome in [SendOutcome::Delivered, SendOutcome::DeadLetter, SendOutcome::Removed] {
        let tracker = &mut DeliveryTracker::default();
        let channel = open(tracker);
        let row = store(tracker, channel, message).unwrap();
        tracker.on_removed(QUEUE, &[row.1], outcome, START);
        assert_eq!(deliver(tracker, channel, message), outcome != SendOutcome::Delivered, "{outcome:?}");
        assert!(!deliver(tracker, channel, message), "{outcome:?}");
    }
}

#[test]
fn a_route_inherits_the_records_of_a_related_one_unless_that_still_runs() {
    let renamed = Source(SOURCE.0 ^ 1 << 63);
    for (source, is_running, expected) in
        [(renamed, false, Evidence::Repeat(0)), (renamed, true, Evidence::New), (OTHER_SOURCE, false, Evidence::New)]
    {
        let tracker = &mut DeliveryTracker::recover(vec![(record(0, SOURCE, DeliveryRecord::HAS_ID), None)], START);
        if is_running {
            tracker.on_route_started(SOURCE, START);
        }
        let channel = open_for(tracker, source, false);
        assert_eq!(tracker.evidence(channel, &with_id(again(0))), expected);
    }
}

#[test]
fn a_damaged_row_is_fetched_again() {
    let tracker = &mut DeliveryTracker::default();
    let channel = open(tracker);
    let row = store(tracker, channel, first(1)).unwrap();
    tracker.on_unreadable(row);
    assert!(matches!(actions(tracker)[..], [Action::Commit(_), Action::Requeue(_)]));
    assert!(deliver(tracker, channel, again(1)));
}

#[test]
fn a_record_waits_for_its_redelivery_behind_any_traffic_until_its_own_limit() {
    let tracker = &mut DeliveryTracker::recover(vec![(record(0, SOURCE, DeliveryRecord::HAS_ID), None)], START);
    let channel = open(tracker);
    for number in 1..HISTORY as u64 + 10 {
        tracker.insert(TrackerEntry::new(record(number, SOURCE, 0), RowState::Gone, START));
    }
    tracker.on_tick(START + (MAX_WAIT / 2));
    assert_eq!((tracker.entries.len(), tracker.by_fingerprint.len()), (HISTORY + 1, HISTORY + 1));
    assert_eq!(tracker.evidence(channel, &with_id(again(0))), Evidence::Repeat(0));
    tracker.on_tick(START + MAX_WAIT);
    assert!(matches!(actions(tracker).last(), Some(Action::ReportExpired(1))));
    assert_eq!(tracker.evidence(channel, &with_id(again(0))), Evidence::New);
}

#[test]
fn the_number_of_waiting_records_is_bounded() {
    let records = (0..HISTORY as u64 + 10).map(|number| (record(number, SOURCE, DeliveryRecord::AWAITED), None));
    let tracker = &mut DeliveryTracker::recover(records.collect(), START);
    tracker.on_tick(START);
    assert!(matches!(actions(tracker).last(), Some(Action::ReportExpired(10))));
    assert_eq!((tracker.entries.len(), tracker.awaited.len()), (HISTORY, HISTORY));
}

#[test]
fn a_busy_route_does_not_evict_the_records_of_another() {
    let source = |number| if number == 0 { SOURCE } else { OTHER_SOURCE };
    let records = (0..HISTORY as u64 + 10).map(|it| (record(it, source(it), DeliveryRecord::HAS_ID), None));
    let tracker = &mut DeliveryTracker::recover(records.collect(), START);
    tracker.on_tick(START + 60 * MINUTE);
    assert_eq!(tracker.entries.len(), HISTORY);
    let channel = open(tracker);
    assert!(!deliver(tracker, channel, with_id(again(0))));
}

/// The ledger lists the first of two equal messages as unique, and the second has gone back without a record.
#[test]
fn a_shared_route_does_not_take_a_requeued_twin_for_a_repeat() {
    for has_id in [false, true] {
        let tracker = &mut DeliveryTracker::default();
        let options = ChannelOptions { source: SOURCE, prefetch: 9, is_shared: true, ..ChannelOptions::default() };
        let mut recorded = sends(1, 1);
        recorded.sent[0].fingerprint = first(1).fingerprint;
        recorded.sent[0].flags = if has_id { DeliveryRecord::HAS_ID } else { 0 };
        let changes = [Change::Finished(SendOutcome::Delivered), Change::Settled];
        recorded.changes.extend(changes.map(|change| (recorded.sent[0].id, change)));
        let mut ledger = Ledger::default();
        ledger.apply(&LedgerEntry { kind: EntryKind::Join, ..recorded });
        let join = |tracker: &mut DeliveryTracker| {
            let channel = tracker.open_channel(options, START);
            tracker.reconcile(channel, &ledger, Guid::NULL);
            tracker.import(channel, &ledger, START);
            channel
        };
        let channel = join(tracker);
        store(tracker, channel, DeliveryIdentity { has_id, ..first(1) });
        tracker.drain_channel(channel);
        tracker.discard_unsent(channel);
        tracker.admit(channel, (first(2), Evidence::New), Receipt::new(drop), START);
        tracker.close_channel(channel, START);
        let channel = join(tracker);
        assert_eq!(tracker.evidence(channel, &again(2)), Evidence::Requeued, "it would prove a candidate");
        let evidence = tracker.evidence(channel, &DeliveryIdentity { has_id, ..again(1) });
        assert!(matches!(evidence, Evidence::Doubt(_)), "{evidence:?}");
    }
}

#[test]
fn a_delivery_that_returns_while_it_is_being_settled_stays_in_doubt_after_a_crash() {
    let tracker = &mut DeliveryTracker::default();
    let channel = open(tracker);
    send(tracker, channel, first(0));
    tracker.on_tick(START + MINUTE);
    let channel = reconnect(tracker, channel);
    // More than a prefetch, so that it is not among the latest settlements.
    (1..20).for_each(|content| _ = deliver(tracker, channel, first(content)));
    let tracker = &mut restart(tracker);
    let channel = open(tracker);
    assert_eq!(tracker.evidence(channel, &again(0)), Evidence::Candidate(0));
}

#[test]
fn a_takeover_awaits_the_message_that_was_settled_last_and_not_the_one_that_was_sent_last() {
    let mut ledger = Ledger::default();
    let mut recorded = LedgerEntry { kind: EntryKind::Join, ..sends(1, 1) };
    recorded.sent.extend(sends(1, 2).sent);
    recorded.sent[0].fingerprint = first(1).fingerprint;
    for id in [recorded.sent[1].id, recorded.sent[0].id] {
        recorded.changes.extend([(id, Change::Finished(SendOutcome::Delivered)), (id, Change::Settled)]);
    }
    ledger.apply(&recorded);
    let tracker = &mut DeliveryTracker::default();
    let options = ChannelOptions { source: SOURCE, prefetch: 1, is_shared: true, ..ChannelOptions::default() };
    let channel = tracker.open_channel(options, START);
    tracker.import(channel, &ledger, START);
    assert_eq!(tracker.evidence(channel, &again(1)), Evidence::Candidate(0));
}
