//! Faults of several bridges that are known and not yet fixed. A seed that meets one is reported, but does not fail.

use super::Violation;
use super::audit::REFUSED;
use super::world::World;

const NO_ACTIVE_CONSUMER: &str = "a ledger, and no single active consumer";

impl World<'_> {
    pub(super) fn known_fault(&self, violation: &Violation) -> Option<&'static str> {
        if let Violation::Truth(text) = violation {
            let is_deposed = text.contains("has taken over the route")
                && self
                    .routes
                    .iter()
                    .any(|it| it.case.settings.ledger.is_some() && !it.case.queue.has_single_active_consumer);
            return is_deposed.then_some(NO_ACTIVE_CONSUMER);
        }
        let route = &self.routes[violation.route()?];
        let (settings, promise, are_several) = (route.case.settings, route.promise, self.hosts.len() > 1);
        let has_ledger = |route: &&super::world::Route| route.case.settings.ledger.is_some();
        let sharing =
            self.routes.iter().filter(has_ledger).filter(|it| it.case.settings.destination == settings.destination);
        let is_unordered = are_several && !route.case.queue.has_single_active_consumer;
        let is_unanswered = |line: &serde_json::Value| line["reason"].to_string().contains("no order acknowledgment");
        match violation {
            _ if route.sender.is_some() => None,
            Violation::Order(..) if is_unordered => Some("several bridges, and no single active consumer"),
            Violation::Order(..) if are_several && !promise.is_always_confirmed => {
                Some("several bridges, and \"safe\"")
            }
            _ if is_unordered && settings.ledger.is_some() => Some(NO_ACTIVE_CONSUMER),
            Violation::Duplicates(..) if promise.was_interrupted && sharing.count() > 1 => {
                Some("two ledgers for one queue on Windows")
            }
            Violation::Duplicates(..) | Violation::Progress(..)
                if self.events("takeover_failed").iter().any(is_unanswered) =>
            {
                Some("a takeover was given up")
            }
            Violation::Duplicates(..) if are_several && promise.has_changed_destination => {
                Some("bridges with different destinations")
            }
            Violation::Loss(_, fate) if fate.starts_with(REFUSED) && are_several && settings.ledger.is_some() => {
                Some("a refusal after a takeover")
            }
            _ => None,
        }
    }
}
