//! Failover and back-off across the configured LDAP servers.

use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use mqbridge_backoff::Exponential;
use msmq::Moment;
use msmq::net::Clock;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;

use super::super::{Reachability, Unavailable};
use super::connection::{Connection, LdapFailure, LdapFailureKind, Search, SearchResults, Transport, of_controller};
use crate::config::{LdapConfig, LdapUri, Password};
use crate::text::Escaped;

/// Failover among a directory's servers: keeps one connection, opened on demand to the first server that responds.
///
/// A failed server is skipped for a while and then retried in configuration order. While all are down, lookups fail
/// immediately with the last error until the next attempt is due.
#[derive(Debug)]
pub(super) struct ServerPool {
    config: Arc<LdapConfig>,
    /// The cause and the remedy if none of these controllers is reachable; `None` for the configured servers.
    outage_advice: Option<(String, String)>,
    /// Whether a lookup needs these servers. An outage of the others is no problem of the directory.
    is_needed: AtomicBool,
    clock: Clock,
    state: Mutex<FailoverState>,
    /// Outcome of the last request. Has its own lock, so that reading it never waits for a connection attempt.
    reach: parking_lot::Mutex<Reachability>,
    /// The cause and the remedy of the last attempt to connect, if it has failed and they are known.
    advice: parking_lot::Mutex<Option<(String, String)>>,
    /// The last refused login. Locked during each login, because all servers share the account and a refused login
    /// must not be retried on another. Lock order: `state` first.
    logins: Arc<Mutex<Option<RefusedLogin>>>,
    last_read: Arc<parking_lot::Mutex<LastPassword>>,
    /// The pools for the controllers of single domains. They share one `logins`, so that a large forest does not lock
    /// the account, but not this pool's, so that no other domain can stop the configured servers.
    domains: parking_lot::Mutex<Vec<Arc<Self>>>,
}

/// The last valid password, used while the password file is missing or invalid, as during a rotation.
#[derive(Debug)]
struct LastPassword {
    password: Option<Password>,
    /// The read error that was logged last.
    error: Option<String>,
}

#[derive(Debug, Default)]
struct FailoverState {
    /// The active connection and the index of its server.
    current: Option<(usize, Arc<Connection>)>,
    /// For each server, the time until which it is skipped.
    passed_over: Vec<Moment>,
    /// The current back-off, if no server could be reached.
    rest: Option<ReconnectDelay>,
    /// Consecutive attempts in which no server responded.
    failures: u32,
}

/// A back-off during which no connection is attempted, with the error to report.
#[derive(Debug)]
struct ReconnectDelay {
    until: Moment,
    reason: String,
}

/// A refused login. It is not retried on any server before `until`, unless the password changes.
#[derive(Debug)]
struct RefusedLogin {
    until: Moment,
    reason: String,
    /// The refused password, for detecting a change of the password file.
    password: Password,
}

/// Why connecting to an LDAP server failed.
#[derive(Debug)]
enum ConnectError {
    /// This server failed; another one may work.
    Failed(LdapFailure),
    /// The server refused the login.
    Refused(String),
    /// The login was refused earlier, and its back-off has not expired.
    Resting(String),
}

/// How long a failed server is skipped in favor of the others.
const PASSED_OVER: Duration = Duration::from_secs(60);
/// Back-off after a failed attempt; doubles with each further failure.
const BACKOFF: Exponential = Exponential { first: Duration::from_secs(2), longest: Duration::from_secs(30) };
/// Back-off after a refused login. Domains lock an account after several failures, which would affect all of its users.
const REFUSED_LOGIN_BACKOFF: Duration = Duration::from_mins(5);

impl ServerPool {
    pub(super) fn new(config: LdapConfig, clock: Clock) -> Self {
        // The first login may be much later. It reads the file again and reports any error.
        let last_read = LastPassword { password: config.password.read().ok(), error: None };
        Self::sharing(config, clock, Arc::default(), Arc::new(last_read.into()))
    }

    fn sharing(
        config: LdapConfig,
        clock: Clock,
        logins: Arc<Mutex<Option<RefusedLogin>>>,
        last_read: Arc<parking_lot::Mutex<LastPassword>>,
    ) -> Self {
        let state = FailoverState { passed_over: vec![Moment::ZERO; config.uris.len()], ..FailoverState::default() };
        Self {
            outage_advice: None,
            is_needed: AtomicBool::new(false),
            last_read,
            config: Arc::new(config),
            clock,
            state: Mutex::new(state),
            reach: parking_lot::Mutex::default(),
            advice: parking_lot::Mutex::default(),
            logins,
            domains: parking_lot::Mutex::default(),
        }
    }

    /// Returns the pool that logs in to a domain's controllers with the same account.
    pub(super) fn for_controllers(self: &Arc<Self>, domain: &str, uris: &[LdapUri]) -> Arc<Self> {
        self.pool_of(uris, || {
            let remedy = "check its controllers and the firewall, or add a reachable controller to directory.uris";
            (format!("no controller of domain {} is reachable", Escaped(domain)), remedy.to_owned())
        })
    }

    /// Returns the pool for the configured servers on the ports that have all attributes.
    pub(super) fn without_catalog(self: &Arc<Self>) -> Arc<Self> {
        let uris: Vec<_> = self.config.uris.iter().map(of_controller).collect();
        self.pool_of(&uris, || {
            let cause =
                "the servers in directory.uris answer only as global catalog, which lacks the state of accounts";
            (cause.to_owned(), "permit the bridge to reach them on port 636, or on 389 with StartTLS".to_owned())
        })
    }

    fn pool_of(self: &Arc<Self>, uris: &[LdapUri], advice: impl FnOnce() -> (String, String)) -> Arc<Self> {
        let mut domains = self.domains.lock();
        if let Some(known) = domains.iter().chain([self]).find(|pool| pool.config.uris == uris) {
            return Arc::clone(known);
        }
        let config = LdapConfig { uris: uris.to_vec(), ..LdapConfig::clone(&self.config) };
        let logins = domains.first().map_or_default(|other| Arc::clone(&other.logins));
        let pool = Self::sharing(config, self.clock, logins, Arc::clone(&self.last_read));
        let pool = Arc::new(Self { outage_advice: Some(advice()), ..pool });
        domains.push(Arc::clone(&pool));
        pool
    }

    /// Drops the pools of controllers that the forest no longer has.
    pub(super) fn retain_controllers(&self, is_current: impl Fn(&[LdapUri]) -> bool) {
        self.domains.lock().retain(|pool| is_current(&pool.config.uris));
    }

    /// Returns the pool that speaks for the directory's health: the first that is needed and unreachable, or else this one.
    pub(super) fn worst(self: &Arc<Self>) -> Arc<Self> {
        let is_down = |pool: &&Arc<Self>| pool.is_needed() && matches!(pool.reach(), Reachability::Unreachable { .. });
        Arc::clone([self].into_iter().chain(self.domains.lock().iter()).find(is_down).unwrap_or(self))
    }

    fn is_needed(&self) -> bool {
        self.outage_advice.is_none() || self.is_needed.load(Ordering::Relaxed)
    }

    pub(super) fn config(&self) -> &LdapConfig {
        &self.config
    }

    pub(super) const fn clock(&self) -> Clock {
        self.clock
    }

    /// Clears all back-offs, so that the next attempt is made immediately.
    pub(super) async fn wake(&self) {
        self.domains.lock().clear();
        let mut state = self.state.lock().await;
        state.rest = None;
        state.failures = 0;
        state.passed_over.fill(Moment::ZERO);
        *self.logins.lock().await = None;
    }

    /// Runs a search whose base these servers must have, and whose answer is needed.
    pub(super) async fn search(self: &Arc<Self>, search: &Search<'_>) -> Result<SearchResults, Unavailable> {
        self.is_needed.store(true, Ordering::Relaxed);
        self.search_here(search).await
    }

    /// Like [`Self::search`], for an answer that may not be needed. A firewall makes every attempt to connect last until
    /// its timeout, so once one has failed, the further ones run in the background.
    pub(super) async fn probe(self: &Arc<Self>, search: &Search<'_>) -> Result<SearchResults, Unavailable> {
        if self.outage_advice.is_none() {
            return self.search_here(search).await;
        }
        if let Reachability::Unreachable { reason, .. } = self.reach() {
            // The lock is held during an attempt.
            if self.state.try_lock().is_ok() {
                drop(self.connect_in_background());
            }
            return Err(Unavailable { reason });
        }
        let limit = self.config.connect_timeout;
        if tokio::time::timeout(limit, self.connect_in_background()).await.is_err() {
            self.missed(&format!("no controller has answered within {limit:?}"));
        }
        match self.reach() {
            Reachability::Unreachable { reason, .. } => Err(Unavailable { reason }),
            Reachability::Untried | Reachability::Reachable { .. } => self.search_here(search).await,
        }
    }

    /// The outcome shows in [`Self::reach`].
    fn connect_in_background(self: &Arc<Self>) -> JoinHandle<()> {
        let servers = Arc::clone(self);
        tokio::spawn(async move {
            if let Ok((_, connection)) = servers.connection().await {
                servers.reached(&connection);
            }
        })
    }

    async fn search_here(self: &Arc<Self>, search: &Search<'_>) -> Result<SearchResults, Unavailable> {
        let mut found = self.search_or_refer(search).await?;
        found.referral.take().map_or(Ok(found), |reason| Err(Unavailable { reason }))
    }

    /// Runs a search. If the connection fails, retries once on a new one.
    pub(super) async fn search_or_refer(self: &Arc<Self>, search: &Search<'_>) -> Result<SearchResults, Unavailable> {
        let mut is_second = false;
        loop {
            let (place, connection) = self.connection().await?;
            let failure = match connection.search(search).await {
                Ok(found) => {
                    self.reached(&connection);
                    return Ok(found);
                }
                Err(failure) => failure,
            };
            if failure.kind == LdapFailureKind::Refused {
                self.reached(&connection);
                return Err(Unavailable { reason: failure.reason });
            }
            self.give_up(place, &connection, &failure).await;
            let is_alone = self.config.uris.len() == 1;
            if is_second || (is_alone && failure.kind == LdapFailureKind::Slow) {
                self.missed(&failure.reason);
                return Err(Unavailable { reason: failure.reason });
            }
            is_second = true;
        }
    }

    /// Returns the directory's reachability as of the last request.
    pub(super) fn reach(&self) -> Reachability {
        self.reach.lock().clone()
    }

    pub(super) fn advice(&self) -> Option<(String, String)> {
        self.advice.lock().clone()
    }

    fn reached(&self, connection: &Connection) {
        self.is_needed.store(false, Ordering::Relaxed);
        let server = Some(connection.server().to_string());
        *self.reach.lock() = Reachability::Reachable { server };
    }

    /// Records that the directory is unreachable, keeping the start time of an ongoing outage.
    fn missed(&self, reason: &str) {
        let mut reach = self.reach.lock();
        let since = match *reach {
            Reachability::Unreachable { since, .. } => since,
            Reachability::Untried | Reachability::Reachable { .. } => self.clock.now(),
        };
        *reach = Reachability::Unreachable { since, reason: reason.to_owned() };
    }

    /// Returns the URI of the active server, connecting if necessary.
    pub(super) async fn current(self: &Arc<Self>) -> Result<LdapUri, Unavailable> {
        self.connection().await.map(|(_, connection)| connection.server().clone())
    }

    /// Tries each server and keeps the first successful connection. Stops after a refused login.
    pub(super) async fn try_all(&self) -> Vec<(LdapUri, Result<(), String>)> {
        let mut state = self.state.lock().await;
        let (mut outcomes, mut reasons) = (Vec::new(), Vec::new());
        for (place, server) in self.config.uris.iter().enumerate() {
            let (reason, is_refused) = match self.open(server).await {
                Ok(connection) => {
                    outcomes.push((server.clone(), Ok(())));
                    state.current.get_or_insert_with(|| (place, Arc::new(connection)));
                    continue;
                }
                Err(ConnectError::Failed(failure)) => (failure.reason, false),
                Err(ConnectError::Refused(reason) | ConnectError::Resting(reason)) => (reason, true),
            };
            state.pass_over(place, self.clock.now());
            outcomes.push((server.clone(), Err(reason.clone())));
            reasons.push(reason);
            if is_refused {
                break;
            }
        }
        if state.current.is_none() {
            let until = self.clock.now() + REFUSED_LOGIN_BACKOFF;
            state.rest = Some(ReconnectDelay { until, reason: reasons.join("; ") });
        }
        outcomes
    }

    /// Returns the active connection or opens a new one. Concurrent callers wait for the same attempt.
    pub(super) async fn connection(self: &Arc<Self>) -> Result<(usize, Arc<Connection>), Unavailable> {
        let mut state = self.state.lock().await;
        if let Some((place, connection)) = state.current.as_ref().filter(|(_, connection)| !connection.is_closed()) {
            let found = (*place, Arc::clone(connection));
            self.fail_back_when_due(&mut state, found.0);
            return Ok(found);
        }
        state.current = None;
        let now = self.clock.now();
        if let Some(rest) = state.rest.as_ref().filter(|rest| rest.until > now) {
            return Err(Unavailable { reason: rest.reason.clone() });
        }
        let mut reasons = String::new();
        let mut is_refused = false;
        for place in state.order(now) {
            let Some(server) = self.config.uris.get(place) else { continue };
            let separator = if reasons.is_empty() { "" } else { "; " };
            match self.open(server).await {
                Ok(connection) => {
                    let connection = Arc::new(connection);
                    state.current = Some((place, Arc::clone(&connection)));
                    (state.rest, state.failures) = (None, 0);
                    return Ok((place, connection));
                }
                Err(ConnectError::Resting(reason)) => {
                    self.missed(&reason);
                    return Err(Unavailable { reason });
                }
                Err(ConnectError::Refused(reason)) => {
                    let _ = write!(reasons, "{separator}{reason}");
                    is_refused = true;
                    break;
                }
                Err(ConnectError::Failed(failure)) => {
                    let _ = write!(reasons, "{separator}{}", failure.reason);
                    state.pass_over(place, self.clock.now());
                }
            }
        }
        let wait = if is_refused {
            REFUSED_LOGIN_BACKOFF
        } else {
            let wait = BACKOFF.delay(state.failures.saturating_add(1));
            state.rest = Some(ReconnectDelay { until: self.clock.now() + wait, reason: reasons.clone() });
            state.failures = state.failures.saturating_add(1);
            wait
        };
        let why = self.advice().map_or_else(
            || {
                "no directory server is reachable -> check the domain controllers, and the servers in [directory]"
                    .to_owned()
            },
            |(cause, remedy)| format!("{cause} -> {remedy}"),
        );
        if self.is_needed() {
            tracing::warn!(
                event = "directory_unreachable", reason = %reasons, wait_s = wait.as_secs(),
                "messages that need a sender lookup are held: {why}"
            );
        } else {
            tracing::debug!(event = "directory_unreachable", reason = %reasons, "another domain is unreachable: {why}");
        }
        self.missed(&reasons);
        Err(Unavailable { reason: reasons })
    }

    /// Connects and logs in, unless any server recently refused this password. Logins are serialized.
    async fn open(&self, server: &LdapUri) -> Result<Connection, ConnectError> {
        let password = self.password().await.map_err(|why| {
            ConnectError::Failed(LdapFailure { kind: LdapFailureKind::Lost, reason: format!("{server}: {why}") })
        })?;
        self.check_not_resting(self.logins.lock().await.as_ref(), &password)?;
        // Without the lock, so that a domain behind a firewall does not delay the others.
        let transport = Transport::open(server, &self.config, self.clock).await;
        let mut refused = self.logins.lock().await;
        self.check_not_resting(refused.as_ref(), &password)?;
        let opened = async { transport?.log_in(password.clone()).await }.await;
        *self.advice.lock() = match opened.as_ref().map_err(|it| &it.kind) {
            Err(LdapFailureKind::Tls(advice)) => Some((advice.cause.clone(), advice.remedy.clone())),
            Err(LdapFailureKind::Login(meaning)) => Some((
                format!("the directory refuses the login{}", meaning.map_or_default(|it| format!(": {it}"))),
                "correct the account, or bind_dn and its password in [directory]; then run mqbridge reload".to_owned(),
            )),
            Err(_) => self.outage_advice.clone(),
            Ok(_) => None,
        };
        match opened {
            Ok(connection) => {
                tracing::info!(event = "directory_connected", server = %server, "connected to the directory");
                *refused = None;
                Ok(connection)
            }
            Err(LdapFailure { kind: LdapFailureKind::Login(_), reason }) => {
                let until = self.clock.now() + REFUSED_LOGIN_BACKOFF;
                *refused = Some(RefusedLogin { until, reason: reason.clone(), password });
                Err(ConnectError::Refused(reason))
            }
            Err(failure) => Err(ConnectError::Failed(failure)),
        }
    }

    fn check_not_resting(&self, refused: Option<&RefusedLogin>, password: &Password) -> Result<(), ConnectError> {
        let resting = refused.filter(|refused| refused.until > self.clock.now() && refused.password == *password);
        resting.map_or(Ok(()), |refused| Err(ConnectError::Resting(refused.reason.clone())))
    }

    /// Returns the password from the file, or the previous one while the file is unusable.
    async fn password(&self) -> Result<Password, String> {
        let read = self.read_password().await;
        let mut last = self.last_read.lock();
        let reason = match read {
            Ok(password) => {
                *last = LastPassword { password: Some(password.clone()), error: None };
                return Ok(password);
            }
            Err(reason) => reason,
        };
        let Some(password) = last.password.clone() else { return Err(reason) };
        if last.error.as_ref() != Some(&reason) {
            tracing::warn!(
                event = "directory_password_kept",
                reason,
                "the password file is unusable; the previous password stays in use"
            );
            last.error = Some(reason);
        }
        Ok(password)
    }

    /// Reads the password file within the connect timeout.
    async fn read_password(&self) -> Result<Password, String> {
        let config = Arc::clone(&self.config);
        let read = tokio::task::spawn_blocking(move || config.password.read());
        match tokio::time::timeout(self.config.connect_timeout, read).await {
            Ok(Ok(password)) => password,
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!("the password could not be read within {:?}", self.config.connect_timeout)),
        }
    }

    /// Drops a failed connection. Skips its server for a while if it timed out or never answered a search.
    async fn give_up(&self, place: usize, connection: &Arc<Connection>, failure: &LdapFailure) {
        let mut state = self.state.lock().await;
        if state.current.as_ref().is_some_and(|(_, current)| Arc::ptr_eq(current, connection)) {
            tracing::warn!(event = "directory_lost", reason = %failure.reason, "the connection to the directory failed");
            state.current = None;
        }
        if failure.kind == LdapFailureKind::Slow || !connection.has_answered.load(Ordering::Relaxed) {
            state.pass_over(place, self.clock.now());
        }
    }

    /// Retries the preferred servers in the background once their skip time has expired.
    fn fail_back_when_due(self: &Arc<Self>, state: &mut FailoverState, current: usize) {
        let now = self.clock.now();
        let due = |(place, until): (usize, &Moment)| (place < current && *until <= now).then_some(place);
        let better: Vec<usize> = state.passed_over.iter().enumerate().filter_map(due).collect();
        if better.is_empty() {
            return;
        }
        for &place in &better {
            state.pass_over(place, now);
        }
        let servers = Arc::clone(self);
        tokio::spawn(async move {
            for place in better {
                let Some(server) = servers.config.uris.get(place) else { return };
                match servers.open(server).await {
                    Ok(connection) => {
                        servers.state.lock().await.current = Some((place, Arc::new(connection)));
                        return;
                    }
                    Err(ConnectError::Failed(LdapFailure { reason, .. })) => tracing::debug!(
                        event = "directory_unreachable", reason = %reason, "a preferred directory server is still unreachable"
                    ),
                    Err(ConnectError::Refused(reason)) => {
                        tracing::warn!(
                            event = "directory_unreachable", reason = %reason, wait_s = REFUSED_LOGIN_BACKOFF.as_secs(),
                            "a preferred directory server refused the bridge's login, so the bridge pauses its \
                             logins -> check bind_password_file, and whether the bridge's account is locked"
                        );
                        return;
                    }
                    Err(ConnectError::Resting(_)) => return,
                }
            }
        });
    }
}

impl FailoverState {
    fn pass_over(&mut self, place: usize, now: Moment) {
        if let Some(until) = self.passed_over.get_mut(place) {
            *until = now + PASSED_OVER;
        }
    }

    /// Returns the server indexes in configuration order, with skipped servers last.
    fn order(&self, now: Moment) -> Vec<usize> {
        let mut order: Vec<usize> = (0..self.passed_over.len()).collect();
        order.sort_by_key(|&place| (self.passed_over.get(place).is_some_and(|until| *until > now), place));
        order
    }
}
