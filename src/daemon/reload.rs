//! Handles SIGHUP and `mqbridge reload`: rereads the configuration and the files it refers to, and applies all of it or
//! nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use connector_api::Connector;
use futures_util::FutureExt;
use msmq::net::Clock;
use tokio::signal::unix::Signal;

use super::keys::KeySource;
use super::systemd::SystemdNotifier;
use super::{configuration, environment};
use crate::admin::reload::{ReloadReply, ReloadReport, ReloadRequests};
use crate::bridge::operator::review::leftovers::leftovers;
use crate::bridge::{BridgeView, Credentials, KeySlots, KeyUse, ReloadInput, ReloadPlan, Reloader, Stopping};
use crate::config::reading::problem::PROBLEMS_SHOWN;
use crate::config::{ActiveConfig, Config, FileFingerprints, LdapConfig, Problem, Problems, Severity};
use crate::directory::Directory;
use crate::directory::cached::CachedDirectory;
use crate::directory::file::FileDirectory;
use crate::directory::ldap::LdapDirectory;
use crate::security::Keyring;
use crate::telemetry::ReloadFailure;
use crate::telemetry::log::LogHandle;

/// The reload task, with handles to everything that a reload can change.
pub(super) struct ReloadTask {
    /// The configuration in effect.
    pub(super) in_force: ActiveConfig,
    /// The directory, if one is configured.
    pub(super) directory: Option<DirectorySource>,
    /// Loads the private keys.
    pub(super) keys: KeySource,
    /// Installs reloaded keys in the bridge.
    pub(super) slots: KeySlots,
    /// Applies changes to routes and connectors.
    pub(super) reloader: Reloader,
    pub(super) view: Arc<BridgeView>,
    /// The log, whose level may change.
    pub(super) log: LogHandle,
    /// Notifies systemd of reloads.
    pub(super) service: SystemdNotifier,
}

/// The configured directory of users, machines and queues: a file, or Active Directory behind a cache.
pub(super) enum DirectorySource {
    File(FileDirectory),
    Ldap { behind: LdapDirectory, cache: CachedDirectory },
}

impl DirectorySource {
    /// Sets up Active Directory. It connects only at the first lookup.
    pub(super) fn ldap(config: &LdapConfig, clock: Clock) -> Self {
        let behind = LdapDirectory::new(config.clone(), clock);
        let cache = CachedDirectory::new(Arc::new(behind.clone()), config.cache_lifetime, clock);
        Self::Ldap { behind, cache }
    }

    /// Returns the directory that the bridge queries.
    pub(super) fn directory(&self) -> Arc<dyn Directory> {
        match self {
            Self::File(file) => Arc::new(file.clone()),
            Self::Ldap { cache, .. } => Arc::new(cache.clone()),
        }
    }
}

/// A configuration that was read from disk and passed the checks that need only the files.
struct LoadedConfig {
    next: ActiveConfig,
    /// The reread directory file, if its path is the one already in use.
    directory: Option<FileDirectory>,
    connectors: BTreeMap<String, Arc<dyn Connector>>,
    warnings: Problems,
}

/// A fully validated reload, ready to apply.
struct PreparedReload {
    reading: LoadedConfig,
    keys: KeySource,
    plan: ReloadPlan,
    keyring: Keyring,
    credentials: Option<Credentials>,
}

impl ReloadTask {
    /// Reloads on each SIGHUP or control socket request. All those pending when a reload starts share it. Later
    /// ones get another reload, because the files may have changed again.
    pub(super) async fn run(mut self, mut hangup: Signal, mut requests: ReloadRequests) {
        loop {
            let mut askers: Vec<ReloadReply> = Vec::new();
            tokio::select! {
                Some(()) = hangup.recv() => {}
                Some(asker) = requests.recv() => askers.push(asker),
                else => return,
            }
            while let Ok(asker) = requests.try_recv() {
                askers.push(asker);
            }
            while hangup.recv().now_or_never().flatten().is_some() {}
            let told = self.service.reloading();
            let outcome = self.once().await;
            drop(told);
            for asker in askers {
                // The requester may have disconnected.
                let _ = asker.send(outcome.clone());
            }
        }
    }

    /// Performs one reload. An invalid configuration changes nothing.
    async fn once(&mut self) -> Result<ReloadReport, Stopping> {
        let file = self.in_force.config.source_files.first().cloned().unwrap_or_default();
        tracing::info!(event = "reloading", file = %file.display(), "reloading the configuration");
        self.forget_domain().await;
        let next = match self.read(file.clone()).await {
            Ok(next) => next,
            Err(problems) => {
                self.reloader.counters().reloaded(false);
                self.reloader.counters().set_reload_failure(problems.errors().next().map(reload_failure));
                for problem in problems.errors().take(PROBLEMS_SHOWN) {
                    tracing::error!(
                        event = "config_not_reloaded", file = %problem.file.display(), key = problem.key.as_deref(),
                        reason = %problem,
                        "the reload has found an error and changed nothing; correct it and reload: {problem}"
                    );
                }
                return Ok(ReloadReport::faulty(&file, &problems));
            }
        };
        let PreparedReload {
            reading: LoadedConfig { next, directory, warnings, .. },
            keys,
            plan,
            keyring,
            credentials,
        } = next;
        // Refusals must be noted with the keys and the directory that caused them.
        self.view.open_refusals();
        self.keys = keys;
        let warnings = warnings.and(Problems::sorted(plan.warnings.clone(), &next.config.source_files));
        for warning in warnings.warnings() {
            tracing::warn!(event = "config_warning", reason = %warning, "{warning}");
        }
        if let (Some(DirectorySource::File(current)), Some(read)) = (&self.directory, &directory) {
            current.adopt(read);
            super::remember(&self.in_force.config, read);
            tracing::info!(event = "directory_reloaded", "reloaded the directory file");
        }
        let holdings = keyring.holdings();
        let published = holdings.iter().filter(|key| !key.published.is_empty()).count();
        self.slots.replace(keyring, credentials);
        tracing::info!(
            event = "keys_reloaded",
            published,
            former = holdings.len() - published,
            private_keys = KeyUse::summary(&self.view.key_use()),
            "reloaded the keys that decrypt messages"
        );
        let changes = self.reloader.carry_out(plan).await?;
        let level = next.config.log.level;
        let names_before = self.in_force.config.queue_manager.accept_as.clone();
        let waiting = self.in_force.take_over(next);
        self.log.apply(&self.in_force.config);
        self.log.change_level(level);
        for key in &waiting {
            tracing::warn!(
                event = "change_waits_for_restart",
                key = *key,
                "this setting has changed, but takes effect only at the next start"
            );
        }
        self.reloader.counters().set_reload_failure(None);
        self.reloader.counters().reloaded(true);
        let routes = &changes.routes;
        tracing::info!(
            event = "config_reloaded",
            added = routes.added.len(),
            changed = routes.changed.len(),
            removed = routes.removed.len(),
            unchanged = routes.unchanged.len(),
            "reloaded the configuration"
        );
        let report = ReloadReport::taken(&file, changes, &waiting, level, &warnings);
        Ok(report.renamed(&names_before, &self.in_force.config.queue_manager.accept_as))
    }

    /// Clears the Active Directory caches, even if the configuration is invalid, because a permission may have been
    /// revoked.
    async fn forget_domain(&self) {
        if let Some(DirectorySource::Ldap { behind, cache }) = &self.directory {
            // Clear the cache first, because resetting the LDAP client can take as long as a connection attempt. Clear
            // it again afterwards, because until then it may be refilled from the client's stale data.
            cache.forget();
            behind.forget().await;
            cache.forget();
            tracing::info!(event = "directory_reloaded", "cleared the directory cache");
        }
    }

    /// Reads and validates the configuration and keys, or returns all problems found.
    async fn read(&self, file: PathBuf) -> Result<PreparedReload, Problems> {
        let in_force = self.in_force.clone();
        let running = match &self.directory {
            Some(DirectorySource::File(directory)) => Some(directory.clone()),
            Some(DirectorySource::Ldap { .. }) | None => None,
        };
        // The files may be on a slow network file system.
        let reading = blocking(move || LoadedConfig::of(&file, &in_force, running)).await?;
        let config = &reading.next.config;
        let current = self.directory.as_ref().map(DirectorySource::directory);
        let directory = match &reading.directory {
            Some(read) => Some(read as &dyn Directory),
            None => current.as_deref(),
        };
        let renewal = ReloadInput {
            config,
            connectors: reading.connectors.clone(),
            routes: self.in_force.other_routes(&reading.next).into_iter().map(str::to_owned).collect::<BTreeSet<_>>(),
            directory,
        };
        let sorted = |found| Problems::sorted(found, &config.source_files);
        let plan = self.reloader.plan(renewal).await.map_err(sorted)?;
        // Load the keys last, because that may create a certificate.
        let (keys, files) = (self.keys.with_routes_of(config), config.keys.clone());
        let source = keys.clone();
        let opened = blocking(move || Ok(source.open(&files))).await?;
        let (keyring, credentials) = opened.map_err(|error| sorted(vec![fault(config, "keys", error.to_string())]))?;
        Ok(PreparedReload { reading, keys, plan, keyring, credentials })
    }
}

impl LoadedConfig {
    /// Reads and checks the configuration files. `running` is the directory file in use.
    fn of(file: &Path, in_force: &ActiveConfig, running: Option<FileDirectory>) -> Result<Self, Problems> {
        let (config, snapshot, problems) = configuration::read(file, &environment);
        let Some(config) = config else { return Err(problems) };
        let contents = FileFingerprints::read(&config);
        let next = ActiveConfig { config, contents };
        let mut connectors = BTreeMap::new();
        let mut found = Vec::new();
        for (name, definition) in &next.config.connectors {
            // Every connector is made, as at a start, so that the reload fails whenever a start would.
            match super::connectors::make(name, definition) {
                Ok(connector) => {
                    connectors.extend(in_force.must_reconnect(&next, name).then(|| (name.clone(), connector)));
                }
                Err(why) => found.push(fault(&next.config, &format!("connectors.{name}"), why.to_string())),
            }
        }
        // Skip connector errors that the configuration check has already reported with a line number.
        let is_said = |new: &Problem| {
            let key = new.key.as_deref().unwrap_or_default();
            let mut known = problems.errors().filter_map(|known| known.key.as_deref());
            known.any(|known| known.strip_prefix(key).is_some_and(|rest| rest.starts_with('.')))
        };
        found.retain(|new| !is_said(new));
        let runs = in_force.config.routes.len() + in_force.config.return_routes.len();
        // A briefly missing routes folder must not remove all routes.
        if runs > 0 && problems.warnings().any(|problem| problem.key.as_deref() == Some("routes_dir")) {
            let text = "does not exist, but routes are running; to remove all of them, leave it empty";
            found.push(fault(&next.config, "routes_dir", text.to_owned()));
        }
        // Likewise, a briefly missing directory file must not drop the access lists.
        let is_missed = |running: &&FileDirectory| {
            let is_still_wanted = next.config.directory_file().is_some_and(|file| file == running.path());
            is_still_wanted && !running.snapshot().is_empty() && !running.path().exists()
        };
        if let Some(running) = running.as_ref().filter(is_missed) {
            found.extend(FileDirectory::missed(running.path()).iter().cloned());
        }
        let problems = problems.and(Problems::sorted(found, &next.config.source_files));
        if !problems.is_fine() {
            return Err(problems);
        }
        let unused = leftovers(&in_force.config, &next.config);
        let problems = problems.and(Problems::sorted(unused, &next.config.source_files));
        // A changed path of the directory file takes effect only at the next start.
        let directory = snapshot.zip(running).and_then(|(snapshot, running)| {
            next.config
                .directory_file()
                .filter(|file| *file == running.path())
                .map(|file| FileDirectory::of(file, snapshot))
        });
        Ok(Self { next, directory, connectors, warnings: problems })
    }
}

fn reload_failure(error: &Problem) -> ReloadFailure {
    let file = error.file.file_name().unwrap_or_default().to_string_lossy();
    let place = error.line.map_or_else(|| file.to_string(), |line| format!("{file}:{line}"));
    ReloadFailure { place, reason: error.to_string() }
}

/// Builds an error located in the main configuration file.
fn fault(config: &Config, key: &str, text: String) -> Problem {
    let file = config.source_files.first().cloned().unwrap_or_default();
    Problem { severity: Severity::Error, file, line: None, key: Some(key.to_owned()), text }
}

/// Runs blocking work on a blocking thread.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Problems> + Send + 'static,
) -> Result<T, Problems> {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        // Only a panic, which is a bug, gets here: the runtime outlives this task.
        Err(error) => {
            let text =
                format!("reading the configuration failed unexpectedly: {error}; this is a bug, please report it");
            let problem = Problem { severity: Severity::Error, file: PathBuf::new(), line: None, key: None, text };
            Err(Problems::sorted(vec![problem], &[]))
        }
    }
}
