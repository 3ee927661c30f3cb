//! Holds a route to the promise that `mqbridge check --json` prints: a message may be lost, repeated or overtaken only if
//! an event has happened that the promise names for that.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::case::{Action, Case, Change, Direction, Fault, Ids, RouteCase, Settings};

#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Promise {
    /// The lists of all promises that the route has had, by their fields.
    printed: BTreeMap<String, BTreeSet<String>>,
    events: BTreeSet<&'static str>,
    /// Whether RabbitMQ has crashed. It passes a message that expires there to its dead-letter queue at most once.
    has_broker_crashed: bool,
    /// Whether the route has been `"confirmed"` all the time.
    pub(super) is_always_confirmed: bool,
    has_changed_destination: bool,
    has_several_bridges: bool,
}

impl Promise {
    pub(super) fn new(case: &Case, route: &RouteCase) -> Self {
        let (is_always_confirmed, has_several_bridges) = (route.settings.is_confirmed(), case.bridges > 1);
        let mut promise = Self { is_always_confirmed, has_several_bridges, ..Self::default() };
        if route.settings.direction == Direction::ToMsmq {
            promise.note("second-bridge", has_several_bridges);
            promise.note("no-single-active-consumer", has_several_bridges && !route.queue.has_single_active_consumer);
            promise.note("reused-id", has_several_bridges && route.workload.ids == Ids::Mixed);
            if case.has_short_consumer_timeout {
                promise.on_failure(route);
            }
        }
        promise
    }

    /// Adds the promise of the route's current settings. Messages in transit may still have an earlier one.
    pub(super) fn add_printed(&mut self, promise: &Value) {
        for field in ["loss", "loss_of_kept", "duplicates", "reordering"] {
            let risks = promise[field].as_array().unwrap().iter().map(|risk| risk.as_str().unwrap().to_owned());
            self.printed.entry(field.to_owned()).or_default().extend(risks);
        }
    }

    /// Returns the events that have happened, and that this field of the promise names.
    fn excuses(&self, field: &str) -> impl Iterator<Item = &str> {
        self.printed.get(field).into_iter().flatten().map(String::as_str).filter(|risk| self.events.contains(risk))
    }

    pub(super) fn may_lose(&self) -> bool {
        self.excuses("loss").any(|risk| risk != "reused-id")
    }

    /// Whether Windows may drop those messages that have the same MSMQ id as another.
    pub(super) fn may_lose_reused_ids(&self) -> bool {
        self.excuses("loss").any(|risk| risk == "reused-id")
    }

    pub(super) fn may_lose_kept(&self) -> bool {
        self.has_broker_crashed || self.excuses("loss_of_kept").next().is_some()
    }

    pub(super) fn may_repeat(&self) -> bool {
        self.excuses("duplicates").next().is_some()
    }

    pub(super) fn may_reorder(&self) -> bool {
        self.excuses("reordering").next().is_some()
    }

    /// Whether messages in doubt may have gone to a destination that no bridge knows any more.
    pub(super) fn may_need_resend(&self) -> bool {
        self.has_changed_destination && self.events.contains("disk-lost")
    }

    pub(super) fn note(&mut self, event: &'static str, has_happened: bool) {
        self.events.extend(has_happened.then_some(event));
    }

    /// Handles a failure after which one side may not know what the other has received.
    fn on_failure(&mut self, route: &RouteCase) {
        self.note("failure", true);
        self.note("failover", self.has_several_bridges);
        self.note("missing-id", route.workload.ids != Ids::Unique);
        self.note("no-single-active-consumer", !route.queue.has_single_active_consumer);
    }

    pub(super) fn on_fault(&mut self, fault: Fault, route: &RouteCase) {
        self.on_failure(route);
        // A quorum queue reorders returned messages if a consumer with a smaller prefetch takes and returns some.
        self.note("other-consumer", fault == Fault::OtherConsumer && route.queue.is_quorum);
    }

    pub(super) fn on_action(&mut self, action: Action, route: &RouteCase) {
        let (settings, is_to_amqp) = (route.settings, route.settings.direction == Direction::ToAmqp);
        match action {
            Action::Kill | Action::DropConnections => self.on_failure(route),
            Action::KillAndLoseDisk => {
                self.on_failure(route);
                self.note("disk-lost", true);
                self.note("reused-id", route.workload.ids == Ids::Mixed);
            }
            Action::KillBroker => {
                self.on_failure(route);
                // A quorum queue stores express messages too.
                self.note("express", is_to_amqp && settings.delivery == "express" && !route.queue.is_quorum);
                self.has_broker_crashed = true;
            }
            // The sender changes to another bridge.
            Action::Stop | Action::Restart(_) => {
                self.note("second-bridge", self.has_several_bridges && self.is_always_confirmed);
            }
            Action::Reload(_) | Action::Purge | Action::Replay => {}
        }
    }

    pub(super) fn on_change(&mut self, change: Change, before: Settings, route: &RouteCase) {
        let after = route.settings;
        self.has_changed_destination |= before.destination != after.destination;
        // A sender that has moved to another bridge comes back to the first.
        self.note("second-bridge", self.is_always_confirmed && !after.is_confirmed() && self.has_several_bridges);
        self.is_always_confirmed &= after.is_confirmed();
        self.note("source-changed", before.ledger != after.ledger || before.is_amqp10 != after.is_amqp10);
        self.note(
            "route-changed",
            matches!(change, Change::Source | Change::Destination | Change::Delivery | Change::Window),
        );
    }
}
