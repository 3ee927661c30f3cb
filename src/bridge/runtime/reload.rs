use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use connector_api::Connector;
use serde::{Deserialize, Serialize};

use super::operations::{Operations, Stopping};
use crate::bridge::peers::locator::Locator;
use crate::bridge::routes::admission::Admission;
use crate::bridge::routes::replies::{OwnQueues, ReplyAddresses};
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::routes::roster::Roster;
use crate::bridge::routes::{Foundation, Listed, RouteTable, RouteTableError, listed_access};
use crate::bridge::services::live::Live;
use crate::config::own_names::OwnNames;
use crate::config::{Addresses, Config, Options, Problem, Protection, ReturnRoute, Route, Severity};
use crate::directory::Directory;
use crate::telemetry::Counters;

/// Changes what a bridge runs while it runs. Cheap to clone.
///
/// Everything that can fail is in the [plan](Refit::plan), which changes nothing; then nothing fails any more. Routes that are
/// as they were are not touched: their sessions, what they have on its way, their order and counts stay. The others stop in
/// order, and those in their place begin once they have ended. Messages that come meanwhile are stored.
#[derive(Clone)]
pub struct Refit(Arc<Inner>);

pub(crate) struct Inner {
    /// Of the queue manager.
    pub(crate) name: String,
    pub(crate) foundation: Foundation,
    pub(crate) locator: Locator,
    pub(crate) operations: Operations,
    pub(crate) routes: Live<RouteTable>,
    pub(crate) admission: Arc<Admission>,
}

/// What was read anew.
pub struct Renewal<'a> {
    /// The whole configuration.
    pub config: &'a Config,
    /// Its connectors that were not there, or are others now.
    pub connectors: BTreeMap<String, Arc<dyn Connector>>,
    /// Routes that begin anew although their configuration is as it was: they name files that say something else now.
    pub routes: BTreeSet<String>,
    /// The directory as it will be.
    pub directory: Option<&'a dyn Directory>,
}

/// How a bridge will be. Dropped, it stays as it is.
pub struct Plan {
    table: RouteTable,
    return_routes: Vec<Arc<ReturnEntry>>,
    connectors: BTreeMap<String, Arc<dyn Connector>>,
    listed: BTreeMap<String, Listed>,
    own_queues: OwnQueues,
    names: OwnNames,
    addresses: Addresses,
    changes: Changes,
}

/// What is another one now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    /// The routes, in either direction.
    pub routes: Differences,
    /// The connectors.
    pub connectors: Differences,
}

/// Names, in their order. One whose queue is another one was removed and added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Differences {
    /// Were not there before.
    pub added: Vec<String>,
    /// Are others now.
    pub changed: Vec<String>,
    /// Are gone.
    pub removed: Vec<String>,
    /// Are as they were, and were not touched.
    pub unchanged: Vec<String>,
}

impl Refit {
    pub(crate) fn new(inner: Inner) -> Self {
        Self(Arc::new(inner))
    }

    /// What was counted.
    pub fn counters(&self) -> &Arc<Counters> {
        self.0.operations.counters()
    }

    /// [`Self::plan_with`] the default options.
    ///
    /// # Errors
    /// All that is wrong.
    pub async fn plan(&self, renewal: Renewal<'_>) -> Result<Plan, Vec<Problem>> {
        self.plan_with(renewal, &Options::default()).await
    }

    /// Makes everything ready. Nothing has changed after it, but for queues that the store may have made.
    ///
    /// # Errors
    /// All that is wrong.
    pub async fn plan_with(&self, renewal: Renewal<'_>, options: &Options) -> Result<Plan, Vec<Problem>> {
        let Inner { name, foundation, locator, operations, .. } = &*self.0;
        let Renewal { config, connectors: others, routes: renewed, directory } = renewal;
        let before = operations.roster();
        let fault = |route: &str, key: Option<&str>, text: String| of_route(config, route, key, text);
        let mut faults = Vec::new();
        let listed = match listed_access(&config.routes, options, name, directory).await {
            Ok(listed) => listed,
            Err(unavailable) => return Err(vec![fault("", Some("directory"), unavailable.to_string())]),
        };
        let is_other = |connector: &str| others.contains_key(connector);
        let anew = config.routes.iter().filter(|route| renewed.contains(&route.name) || is_other(&route.to.connector));
        let anew: BTreeSet<_> = anew.map(|route| route.name.clone()).collect();
        let table = build(
            config.routes.clone(),
            options.clone(),
            foundation.clone(),
            listed.clone(),
            Arc::clone(&before),
            anew,
        )
        .await;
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
            let same = same.filter(|entry| entry.options == options.return_route(&route.name));
            let same = same.filter(|_| !(renewed.contains(&route.name) || is_other(&route.from.connector)));
            let new = || Arc::new(ReturnEntry::new(route.clone(), options, &before.return_routes));
            return_routes.push(same.map_or_else(new, Arc::clone));
        }
        let mut connectors = BTreeMap::new();
        for name in config.all_connectors().keys() {
            let connector = others.get(name).or_else(|| before.connectors.get(name));
            connectors.extend(connector.map(|connector| (name.clone(), Arc::clone(connector))));
        }
        if !locator.has_directory() {
            let routes = config.routes.iter();
            let routes =
                routes.filter(|route| before.routes.by_name(&route.name).is_none_or(|old| old.config != **route));
            let of_routes = routes.filter_map(|route| Some((&route.name, needs_directory(route)?)));
            let routes = config.return_routes.iter();
            let routes = routes.filter(|route| returns.get(&route.name).is_none_or(|old| old.config != **route));
            let of_return_routes = routes
                .filter(|route| matches!(route.protection, Protection::Own { encrypt: Some(_), .. }))
                .map(|route| (&route.name, "security.encrypt"));
            for (route, key) in of_routes.chain(of_return_routes) {
                let why =
                    "needs the section [directory], which takes effect at the next start only; restart the bridge";
                faults.push(fault(route, Some(key), why.to_owned()));
            }
        }
        if !faults.is_empty() {
            return Err(faults);
        }
        let changes = Changes {
            routes: of_all_routes(&before, &table, &return_routes),
            connectors: of_connectors(&before.connectors, &connectors),
        };
        let own_queues = OwnQueues::with_foreign(name, &config.routes, &options.foreign);
        let names = OwnNames::new(name, config.queue_manager.accept_as.iter().map(String::as_str));
        let addresses = options.addresses.clone();
        Ok(Plan { table, return_routes, connectors, listed, own_queues, names, addresses, changes })
    }

    /// Does it. Routes that stop may still finish what they have on its way when this returns.
    ///
    /// # Errors
    /// The bridge stops, and runs nothing new.
    pub async fn carry_out(&self, plan: Plan) -> Result<Changes, Stopping> {
        let Inner { foundation, locator, operations, routes, admission, .. } = &*self.0;
        let Plan { table, return_routes, connectors, listed, own_queues, names, addresses, changes } = plan;
        let configs: Vec<_> = return_routes.iter().map(|entry| entry.config.clone()).collect();
        let replies = reply_addresses(&configs, locator).await;
        let table = Arc::new(table);
        table.list(&listed);
        locator.set_addresses(addresses);
        foundation.replies.replace(replies);
        operations.own_queues().replace(own_queues);
        let has_other_computers = !routes.now().foreign().is_same(table.foreign());
        routes.replace(Arc::clone(&table));
        operations.run(Roster::new(table, return_routes, connectors))?;
        // The routes first: what was left with its sender comes again at once.
        if let Some(sessions) = admission.rename(names, has_other_computers) {
            tracing::info!(
                event = "own_names_changed",
                sessions,
                "accept_as or the foreign computers have changed; senders of messages for other machines reconnect"
            );
        }
        changes.routes.log();
        Ok(changes)
    }
}

/// Makes the routes ready where that may block: a new queue waits for the disk, and files of authorities may be on another
/// machine.
async fn build(
    routes: Vec<Route>,
    options: Options,
    foundation: Foundation,
    listed: BTreeMap<String, Listed>,
    before: Arc<Roster>,
    anew: BTreeSet<String>,
) -> Result<RouteTable, Vec<RouteTableError>> {
    let build = move || {
        RouteTable::build_with(routes, &options, &foundation, &listed, &before.routes, |route| {
            anew.contains(&route.name)
        })
    };
    let built = tokio::task::spawn_blocking(build).await;
    built.unwrap_or_else(|error| Err(vec![RouteTableError::Lost(error.to_string())]))
}

impl Differences {
    /// Whether nothing is another one.
    pub fn is_empty(&self) -> bool {
        self.added.is_empty() && self.changed.is_empty() && self.removed.is_empty()
    }

    fn log(&self) {
        for route in &self.removed {
            tracing::info!(
                event = "route_removed", route = %route,
                "the route finishes what it has on its way and takes nothing more; what is in its queue stays in the store"
            );
        }
        for route in &self.changed {
            tracing::info!(
                event = "route_changed", route = %route,
                "the route finishes what it has on its way and begins anew as it is configured now"
            );
        }
        for route in &self.added {
            tracing::info!(event = "route_added", route = %route, "the route begins");
        }
    }
}

/// Which foreign address leads to which queue, by all its names.
pub(crate) async fn reply_addresses(routes: &[ReturnRoute], locator: &Locator) -> ReplyAddresses {
    let mut spellings = BTreeMap::new();
    for route in routes {
        let crate::config::Destination::Fixed(name) = &route.to.queue else { continue };
        match locator.spellings(name).await {
            Ok(names) => {
                spellings.insert(name.to_string(), names);
            }
            Err(error) => tracing::warn!(
                event = "directory_unavailable", route = %route.name, reason = %error,
                "replies are recognised by the name in the route only"
            ),
        }
    }
    ReplyAddresses::new(routes, |name| spellings.get(&name.to_string()).cloned().unwrap_or_default())
}

/// The key of a route that asks who somebody is.
fn needs_directory(route: &Route) -> Option<&'static str> {
    let from = &route.from;
    if route.reseal.is_some() {
        Some("security.reseal_for")
    } else if from.is_proven_by_directory() {
        Some("from.authenticate")
    } else if from.senders.named().next().is_some() {
        Some("from.senders")
    } else {
        None
    }
}

/// A fault of a route, in its file; in the main one when it has no name.
fn of_route(config: &Config, route: &str, key: Option<&str>, text: String) -> Problem {
    let file = config.route_file(route);
    Problem { severity: Severity::Error, file, line: None, key: key.map(str::to_owned), text }
}

/// The sentence without the name that the file says already.
fn without_route(error: &RouteTableError) -> String {
    let text = error.to_string();
    text.split_once(": ").map_or(text.clone(), |(_, why)| why.to_owned())
}

fn of_all_routes(before: &Roster, table: &RouteTable, return_routes: &[Arc<ReturnEntry>]) -> Differences {
    let mut differences = Differences::default();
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
) -> Differences {
    let mut differences = Differences::default();
    for (name, connector) in now {
        differences.note(name, before.get(name).map(|old| Arc::ptr_eq(old, connector)), false);
    }
    differences.removed.extend(before.keys().filter(|name| !now.contains_key(*name)).cloned());
    differences.sorted()
}

impl Differences {
    /// `is_same` says whether it is the one that was there, if any was; `has_moved` that what it took from is another one.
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

impl fmt::Debug for Refit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Refit").field("roster", &self.0.operations.roster()).finish_non_exhaustive()
    }
}
