//! `mqbridge queue failed`.

use std::fmt::Write as _;
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::client::{self, Outcome};
use super::job::QueueJob;
use super::{Done, report};
use crate::bridge::{FailureGroup, OperationCounts, config_option};
use crate::commands::context::CommandContext;
use crate::commands::output::{CommandOutput, write_escaped};
use crate::text::{counted, shell_quoted, span};

const NO_ROUTE: &str = "(no route)";
const UNKNOWN_ROUTE: &str = "(unknown)";

#[derive(Serialize, Deserialize)]
struct Failures {
    messages: u64,
    groups: Vec<FailureGroup>,
    unreadable: u64,
}

pub(super) async fn run(job: &QueueJob, config: &Path, socket: &Path, context: &mut CommandContext<'_>) -> Done {
    let Outcome { result, completion } = client::follow(socket, &job.order, "counted").await?;
    let failures: Failures = client::understood(result, socket)?;
    let is_unmatched = failures.messages == 0 && !job.order.conditions.is_empty();
    let text = if is_unmatched { String::new() } else { render(&failures, config, context.now) };
    CommandOutput::new(text, json!(failures)).print(job.json, context.out);
    let exit = report(&OperationCounts { unreadable: failures.unreadable, ..OperationCounts::default() }, context);
    completion?;
    job.report_no_match(failures.messages, context);
    Ok(exit)
}

fn render(Failures { messages, groups, .. }: &Failures, config_file: &Path, now: jiff::Timestamp) -> String {
    if groups.is_empty() {
        return "no failed messages\n".to_owned();
    }
    let route = |group: &FailureGroup| {
        group.route.as_deref().unwrap_or(if group.origin.is_some() { UNKNOWN_ROUTE } else { NO_ROUTE }).to_owned()
    };
    let age = |at: &Option<String>| {
        let at = at.as_ref().and_then(|at| at.parse::<jiff::Timestamp>().ok());
        at.map_or_else(|| "-".to_owned(), |at| span(u64::try_from(now.as_second() - at.as_second()).unwrap_or(0)))
    };
    let width = groups.iter().map(|group| route(group).len()).max().unwrap_or(0).max(NO_ROUTE.len());
    // Writing to a string can't fail.
    let mut out = format!("{:<width$}  {:>8}  {:>7}  {:>7}  reason\n", "route", "messages", "oldest", "newest");
    for group in groups {
        let (route, oldest, newest) = (route(group), age(&group.oldest_at), age(&group.newest_at));
        let _ =
            write_escaped!(out, "{route:<width$}  {:>8}  {oldest:>7}  {newest:>7}  {}", group.messages, group.reason);
        if let Some(origin) = group.origin.as_deref().map(shell_quoted) {
            let _ = write_escaped!(
                out,
                "  stored by an older version; select them with --where route='?' --where origin={origin}"
            );
        }
    }
    // Without it, a pasted command could act on the bridge of an installed package.
    let config = config_option(config_file);
    let _ = writeln!(
        out,
        "\n{}. To select some, add --where route=NAME or --where reason=WORD:\n  mqbridge queue peek failed{config}\n  \
         mqbridge queue replay failed{config}\n  mqbridge queue purge failed{config} --where id=ID",
        counted(*messages, "failed message")
    );
    out
}
