//! `mqbridge route explain`: shows how the configuration would handle a message.

mod import;
mod rehearse;
mod resend;

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;

use clap::{Args, Subcommand};
use msmq::net::Clock;
use msmq::wire::{DirectName, FormatName, Guid, Protocol, Sid};
use serde_json::json;

use self::import::ImportArgs;
use self::rehearse::RehearseArgs;
use self::resend::ResendArgs;
use super::configuration::{ConfigArgs, show};
use super::context::{CommandContext, Exit, report_failure};
use super::format_name;
use super::output::{CommandOutput, write_escaped};
use super::send::{Delivery, label, number};
use crate::admin::client::{ask, ask_status};
use crate::admin::request::Request;
use crate::bridge::{
    Example, ExampleDelivery, ExampleEncryption, ExampleOutcome, ExplainedProperty, Explainer, ExplanationRow,
    NameExplanation, QueueStatus, RefusalCode, RouteDescription, Status, StoredNames, Verdict,
};
use crate::config::describing::promise::Promise;
use crate::config::{Config, DirectoryConfig, Secret, TargetForm};
use crate::daemon::STORE_FILE;
use crate::daemon::configuration::read_for;
use crate::directory::Directory;
use crate::directory::file::{FileDirectory, Snapshot};
use crate::directory::ldap::LdapDirectory;
use crate::identity::Identity;

/// Arguments of `route`.
#[derive(Args, Debug)]
pub struct RouteArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub command: RouteCommand,
}

/// Subcommands of `route`.
#[derive(Debug, Subcommand)]
pub enum RouteCommand {
    /// Show where a message to a queue would go, with which headers, and why
    ///
    /// The options describe the message. Give a route, format names with commas between them, or a path name such as
    /// bridge01\private$\orders; private$\orders is a queue of this machine. The command reads the configuration files, and needs
    /// no running bridge. Exits with 1 if the message would fail.
    #[command(after_help = "Examples:\n  \
        mqbridge route explain orders\n  \
        mqbridge route explain 'DIRECT=OS:bridge01\\private$\\orders' --label invoice\n  \
        mqbridge route explain 'bridge01\\private$\\orders' --sender S-1-5-21-1-2-3-1104 --json")]
    Explain(Box<ExplainArgs>),

    /// Show what a pulling route would do with the messages that wait on Windows
    ///
    /// The command only peeks: it takes no message, locks none and publishes nothing, so the queue's reader can keep running.
    /// Each message passes the route's checks, conversion and routing. It needs neither a running bridge nor a broker, and
    /// Ctrl-C ends it with the results so far. Exits with 1 if a message would fail or can't be converted.
    #[command(after_help = "Examples:\n  \
        mqbridge route rehearse orders\n  \
        mqbridge route rehearse 'orders;journal' --limit 100 --body\n  \
        mqbridge route rehearse orders --queue 'system$;deadxact' --json")]
    Rehearse(RehearseArgs),

    /// Write a route file for each queue of a Windows machine, and print a checklist
    ///
    /// The script windows/inventory.ps1 writes the input file on that machine. Comments with DECIDE mark what you have
    /// to decide before you copy a route to the bridge. No file is overwritten. Exits with 1 if a queue was left out.
    #[command(after_help = "Examples:\n  mqbridge route import inventory.json --dry-run\n  \
        mqbridge route import inventory.json --queue orders --queue invoices --into drafts\n  \
        mqbridge route import inventory.json --pull")]
    Import(ImportArgs),

    /// Give up a takeover that waits, and send its messages as new ones
    ///
    /// A bridge that takes over a shared route waits until Windows has acknowledged the messages that the former bridge left in
    /// doubt. Use this command if that will never happen. Windows may already have those messages, and then gets them twice.
    /// Run it on the bridge that reports the problem. Exits with 1 if no takeover waits there.
    #[command(after_help = "Examples:\n  mqbridge route resend receipts")]
    Resend(ResendArgs),
}

/// Arguments of `route explain`.
#[derive(Args, Clone, Debug)]
pub struct ExplainArgs {
    /// The `--config` option.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// The route or the queues
    #[arg(value_name = "NAME", value_parser = Names::from_str)]
    pub names: Names,
    /// The label
    #[arg(long, value_name = "TEXT", value_parser = label)]
    pub label: Option<String>,
    /// The application-specific number
    #[arg(long, value_name = "NUMBER", default_value = "0", value_parser = number)]
    pub app_specific: u32,
    /// The body type as a number, such as 8 (text) or 0x1011 (bytes)
    #[arg(long, value_name = "NUMBER", default_value = "0", value_parser = number)]
    pub body_type: u32,
    /// The SID of the sender. The message is signed only if the queue requires that
    #[arg(long, value_name = "SID", value_parser = Sid::from_str)]
    pub sender: Option<Sid>,
    /// The GUID of the sending queue manager
    #[arg(long, value_name = "GUID")]
    pub sender_machine: Option<Guid>,
    /// The response queue
    #[arg(long, value_name = "FORMATNAME", value_parser = format_name::parse)]
    pub response_queue: Option<FormatName>,
    /// The delivery mode. By default the one that the route requires
    #[arg(long, value_enum)]
    pub delivery: Option<Delivery>,
    /// The local address that the sender connects to. A queue name with this address then refers to this machine
    #[arg(long, value_name = "ADDRESS")]
    pub called: Option<IpAddr>,
    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
    /// The body is encrypted. By default it is encrypted only if the queue requires that
    #[arg(long)]
    encrypted: bool,
}

/// The queues given on the command line, as format names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Names {
    queues: Vec<FormatName>,
    /// The name as it was typed, if it can be that of a route.
    word: Option<String>,
}

impl FromStr for Names {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if !text.contains('=') {
            return Ok(Self {
                queues: vec![path_name(text)?],
                word: (!text.contains(['\\', ';'])).then(|| text.to_owned()),
            });
        }
        FormatName::parse_list(text)
            .map(|queues| Self { queues, word: None })
            .map_err(|error| format_name::explain(&error))
    }
}

/// Parses `computer\queue` (MS-MQMQ 2.1.1) as `DIRECT=OS:computer\queue`. Without a computer, the queue is local, as in
/// `from.queue`.
fn path_name(text: &str) -> Result<FormatName, String> {
    const THIS_MACHINE: &str = ".";
    let (machine, queue) = match text.split_once('\\') {
        Some((first, rest)) if !first.eq_ignore_ascii_case("private$") => (first, rest),
        _ => (THIS_MACHINE, text),
    };
    if machine.is_empty() {
        return Err(format!("\"{text}\" begins with a backslash; write private$\\NAME or MACHINE\\private$\\NAME"));
    }
    let queue = queue.parse().map_err(|error: msmq::wire::FormatNameError| error.to_string())?;
    Ok(FormatName::Direct(DirectName { protocol: Protocol::Os, address: machine.to_owned(), queue }))
}

/// Runs `mqbridge route`.
pub(crate) async fn run(args: RouteArgs, context: &mut CommandContext<'_>) -> Exit {
    match args.command {
        RouteCommand::Explain(args) => run_explain(&args, context).await,
        RouteCommand::Rehearse(args) => args.run(context).await,
        RouteCommand::Import(args) => import::run(&args, context),
        RouteCommand::Resend(args) => args.run(context).await,
    }
}

async fn run_explain(args: &ExplainArgs, context: &mut CommandContext<'_>) -> Exit {
    let (config, snapshot, problems) = read_for(&args.config.config, context.environment, &[Secret::Directory]);
    show(&problems, context.err);
    let Some(config) = config.filter(|_| problems.is_fine()) else { return Exit::Configuration };
    let mut promises: BTreeMap<_, _> = config.promises().map(|(route, promise)| (route.to_owned(), promise)).collect();
    match Box::pin(explain(config, snapshot, args)).await {
        Ok((elements, notes)) => {
            let is_refused = elements.iter().any(is_refused);
            promises.retain(|route, _| elements.iter().any(|element| has_route(element, route)));
            let shown = json!({ "names": elements, "promises": promises, "notes": notes });
            CommandOutput::new(in_words(&elements, &promises, &notes), shown).print(args.json, context.out);
            if is_refused { Exit::Failed } else { Exit::Done }
        }
        Err(why) => report_failure(context, &why),
    }
}

fn has_route(element: &NameExplanation, name: &str) -> bool {
    let mut to_msmq = element.way.iter().flat_map(|way| &way.routes);
    element.route.as_ref().is_some_and(|route| route.name == name) || to_msmq.any(|route| route.name == name)
}

fn is_refused(element: &NameExplanation) -> bool {
    match (element.verdict, &element.example) {
        (Verdict::Refused, _) => true,
        (Verdict::Taken, Some(outcome)) => !matches!(outcome, ExampleOutcome::Published { .. }),
        _ => false,
    }
}

async fn explain(
    config: Config,
    snapshot: Option<Snapshot>,
    args: &ExplainArgs,
) -> Result<(Vec<NameExplanation>, Vec<String>), String> {
    let clock = Clock::start();
    let mut notes = Vec::new();
    let KnownQueues { own, stored, routeless } = queues(&config, &mut notes).await?;
    let directory = directory_of(&config, snapshot, clock);
    let explainer = Explainer::new(config, own, &stored, directory, clock).await.map_err(|why| why.to_string())?;
    let example = Example {
        label: args.label.clone(),
        app_specific: args.app_specific,
        body_type: args.body_type,
        sender: args.sender.clone(),
        response_queue: args.response_queue.clone(),
        delivery: args.delivery.map(|delivery| match delivery {
            Delivery::Express => ExampleDelivery::Express,
            Delivery::Recoverable => ExampleDelivery::Recoverable,
            Delivery::Transactional => ExampleDelivery::Transactional,
        }),
        machine: args.sender_machine,
        called: args.called,
    };
    let mut elements = Vec::new();
    let encryption = if args.encrypted { ExampleEncryption::Always } else { ExampleEncryption::IfRequired };
    for name in &args.names.queues {
        let element = match &args.names.word {
            Some(word) => explainer.explain_word(word, name, &example, encryption).await,
            None => explainer.explain(name, &example, encryption).await,
        };
        let mut element = element.map_err(|why| why.to_string())?;
        if let FormatName::Direct(direct) = name {
            explain_routeless_queue(&mut element, &direct.queue.to_string(), &routeless);
        }
        elements.push(element);
    }
    Ok((elements, notes))
}

pub(super) fn directory_of(config: &Config, snapshot: Option<Snapshot>, clock: Clock) -> Option<Arc<dyn Directory>> {
    match (&config.directory, snapshot) {
        (Some(DirectoryConfig::File(path)), Some(snapshot)) => Some(Arc::new(FileDirectory::of(path, snapshot))),
        (Some(DirectoryConfig::Ldap(ldap)), _) => Some(Arc::new(LdapDirectory::new(ldap.clone(), clock))),
        (Some(DirectoryConfig::File(_)) | None, _) => None,
    }
}

/// Queue state that is known only to a running bridge or its state directory.
struct KnownQueues {
    /// The GUID of this queue manager.
    own: Guid,
    /// The private queue numbers, and the queue GUIDs learned from the directory.
    stored: StoredNames,
    /// Message counts of the queues that have no route, as reported by the running bridge.
    routeless: BTreeMap<String, u64>,
}

/// Reads the queue state from the running bridge, or else from its files. Queue numbers depend on creation order, which
/// only the store records.
async fn queues(config: &Config, notes: &mut Vec<String>) -> Result<KnownQueues, String> {
    let state_dir = &config.queue_manager.state_dir;
    if let Ok(report) = ask_status(&config.admin.socket).await {
        let own =
            report.queue_manager.guid.parse().map_err(|_| "the running bridge reported an invalid GUID".to_owned())?;
        notes.extend(difference(config, &report));
        let is_routeless = |queue: &&QueueStatus| queue.has_no_route() && queue.messages > 0;
        let routeless = report.queues.iter().filter(is_routeless);
        let routeless = routeless.map(|queue| (queue.name.to_lowercase(), queue.messages)).collect();
        let stored = or_note(ask(&config.admin.socket, Request::StoredNames).await, notes);
        return Ok(KnownQueues { own, stored, routeless });
    }
    let identity = Identity::open(state_dir, config.keys.private_key_file.as_deref());
    let own = match identity {
        Ok(identity) => identity.guid,
        Err(error) => {
            notes.push(format!("names with the GUID of this queue manager can't be resolved yet: {error}"));
            Guid::NULL
        }
    };
    let store = state_dir.join(STORE_FILE);
    let stored = if store.exists() { or_note(StoredNames::of_file(&store), notes) } else { StoredNames::default() };
    Ok(KnownQueues { own, stored, routeless: BTreeMap::new() })
}

fn or_note(read: Result<StoredNames, impl Display>, notes: &mut Vec<String>) -> StoredNames {
    read.unwrap_or_else(|error| {
        notes.push(format!(
            "the numbers of private queues can't be read, nor the GUIDs that the bridge has learnt from the directory: {error}"
        ));
        StoredNames::default()
    })
}

/// If the unknown queue lost its route but still holds messages, reports that instead of suggesting a similar queue
/// name.
fn explain_routeless_queue(element: &mut NameExplanation, queue: &str, routeless: &BTreeMap<String, u64>) {
    if let Some(ExampleOutcome::Refused { outcome, why, .. }) = &mut element.example
        && outcome == RefusalCode::UNKNOWN_QUEUE.reason
        && let Some(messages) = routeless.get(&queue.to_lowercase())
    {
        *why = format!(
            "no route has the queue {} any more, but earlier messages wait in it (messages: {messages}): add a \
             route with from.queue = '{queue}' to forward them, or move them with \"mqbridge queue move\"",
            element.format_name
        );
        element.because.clone_from(why);
    }
}

/// Returns a note if the running bridge has different routes than the configuration files.
fn difference(config: &Config, report: &Status) -> Option<String> {
    let files: Vec<_> = config.routes.iter().map(|route| route.name.as_str()).collect();
    let running: Vec<_> = report.routes.iter().map(|route| route.name.as_str()).collect();
    let only = |these: &[&str], those: &[&str]| {
        let only: Vec<_> = these.iter().filter(|name| !those.contains(name)).copied().collect();
        only.join(", ")
    };
    let (new, gone) = (only(&files, &running), only(&running, &files));
    let text = match (new.is_empty(), gone.is_empty()) {
        (true, true) => return None,
        (false, true) => format!("it does not have {new}"),
        (true, false) => format!("it still has {gone}"),
        (false, false) => format!("it does not have {new}, and still has {gone}"),
    };
    Some(format!(
        "the routes of the running bridge differ from the files: {text}; run \"mqbridge reload\" to apply the \
         files"
    ))
}

fn in_words(elements: &[NameExplanation], promises: &BTreeMap<String, Promise>, notes: &[String]) -> String {
    let mut text = String::new();
    for element in elements {
        text.push_str(&element_in_words(element));
    }
    for (route, promise) in promises {
        let _ = write!(text, "promise of route {route}: {promise}");
    }
    for note in notes {
        let _ = write_escaped!(text, "note: {note}");
    }
    text
}

fn element_in_words(element: &NameExplanation) -> String {
    let mut text = String::new();
    let verdict = match element.verdict {
        Verdict::Taken if matches!(element.example, Some(ExampleOutcome::Refused { .. })) => {
            "has a route, which refuses such a message"
        }
        Verdict::Taken => "accepted",
        Verdict::LeadsElsewhere => "leads to another machine",
        Verdict::Refused if matches!(element.example, Some(ExampleOutcome::Held { .. })) => "undecided",
        Verdict::Refused => "not accepted",
    };
    let _ = write_escaped!(text, "{}: {verdict}", element.format_name);
    if element.verdict != Verdict::Refused {
        let _ = write_escaped!(text, "  {}", element.because);
    }
    if let Some(route) = &element.route {
        let place = match (route.form(), route.exchange.as_str()) {
            (TargetForm::Address, _) => "address".to_owned(),
            (TargetForm::RoutingKey, "") => "the default exchange, routing key".to_owned(),
            (TargetForm::RoutingKey, exchange) => format!("exchange \"{exchange}\", routing key"),
        };
        let _ = write_escaped!(text, "route {}: {}", route.name, route.queue);
        if !route.format_names.is_empty() {
            let _ = write_escaped!(text, "  also named {}", route.format_names.join(", "));
        }
        let _ = write_escaped!(text, "  to {}, {place} \"{}\", {}", route.connector, route.routing_key, route.mode);
        for line in &route.placeholders {
            let _ = write_escaped!(text, "    {}: {}", line.what, line.is);
        }
    }
    lines(&mut text, "accepts", &element.admits);
    if let Some(outcome) = &element.example {
        outcome_in_words(
            &mut text,
            outcome,
            element.route.as_ref().map_or(TargetForm::RoutingKey, RouteDescription::form),
        );
    }
    lines(&mut text, "response queues", &element.replies);
    lines(&mut text, "when it can't be forwarded", &element.failures);
    if let Some(way) = &element.way {
        for route in &way.routes {
            let _ = write_escaped!(text, "route {}: queue \"{}\" of {}", route.name, route.queue, route.connector);
            let _ = write_escaped!(text, "  {}", route.because);
            let _ = write_escaped!(text, "  {}", route.protection);
            if let Some(body) = &route.body {
                let _ = write_escaped!(text, "  {body}");
            }
            let _ = write_escaped!(text, "  waits in {}", route.outgoing_queue);
        }
        let _ = write_escaped!(text, "found: {}", way.found_by);
        if !way.addresses.is_empty() {
            let _ = write_escaped!(text, "  at {}", way.addresses.join(", "));
        }
    }
    for note in &element.notes {
        let _ = write_escaped!(text, "note: {note}");
    }
    text
}

fn lines(text: &mut String, head: &str, lines: &[ExplanationRow]) {
    if lines.is_empty() {
        return;
    }
    let _ = write_escaped!(text, "{head}");
    for ExplanationRow { what, is, class, outcome } in lines {
        let otherwise = match (class, outcome) {
            (Some(class), Some(outcome)) => format!("; otherwise {class} ({outcome})"),
            _ => String::new(),
        };
        let _ = write_escaped!(text, "  {what}: {is}{otherwise}");
    }
}

fn outcome_in_words(text: &mut String, outcome: &ExampleOutcome, form: TargetForm) {
    let mut say = |what: &dyn Display| {
        let _ = write_escaped!(text, "{what}");
    };
    match outcome {
        ExampleOutcome::Refused { class, outcome, why } => {
            say(&format_args!("such a message fails: {class} ({outcome})"));
            say(&format_args!("  {why}"));
        }
        ExampleOutcome::SetAside { why } => {
            say(&"such a message is accepted and then fails");
            say(&format_args!("  {why}"));
        }
        ExampleOutcome::Held { why } => {
            say(&"such a message stays with its sender for now");
            say(&format_args!("  {why}"));
        }
        ExampleOutcome::Published { exchange, routing_key, properties, headers } => {
            let (how, further) = match form {
                TargetForm::RoutingKey => {
                    (format!("published to exchange \"{exchange}\" with routing key \"{routing_key}\""), "headers")
                }
                TargetForm::Address => (format!("sent to address \"{routing_key}\""), "application properties"),
            };
            say(&format_args!("such a message is {how}"));
            for (head, origins) in [("properties", properties), (further, headers)] {
                say(&format_args!("  {head}"));
                for ExplainedProperty { name, value, from } in origins {
                    say(&format_args!("    {name}: {value}  ({from})"));
                }
            }
        }
    }
}
