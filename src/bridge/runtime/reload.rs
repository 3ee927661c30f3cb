//! Plans and applies a reload of routes and connectors.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use connector_api::Connector;
use serde::{Deserialize, Serialize};

use super::backlog::BacklogWarnings;
use super::supervisor::{RouteSupervisor, Stopping};
use crate::bridge::routes::active_routes::ActiveRoutes;
use crate::bridge::routes::admission::Admission;
use crate::bridge::routes::replies::{OwnQueues, reply_addresses};
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::routes::{DirectoryAccess, RouteServices, RouteTable, RouteTableError, listed_access};
use crate::bridge::services::live::Reloadable;
use crate::bridge::services::peers::locator::Locator;
use crate::config::names::own_names::OwnNames;
use crate::config::{Config, Problem, Protection, Severity};
use crate::directory::Directory;
use crate::telemetry::Counters;

/// Reloads the routes and connectors of a running bridge. Cheap to clone.
///
/// Everything that can fail happens in the [plan](Reloader::plan), which changes nothing. Unchanged routes keep their
/// sessions, messages in flight, order and counters. The others stop gracefully, and their replacements start once they
/// have ended. Messages that arrive meanwhile are stored.
#[derive(Clone)]
pub struct Reloader(Arc<Inner>);

pub(crate) struct Inner {
    /// The queue manager's name.
    pub(crate) name: String,
    pub(crate) route_services: RouteServices,
    pub(crate) locator: Locator,
    pub(crate) operations: RouteSupervisor,
    pub(crate) routes: Reloadable<RouteTable>,
    pub(crate) admission: Arc<Admission>,
}

/// The input of a reload: the new configuration and the objects built from it.
pub struct ReloadInput<'a> {
    /// The whole configuration.
    pub config: &'a Config,
    /// The connectors that are new or have changed.
    pub connectors: BTreeMap<String, Arc<dyn Connector>>,
    /// Routes that must restart although their configuration is unchanged, because a file that they refer to has
    /// changed.
    pub routes: BTreeSet<String>,
    /// The directory that applies after the reload.
    pub directory: Option<&'a dyn Directory>,
}

/// A validated reload that is ready to apply. Dropping it changes nothing.
pub struct ReloadPlan {
    table: RouteTable,
    return_routes: Vec<Arc<ReturnEntry>>,
    connectors: BTreeMap<String, Arc<dyn Connector>>,
    listed: BTreeMap<String, DirectoryAccess>,
    own_queues: OwnQueues,
    names: OwnNames,
    config: Arc<Config>,
    changes: ReloadChanges,
    /// What the changes mean for the messages that already wait.
    pub(crate) warnings: Vec<Problem>,
}

/// The routes and connectors that a reload changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReloadChanges {
    /// The routes, in either direction.
    pub routes: ChangedNames,
    /// The connectors.
    pub connectors: ChangedNames,
}

/// Sorted names, grouped by how a reload affects them. A route whose source queue changed counts as removed and added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangedNames {
    /// Names that are new.
    pub added: Vec<String>,
    /// Names whose configuration changed.
    pub changed: Vec<String>,
    /// Names that are no longer configured.
    pub removed: Vec<String>,
    /// Names that the reload does not affect.
    pub unchanged: Vec<String>,
}

impl Reloader {
    pub(crate) fn new(inner: Inner) -> Self {
        Self(Arc::new(inner))
    }

    /// Returns the bridge's counters.
    pub fn counters(&self) -> &Arc<Counters> {
        self.0.operations.counters()
    }

    /// Validates and prepares a reload. It changes nothing, except that the store may create queues.
    ///
    /// # Errors
    /// Returns every problem found in the new configuration.
    pub async fn plan(&self, renewal: ReloadInput<'_>) -> Result<ReloadPlan, Vec<Problem>> {
        let Inner { name, route_services, locator, operations, .. } = &*self.0;
        let ReloadInput { config, connectors: others, routes: renewed, directory } = renewal;
        let before = operations.active_routes();
        let fault = |route: &str, key: Option<&str>, text: String| of_route(config, route, key, text);
        let mut faults = Vec::new();
        let listed = match listed_access(&config.routes, name, directory).await {
            Ok(listed) => listed,
            Err(unavailable) => return Err(vec![fault("", Some("directory"), unavailable.to_string())]),
        };
        let is_other = |connector: &str| others.contains_key(connector);
        let anew = config.routes.iter().filter(|route| renewed.contains(&route.name) || is_other(&route.to.connector));
        let anew: BTreeSet<_> = anew.map(|route| route.name.clone()).collect();
        let shared = Arc::new(config.clone());
        let table = build(Arc::clone(&shared), route_services.clone(), listed.clone(), Arc::clone(&before), anew).await;
        let table = table.unwrap_or_else(|errors| {
            faults.extend(errors.into_iter().map(|error| match &error {
                RouteTableError::PrivateId { second, .. } => {
                    fault(second, Some("from.private_id"), without_route(&error))
                }
                RouteTableError::Trust { route, why } => fault(route, Some("from.trust"), why.clone()),
                RouteTableError::Store(_) | RouteTableError::Lost(_) => fault("", None, error.to_string()),
            }));
            RouteTable::default()
        });
        let returns = by_name(&before.return_routes);
        let mut return_routes = Vec::new();
        for route in &config.return_routes {
            let same = returns.get(&route.name).copied().filter(|entry| entry.config == *route);
            let same = same.filter(|_| !(renewed.contains(&route.name) || is_other(&route.from.connector)));
            let new = || Arc::new(ReturnEntry::new(route.clone(), &before.return_routes));
            return_routes.push(same.map_or_else(new, Arc::clone));
        }
        let mut connectors = BTreeMap::new();
        for name in config.connectors.keys() {
            let connector = others.get(name).or_else(|| before.connectors.get(name));
            connectors.extend(connector.map(|connector| (name.clone(), Arc::clone(connector))));
        }
        if !locator.has_directory() {
            let routes = config.routes.iter();
            let routes =
                routes.filter(|route| before.routes.by_name(&route.name).is_none_or(|old| old.config != **route));
            let of_routes = routes.filter_map(|route| Some((&route.name, route.key_needing_directory()?)));
            let routes = config.return_routes.iter();
            let routes = routes.filter(|route| returns.get(&route.name).is_none_or(|old| old.config != **route));
            let of_return_routes = routes
                .filter(|route| matches!(route.protection, Protection::Own { encrypt: Some(_), .. }))
                .map(|route| (&route.name, "security.encrypt"));
            for (route, key) in of_routes.chain(of_return_routes) {
                let why = "needs the section [directory], which takes effect only at startup; restart the bridge";
                faults.push(fault(route, Some(key), why.to_owned()));
            }
        }
        if !faults.is_empty() {
            return Err(faults);
        }
        let changes = ReloadChanges {
            routes: of_all_routes(&before, &table, &return_routes),
            connectors: of_connectors(&before.connectors, &connectors),
        };
        let own_queues = OwnQueues::from_config(config);
        let names = OwnNames::new(name, config.queue_manager.accept_as.iter().map(String::as_str));
        let warnings = BacklogWarnings { config, store: &route_services.store }.of_reload(&table, &before).await;
        let warnings = warnings.map_err(|error| vec![fault("", None, error.to_string())])?;
        Ok(ReloadPlan {
            table,
            return_routes,
            connectors,
            listed,
            own_queues,
            names,
            config: shared,
            changes,
            warnings,
        })
    }

    /// Applies a plan. Stopped routes may still be finishing their messages in flight when this returns.
    ///
    /// # Errors
    /// Fails if the bridge is stopping.
    pub async fn carry_out(&self, plan: ReloadPlan) -> Result<ReloadChanges, Stopping> {
        let Inner { route_services, locator, operations, routes, admission, .. } = &*self.0;
        let ReloadPlan { table, return_routes, connectors, listed, own_queues, names, config, changes, .. } = plan;
        let configs: Vec<_> = return_routes.iter().map(|entry| entry.config.clone()).collect();
        let replies = reply_addresses(&configs, &own_queues, locator).await;
        // Only the next delivery shows whether its publisher has been corrected.
        for route in &return_routes {
            route.sharing.view().missing_id_at = None;
        }
        let table = Arc::new(table);
        table.list(&listed);
        locator.set_addresses(&config);
        locator.resolve_again();
        route_services.replies.replace(replies);
        operations.own_queues().replace(own_queues);
        let has_other_computers = !routes.now().foreign().is_same(table.foreign());
        routes.replace(Arc::clone(&table));
        operations.run(ActiveRoutes::new(table, return_routes, connectors, &config))?;
        // Only after the routes are in place, because senders reconnect and resend held messages at once.
        if let Some(sessions) = admission.rename(names, has_other_computers) {
            tracing::info!(
                event = "own_names_changed",
                sessions,
                "the host names that the bridge accepts have changed; senders that used another name reconnect"
            );
        }
        changes.routes.log();
        Ok(changes)
    }
}

/// Builds the route table on a blocking thread: creating a queue waits for the disk, and CA files may be on a network
/// file system.
async fn build(
    config: Arc<Config>,
    route_services: RouteServices,
    listed: BTreeMap<String, DirectoryAccess>,
    before: Arc<ActiveRoutes>,
    anew: BTreeSet<String>,
) -> Result<RouteTable, Vec<RouteTableError>> {
    let build = move || {
        RouteTable::build(&config, &route_services, &listed, &before.routes, |route| anew.contains(&route.name))
    };
    let built = tokio::task::spawn_blocking(build).await;
    built.unwrap_or_else(|error| Err(vec![RouteTableError::Lost(error.to_string())]))
}

impl ChangedNames {
    /// Whether nothing was added, changed or removed.
    pub fn is_empty(&self) -> bool {
        self.added.is_empty() && self.changed.is_empty() && self.removed.is_empty()
    }

    fn log(&self) {
        for route in &self.removed {
            tracing::info!(
                event = "route_removed", route = %route,
                "route removed; messages in flight are completed, and queued messages stay in the store"
            );
        }
        for route in &self.changed {
            tracing::info!(
                event = "route_changed", route = %route,
                "route changed; it restarts with the new configuration once its messages in flight are completed"
            );
        }
        for route in &self.added {
            tracing::info!(event = "route_added", route = %route, "route added");
        }
    }
}

/// Builds an error located in the route's file, or in the main file if `route` is empty.
fn of_route(config: &Config, route: &str, key: Option<&str>, text: String) -> Problem {
    let file = config.route_file(route);
    Problem { severity: Severity::Error, file, line: None, key: key.map(str::to_owned), text }
}

/// Returns the error text without its route prefix, since the file name already identifies the route.
fn without_route(error: &RouteTableError) -> String {
    let text = error.to_string();
    text.split_once(": ").map_or(text.clone(), |(_, why)| why.to_owned())
}

fn of_all_routes(before: &ActiveRoutes, table: &RouteTable, return_routes: &[Arc<ReturnEntry>]) -> ChangedNames {
    let mut differences = ChangedNames::default();
    let (olds, returns) = (before.routes.entries(), by_name(&before.return_routes));
    let mut names = BTreeSet::new();
    for entry in table.entries() {
        let name = &entry.config.name;
        names.insert(name);
        let old = before.routes.by_name(name);
        differences.note(
            name,
            old.map(|old| Arc::ptr_eq(old, entry)).or_else(|| returns.contains_key(name).then_some(false)),
            old.is_none_or(|old| old.queue != entry.queue),
        );
    }
    for entry in return_routes {
        let name = &entry.config.name;
        names.insert(name);
        let old = returns.get(name).copied();
        let is_there = before.routes.by_name(name).is_some();
        let source = |entry: &ReturnEntry| (entry.config.from.connector.clone(), entry.config.from.queue.clone());
        differences.note(
            name,
            old.map(|old| Arc::ptr_eq(old, entry)).or_else(|| is_there.then_some(false)),
            old.is_none_or(|old| source(old) != source(entry)),
        );
    }
    let all = olds.iter().map(|old| &old.config.name).chain(returns.into_keys());
    differences.removed.extend(all.filter(|name| !names.contains(name)).cloned());
    differences.sorted()
}

fn by_name(routes: &[Arc<ReturnEntry>]) -> BTreeMap<&String, &Arc<ReturnEntry>> {
    routes.iter().map(|route| (&route.config.name, route)).collect()
}

fn of_connectors(
    before: &BTreeMap<String, Arc<dyn Connector>>,
    now: &BTreeMap<String, Arc<dyn Connector>>,
) -> ChangedNames {
    let mut differences = ChangedNames::default();
    for (name, connector) in now {
        differences.note(name, before.get(name).map(|old| Arc::ptr_eq(old, connector)), false);
    }
    differences.removed.extend(before.keys().filter(|name| !now.contains_key(*name)).cloned());
    differences.sorted()
}

impl ChangedNames {
    /// Classifies a name. `is_same` is `None` if it is new; `has_moved` means that its source queue changed.
    fn note(&mut self, name: &str, is_same: Option<bool>, has_moved: bool) {
        match is_same {
            Some(true) => self.unchanged.push(name.to_owned()),
            Some(false) if has_moved => {
                self.removed.push(name.to_owned());
                self.added.push(name.to_owned());
            }
            Some(false) => self.changed.push(name.to_owned()),
            None => self.added.push(name.to_owned()),
        }
    }

    fn sorted(mut self) -> Self {
        for names in [&mut self.added, &mut self.changed, &mut self.removed, &mut self.unchanged] {
            names.sort();
        }
        self
    }
}

impl fmt::Debug for Reloader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reloader").field("roster", &self.0.operations.active_routes()).finish_non_exhaustive()
    }
}
