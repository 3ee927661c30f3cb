//! The order of the steps at a full quota, and the acknowledgment before the order acknowledgment.

use super::*;

impl Rig {
    fn poll(&mut self) -> Option<Action<()>> {
        self.consumer.poll(&mut self.tracker, self.now)
    }

    fn set_full(&mut self, is_full: bool) -> Option<Action<()>> {
        self.consumer.set_full(is_full, self.now);
        self.poll()
    }

    /// Commits the tracker's updates, and returns how many deliveries it accepts and requeues.
    fn settlements(&mut self) -> (usize, usize) {
        let (mut accepted, mut requeued) = (0, 0);
        while let Some(action) = self.tracker.poll() {
            match action {
                tracker::Action::Commit(update) => self.tracker.on_committed(&update, self.now),
                tracker::Action::Accept(_) => accepted += 1,
                tracker::Action::Requeue(_) => requeued += 1,
                _ => {}
            }
        }
        (accepted, requeued)
    }

    fn deliver_to_windows(&mut self, position: Position) {
        self.tracker.on_removed(QUEUE, &[position], SendOutcome::Delivered, self.now);
    }
}

#[test]
fn settlements_wait_until_the_consumer_is_cancelled() {
    let mut rig = Rig::new();
    let [first, second] = [rig.send(), rig.send()];
    assert!(matches!(rig.set_full(true), Some(Action::Flow(FlowAction::Pause))));
    rig.deliver_to_windows(first);
    assert!(matches!(rig.after(Event::Flow(Flow::WindowArrived)), Some(Action::Flow(FlowAction::Cancel))));
    assert_eq!(rig.settlements(), (0, 0));
    assert!(rig.after(Event::Flow(Flow::Cancelled)).is_none());
    assert_eq!(rig.settlements(), (1, 0));
    rig.deliver_to_windows(second);
    assert!(matches!(rig.poll(), Some(Action::Close(CloseReason::Cancelled))));
    assert_eq!(rig.settlements(), (1, 0));
}

#[test]
fn settlements_wait_from_the_commit_that_fills_the_quota_however_late_the_consumer_learns_of_it() {
    let mut rig = Rig::new();
    for _ in 0..2 {
        let position = rig.send();
        rig.tracker.on_full(rig.consumer.channel());
        rig.deliver_to_windows(position);
        assert!(rig.poll().is_none());
        assert_eq!(rig.settlements(), (0, 0));
        assert!(matches!(rig.set_full(true), Some(Action::Flow(FlowAction::Pause))));
        assert_eq!(rig.settlements(), (0, 0));
        assert!(matches!(rig.set_full(false), Some(Action::Flow(FlowAction::Resume))));
        assert_eq!(rig.settlements(), (1, 0));
    }
}

#[test]
fn settlements_go_on_if_there_is_room_again_before_the_pause_begins() {
    let mut rig = Rig::new();
    let position = rig.send();
    rig.tracker.on_full(rig.consumer.channel());
    rig.deliver_to_windows(position);
    rig.consumer.set_full(true, rig.now);
    assert!(matches!(rig.set_full(false), Some(Action::Flow(FlowAction::Pause))));
    assert!(matches!(rig.poll(), Some(Action::Flow(FlowAction::Resume))));
    assert_eq!(rig.settlements(), (1, 0));
}

#[test]
fn a_full_quota_holds_no_settlement_once_the_deliveries_have_ended() {
    for event in [Event::Flow(Flow::WithoutCredit), Event::Flow(Flow::Cancelled), Event::Stop] {
        let mut rig = Rig::new();
        let position = rig.send();
        rig.consumer.handle(event, &mut rig.tracker, rig.now);
        rig.tracker.on_full(rig.consumer.channel());
        rig.deliver_to_windows(position);
        assert_eq!(rig.settlements(), (1, 0));
    }
}

#[test]
fn room_ends_a_pause_on_the_same_channel() {
    for (flow, before) in [(Flow::Pausing, 0), (Flow::WithoutCredit, 1)] {
        let mut rig = Rig::new();
        let position = rig.send();
        rig.set_full(true);
        rig.after(Event::Flow(flow));
        rig.deliver_to_windows(position);
        assert_eq!(rig.settlements(), (before, 0));
        assert!(matches!(rig.set_full(false), Some(Action::Flow(FlowAction::Resume))));
        assert_eq!(rig.settlements(), (1 - before, 0));
    }
}

#[test]
fn a_safe_route_keeps_its_consumer_until_its_window_is_stored() {
    let mut rig = Rig::new();
    let number = rig.submit(1).number;
    rig.set_full(true);
    assert!(rig.after(Event::Flow(Flow::WindowArrived)).is_none());
    rig.tracker.on_stored(number, (QUEUE, Position::of_lowest_priority(0)), rig.now);
    assert!(matches!(rig.after(Event::Stored { count: 1, bytes: 1 }), Some(Action::Flow(FlowAction::Cancel))));
}

#[test]
fn a_confirmed_route_keeps_its_consumer_until_the_destination_has_its_messages() {
    let mut rig = Rig::with(None);
    let position = rig.send();
    rig.set_full(true);
    assert!(rig.after(Event::Flow(Flow::WindowArrived)).is_none());
    rig.deliver_to_windows(position);
    assert!(matches!(rig.poll(), Some(Action::Flow(FlowAction::Cancel))));
}

#[test]
fn a_stop_returns_unsent_messages_unless_they_have_filled_the_quota() {
    for (is_full, expected) in [(false, (0, 1)), (true, (1, 0))] {
        let mut rig = Rig::new();
        let number = rig.submit(1).number;
        rig.tracker.on_stored(number, (QUEUE, Position::of_lowest_priority(0)), rig.now);
        rig.after(Event::Stored { count: 1, bytes: 1 });
        if is_full {
            rig.set_full(true);
            rig.after(Event::Flow(Flow::WithoutCredit));
        }
        rig.after(Event::Stop);
        assert_eq!(rig.settlements(), expected);
    }
}

#[test]
fn a_stop_lets_a_pause_finish_even_if_there_is_room_again() {
    let mut rig = Rig::new();
    let position = rig.send();
    rig.set_full(true);
    rig.deliver_to_windows(position);
    assert!(rig.after(Event::Stop).is_none() && rig.set_full(false).is_none());
    assert_eq!(rig.settlements(), (0, 0));
    assert!(matches!(rig.after(Event::Flow(Flow::WindowArrived)), Some(Action::Flow(FlowAction::Cancel))));
    assert!(matches!(rig.after(Event::Flow(Flow::Cancelled)), Some(Action::Close(CloseReason::Stopped))));
    assert_eq!(rig.settlements(), (1, 0));
}

#[test]
fn a_stopping_confirmed_route_sends_what_came_just_before_its_cancellation() {
    let mut rig = Rig::with(None);
    rig.set_full(true);
    rig.after(Event::Stop);
    assert!(matches!(rig.after(Event::Flow(Flow::WindowArrived)), Some(Action::Flow(FlowAction::Cancel))));
    let (number, position) = (rig.submit(1).number, Position::of_lowest_priority(0));
    rig.tracker.on_stored(number, (QUEUE, position), rig.now);
    rig.after(Event::Stored { count: 1, bytes: 1 });
    assert!(rig.after(Event::Flow(Flow::Cancelled)).is_none());
    rig.deliver_to_windows(position);
    assert!(matches!(rig.poll(), Some(Action::Close(_))));
    assert_eq!(rig.settlements(), (1, 0));
}

#[test]
fn a_stop_does_not_wait_for_a_window_that_never_arrives() {
    let mut rig = Rig::new();
    rig.set_full(true);
    rig.after(Event::Stop);
    rig.now = rig.consumer.deadline(&rig.tracker).unwrap();
    assert!(matches!(rig.poll(), Some(Action::Close(CloseReason::Stopped))));
}

#[test]
fn only_a_safe_route_settles_at_the_session_acknowledgment_and_a_stop_still_awaits_the_order_acknowledgment() {
    for (settle_after, accepted) in [(Some(Duration::from_mins(1)), 1), (None, 0)] {
        let mut rig = Rig::with(settle_after);
        let position = rig.send();
        rig.tracker.on_received((QUEUE, position), rig.now);
        assert_eq!(rig.settlements(), (accepted, 0));
        assert!(rig.after(Event::Stop).is_none());
        rig.deliver_to_windows(position);
        assert!(matches!(rig.poll(), Some(Action::Close(CloseReason::Stopped))));
    }
}

#[test]
fn only_a_refused_consumer_is_no_return() {
    let mut rig = Rig::new();
    let is_refusal = |rig: &Rig, kind, has_kept_connection| {
        rig.consumer.is_refusal(&Fault::plain(kind, "closed"), has_kept_connection)
    };
    assert!(is_refusal(&rig, FaultKind::Other, true));
    assert!(!is_refusal(&rig, FaultKind::Other, false) && !is_refusal(&rig, FaultKind::Connection, true));
    rig.send();
    assert!(!is_refusal(&rig, FaultKind::Other, true));
}
