//! The problems that refused messages show. Each lasts until an operator has taken the last of its messages. If the bridge
//! keeps none, it lasts until a reload changes what refused them, or for an hour.

use super::Problem;
use super::kept::kept_as;
use super::observations::Observations;
use crate::bridge::operator::status::BridgeView;
use crate::bridge::operator::status::refusals::RECENT;
use crate::bridge::routes::active_routes::ActiveRoutes;
use crate::telemetry::refusal_causes::{Dependency, EXPIRED, RefusalGroup};
use crate::text::{counted, span};

impl BridgeView {
    /// Returns the refusals that need attention, the latest first.
    pub(crate) fn open_refusals(&self) -> Vec<RefusalGroup> {
        let (active, now) = (self.active_routes.now(), self.clock.now());
        let mut groups = self.services.counters.refusal_causes.sample(|group| {
            // A repeated message is counted twice, and one whose stored reason has changed does not find its group.
            group.limit_kept(self.kept_by(&group.route).unwrap_or(group.kept));
            let is_empty =
                |name: &String| self.store.find(name).is_none_or(|queue| self.store.depth(queue).messages == 0);
            if group.needs_replay() && group.queues.iter().all(is_empty) {
                group.limit_kept(0);
            }
            // A reload can be undone, but a sender's clock stays right until its next message expires.
            group.is_corrected =
                group.is_corrected && group.cause.outcome == EXPIRED || !self.still_applies(group, &active);
            let is_recent = now.saturating_since(*group.last.get_or_insert(now)) < RECENT;
            let is_handled = group.released > 0 && group.left_with_sender == 0;
            group.needs_replay() || is_recent && !group.is_corrected && !is_handled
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
                let found = group.sender.map(|peer| self.internal.admission.find(name, peer.local.ip()));
                return found.is_none_or(|found| found.is_err_and(|again| again.code().reason == group.cause.outcome));
            }
            Dependency::Keys => {
                let keys: Vec<_> = self.decryptor.stats().private_keys.into_iter().map(|key| key.fingerprint).collect();
                format!("{:?}", (keys, route.map(|route| route.config.from.key_forms)))
            }
            // Every reload reads these again, and only the next message shows whether that helped.
            Dependency::Directory => {
                let is_read =
                    self.directory.is_some() || route.is_some_and(|route| !route.config.from.trust.is_empty());
                format!("{:?}", is_read.then(|| self.services.counters.reloads().0))
            }
            Dependency::ReturnRoute => {
                let route = active.return_routes.iter().find(|route| route.config.name == group.route);
                format!("{:?}", route.map(|route| &route.config))
            }
        };
        *group.dependency_state.get_or_insert_with(|| state.clone()) == state
    }
}

pub(super) fn problem(group: &RefusalGroup, seen: &Observations) -> Problem {
    let RefusalGroup { route, cause, kept, released, discarded, left_with_sender, .. } = group;
    let (why, remedy) = cause.in_words();
    let from = group.sender.map_or_default(|peer| {
        let sender = seen.peer(peer.queue_manager, peer.address.ip());
        format!(" from {sender}{}", if group.has_other_senders { " and others" } else { "" })
    });
    let failed = format!("{}{from} failed", counted(kept + released + discarded, "message"));
    let mut effect = match (*kept, *discarded) {
        (0, 0) => format!("transactional messages{from} wait on the sending machine"),
        (kept, 0) if *released > 0 => format!("{failed} ({kept} can still be replayed)"),
        (_, 0) => format!("{failed} (can be replayed)"),
        (0, _) if *released == 0 => format!("{failed} (discarded)"),
        (kept, discarded) => format!("{failed} ({kept} to replay, {discarded} discarded)"),
    };
    let last = group.last.unwrap_or(seen.now);
    let ago = seen.now.saturating_since(last).as_secs();
    if ago >= 60 {
        effect = format!("{effect}, the last {} ago", span(ago));
    }
    let routes = if route.is_empty() { Vec::new() } else { vec![route.clone()] };
    let remedy = match (group.is_corrected, group.needs_replay()) {
        (true, _) => "the cause may be corrected by now, so replay the failed messages".to_owned(),
        (false, true) => format!("{remedy}; then replay the failed messages"),
        (false, false) if *discarded > 0 => format!("{remedy}; then have the discarded messages sent again"),
        (false, false) => remedy.to_owned(),
    };
    let mut problem = Problem::new("refused", why, &effect, &remedy).of_routes(routes).identified_by(&[route, why]);
    let mut queues = seen.queues.iter().filter(|queue| group.needs_replay() && group.queues.contains(&queue.name));
    let command = queues.clone().find_map(|queue| seen.route_replay.get(route).or(seen.replay.get(&queue.name)));
    problem.replay.extend(command.cloned());
    // It stays the same problem when only its messages are left.
    if let Some(kind) = queues.find_map(kept_as).filter(|_| group.is_corrected || seen.now >= last + RECENT) {
        kind.clone_into(&mut problem.kind);
    }
    problem.facts.count = Some(kept + released + discarded + left_with_sender);
    problem.facts.has_kept_messages = group.needs_replay();
    problem.facts.lapses_at = (!group.needs_replay()).then_some(last + RECENT);
    problem
}
