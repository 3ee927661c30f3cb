//! `mqbridge queue`.

mod args;
mod client;
mod export;
mod export_file;
mod import;
mod import_error;
mod job;
mod packet_file;
mod peek;
mod purge;
mod relocate;
mod remote;
mod summary;
mod table;

use std::path::Path;

use serde_json::json;

pub(crate) use self::args::QueueArgs;
use self::args::{ExportArgs, FailedArgs, MoveArgs, PurgeArgs, QueueCommand, ReplayArgs, SelectionArgs};
use self::job::QueueJob;
use super::configuration::control_socket;
use super::context::{CommandContext, Exit, report_failure};
use super::output::{CommandOutput, write_escaped};
use crate::admin::queues::order::{QueueAction, QueueOrder};
use crate::bridge::{OperationCounts, PeekDetail};
use crate::text::counted;

/// Runs `mqbridge queue`.
pub(super) async fn run(QueueArgs { command }: QueueArgs, context: &mut CommandContext<'_>) -> Exit {
    if let QueueCommand::Peek(args) = &command
        && args.remote
    {
        return remote::run(args, context).await;
    }
    match control_socket(&command.config().config, context) {
        Ok(socket) => run_at(command, &socket, context).await.unwrap_or_else(|why| report_failure(context, &why)),
        Err(exit) => exit,
    }
}

async fn run_at(command: QueueCommand, socket: &Path, context: &mut CommandContext<'_>) -> Done {
    match command {
        QueueCommand::Failed(FailedArgs { common, queue, filter }) => {
            let order = order(QueueAction::Summarize, queue, &SelectionArgs { filter, limit: None });
            summary::run(&QueueJob { order, json: common.json }, &common.config.config, socket, context).await
        }
        QueueCommand::Peek(args) => {
            let body = PeekDetail { readable: args.body, raw: args.save_body.is_some() };
            let selection = SelectionArgs { filter: args.filter, limit: Some(if body.raw { 1 } else { args.limit }) };
            let job = QueueJob { order: order(QueueAction::Peek { body }, args.queue, &selection), json: args.json };
            peek::run(&job, args.save_body.as_deref(), socket, context).await
        }
        QueueCommand::Replay(ReplayArgs { common, queue, rate, selection, dry_run }) => {
            let order = QueueOrder { rate, dry_run, ..order(QueueAction::Replay, queue, &selection) };
            relocate::replay(&QueueJob { order, json: common.json }, socket, context).await
        }
        QueueCommand::Purge(PurgeArgs { queue, yes, json, selection, dry_run, .. }) => {
            let order = QueueOrder { dry_run, ..order(QueueAction::Purge, queue, &selection) };
            purge::run(&QueueJob { order, json }, yes, socket, context).await
        }
        QueueCommand::Move(MoveArgs { from, to, filter, limit, rate, dry_run, json, .. }) => {
            let order = order(QueueAction::Move { to: to.clone() }, from, &SelectionArgs { filter, limit });
            relocate::shift(&QueueJob { order: QueueOrder { rate, dry_run, ..order }, json }, &to, socket, context)
                .await
        }
        QueueCommand::Export(ExportArgs { common, queue, file, selection }) => {
            let order = order(QueueAction::Export, queue, &selection);
            export::run(&QueueJob { order, json: common.json }, &file, socket, context).await
        }
        QueueCommand::Import(args) => import::run(socket, args, context).await,
        QueueCommand::List(args) => list(socket, args.json, context).await,
    }
}

fn order(action: QueueAction, queue: String, selection: &SelectionArgs) -> QueueOrder {
    let conditions = selection.filter.conditions.iter().map(ToString::to_string).collect();
    QueueOrder { action, queue, conditions, limit: selection.limit, rate: None, dry_run: false }
}

/// The exit code of a subcommand, or its error message.
type Done = Result<Exit, String>;

async fn list(socket: &Path, json: bool, context: &mut CommandContext<'_>) -> Done {
    let queues = client::queues(socket).await?;
    CommandOutput::new(table::list(&queues), json!(queues)).print(json, context.out);
    Ok(Exit::Done)
}

/// Reports the messages that were skipped, and returns the exit code.
fn report(tally: &OperationCounts, context: &mut CommandContext<'_>) -> Exit {
    let OperationCounts { unfit, unfit_reason, unreadable, stopped, .. } = tally;
    if *unfit > 0 {
        let why = unfit_reason.as_deref().unwrap_or_default();
        let _ = write_escaped!(context.err, "{} skipped; the first because {why}", counted(*unfit, "message"));
    }
    if *unreadable > 0 {
        let _ = writeln!(
            context.err,
            "{} can't be read and stay where they are; if the store is damaged, see \"mqbridge store verify\" and \"mqbridge store salvage\"",
            counted(*unreadable, "message")
        );
    }
    match stopped {
        Some(why) => {
            let _ = write_escaped!(context.err, "mqbridge: stopped before the end: {why}");
            Exit::Failed
        }
        None => Exit::Done,
    }
}
