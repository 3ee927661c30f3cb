//! `mqbridge queue move` and `mqbridge queue replay`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use serde_json::json;

use super::client::{self, Outcome};
use super::job::QueueJob;
use super::{Done, report};
use crate::admin::queues::order::QueueOrder;
use crate::bridge::{OperationCounts, ReplayCounts};
use crate::commands::context::{CommandContext, Exit};
use crate::commands::output::{CommandOutput, escaped_line};
use crate::text::{Escaped, counted};

pub(super) async fn shift(job: &QueueJob, to: &str, socket: &Path, context: &mut CommandContext<'_>) -> Done {
    let QueueOrder { queue: from, dry_run, .. } = &job.order;
    let Outcome { result, completion } = client::follow(socket, &job.order, "moved").await?;
    let tally: OperationCounts = client::understood(result, socket)?;
    let done = if *dry_run { "would be moved" } else { "moved" };
    let text = format!("{}, {} bytes, {done} from {from} to {to}", counted(tally.messages, "message"), tally.bytes);
    let json = json!({ "from": from, "to": to, "dry_run": dry_run, "moved": tally });
    CommandOutput::new(escaped_line(&text), json).print(job.json, context.out);
    let exit = report(&tally, context);
    completion?;
    job.report_no_match(tally.messages + tally.unfit + u64::from(tally.stopped.is_some()), context);
    if tally.messages == 0 && (tally.unfit > 0 || tally.unreadable > 0) {
        return Err("no message could be moved".to_owned());
    }
    Ok(exit)
}

pub(super) async fn replay(job: &QueueJob, socket: &Path, context: &mut CommandContext<'_>) -> Done {
    let Outcome { result, completion } = client::follow(socket, &job.order, "replayed").await?;
    let counts: ReplayCounts = client::understood(result, socket)?;
    let json = json!({ "queue": job.order.queue, "dry_run": job.order.dry_run, "replayed": counts });
    CommandOutput::new(render(&job.order, &counts), json).print(job.json, context.out);
    report(&OperationCounts { unreadable: counts.unreadable, ..OperationCounts::default() }, context);
    completion?;
    job.report_no_match(counts.messages + counts.skipped.len() as u64, context);
    if counts.messages == 0 && (!counts.skipped.is_empty() || counts.unreadable > 0) {
        return Err("no message could be replayed".to_owned());
    }
    Ok(Exit::Done)
}

fn render(order: &QueueOrder, counts: &ReplayCounts) -> String {
    let done = if order.dry_run { "would be replayed" } else { "replayed" };
    let (messages, queue) = (counted(counts.messages, "message"), Escaped(&order.queue));
    let mut out = format!("{messages}, {} bytes, {done} from {queue}\n", counts.bytes);
    // Writing to a string can't fail.
    for (queue, count) in largest_first(&counts.destinations) {
        let _ = writeln!(out, "  {count} to {}", Escaped(queue));
    }
    if !counts.skipped.is_empty() {
        let _ = writeln!(out, "{} not replayed", counted(counts.skipped.values().sum::<u64>(), "message"));
    }
    for (reason, count) in largest_first(&counts.skipped) {
        let _ = writeln!(out, "  {count} because {}", Escaped(reason));
    }
    out
}

fn largest_first(groups: &BTreeMap<String, u64>) -> Vec<(&String, &u64)> {
    let mut groups: Vec<_> = groups.iter().collect();
    groups.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
    groups
}
