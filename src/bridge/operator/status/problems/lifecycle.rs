//! Decides when the log opens, repeats and closes a problem. A state machine without I/O or clock.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use msmq::Moment;

use super::Problem;
use crate::text::without_numbers;

/// A problem opens once it has lasted this long, so that a reconnect or a reload opens none.
const OPEN_AFTER: Duration = Duration::from_secs(1);
/// The same for a state that is normal after a start or an outage.
const OPEN_TRANSIENT_AFTER: Duration = Duration::from_secs(10);

/// A problem closes once it has been gone for this long. The time doubles whenever the problem returns soon, so that
/// one that comes and goes stays open.
const CLOSE_AFTER: Duration = Duration::from_secs(2);
const MAX_CLOSE_AFTER: Duration = Duration::from_mins(2);
const SOON: Duration = Duration::from_mins(5);

/// The ages at which a problem is repeated, and the interval after the last one.
const REMINDERS: [Duration; 4] =
    [Duration::from_mins(2), Duration::from_mins(15), Duration::from_hours(1), Duration::from_hours(4)];
const LATER_REMINDERS: Duration = Duration::from_hours(12);
/// Failed messages are not urgent, so the operator gets this long to repair them without a reminder.
const REPAIR_TIME: Duration = Duration::from_hours(1);

/// How often a problem is repeated early because it has a new remedy.
const MAX_REMEDIES: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct ProblemTracker {
    tracked: BTreeMap<String, Tracked>,
    /// When each recent problem closed, and how long it had to be gone for that.
    closed: BTreeMap<String, (Moment, Duration)>,
    opened: u64,
}

#[derive(Debug)]
struct Tracked {
    problem: Problem,
    since: Moment,
    open_after: Duration,
    close_after: Duration,
    /// The number of reloads when the problem was last seen.
    reloads: u64,
    /// Its messages at the last two times that it was seen. They may have moved right after it was last seen.
    flows: [Flow; 2],
    gone_since: Option<Moment>,
    open: Option<Open>,
}

#[derive(Debug)]
struct Open {
    identity: Identity,
    next_reminder: Duration,
    remedies: Vec<String>,
}

/// The messages that a problem stops.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Flow {
    pub(crate) waiting: u64,
    /// Grows whenever one is delivered.
    pub(crate) delivered: u64,
}

/// What the lines of a problem have in common, so that a collector can match them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) number: u64,
    pub(crate) kind: String,
    pub(crate) subject: Option<String>,
    pub(crate) route: Option<String>,
}

/// A line for the log.
#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) identity: Identity,
    pub(crate) problem: Problem,
    pub(crate) step: Step,
    pub(crate) duration: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Opened,
    Continues,
    Closed(Ending),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    Resolved,
    /// It ended with a reload.
    Reloaded,
    /// Its messages have expired or were removed, so nothing shows whether its cause is gone.
    Emptied,
    /// Nothing more has happened for an hour.
    Quiet,
    /// Another problem has taken its place, so messages still wait.
    Replaced,
}

impl ProblemTracker {
    /// Takes the current problems and the number of reloads so far. Returns what to log.
    pub(crate) fn observe(
        &mut self,
        now: Moment,
        problems: Vec<Problem>,
        reloads: u64,
        flow_of: impl Fn(&Problem) -> Flow,
    ) -> Vec<Change> {
        self.closed.retain(|_, (at, _)| now.saturating_since(*at) < SOON);
        let order: Vec<_> = problems.iter().map(|problem| problem.facts.key.clone()).collect();
        for problem in problems {
            self.track(now, flow_of(&problem), problem, reloads);
        }
        let mut changes = self.close_missing(now, &order.iter().collect(), reloads, flow_of);
        for key in &order {
            changes.extend(self.tracked.get_mut(key).and_then(|tracked| tracked.advance(now, &mut self.opened)));
        }
        changes
    }

    /// Returns whether a problem is about to open or close.
    pub(crate) fn is_changing(&self) -> bool {
        self.tracked.values().any(|tracked| tracked.open.is_none() || tracked.gone_since.is_some())
    }

    pub(crate) fn open_count(&self) -> usize {
        self.tracked.values().filter(|tracked| tracked.open.is_some()).count()
    }

    /// Returns the problems that explain a backlog.
    pub(crate) fn blocking(&self) -> impl Iterator<Item = &Problem> {
        self.tracked.values().map(|tracked| &tracked.problem).filter(|problem| problem.facts.stops_messages)
    }

    fn track(&mut self, now: Moment, flow: Flow, problem: Problem, reloads: u64) {
        // Routes report a lost connection for a moment after it is back.
        let follows_outage = problem.facts.connector.as_ref().is_some_and(|name| self.has_connector_problem(name));
        let open_after = if problem.facts.is_transient || follows_outage { OPEN_TRANSIENT_AFTER } else { OPEN_AFTER };
        if let Some(tracked) = self.tracked.get_mut(&problem.facts.key) {
            if tracked.problem.facts.is_transient {
                tracked.open_after = open_after;
            } else if problem.facts.is_transient {
                // A new attempt, as after a reload, says less than the last failure.
                tracked.gone_since = None;
                return;
            }
            if let Some(open) = &mut tracked.open {
                open.identity.follow(&problem);
            }
            (tracked.problem, tracked.reloads, tracked.gone_since) = (problem, reloads, None);
            tracked.flows = [tracked.flows[1], flow];
            return;
        }
        let before = self.closed.get(&problem.facts.key);
        let close_after = before.map_or(CLOSE_AFTER, |(_, before)| MAX_CLOSE_AFTER.min(*before * 2));
        let key = problem.facts.key.clone();
        let tracked = Tracked {
            problem,
            since: now,
            open_after,
            close_after,
            reloads,
            flows: [flow; 2],
            gone_since: None,
            open: None,
        };
        self.tracked.insert(key, tracked);
    }

    fn has_connector_problem(&self, name: &str) -> bool {
        let tracked = self.tracked.get(&format!("connector\n{name}"));
        tracked.is_some_and(|tracked| tracked.open.is_some())
    }

    fn close_missing(
        &mut self,
        now: Moment,
        present: &HashSet<&String>,
        reloads: u64,
        flow_of: impl Fn(&Problem) -> Flow,
    ) -> Vec<Change> {
        let is_over = |key: &String, tracked: &mut Tracked| {
            if present.contains(key) {
                return false;
            }
            let gone_since = *tracked.gone_since.get_or_insert(now);
            tracked.open.is_none() || now.saturating_since(gone_since) >= tracked.close_after
        };
        let over: Vec<_> = self.tracked.extract_if(.., is_over).collect();
        let mut changes = Vec::new();
        for (key, Tracked { problem, since, close_after, reloads: reloads_before, flows, gone_since, open, .. }) in over
        {
            let (Some(Open { identity, .. }), Some(end)) = (open, gone_since) else { continue };
            let (before, after) = (flows[0], flow_of(&problem));
            let mut others = self.tracked.values().filter(|other| other.gone_since.is_none());
            let ending = if problem.facts.stops_messages && others.any(|other| replaces(&other.problem, &problem)) {
                Ending::Replaced
            } else if problem.facts.lapses_at.is_some_and(|at| at <= end) {
                Ending::Quiet
            } else if flows.iter().any(|flow| flow.waiting > 0)
                && after.waiting == 0
                && after.delivered == before.delivered
            {
                Ending::Emptied
            } else if reloads == reloads_before || problem.facts.has_kept_messages {
                Ending::Resolved
            } else {
                Ending::Reloaded
            };
            self.closed.insert(key, (now, close_after));
            changes.push(Change {
                identity,
                problem,
                step: Step::Closed(ending),
                duration: end.saturating_since(since),
            });
        }
        changes
    }
}

/// Returns whether `new` stops the messages that `old` has stopped.
fn replaces(new: &Problem, old: &Problem) -> bool {
    let overlap = |one: &[String], other: &[String]| {
        let other: HashSet<_> = other.iter().collect();
        one.iter().any(|name| other.contains(name))
    };
    let stops_the_same = overlap(&old.routes, &new.routes)
        // The messages for a destination go back to the broker when their routes' connector fails.
        || overlap(&old.sending_routes, &new.routes)
        || overlap(&old.facts.destinations, &new.facts.destinations);
    // A connector that is back has recovered, whatever its routes meet next.
    old.kind != "connector"
        && !new.facts.is_transient
        && (new.facts.stops_messages && stops_the_same || overlap(&old.facts.queues, &new.facts.queues))
}

impl Identity {
    fn of(number: u64, kind: &str, problem: &Problem) -> Self {
        let route = problem.subject.clone().filter(|_| problem.routes.len() == 1 && !problem.facts.prefix.is_empty());
        Self { number, kind: kind.to_owned(), subject: problem.subject.clone(), route }
    }

    /// Names another route if the problem's own has recovered or was renamed.
    fn follow(&mut self, problem: &Problem) {
        if self.route.as_ref().is_some_and(|route| !problem.routes.contains(route)) {
            *self = Self::of(self.number, &self.kind, problem);
        }
    }
}

impl Tracked {
    /// Opens or repeats a problem that is present, if that is due.
    fn advance(&mut self, now: Moment, opened: &mut u64) -> Option<Change> {
        let (problem, duration) = (&self.problem, now.saturating_since(self.since));
        let remedy = without_numbers(problem.remedy.as_deref().unwrap_or_default());
        let step = match &self.open {
            None if duration >= self.open_after => Step::Opened,
            Some(_) if problem.facts.has_kept_messages && duration < REPAIR_TIME => return None,
            Some(open) if duration >= open.next_reminder => Step::Continues,
            Some(open) if open.remedies.len() < MAX_REMEDIES && !open.remedies.contains(&remedy) => Step::Continues,
            _ => return None,
        };
        let open = self.open.get_or_insert_with(|| {
            *opened += 1;
            let identity = Identity::of(*opened, &problem.kind, problem);
            Open { identity, next_reminder: Duration::ZERO, remedies: Vec::new() }
        });
        if duration >= open.next_reminder {
            open.next_reminder =
                REMINDERS.into_iter().find(|age| *age > duration).unwrap_or(duration + LATER_REMINDERS);
        }
        if open.remedies.len() < MAX_REMEDIES && !open.remedies.contains(&remedy) {
            open.remedies.push(remedy);
        }
        Some(Change { identity: open.identity.clone(), problem: problem.clone(), step, duration })
    }
}
