//! `mqbridge queue replay`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use clap::{ArgMatches, Args, Command, FromArgMatches};
use serde_json::json;

use super::{Done, long, report};
use crate::admin::replay::ReplayOrder;
use crate::bridge::{Condition, OperationCounts, ReplayCounts};
use crate::commands::configuration::{ConfigArgs, control_socket};
use crate::commands::context::{CommandContext, Exit, report_failure};
use crate::commands::output::CommandOutput;
use crate::commands::progress::Progress;
use crate::config::problem::Escaped;
use crate::telemetry::text::counted;

const REPLAY: &str = "replay";

/// Send kept messages to wherever the current configuration sends them
///
/// This works for set-aside messages, dead letters and refused messages of both directions. A message that was refused
/// must pass every check again. The command lists why each group of messages stays where it is, and fails if messages
/// matched and none could be moved.
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  \
    mqbridge queue replay 'system$;refused' --dry-run\n  \
    mqbridge queue replay 'private$\\orders;failed' --rate 50\n  \
    mqbridge queue replay 'system$;deadletter' --where label=invoice --limit 1")]
pub(in crate::commands) struct ReplayArgs {
    #[command(flatten)]
    config: ConfigArgs,
    /// The queue that holds the messages, as "queue list" names it
    #[arg(value_name = "QUEUE")]
    queue: String,
    /// Replay only messages that match. Fields are `message_id`, label, class, reason (a part of it), origin,
    /// `source_machine` and `older_than` (a time). Repeat the option to combine conditions
    #[arg(long = "where", value_name = "FIELD=VALUE")]
    conditions: Vec<Condition>,
    /// Replay at most this many messages
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Replay at most this many messages per second
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Run the checks and report, but move nothing
    #[arg(long)]
    dry_run: bool,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

impl ReplayArgs {
    /// Adds the subcommand to `queue`, whose released enum has no variant for it.
    pub(in crate::commands) fn augment(queue: Command) -> Command {
        let beside = queue.find_subcommand("peek").map_or(0, Command::get_display_order);
        queue.subcommand(Self::augment_args(Command::new(REPLAY)).display_order(beside))
    }

    /// Returns the arguments if the command is `queue replay`.
    pub(in crate::commands) fn of(queue: &ArgMatches) -> Option<Self> {
        Self::from_arg_matches(queue.subcommand_matches(REPLAY)?).ok()
    }

    pub(in crate::commands) async fn run(&self, context: &mut CommandContext<'_>) -> Exit {
        match control_socket(&self.config.config, context) {
            Ok(socket) => self.replay(&socket, context).await.unwrap_or_else(|why| report_failure(context, &why)),
            Err(exit) => exit,
        }
    }

    async fn replay(&self, socket: &Path, context: &mut CommandContext<'_>) -> Done {
        let Self { queue, limit, rate, dry_run, .. } = self;
        let total = Progress::total(socket, queue).await.map(|total| limit.map_or(total, |limit| limit.min(total)));
        let conditions = self.conditions.iter().map(ToString::to_string).collect();
        let order = ReplayOrder::QueueReplay {
            queue: queue.clone(),
            conditions,
            limit: *limit,
            rate: *rate,
            dry_run: *dry_run,
        };
        let counts: ReplayCounts = long(socket, &order, Progress::begin(total)).await?;
        let json = json!({ "queue": queue, "dry_run": dry_run, "replayed": counts });
        CommandOutput::new(self.render(&counts), json).print(self.json, context.out);
        report(&OperationCounts { unreadable: counts.unreadable, ..OperationCounts::default() }, context);
        if counts.messages == 0 && (!counts.skipped.is_empty() || counts.unreadable > 0) {
            return Err("no message could be replayed".to_owned());
        }
        Ok(Exit::Done)
    }

    fn render(&self, counts: &ReplayCounts) -> String {
        let done = if self.dry_run { "would be replayed" } else { "replayed" };
        let (messages, queue) = (counted(counts.messages, "message"), Escaped(&self.queue));
        let mut out = format!("{messages}, {} bytes, {done} from {queue}\n", counts.bytes);
        // Writing to a string can't fail.
        for (queue, count) in largest_first(&counts.destinations) {
            let _ = writeln!(out, "  {count} to {}", Escaped(queue));
        }
        if counts.messages == 0 && counts.skipped.is_empty() && !self.conditions.is_empty() {
            out.push_str("no message matches --where; mqbridge queue peek shows the values that it compares\n");
        }
        if !counts.skipped.is_empty() {
            let _ = writeln!(out, "{} not replayed", counted(counts.skipped.values().sum::<u64>(), "message"));
        }
        for (reason, count) in largest_first(&counts.skipped) {
            let _ = writeln!(out, "  {count} because {}", Escaped(reason));
        }
        out
    }
}

fn largest_first(groups: &BTreeMap<String, u64>) -> Vec<(&String, &u64)> {
    let mut groups: Vec<_> = groups.iter().collect();
    groups.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
    groups
}
