//! What `docs/guarantees.md` promises for a route, given its settings and what has happened to it.

use super::case::{Action, Case, Change, Direction, Fault, Ids, RouteCase, Settings};

#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Promise {
    pub(super) may_lose: bool,
    /// Whether a message that could not be delivered may be gone without a trace.
    pub(super) may_lose_kept: bool,
    /// Whether Windows may drop a message because another store has sent one with the same MSMQ id.
    pub(super) may_lose_reused_ids: bool,
    pub(super) may_repeat: bool,
    pub(super) may_reorder: bool,
    /// Whether the route has been `"confirmed"` all the time.
    pub(super) is_always_confirmed: bool,
    pub(super) was_interrupted: bool,
    pub(super) has_changed_destination: bool,
    has_several_bridges: bool,
}

impl Promise {
    pub(super) fn new(case: &Case, route: &RouteCase) -> Self {
        let (is_always_confirmed, has_several_bridges) = (route.settings.is_confirmed(), case.bridges > 1);
        let mut promise = Self { is_always_confirmed, has_several_bridges, ..Self::default() };
        promise.may_lose_reused_ids = has_several_bridges && route.workload.ids == Ids::Mixed;
        if case.has_short_consumer_timeout && route.settings.direction == Direction::ToMsmq {
            promise.on_interruption(route);
        }
        promise
    }

    /// Handles a failure after which one side may not know what the other has received.
    fn on_interruption(&mut self, route: &RouteCase) {
        self.was_interrupted = true;
        if route.settings.direction == Direction::ToAmqp {
            self.may_repeat = true;
        } else {
            self.may_repeat |=
                route.workload.ids != Ids::Unique || self.has_several_bridges && route.settings.ledger.is_none();
            // The broker may notice the end of a connection later than the bridge.
            self.may_reorder |= !route.queue.has_single_active_consumer;
        }
    }

    pub(super) fn on_fault(&mut self, fault: Fault, route: &RouteCase) {
        self.on_interruption(route);
        // A quorum queue reorders returned messages if a consumer with a smaller prefetch takes and returns some.
        self.may_reorder |=
            fault == Fault::OtherConsumer && route.queue.is_quorum && route.settings.direction == Direction::ToMsmq;
    }

    pub(super) fn on_action(&mut self, action: Action, route: &RouteCase) {
        let settings = route.settings;
        match action {
            Action::Kill | Action::DropConnections => self.on_interruption(route),
            Action::KillAndLoseDisk => {
                self.on_interruption(route);
                self.may_lose |= !self.is_always_confirmed;
                self.may_repeat |= settings.ledger.is_none();
                self.may_lose_reused_ids = route.workload.ids == Ids::Mixed;
                self.may_lose_kept = true;
            }
            Action::KillBroker => {
                self.on_interruption(route);
                // A classic queue does not store express messages, and RabbitMQ dead-letters at most once.
                let is_express = settings.direction == Direction::ToAmqp && settings.delivery == "express";
                self.may_lose |= is_express && !route.queue.is_quorum;
                self.may_lose_kept = true;
            }
            // The sender changes to another bridge, which does not know what this one has published.
            Action::Stop | Action::Restart(_) => {
                self.may_repeat |= self.has_several_bridges && settings.direction == Direction::ToAmqp;
            }
            Action::Reload(_) | Action::Purge | Action::Replay => {}
        }
    }

    pub(super) fn on_change(&mut self, change: Change, before: Settings, route: &RouteCase) {
        let after = route.settings;
        self.has_changed_destination |= before.destination != after.destination;
        // A sender that has moved to another bridge leaves its stored messages behind.
        self.may_reorder |= self.is_always_confirmed && !after.is_confirmed() && self.has_several_bridges;
        self.is_always_confirmed &= after.is_confirmed();
        if after.direction == Direction::ToMsmq {
            self.may_repeat |= before.ledger != after.ledger || before.is_amqp10 != after.is_amqp10;
            // Order holds within one queue and priority, and while the prefetch does not fall.
            self.may_reorder |=
                matches!(change, Change::Source | Change::Destination | Change::Delivery | Change::Window);
        }
    }
}
