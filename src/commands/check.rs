//! `mqbridge check`.

mod machines;
mod management;
mod overview;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use connector_api::{BrokerEntity, Connector, Fault, FaultKind, InletError};
use msmq::wire::QueuePath;
use serde_json::{Map, Value, json};

use self::overview::Promises;
use super::configuration::{ConfigArgs, show};
use super::context::{CommandContext, Exit, report_failure};
use super::directory::domain::check_domain_with;
use super::layout::wrapped;
use super::output::{output_as_json, write_escaped};
use super::problem_report::ReportArgs;
use crate::config::{Acknowledge, Config, DirectoryConfig, Privacy, Problem, Problems, Route, SecurityMode, Severity};
use crate::daemon::configuration::{read, references};
use crate::daemon::{STORE_FILE, connectors, require_finished_restore};
use crate::identity::inspect_state;
use crate::store::recovery::{self, Compatibility};

/// Replaces the advice to declare: RabbitMQ would refuse an endpoint whose queue the bridge has created.
const FRAMEWORK_ADVICE: &str = ": start its endpoint, or for an endpoint on Windows run \"rabbitmqctl import_definitions\" \
                                with the definitions.json of the framework's template";

/// Arguments of `check`.
#[derive(Args, Debug)]
#[command(mut_arg("report", |report| report.requires("online")))]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub struct CheckArgs {
    /// The `--config` option.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Also log in to the brokers, the directory and the machines of pulling routes, and check that the routes' exchanges and
    /// queues exist. No message is taken
    #[arg(long)]
    pub online: bool,
    /// Fail if there is a warning, for example in a pipeline that deploys the configuration
    #[arg(long)]
    deny_warnings: bool,
    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
    /// Also print the settings in effect, and the promise of each route with its exceptions
    #[arg(short, long)]
    verbose: bool,
    #[command(flatten)]
    report: ReportArgs,
}

/// Runs the offline checks and prints the problems. With `--verbose`, it also summarises a usable configuration.
///
/// Returns the configuration if it is usable, and the object that `--json` prints.
fn check(args: &CheckArgs, context: &mut CommandContext<'_>) -> (Result<Config, Exit>, Map<String, Value>) {
    let (config, snapshot, problems) = read(&args.config.config, context.environment);
    let usable = config.as_ref().filter(|_| problems.is_fine());
    let mut of_state = usable.map_or_default(inspect_state);
    of_state.extend(usable.and_then(inspect_store));
    let problems = problems.and(Problems::sorted(of_state, &[]));
    show(&problems, context.err);
    let mut found = as_json(&args.config.config, config.as_ref(), &problems);
    found.insert("promises".to_owned(), json!(config.iter().flat_map(Config::promises).collect::<BTreeMap<_, _>>()));
    let Some(config) = config.filter(|_| problems.is_fine()) else { return (Err(Exit::Configuration), found) };
    if args.json {
        return (Ok(config), found);
    }
    let mut summary = String::new();
    if args.verbose {
        summary = config.summary().to_string();
        summary.extend(snapshot.map(|snapshot| references::senders(&config, &snapshot)));
    }
    summary.extend(notes_for_several_bridges(&config).map(|note| format!("note: {note}\n")));
    // A closed pipe is not an error: the reader wants no more output.
    let _ = context.out.write_all(summary.lines().map(wrapped).collect::<String>().as_bytes());
    (Ok(config), found)
}

/// Says what `shared = true` does not share. These are no warnings, because a single bridge may have such routes too.
fn notes_for_several_bridges(config: &Config) -> impl Iterator<Item = String> {
    let note = |applies: fn(&Route) -> bool, text: &str| {
        let shared = config.routes.iter().filter(|route| route.from.acknowledge == Acknowledge::Confirmed);
        let names: Vec<_> = shared.filter(|route| applies(route)).map(|route| route.name.as_str()).collect();
        (!names.is_empty()).then(|| format!("{text} (routes: {})", names.join(", ")))
    };
    let public = note(
        |route| matches!(route.from.queue, QueuePath::Public { .. }),
        "several bridges can share a public queue only under a DIRECT= name, for which Windows does not encrypt; its \
         path name and its PUBLIC= name lead to one bridge",
    );
    let decrypting = note(
        |route| route.mode == SecurityMode::NonTransparent && route.from.privacy == Privacy::Required,
        "bridges that share a name need the same private key to decrypt; compare \"mqbridge key show\" on each",
    );
    public.into_iter().chain(decrypting)
}

/// Reports an unfinished restore, a pending conversion of the store, or a store format that this version can't read.
fn inspect_store(config: &Config) -> Option<Problem> {
    let (file, key) = (config.source_files.first()?.clone(), Some("queue_manager.state_dir".to_owned()));
    if let Err(error) = require_finished_restore(&config.queue_manager.state_dir) {
        return Some(Problem { severity: Severity::Error, file, line: None, key, text: error.to_string() });
    }
    let store = config.queue_manager.state_dir.join(STORE_FILE);
    let (severity, text) = match recovery::compatibility(&store)? {
        Compatibility::Current => return None,
        Compatibility::Converts(from, to) => (
            Severity::Warning,
            format!(
                "the next start converts {} from format {from} to format {to}, and older versions can't open it afterwards; \
                 to be able to go back, first stop the bridge and run: mqbridge store backup FILE",
                store.display()
            ),
        ),
        Compatibility::Unsupported(why) => (Severity::Error, format!("{} can't be opened: {why}", store.display())),
    };
    Some(Problem { severity, file, line: None, key, text })
}

fn as_json(file: &Path, config: Option<&Config>, problems: &Problems) -> Map<String, Value> {
    let routes = config.into_iter().flat_map(|config| &config.routes).map(|route| &route.name);
    let return_routes = config.into_iter().flat_map(|config| &config.return_routes).map(|route| &route.name);
    let found = json!({
        "file": file.display().to_string(),
        "errors": problems.errors().count(),
        "warnings": problems.warnings().count(),
        "problems": problems.iter().collect::<Vec<_>>(),
        "queue_manager": config.map(|config| &config.queue_manager.name),
        "routes": routes.chain(return_routes).collect::<Vec<_>>(),
    });
    match found {
        Value::Object(found) => found,
        _ => Map::new(),
    }
}

/// Adds problems from a later check to the object that `--json` prints.
fn add_problems(found: &mut Map<String, Value>, problems: &Problems) {
    let mut all = match found.remove("problems") {
        Some(Value::Array(problems)) => problems,
        _ => Vec::new(),
    };
    all.extend(problems.iter().map(|problem| json!(problem)));
    for (key, more) in [("errors", problems.errors().count()), ("warnings", problems.warnings().count())] {
        let before = found.get(key).and_then(Value::as_u64).unwrap_or_default();
        found.insert(key.to_owned(), (before + more as u64).into());
    }
    found.insert("problems".to_owned(), all.into());
}

/// Runs `mqbridge check`. With `--online`, also resolves names, probes ports and logs in to the brokers.
pub(super) async fn run(args: &CheckArgs, context: &mut CommandContext<'_>) -> Exit {
    let CheckArgs { verbose, report, .. } = args;
    if let Err(exit) = report.check(context) {
        return exit;
    }
    // The problems come last, so that they are still on the screen after many routes.
    let mut problem_lines = Vec::new();
    let deferring = &mut CommandContext { out: &mut *context.out, err: &mut problem_lines, ..*context };
    let (config, mut found) = check(args, deferring);
    let mut promises: Promises =
        config.iter().flat_map(Config::promises).map(|(route, promise)| (route.to_owned(), promise)).collect();
    let mut inspect = async |context: &mut CommandContext<'_>, found: &mut Map<String, Value>| match &config {
        Ok(config) if let Some(problems) = connector_errors(config) => {
            show(&problems, context.err);
            add_problems(found, &problems);
            Exit::Configuration
        }
        Ok(config) if args.online => {
            let (exit, problems) = check_online(config, report, context, &mut promises).await;
            add_problems(found, &problems);
            found.insert("promises".to_owned(), json!(promises));
            exit
        }
        Ok(_) => Exit::Done,
        Err(exit) => *exit,
    };
    let mut look = async |context: &mut CommandContext<'_>, found: &mut Map<String, Value>| {
        let exit = inspect(context, found).await;
        if exit == Exit::Done && args.deny_warnings && warnings(found) > 0 {
            report_failure(context, &"--deny-warnings does not permit a warning");
            return Exit::Configuration;
        }
        exit
    };
    if args.json {
        let exit = output_as_json(found, deferring, look).await;
        let _ = context.err.write_all(&problem_lines);
        return exit;
    }
    let exit = look(deferring, &mut found).await;
    if let Ok(config) = &config {
        let _ = context.out.write_all(overview::routes(config, &promises, *verbose).as_bytes());
    }
    let _ = context.err.write_all(&problem_lines);
    // A failure belongs with its errors.
    let stream = if exit == Exit::Done { &mut context.out } else { &mut context.err };
    let _ = stream.write_all(overview::verdict(exit, promises.len(), warnings(&found), args.online).as_bytes());
    exit
}

fn warnings(found: &Map<String, Value>) -> u64 {
    found.get("warnings").and_then(Value::as_u64).unwrap_or_default()
}

/// Returns the errors that the connectors find in their own settings. Opens no connection.
fn connector_errors(config: &Config) -> Option<Problems> {
    let file = config.source_files.first().cloned().unwrap_or_default();
    let fault = |(name, definition): (&String, _)| {
        let text = connectors::make(name, definition).err()?.to_string();
        let key = Some(format!("connectors.{name}"));
        Some(Problem { severity: Severity::Error, file: file.clone(), line: None, key, text })
    };
    let faults: Vec<_> = config.connectors.iter().filter_map(fault).collect();
    (!faults.is_empty()).then(|| Problems::sorted(faults, &[]))
}

/// Checks the brokers, the machines of pulling routes and Active Directory. Also returns the differences between the domain and the configuration.
async fn check_online(
    config: &Config,
    report: &ReportArgs,
    context: &mut CommandContext<'_>,
    promises: &mut Promises,
) -> (Exit, Problems) {
    const TIMEOUT: Duration = Duration::from_secs(10);
    let (mut exit, mut findings) = (Exit::Done, Vec::new());
    let connectors: BTreeMap<_, Result<Arc<dyn Connector>, _>> =
        config.connectors.iter().map(|(name, it)| (name, connectors::make(name, it))).collect();
    for (name, connector) in connectors {
        let looked = match connector {
            Ok(connector) => broker_problems(connector.as_ref(), config, name, TIMEOUT).await,
            Err(why) => Err(Fault::plain(FaultKind::Other, why.to_string())),
        };
        let broker_problems = match looked {
            Ok((missing, unchecked)) => {
                let _ = writeln!(context.out, "connector {name}: connected and logged in");
                if let Some(reason) = unchecked {
                    let _ = write_escaped!(context.out, "connector {name}: the addresses were not checked: {reason}");
                }
                missing
            }
            Err(why) => vec![why],
        };
        for fault in broker_problems {
            let why = &fault.reveal().reason;
            exit = report_failure(context, &format!("connector {name}: {why}"));
        }
        let (of_api, more) = management::check(config, name, context, promises).await;
        exit = if of_api == Exit::Done { exit } else { of_api };
        findings.extend(more);
    }
    let findings = Problems::sorted(findings, &config.source_files);
    show(&findings, context.err);
    if machines::check(config, report, context).await != Exit::Done {
        exit = Exit::Failed;
    }
    let Some(DirectoryConfig::Ldap(ldap)) = &config.directory else { return (exit, findings) };
    let (of_domain, problems) = check_domain_with(config, ldap, context).await;
    (if of_domain == Exit::Done { exit } else { Exit::Failed }, findings.and(problems))
}

/// Returns a fault for each broker resource that is missing or unusable, and why there may be more.
async fn broker_problems(
    connector: &dyn Connector,
    config: &Config,
    name: &str,
    timeout: Duration,
) -> Result<(Vec<Fault>, Option<String>), Fault> {
    let mut broker_problems = connector.missing(&entities(config, name), timeout).await?;
    for entity in entities_of_frameworks(config, name) {
        for fault in &mut broker_problems {
            if fault.reveal().subject == entity.to_string() {
                let what = if matches!(entity, BrokerEntity::Queue(_)) { "queue" } else { "exchange" };
                *fault = Fault::new(
                    fault.kind(),
                    &fault.reveal().cause,
                    format!("create the {what} in RabbitMQ{FRAMEWORK_ADVICE}"),
                );
            }
        }
    }
    broker_problems.extend(connector.unfit(&sources(config, name), timeout).await.unwrap_or_else(|why| vec![why]));
    broker_problems.extend(ledger_problems(connector, config, name, timeout).await);
    broker_problems
        .extend(connector.unwritable(&addresses(config, name), timeout).await.unwrap_or_else(|why| vec![why]));
    Ok((broker_problems, connector.why_unchecked(timeout).await?))
}

/// Returns a fault for each shared ledger that can't be opened, except missing ones that their routes declare.
async fn ledger_problems(connector: &dyn Connector, config: &Config, name: &str, timeout: Duration) -> Vec<Fault> {
    let mut problems = Vec::new();
    for route in config.return_routes.iter().filter(|route| route.from.connector == name) {
        let Some(ledger) = &route.from.ledger else { continue };
        if route.declare
            && connector
                .missing(&[BrokerEntity::Queue(ledger.to_owned())], timeout)
                .await
                .is_ok_and(|it| it.iter().any(|fault| fault.kind() != FaultKind::Connection))
        {
            continue;
        }
        let opened = tokio::time::timeout(timeout, connector.stream(&route.name, ledger)).await;
        let late = |_| Err(InletError(Fault::plain(FaultKind::Other, "the broker does not answer")));
        problems.extend(opened.unwrap_or_else(late).err().map(|error| crate::config::unopened_ledger(ledger, error.0)));
    }
    problems
}

/// Returns the AMQP 1.0 addresses that routes send to.
fn addresses(config: &Config, connector: &str) -> Vec<String> {
    let routes = config.routes.iter().filter(|route| route.to.connector == connector);
    routes.filter_map(Route::fixed_node).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Returns the broker queues that routes consume from.
fn sources(config: &Config, connector: &str) -> Vec<String> {
    let sources = config.return_routes.iter().map(|route| &route.from).filter(|from| from.connector == connector);
    sources.map(|from| from.queue.clone()).collect()
}

/// Returns the exchange or queue that a route publishes to. The default exchange always exists and treats the routing key
/// as a queue name.
fn target(route: &Route) -> Option<BrokerEntity> {
    match route.to.exchange.as_str() {
        "" => route.fixed_queue().map(BrokerEntity::Queue),
        exchange => Some(BrokerEntity::Exchange(exchange.to_owned())),
    }
}

/// Returns the exchanges and queues of the routes with `to.unpack` or `to.pack`.
fn entities_of_frameworks(config: &Config, connector: &str) -> impl Iterator<Item = BrokerEntity> {
    let from_msmq =
        config.routes.iter().filter(move |route| route.to.connector == connector && route.to.unpack.is_some());
    let to_msmq =
        config.return_routes.iter().filter(move |route| route.from.connector == connector && route.to.pack.is_some());
    from_msmq.filter_map(target).chain(to_msmq.map(|route| BrokerEntity::Queue(route.from.queue.clone())))
}

/// Returns the exchanges and queues that must exist on a connector's broker, except those that routes declare
/// themselves.
fn entities(config: &Config, connector: &str) -> Vec<BrokerEntity> {
    let sources = config.return_routes.iter().map(|route| &route.from).filter(|from| from.connector == connector);
    let routes = config.routes.iter().filter(|route| route.to.connector == connector);
    let refusals = routes.clone().flat_map(Route::refusal_exchanges);
    let mut entities: BTreeSet<_> = routes
        .filter_map(target)
        .chain(refusals.map(|exchange| BrokerEntity::Exchange(exchange.to_owned())))
        .chain(sources.map(|from| BrokerEntity::Queue(from.queue.clone())))
        .collect();
    for queue in config.topology(connector) {
        entities.remove(&BrokerEntity::Queue(queue.name));
        if let Some((exchange, _)) = queue.binding {
            entities.remove(&BrokerEntity::Exchange(exchange));
        }
    }
    entities.into_iter().collect()
}
