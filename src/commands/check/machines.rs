//! `check --online` for pulling routes: logs in to each machine and peeks into its queues.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};

use crate::bridge::{ProbeError, QueueProbe};
use crate::commands::context::{CommandContext, Exit, report_failure};
use crate::commands::queue::remote::probe_of;
use crate::config::Settings;
use crate::config::machines::PullSource;
use crate::config::problem::Escaped;

/// Each takes a file descriptor.
const MACHINES_AT_ONCE: usize = 128;

type PullingRoute<'a> = (&'a str, &'a PullSource);

enum Finding {
    Peeked {
        has_messages: bool,
    },
    Failed(ProbeError),
    /// An earlier route has shown that the machine can't be used.
    NotTried,
}

/// Prints one line for each pulling route. Takes no message.
pub(super) async fn check(config: &Settings, context: &mut CommandContext<'_>) -> Exit {
    let mut machines = BTreeMap::<_, Vec<_>>::new();
    for route @ (_, source) in config.options.pulling_routes() {
        machines.entry(&source.machine.name).or_default().push(route);
    }
    if machines.is_empty() {
        return Exit::Done;
    }
    let probe = probe_of(config);
    let checks = stream::iter(machines.values()).map(|routes| check_machine(&probe, routes));
    let mut findings = checks.buffer_unordered(MACHINES_AT_ONCE).concat().await;
    findings.sort_by_key(|((route, _), _)| *route);
    let mut exit = Exit::Done;
    for ((route, source), finding) in &findings {
        match in_words(source, finding) {
            Ok(text) => drop(writeln!(context.out, "route {route}: {}", Escaped(&text))),
            Err(why) => exit = report_failure(context, &format!("route {route}: {}", Escaped(&why))),
        }
    }
    exit
}

async fn check_machine<'a>(probe: &QueueProbe, routes: &[PullingRoute<'a>]) -> Vec<(PullingRoute<'a>, Finding)> {
    let (mut findings, mut is_usable) = (Vec::new(), true);
    for &route @ (_, source) in routes {
        let finding = if is_usable {
            probe
                .peek(source)
                .await
                .map_or_else(Finding::Failed, |first| Finding::Peeked { has_messages: first.is_some() })
        } else {
            Finding::NotTried
        };
        is_usable &= !matches!(finding, Finding::Failed(ProbeError::Machine(_)));
        findings.push((route, finding));
    }
    findings
}

fn in_words(source: &PullSource, finding: &Finding) -> Result<String, String> {
    let (machine, queue) = (&source.machine.name, &source.queue.queue);
    match finding {
        Finding::Peeked { has_messages } => Ok(format!(
            "peeked into {queue} on {machine}, where {} waiting; the right Receive Message was not verified",
            if *has_messages { "messages are" } else { "no message is" }
        )),
        Finding::Failed(error @ ProbeError::InUse) => Ok(format!(
            "found {queue} on {machine}; {error}, so the rights Peek Message and Receive Message were not verified"
        )),
        Finding::Failed(error) => Err(error.to_string()),
        Finding::NotTried => Err(format!("skipped, because machine {machine} has failed for another route")),
    }
}
