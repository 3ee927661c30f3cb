use super::retention::{HISTORY, REDELIVERY_HORIZON};
use super::sending::REDELIVERY_TIMEOUT;
use super::*;
use crate::bridge::deliveries::DeliveryIdentity;
use crate::mqqb::wire::Guid;
use crate::store::Position;

const QUEUE: QueueId = QueueId(1);
const ID: MessageId = MessageId { source: Guid::NULL, ordinal: 1 };
const START: Moment = Moment::from_start(Duration::ZERO);
const MINUTE: Duration = Duration::from_mins(1);

fn open(ledger: &mut DeliveryLedger, source: u64) -> ChannelId {
    ledger.open_channel(ChannelOptions { source, settle_after: Some(MINUTE), prefetch: 9 }, START)
}

fn reconnect(ledger: &mut DeliveryLedger, channel: ChannelId) -> ChannelId {
    ledger.drain_channel(channel);
    ledger.discard_unsent(channel);
    ledger.close_channel(channel, START);
    open(ledger, 1)
}

const fn first(content: u128) -> DeliveryIdentity {
    DeliveryIdentity {
        fingerprint: content.to_be_bytes(),
        priority: 0,
        has_id: false,
        redelivered: Some(false),
        republished: false,
    }
}

const fn again(content: u128) -> DeliveryIdentity {
    DeliveryIdentity { redelivered: Some(true), ..first(content) }
}

/// Stores a delivery and returns its row, or `None` for a duplicate.
fn store(ledger: &mut DeliveryLedger, channel: ChannelId, identity: DeliveryIdentity) -> Option<RowKey> {
    let number = ledger.admit(channel, identity, Receipt::new(drop), START)?;
    let row = (QUEUE, Position::of_lowest_priority(number));
    ledger.on_storing(number, QUEUE, ID);
    assert_eq!(ledger.clearance(row, ID), SendPermission::Pending);
    ledger.on_stored(number, row);
    Some(row)
}

/// Returns whether the message was new.
fn deliver(ledger: &mut DeliveryLedger, channel: ChannelId, identity: DeliveryIdentity) -> bool {
    let Some(row) = store(ledger, channel, identity) else { return false };
    ledger.on_sent(row);
    ledger.on_removed(QUEUE, &[row.1], SendOutcome::Delivered, START);
    true
}

fn actions(ledger: &mut DeliveryLedger) -> Vec<Action> {
    std::iter::from_fn(|| ledger.poll()).filter(|action| !matches!(action, Action::Wake)).collect()
}

fn with_suspended_row() -> (DeliveryLedger, RowKey) {
    let row = (QUEUE, Position::of_lowest_priority(0));
    let record = DeliveryRecord { number: 0, source: 1, fingerprint: first(1).fingerprint, flags: 0, kept_id: None };
    let mut ledger = DeliveryLedger::recover(vec![(record, Some(row))], START);
    ledger.on_route_started(1, START);
    (ledger, row)
}

#[test]
fn the_timer_settles_only_after_ownership_is_committed() {
    let ledger = &mut DeliveryLedger::default();
    let channel = open(ledger, 1);
    let row = store(ledger, channel, first(1)).unwrap();
    ledger.on_tick(START + MINUTE);
    let [Action::Commit(update)] = &actions(ledger)[..] else { panic!("only a commit is expected") };
    ledger.on_committed(update, START + MINUTE);
    assert!(matches!(actions(ledger)[..], [Action::Accept(_)]));
    reconnect(ledger, channel);
    assert_eq!(ledger.clearance(row, ID), SendPermission::Send);
}

#[test]
fn without_an_id_a_settled_message_matches_only_at_its_position_among_redeliveries() {
    for (deliveries, are_new) in [
        ([again(1), again(2)], [false, false]),
        ([first(9), again(1)], [true, false]),
        ([first(1), again(2)], [true, false]),
        ([again(2), again(1)], [false, true]),
        ([again(9), again(2)], [true, true]),
        ([again(2), again(2)], [false, true]),
    ] {
        let ledger = &mut DeliveryLedger::default();
        let channel = open(ledger, 1);
        assert!(deliver(ledger, channel, first(1)) && deliver(ledger, channel, first(2)));
        let channel = reconnect(ledger, channel);
        assert_eq!(deliveries.map(|identity| deliver(ledger, channel, identity)), are_new, "{deliveries:?}");
    }
}

#[test]
fn a_priority_queue_redelivers_in_another_order() {
    let ledger = &mut DeliveryLedger::default();
    let urgent = |identity| DeliveryIdentity { priority: 5, ..identity };
    let channel = open(ledger, 1);
    assert!(deliver(ledger, channel, first(1)) && deliver(ledger, channel, urgent(first(2))));
    let channel = reconnect(ledger, channel);
    let are_new = [urgent(again(2)), urgent(again(3)), again(1)].map(|identity| deliver(ledger, channel, identity));
    assert_eq!(are_new, [false, true, false]);
}

#[test]
fn a_message_is_sent_again_when_it_is_republished_after_a_failure() {
    let message = DeliveryIdentity { has_id: true, republished: true, ..first(1) };
    for outcome in [SendOutcome::Delivered, SendOutcome::DeadLetter, SendOutcome::Removed] {
        let ledger = &mut DeliveryLedger::default();
        let channel = open(ledger, 1);
        let row = store(ledger, channel, message).unwrap();
        ledger.on_removed(QUEUE, &[row.1], outcome, START);
        assert_eq!(deliver(ledger, channel, message), outcome != SendOutcome::Delivered, "{outcome:?}");
        assert!(!deliver(ledger, channel, message), "{outcome:?}");
    }
}

#[test]
fn an_identical_message_is_new_once_it_cannot_be_a_redelivery() {
    let reasons: [fn(&mut DeliveryLedger, ChannelId); 3] = [
        |ledger, channel| assert!(store(ledger, channel, first(1)).is_some()),
        |ledger, channel| ledger.on_close_confirmed(channel),
        |ledger, _| ledger.on_tick(START + REDELIVERY_HORIZON),
    ];
    for reason in reasons {
        let ledger = &mut DeliveryLedger::default();
        let channel = open(ledger, 1);
        deliver(ledger, channel, first(1));
        reason(ledger, channel);
        let channel = reconnect(ledger, channel);
        assert!(deliver(ledger, channel, again(1)));
    }
}

#[test]
fn a_suspended_row_is_discarded_only_if_the_broker_could_have_redelivered_it() {
    for (is_connected, after_timeout, after_horizon) in [
        (true, SendPermission::Discarded, SendPermission::Discarded),
        (false, SendPermission::Send, SendPermission::Suspended),
    ] {
        let [(mut delaying, row), (mut alone, _)] = [with_suspended_row(), with_suspended_row()];
        if is_connected {
            open(&mut delaying, 1);
            open(&mut alone, 1);
        }
        assert!(delaying.delays_others(QUEUE, 2) && !alone.delays_others(QUEUE, 1));
        delaying.end_suspension(row, START, START + REDELIVERY_TIMEOUT / 2);
        assert_eq!(delaying.clearance(row, ID), SendPermission::Suspended);
        delaying.end_suspension(row, START, START + REDELIVERY_TIMEOUT);
        alone.on_tick(START + REDELIVERY_HORIZON);
        assert_eq!((delaying.clearance(row, ID), alone.clearance(row, ID)), (after_timeout, after_horizon));
        delaying.on_tick(START + REDELIVERY_TIMEOUT);
        for ledger in [&mut delaying, &mut alone] {
            let is_reported = matches!(actions(ledger).last(), Some(Action::ReportNotRedelivered(QUEUE, 1)));
            assert_eq!(is_reported, is_connected);
        }
    }
}

#[test]
fn a_damaged_row_is_fetched_again() {
    let ledger = &mut DeliveryLedger::default();
    let channel = open(ledger, 1);
    let row = store(ledger, channel, first(1)).unwrap();
    ledger.on_unreadable(row);
    assert!(matches!(actions(ledger)[..], [Action::Commit(_), Action::Requeue(_)]));
    assert!(deliver(ledger, channel, again(1)));
}

#[test]
fn the_history_is_bounded_and_a_busy_route_does_not_evict_another() {
    let record = |number: u64| DeliveryRecord {
        number,
        source: if number == 0 { 1 } else { 2 },
        fingerprint: first(number.into()).fingerprint,
        flags: 0,
        kept_id: None,
    };
    let ledger =
        &mut DeliveryLedger::recover((0..HISTORY as u64 + 10).map(|number| (record(number), None)).collect(), START);
    ledger.on_tick(START);
    assert_eq!((ledger.entries.len(), ledger.by_fingerprint.len()), (HISTORY, HISTORY));
    let channel = open(ledger, 1);
    assert!(!deliver(ledger, channel, again(0)));
}
