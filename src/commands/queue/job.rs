//! The subcommands of `queue` that select messages, and the options that they share.

use std::path::{Path, PathBuf};

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, value_parser};

use super::{Done, MoveArgs, PeekArgs, PurgeArgs, QueueFileArgs, export, peek, purge, relocate, summary};
use crate::admin::queues::order::{QueueAction, QueueOrder};
use crate::bridge::{Condition, PeekDetail};
use crate::commands::configuration::{ConfigArgs, JsonArgs, control_socket};
use crate::commands::context::{CommandContext, Exit, report_failure};

const NAMES: &str = "Which messages: \"failed\" for all failed messages, the name of a route for its failed messages, \
                     \"refused\", or a queue from \"queue list\", with or without its prefix \"system$;\"";
const FILTERS: &str = "Select only messages that match. Fields are id, route (\"-\" for none, \"?\" if unknown), \
    reason (a part of it), label, class, origin, \
                       source_machine, older_than and newer_than (times such as 2h). Repeat the option to combine conditions";
const REPLAY: &str = "This works for failed messages of both directions. A message that failed on arrival must pass \
    every check again. The command lists why each group of messages stays where it is, and fails if \
    messages matched and none could be moved.";

/// A subcommand with its selection. The released arguments have no fields for all of it.
#[derive(Debug)]
pub(in crate::commands) struct QueueJob {
    pub(super) config: ConfigArgs,
    pub(super) order: QueueOrder,
    pub(super) json: bool,
    /// The file of an export, or of `--save-body`.
    pub(super) file: Option<PathBuf>,
    pub(super) is_confirmed: bool,
}

impl QueueJob {
    /// Adds the subcommands `failed` and `replay` to `queue`, and the shared options to all that select.
    pub(in crate::commands) fn augment(queue: Command) -> Command {
        let new = |name, about: &'static str, examples| {
            let command = JsonArgs::augment_args(Command::new(name)).about(about).long_about(None);
            command.arg(Arg::new("queue").value_name("QUEUE")).after_help(examples)
        };
        let failed = new(
            "failed",
            "Count the failed messages by route and reason",
            "Examples:\n  mqbridge queue failed\n  mqbridge queue failed orders --where newer_than=1h",
        );
        let about = "Send failed messages to wherever the current configuration sends them";
        let replay = new(
            "replay",
            about,
            "Examples:\n  mqbridge queue replay orders --dry-run\n  mqbridge queue replay failed --rate 50\n  \
             mqbridge queue replay failed --where reason=unroutable --limit 1",
        );
        let rate = Arg::new("rate").long("rate").value_name("N").value_parser(value_parser!(u32).range(1..));
        let replay = replay.long_about(format!("{about}\n\n{REPLAY}"));
        let replay = replay.arg(rate.help("Replay at most this many messages per second"));
        let order = ["failed", "peek", "replay", "purge", "move", "export", "import", "list"];
        queue.subcommands([failed, replay]).mut_subcommands(|command| {
            let position = order.iter().position(|name| *name == command.get_name()).unwrap_or(order.len());
            with_selection(command).display_order(position)
        })
    }

    /// Returns the job unless the subcommand selects nothing.
    pub(in crate::commands) fn of(queue: &ArgMatches) -> Option<Self> {
        let (name, matches) = queue.subcommand()?;
        let text = |id| value::<String>(matches, id);
        let flag = |id| value(matches, id).unwrap_or(false);
        let file = value(matches, "file").or_else(|| value(matches, "save_body"));
        let action = match name {
            "failed" => QueueAction::Summarize,
            "peek" => QueueAction::Peek { body: PeekDetail { readable: flag("body"), raw: file.is_some() } },
            "export" => QueueAction::Export,
            "move" => QueueAction::Move { to: text("to")? },
            "replay" => QueueAction::Replay,
            "purge" => QueueAction::Purge,
            _ => return None,
        };
        let order = QueueOrder {
            queue: text("queue").or_else(|| text("from"))?,
            conditions: matches
                .get_many::<Condition>("conditions")
                .into_iter()
                .flatten()
                .map(Condition::to_string)
                .collect(),
            limit: if name == "peek" && file.is_some() { Some(1) } else { value(matches, "limit") },
            rate: value(matches, "rate"),
            dry_run: flag("dry_run"),
            action,
        };
        let config = ConfigArgs::from_arg_matches(matches).ok()?;
        Some(Self { config, order, json: flag("json"), file, is_confirmed: flag("yes") })
    }

    const fn new(config: ConfigArgs, order: QueueOrder, json: bool) -> Self {
        Self { config, order, json, file: None, is_confirmed: false }
    }

    pub(super) fn peek(PeekArgs { config, queue, limit, body, json }: PeekArgs) -> Self {
        let action = QueueAction::Peek { body: PeekDetail { readable: body, raw: false } };
        Self::new(config, QueueOrder { limit: Some(limit), ..QueueOrder::new(action, queue) }, json)
    }

    pub(super) fn shift(MoveArgs { config, from, to, conditions, limit, rate, dry_run, json }: MoveArgs) -> Self {
        let (action, conditions) = (QueueAction::Move { to }, conditions.iter().map(ToString::to_string).collect());
        Self::new(config, QueueOrder { action, queue: from, conditions, limit, rate, dry_run }, json)
    }

    pub(super) fn purge(PurgeArgs { config, queue, yes, json }: PurgeArgs) -> Self {
        Self { is_confirmed: yes, ..Self::new(config, QueueOrder::new(QueueAction::Purge, queue), json) }
    }

    pub(super) fn export(QueueFileArgs { config, queue, file, json }: QueueFileArgs) -> Self {
        Self { file: Some(file), ..Self::new(config, QueueOrder::new(QueueAction::Export, queue), json) }
    }

    pub(in crate::commands) async fn run(&self, context: &mut CommandContext<'_>) -> Exit {
        match control_socket(&self.config.config, context) {
            Ok(socket) => self.run_at(&socket, context).await.unwrap_or_else(|why| report_failure(context, &why)),
            Err(exit) => exit,
        }
    }

    pub(super) async fn run_at(&self, socket: &Path, context: &mut CommandContext<'_>) -> Done {
        match &self.order.action {
            QueueAction::Summarize => summary::run(self, socket, context).await,
            QueueAction::Peek { .. } => peek::run(self, socket, context).await,
            QueueAction::Export => export::run(self, socket, context).await,
            QueueAction::Move { to } => relocate::shift(self, to, socket, context).await,
            QueueAction::Replay => relocate::replay(self, socket, context).await,
            QueueAction::Purge => purge::run(self, socket, context).await,
        }
    }

    /// Says so if the conditions have selected nothing. On standard error, so that programs can parse standard output.
    pub(super) fn report_no_match(&self, matched: u64, context: &mut CommandContext<'_>) {
        if matched == 0 && !self.order.conditions.is_empty() {
            let text = "no message matches --where; mqbridge queue peek shows the values that it compares";
            let _ = writeln!(context.err, "mqbridge: {text}");
        }
    }

    /// Like `report_no_match`, but also explains an empty result that could be mistaken for an empty queue.
    pub(super) fn report_nothing_read(&self, read: u64, context: &mut CommandContext<'_>) {
        self.report_no_match(read, context);
        if read == 0 && self.order.conditions.is_empty() && !self.order.queue.contains(['\\', ';']) {
            let text = "no messages; mqbridge queue failed counts the failed ones, and queue list also those that wait";
            let _ = writeln!(context.err, "mqbridge: {text}");
        }
    }
}

/// Returns the value of an argument that not every subcommand has.
fn value<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, id: &str) -> Option<T> {
    matches.try_get_one(id).ok().flatten().cloned()
}

fn with_selection(command: Command) -> Command {
    let filters = |filters: Arg| {
        let filters = filters.long("where").value_name("FIELD=VALUE").action(ArgAction::Append);
        filters.value_parser(value_parser!(Condition)).help(FILTERS)
    };
    let conditions = filters(Arg::new("conditions"));
    let limit = Arg::new("limit").long("limit").value_name("N").value_parser(value_parser!(u64).range(1..));
    let limit = limit.help("Select at most this many messages");
    let dry_run = Arg::new("dry_run").long("dry-run").action(ArgAction::SetTrue);
    let dry_run = dry_run.help("Run the checks and count, but change nothing");
    let body = Arg::new("save_body").long("save-body").value_name("FILE").value_parser(value_parser!(PathBuf));
    let body = body.help("Write the body of the first selected message to this new file");
    let name = command.get_name().to_owned();
    let command = match name.as_str() {
        "failed" => command.arg(conditions),
        "peek" => command.args([conditions, body]),
        "export" => command.args([conditions, limit]),
        "replay" | "purge" => command.args([conditions, limit, dry_run]),
        "move" => command,
        _ => return command,
    };
    command.mut_args(|argument| match (argument.get_id().as_str(), name.as_str()) {
        ("queue", "failed" | "peek" | "replay") => argument.help(NAMES).required(false).default_value("failed"),
        ("queue" | "from", _) => argument.help(NAMES),
        ("conditions", _) => filters(argument),
        _ => argument,
    })
}
