//! The problem of destinations that do not say whether their queues take messages.

use std::collections::HashSet;
use std::time::Duration;

use super::Problem;
use super::observations::Observations;
use crate::bridge::services::queue_names::FINAL_PREFIX;
use crate::bridge::tracking::queues::outgoing::status::Silence;
use crate::text::{counted, span};

/// Windows answers at once, but may have to connect first.
const THRESHOLD: Duration = Duration::from_secs(30);
const MAX_COMMANDS: usize = 10;

pub(super) fn problem(seen: &Observations) -> Option<Problem> {
    // A machine that is down can't answer, and has a problem of its own.
    let failing: HashSet<_> = seen.destinations.iter().map(|it| &it.queue.destination).collect();
    let is_failing = |silence: &Silence| failing.contains(&silence.destination);
    let silent: Vec<_> = seen.silences.iter().filter(|(it, _)| it.duration >= THRESHOLD && !is_failing(it)).collect();
    let (longest, _) = silent.iter().max_by_key(|(silence, _)| silence.duration)?;
    let address = longest.answer_address.as_ref().map_or_default(|address| format!(" at {address}"));
    let cause =
        format!("the queue is missing, or it admits no such sender, or that machine cannot reach the bridge{address}");
    let (kept, dropped) = silent.iter().fold((0, 0), |(kept, dropped), (it, _)| (kept + it.kept, dropped + it.dropped));
    let older = if dropped > 0 { format!(", and had no room for {dropped} older ones") } else { String::new() };
    let effect = format!("the bridge keeps {} that may not have arrived{older}", counted(kept, "sent message"));
    let others = match silent.len() - 1 {
        0 => String::new(),
        others => format!(" (and {others} more)"),
    };
    let text = format!(
        "destination {}{others} has not answered for {}, so {effect}: {cause}",
        longest.destination,
        span(longest.duration.as_secs())
    );
    let remedy = "create the queue or let ANONYMOUS LOGON send to it, and then replay the messages; if they are in the \
                  queue, let that machine connect to the bridge on TCP port 1801 (behind a NAT, add the outside address \
                  to accept_as), or set to.ack = [] and purge them";
    let mut problem =
        Problem::new("destination-silent", &cause, &effect, remedy).worded(&text).about(&longest.destination);
    let command = |(it, _): &&(Silence, _)| seen.replay.get(&format!("{FINAL_PREFIX}{}", it.destination)).cloned();
    problem.replay = silent.iter().filter_map(command).take(MAX_COMMANDS).collect();
    problem.sending_routes = silent.iter().flat_map(|(_, routes)| routes.clone()).collect();
    Some(problem)
}
