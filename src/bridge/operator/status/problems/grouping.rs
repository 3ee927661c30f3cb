//! Makes one problem of all symptoms of one cause.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use connector_api::{Fault, FaultKind};
use msmq::Moment;

use super::diagnosis::Diagnosis;
use super::observations::{ConnectorFault, DestinationFault, Observations, RouteFault, StoreFault, WaitingPlace};
use super::{
    Audience, Problem, broker_settings, conflicts, kept, named_routes, refusals, silence, stalls, turned_away,
};
use crate::bridge::operator::status::refusals::RECENT;
use crate::bridge::operator::status::report::QueueStatus;
use crate::bridge::operator::status::route_health::Obstacle;
use crate::bridge::services::disk_watch::{DISK_HUNG, HUNG_AFTER};
use crate::bridge::services::store_fault::store_fault;
use crate::bridge::tracking::queues::outgoing::state::OutgoingState;
use crate::store::StoreError;
use crate::telemetry::warnings::RESTORE_STATE;
use crate::telemetry::{LostState, ReloadFailure};
use crate::text::{counted, span, without_numbers};

/// When a destination that reports its failure counts as stalled. The alert `MqbridgeDestinationStalled` has the same
/// threshold.
const FAILING_BECOMES_STALLED: Duration = Duration::from_mins(5);

const SENDERS_KEEP: &str = "senders keep new messages";

/// Extends a remedy when a queue has filled up, which also makes the log repeat the problem at once.
const RAISE_QUOTA: &str = "raise from.quota to accept more meanwhile";

/// The key of the problem that the senders share whose acknowledgments wait.
const SENDERS: &str = "senders";

/// Lists the problems, those that block messages first.
pub(super) fn problems(seen: &Observations) -> Vec<Problem> {
    let mut problems = Vec::new();
    problems.extend(seen.lost_state.as_ref().map(lost_state));
    problems.extend(seen.is_damaged.then(damaged_store));
    problems.extend(seen.discarded.and_then(|discarded| discarded_messages(discarded, seen.now)));
    problems.extend(seen.store.as_ref().map(store));
    problems.extend(seen.process.iter().map(|reason| process(reason)));
    problems.extend(seen.connectors.iter().map(|fault| connector(fault, seen)));
    problems.extend(seen.stranded_by.as_ref().and_then(|error| stranded(error, seen)));
    problems.extend(routes(seen));
    problems.extend(seen.stalls.iter().map(|(awaited, routes)| stalls::problem(*awaited, routes, &seen.takeovers)));
    problems.extend(destinations(seen));
    problems.extend(silence::problem(seen));
    problems.extend(seen.directory.as_ref().map(|fault| directory(fault, seen.audience)));
    problems.extend(turned_away::problems(seen));
    problems.extend(seen.conflicts.iter().map(conflicts::problem));
    problems.extend(seen.reload.as_ref().map(reload));
    problems.extend(seen.queues.iter().filter(|queue| queue.has_no_route()).map(queue_without_route));
    problems.extend(seen.refusals.iter().map(|group| refusals::problem(group, seen)));
    problems
        .extend(seen.reviews.iter().flat_map(|(connector, review)| broker_settings::problems(connector, review, seen)));
    problems.extend(kept::KINDS.into_iter().filter_map(|kind| kept::problem(kind, seen)));
    problems
}

fn grouped<'a, T>(items: impl IntoIterator<Item = &'a T>, key: impl Fn(&T) -> String) -> BTreeMap<String, Vec<&'a T>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for item in items {
        groups.entry(key(item)).or_default().push(item);
    }
    groups
}

fn lost_state(LostState { parts, file }: &LostState) -> Problem {
    let cause = format!("the bridge has lost its {}", parts.join(" and its "));
    let effect = "it runs with new files, so acknowledged messages can be missing, and new ones can fail";
    let remedy = format!("{RESTORE_STATE}; to accept the loss instead, delete {}", file.display());
    Problem::new("state-lost", &cause, effect, &remedy).at_error_level()
}

fn damaged_store() -> Problem {
    let remedy = "stop the bridge, check the disk, and run mqbridge store verify, then mqbridge store salvage";
    Problem::new("store-damaged", "the store is damaged", "some messages may be unreadable", remedy).at_error_level()
}

/// Reports messages that were lost to a full quota, until an operator makes room, or for an hour.
fn discarded_messages((messages, ago): (u64, Duration), now: Moment) -> Option<Problem> {
    let left = RECENT.checked_sub(ago).filter(|left| !left.is_zero())?;
    let effect = format!("{} discarded", counted(messages, "failed message"));
    let cause = "[store] refused_quota had no room";
    let remedy = "replay the failed messages, or export and purge them, or raise the quota and restart; \
        message_discarded in the log names the messages that must be sent again";
    let text = format!("{effect}, the last {} ago: {cause}", span(ago.as_secs()));
    let mut problem = Problem::new("discarded", cause, &effect, remedy).worded(&text).counting(messages);
    problem.facts.lapses_at = Some(now + left);
    Some(problem.at_error_level())
}

fn store(fault: &StoreFault) -> Problem {
    let problem = match fault {
        StoreFault::Missing(reason) => {
            let effect = "senders keep new messages, and a stop would lose the stored ones";
            let remedy = "move the file back; if it is gone, restart only once mqbridge queue list shows no messages";
            Problem::new("not-ready", "store.redb has been deleted, moved or replaced", effect, remedy)
                .because(Some(reason))
        }
        StoreFault::Hung => Problem::new(
            "store-failing",
            DISK_HUNG,
            "senders and brokers keep new messages",
            "check that disk, and the kernel's log; no restart is needed",
        )
        .because(Some(&format!("a write has been waiting for over {} s", HUNG_AFTER.as_secs()))),
        StoreFault::VolumeFull { free } => Problem::new(
            "disk-full",
            "the disk of state_dir is full",
            "senders keep the messages that do not fit",
            "free space on it; no restart is needed",
        )
        .because(Some(&format!("{free} bytes are free"))),
        StoreFault::Unwritable => Problem::new(
            "store-failing",
            "the store can't be written",
            SENDERS_KEEP,
            "check that the disk of state_dir works and is writable; store_failed in the log has the error",
        ),
    };
    problem.at_error_level()
}

fn process(reason: &str) -> Problem {
    Problem::new(
        "not-ready",
        reason,
        SENDERS_KEEP,
        "find the program that has the port with ss -lntup, and stop it if it should not run",
    )
    .identified_by(&["process"])
}

fn connector(ConnectorFault { name, is_blocked, fault }: &ConnectorFault, seen: &Observations) -> Problem {
    let state = if *is_blocked { "is blocked" } else { "is not connected" };
    let (cause, remedy, reason) = match fault.as_ref().map(|fault| Diagnosis::of(fault, seen.audience)) {
        Some(Diagnosis { cause, remedy, reason, .. }) => (format!("{state}: {cause}"), remedy, Some(reason)),
        None => (format!("{state} yet"), "if this lasts, check the broker and the network".to_owned(), None),
    };
    let waiting = seen.routes.iter().filter(|fault| fault.obstacle == Obstacle::Connector && fault.connector == *name);
    let routes: Vec<_> = waiting.clone().map(|fault| fault.route.clone()).collect();
    let full = waiting.filter(|fault| fault.waiting == WaitingPlace::BridgeAndWindows);
    let full: Vec<_> = full.map(|fault| fault.route.clone()).collect();
    let cause = format!("connector {name} {cause}");
    let effect = format!("messages of {} wait, none is lost", named_routes(&routes));
    let problem = if routes.is_empty() {
        Problem::new("connector", &cause, "no messages wait for it", &remedy).worded(&cause)
    } else if full.is_empty() {
        Problem::new("connector", &cause, &effect, &remedy)
    } else {
        let effect = format!("{effect}; from.quota of {} is full, so {SENDERS_KEEP}", named_routes(&full));
        Problem::new("connector", &cause, &effect, &format!("{remedy}; {RAISE_QUOTA}"))
    };
    let mut problem = Problem { routes, ..problem.about(name).identified_by(&[name]).because(reason.as_deref()) };
    (problem.facts.is_transient, problem.facts.stops_messages) = (reason.is_none(), true);
    problem
}

fn stranded(error: &StoreError, seen: &Observations) -> Option<Problem> {
    let fault = match error {
        StoreError::QueueFull { .. } => Fault::new(
            FaultKind::Other,
            "dead_letter_quota is full",
            "replay the failed messages, or export and purge them, or raise the quota and restart",
        ),
        error => store_fault(error),
    };
    let Diagnosis { cause, remedy, .. } = Diagnosis::of(&fault, seen.audience);
    let problem = Problem::new("dead-letters-waiting", &cause, "failed messages use up to.quota", &remedy);
    (!follows_from_store(&fault, seen)).then_some(problem)
}

/// Returns the problems of routes that no other problem explains.
fn routes(seen: &Observations) -> impl Iterator<Item = Problem> {
    let is_own = |fault: &&RouteFault| {
        fault.obstacle != Obstacle::Connector
            && !follows_from_store(&fault.fault, seen)
            && !seen.destinations.iter().any(|destination| explains(destination, fault))
    };
    let groups = grouped(seen.routes.iter().filter(is_own), |fault| {
        let words = fault.fault.redacted();
        // A machine that can't be reached is the same problem whether its messages wait in an outgoing queue or in the broker.
        unreachable_machine(&fault.fault).map_or_else(
            || format!("route\n{}\n{}", without_numbers(&words.cause), words.subject),
            |cause| format!("destination\n{cause}"),
        )
    });
    groups.into_iter().filter_map(|(key, faults)| route(key, &faults, seen.audience))
}

/// Returns whether a route or destination fails only because the store does.
fn follows_from_store(fault: &Fault, seen: &Observations) -> bool {
    seen.store.is_some() && fault.kind() == FaultKind::Disk
}

fn route(key: String, faults: &[&RouteFault], audience: Audience) -> Option<Problem> {
    let first = faults.first()?;
    let Diagnosis { cause, effect, mut remedy, reason } = Diagnosis::of(&first.fault, audience);
    let fullest = faults.iter().find(|fault| fault.waiting == WaitingPlace::BridgeAndWindows).unwrap_or(first);
    let usual_effect = match fullest.waiting {
        WaitingPlace::Bridge => "messages wait in the bridge",
        WaitingPlace::BridgeAndWindows => "from.quota is full, so new messages wait on Windows",
        WaitingPlace::Windows => "messages wait on Windows",
        WaitingPlace::Broker => "messages wait in the broker",
    };
    if effect.is_none() && fullest.waiting == WaitingPlace::BridgeAndWindows {
        remedy = format!("{remedy}; {RAISE_QUOTA}");
    }
    let kind = if faults.iter().any(|fault| fault.is_required) { "not-ready" } else { "route-failing" };
    let mut problem = Problem::new(kind, &cause, effect.as_deref().unwrap_or(usual_effect), &remedy)
        .of_routes(faults.iter().map(|fault| fault.route.clone()).collect())
        .because(Some(&reason));
    // The kind depends on which routes have the problem, and those can change.
    problem.facts.key = key;
    problem.facts.queues = faults.iter().filter_map(|fault| fault.queue.clone()).collect();
    problem.facts.connector = (first.obstacle == Obstacle::Forwarding).then(|| first.connector.clone());
    (problem.facts.is_transient, problem.facts.stops_messages) = (first.obstacle == Obstacle::Opening, true);
    Some(problem)
}

/// Returns whether a route fails only because a destination does.
fn explains(destination: &DestinationFault, fault: &RouteFault) -> bool {
    let is_its_destination =
        || fault.destination.as_ref().is_some_and(|name| name.eq_ignore_ascii_case(&destination.queue.destination));
    match fault.fault.kind() {
        FaultKind::Machine => {
            is_its_destination() || unreachable_machine(&fault.fault) == Some(destination_key(destination))
        }
        FaultKind::Destination => is_its_destination(),
        _ => false,
    }
}

/// Returns the cause if a machine can't be reached. It names the machine, so all of its queues share it.
fn unreachable_machine(fault: &Fault) -> Option<&String> {
    (fault.kind() == FaultKind::Machine).then(|| &fault.redacted().cause)
}

fn destination_key(fault: &DestinationFault) -> &String {
    let shared = fault.fault.as_ref().filter(|_| !fault.is_former).and_then(unreachable_machine);
    shared.unwrap_or(&fault.queue.destination)
}

/// Returns a problem for each machine or queue that messages wait for, and one for all that only acknowledgments of
/// transactional messages wait for.
fn destinations(seen: &Observations) -> impl Iterator<Item = Problem> {
    let of_queues = seen.destinations.iter().filter(|it| !it.is_order_queue).map(destination_key);
    let of_routes = seen.routes.iter().filter_map(|route| unreachable_machine(&route.fault));
    let with_messages: HashSet<_> = of_queues.chain(of_routes).collect();
    let is_own = |it: &&DestinationFault| {
        let is_purged = it.is_order_queue && it.queue.queue_messages == 0;
        !it.fault.as_ref().is_some_and(|why| follows_from_store(why, seen))
            && (!is_purged || with_messages.contains(destination_key(it)))
    };
    let groups = grouped(seen.destinations.iter().filter(is_own), |fault| {
        with_messages.get(destination_key(fault)).map_or(SENDERS, |key| key.as_str()).to_owned()
    });
    groups.into_iter().filter_map(|(key, faults)| destination(&key, &faults, seen))
}

fn destination(key: &str, faults: &[&DestinationFault], seen: &Observations) -> Option<Problem> {
    // The one that has waited longest, and otherwise the first.
    let first = faults.iter().rev().max_by_key(|fault| fault.stall.map(|stall| stall.duration))?;
    let DestinationFault { queue, fault, stall, is_former, .. } = first;
    let fault = fault.clone().unwrap_or_else(|| match queue.unacknowledged_messages {
        0 if queue.state == OutgoingState::Idle.word() => Fault::new(
            FaultKind::Other,
            "the bridge is not sending them",
            "look for message_unreadable in the log",
        ),
        0 => Fault::new(
            FaultKind::Destination,
            "the machine acknowledges nothing",
            "check the disk and the MSMQ quotas of that Windows machine",
        ),
        _ => Fault::new(
            FaultKind::Destination,
            "transactional messages were sent, but no order acknowledgment came back",
            "check that the machine can reach this bridge on TCP port 1801, and that its queue exists and is transactional",
        ),
    });
    let Diagnosis { mut cause, mut remedy, .. } = Diagnosis::of(&fault, seen.audience);
    let mut replay = Vec::new();
    if key == SENDERS && faults.len() > 1 {
        let senders = "senders of transactional messages do not take their acknowledgments";
        cause = format!("{senders}, such as {}: {cause}", queue.destination);
        // It names no machine, because the log repeats a problem whose remedy changes.
        "start the machines that mqbridge status lists under destinations, and let the bridge reach them on TCP port \
         1801; list those behind a proxy in the directory; if one is gone for good, purge its queue"
            .clone_into(&mut remedy);
    } else if *is_former {
        "its route now has another to.queue; replay the messages to send them there".clone_into(&mut remedy);
        replay.extend(seen.replay.get(&queue.queue).cloned());
    } else if queue.reason.is_some() {
        remedy.push_str("; if the machine is gone for good, export its messages from the bridge, and then purge them");
    }
    let messages = faults.iter().fold(0, |sum, fault| fault.queue.queue_messages.saturating_add(sum));
    let is_explained = |route: &&RouteFault| faults.iter().any(|fault| explains(fault, route));
    let routes: Vec<_> = seen.routes.iter().filter(is_explained).map(|route| route.route.clone()).collect();
    let effect = match (messages, routes.as_slice()) {
        // The queues have been purged.
        (0, []) => return None,
        (_, []) => format!("{} waiting", counted(messages, "message")),
        (_, routes) => {
            format!("{} waiting, more of {} in the broker", counted(messages, "message"), named_routes(routes))
        }
    };
    let (name, is, has) = match faults.len() {
        1 => (format!("destination {}", queue.destination), "is", "has"),
        count => (format!("{count} destinations"), "are", "have"),
    };
    let stall = stall.filter(|stall| queue.reason.is_none() || stall.duration >= FAILING_BECOMES_STALLED);
    let (kind, state) = stall.map_or_else(
        || ("destination-failing", format!("{is} failing")),
        |stall| {
            let (duration, since) = (span(stall.duration.as_secs()), timestamp(stall.since));
            ("destination-stalled", format!("{has} made no progress for {duration} (since {since})"))
        },
    );
    let problem = Problem::new(kind, &cause, &effect, &remedy)
        .worded(&format!("{name} {state}, {effect}: {cause}"))
        .about(&queue.destination)
        .because(queue.reason.as_deref());
    let mut problem = Problem { routes, replay, ..problem };
    // A destination that has been failing for five minutes is stalled, and is still the same problem.
    problem.facts.key = format!("destination\n{key}");
    problem.facts.destinations = faults.iter().map(|fault| fault.queue.destination.clone()).collect();
    problem.sending_routes = faults.iter().flat_map(|fault| fault.routes.clone()).collect();
    problem.facts.stops_messages = true;
    Some(problem)
}

fn directory(fault: &Fault, audience: Audience) -> Problem {
    let Diagnosis { cause, remedy, reason, .. } = Diagnosis::of(fault, audience);
    Problem::new("directory", &cause, "senders keep messages that need a lookup", &remedy).because(Some(&reason))
}

fn reload(failure: &ReloadFailure) -> Problem {
    Problem::new(
        "reload-failed",
        &format!("the reload found an error in {}", failure.place),
        "messages still flow with the previous configuration",
        "correct it and reload, or the next start fails; mqbridge check lists all errors",
    )
    .because(Some(&failure.reason))
}

fn queue_without_route(queue: &QueueStatus) -> Problem {
    let (name, messages) = (&queue.name, counted(queue.messages, "message"));
    let remedy = "restore the route, or move the messages";
    let mut problem =
        Problem::new("no-route", &format!("queue {name} has no route"), &format!("{messages} waiting"), remedy)
            .worded(&format!("{messages} in queue {name}, which has no route"))
            .about(name)
            .identified_by(&[name])
            .counting(queue.messages);
    problem.facts.queues = vec![name.clone()];
    problem
}

fn timestamp(seconds: u64) -> jiff::Timestamp {
    let at = i64::try_from(seconds).ok().and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
    at.unwrap_or(jiff::Timestamp::MAX)
}
