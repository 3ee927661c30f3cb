//! The problems that refused messages show. Each lasts until a reload changes what refused them, or for an hour.

use super::Problem;
use crate::bridge::routes::active_routes::ActiveRoutes;
use crate::bridge::status::BridgeView;
use crate::bridge::status::refusals::RECENT;
use crate::mqqb::Moment;
use crate::telemetry::refusal_causes::{Dependency, RefusalGroup};
use crate::telemetry::text::{counted, span};

impl BridgeView {
    /// Returns the refusals whose cause is still there, the latest first.
    pub(crate) fn open_refusals(&self) -> Vec<RefusalGroup> {
        let (active, now) = (self.active_routes.now(), self.clock.now());
        let mut groups = self.counters.refusal_causes.sample(|group| {
            // One cause can cover several destinations, so not every message that leaves finds its group.
            group.limit_kept(self.kept_by(&group.route).unwrap_or(group.kept));
            let last = *group.last.get_or_insert(now);
            now.saturating_since(last) < RECENT && self.still_applies(group, &active)
        });
        groups.sort_by_key(|group| std::cmp::Reverse(group.last));
        groups
    }

    fn still_applies(&self, group: &mut RefusalGroup, active: &ActiveRoutes) -> bool {
        let route = active.routes.by_name(&group.route);
        if let Some(setting) = &group.cause.setting
            && !route.is_some_and(|route| setting.is_same_in(&route.config))
        {
            return false;
        }
        let state = match &group.cause.dependency {
            Dependency::Nothing => return true,
            Dependency::Destination(name) => {
                let found = group.sender.map(|peer| self.admission.find(name, peer.local.ip()));
                return found.is_none_or(|found| found.is_err_and(|again| again.terms().reason == group.cause.outcome));
            }
            Dependency::Keys => {
                let keys: Vec<_> =
                    self.decryptor.figures().private_keys.into_iter().map(|key| key.fingerprint).collect();
                format!("{:?}", (keys, route.map(|route| route.key_forms())))
            }
            // Every reload reads these again, and only the next message shows whether that helped.
            Dependency::Directory => {
                let is_read =
                    self.directory.is_some() || route.is_some_and(|route| !route.config.from.trust.is_empty());
                format!("{:?}", is_read.then(|| self.counters.reloads().0))
            }
            Dependency::ReturnRoute => {
                let route = active.return_routes.iter().find(|route| route.config.name == group.route);
                format!("{:?}", route.map(|route| (&route.config, &route.options)))
            }
        };
        *group.dependency_state.get_or_insert_with(|| state.clone()) == state
    }
}

pub(super) fn problem(group: &RefusalGroup, now: Moment) -> Problem {
    let RefusalGroup { route, cause, kept, released, discarded, left_with_sender, .. } = group;
    let (why, remedy) = cause.in_words();
    let from = group.sender_address().map_or_else(String::new, |address| {
        format!(" from {address}{}", if group.has_other_senders { " and others" } else { "" })
    });
    let failed = format!("{}{from} failed", counted(kept + released + discarded, "message"));
    let mut effect = match (*kept, *discarded) {
        (0, 0) if *released > 0 => format!("{failed} (since replayed or removed)"),
        (kept, 0) if *released > 0 => format!("{failed} ({kept} can still be replayed)"),
        (0, 0) => format!("they stay with their sender{}", from.replacen(" from", "", 1)),
        (_, 0) => format!("{failed} (can be replayed)"),
        (0, _) if *released == 0 => format!("{failed} (discarded)"),
        (kept, discarded) => format!("{failed} ({kept} to replay, {discarded} discarded)"),
    };
    let last = group.last.unwrap_or(now);
    let ago = now.saturating_since(last).as_secs();
    if ago >= 60 {
        effect = format!("{effect}, the last {} ago", span(ago));
    }
    let routes = if route.is_empty() { Vec::new() } else { vec![route.clone()] };
    let mut problem = Problem::new("refused", why, &effect, remedy).of_routes(routes).identified_by(&[route, why]);
    problem.facts.count = Some(kept + released + discarded + left_with_sender);
    problem.facts.has_kept_messages = *kept > 0;
    problem.facts.lapses_at = Some(last + RECENT);
    problem
}
