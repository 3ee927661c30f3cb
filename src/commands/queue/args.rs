//! The subcommands of `queue`, and their arguments.

use std::path::PathBuf;

use clap::{Args, Subcommand, value_parser};

use crate::bridge::Condition;
use crate::commands::configuration::{ConfigArgs, JsonArgs};

const NAMES: &str = "Which messages: \"failed\" for all failed messages, the name of a route for its failed messages, \
                     \"refused\", or a queue from \"queue list\", with or without its prefix \"system$;\"";
const CONDITIONS: &str = "Select only messages that match. Fields are id, route (\"-\" for none, \"?\" if unknown), \
    reason (a part of it), label, class, origin, \
                       source_machine, older_than and newer_than (times such as 2h). Repeat the option to combine conditions";

/// Arguments of `queue`.
#[derive(Args, Debug)]
pub struct QueueArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub command: QueueCommand,
}

/// Subcommands of `queue`, which work on the bridge's internal queues.
#[derive(Debug, Subcommand)]
pub enum QueueCommand {
    /// Count the failed messages by route and reason
    #[command(after_help = "Examples:\n  mqbridge queue failed\n  mqbridge queue failed orders --where newer_than=1h")]
    Failed(FailedArgs),
    /// Show messages, why they are there, and their bodies
    #[command(after_help = "Examples:\n  mqbridge queue peek orders --where reason=unroutable --body\n  \
                            mqbridge queue peek failed --where id=order-17 --save-body order.xml\n  \
                            mqbridge queue peek 'private$\\orders' --limit 5 --json\n  \
                            mqbridge queue peek --remote orders --body --save first.bin")]
    Peek(PeekArgs),
    /// Send failed messages to wherever the current configuration sends them
    ///
    /// This works for failed messages of both directions. A message that failed on arrival must pass every check again. The
    /// command lists why each group of messages stays where it is, and fails if messages matched and none could be moved.
    #[command(after_help = "Examples:\n  mqbridge queue replay orders --dry-run\n  \
                            mqbridge queue replay failed --rate 50\n  \
                            mqbridge queue replay failed --where reason=unroutable --limit 1")]
    Replay(ReplayArgs),
    /// Delete messages for good
    ///
    /// Senders get `NACK_Q_PURGED` if they asked for acknowledgments. No acknowledgments are sent for system queues and
    /// journal copies. The name of a route means its failed messages only together with --where.
    #[command(after_help = "Examples:\n  mqbridge queue purge failed --where id=order-17 --yes\n  \
                            mqbridge queue purge orders --where older_than=30d --dry-run\n  \
                            mqbridge queue purge 'private$\\orders;journal' --yes")]
    Purge(PurgeArgs),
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
    /// Copy messages to a file
    #[command(after_help = "Examples:\n  mqbridge queue export failed failed.jsonl\n  \
                            mqbridge queue export orders orders.jsonl --where newer_than=1d")]
    Export(ExportArgs),
    /// Put the messages of an exported file into a queue
    ///
    /// The command checks the whole file first, and imports nothing if it is damaged. Messages that are already in the
    /// queue are duplicated, and the command reports how many. It also accepts messages from an exchange for failed
    /// messages: a file of their bodies, or the JSON list of the broker's management API. If you exported
    /// "failed", "refused" or a route and name it again, each message returns to the queue that it came from.
    #[command(after_help = "Examples:\n  mqbridge queue import failed failed.jsonl\n  \
                            mqbridge queue import 'private$\\orders' orders.jsonl")]
    Import(ImportArgs),
    /// List the queues, with failed messages and journals, and how much they hold
    #[command(after_help = "Examples:\n  mqbridge queue list --config /etc/mqbridge/mqbridge.toml\n  \
                            mqbridge queue list --json | jq '.[] | select(.messages > 0)'")]
    List(JsonArgs),
}

#[derive(Args, Debug)]
pub(super) struct WhereArgs {
    #[arg(long = "where", value_name = "FIELD=VALUE", help = CONDITIONS)]
    pub(super) conditions: Vec<Condition>,
}

#[derive(Args, Debug)]
pub(super) struct SelectionArgs {
    #[command(flatten)]
    pub(super) filter: WhereArgs,
    /// Select at most this many messages
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    pub(super) limit: Option<u64>,
}

/// Arguments of `queue failed`.
#[derive(Args, Debug)]
pub struct FailedArgs {
    #[command(flatten)]
    pub(super) common: JsonArgs,
    #[arg(value_name = "QUEUE", default_value = "failed", help = NAMES)]
    pub(super) queue: String,
    #[command(flatten)]
    pub(super) filter: WhereArgs,
}

/// Arguments of `queue peek`.
#[derive(Args, Debug)]
pub struct PeekArgs {
    #[command(flatten)]
    pub(super) config: ConfigArgs,
    #[arg(value_name = "QUEUE", default_value = "failed", help = NAMES)]
    pub(super) queue: String,
    /// Show at most this many messages
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = value_parser!(u64).range(1..))]
    pub(super) limit: u64,
    /// Also show the bodies, as text or JSON
    #[arg(long)]
    pub(super) body: bool,
    /// Print a JSON list
    #[arg(long)]
    pub(super) json: bool,
    /// QUEUE is a pulling route: show the first message of its queue on Windows, and leave it there. Needs no running
    /// bridge. With a suffix, as in 'orders;journal', it shows that queue's journal or sub-queue
    #[arg(long, requires = "queue", conflicts_with_all = ["limit", "conditions", "save_body"])]
    pub(super) remote: bool,
    /// With --remote: also write the message to this new file, for "mqbridge decode"
    #[arg(long, value_name = "FILE", requires = "remote")]
    pub(super) save: Option<PathBuf>,
    /// With --remote: look into this queue of the route's machine instead, such as 'system$;deadletter'
    #[arg(long = "queue", value_name = "OTHER", requires = "remote")]
    pub(super) other_queue: Option<String>,
    #[command(flatten)]
    pub(super) filter: WhereArgs,
    /// Write the body of the first selected message to this new file
    #[arg(long, value_name = "FILE")]
    pub(super) save_body: Option<PathBuf>,
}

/// Arguments of `queue replay`.
#[derive(Args, Debug)]
pub struct ReplayArgs {
    #[command(flatten)]
    pub(super) common: JsonArgs,
    #[arg(value_name = "QUEUE", default_value = "failed", help = NAMES)]
    pub(super) queue: String,
    /// Replay at most this many messages per second
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub(super) rate: Option<u32>,
    #[command(flatten)]
    pub(super) selection: SelectionArgs,
    /// Run the checks and count, but change nothing
    #[arg(long)]
    pub(super) dry_run: bool,
}

/// Arguments of `queue purge`.
#[derive(Args, Debug)]
pub struct PurgeArgs {
    #[command(flatten)]
    pub(super) config: ConfigArgs,
    #[arg(value_name = "QUEUE", help = NAMES)]
    pub(super) queue: String,
    /// Do not ask for confirmation
    #[arg(long)]
    pub(super) yes: bool,
    /// Print one JSON object
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) selection: SelectionArgs,
    /// Run the checks and count, but change nothing
    #[arg(long)]
    pub(super) dry_run: bool,
}

/// Arguments of `queue move`.
#[derive(Args, Debug)]
pub struct MoveArgs {
    #[command(flatten)]
    pub(super) config: ConfigArgs,
    #[arg(value_name = "FROM", help = NAMES)]
    pub(super) from: String,
    /// The queue or the route to move them to. Sub-queues of a route's queue are created if they are missing. A route
    /// to MSMQ takes messages for Windows, and sends journal copies as new messages with their original bodies
    #[arg(value_name = "TO")]
    pub(super) to: String,
    #[command(flatten)]
    pub(super) filter: WhereArgs,
    /// Move at most this many messages
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    pub(super) limit: Option<u64>,
    /// Move at most this many messages per second
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub(super) rate: Option<u32>,
    /// Run the checks and count, but change nothing
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Print one JSON object
    #[arg(long)]
    pub(super) json: bool,
}

/// Arguments of `queue export`.
#[derive(Args, Debug)]
pub struct ExportArgs {
    #[command(flatten)]
    pub(super) common: JsonArgs,
    #[arg(value_name = "QUEUE", help = NAMES)]
    pub(super) queue: String,
    /// The file of messages
    #[arg(value_name = "FILE")]
    pub(super) file: PathBuf,
    #[command(flatten)]
    pub(super) selection: SelectionArgs,
}

/// Arguments of `queue import`.
#[derive(Args, Debug)]
pub struct ImportArgs {
    #[command(flatten)]
    pub(super) config: ConfigArgs,
    /// The queue, as "queue list" names it, or the name under which the messages were exported
    #[arg(value_name = "QUEUE")]
    pub(super) queue: String,
    /// The file of messages
    #[arg(value_name = "FILE")]
    pub(super) file: PathBuf,
    /// Print one JSON object
    #[arg(long)]
    pub(super) json: bool,
}

impl QueueCommand {
    pub(super) const fn config(&self) -> &ConfigArgs {
        match self {
            Self::Failed(FailedArgs { common, .. })
            | Self::Replay(ReplayArgs { common, .. })
            | Self::Export(ExportArgs { common, .. })
            | Self::List(common) => &common.config,
            Self::Peek(PeekArgs { config, .. })
            | Self::Purge(PurgeArgs { config, .. })
            | Self::Move(MoveArgs { config, .. })
            | Self::Import(ImportArgs { config, .. }) => config,
        }
    }
}
