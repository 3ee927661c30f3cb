//! `check --online` for pulling routes: logs in to each machine and peeks into its queues.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use msmq::net::RemoteTrace;
use msmq::remote::QueuedPacket;
use msmq::wire::Malformed;
use serde_json::Value;

use crate::bridge::{ProbeError, QueueProbe};
use crate::commands::context::{CommandContext, Exit, report_failure};
use crate::commands::problem_report::{QueueReport, ReportArgs};
use crate::commands::pulling_route::probe_of;
use crate::config::Config;
use crate::config::main_file::machines::PullSource;
use crate::config::names::queue_name::is_journal;
use crate::text::Escaped;

/// Each takes a file descriptor.
const MACHINES_AT_ONCE: usize = 128;

type PullingRoute<'a> = (&'a str, &'a PullSource);

enum Finding {
    Empty,
    /// The first message was decoded.
    Readable,
    Unreadable(Bytes, Malformed),
    Failed(ProbeError),
    /// An earlier route has shown that the machine can't be used.
    NotTried,
}

struct CheckedRoute<'a> {
    route: &'a str,
    source: &'a PullSource,
    finding: Finding,
    trace: RemoteTrace,
}

/// Prints one line for each pulling route. Takes no message.
pub(super) async fn check(config: &Config, report: &ReportArgs, context: &mut CommandContext<'_>) -> Exit {
    let mut machines = BTreeMap::<_, Vec<_>>::new();
    for route @ (_, source) in config.pulling_routes() {
        machines.entry(&source.machine.name).or_default().push(route);
    }
    if machines.is_empty() && !report.is_wanted() {
        return Exit::Done;
    }
    let probe = probe_of(config);
    let checks = stream::iter(machines.values()).map(|routes| check_machine(&probe, routes));
    let mut routes = checks.buffer_unordered(MACHINES_AT_ONCE).concat().await;
    routes.sort_by_key(|checked| checked.route);
    let mut exit = Exit::Done;
    for checked @ CheckedRoute { route, .. } in &routes {
        match checked.in_words() {
            Ok(text) => drop(writeln!(context.out, "route {route}: {}", Escaped(&text))),
            Err(why) => exit = report_failure(context, &format!("route {route}: {}", Escaped(&why))),
        }
    }
    let queues: Vec<_> = routes.iter().map(CheckedRoute::for_report).collect();
    if report.write("check --online", &queues, context) == Exit::Done { exit } else { Exit::Failed }
}

async fn check_machine<'a>(probe: &QueueProbe, routes: &[PullingRoute<'a>]) -> Vec<CheckedRoute<'a>> {
    let (mut checked, mut is_usable) = (Vec::new(), true);
    for &(route, source) in routes {
        let trace = RemoteTrace::default();
        let finding = if is_usable { look_into(probe, source, &trace).await } else { Finding::NotTried };
        is_usable &= !matches!(finding, Finding::Failed(ProbeError::Machine(_)));
        checked.push(CheckedRoute { route, source, finding, trace });
    }
    checked
}

async fn look_into(probe: &QueueProbe, source: &PullSource, trace: &RemoteTrace) -> Finding {
    match probe.peek(source, trace).await {
        Ok(None) => Finding::Empty,
        Ok(Some(first)) => match QueuedPacket::decode(&first.packet) {
            Ok(_) => Finding::Readable,
            Err(why) => Finding::Unreadable(first.packet, why),
        },
        Err(error) => Finding::Failed(error),
    }
}

impl CheckedRoute<'_> {
    fn in_words(&self) -> Result<String, String> {
        let (route, machine, queue) = (self.route, &self.source.machine.name, &self.source.queue.queue);
        let right = if is_journal(queue) { "Receive Journal Message" } else { "Receive Message" };
        let peeked = |what| {
            format!("peeked into {queue} on {machine}, where {what} waiting; the right {right} was not verified")
        };
        match &self.finding {
            Finding::Empty => Ok(peeked("no message is")),
            Finding::Readable => Ok(peeked("messages are")),
            Finding::Unreadable(_, why) => Err(format!(
                "the first message of {queue} on {machine} is unreadable ({why}); \"mqbridge route rehearse {route}\" shows \
                 whether the others are too"
            )),
            Finding::Failed(error @ ProbeError::InUse) => Ok(format!(
                "found {queue} on {machine}; {error}, so the rights Peek Message and Receive Message were not verified"
            )),
            Finding::Failed(error) => Err(error.to_string()),
            Finding::NotTried => Err(format!("skipped, because machine {machine} has failed for another route")),
        }
    }

    fn for_report(&self) -> QueueReport<'_> {
        let (error, unreadable_packets) = match &self.finding {
            // The outline has the reason, without values from the packet.
            Finding::Unreadable(packet, _) => (None, std::slice::from_ref(packet)),
            _ => (self.in_words().err(), &[][..]),
        };
        let Self { route, source, trace, .. } = self;
        QueueReport { route, source, trace, error, unreadable_packets, counts: Value::Null, content: Value::Null }
    }
}
