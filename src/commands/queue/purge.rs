//! `mqbridge queue purge`.

use std::io::{self, BufRead, IsTerminal};
use std::path::Path;

use serde_json::json;

use super::client::{self, Outcome};
use super::job::QueueJob;
use super::{Done, report};
use crate::admin::client::ask;
use crate::admin::queues::order::QueueOrder;
use crate::admin::request::Request;
use crate::bridge::OperationCounts;
use crate::commands::context::CommandContext;
use crate::commands::output::{CommandOutput, escaped_line};
use crate::text::{Escaped, counted};

pub(super) async fn run(job: &QueueJob, is_confirmed: bool, socket: &Path, context: &mut CommandContext<'_>) -> Done {
    let QueueOrder { queue, dry_run, .. } = &job.order;
    if !is_confirmed && !dry_run {
        confirm(&job.order, socket, context).await?;
    }
    let Outcome { result, completion } = client::follow(socket, &job.order, "removed").await?;
    let tally: OperationCounts = client::understood(result, socket)?;
    let done = if *dry_run { "would be removed" } else { "removed" };
    let text = format!("{}, {} bytes, {done} from {queue}", counted(tally.messages, "message"), tally.bytes);
    let json = json!({ "queue": queue, "dry_run": dry_run, "removed": tally });
    CommandOutput::new(escaped_line(&text), json).print(job.json, context.out);
    let exit = report(&tally, context);
    completion?;
    job.report_no_match(tally.messages + tally.unfit, context);
    Ok(exit)
}

/// Asks the user to confirm the purge.
async fn confirm(order: &QueueOrder, socket: &Path, context: &mut CommandContext<'_>) -> Result<(), String> {
    if !io::stdin().is_terminal() {
        return Err("purge deletes messages: add --yes when standard input is not a terminal".to_owned());
    }
    let dry_run = Request::Queue(QueueOrder { dry_run: true, ..order.clone() });
    let counts: OperationCounts = ask(socket, dry_run).await.map_err(|error| error.to_string())?;
    let what = counted(counts.messages, "message");
    let _ = write!(context.err, "permanently remove {what} from {}? [y/N] ", Escaped(&order.queue));
    let _ = context.err.flush();
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer).map_err(|error| error.to_string())?;
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err("nothing was removed".to_owned()),
    }
}
