//! What SIGHUP and `mqbridge reload` do: everything that the configuration consists of is read anew, and taken as a whole or
//! not at all.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use connector_api::Connector;
use futures_util::FutureExt;
use tokio::signal::unix::Signal;

use super::keys::KeySource;
use super::service::Service;
use super::{MakeConnector, environment};
use crate::admin::reload::{Asked, ReloadReport, Requests};
use crate::bridge::{Credentials, KeySlots, Plan, Refit, Renewal, Stopping};
use crate::commands::configuration;
use crate::config::{Config, Contents, InForce, LdapConfig, Options, Problem, Problems, Settings, Severity};
use crate::directory::Directory;
use crate::directory::cached::CachedDirectory;
use crate::directory::file::FileDirectory;
use crate::directory::ldap::LdapDirectory;
use crate::net::Clock;
use crate::security::Keyring;
use crate::telemetry::log::LogHandle;

/// What can change while the bridge runs.
pub(super) struct Reload {
    /// What is in force.
    pub(super) in_force: InForce,
    /// Who is who.
    pub(super) directory: Option<KnownFrom>,
    /// Where the keys come from.
    pub(super) keys: KeySource,
    /// Where they go.
    pub(super) slots: KeySlots,
    /// Where routes and connectors are changed.
    pub(super) refit: Refit,
    /// The log, whose level may change.
    pub(super) log: LogHandle,
    /// Makes connectors.
    pub(super) make_connector: MakeConnector,
    /// Who is told that it happens.
    pub(super) service: Service,
}

/// Where users, machines and queues are known from.
pub(super) enum KnownFrom {
    File(FileDirectory),
    Ldap { behind: LdapDirectory, cache: CachedDirectory },
}

impl KnownFrom {
    /// Active Directory, which is not asked before somebody has to be looked up.
    pub(super) fn ldap(config: &LdapConfig, clock: Clock) -> Self {
        let behind = LdapDirectory::new(config.clone(), clock);
        let cache = CachedDirectory::new(Arc::new(behind.clone()), config.cache_lifetime, clock);
        Self::Ldap { behind, cache }
    }

    /// What the bridge asks.
    pub(super) fn directory(&self) -> Arc<dyn Directory> {
        match self {
            Self::File(file) => Arc::new(file.clone()),
            Self::Ldap { cache, .. } => Arc::new(cache.clone()),
        }
    }
}

/// What was read, and is right as far as files can say.
struct Reading {
    next: InForce,
    options: Options,
    /// The directory's file, when it is the one that runs.
    directory: Option<FileDirectory>,
    connectors: BTreeMap<String, Arc<dyn Connector>>,
    warnings: Problems,
}

/// Everything that is to be taken.
struct Next {
    reading: Reading,
    keys: KeySource,
    plan: Plan,
    keyring: Keyring,
    credentials: Option<Credentials>,
}

impl Reload {
    /// Reads everything anew whenever that is asked for: by SIGHUP or at the control socket. One reading serves all who have
    /// asked by its beginning; whoever asks while files are read may have changed them since, and gets another one.
    pub(super) async fn run(mut self, mut hangup: Signal, mut requests: Requests) {
        loop {
            let mut askers: Vec<Asked> = Vec::new();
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
                // Whoever has gone does not want to know.
                let _ = asker.send(outcome.clone());
            }
        }
    }

    /// Reads everything anew. What is faulty changes nothing.
    async fn once(&mut self) -> Result<ReloadReport, Stopping> {
        let file = self.in_force.config.source_files.first().cloned().unwrap_or_default();
        tracing::info!(event = "reloading", file = %file.display(), "the configuration is read anew");
        self.forget_domain().await;
        let next = match self.read(file.clone()).await {
            Ok(next) => next,
            Err(problems) => {
                self.refit.counters().reloaded(false);
                for problem in problems.errors() {
                    tracing::error!(
                        event = "config_not_reloaded", file = %problem.file.display(), key = problem.key.as_deref(),
                        reason = %problem,
                        "the configuration is faulty; what was in force before still is"
                    );
                }
                return Ok(ReloadReport::faulty(&file, &problems));
            }
        };
        let Next { reading: Reading { next, directory, warnings, .. }, keys, plan, keyring, credentials } = next;
        self.keys = keys;
        for warning in warnings.warnings() {
            tracing::warn!(event = "config_warning", reason = %warning, "the configuration may not mean what it says");
        }
        if let (Some(KnownFrom::File(current)), Some(read)) = (&self.directory, &directory) {
            current.adopt(read);
            super::remember(&self.in_force.config, read);
            tracing::info!(event = "directory_reloaded", "the directory was read anew");
        }
        let holdings = keyring.holdings();
        let published = holdings.iter().filter(|key| !key.published.is_empty()).count();
        self.slots.replace(keyring, credentials);
        tracing::info!(
            event = "keys_reloaded",
            published,
            former = holdings.len() - published,
            "the private keys were read anew"
        );
        let changes = self.refit.carry_out(plan).await?;
        let level = next.config.log.level;
        let names_before = self.in_force.config.queue_manager.accept_as.clone();
        let waiting = self.in_force.take_over(next);
        self.log.change_level(level);
        for key in &waiting {
            tracing::warn!(
                event = "change_waits_for_restart",
                key = *key,
                "what the configuration says of this is different now, and takes effect at the next start"
            );
        }
        self.refit.counters().reloaded(true);
        let routes = &changes.routes;
        tracing::info!(
            event = "config_reloaded",
            added = routes.added.len(),
            changed = routes.changed.len(),
            removed = routes.removed.len(),
            unchanged = routes.unchanged.len(),
            "the configuration was read anew and is in force"
        );
        let report = ReloadReport::taken(&file, changes, &waiting, level, &warnings);
        Ok(report.renamed(&names_before, &self.in_force.config.queue_manager.accept_as))
    }

    /// What is kept of Active Directory is forgotten, whatever the files say: somebody may have lost a right.
    async fn forget_domain(&self) {
        if let Some(KnownFrom::Ldap { behind, cache }) = &self.directory {
            // Before, for it may take as long as an attempt to connect, and what is known serves nobody meanwhile; and after,
            // for until then an answer may be made of what is kept there.
            cache.forget();
            behind.forget().await;
            cache.forget();
            tracing::info!(event = "directory_reloaded", "what was known from the directory is forgotten");
        }
    }

    /// Everything, or all that is wrong.
    async fn read(&self, file: PathBuf) -> Result<Next, Problems> {
        let (in_force, make_connector) = (self.in_force.clone(), self.make_connector);
        let running = match &self.directory {
            Some(KnownFrom::File(directory)) => Some(directory.clone()),
            Some(KnownFrom::Ldap { .. }) | None => None,
        };
        // Files may be on another machine.
        let reading = blocking(move || Reading::of(&file, &in_force, running, make_connector)).await?;
        let config = &reading.next.config;
        let current = self.directory.as_ref().map(KnownFrom::directory);
        let directory = match &reading.directory {
            Some(read) => Some(read as &dyn Directory),
            None => current.as_deref(),
        };
        let renewal = Renewal {
            config,
            connectors: reading.connectors.clone(),
            routes: self.in_force.other_routes(&reading.next).into_iter().map(str::to_owned).collect::<BTreeSet<_>>(),
            directory,
        };
        let sorted = |found| Problems::sorted(found, &config.source_files);
        let plan = self.refit.plan_with(renewal, &reading.options).await.map_err(sorted)?;
        // Last, for a certificate may be made with it.
        let (keys, files) = (self.keys.with_routes_of(config), config.keys.clone());
        let source = keys.clone();
        let opened = blocking(move || Ok(source.open(&files))).await?;
        let (keyring, credentials) = opened.map_err(|error| sorted(vec![fault(config, "keys", error.to_string())]))?;
        Ok(Next { reading, keys, plan, keyring, credentials })
    }
}

impl Reading {
    /// `running` is the directory that is in force.
    fn of(
        file: &Path,
        in_force: &InForce,
        running: Option<FileDirectory>,
        make_connector: MakeConnector,
    ) -> Result<Self, Problems> {
        let (settings, snapshot, problems) = configuration::read(file, &environment);
        let Some(Settings { config, options }) = settings else { return Err(problems) };
        let contents = Contents::read(&config);
        let next = InForce { config, contents };
        let mut connectors = BTreeMap::new();
        let mut found = Vec::new();
        let mut definitions = next.config.all_connectors();
        for name in in_force.other_connectors(&next) {
            let Some(definition) = definitions.remove(name) else { continue };
            match super::connectors::make(name, definition, make_connector) {
                Ok(connector) => {
                    connectors.insert(name.to_owned(), connector);
                }
                Err(why) => found.push(fault(&next.config, &format!("connectors.{name}"), why)),
            }
        }
        // What is wrong with a file that a connector names has been said with its line.
        let is_said = |new: &Problem| {
            let key = new.key.as_deref().unwrap_or_default();
            let mut known = problems.errors().filter_map(|known| known.key.as_deref());
            known.any(|known| known.strip_prefix(key).is_some_and(|rest| rest.starts_with('.')))
        };
        found.retain(|new| !is_said(new));
        let runs = in_force.config.routes.len() + in_force.config.return_routes.len();
        // A directory that is not there for a moment must not end them all.
        if runs > 0 && problems.warnings().any(|problem| problem.key.as_deref() == Some("routes_dir")) {
            let text = "is not there, and routes are in force; to remove all of them, leave it empty";
            found.push(fault(&next.config, "routes_dir", text.to_owned()));
        }
        // Nor must it drop the access lists.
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
        // Another file is the directory from the next start on.
        let directory = snapshot.zip(running).and_then(|(snapshot, running)| {
            next.config
                .directory_file()
                .filter(|file| *file == running.path())
                .map(|file| FileDirectory::of(file, snapshot))
        });
        Ok(Self { next, options, directory, connectors, warnings: problems })
    }
}

/// A fault in the main file.
fn fault(config: &Config, key: &str, text: String) -> Problem {
    let file = config.source_files.first().cloned().unwrap_or_default();
    Problem { severity: Severity::Error, file, line: None, key: Some(key.to_owned()), text }
}

/// Does what may block where that is allowed.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Problems> + Send + 'static,
) -> Result<T, Problems> {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        // It did not panic unless there is a defect, and the runtime does not end before whoever waits here.
        Err(error) => {
            let text = format!("reading it came to no end: {error}; this is a defect, please report it");
            let problem = Problem { severity: Severity::Error, file: PathBuf::new(), line: None, key: None, text };
            Err(Problems::sorted(vec![problem], &[]))
        }
    }
}
