//! `mqbridge run`: the process around a bridge, with startup, signals, reload and the administrative interfaces.

pub(crate) mod configuration;
pub(crate) mod connectors;
mod keys;
mod reload;
pub(crate) mod state;
mod systemd;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use connector_api::Connector;
use keys::KeySource;
use msmq::net::{Clock, ListenError, SessionLimits, StopSwitch};
use reload::{DirectorySource, ReloadTask};
use rustix::process::DumpableBehavior;
use state::State;
use systemd::SystemdNotifier;
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::admin::http::Endpoint;
use crate::admin::page::{Page, PageOptions};
use crate::admin::socket::{ControlHandler, ControlSocket, SocketError};
use crate::bridge::{BacklogWarnings, Bridge, BridgeParts, StartError};
use crate::config::{ActiveConfig, Config, DirectoryConfig, FileFingerprints, Problems};
use crate::directory::file::FileDirectory;
use crate::identity::{IDENTITY_FILE, IdentityError};
use crate::store::{StoreError, StoreOptions};
use crate::telemetry::log::LogHandle;

/// Why the daemon can't run.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    /// The identity in the state directory cannot be read or created.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// `--require-state` is set, and the state directory lacks the identity or the store.
    #[error(
        "{} holds no {what}, and --require-state forbids creating one: mount the volume that holds the state of \
         this queue manager; or, if there never was one, create it with: mqbridge init",
        state_dir.display()
    )]
    NoState {
        /// The state directory.
        state_dir: PathBuf,
        /// The missing part: "identity" or "store".
        what: &'static str,
    },
    /// The state directory has the marker of a restore.
    #[error(
        "a restore is running or was interrupted, so the state in {} is incomplete; run \"mqbridge store restore\" again \
         with the same backup",
        .0.display()
    )]
    Restoring(PathBuf),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The bridge cannot start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The HTTP port cannot be opened.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The control socket cannot be opened.
    #[error(transparent)]
    Socket(#[from] SocketError),
    /// The directory file is missing or invalid.
    #[error("the directory can't be read:\n{0}")]
    Directory(Problems),
    /// A connector cannot be created.
    #[error("connector {name}: {why}")]
    Connector {
        /// The connector name.
        name: String,
        /// The cause of the failure.
        why: String,
    },
    /// A task of the bridge ended unexpectedly.
    #[error("the {0} ended unexpectedly; this is a bug, please report it. No acknowledged message is lost")]
    Lost(&'static str),
    /// An operating system call failed.
    #[error("{what}: {source}")]
    System {
        /// A description of what failed.
        what: &'static str,
        /// The underlying error.
        source: io::Error,
    },
}

/// How long message ids stay in the duplicate history, as on Windows (MS-MQQB 3.1.2.8).
const HISTORY_LIFETIME: Duration = Duration::from_mins(30);
/// The most ranges of consecutive message ids in the duplicate history: a few megabytes at most.
const HISTORY_ROWS: usize = 200_000;

/// The capacity of the reload request channel; further requesters wait.
const RELOADS_WAITING: usize = 64;

/// The name of the store file in the state directory.
pub const STORE_FILE: &str = "store.redb";

/// The extension of files that `mqbridge store restore` has not finished.
pub(crate) const RESTORING: &str = "restoring";

/// A marker file in the state directory, written once the directory file has had entries.
pub(crate) const DIRECTORY_SEEN: &str = "directory.seen";

/// Returns the store options for a configuration.
pub(crate) const fn store_options(config: &Config) -> StoreOptions {
    StoreOptions { quota: config.store.quota, history_lifetime: HISTORY_LIFETIME, history_rows: HISTORY_ROWS }
}

/// Disables core dumps and debugging by non-root users, to protect the private keys in memory.
pub(crate) fn shield_memory() -> io::Result<()> {
    rustix::process::set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    rlimit::setrlimit(rlimit::Resource::CORE, 0, 0)
}

/// Checks that the state directory has the identity and the store that `mqbridge init` creates.
pub fn require_state(config: &Config) -> Result<(), DaemonError> {
    let state_dir = &config.queue_manager.state_dir;
    require_finished_restore(state_dir)?;
    let absent = |what| Err(DaemonError::NoState { state_dir: state_dir.clone(), what });
    if !state_dir.join(IDENTITY_FILE).exists() {
        return absent("identity");
    }
    // Creating an empty store would hide that the old one, and its messages, were lost.
    if !state_dir.join(STORE_FILE).exists() {
        return absent("store");
    }
    Ok(())
}

/// Returns the path of the file that exists while a restore is unfinished.
pub(crate) fn restore_marker(state_dir: &Path) -> PathBuf {
    state_dir.join(STORE_FILE).with_added_extension(RESTORING)
}

/// Fails if a restore is unfinished. Otherwise a half-restored state would get a new identity.
pub(crate) fn require_finished_restore(state_dir: &Path) -> Result<(), DaemonError> {
    if restore_marker(state_dir).exists() { Err(DaemonError::Restoring(state_dir.to_owned())) } else { Ok(()) }
}

/// The daemon process before it has read its configuration. It already catches SIGHUP, so an early one is deferred
/// instead of ending the process.
pub(crate) struct Process {
    runtime: Runtime,
    hangup: Signal,
}

impl Process {
    /// Starts the runtime and installs the SIGHUP handler. Call it before any slow work.
    pub(crate) fn begin() -> Result<Self, DaemonError> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .enable_all()
            .thread_name("mqbridge")
            .build()
            .map_err(|source| DaemonError::System { what: "cannot start the async runtime", source })?;
        let entered = runtime.enter();
        let hangup = listen(SignalKind::hangup())?;
        drop(entered);
        Ok(Self { runtime, hangup })
    }

    /// Runs a bridge until SIGTERM or SIGINT.
    pub(crate) fn run(self, config: Config, log: &LogHandle) -> Result<(), DaemonError> {
        let Self { runtime, hangup } = self;
        log.apply(&config);
        let session_limits = session_limits(config.queue_manager.max_sessions);
        let result = runtime.block_on(serve(config, session_limits, hangup, log));
        // A pending DNS lookup must not delay the exit.
        runtime.shutdown_timeout(Duration::from_secs(2));
        result
    }
}

async fn serve(
    config: Config,
    session_limits: SessionLimits,
    hangup: Signal,
    log: &LogHandle,
) -> Result<(), DaemonError> {
    let mut signals = Signals::listen()?;
    let service = SystemdNotifier::of_environment();
    let manager = &config.queue_manager;
    let shutdown_timeout = manager.shutdown_timeout;
    require_finished_restore(&manager.state_dir)?;
    // The variable can also be inherited from another service, whose folder has another name.
    let cache_dir = std::env::var_os("CACHE_DIRECTORY")
        .and_then(|folders| std::env::split_paths(&folders).find(|folder| folder.ends_with("mqbridge")));
    let State { guid, store, lost } = State::open(&config, cache_dir).await?;
    // Record the referenced files before they are used, so that the next reload detects any change in between.
    let contents = FileFingerprints::read(&config);
    let connectors = connectors(&config)?;
    let clock = Clock::start();
    let known = open_directory_source(&config, clock)?;
    let source = KeySource::of(&config);
    let (keyring, credentials) = source.open(&config.keys)?;
    let directory = known.as_ref().map(DirectorySource::directory);
    let http = match &config.http {
        Some(http) => Some((Endpoint::bind(http.listen).await?, PageOptions::of(http, &config.queue_manager))),
        None => None,
    };
    let control = ControlSocket::bind(&config.admin.socket)?;
    let in_force = ActiveConfig { config: config.clone(), contents };
    let (stopped, stop) = StopSwitch::new();
    for warning in (BacklogWarnings { config: &config, store: &store }).of_outgoing_queues() {
        tracing::warn!(event = "config_warning", reason = %warning, "{warning}");
    }
    let parts = BridgeParts {
        config,
        guid,
        store,
        connectors,
        directory,
        keyring,
        credentials,
        session_limits,
        clock,
        chance: rand::random::<f64>,
    };
    let mut bridge = Bridge::start(parts).await?;
    bridge.reloader().counters().set_lost_state(lost);
    let reload = ReloadTask {
        in_force,
        directory: known,
        keys: source,
        slots: bridge.keys(),
        reloader: bridge.reloader(),
        view: bridge.view(),
        log: log.clone(),
        service: service.clone(),
    };
    let view = bridge.view();
    log.set_namer(Arc::downgrade(&view) as _);
    let mut around = JoinSet::new();
    let (reload_asked, requests) = mpsc::channel(RELOADS_WAITING);
    let mut reloading = JoinSet::new();
    reloading.spawn(reload.run(hangup, requests));
    let handler = ControlHandler::new(Arc::clone(&view), reload_asked, log.clone());
    around.spawn(control.run(handler, stop.clone()));
    if let Some((http, options)) = http {
        tracing::info!(event = "listening", address = %http.address(), protocol = "http", "listening for health checks and monitors");
        let page = options.map(|options| Arc::new(Page::new(Arc::clone(&view), clock, options)));
        around.spawn(http.run(Arc::clone(&view), page, stop.clone()));
    }
    around.spawn(service.clone().attend(Arc::clone(&view), clock, stop.clone()));
    let logging = futures_util::future::join(view.announce_ready(), settle_log(log.clone(), clock));
    tokio::select! {
        () = signals.next() => {}
        ((), ()) = logging => {}
        part = bridge.lost() => return Err(DaemonError::Lost(part)),
        Some(_) = reloading.join_next() => return Err(DaemonError::Lost("reload")),
    }
    // A second signal ends the process at once: what was acknowledged is on disk.
    let result = tokio::select! {
        result = service.stopping(shutdown_timeout, clock, bridge.stop()) => result,
        () = signals.next() => {
            tracing::warn!(event = "stopped", clean = false, "received a second signal; stopping immediately");
            Ok(())
        }
    };
    stopped.stop();
    // Give administrative requests in progress at most a second to finish.
    let last_answers = async { while around.join_next().await.is_some() {} };
    let _ = tokio::time::timeout(Duration::from_secs(1), last_answers).await;
    Ok(result?)
}

fn connectors(config: &Config) -> Result<BTreeMap<String, Arc<dyn Connector>>, DaemonError> {
    let made = config.connectors.iter().map(|(name, definition)| {
        let connector = connectors::make(name, definition);
        let connector = connector.map_err(|why| DaemonError::Connector { name: name.clone(), why: why.to_string() })?;
        Ok((name.clone(), connector))
    });
    made.collect()
}

fn open_directory_source(config: &Config, clock: Clock) -> Result<Option<DirectorySource>, DaemonError> {
    Ok(match &config.directory {
        Some(DirectoryConfig::File(path)) => Some(DirectorySource::File(open_directory(config, path)?)),
        Some(DirectoryConfig::Ldap(ldap)) => Some(DirectorySource::ldap(ldap, clock)),
        None => None,
    })
}

fn open_directory(config: &Config, path: &Path) -> Result<FileDirectory, DaemonError> {
    let read = FileDirectory::open_for(config, path, &environment);
    let (directory, problems) = read.map_err(DaemonError::Directory)?;
    // Starting without a file that once had entries would drop its access lists and admit everyone.
    if !path.exists() && config.queue_manager.state_dir.join(DIRECTORY_SEEN).exists() {
        return Err(DaemonError::Directory(FileDirectory::missed(path)));
    }
    remember(config, &directory);
    for warning in problems.warnings().filter(|warning| !config.warnings.contains(warning)) {
        tracing::warn!(event = "config_warning", reason = %warning, "{warning}");
    }
    Ok(directory)
}

/// Writes the marker that the directory file has entries, so that a later start notices if the file is missing.
fn remember(config: &Config, directory: &FileDirectory) {
    if !directory.snapshot().is_empty() {
        let text = "The file of the directory had entries; the bridge does not start without it.\n";
        // Best effort: without the marker, a missing file causes only a warning.
        let _ = std::fs::write(config.queue_manager.state_dir.join(DIRECTORY_SEEN), text);
    }
}

fn environment(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

/// Periodically logs the counts of suppressed lines, in case nothing else is logged.
async fn settle_log(log: LogHandle, clock: Clock) {
    loop {
        clock.sleep(Duration::from_secs(1)).await;
        log.settle();
    }
}

/// SIGTERM and SIGINT, which end the process.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    fn listen() -> Result<Self, DaemonError> {
        Ok(Self { terminate: listen(SignalKind::terminate())?, interrupt: listen(SignalKind::interrupt())? })
    }

    /// Waits for the next signal. Cancel safe.
    async fn next(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}

fn listen(kind: SignalKind) -> Result<Signal, DaemonError> {
    signal(kind).map_err(|source| DaemonError::System { what: "cannot install the signal handlers", source })
}

/// Raises the open file limit to its maximum, and returns connection limits that fit within it.
fn session_limits(max_sessions: usize) -> SessionLimits {
    let raised = rlimit::increase_nofile_limit(u64::MAX);
    let limit = raised.or_else(|error| {
        tracing::debug!(event = "file_limit", reason = %error, "cannot raise the limit of open files");
        rlimit::getrlimit(rlimit::Resource::NOFILE).map(|(soft, _)| soft)
    });
    // If the limit is unknown, reaching it is logged when `accept` fails.
    let Ok(limit) = limit else { return SessionLimits::new(max_sessions) };
    let session_limits = SessionLimits::within(max_sessions, limit);
    if session_limits.open < max_sessions {
        tracing::warn!(
            event = "sessions_limited",
            limit,
            max_sessions,
            sessions = session_limits.open,
            "the limit of open files allows fewer sessions than queue_manager.max_sessions: raise it with LimitNOFILE= in \
             the systemd unit or with ulimit -n, or lower max_sessions"
        );
    }
    session_limits
}
