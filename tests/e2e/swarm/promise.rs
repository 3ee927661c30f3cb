//! Holds a route to the promise that `mqbridge check --json` prints: a message may be lost, repeated or overtaken only if
//! it has met an event that the promise names for that.
//!
//! The test cannot see acknowledgments, so a message counts as in transit from when it is sent until its route is next
//! seen at rest. Ranges are indices of the route's messages. No event is called `delivery-limit`, so that risk excuses
//! nothing.

use std::ops::Range;

use serde_json::Value;

use super::case::{Action, Case, Change, Direction, Fault, Ids, RouteCase, Settings};
use super::message::{Kind, Message};
use super::rabbit::{MSMQ_ID_SPAN, has_msmq_id};

/// The end of a range that also has all future messages.
const OPEN: usize = usize::MAX;

#[derive(Clone, Debug, Default)]
pub(super) struct Promise {
    /// Each promise that the route has had, with the messages that were in transit under it.
    printed: Vec<(Value, Range<usize>)>,
    events: Vec<(&'static str, Range<usize>)>,
    /// The events that still hit new messages, each with its first message.
    ongoing: Vec<(&'static str, usize)>,
    lasting_faults: usize,
    in_transit: Range<usize>,
    /// Whether the route has been `"confirmed"` all the time.
    pub(super) is_always_confirmed: bool,
    has_changed_destination: bool,
    has_several_bridges: bool,
}

impl Promise {
    pub(super) fn new(case: &Case, route: &RouteCase) -> Self {
        let has_several_bridges = case.bridges > 1;
        let mut promise =
            Self { is_always_confirmed: route.settings.is_confirmed(), has_several_bridges, ..Self::default() };
        if route.settings.direction == Direction::ToMsmq {
            if has_several_bridges {
                promise.note("second-bridge", true);
                promise.note("no-single-active-consumer", !route.queue.has_single_active_consumer);
                promise.note("reused-id", route.workload.ids == Ids::Mixed);
            }
            // It counts real time, so it can close a channel at any moment.
            if case.has_short_consumer_timeout {
                promise.on_failure(route);
            }
            promise.end_ongoing(OPEN);
        }
        promise
    }

    /// Adds the promise of the route's current settings. Messages in transit also keep the earlier one.
    pub(super) fn add_printed(&mut self, promise: &Value) {
        if let Some((_, messages)) = self.printed.last_mut() {
            messages.end = self.in_transit.end;
        }
        self.printed.push((promise.clone(), self.in_transit.start..OPEN));
    }

    /// Returns the risks in this field of the message's promises.
    fn risks(&self, field: &'static str, message: Message) -> impl Iterator<Item = &str> {
        let promises = self.printed.iter().filter(move |(_, messages)| messages.contains(&message.index()));
        promises.flat_map(move |(promise, _)| promise[field].as_array().unwrap()).map(|risk| risk.as_str().unwrap())
    }

    /// Returns the messages of each event with this name.
    fn hit_by(&self, risk: &str) -> impl Iterator<Item = Range<usize>> {
        let ongoing = self.ongoing.iter().map(|&(name, first)| (name, first..OPEN));
        self.events.iter().cloned().chain(ongoing).filter(move |(name, _)| *name == risk).map(|(_, messages)| messages)
    }

    fn has_met(&self, risk: &str, message: Message) -> bool {
        let applies = match risk {
            "reused-id" => has_msmq_id(message.number),
            "broker-discards" => message.kind == Kind::TimeLimited,
            _ => true,
        };
        applies && self.hit_by(risk).any(|messages| messages.contains(&message.index()))
    }

    pub(super) fn may_lose(&self, message: Message) -> bool {
        self.risks("loss", message).any(|risk| self.has_met(risk, message))
    }

    pub(super) fn may_lose_kept(&self, message: Message) -> bool {
        self.risks("loss_of_kept", message).any(|risk| match risk {
            // A kept message stays on the disk after its transit.
            "disk-lost" => self.hit_by(risk).any(|messages| message.index() < messages.end),
            _ => self.has_met(risk, message),
        })
    }

    pub(super) fn may_repeat(&self, message: Message) -> bool {
        self.risks("duplicates", message).any(|risk| self.has_met(risk, message))
    }

    pub(super) fn may_be_overtaken(&self, message: Message) -> bool {
        self.risks("reordering", message).any(|risk| self.has_met(risk, message))
    }

    /// Whether messages in doubt may have gone to a destination that no bridge knows any more.
    pub(super) fn may_need_resend(&self) -> bool {
        self.has_changed_destination && self.hit_by("disk-lost").next().is_some()
    }

    /// Records an event that hits the messages in transit, and those that are sent before everybody has noticed it.
    pub(super) fn note(&mut self, event: &'static str, has_happened: bool) {
        self.ongoing.extend(has_happened.then_some((event, self.in_transit.start)));
    }

    fn note_for(&mut self, messages: Range<usize>, event: &'static str, has_happened: bool) {
        self.events.extend(has_happened.then_some((event, messages)));
    }

    fn end_ongoing(&mut self, end: usize) {
        self.events.extend(self.ongoing.drain(..).map(|(name, first)| (name, first..end)));
    }

    pub(super) const fn on_send(&mut self) {
        self.in_transit.end += 1;
    }

    /// Nobody has work, so everybody has noticed what has happened.
    pub(super) fn on_idle(&mut self) {
        if self.lasting_faults == 0 {
            self.end_ongoing(self.in_transit.end);
        }
    }

    /// All messages have reached their end. A lasting fault may still hold back their acknowledgments.
    pub(super) const fn on_rest(&mut self) {
        if self.lasting_faults == 0 {
            self.in_transit.start = self.in_transit.end;
        }
    }

    /// Handles a failure after which one side may not know what the other has received.
    pub(super) fn on_failure(&mut self, route: &RouteCase) {
        self.note("failure", true);
        self.note("failover", self.has_several_bridges);
        self.note("missing-id", route.workload.ids != Ids::Unique);
        self.note("no-single-active-consumer", !route.queue.has_single_active_consumer);
        self.note("late-redelivery", route.workload.has_priorities && !route.queue.is_quorum);
    }

    pub(super) fn on_fault(&mut self, fault: Fault, route: &RouteCase) {
        self.lasting_faults += 1;
        self.on_failure(route);
        // A quorum queue reorders returned messages if a consumer with a smaller prefetch takes and returns some.
        self.note("other-consumer", fault == Fault::OtherConsumer && route.queue.is_quorum);
    }

    pub(super) fn on_end_of_fault(&mut self, route: &RouteCase) {
        self.lasting_faults -= 1;
        self.on_failure(route);
    }

    pub(super) fn on_action(&mut self, action: Action, route: &RouteCase) {
        let Range { start, end } = self.in_transit;
        match action {
            Action::Kill | Action::DropConnections | Action::DropWindowsLink => self.on_failure(route),
            Action::KillAndLoseDisk => {
                self.on_failure(route);
                self.note_for(start..end, "disk-lost", true);
                // The disk knew the ids that the next messages use again.
                self.note_for(start..end + MSMQ_ID_SPAN as usize, "reused-id", route.workload.ids == Ids::Mixed);
            }
            Action::KillBroker => self.on_broker_crash(route),
            // The sender changes to another bridge.
            Action::Stop | Action::Restart(_) => {
                self.note("second-bridge", self.has_several_bridges && self.is_always_confirmed);
            }
            Action::Reload(_) | Action::Purge | Action::Replay => {}
        }
    }

    fn on_broker_crash(&mut self, route: &RouteCase) {
        let is_classic = !route.queue.is_quorum;
        let all = 0..self.in_transit.end;
        self.on_failure(route);
        if route.settings.direction == Direction::ToAmqp {
            // The queue has all messages until the audit. A quorum queue stores express messages too.
            self.note_for(all, "express", is_classic && route.settings.delivery == "express");
        } else {
            // The test's queues pass an expired message to their dead-letter queue at most once.
            self.note("broker-discards", true);
            // A classic queue writes acknowledgments lazily, so its disk may still have any message.
            self.note_for(all.clone(), "missing-id", is_classic && route.workload.ids != Ids::Unique);
            self.note_for(all, "failover", is_classic && self.has_several_bridges);
        }
    }

    pub(super) fn on_change(&mut self, change: Change, before: Settings, route: &RouteCase) {
        let after = route.settings;
        let Range { start, end } = self.in_transit;
        self.has_changed_destination |= before.destination != after.destination;
        // A sender that has moved to another bridge comes back to the first whenever its session ends.
        let may_come_back = self.is_always_confirmed && !after.is_confirmed() && self.has_several_bridges;
        self.note_for(start..OPEN, "second-bridge", may_come_back);
        self.is_always_confirmed &= after.is_confirmed();
        self.note_for(
            start..end,
            "source-changed",
            before.ledger != after.ledger || before.is_amqp10 != after.is_amqp10,
        );
        let affects_order = matches!(change, Change::Source | Change::Destination | Change::Delivery | Change::Window);
        self.note_for(start..end, "route-changed", affects_order);
    }
}
