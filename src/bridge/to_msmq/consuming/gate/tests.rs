//! Rules of the gate that the simulation meets too rarely, or whose only effect is a needless pause.

use super::*;
use crate::bridge::to_msmq::consuming::consumer::tests::new_sequences::restored_after;

const PREFETCH: u16 = 12;
const MESSAGE_BYTES: u64 = 100;
const QUOTA: u64 = 2 * MESSAGE_BYTES;

fn gate(history: History) -> Gate {
    let options = GateOptions {
        source: Source::default(),
        limits: WindowLimits { base: PREFETCH, quota: QUOTA },
        adapts_prefetch: false,
        is_confirmed: false,
        jitter: 1.0,
    };
    Gate::new(options, history, Moment::ZERO)
}

#[test]
fn the_prefetch_stays_while_a_restored_bridge_has_records_to_resend() {
    for (records, expected) in [(0, 1), (3, PREFETCH)] {
        let shortage = Some(Shortage { queue: 0, next: MESSAGE_BYTES, largest: MESSAGE_BYTES });
        let mut gate = gate(History { returns: Attempt::MANY_RETURNS, shortage, ..History::default() });
        let sharing = restored_after(records);
        let tracker = DeliveryTracker::default();
        let limit = StoreError::QueueFull { used: 0, quota: QUOTA };
        let changes = Changes { has_connection_failed: false, has_reloaded: false, has_takeover_ended: false };
        let conditions = Conditions { obstacle: None, used: 0, free: QUOTA, limit };
        gate.on_inspected(conditions, changes, Some(&sharing), &tracker, Moment::ZERO);
        let (_, prefetch) = gate.take(None, Some(&sharing), &tracker, Moment::ZERO);
        assert_eq!(prefetch.count, expected);
    }
}

#[test]
fn only_a_refused_consumer_is_no_return() {
    let returns_after = |kind, has_kept_connection, deliveries| {
        let tracker = DeliveryTracker::default();
        let mut tally = Tally::default();
        tally.deliveries = deliveries;
        let mut gate = gate(History::default());
        gate.take(None, None, &tracker, Moment::ZERO);
        gate.on_inlet_failed(&Fault::plain(kind, "closed"), has_kept_connection, &tally, Moment::ZERO);
        gate.take(None, None, &tracker, Moment::ZERO).0.returns - 1
    };
    assert_eq!(returns_after(FaultKind::Other, true, 0), 0);
    assert_eq!(returns_after(FaultKind::Other, true, 1), 1);
    assert_eq!(returns_after(FaultKind::Other, false, 0), 1);
    assert_eq!(returns_after(FaultKind::Connection, true, 0), 1);
}
