//! `mqbridge queue`.

mod client;
mod export;
mod export_file;
mod import;
mod import_error;
pub(super) mod job;
mod packet_file;
mod peek;
mod purge;
mod relocate;
pub(super) mod remote;
mod summary;
mod table;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde_json::json;

use self::job::QueueJob;
use super::configuration::{ConfigArgs, JsonArgs, control_socket};
use super::context::{CommandContext, Exit, report_failure};
use super::output::{CommandOutput, write_escaped};
use crate::bridge::{Condition, OperationCounts};
use crate::telemetry::text::counted;

/// Arguments of `queue`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct QueueArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub command: QueueCommand,
}

/// Subcommands of `queue`, which work on the bridge's internal queues.
#[derive(Clone, Debug, PartialEq, Eq, Subcommand)]
pub enum QueueCommand {
    /// List the queues, with failed messages and journals, and how much they hold
    #[command(after_help = "Examples:\n  mqbridge queue list --config /etc/mqbridge/mqbridge.toml\n  \
                            mqbridge queue list --json | jq '.[] | select(.messages > 0)'")]
    List(JsonArgs),
    /// Show messages, why they are there, and their bodies
    #[command(after_help = "Examples:\n  mqbridge queue peek orders --where reason=unroutable --body\n  \
                            mqbridge queue peek failed --where id=order-17 --save-body order.xml\n  \
                            mqbridge queue peek 'private$\\orders' --limit 5 --json\n  \
                            mqbridge queue peek --remote orders --body --save first.bin")]
    Peek(PeekArgs),
    /// Move messages to a route of your choice, to a sub-queue, or to `system$;deadletter`
    ///
    /// Messages keep their order and their ids. Each is in exactly one of the two queues at any time. Messages that reach FROM in
    /// the meantime stay there. If a message may have been published before, it is marked msmq-redelivered. A message enters a
    /// route's queue only if it passes the same checks as in a replay. Messages in a sub-queue count as failed, whoever put them there.
    /// The command fails if messages matched and none could be moved.
    #[command(after_help = "Examples:\n  \
        mqbridge queue move failed orders --where origin='private$\\ordrs' --dry-run\n  \
        mqbridge queue move 'private$\\orders;journal' orders --where newer_than=2h --rate 50\n  \
        mqbridge queue move 'private$\\orders' 'private$\\orders;later' --where label=invoice --limit 100")]
    Move(MoveArgs),
    /// Delete messages for good
    ///
    /// Senders get `NACK_Q_PURGED` if they asked for acknowledgments. No acknowledgments are sent for system queues and
    /// journal copies. The name of a route means its failed messages only together with --where.
    #[command(after_help = "Examples:\n  mqbridge queue purge failed --where id=order-17 --yes\n  \
                            mqbridge queue purge orders --where older_than=30d --dry-run\n  \
                            mqbridge queue purge 'private$\\orders;journal' --yes")]
    Purge(PurgeArgs),
    /// Copy messages to a file
    #[command(after_help = "Examples:\n  mqbridge queue export failed failed.jsonl\n  \
                            mqbridge queue export orders orders.jsonl --where newer_than=1d")]
    Export(QueueFileArgs),
    /// Put the messages of an exported file into a queue
    ///
    /// The command checks the whole file first, and imports nothing if it is damaged. Messages that are already in the
    /// queue are duplicated, and the command reports how many. It also accepts messages from an exchange for failed
    /// messages: a file of their bodies, or the JSON list of the broker's management API. If you exported
    /// "failed", "refused" or a route and name it again, each message returns to the queue that it came from.
    #[command(after_help = "Examples:\n  mqbridge queue import failed failed.jsonl\n  \
                            mqbridge queue import 'private$\\orders' orders.jsonl")]
    Import(QueueFileArgs),
}

impl QueueCommand {
    /// Returns the subcommand's `--config` option.
    pub const fn config(&self) -> &ConfigArgs {
        match self {
            Self::List(args) => &args.config,
            Self::Peek(args) => &args.config,
            Self::Move(args) => &args.config,
            Self::Purge(args) => &args.config,
            Self::Export(args) | Self::Import(args) => &args.config,
        }
    }
}

/// Arguments of `queue peek`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct PeekArgs {
    /// The `--config` option.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// The queue, as "queue list" names it
    #[arg(value_name = "QUEUE")]
    pub queue: String,
    /// Show at most this many messages
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: u64,
    /// Also show the bodies, as text or JSON
    #[arg(long)]
    pub body: bool,
    /// Print a JSON list
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `queue move`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct MoveArgs {
    /// The `--config` option.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// The queue that holds the messages
    #[arg(value_name = "FROM")]
    pub from: String,
    /// The queue or the route to move them to. Sub-queues of a route's queue are created if they are missing. A route
    /// to MSMQ takes messages for Windows, and sends journal copies as new messages with their original bodies
    #[arg(value_name = "TO")]
    pub to: String,
    /// Move only messages that match. Fields are `message_id`, label, class, reason (a part of it), origin, `source_machine` and
    /// `older_than` (a time). Repeat the option to combine conditions
    #[arg(long = "where", value_name = "FIELD=VALUE")]
    pub conditions: Vec<Condition>,
    /// Move at most this many messages
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Move at most this many messages per second
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub rate: Option<u32>,
    /// Run the checks and count, but change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `queue purge`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct PurgeArgs {
    /// The `--config` option.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// The queue, as "queue list" names it
    #[arg(value_name = "QUEUE")]
    pub queue: String,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `queue export` and `queue import`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct QueueFileArgs {
    /// The `--config` option.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// The queue, as "queue list" names it, or the name under which the messages were exported
    #[arg(value_name = "QUEUE")]
    pub queue: String,
    /// The file of messages
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
}

/// Runs `mqbridge queue`.
pub async fn run(args: QueueArgs, context: &mut CommandContext<'_>) -> Exit {
    let socket = match control_socket(&args.command.config().config, context) {
        Ok(socket) => socket,
        Err(exit) => return exit,
    };
    let done = match args.command {
        QueueCommand::List(args) => list(&socket, args.json, context).await,
        QueueCommand::Import(args) => import::run(&socket, args, context).await,
        QueueCommand::Peek(args) => QueueJob::peek(args).run_at(&socket, context).await,
        QueueCommand::Move(args) => QueueJob::shift(args).run_at(&socket, context).await,
        QueueCommand::Purge(args) => QueueJob::purge(args).run_at(&socket, context).await,
        QueueCommand::Export(args) => QueueJob::export(args).run_at(&socket, context).await,
    };
    done.unwrap_or_else(|why| report_failure(context, &why))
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
