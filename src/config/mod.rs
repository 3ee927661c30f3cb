//! Reads and validates the configuration files, and converts them to the types that the bridge runs with.
//!
//! [`Settings::load`] returns either valid [`Settings`] or all [`Problems`] at once, each with file, line, key,
//! description and the nearest valid name. A [`Config`] needs no further validation, and has no placeholder values for
//! "not given".
//!
//! This module depends only on MSMQ names and cipher names. It opens no socket and resolves no name. Apart from
//! schemas, referenced files are read only by [`NamedFile::inspect`], and by [`FileFingerprints::read`] to detect changes.

mod access;
mod address;
mod addresses;
pub(crate) mod admissibility;
mod body;
mod brokers;
mod changes;
pub(crate) mod connection_string;
pub(crate) mod connector;
mod directory;
pub(crate) mod entra;
mod environment;
pub(crate) mod file_error;
pub(crate) mod files;
mod foreign;
mod framework;
mod ledger;
pub(crate) mod log_options;
pub(crate) mod login;
pub(crate) mod machine_address;
pub(crate) mod machines;
mod misplaced;
mod name_doubts;
pub(crate) mod own_names;
mod pasted_address;
mod priority;
pub(crate) mod problem;
mod process;
pub(crate) mod promise;
mod properties;
pub(crate) mod public_file;
pub(crate) mod queue_name;
pub(crate) mod queue_name_error;
pub(crate) mod raw;
mod reloading;
mod replies;
pub(crate) mod reply_to;
mod resolved;
mod return_route;
mod route;
mod routing_key;
mod secrets;
mod senders;
mod settings;
mod shared;
mod signing;
mod strength;
mod summary;
mod target;
mod topology;
mod uri_source;
mod values;
pub(crate) mod wcf_address;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

pub(crate) use addresses::Addresses;
pub use body::{BodyConversion, BodyPolicy};
pub(crate) use body::{BodyReading, BodyWriting};
pub(crate) use brokers::Brokers;
pub use changes::{ActiveConfig, FileFingerprints};
use connector::Connectors;
pub(crate) use connector::ManagementConfig;
pub use connector::{Amqp10Config, Amqp091Config, AnyConnector, ClientCertificate, ConnectorConfig, TlsFiles};
pub(crate) use directory::USUAL_DIRECTORY;
pub use directory::{DirectoryConfig, LdapConfig, LdapSecurity, LdapUri, Password, PasswordSource};
pub use files::{FileUse, NamedFile, private_key, read_trust};
pub(crate) use foreign::{ForeignComputer, ForeignComputers};
pub use framework::{Framework, Unpack};
pub(crate) use ledger::{LEDGER_BYTES, unopened_ledger};
pub(crate) use log_options::LogOptions;
use machines::section::Machines;
use msmq::wire::FormatName;
pub(crate) use priority::PriorityRule;
use problem::Quoted;
pub use problem::{Problem, Problems, Severity};
use process::ProcessSections;
pub use process::{
    AdminConfig, HttpConfig, KeyCacheConfig, KeysConfig, LogConfig, LogFormat, LogLevel, ParseLogLevelError,
    QueueManagerConfig, StoreConfig,
};
pub(crate) use properties::{AmqpProperties, Correlation, fill};
pub use queue_name::check_sub_queue;
use raw::{Context, Document};
pub(crate) use replies::{ReplyOptions, ResponseQueue};
pub(crate) use resolved::UnroutablePolicy;
pub use return_route::{
    AckWanted, AmqpSource, Delivery, Destination, MsmqTarget, Protection, ReturnRoute, check_sendable,
};
pub use route::{
    Accepts, Acknowledge, AmqpTarget, Authenticate, Expiry, ExtensionPolicy, FailureDestination, MsmqSource, OnQuota,
    Privacy, Reseal, ResealForm, Route, SecurityMode, Unroutable,
};
use route::{AnyRoute, RouteContext, RouteDraft};
pub(crate) use routing_key::BODY_CLASS;
pub use routing_key::{BadRoutingKey, Placeholder, RoutingKeyTemplate};
pub(crate) use secrets::Secret;
pub use senders::Senders;
pub use settings::{Options, Settings};
pub(crate) use settings::{ReturnOptions, RouteOptions};
pub(crate) use signing::{SignAs, SigningOptions};
pub(crate) use strength::ciphers_line;
pub use strength::{CipherChoice, Hash, Signature};
pub use summary::Summary;
pub(crate) use summary::SummaryScope;
pub(crate) use target::TargetForm;
pub use uri_source::{AmqpUri, UriSource};
pub use values::{ParseQuantityError, parse_size, parse_time};

/// The main file of an installed bridge.
pub(crate) const SYSTEM_FILE: &str = "/etc/mqbridge/mqbridge.toml";

/// A validated configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The bridge's identity and settings as an MSMQ queue manager.
    pub queue_manager: QueueManagerConfig,
    /// Quotas of the durable queues.
    pub store: StoreConfig,
    /// The keys that senders encrypt for.
    pub keys: KeysConfig,
    /// Limits of the cache of body encryption keys.
    pub key_cache: KeyCacheConfig,
    /// Where users, machines and queues are looked up, if anywhere.
    pub directory: Option<DirectoryConfig>,
    /// The AMQP 0-9-1 connectors, by name.
    pub connectors: BTreeMap<String, ConnectorConfig>,
    /// The connectors of other types, by name.
    pub other_connectors: BTreeMap<String, AnyConnector>,
    /// The routes from MSMQ, by name.
    pub routes: Vec<Route>,
    /// The routes to MSMQ, by name.
    pub return_routes: Vec<ReturnRoute>,
    /// The control socket.
    pub admin: AdminConfig,
    /// The HTTP listener for health probes, metrics and the status page, if enabled.
    pub http: Option<HttpConfig>,
    /// Log settings.
    pub log: LogConfig,
    /// The configuration files that were read, the main one first.
    pub source_files: Vec<PathBuf>,
    /// Other files that the configuration refers to and that must exist at the start.
    pub named_files: Vec<NamedFile>,
    /// Warnings found while loading.
    pub warnings: Vec<Problem>,
}

impl Config {
    /// Returns the file of a route, or the main file if there is no such route.
    pub(crate) fn route_file(&self, route: &str) -> PathBuf {
        route_file(&self.source_files, route)
    }

    /// Returns the path of the directory file, if the directory is a file.
    pub const fn directory_file(&self) -> Option<&PathBuf> {
        match &self.directory {
            Some(DirectoryConfig::File(path)) => Some(path),
            Some(DirectoryConfig::Ldap(_)) | None => None,
        }
    }

    /// Returns the first route that requires the directory: to resolve groups, verify senders, or find a machine's key
    /// or address. Access lists do not count, because a missing directory file has none.
    pub fn needs_directory(&self) -> Option<&str> {
        let needed_by = |route: &&Route| route.key_needing_directory().is_some();
        let needed_for = |route: &&ReturnRoute| {
            matches!(route.protection, Protection::Own { encrypt: Some(_), .. })
                || matches!(route.to.queue, Destination::Fixed(FormatName::Public { .. } | FormatName::Private { .. }))
        };
        let from_msmq = self.routes.iter().find(needed_by).map(|route| route.name.as_str());
        from_msmq.or_else(|| self.return_routes.iter().find(needed_for).map(|route| route.name.as_str()))
    }

    /// Checks the files that the configuration refers to. A missing file, or a secret that other users can read, is an
    /// error. The result includes the warnings from loading.
    pub fn inspect(&self) -> Problems {
        self.inspect_for(Secret::ALL)
    }
}

/// [`Settings::load`] for programs that use no [`Options`].
///
/// # Errors
/// All problems, including warnings. A value that [`Config`] can't represent is an error.
pub fn load(path: &Path, environment: impl Fn(&str) -> Option<String>) -> Result<Config, Problems> {
    Settings::load(path, environment)?.into_config()
}

fn read_files(path: &Path, environment: &dyn Fn(&str) -> Option<String>) -> Result<Settings, Problems> {
    load_for(path, environment, Secret::ALL)
}

/// [`Settings::load`] for a command that uses only `secrets`. The other logins in the result may be placeholders.
pub(crate) fn load_for(
    path: &Path,
    environment: &dyn Fn(&str) -> Option<String>,
    secrets: &[Secret<'_>],
) -> Result<Settings, Problems> {
    let directory = path.parent().unwrap_or_else(|| Path::new("")).to_owned();
    let context = Context { secrets, ..Context::new(directory, environment) };
    let mut source_files = vec![path.to_owned()];
    let text = match files::read(path) {
        Ok(text) => text,
        Err(error) => {
            let mut why = error.to_string();
            if matches!(path.try_exists(), Ok(false)) {
                why = match files::misnamed(path) {
                    Some(other) => format!("{why}; there is {}: rename it", other.display()),
                    None if path == Path::new(SYSTEM_FILE) => format!(
                        "{why}; without --config, commands read the file that MQBRIDGE_CONFIG names, else this one, else \
                         ./mqbridge.toml. \"mqbridge new\" writes a configuration"
                    ),
                    None if path.is_relative() => format!("{why}; change to its folder, or name it with --config"),
                    None => format!("{why}; use --config to name another file"),
                };
            }
            // Without a main file, the files beside it are not read as routes.
            context.report(Severity::Error, path, None, None, why);
            return Err(Problems::sorted(context.problems.take(), &source_files));
        }
    };
    let main = read_main(path, &text, &context);
    let (unset_in_main, strays_of_main) = (context.unset.take(), context.strays.take());
    let (routes, return_routes, options) = read_routes(path, main.as_ref(), &context, &mut source_files);
    for stray in strays_of_main {
        stray.point_into("a route file", &context.unset.borrow(), &mut context.problems.borrow_mut());
    }
    for stray in context.strays.take() {
        stray.point_into("the main file", &unset_in_main, &mut context.problems.borrow_mut());
    }
    if main.as_ref().is_some_and(|main| main.process.directory.is_none()) {
        warn_without_directory(&routes, path, &context);
    }
    for (route, text) in topology::shared_bindings(&routes, &options) {
        context.report(Severity::Warning, &route_file(&source_files, route), None, Some("declare".to_owned()), text);
    }
    if let Some(main) = &main {
        warn_of_store_quota(main.process.store, &routes, path, &context);
        warn_of_refusals(&routes, &options, main.process.has_directory, &source_files, &context);
    }
    let problems = Problems::sorted(context.problems.take(), &source_files);
    let Some(MainFile { process, addresses, mut connectors, .. }) = main.filter(|_| problems.is_fine()) else {
        return Err(problems);
    };
    let mut config = Config {
        queue_manager: process.queue_manager,
        store: process.store,
        keys: process.keys,
        key_cache: process.key_cache,
        directory: process.directory,
        connectors: connectors.take_amqp091(),
        other_connectors: connectors.configs,
        routes,
        return_routes,
        admin: process.admin,
        http: process.http,
        log: process.log,
        source_files,
        named_files: context.named_files.take(),
        warnings: problems.warnings().cloned().collect(),
    };
    let (refused_quota, key_cache_memory) = (process.refused_quota, process.key_cache_memory);
    let log = LogOptions { routes: options.log.routes, ..process.log_options };
    let options = Options {
        addresses,
        connectors: connectors.options,
        management: connectors.management,
        refused_quota,
        key_cache_memory,
        log,
        ..options
    };
    config.warnings.extend(replies::warn_of_other_brokers(&config, &options));
    Ok(Settings { config, options })
}

/// Returns the control socket's path from a main file, ignoring unrelated errors. Returns `None` if the key that sets
/// it is invalid, because the default may be another bridge's socket.
pub fn control_socket(path: &Path, environment: impl Fn(&str) -> Option<String>) -> Option<PathBuf> {
    let directory = path.parent().unwrap_or_else(|| Path::new("")).to_owned();
    let context = Context::new(directory, &environment);
    let text = files::read(path).ok()?;
    let document = Document::new(path, &text, &context);
    let table = document.parse()?;
    let root = document.root(table.get_ref());
    let socket = process::read(&root).admin.socket;
    root.section("connectors");
    root.section("addresses");
    root.section("foreign_computers");
    root.section("machines");
    root.finish();
    let (problems, known) = (context.problems.take(), context.known.take());
    let is_given = root.section("admin").has("socket");
    let is_default = !is_given && !root.section("queue_manager").has("state_dir");
    // An unknown key or section may be a misspelling of the missing key.
    let may_say_where = |key: &str| {
        let is_near = key.starts_with("queue_manager.") || !key.contains('.');
        is_default && is_near && !known.contains(key)
    };
    let says_where = |key: &str| match key {
        "queue_manager" | "queue_manager.state_dir" => !is_given,
        // `[admin]` has only this key, so any unknown key in it was meant as `socket`.
        key => key == "admin" || key.starts_with("admin.") || may_say_where(key),
    };
    let is_faulty =
        |problem: &Problem| problem.severity == Severity::Error && problem.key.as_deref().is_some_and(says_where);
    (!problems.iter().any(is_faulty)).then_some(socket)
}

/// The paths of a bridge's state directory and control socket.
#[derive(Debug)]
pub(crate) struct StatePaths {
    pub(crate) directory: PathBuf,
    pub(crate) socket: PathBuf,
}

impl StatePaths {
    pub(crate) fn of(config: &Config) -> Self {
        Self { directory: config.queue_manager.state_dir.clone(), socket: config.admin.socket.clone() }
    }

    /// Reads the paths from a main file that may have other errors. Returns `None` if an error leaves either in doubt.
    pub(crate) fn read(path: &Path, environment: &dyn Fn(&str) -> Option<String>) -> Option<Self> {
        let context = Context::new(path.parent().unwrap_or_else(|| Path::new("")).to_owned(), environment);
        let text = files::read(path).ok()?;
        let document = Document::new(path, &text, &context);
        let table = document.parse()?;
        let root = document.root(table.get_ref());
        let directory = process::read(&root).queue_manager.state_dir;
        root.section("connectors");
        root.section("addresses");
        root.section("foreign_computers");
        root.section("machines");
        root.finish();
        let (problems, known) = (context.problems.take(), context.known.take());
        let is_given = root.section("queue_manager").has("state_dir");
        // Without the key, any unknown one may be its misspelling.
        let concerns_it = |key: &str| {
            ["queue_manager", "queue_manager.state_dir"].contains(&key) || !is_given && !known.contains(key)
        };
        let is_in_doubt = problems.iter().any(|problem| problem.key.as_deref().is_some_and(concerns_it));
        (!is_in_doubt).then_some(Self { directory, socket: control_socket(path, environment)? })
    }
}

/// The parsed main file.
struct MainFile {
    process: ProcessSections,
    addresses: Addresses,
    foreign: ForeignComputers,
    machines: Machines,
    connectors: Connectors,
}

fn read_main(path: &Path, text: &str, context: &Context<'_>) -> Option<MainFile> {
    let document = Document::new(path, text, context);
    let table = document.parse()?;
    let root = document.root(table.get_ref());
    let process = process::read(&root);
    let connectors = connector::read(&root.section("connectors"), &process.queue_manager.name);
    let addresses = addresses::read(&root.section("addresses"), &process.queue_manager);
    let foreign = foreign::read(&root.section("foreign_computers"), &process.queue_manager);
    let machines = Machines::read(&root.section("machines"));
    root.finish();
    warn_of_modes(path, process.secret_line.or(connectors.secret_line).or(machines.secret_line), context);
    Some(MainFile { process, addresses, foreign, machines, connectors })
}

fn read_routes(
    path: &Path,
    main: Option<&MainFile>,
    context: &Context<'_>,
    source_files: &mut Vec<PathBuf>,
) -> (Vec<Route>, Vec<ReturnRoute>, Options) {
    let given = main.and_then(|main| main.process.routes_dir.as_ref());
    let directory = given.map_or_else(|| context.directory.join("routes"), |directory| directory.value.clone());
    let files = match files::route_files(&directory) {
        Ok(files) => files,
        Err(error) => {
            // A new installation may have no routes directory yet, but an unreadable one is an error.
            let is_allowed = given.is_none() && error.kind() == ErrorKind::NotFound;
            let severity = if is_allowed { Severity::Warning } else { Severity::Error };
            let text = format!("{} {}", directory.display(), file_error::why(&error));
            let line = given.map(|directory| directory.line);
            context.report(severity, path, line, Some("routes_dir".to_owned()), text);
            return Default::default();
        }
    };
    let files::RouteFiles { routes: files, misnamed, strays } = files;
    for file in &misnamed {
        let meant = files::meant_as(file).unwrap_or_default();
        let text = format!("this route is ignored because of the file's name; rename it to {}", meant.display());
        context.report(Severity::Warning, file, None, None, text);
    }
    if !strays.is_empty() {
        warn_of_strays(&directory, &strays, context);
    }
    if files.is_empty() {
        let text = format!("there is no route; write one as {}", directory.join("NAME.toml").display());
        context.report(Severity::Warning, path, None, None, text);
    }
    let surroundings = RouteContext {
        // Without the machine's name, local queues can't be recognised.
        machine: main.map(|main| &main.process.queue_manager).filter(|machine| !machine.name.is_empty()),
        connectors: main.map(|main| &main.connectors),
        foreign: main.map(|main| &main.foreign),
        machines: main.map(|main| &main.machines),
        has_directory: main.map(|main| main.process.has_directory),
        has_domain: main.is_some_and(|main| matches!(main.process.directory, Some(DirectoryConfig::Ldap(_)))),
    };
    let drafts: Vec<RouteDraft> = files.iter().filter_map(|file| read_route(file, surroundings, context)).collect();
    route::check_all(context, &drafts, surroundings);
    ledger::check_unique(&drafts, context);
    let pulling: Vec<_> = drafts.iter().filter_map(RouteDraft::pulling).collect();
    machines::source::check_queues(&pulling, context);
    // A file that could not be read may be the one that uses a machine.
    if let Some(main) = main.filter(|_| drafts.len() == files.len()) {
        machines::source::check_use(&main.machines, &pulling, path, context);
    }
    // Routes to MSMQ need the port too: order acknowledgments may come on a new connection.
    if let Some(line) = main.and_then(|main| main.process.empty_listen_line).filter(|_| pulling.len() < drafts.len()) {
        let mut text = "the list is empty, so no sender can connect; write [\"[::]:1801\"]".to_owned();
        if main.is_some_and(|main| !main.machines.is_empty()) {
            text.push_str(", or give every route a from.machine");
        }
        context.report(Severity::Error, path, Some(line), Some("queue_manager.listen".to_owned()), text);
    }
    source_files.extend(files);
    let (mut routes, mut return_routes, mut options) = (Vec::new(), Vec::new(), Options::default());
    options.foreign = main.map_or_default(|main| main.foreign.clone());
    for (route, computer) in drafts.iter().filter_map(RouteDraft::foreign_computer) {
        options.foreign.assign(route, computer);
    }
    options.log.routes = drafts.iter().filter_map(RouteDraft::log_level).collect();
    for route in drafts.into_iter().filter_map(RouteDraft::into_route) {
        match route {
            AnyRoute::ToAmqp(route, own) => {
                options.routes.insert(route.name.clone(), *own);
                routes.push(*route);
            }
            AnyRoute::ToMsmq(route, own) => {
                options.return_routes.insert(route.name.clone(), *own);
                return_routes.push(*route);
            }
        }
    }
    (routes, return_routes, options)
}

/// Warns of files that are not read as routes, such as an editor's backup copies.
fn warn_of_strays(directory: &Path, strays: &[String], context: &Context<'_>) {
    const SHOWN: usize = 5;
    let names: Vec<_> = strays.iter().take(SHOWN).map(|name| Quoted(name).to_string()).collect();
    let more = match strays.len().saturating_sub(SHOWN) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let text =
        format!("ignored, because these are not route files: {}{more}; a route is a file NAME.toml", names.join(", "));
    context.report(Severity::Warning, directory, None, None, text);
}

fn read_route(path: &Path, surroundings: RouteContext<'_>, context: &Context<'_>) -> Option<RouteDraft> {
    let text = match files::read(path) {
        Ok(text) => text,
        Err(why) => {
            context.report(Severity::Error, path, None, None, why.to_string());
            return None;
        }
    };
    let document = Document::new(path, &text, context);
    let table = document.parse()?;
    let draft = route::read(&document, &document.root(table.get_ref()), surroundings);
    warn_of_modes(path, None, context);
    Some(draft)
}

/// Warns if dead letters and journals can fill the store and leave no space for incoming messages.
fn warn_of_store_quota(store: StoreConfig, routes: &[Route], path: &Path, context: &Context<'_>) {
    let journals: u64 = routes.iter().filter_map(|route| route.from.journal).sum();
    let kept = journals.saturating_add(2 * store.dead_letter_quota);
    if kept >= store.quota {
        let text = format!(
            "failed messages and the journals may hold {} together, and [store] quota is {}: once \
             they are full, no more messages are accepted; raise quota, or lower dead_letter_quota and \
             journal_quota",
            values::Size(kept),
            values::Size(store.quota)
        );
        context.report(Severity::Warning, path, None, None, text);
    }
}

fn warn_of_refusals(
    routes: &[Route],
    options: &Options,
    has_directory: bool,
    source_files: &[PathBuf],
    context: &Context<'_>,
) {
    for route in routes {
        for (key, text) in admissibility::warnings(route, &options.route(&route.name), has_directory) {
            let file = route_file(source_files, &route.name);
            context.report(Severity::Warning, &file, None, Some(key.to_owned()), text);
        }
    }
}

fn route_file(source_files: &[PathBuf], route: &str) -> PathBuf {
    let is_it = |file: &&PathBuf| file.file_stem().is_some_and(|stem| stem == route);
    source_files.iter().skip(1).find(is_it).or(source_files.first()).cloned().unwrap_or_default()
}

/// Warns of routes that need to identify senders when no directory is configured.
fn warn_without_directory(routes: &[Route], path: &Path, context: &Context<'_>) {
    for route in routes {
        let from = &route.from;
        // A user name gets its own error elsewhere.
        if let Some(group) = from.senders.named().find(|name| !name.contains('\\')) {
            let text = format!(
                "route {} admits the group {}, but there is no [directory] that lists its members, so none of \
                 them can send",
                route.name,
                Quoted(group)
            );
            context.report(Severity::Warning, path, None, None, text);
        }
        if from.is_proven_by_directory() {
            let text = format!(
                "route {} accepts only verified senders, but there is no [directory] with their certificates, \
                 so it accepts nothing",
                route.name
            );
            context.report(Severity::Warning, path, None, None, text);
        }
    }
}

/// Warns if other users can read a password in the file, or can write to it.
pub(crate) fn warn_of_modes(path: &Path, secret_line: Option<u32>, context: &Context<'_>) {
    const OTHERS_READ: u32 = 0o004;
    const OTHERS_WRITE: u32 = 0o002;
    let mode = files::mode(path).unwrap_or(0);
    let shown = path.display();
    if mode & OTHERS_READ != 0
        && let Some(line) = secret_line
    {
        let text = format!("all users can read this password; keep it in a file of its own, or chmod o-r {shown}");
        context.report(Severity::Warning, path, Some(line), None, text);
    }
    if mode & OTHERS_WRITE != 0 {
        let text = format!("all users can write to this file; chmod o-w {shown}");
        context.report(Severity::Warning, path, None, None, text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a shipped file with its commented-out keys enabled.
    fn uncommented(name: &str) -> String {
        let text = files::read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("config").join(name)).unwrap();
        let is_key = |line: &str| line.starts_with('#') && !line.starts_with("# ") && line.len() > 1;
        text.lines().map(|line| if is_key(line) { &line[1..] } else { line }).collect::<Vec<_>>().join("\n")
    }

    /// Returns the keys that the code reads and the file lacks.
    fn undocumented(text: &str, read: impl FnOnce(&Document<'_>, &raw::Section<'_>)) -> Vec<String> {
        let environment = |_: &str| Some("x".to_owned());
        let context = Context::new(PathBuf::new(), &environment);
        let document = Document::new(Path::new("f"), text, &context);
        let table = document.parse().unwrap();
        let root = document.root(table.get_ref());
        read(&document, &root);
        let unknown = context.problems.take().into_iter().filter(|problem| problem.text.starts_with("unknown key"));
        assert_eq!(unknown.collect::<Vec<_>>(), []);
        let known = context.known.take();
        assert!(known.len() > 20, "{known:?}");
        let is_there = |key: &String| {
            let mut names = key.split('.');
            let last = names.next_back()?;
            let section = names.try_fold(table.get_ref(), |section, name| section.get(name)?.get_ref().as_table());
            section?.get(last)
        };
        known.into_iter().filter(|key| is_there(key).is_none()).collect()
    }

    #[test]
    fn the_shipped_files_show_every_key() {
        let nothing: [&str; 0] = [];
        let of_process = undocumented(&uncommented("mqbridge.toml"), |_, root| {
            let process = process::read(root);
            connector::read(&root.section("connectors"), "bridge01");
            root.section("addresses");
            foreign::read(&root.section("foreign_computers"), &process.queue_manager);
            Machines::read(&root.section("machines"));
            root.finish();
        });
        assert_eq!(of_process, nothing);
        let of_route = undocumented(&uncommented("routes/orders.toml"), |document, root| {
            route::read(document, root, RouteContext::default());
        });
        assert_eq!(of_route, nothing);
        let of_return_route = undocumented(&uncommented("routes/replies.toml"), |document, root| {
            route::read(document, root, RouteContext::default());
        });
        assert_eq!(of_return_route, nothing);
    }
}
