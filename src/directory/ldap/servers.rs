use std::fmt::Write as _;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use tokio::sync::Mutex;

use super::super::{Reach, Unavailable};
use super::connection::{Connection, Failure, FailureKind, Search};
use super::entry::Entry;
use crate::config::{LdapConfig, LdapUri, Password, PasswordSource};
use crate::mqqb::Moment;
use crate::net::Clock;

/// The servers of a directory: one connection to the first of them that answers, made when it is needed.
///
/// A server that fails is passed over for a while, and then taken again in the order of the configuration. While none
/// answers nobody waits for one: the last failure is the answer until the next attempt is due.
#[derive(Debug)]
pub(super) struct Servers {
    config: Arc<LdapConfig>,
    clock: Clock,
    state: Mutex<State>,
    /// What came of the last question. Whoever wants to know it must not wait for one that is being asked.
    reach: std::sync::Mutex<Reach>,
    /// The login that was refused last. Held during each attempt: the accounts are those of all servers, and what one of
    /// them refuses no other one is asked. Whoever needs `state` as well takes that first.
    logins: Mutex<Option<RefusedLogin>>,
    last_read: std::sync::Mutex<LastRead>,
}

/// Covers the time in which the password file is missing or invalid, as during a rotation.
#[derive(Debug)]
struct LastRead {
    password: Option<Password>,
    /// The read error that was logged last.
    error: Option<String>,
}

#[derive(Debug, Default)]
struct State {
    /// The connection that is used, with the place of its server.
    current: Option<(usize, Arc<Connection>)>,
    /// Until when a server is passed over, by its place.
    passed_over: Vec<Moment>,
    /// Why there is no connection.
    rest: Option<Rest>,
    /// Attempts in a row in which no server answered.
    failures: u32,
}

/// No attempt is made for a while.
#[derive(Debug)]
struct Rest {
    until: Moment,
    reason: String,
}

/// No login is tried for a while, at no server, but with another password.
#[derive(Debug)]
struct RefusedLogin {
    until: Moment,
    reason: String,
    /// What was refused: the file may have another one by now.
    password: Password,
}

/// Why there is no connection to a server.
#[derive(Debug)]
enum NotOpened {
    /// This server does not answer; another one may.
    Failed(Failure),
    /// The login was refused, now.
    Refused(String),
    /// It was refused before, and is not tried again yet.
    Resting(String),
}

/// A server that failed is passed over for so long when there are others.
const PASSED_OVER: Duration = Duration::from_secs(60);
/// After the first attempt that failed; each further one doubles it.
const FIRST_REST: Duration = Duration::from_secs(2);
const LONGEST_REST: Duration = Duration::from_secs(30);
/// After a refused login. Domains lock an account after some of them, which would keep everybody out who uses it.
const REST_AFTER_LOGIN: Duration = Duration::from_mins(5);

impl Servers {
    pub(super) fn new(config: LdapConfig, clock: Clock) -> Self {
        let state = State { passed_over: vec![Moment::ZERO; config.uris.len()], ..State::default() };
        // The first login may be much later. It reads the file again and reports any error.
        let last_read = LastRead { password: config.password.read().ok(), error: None };
        Self {
            last_read: std::sync::Mutex::new(last_read),
            config: Arc::new(config),
            clock,
            state: Mutex::new(state),
            reach: std::sync::Mutex::default(),
            logins: Mutex::default(),
        }
    }

    pub(super) fn config(&self) -> &LdapConfig {
        &self.config
    }

    pub(super) const fn clock(&self) -> Clock {
        self.clock
    }

    /// Forgets what failed: the next attempt is due at once.
    pub(super) async fn wake(&self) {
        let mut state = self.state.lock().await;
        state.rest = None;
        state.failures = 0;
        state.passed_over.fill(Moment::ZERO);
        *self.logins.lock().await = None;
    }

    /// Asks. A connection that proves to be of no use is replaced once.
    pub(super) async fn search(self: &Arc<Self>, search: &Search<'_>) -> Result<Vec<Entry>, Unavailable> {
        let mut is_second = false;
        loop {
            let (place, connection) = self.connection().await?;
            let failure = match connection.search(search).await {
                Ok(entries) => {
                    self.reached(&connection);
                    return Ok(entries);
                }
                Err(failure) => failure,
            };
            if failure.kind == FailureKind::Refused {
                self.reached(&connection);
                return Err(Unavailable { reason: failure.reason });
            }
            self.give_up(place, &connection, &failure).await;
            let is_alone = self.config.uris.len() == 1;
            if is_second || (is_alone && failure.kind == FailureKind::Slow) {
                self.missed(&failure.reason);
                return Err(Unavailable { reason: failure.reason });
            }
            is_second = true;
        }
    }

    /// Whether it can be asked.
    pub(super) fn reach(&self) -> Reach {
        self.reach.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn reached(&self, connection: &Connection) {
        let server = Some(connection.server().to_string());
        *self.reach.lock().unwrap_or_else(PoisonError::into_inner) = Reach::Reachable { server };
    }

    /// It could not be asked: since now, or still.
    fn missed(&self, reason: &str) {
        let mut reach = self.reach.lock().unwrap_or_else(PoisonError::into_inner);
        let since = match *reach {
            Reach::Unreachable { since, .. } => since,
            Reach::Untried | Reach::Reachable { .. } => self.clock.now(),
        };
        *reach = Reach::Unreachable { since, reason: reason.to_owned() };
    }

    /// The server that answers now.
    pub(super) async fn current(self: &Arc<Self>) -> Result<LdapUri, Unavailable> {
        self.connection().await.map(|(_, connection)| connection.server().clone())
    }

    /// Tries each server, and keeps the first connection that comes about. After a refused login no other one is tried.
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
                Err(NotOpened::Failed(failure)) => (failure.reason, false),
                Err(NotOpened::Refused(reason) | NotOpened::Resting(reason)) => (reason, true),
            };
            state.pass_over(place, self.clock.now());
            outcomes.push((server.clone(), Err(reason.clone())));
            reasons.push(reason);
            if is_refused {
                break;
            }
        }
        if state.current.is_none() {
            let until = self.clock.now() + REST_AFTER_LOGIN;
            state.rest = Some(Rest { until, reason: reasons.join("; ") });
        }
        outcomes
    }

    /// The connection that there is, or a new one. Whoever comes meanwhile waits for the same attempt.
    async fn connection(self: &Arc<Self>) -> Result<(usize, Arc<Connection>), Unavailable> {
        let mut state = self.state.lock().await;
        if let Some((place, connection)) = state.current.as_ref().filter(|(_, connection)| !connection.is_closed()) {
            let found = (*place, Arc::clone(connection));
            self.go_back_when_due(&mut state, found.0);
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
                Err(NotOpened::Resting(reason)) => {
                    self.missed(&reason);
                    return Err(Unavailable { reason });
                }
                Err(NotOpened::Refused(reason)) => {
                    let _ = write!(reasons, "{separator}{reason}");
                    is_refused = true;
                    break;
                }
                Err(NotOpened::Failed(failure)) => {
                    let _ = write!(reasons, "{separator}{}", failure.reason);
                    state.pass_over(place, self.clock.now());
                }
            }
        }
        let wait = if is_refused {
            REST_AFTER_LOGIN
        } else {
            let wait = LONGEST_REST.min(FIRST_REST.saturating_mul(1 << state.failures.min(10)));
            state.rest = Some(Rest { until: self.clock.now() + wait, reason: reasons.clone() });
            state.failures = state.failures.saturating_add(1);
            wait
        };
        tracing::warn!(
            event = "directory_unreachable", reason = %reasons, wait_s = wait.as_secs(),
            "no server of the directory can be asked; messages whose senders have to be looked up wait"
        );
        self.missed(&reasons);
        Err(Unavailable { reason: reasons })
    }

    /// Connects and logs in, unless this very login was refused a while ago, wherever that was. One at a time.
    async fn open(&self, server: &LdapUri) -> Result<Connection, NotOpened> {
        let mut refused = self.logins.lock().await;
        let password = self.password().await.map_err(|why| {
            NotOpened::Failed(Failure { kind: FailureKind::Lost, reason: format!("{server}: {why}") })
        })?;
        let now = self.clock.now();
        if let Some(refused) = refused.as_ref().filter(|refused| refused.until > now && refused.password == password) {
            return Err(NotOpened::Resting(refused.reason.clone()));
        }
        // It logs in with what was read here, and not with what the file has a moment later.
        let config =
            LdapConfig { password: PasswordSource::Given(password.clone()), ..LdapConfig::clone(&self.config) };
        match Connection::open(server, &Arc::new(config)).await {
            Ok(connection) => {
                tracing::info!(event = "directory_connected", server = %server, "the directory is connected");
                *refused = None;
                Ok(connection)
            }
            Err(Failure { kind: FailureKind::Login, reason }) => {
                let until = self.clock.now() + REST_AFTER_LOGIN;
                *refused = Some(RefusedLogin { until, reason: reason.clone(), password });
                Err(NotOpened::Refused(reason))
            }
            Err(failure) => Err(NotOpened::Failed(failure)),
        }
    }

    /// The password in the file, or the previous one while the file is unusable.
    async fn password(&self) -> Result<Password, String> {
        let read = self.read_password().await;
        let mut last = self.last_read.lock().unwrap_or_else(PoisonError::into_inner);
        let reason = match read {
            Ok(password) => {
                *last = LastRead { password: Some(password.clone()), error: None };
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

    /// What is in the file now, within the time that a connection may take.
    async fn read_password(&self) -> Result<Password, String> {
        let config = Arc::clone(&self.config);
        let read = tokio::task::spawn_blocking(move || config.password.read());
        match tokio::time::timeout(self.config.connect_timeout, read).await {
            Ok(Ok(password)) => password,
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!("the password could not be read within {:?}", self.config.connect_timeout)),
        }
    }

    /// Lets a connection go that is of no use. A server that never answered a question, or not in time, is passed over.
    async fn give_up(&self, place: usize, connection: &Arc<Connection>, failure: &Failure) {
        let mut state = self.state.lock().await;
        if state.current.as_ref().is_some_and(|(_, current)| Arc::ptr_eq(current, connection)) {
            tracing::warn!(event = "directory_lost", reason = %failure.reason, "the connection to the directory is given up");
            state.current = None;
        }
        if failure.kind == FailureKind::Slow || !connection.has_answered.load(Ordering::Relaxed) {
            state.pass_over(place, self.clock.now());
        }
    }

    /// Tries the servers before the one that is used, when they were passed over long enough. Nobody waits for that.
    fn go_back_when_due(self: &Arc<Self>, state: &mut State, current: usize) {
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
                    Err(NotOpened::Failed(Failure { reason, .. })) => tracing::debug!(
                        event = "directory_unreachable", reason = %reason, "a server is still passed over"
                    ),
                    Err(NotOpened::Refused(reason)) => {
                        tracing::warn!(
                            event = "directory_unreachable", reason = %reason, wait_s = REST_AFTER_LOGIN.as_secs(),
                            "a server that is back refuses the login; until another password is there no login is tried for a while"
                        );
                        return;
                    }
                    Err(NotOpened::Resting(_)) => return,
                }
            }
        });
    }
}

impl State {
    fn pass_over(&mut self, place: usize, now: Moment) {
        if let Some(until) = self.passed_over.get_mut(place) {
            *until = now + PASSED_OVER;
        }
    }

    /// All servers as they are configured, those that are passed over last.
    fn order(&self, now: Moment) -> Vec<usize> {
        let mut order: Vec<usize> = (0..self.passed_over.len()).collect();
        order.sort_by_key(|&place| (self.passed_over.get(place).is_some_and(|until| *until > now), place));
        order
    }
}
