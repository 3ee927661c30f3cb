//! Reads the main file and the route files.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::warnings::{
    warn_of_modes, warn_of_other_brokers, warn_of_refusals, warn_of_store_quota, warn_without_directory,
};
use crate::config::connector;
use crate::config::connector::Connectors;
use crate::config::main_file::addresses::Addresses;
use crate::config::main_file::directory::DirectoryConfig;
use crate::config::main_file::foreign::ForeignComputers;
use crate::config::main_file::machines::section::Machines;
use crate::config::main_file::process::{LogLevel, ProcessSections};
use crate::config::main_file::{addresses, foreign, process};
use crate::config::reading::problem::{Problems, Severity};
use crate::config::reading::raw::{Context, Document};
use crate::config::reading::route_files::{RouteFiles, meant_as};
use crate::config::reading::secrets::Secret;
use crate::config::reading::{file_error, files, route_files};
use crate::config::routes::draft::{AnyRoute, RouteContext, RouteDraft};
use crate::config::routes::return_route::ReturnRoute;
use crate::config::routes::route::Route;
use crate::config::routes::{conflicts, draft, ledger, pull, topology};
use crate::config::validated::{Config, route_file};
use crate::text::Quoted;

/// The main file of an installed bridge.
pub(crate) const SYSTEM_FILE: &str = "/etc/mqbridge/mqbridge.toml";

/// Reads the main file and the route files beside it.
///
/// Relative paths in them start at the directory of the main file. `environment` gives the values for `${NAME}`.
///
/// # Errors
/// All errors and warnings.
pub fn load(path: &Path, environment: impl Fn(&str) -> Option<String>) -> Result<Config, Problems> {
    load_for(path, &environment, Secret::ALL)
}

/// [`load`] for a command that uses only `secrets`. The other logins in the result may be placeholders.
pub(crate) fn load_for(
    path: &Path,
    environment: &dyn Fn(&str) -> Option<String>,
    secrets: &[Secret<'_>],
) -> Result<Config, Problems> {
    let directory = path.parent().unwrap_or_else(|| Path::new("")).to_owned();
    let context = Context { secrets, ..Context::new(directory, environment) };
    let mut source_files = vec![path.to_owned()];
    let text = match files::read(path) {
        Ok(text) => text,
        Err(error) => {
            let mut why = error.to_string();
            if matches!(path.try_exists(), Ok(false)) {
                why = match route_files::misnamed(path) {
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
    let (routes, return_routes, route_log_levels) = read_routes(path, main.as_ref(), &context, &mut source_files);
    for stray in strays_of_main {
        stray.point_into("a route file", &context.unset.borrow(), &mut context.problems.borrow_mut());
    }
    for stray in context.strays.take() {
        stray.point_into("the main file", &unset_in_main, &mut context.problems.borrow_mut());
    }
    if main.as_ref().is_some_and(|main| main.process.directory.is_none()) {
        warn_without_directory(&routes, path, &context);
    }
    for (route, text) in topology::shared_bindings(&routes) {
        context.report(Severity::Warning, &route_file(&source_files, route), None, Some("declare".to_owned()), text);
    }
    if let Some(main) = &main {
        warn_of_store_quota(main.process.store, &routes, path, &context);
        warn_of_refusals(&routes, main.process.has_directory, &source_files, &context);
    }
    let problems = Problems::sorted(context.problems.take(), &source_files);
    let Some(MainFile { process, addresses, foreign, connectors, .. }) = main.filter(|_| problems.is_fine()) else {
        return Err(problems);
    };
    let mut config = Config {
        queue_manager: process.queue_manager,
        store: process.store,
        keys: process.keys,
        key_cache: process.key_cache,
        directory: process.directory,
        connectors: connectors.configs,
        addresses,
        foreign,
        routes,
        return_routes,
        route_log_levels,
        admin: process.admin,
        http: process.http,
        log: process.log,
        source_files,
        named_files: context.named_files.take(),
        warnings: problems.warnings().cloned().collect(),
    };
    config.warnings.extend(warn_of_other_brokers(&config));
    Ok(config)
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
) -> (Vec<Route>, Vec<ReturnRoute>, BTreeMap<String, LogLevel>) {
    let given = main.and_then(|main| main.process.routes_dir.as_ref());
    let directory = given.map_or_else(|| context.directory.join("routes"), |directory| directory.value.clone());
    let files = match route_files::list(&directory) {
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
    let RouteFiles { routes: files, misnamed, strays } = files;
    for file in &misnamed {
        let meant = meant_as(file).unwrap_or_default();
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
    let route_context = RouteContext {
        // Without the machine's name, local queues can't be recognised.
        machine: main.map(|main| &main.process.queue_manager).filter(|machine| !machine.name.is_empty()),
        connectors: main.map(|main| &main.connectors),
        foreign: main.map(|main| &main.foreign),
        machines: main.map(|main| &main.machines),
        has_directory: main.map(|main| main.process.has_directory),
        has_domain: main.is_some_and(|main| matches!(main.process.directory, Some(DirectoryConfig::Ldap(_)))),
    };
    let drafts: Vec<RouteDraft> = files.iter().filter_map(|file| read_route(file, route_context, context)).collect();
    conflicts::check_all(context, &drafts, route_context);
    ledger::check_unique(&drafts, context);
    let pulling: Vec<_> = drafts.iter().filter_map(RouteDraft::pulling).collect();
    pull::check_queues(&pulling, context);
    // A file that could not be read may be the one that uses a machine.
    if let Some(main) = main.filter(|_| drafts.len() == files.len()) {
        pull::check_use(&main.machines, &pulling, path, context);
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
    let log_levels = drafts.iter().filter_map(RouteDraft::log_level).collect();
    let (mut routes, mut return_routes) = (Vec::new(), Vec::new());
    for route in drafts.into_iter().filter_map(RouteDraft::into_route) {
        match route {
            AnyRoute::ToAmqp(route) => routes.push(*route),
            AnyRoute::ToMsmq(route) => return_routes.push(*route),
        }
    }
    (routes, return_routes, log_levels)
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

fn read_route(path: &Path, route_context: RouteContext<'_>, context: &Context<'_>) -> Option<RouteDraft> {
    let text = match files::read(path) {
        Ok(text) => text,
        Err(why) => {
            context.report(Severity::Error, path, None, None, why.to_string());
            return None;
        }
    };
    let document = Document::new(path, &text, context);
    let table = document.parse()?;
    let draft = draft::read(&document, &document.root(table.get_ref()), route_context);
    warn_of_modes(path, None, context);
    Some(draft)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::reading::raw::Section;

    /// Returns a shipped file with its commented-out keys enabled.
    fn uncommented(name: &str) -> String {
        let text = files::read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("config").join(name)).unwrap();
        let is_key = |line: &str| line.starts_with('#') && !line.starts_with("# ") && line.len() > 1;
        text.lines().map(|line| if is_key(line) { &line[1..] } else { line }).collect::<Vec<_>>().join("\n")
    }

    /// Returns the keys that the code reads and the file lacks.
    fn undocumented(text: &str, read: impl FnOnce(&Document<'_>, &Section<'_>)) -> Vec<String> {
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
            draft::read(document, root, RouteContext::default());
        });
        assert_eq!(of_route, nothing);
        let of_return_route = undocumented(&uncommented("routes/replies.toml"), |document, root| {
            draft::read(document, root, RouteContext::default());
        });
        assert_eq!(of_return_route, nothing);
    }
}
