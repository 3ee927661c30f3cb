//! `mqbridge route rehearse`: passes the messages of a queue on Windows through a route, and takes none of them.

mod outcome;

use std::io;

use clap::Args;
use msmq::net::{Clock, RemoteTrace};
use msmq::wire::Guid;
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use self::outcome::{End, Outcome};
use super::directory_of;
use crate::bridge::{BrowsedQueue, ExplainError, Explainer, ProbeError, QueueProbe, Rehearsal, StoredNames};
use crate::commands::configuration::{ConfigArgs, show};
use crate::commands::context::{CommandContext, Exit, report_failure};
use crate::commands::output::CommandOutput;
use crate::commands::problem_report::{QueueReport, ReportArgs};
use crate::commands::progress::Progress;
use crate::commands::pulling_route::{RemoteTarget, TargetError, probe_of};
use crate::config::{Config, Secret};
use crate::daemon::configuration::read_for;
use crate::directory::file::Snapshot;

/// Arguments of `route rehearse`.
#[derive(Args, Debug)]
pub struct RehearseArgs {
    #[command(flatten)]
    config: ConfigArgs,
    /// A route with from.machine. With a suffix, as in 'orders;journal', the messages come from the journal or a sub-queue
    /// of its queue
    #[arg(value_name = "ROUTE")]
    route: String,
    /// Read this queue of the route's machine instead
    #[arg(long, value_name = "OTHER")]
    queue: Option<String>,
    /// Read at most this many messages
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    limit: u64,
    /// Also show how the bodies of the examples begin
    #[arg(long)]
    body: bool,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    report: ReportArgs,
}

/// Why a rehearsal did not begin.
#[derive(Debug, thiserror::Error)]
enum RehearseError {
    #[error(transparent)]
    Target(#[from] TargetError),
    #[error(transparent)]
    Routes(#[from] ExplainError),
    #[error("cannot listen for Ctrl-C: {0}")]
    Signal(#[from] io::Error),
}

impl RehearseArgs {
    pub(super) async fn run(&self, context: &mut CommandContext<'_>) -> Exit {
        let machine = RemoteTarget::machine_in(&self.config.config, &self.route, context);
        let secrets: Vec<_> = machine.as_deref().map(Secret::Machine).into_iter().chain([Secret::Directory]).collect();
        let (config, snapshot, problems) = read_for(&self.config.config, context.environment, &secrets);
        show(&problems, context.err);
        let Some(config) = config.filter(|_| problems.is_fine()) else { return Exit::Configuration };
        if let Err(exit) = self.report.check(context) {
            return exit;
        }
        self.rehearse(config, snapshot, context).await.unwrap_or_else(|why| report_failure(context, &why))
    }

    async fn rehearse(
        &self,
        config: Config,
        snapshot: Option<Snapshot>,
        context: &mut CommandContext<'_>,
    ) -> Result<Exit, RehearseError> {
        let target = RemoteTarget::find(&config, &self.route, self.queue.as_deref())?;
        let (probe, clock, trace) = (probe_of(&config), Clock::start(), RemoteTrace::default());
        let directory = directory_of(&config, snapshot, clock);
        // No sender addresses a pulling route, so neither the bridge's GUID nor its queue numbers matter.
        let explainer = Explainer::new(config, Guid::NULL, &StoredNames::default(), directory, clock).await?;
        let no_route = || TargetError::NoRoute { name: target.route.clone(), hint: String::new() };
        let mut rehearsal = explainer.rehearsal(&target.route).ok_or_else(no_route)?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let end = tokio::select! {
            end = self.read(&probe, &target, &trace, &mut rehearsal) => end.unwrap_or_else(End::Failed),
            _ = interrupt.recv() => End::Interrupted,
        };
        let outcome = Outcome { target: &target, end, findings: rehearsal.findings() };
        CommandOutput::new(outcome.to_text(self.body), outcome.to_json(self.body)).print(self.json, context.out);
        if let Some(why) = outcome.error() {
            report_failure(context, &format!("route {}: {why}", target.route));
        }
        let written = self.report.write("route rehearse", &[for_report(&outcome, &trace)], context);
        Ok(if outcome.is_success() { written } else { Exit::Failed })
    }

    async fn read(
        &self,
        probe: &QueueProbe,
        target: &RemoteTarget,
        trace: &RemoteTrace,
        rehearsal: &mut Rehearsal,
    ) -> Result<End, ProbeError> {
        let mut queue = probe.browse(&target.source, trace).await?;
        let end = self.read_all(&mut queue, rehearsal).await?;
        queue.close().await;
        Ok(end)
    }

    async fn read_all(&self, queue: &mut BrowsedQueue<'_>, rehearsal: &mut Rehearsal) -> Result<End, ProbeError> {
        // A reader can't ask for the length of a queue.
        let progress = Progress::begin(Some(self.limit));
        while let Some(message) = queue.next().await? {
            if rehearsal.findings().messages == self.limit {
                return Ok(End::Limit);
            }
            rehearsal.add(&message).await;
            progress.increment();
        }
        Ok(End::OfQueue)
    }
}

fn for_report<'a>(outcome: &'a Outcome<'_>, trace: &'a RemoteTrace) -> QueueReport<'a> {
    let Outcome { target, findings, .. } = outcome;
    QueueReport {
        route: &target.route,
        source: &target.source,
        trace,
        error: outcome.error(),
        unreadable_packets: &findings.unreadable_packets,
        counts: json!({
            "messages": findings.messages,
            "forwarded": findings.forwarded,
            "refused": findings.refused.messages,
            "held": findings.held.messages,
            "unreadable": findings.unreadable,
            "unconverted_bodies": findings.unconverted_bodies.messages,
            "unparsed_headers": findings.unparsed_headers.messages,
            "unproven_signatures": findings.unproven_signatures,
        }),
        content: outcome.to_json(true),
    }
}
