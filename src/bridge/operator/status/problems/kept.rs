//! The problems of failed messages that no recent refusal explains, such as those from before the start. Only the store
//! knows their routes and causes.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;

use super::observations::Observations;
use super::{Audience, Problem};
use crate::bridge::operator::queue_admin::{FailureGroup, QueueKind};
use crate::bridge::operator::status::BridgeView;
use crate::bridge::operator::status::report::QueueStatus;
use crate::bridge::services::queue_names::{REFUSED, UNSENDABLE};
use crate::text::counted;

pub(super) const KINDS: [&str; 3] = ["refused-kept", "set-aside", "dead-letters"];

/// The most queues that one problem reads, and has a replay command for. `mqbridge queue failed` has all.
const MAX_QUEUES: usize = 10;
const MAX_CAUSES: usize = 8;
/// The room that the causes share. The log cuts a sentence at 2 KiB, and the remedy comes last.
const CAUSE_BYTES: usize = 1200;

/// The last reading of each queue, so that the disk is read only after a change.
#[derive(Debug, Default)]
pub(in crate::bridge::operator::status) struct KeptCauses(Mutex<BTreeMap<String, (QueueVersion, Vec<FailureGroup>)>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct QueueVersion {
    unexplained: u64,
    bytes: u64,
    /// A reload can rename a route.
    reloads: u64,
}

/// Returns the kind of problem that the messages in a queue are, if they are kept for an operator.
pub(super) fn kept_as(queue: &QueueStatus) -> Option<&'static str> {
    match queue.name.as_str() {
        REFUSED | UNSENDABLE => Some("refused-kept"),
        _ if queue.kind == QueueKind::SubQueue.word() => Some("set-aside"),
        _ if queue.kind == QueueKind::DeadLetter.word() => Some("dead-letters"),
        _ => None,
    }
}

/// Returns the queues of a kind, each with the number of its messages that no problem of the kind `refused` has.
fn unexplained<'a>(kind: &'a str, seen: &'a Observations) -> impl Iterator<Item = (&'a QueueStatus, u64)> + Clone {
    let explained = |queue: &QueueStatus| -> u64 {
        seen.refusals.iter().filter(|group| group.queues.contains(&queue.name)).map(|group| group.kept).sum()
    };
    let queues = seen.queues.iter().filter(move |queue| kept_as(queue) == Some(kind));
    queues.map(move |queue| (queue, queue.messages.saturating_sub(explained(queue)))).filter(|(_, count)| *count > 0)
}

impl BridgeView {
    /// Returns the routes and reasons of the unexplained messages, by queue.
    pub(super) fn kept_causes(&self, seen: &Observations) -> BTreeMap<String, Vec<FailureGroup>> {
        let mut cache = self.kept_causes.0.lock();
        let mut before = std::mem::take(&mut *cache);
        for (queue, unexplained) in KINDS.iter().flat_map(|kind| unexplained(kind, seen).take(MAX_QUEUES)) {
            let version = QueueVersion { unexplained, bytes: queue.bytes, reloads: self.services.counters.reloads().0 };
            let read = || {
                let (admin, name) = (self.internal.clone(), queue.name.clone());
                let only_earlier = unexplained < queue.messages;
                // This only refines the report. A store that can't be read is a problem of its own.
                Some((version, self.store.read_for_report(move |_| admin.first_failures(&name, only_earlier))?.ok()?))
            };
            let current = before.remove(&queue.name).filter(|(known, _)| *known == version);
            cache.extend(current.or_else(read).map(|reading| (queue.name.clone(), reading)));
        }
        cache.iter().map(|(queue, (_, groups))| (queue.clone(), groups.clone())).collect()
    }
}

pub(super) fn problem(kind: &str, seen: &Observations) -> Option<Problem> {
    let queues = unexplained(kind, seen);
    let total = queues.clone().map(|(_, messages)| messages).reduce(u64::saturating_add)?;
    let (cause, failure) = match kind {
        "refused-kept" => ("messages were not accepted", "did not pass the checks on arrival"),
        "set-aside" => ("messages could not be forwarded", "the bridge could not forward"),
        _ => ("messages could not be delivered", "the bridge could not deliver"),
    };
    let read = queues.clone().filter_map(|(queue, _)| seen.kept_causes.get_key_value(&queue.name));
    let groups: Vec<_> = read.flat_map(|(queue, groups)| groups.iter().map(move |group| (queue, group))).collect();
    let routes: BTreeSet<_> = groups.iter().filter_map(|(_, group)| group.route.clone()).collect();
    // The reasons in other queues can quote a message.
    let shown = groups.iter().filter(|(queue, _)| seen.audience == Audience::Operator || *queue == REFUSED);
    let shown: Vec<_> = shown.map(|(_, group)| *group).filter(|it| !it.reason.is_empty()).take(MAX_CAUSES).collect();
    let effect = counted(total, "failed message");
    let text = format!("{effect} that {failure}{}", causes(&shown, total));
    let remedy = "mqbridge queue failed shows why; fix the cause, then replay them, or purge them for good";
    let commands: BTreeSet<_> = queues.filter_map(|(queue, _)| seen.replay.get(&queue.name)).collect();
    let problem = Problem::new(kind, cause, &effect, remedy).worded(&text).counting(total);
    let mut problem = problem.of_routes(routes.into_iter().collect());
    problem.replay = commands.into_iter().take(MAX_QUEUES).cloned().collect();
    problem.facts.has_kept_messages = true;
    Some(problem)
}

/// Returns the end of the problem's text. `total` is the number of all its messages.
fn causes(groups: &[&FailureGroup], total: u64) -> String {
    let room = CAUSE_BYTES / groups.len().max(2);
    let reason = |FailureGroup { reason, .. }: &FailureGroup| match reason.floor_char_boundary(room) {
        end if end < reason.len() => format!("{}…", &reason[..end]),
        _ => reason.clone(),
    };
    let share = |group: &&FailureGroup| {
        let route = group.route.as_ref().map_or_else(|| "without a route".to_owned(), |it| format!("of route {it}"));
        format!("{} {route} ({})", group.messages, reason(group))
    };
    match groups {
        [] => String::new(),
        [only] if only.messages == total => format!(": {}", reason(only)),
        groups => format!(", among them {}", groups.iter().map(share).collect::<Vec<_>>().join(", ")),
    }
}
