//! The whole configuration, as the bridge runs with it.

use std::collections::BTreeMap;
use std::path::PathBuf;

use connector_api::QueueDeclaration;
use msmq::wire::FormatName;

use crate::config::connector::ConnectorConfig;
use crate::config::main_file::addresses::Addresses;
use crate::config::main_file::directory::DirectoryConfig;
use crate::config::main_file::foreign::{ForeignComputer, ForeignComputers};
use crate::config::main_file::machines::PullSource;
use crate::config::main_file::process::{
    AdminConfig, HttpConfig, KeyCacheConfig, KeysConfig, LogConfig, LogLevel, QueueManagerConfig, StoreConfig,
};
use crate::config::reading::files::NamedFile;
use crate::config::reading::problem::Problem;
use crate::config::routes::return_route::{Destination, Protection, ReturnRoute};
use crate::config::routes::route::Route;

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
    /// The connectors, by name.
    pub connectors: BTreeMap<String, ConnectorConfig>,
    /// `[addresses]`.
    pub(crate) addresses: Addresses,
    /// `[foreign_computers]`.
    pub(crate) foreign: ForeignComputers,
    /// The routes from MSMQ, by name.
    pub routes: Vec<Route>,
    /// The routes to MSMQ, by name.
    pub return_routes: Vec<ReturnRoute>,
    /// The routes that have their own `log_level`. It is not in the route, because a change must not restart that.
    pub route_log_levels: BTreeMap<String, LogLevel>,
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

    /// Returns the pulling routes by name.
    pub(crate) fn pulling_routes(&self) -> impl Iterator<Item = (&str, &PullSource)> {
        self.routes.iter().filter_map(|route| Some((route.name.as_str(), route.from.pull.as_ref()?)))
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

    /// Returns the configuration with only the queues of the bridge itself, for comparison with the directory.
    pub(crate) fn own_machine(&self) -> Self {
        let mut config = self.clone();
        config.routes.retain(|route| route.from.computer.is_none() && route.from.pull.is_none());
        config
    }

    /// Yields each foreign computer with the configuration that it would have as a separate machine.
    pub(crate) fn foreign_machines(&self) -> impl Iterator<Item = (&ForeignComputer, Self)> {
        self.foreign.iter().map(move |computer| {
            let mut config = self.clone();
            config.queue_manager = computer.as_queue_manager(&config.queue_manager);
            config.routes.retain(|route| route.from.computer.as_ref() == Some(&computer.name));
            config.return_routes.clear();
            (computer, config)
        })
    }

    /// Returns the queues that all routes of a connector create.
    pub(crate) fn topology(&self, connector: &str) -> Vec<QueueDeclaration> {
        let from_msmq = self.routes.iter().filter(|route| route.to.connector == connector);
        let from_msmq = from_msmq.filter_map(Route::declarations);
        let to_msmq = self.return_routes.iter().filter(|route| route.from.connector == connector);
        let to_msmq = to_msmq.filter_map(ReturnRoute::declarations);
        from_msmq.chain(to_msmq).flatten().collect()
    }
}

pub(in crate::config) fn route_file(source_files: &[PathBuf], route: &str) -> PathBuf {
    let is_it = |file: &&PathBuf| file.file_stem().is_some_and(|stem| stem == route);
    source_files.iter().skip(1).find(is_it).or(source_files.first()).cloned().unwrap_or_default()
}
