//! `mqbridge queue`.

mod export_file;
mod import_error;
mod packet_file;
pub(super) mod remote;
pub(super) mod replay;
mod table;

use std::io::{self, BufRead, IsTerminal};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use self::import_error::ImportFileError;
use super::configuration::{ConfigArgs, JsonArgs, control_socket};
use super::context::{CommandContext, Exit, report_failure};
use super::output::{CommandOutput, escaped_line, write_escaped};
use super::progress::Progress;
use crate::admin::queues::{PeekedMessage, record};
use crate::admin::socket::{ControlClient, ControlError, Request, ResponseLine, ask};
use crate::bridge::{Condition, ImportCounts, OperationCounts, QueueStatus};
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
    /// List the queues, with dead letters and journals, and how much they hold
    #[command(after_help = "Examples:\n  mqbridge queue list --config /etc/mqbridge/mqbridge.toml\n  \
                            mqbridge queue list --json | jq '.[] | select(.messages > 0)'")]
    List(JsonArgs),
    /// Show the first messages of a queue, and why they are there
    #[command(after_help = "Examples:\n  mqbridge queue peek 'private$\\orders;failed'\n  \
                            mqbridge queue peek 'system$;deadletter' --limit 1000 --json | jq -r '.[].reason' | sort | uniq -c\n  \
                            mqbridge queue peek --remote orders --body --save first.bin")]
    Peek(PeekArgs),
    /// Move messages to another queue: back to their route, to a sub-queue, or to the dead letters
    ///
    /// Messages keep their order and their ids. Each is in exactly one of the two queues at any time. Messages that reach FROM in
    /// the meantime stay there. If a message may have been published before, it is marked msmq-redelivered.
    #[command(after_help = "Examples:\n  \
        mqbridge queue move 'private$\\orders;failed' 'private$\\orders' --dry-run\n  \
        mqbridge queue move 'private$\\orders;failed' 'private$\\orders' --rate 50\n  \
        mqbridge queue move 'system$;deadletter' 'private$\\orders' --where origin='private$\\orders' --where older_than=2h\n  \
        mqbridge queue move 'private$\\orders' 'private$\\orders;later' --where label=invoice --limit 100")]
    Move(MoveArgs),
    /// Delete all messages of a queue
    ///
    /// Senders get `NACK_Q_PURGED` if they asked for acknowledgments. No acknowledgments are sent for dead letters and
    /// journal copies.
    #[command(after_help = "Example:\n  mqbridge queue purge 'private$\\orders;journal' --yes")]
    Purge(PurgeArgs),
    /// Copy all messages of a queue to a file
    #[command(after_help = "Example:\n  mqbridge queue export 'system$;deadletter' dead-letters.jsonl")]
    Export(QueueFileArgs),
    /// Put the messages of an exported file into a queue
    ///
    /// The command checks the whole file first, and imports nothing if it is damaged. Messages that are already in the
    /// queue are duplicated, and the command reports how many. It also accepts messages from an exchange for refused
    /// messages: a file of their bodies, or the JSON list of the broker's management API.
    #[command(after_help = "Example:\n  mqbridge queue import 'private$\\orders' orders.jsonl")]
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
    /// The queue to move them to. Sub-queues of a route's queue are created if they are missing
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
    /// Only count the messages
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
    /// The queue, as "queue list" names it
    #[arg(value_name = "QUEUE")]
    pub queue: String,
    /// The file to write or read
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
    let socket = &socket;
    let done = match args.command {
        QueueCommand::List(args) => list(socket, args.json, context).await,
        QueueCommand::Peek(args) => peek(socket, args, context).await,
        QueueCommand::Move(args) => shift(socket, args, context).await,
        QueueCommand::Purge(args) => purge(socket, args, context).await,
        QueueCommand::Export(args) => export(socket, args, context).await,
        QueueCommand::Import(args) => import(socket, args, context).await,
    };
    match done {
        Ok(exit) => exit,
        Err(why) => report_failure(context, &why),
    }
}

/// The exit code of a subcommand, or its error message.
type Done = Result<Exit, String>;

async fn list(socket: &Path, json: bool, context: &mut CommandContext<'_>) -> Done {
    let queues: Vec<QueueStatus> = queues(socket).await?;
    CommandOutput::new(table::list(&queues), json!(queues)).print(json, context.out);
    Ok(Exit::Done)
}

async fn queues(socket: &Path) -> Result<Vec<QueueStatus>, String> {
    let answer = ask(socket, Request::QueueList).await.map_err(|error| in_words(&error))?;
    serde_json::from_value(answer)
        .map_err(|_| in_words(&ControlError::Unknown { socket: socket.display().to_string() }))
}

async fn peek(socket: &Path, args: PeekArgs, context: &mut CommandContext<'_>) -> Done {
    let (queue, limit) = (args.queue.clone(), args.limit);
    let request =
        if args.body { Request::QueuePeekBodies { queue, limit } } else { Request::QueuePeek { queue, limit } };
    let mut conversation = ControlClient::begin(socket, &request).await.map_err(|error| in_words(&error))?;
    let mut is_first = true;
    let left = loop {
        match conversation.next().await.map_err(|error| in_words(&error))? {
            ResponseLine::Item(row) => {
                let row: PeekedMessage = understood(row, &conversation)?;
                let text = if args.json {
                    let separator = if is_first { "[\n" } else { ",\n" };
                    format!("{separator}  {}", serde_json::to_string(&row).unwrap_or_default())
                } else {
                    row.to_text()
                };
                print(context, &text);
                is_first = false;
            }
            ResponseLine::End(end) => break end.get("left").and_then(Value::as_u64).unwrap_or_default(),
            ResponseLine::Begin(_) | ResponseLine::Progress(_) => {}
        }
    };
    if args.json {
        print(context, if is_first { "[]\n" } else { "\n]\n" });
    }
    if left > 0 {
        // Write to standard error, so that programs can parse standard output.
        let (what, queue) = (counted(left, "message"), &args.queue);
        let _ = write_escaped!(context.err, "mqbridge: {what} more in {queue}; use --limit to show more");
    }
    Ok(Exit::Done)
}

async fn shift(socket: &Path, args: MoveArgs, context: &mut CommandContext<'_>) -> Done {
    let (from, to) = (args.from.clone(), args.to.clone());
    let waiting = if args.dry_run { None } else { Progress::total(socket, &from).await };
    let total = waiting.map(|total| args.limit.map_or(total, |limit| limit.min(total)));
    let request = Request::QueueMove {
        from: args.from,
        to: args.to,
        conditions: args.conditions.iter().map(ToString::to_string).collect(),
        limit: args.limit,
        rate: args.rate,
        dry_run: args.dry_run,
    };
    let tally: OperationCounts = long(socket, &request, Progress::begin(total)).await?;
    let done = if args.dry_run { "would be moved" } else { "moved" };
    let text = escaped_line(&format!(
        "{}, {} bytes, {done} from {from} to {to}",
        counted(tally.messages, "message"),
        tally.bytes
    ));
    let json = json!({ "from": from, "to": to, "dry_run": args.dry_run, "moved": tally });
    CommandOutput::new(text, json).print(args.json, context.out);
    Ok(report(&tally, context))
}

async fn purge(socket: &Path, args: PurgeArgs, context: &mut CommandContext<'_>) -> Done {
    let PurgeArgs { queue, yes, json, .. } = args;
    let total = if yes { Progress::total(socket, &queue).await } else { confirmed(socket, &queue, context).await? };
    let request = Request::QueuePurge { queue: queue.clone() };
    let tally: OperationCounts = long(socket, &request, Progress::begin(total)).await?;
    let text =
        escaped_line(&format!("{}, {} bytes, removed from {queue}", counted(tally.messages, "message"), tally.bytes));
    CommandOutput::new(text, json!({ "queue": queue, "removed": tally })).print(json, context.out);
    Ok(report(&tally, context))
}

/// Asks the user to confirm the purge. Returns the number of messages in the queue, if known.
async fn confirmed(socket: &Path, queue: &str, context: &mut CommandContext<'_>) -> Result<Option<u64>, String> {
    if !io::stdin().is_terminal() {
        return Err("purge deletes messages: add --yes when standard input is not a terminal".to_owned());
    }
    let found = queues(socket).await?.into_iter().find(|found| found.name.eq_ignore_ascii_case(queue));
    let total = found.map(|found| found.messages);
    let what = total.map_or_else(|| "all messages".to_owned(), |total| counted(total, "message"));
    let _ = write!(context.err, "permanently remove {what} from {}? [y/N] ", escaped_line(queue).trim_end());
    let _ = context.err.flush();
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer).map_err(|error| error.to_string())?;
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(total),
        _ => Err("nothing was removed".to_owned()),
    }
}

async fn export(socket: &Path, args: QueueFileArgs, context: &mut CommandContext<'_>) -> Done {
    let QueueFileArgs { queue, file, json, .. } = args;
    let failed = |error: io::Error| format!("{} can't be written: {error}", file.display());
    let request = Request::QueueExport { queue: queue.clone() };
    let progress = Progress::begin(Progress::total(socket, &queue).await);
    let mut conversation = ControlClient::begin(socket, &request).await.map_err(|error| in_words(&error))?;
    let mut writer = None;
    let unreadable = loop {
        match conversation.next().await.map_err(|error| in_words(&error))? {
            ResponseLine::Begin(head) => {
                let text = |key: &str| head.get(key).and_then(Value::as_str).unwrap_or_default().to_owned();
                let (queue, manager, now) = (text("queue"), text("queue_manager"), context.now.to_string());
                writer = Some(export_file::ExportWriter::create(&file, queue, manager, now).map_err(failed)?);
            }
            ResponseLine::Item(record) => match &mut writer {
                Some(writer) => {
                    writer.add(&record).map_err(failed)?;
                    progress.increment();
                }
                None => return Err(in_words(&conversation.unknown())),
            },
            ResponseLine::End(end) => break end.get("unreadable").and_then(Value::as_u64).unwrap_or(0),
            ResponseLine::Progress(_) => {}
        }
    };
    progress.end();
    let Some(writer) = writer else { return Err(in_words(&conversation.unknown())) };
    let (count, bytes) = writer.finish().map_err(failed)?;
    let text = escaped_line(&format!(
        "{}, {bytes} bytes, copied from {queue} to {}",
        counted(count, "message"),
        file.display()
    ));
    let shown = json!({ "queue": queue, "file": file, "messages": count, "bytes": bytes, "unreadable": unreadable });
    CommandOutput::new(text, shown).print(json, context.out);
    let tally = OperationCounts { unreadable, ..OperationCounts::default() };
    Ok(report(&tally, context))
}

/// A validated input file for `queue import`.
struct ImportFile {
    /// The header, if the file was written by `queue export`.
    head: Option<export_file::ExportHeader>,
    messages: u64,
    /// One record per line.
    lines: Box<dyn Iterator<Item = Result<Vec<u8>, ImportFileError>> + Send>,
}

impl ImportFile {
    fn open(file: &Path, now: u64) -> Result<Self, ImportFileError> {
        if let Some(records) = packet_file::read(file, now)? {
            let lines = records.into_iter().map(|record| Ok(format!("{}\n", record::write(&record)).into_bytes()));
            return Ok(Self { head: None, messages: lines.len() as u64, lines: Box::new(lines) });
        }
        let checked = export_file::check(file)?;
        Ok(Self { head: Some(checked.head.clone()), messages: checked.messages, lines: Box::new(checked.records()) })
    }
}

async fn import(socket: &Path, args: QueueFileArgs, context: &mut CommandContext<'_>) -> Done {
    let QueueFileArgs { queue, file, json, .. } = args;
    let shown = file.display();
    let now = u64::try_from(context.now.as_second()).unwrap_or(0);
    let ImportFile { head, messages, lines } =
        ImportFile::open(&file, now).map_err(|why| format!("{shown} {why}; nothing was imported"))?;
    let export = head.map(|head| (format!("{} of queue manager {}", head.queue, head.queue_manager), head.exported_at));
    let request = Request::QueueImport { queue: queue.clone() };
    let mut conversation = ControlClient::begin(socket, &request).await.map_err(|error| in_words(&error))?;
    let mut listens = true;
    let progress = Progress::begin(Some(messages));
    for line in lines {
        let line = line.map_err(|why| format!("{shown} {why}; a part of it was imported"))?;
        listens = conversation.tell(&line).await;
        if !listens {
            break;
        }
        progress.increment();
    }
    if listens {
        conversation.tell(b"{\"end\": true}\n").await;
    }
    let imported: ImportCounts = loop {
        if let ResponseLine::End(end) = conversation.next().await.map_err(|error| in_words(&error))? {
            break understood(end, &conversation)?;
        }
    };
    progress.end();
    let ImportCounts { messages: count, bytes, duplicates, unfit, unfit_reason } = imported;
    let origin = match &export {
        Some((from, at)) => format!("exported from {from} at {at}"),
        None => "packets from a broker count as not authenticated".to_owned(),
    };
    let (from, exported_at) = export.unzip();
    let text = escaped_line(&format!("{}, {bytes} bytes, imported into {queue}; {origin}", counted(count, "message")));
    let told = json!({
        "queue": queue,
        "file": file,
        "messages": count,
        "bytes": bytes,
        "duplicates": duplicates,
        "unfit": unfit,
        "unfit_reason": unfit_reason,
        "exported_from": from,
        "exported_at": exported_at,
    });
    CommandOutput::new(text, told).print(json, context.out);
    if duplicates > 0 {
        let _ = writeln!(context.err, "{duplicates} of them were already in the queue, which now has them twice");
    }
    let tally = OperationCounts { unfit, unfit_reason, ..OperationCounts::default() };
    Ok(report(&tally, context))
}

/// Sends a long-running request, shows its progress and returns its final result.
async fn long<T: DeserializeOwned>(socket: &Path, request: &impl Serialize, progress: Progress) -> Result<T, String> {
    let mut conversation = ControlClient::begin(socket, request).await.map_err(|error| in_words(&error))?;
    let end = loop {
        match conversation.next().await {
            Ok(ResponseLine::End(end)) => break Ok(end),
            Ok(ResponseLine::Progress(tally)) => {
                progress.set_position(tally.get("messages").and_then(Value::as_u64).unwrap_or(0));
            }
            Ok(_) => {}
            Err(error) => break Err(in_words(&error)),
        }
    };
    progress.end();
    understood(end?, &conversation)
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

fn understood<T: DeserializeOwned>(answer: Value, conversation: &ControlClient) -> Result<T, String> {
    serde_json::from_value(answer).map_err(|_| in_words(&conversation.unknown()))
}

fn in_words(error: &ControlError) -> String {
    error.to_string()
}

fn print(context: &mut CommandContext<'_>, text: &str) {
    // A closed pipe is not an error.
    let _ = context.out.write_all(text.as_bytes());
}
