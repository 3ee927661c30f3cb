//! The task that reports the state of the bridge in the log: readiness, problems, summaries and the heartbeat.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use msmq::Moment;
use msmq::net::Stop;

use super::BridgeView;
use super::problems::lifecycle::{Change, Ending, Flow, Identity, ProblemTracker, Step};
use super::problems::{Audience, Problem};
use super::summary::{self, Summaries};
use crate::bridge::operator::queue_admin::QueueKind;
use crate::bridge::services::queue_names::PREFIX;
use crate::bridge::services::route_state::RouteState;
use crate::store::QueueId;
use crate::telemetry::wait::Awaited;
use crate::text::{counted, exact_span, span};

/// A check takes time for each route and each stopped destination, so a bridge with thousands checks less often.
const ROUTES_PER_SECOND: usize = 500;

/// The messages that wait in some queues.
#[derive(Clone, Copy, Debug, Default)]
struct Backlog {
    messages: u64,
    oldest_seconds: u64,
}

/// The most routes that have started so far, and when the last one did.
#[derive(Debug)]
struct StartProgress {
    started_routes: usize,
    at: Moment,
}

impl StartProgress {
    /// Counts from the last route, because a busy broker can take minutes to create the queues of many.
    const TIMEOUT: Duration = Duration::from_mins(1);

    fn has_stalled(&mut self, started_routes: usize, now: Moment) -> bool {
        if started_routes > self.started_routes {
            *self = Self { started_routes, at: now };
        }
        now.saturating_since(self.at) >= Self::TIMEOUT
    }
}

pub(super) async fn run(view: Arc<BridgeView>, mut shutdown: Stop) {
    let (mut tracker, mut summaries) = (ProblemTracker::default(), Summaries::default());
    let start = view.clock.now();
    let (mut last_heartbeat, mut next_summary) = (start, start + summary::EVERY);
    loop {
        let destinations: usize = tracker.blocking().map(|problem| problem.facts.destinations.len()).sum();
        let work = view.route_count() + destinations;
        let pause = if tracker.is_changing() { 1 } else { (work / ROUTES_PER_SECOND).max(1) };
        let wake = view.clock.now() + Duration::from_secs(pause as u64);
        let check = async {
            view.clock
                .sleep_until(wake.min(next_summary).min(last_heartbeat + view.active_routes.now().heartbeat))
                .await;
            // A reload during the check counts as later, so that it gets the credit for what it ends.
            let (reloads, view) = (view.services.counters.reloads().0, Arc::clone(&view));
            tokio::task::spawn_blocking(move || (view.problems(Audience::Operator), reloads)).await
        };
        let checked = tokio::select! {
            checked = check => checked,
            () = shutdown.requested() => break,
        };
        // The check was cancelled with the runtime, or has panicked, which is reported.
        let Ok((problems, reloads)) = checked else { continue };
        let (now, active) = (view.clock.now(), view.active_routes.now());
        for change in tracker.observe(now, problems, reloads, |problem| view.flow_of(problem)) {
            view.log_change(&change);
        }
        if now >= next_summary {
            summaries.log(&view, &tracker);
            next_summary = now + summary::EVERY;
        }
        if now >= last_heartbeat + active.heartbeat {
            view.log_heartbeat(tracker.open_count());
            last_heartbeat = now;
        }
    }
    summaries.finish();
    summaries.log(&view, &tracker);
}

impl BridgeView {
    /// Waits until the bridge is ready, and logs that.
    pub(crate) async fn announce_ready(self: Arc<Self>) {
        let mut progress = StartProgress { started_routes: 0, at: self.started };
        let mut pause = Duration::from_millis(20);
        let listen = loop {
            self.clock.sleep(pause).await;
            let view = Arc::clone(&self);
            let check = move || {
                let (routes, return_routes) = view.route_states();
                let connectors = view.connectors(&view.active_routes.now(), Audience::Anyone);
                (view.not_ready(&routes, &return_routes).is_empty(), routes, return_routes, connectors)
            };
            if let Ok((is_ready, routes, return_routes, connectors)) = tokio::task::spawn_blocking(check).await {
                // The bridge counts as ready while routes create their queues, or optional ones first connect.
                let from_msmq = routes.iter().map(|route| (&route.state, &route.metrics));
                let all = from_msmq.chain(return_routes.iter().map(|route| (&route.state, &route.metrics)));
                let (waiting, started): (Vec<_>, Vec<_>) =
                    all.partition(|(state, _)| *state == RouteState::Waiting.word());
                let has_stalled = progress.has_stalled(started.len(), self.clock.now());
                let is_starting = waiting.iter().any(|(_, route)| route.not_ready.is_empty())
                    || connectors.iter().any(|connector| connector.peer.is_none() && connector.reason.is_none());
                if is_ready && (!is_starting || has_stalled) {
                    break self.ports.now().listen.clone();
                }
            }
            let longest = (self.route_count() / ROUTES_PER_SECOND).max(1);
            pause = (pause * 5 / 4).min(Duration::from_secs(longest as u64));
        };
        let routes = self.route_count();
        let address = (!listen.is_empty()).then(|| listen.join(", "));
        let place = address.as_ref().map_or_default(|address| format!(" on {address}"));
        tracing::info!(
            event = "ready",
            routes,
            address = address.as_deref(),
            "the bridge is ready{place} with {}",
            counted(routes, "route")
        );
    }

    fn route_count(&self) -> usize {
        let active = self.active_routes.now();
        active.routes.entries().len() + active.return_routes.len()
    }

    pub(in crate::bridge) fn log_heartbeat(&self, problems: usize) {
        let active = self.active_routes.now();
        let counters = active.routes.entries().iter().map(|route| &route.counters);
        let counters = counters.chain(active.return_routes.iter().map(|route| &route.counters));
        let is_on_its_way = |name: &str| {
            matches!(QueueKind::of(name, &self.internal.admission), QueueKind::Route | QueueKind::Outgoing)
        };
        let queues = self.store.occupied_queues().into_iter().filter(|(name, _)| is_on_its_way(name));
        let Backlog { messages, oldest_seconds } = self.backlog(queues.map(|(_, queue)| queue));
        tracing::info!(
            event = "heartbeat",
            routes = self.route_count(),
            problems,
            received_messages = counters.map(|counters| counters.read().received()).sum::<u64>(),
            queue_messages = messages,
            queue_oldest_seconds = oldest_seconds,
            "running; {}, {} waiting",
            counted(problems, "problem"),
            counted(messages, "message")
        );
    }

    fn backlog(&self, queues: impl Iterator<Item = QueueId>) -> Backlog {
        let backlogs = self.store.backlogs(queues, self.clock.unix_now());
        backlogs.into_iter().fold(Backlog::default(), |sum, (depth, age)| Backlog {
            messages: sum.messages + depth.messages,
            oldest_seconds: sum.oldest_seconds.max(age.unwrap_or(0)),
        })
    }

    /// Returns the queues in which messages wait because of a problem.
    fn queues_of(&self, problem: &Problem) -> Vec<QueueId> {
        let active = self.active_routes.now();
        let of_routes = problem.routes.iter().filter_map(|name| Some(active.routes.by_name(name)?.queue));
        let destinations = problem.facts.destinations.iter();
        of_routes.chain(destinations.filter_map(|name| self.store.find(&format!("{PREFIX}{name}")))).collect()
    }

    /// Returns what waits in the bridge because of a problem.
    fn backlog_of(&self, problem: &Problem) -> Option<Backlog> {
        problem.facts.stops_messages.then(|| self.backlog(self.queues_of(problem).into_iter()))
    }

    /// Returns the messages of a problem that only messages can show. A connection shows by itself that it is back.
    fn flow_of(&self, problem: &Problem) -> Flow {
        if !problem.facts.stops_messages || problem.kind == "connector" {
            return Flow::default();
        }
        let balance = self.services.balances.of("", &self.queues_of(problem));
        let (active, routes) = (self.active_routes.now(), problem.routes.iter().collect::<HashSet<_>>());
        let waits = active
            .return_routes
            .iter()
            .filter(|route| problem.kind == "route-stalled" && routes.contains(&route.config.name));
        let in_bridge = Flow { waiting: balance.waiting, delivered: balance.delivered };
        waits.map(|route| route.counters.wait.read()).fold(in_bridge, |sum, wait| {
            let in_broker = if let Some(Awaited::Delivery(ready)) = wait.awaited { ready.into() } else { 0 };
            Flow { waiting: sum.waiting + in_broker, delivered: sum.delivered + wait.progress }
        })
    }

    fn log_change(&self, Change { identity, problem, step, duration }: &Change) {
        let (duration_s, prefix) = (duration.as_secs(), &problem.facts.prefix);
        if let Step::Closed(ending) = step {
            return log_closed(identity, problem, *ending, duration_s);
        }
        let Identity { number, kind, subject, route } = identity;
        let Problem { cause, effect, remedy, reason, replay, facts, .. } = problem;
        let (backlog, count, replay, sentence) =
            (self.backlog_of(problem), facts.count, replay.first(), problem.sentence());
        let (queue_messages, queue_oldest_seconds) = backlog.map(|it| (it.messages, it.oldest_seconds)).unzip();
        let text = if *step == Step::Opened {
            sentence
        } else {
            let waiting = backlog.filter(|backlog| backlog.messages > 0).map(|backlog| {
                format!(
                    " ({} waiting, the oldest for {})",
                    counted(backlog.messages, "message"),
                    span(backlog.oldest_seconds)
                )
            });
            let rest = sentence.strip_prefix(prefix).unwrap_or(&sentence);
            format!("{prefix}for {} now: {rest}{}", exact_span(duration_s), waiting.unwrap_or_default())
        };
        // `tracing` needs the level of a call at compile time.
        match (*step == Step::Opened, facts.is_error) {
            (true, false) => tracing::warn!(
                event = "problem_opened",
                problem = number,
                kind,
                subject,
                route,
                cause,
                effect,
                remedy,
                count,
                queue_messages,
                queue_oldest_seconds,
                reason,
                replay,
                "{text}"
            ),
            (true, true) => tracing::error!(
                event = "problem_opened",
                problem = number,
                kind,
                cause,
                effect,
                remedy,
                count,
                reason,
                "{text}"
            ),
            (false, false) => tracing::warn!(
                event = "problem_continues",
                problem = number,
                kind,
                subject,
                route,
                duration_s,
                cause,
                effect,
                remedy,
                count,
                queue_messages,
                queue_oldest_seconds,
                reason,
                replay,
                "{text}"
            ),
            (false, true) => tracing::error!(
                event = "problem_continues",
                problem = number,
                kind,
                duration_s,
                cause,
                effect,
                remedy,
                count,
                reason,
                "{text}"
            ),
        }
    }
}

/// Closes a problem at the level at which it opened.
fn log_closed(identity: &Identity, problem: &Problem, ending: Ending, duration_s: u64) {
    let Identity { number, kind, subject, route } = identity;
    let (prefix, cause, duration) = (&problem.facts.prefix, &problem.cause, exact_span(duration_s));
    let (outcome, how) = match ending {
        // The old state can return only with a restart.
        Ending::Resolved | Ending::Reloaded if kind == "state-lost" => {
            ("resolved", format!("closed after {duration}, because an operator has accepted the loss"))
        }
        Ending::Resolved => ("resolved", format!("resolved after {duration}")),
        // Only the next message shows whether the new setting admits it.
        Ending::Reloaded if problem.facts.lapses_at.is_some() => (
            "reloaded",
            format!(
                "closed after {duration}, because a reload has changed the setting that caused it, and the bridge has \
                 no message to replay"
            ),
        ),
        // The two may only coincide, so the sentence names no cause.
        Ending::Reloaded => ("reloaded", format!("resolved after {duration}, at the time of a reload")),
        Ending::Emptied => (
            "emptied",
            format!(
                "closed after {duration}, because its messages have expired or were removed, but its cause may remain"
            ),
        ),
        Ending::Quiet => ("quiet", format!("closed after {duration}, because it has not recurred for an hour")),
        Ending::Replaced => {
            ("replaced", format!("replaced after {duration} by another one, which mqbridge status shows"))
        }
    };
    let text = format!("{prefix}a problem was {how}; the problem was: {cause}");
    if problem.facts.is_error {
        tracing::error!(event = "problem_closed", problem = number, kind, duration_s, outcome, cause, "{text}");
    } else {
        tracing::warn!(
            event = "problem_closed",
            problem = number,
            kind,
            subject,
            route,
            duration_s,
            outcome,
            cause,
            "{text}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_stalls_only_after_a_minute_without_a_further_route() {
        let at = |seconds| Moment::from_start(Duration::from_secs(seconds));
        let mut progress = StartProgress { started_routes: 0, at: at(0) };
        assert!(!progress.has_stalled(1, at(50)));
        assert!(!progress.has_stalled(2, at(100)));
        assert!(!progress.has_stalled(1, at(159)));
        assert!(progress.has_stalled(2, at(160)), "a route that comes and goes is no progress");
    }
}
