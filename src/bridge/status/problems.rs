//! The list of problems that need an operator's attention. The status page and `mqbridge status` both show exactly this
//! list.

#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::PoisonError;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::BridgeView;
use super::pulls::PullStatus;
use super::refusals::{RECENT, RecentRefusal, explain_refusal};
use super::report::{QueueStatus, StatusReport};
use crate::bridge::queue_admin::QueueKind;
use crate::bridge::queues::outgoing::stall::Stall;
use crate::bridge::queues::outgoing::status::OutgoingStatus;
use crate::bridge::services::balance::RouteBalance;
use crate::bridge::services::queue_names::{PREFIX, REFUSED, UNSENDABLE};
use crate::bridge::services::replay_command::ReplayCommand;
use crate::config::Destination;
use crate::config::problem::Escaped;
use crate::telemetry::text::{counted, span};

/// A stall counts as a problem after this long, which covers the first three resends of transactional messages. The
/// alert `MqbridgeDestinationStalled` has the same threshold.
const STALL_THRESHOLD: Duration = Duration::from_mins(5);

/// The most replay commands that one problem shows. `mqbridge queue list` has all queues.
const MAX_COMMANDS: usize = 10;

/// A problem that needs an operator's attention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Problem {
    /// A stable identifier for scripts. Not an enum, because a newer bridge may report kinds that the client does not
    /// know.
    pub(crate) kind: String,
    /// The route, connector, destination or queue concerned.
    pub(crate) subject: Option<String>,
    /// The description: one line without control characters.
    pub(crate) text: String,
    /// What to do, unless `text` already states it.
    pub(crate) remedy: Option<String>,
    /// The commands that replay the kept messages which the problem is about, one for each queue.
    #[serde(default)]
    pub(crate) replay: Vec<String>,
}

/// The answer to a status request: the released report, the problems, the pulled queues and the balances.
#[derive(Debug, Serialize, Deserialize)]
#[serde(from = "ReceivedStatus")]
pub(crate) struct FullStatus {
    #[serde(flatten)]
    pub(crate) report: StatusReport,
    pub(crate) problems: Vec<Problem>,
    pub(crate) pulls: Vec<PullStatus>,
    pub(crate) balances: Vec<RouteBalance>,
}

#[derive(Deserialize)]
struct ReceivedStatus {
    #[serde(flatten)]
    report: StatusReport,
    #[serde(default)]
    problems: Option<Vec<Problem>>,
    #[serde(default)]
    pulls: Vec<PullStatus>,
    #[serde(default)]
    balances: Vec<RouteBalance>,
}

impl From<ReceivedStatus> for FullStatus {
    /// An older bridge sends no problems, so derive them from its report, which lacks only stalls and recent refusals.
    fn from(ReceivedStatus { report, problems, pulls, balances }: ReceivedStatus) -> Self {
        let problems = problems.unwrap_or_else(|| find(&report, &HashMap::new(), &[]));
        Self { report, problems, pulls, balances }
    }
}

impl BridgeView {
    /// Returns the status report with its problems. Reads the store.
    pub(crate) fn full_status(&self) -> FullStatus {
        self.with_problems(self.report())
    }

    /// Like `full_status`, but with message content redacted from the reasons, for the status page.
    pub(crate) fn concealed_status(&self) -> FullStatus {
        self.with_problems(self.concealed_figures().into())
    }

    fn with_problems(&self, report: StatusReport) -> FullStatus {
        let stalls = self.outgoing.sample_stalls().into_iter().collect();
        let damage = self.store().is_damaged().then(|| {
            Problem::new("store-damaged", None, "the store is damaged").with_remedy(
                "stop the bridge, check the disk, and run mqbridge store verify, then mqbridge store salvage",
            )
        });
        let discarded = self.internal.services.balances.overflow().and_then(discarded);
        let problems = damage.into_iter().chain(discarded).chain(find(&report, &stalls, &self.recent_refusals()));
        let problems = problems.map(|problem| self.with_replay(problem, &report)).collect();
        FullStatus { report, problems, pulls: self.pulls(), balances: self.balances() }
    }

    /// Adds the commands for the queues that hold the messages which a problem is about.
    fn with_replay(&self, problem: Problem, report: &StatusReport) -> Problem {
        let command = self.replay_command();
        let destination = problem.subject.as_ref().filter(|_| problem.kind.starts_with("destination-"));
        if let Some(destination) = destination.filter(|destination| self.is_former_destination(destination)) {
            let replay = vec![command.of(&format!("{PREFIX}{destination}"))];
            return Problem { replay, ..problem }
                .with_remedy("its route now has another to.queue; replay the messages to send them there");
        }
        let is_concerned = |queue: &&QueueStatus| queue.messages > 0 && kept_as(queue) == Some(&problem.kind);
        let queues = report.queues.iter().filter(is_concerned).take(MAX_COMMANDS);
        Problem { replay: queues.map(|queue| command.of(&queue.name)).collect(), ..problem }
    }

    /// Returns whether no route sends to a destination any more, and the last one that did now sends to another.
    fn is_former_destination(&self, destination: &str) -> bool {
        let active = self.active_routes.now();
        let mut fixed = active.return_routes.iter().filter_map(|route| match &route.config.to.queue {
            Destination::Fixed(name) => Some((&route.config.name, name.to_string().to_lowercase())),
            Destination::ReplyTo => None,
        });
        // This only refines a remedy. A store that can't be read is a problem of its own.
        let former = self.store.route_of(&format!("{PREFIX}{destination}")).ok().flatten();
        fixed.clone().all(|(_, name)| name != destination.to_lowercase())
            && fixed.any(|(route, _)| Some(route) == former.as_ref())
    }

    pub(crate) fn replay_command(&self) -> &ReplayCommand {
        &self.internal.services.replay
    }

    /// Returns the kinds of refusal that occurred in the last hour, latest first.
    pub(crate) fn recent_refusals(&self) -> Vec<RecentRefusal> {
        let mut times = self.refusal_times.lock().unwrap_or_else(PoisonError::into_inner);
        times.sample(self.clock.now(), self.counters.advised_refusals())
    }
}

impl Problem {
    fn new(kind: &str, subject: Option<&str>, text: &str) -> Self {
        // Escape control characters: names and reasons come from other machines.
        let text = Escaped(text).to_string();
        Self { kind: kind.to_owned(), subject: subject.map(str::to_owned), text, remedy: None, replay: Vec::new() }
    }

    fn with_remedy(self, remedy: &str) -> Self {
        Self { remedy: Some(remedy.to_owned()), ..self }
    }
}

/// Lists the problems in a report, those that block messages first. `stalls` is keyed by destination.
fn find(report: &StatusReport, stalls: &HashMap<String, Stall>, refusals: &[RecentRefusal]) -> Vec<Problem> {
    let not_ready = report.not_ready.iter().map(|reason| Problem::new("not-ready", None, reason));
    not_ready
        .chain(routes(report))
        .chain(connectors(report))
        .chain(report.outgoing.iter().filter_map(|queue| destination(queue, stalls.get(&queue.destination))))
        .chain(directory(report))
        .chain(queues_without_route(report))
        .chain(refusals.iter().map(refusal))
        .chain(kept_messages(report))
        .collect()
}

/// Failing routes that `not_ready` leaves out because they are not required.
fn routes(report: &StatusReport) -> impl Iterator<Item = Problem> {
    let from_msmq = report.routes.iter().map(|route| (&route.name, &route.state, &route.reason));
    let to_msmq = report.return_routes.iter().map(|route| (&route.name, &route.state, &route.reason));
    from_msmq.chain(to_msmq).filter(|(_, state, _)| *state == "failing").filter_map(|(name, _, reason)| {
        let prefix = format!("route {name}: ");
        let is_listed = report.not_ready.iter().any(|listed| listed.starts_with(&prefix));
        let text = prefix + reason.as_deref().unwrap_or("failing");
        (!is_listed).then(|| Problem::new("route-failing", Some(name), &text))
    })
}

fn connectors(report: &StatusReport) -> impl Iterator<Item = Problem> {
    report.connectors.iter().filter(|connector| connector.state != "up").map(|connector| {
        let text = format!("connector {} is {}", connector.name, connector.state);
        Problem::new("connector", Some(&connector.name), &with_reason(text, connector.reason.as_deref()))
    })
}

fn destination(queue: &OutgoingStatus, stall: Option<&Stall>) -> Option<Problem> {
    const CHECK_MACHINE: &str = "check the machine, its Message Queuing service and TCP port 1801; if it is gone for good, purge the outgoing queue";
    let (name, waiting) = (&queue.destination, counted(queue.queue_messages, "message"));
    let is_failing = queue.state == "failing";
    let Some(stall) = stall.filter(|stall| stall.duration >= STALL_THRESHOLD && queue.queue_messages > 0) else {
        return is_failing.then(|| {
            let text =
                with_reason(format!("destination {name} is failing, {waiting} waiting"), queue.reason.as_deref());
            Problem::new("destination-failing", Some(name), &text).with_remedy(CHECK_MACHINE)
        });
    };
    let (reason, remedy) = if is_failing {
        (queue.reason.as_deref(), CHECK_MACHINE)
    } else if queue.unacknowledged_messages > 0 {
        (
            Some("transactional messages were sent, but no order acknowledgment came back"),
            "check that the machine can reach this bridge on TCP port 1801, and that its queue exists and is transactional",
        )
    } else {
        (None, "check the machine's disk and quotas, and look for the destination in the log")
    };
    let (duration, since) = (span(stall.duration.as_secs()), timestamp(stall.since));
    let text = format!("destination {name} has made no progress for {duration} (since {since}), {waiting} waiting");
    Some(Problem::new("destination-stalled", Some(name), &with_reason(text, reason)).with_remedy(remedy))
}

fn directory(report: &StatusReport) -> Option<Problem> {
    let directory = report.directory.as_ref().filter(|directory| directory.state == "unreachable")?;
    let text = with_reason("the directory is unreachable".to_owned(), directory.reason.as_deref());
    Some(Problem::new("directory", None, &text))
}

fn queues_without_route(report: &StatusReport) -> impl Iterator<Item = Problem> {
    report.queues.iter().filter(|queue| queue.has_no_route() && queue.messages > 0).map(|queue| {
        let text = format!("{} in queue {}, which has no route", counted(queue.messages, "message"), queue.name);
        Problem::new("no-route", Some(&queue.name), &text).with_remedy("restore the route, or move the messages")
    })
}

fn refusal(refusal: &RecentRefusal) -> Problem {
    let RecentRefusal { route, outcome, messages, ago_s, advice } = refusal;
    let advice = advice.as_ref().map(|advice| (advice.cause.as_str(), advice.remedy.as_str()));
    let (cause, remedy) = advice.or(explain_refusal(outcome)).unwrap_or((outcome, "see message_refused in the log"));
    let route = Some(route.as_str()).filter(|route| !route.is_empty());
    let by = route.map_or_else(String::new, |route| format!(" by route {route}"));
    let text = format!("{} refused{by}, the last {} ago: {cause}", counted(*messages, "message"), span(*ago_s));
    Problem::new("refused", route, &text).with_remedy(remedy)
}

/// Reports messages that were lost to a full quota, for as long as refusals are reported.
fn discarded((messages, ago): (u64, Duration)) -> Option<Problem> {
    let (messages, last) = (counted(messages, "refused message"), span(ago.as_secs()));
    let text = format!("{messages} discarded, the last {last} ago: [store] refused_quota had no room");
    let remedy = "replay or purge the refused messages, or raise the quota and restart; message_discarded in the log \
                  names the messages that must be sent again";
    (ago < RECENT).then(|| Problem::new("discarded", None, &text).with_remedy(remedy))
}

/// Returns the kind of problem that the messages in a queue are, if they are kept for an operator.
fn kept_as(queue: &QueueStatus) -> Option<&'static str> {
    match queue.name.as_str() {
        REFUSED | UNSENDABLE => Some("refused-kept"),
        _ if queue.kind == QueueKind::SubQueue.word() => Some("set-aside"),
        _ if queue.kind == QueueKind::DeadLetter.word() => Some("dead-letters"),
        _ => None,
    }
}

/// Reports set-aside messages, dead letters and the refused messages that are kept.
fn kept_messages(report: &StatusReport) -> impl Iterator<Item = Problem> {
    let total = |kind: &str| {
        let queues = report.queues.iter().filter(|queue| kept_as(queue) == Some(kind));
        Some(queues.fold(0, |sum, queue| queue.messages.saturating_add(sum))).filter(|total| *total > 0)
    };
    let refused = total("refused-kept").map(|total| {
        Problem::new("refused-kept", None, &format!("{} kept", counted(total, "refused message")))
            .with_remedy("remove the cause, then replay the messages; or purge them")
    });
    let set_aside = total("set-aside").map(|total| {
        Problem::new("set-aside", None, &format!("{} set aside", counted(total, "message")))
            .with_remedy("remove the cause, then replay the messages")
    });
    let dead = total("dead-letters").map(|total| {
        Problem::new("dead-letters", None, &counted(total, "dead letter")).with_remedy("replay or purge the messages")
    });
    refused.into_iter().chain(set_aside).chain(dead)
}

fn with_reason(text: String, reason: Option<&str>) -> String {
    match reason {
        Some(reason) => format!("{text}: {reason}"),
        None => text,
    }
}

fn timestamp(seconds: u64) -> jiff::Timestamp {
    let at = i64::try_from(seconds).ok().and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
    at.unwrap_or(jiff::Timestamp::MAX)
}
