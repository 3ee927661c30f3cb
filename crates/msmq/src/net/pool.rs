use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::dialer::{DialError, connect};
use super::driver::{ConnectionRole, SessionDriver};
use super::ping::ask;
use super::{Clock, LinkSettings, Peer, SessionHandle, SessionHandler, Sessions, Stop};
use crate::Moment;
use crate::session::SessionSettings;
use crate::wire::Guid;

/// A pool of sessions to other machines: one per machine, opened on demand and shared by all senders.
///
/// An incoming session is reused if it comes from a known address of that queue manager, or if no address is known.
/// After a failure the machine is not dialed again until its retry time, which all callers share.
pub struct SessionPool {
    parts: SessionPoolConfig,
    lines: Mutex<HashMap<String, Arc<tokio::sync::Mutex<PeerEntry>>>>,
    /// By machine, if its last failure was that of a TCP connection.
    connect_errors: Mutex<HashMap<String, ConnectError>>,
    links: Mutex<JoinSet<()>>,
    /// The counter for `PingCookie`.
    cookies: AtomicU32,
}

/// The settings and dependencies of a session pool.
pub struct SessionPoolConfig {
    /// The clock for timers and retries.
    pub clock: Clock,
    /// The connection settings, the same as for incoming sessions.
    pub settings: LinkSettings,
    /// The handler for messages that peers send on these sessions.
    pub reception: Arc<dyn SessionHandler>,
    /// The registry in which the sessions are listed.
    pub sessions: Sessions,
    /// The reconnect backoff.
    pub schedule: RetrySchedule,
    /// The maximum number of outgoing sessions.
    pub most: usize,
    /// The UDP port to ping before each connection attempt, to ask whether the machine accepts a session; `None`
    /// disables the ping.
    pub ping_port: Option<u16>,
    /// The signal that closes the sessions.
    pub stop: Stop,
}

/// The reconnect backoff (Session Retry Connect Timer, MS-MQQB 3.1.2.3, 3.1.6.1). Windows retries after 5 s. Here the
/// delay starts the same and doubles up to a cap, which the specification allows as an adaptive mechanism.
#[derive(Clone, Copy, Debug)]
pub struct RetrySchedule {
    /// The delay after the first failure.
    pub first: Duration,
    /// The maximum delay.
    pub longest: Duration,
    /// The connect timeout for each address.
    pub connect: Duration,
}

/// The resolved addresses and identity of a remote machine.
#[derive(Clone, Debug)]
pub struct PeerLocation {
    /// The addresses to try, in order.
    pub addresses: Vec<SocketAddr>,
    /// The expected queue manager; null for a direct format name, which accepts any (3.1.5.2.3).
    pub server: Guid,
}

/// The choice of how to reach a machine: over an open session or a new one.
#[derive(Debug)]
pub enum SessionChoice {
    /// Use this open session.
    Open(SessionHandle),
    /// Dial the machine at these addresses.
    Call(PeerLocation),
}

/// The failure to get a session with a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreachable {
    /// A description of the failure.
    pub reason: String,
    /// The number of failures since the last success.
    pub attempt: u32,
    /// The earliest time at which the machine is dialed again.
    pub again_at: Moment,
}

/// The outgoing session and the last failure for one machine.
#[derive(Default)]
struct PeerEntry {
    session_handle: Option<SessionHandle>,
    failure: Option<Unreachable>,
}

type ConnectError = (SocketAddr, io::ErrorKind);

struct CallError {
    reason: String,
    connect: Option<ConnectError>,
}

impl From<String> for CallError {
    fn from(reason: String) -> Self {
        Self { reason, connect: None }
    }
}

impl From<DialError> for CallError {
    fn from(error: DialError) -> Self {
        let connect =
            if let DialError::Connect { address, source } = &error { Some((*address, source.kind())) } else { None };
        Self { reason: error.to_string(), connect }
    }
}

impl SessionPool {
    /// Creates an empty pool.
    pub fn new(parts: SessionPoolConfig) -> Self {
        Self {
            parts,
            lines: Mutex::default(),
            connect_errors: Mutex::default(),
            links: Mutex::default(),
            cookies: AtomicU32::default(),
        }
    }

    /// Creates an empty pool with the same settings, whose sessions present the queue manager `local`. They end when
    /// that pool is dropped.
    #[must_use]
    pub fn for_queue_manager(&self, local: Guid) -> Self {
        let parts = &self.parts;
        Self::new(SessionPoolConfig {
            settings: LinkSettings { session: SessionSettings { local, ..parts.settings.session }, ..parts.settings },
            reception: Arc::clone(&parts.reception),
            sessions: parts.sessions.clone(),
            stop: parts.stop.clone(),
            ..*parts
        })
    }

    /// Returns an open or new session with the machine identified by `key`. `known` is its queue manager, or null if
    /// that is uncertain. `locate` runs on every attempt, because addresses change.
    ///
    /// # Errors
    /// Fails if the machine is unreachable or its retry time has not come yet.
    pub async fn open<F>(
        &self,
        key: &str,
        known: Guid,
        locate: impl FnOnce() -> F,
    ) -> Result<SessionHandle, Unreachable>
    where
        F: Future<Output = Result<PeerLocation, String>>,
    {
        let line = self.line(key);
        // Concurrent callers wait here for the outcome of a dial in progress.
        let mut line = line.lock().await;
        if let Some(session_handle) = line.session_handle.as_ref().filter(|session_handle| session_handle.is_open()) {
            return Ok(session_handle.clone());
        }
        line.session_handle = None;
        let find = async || match locate().await {
            Ok(located) => Ok(self.opened_by(&located).map_or(SessionChoice::Call(located), SessionChoice::Open)),
            // No address is known, so use any open session whose peer claims this identity.
            Err(reason) => self.sessions_with(known).into_iter().next().map(SessionChoice::Open).ok_or(reason),
        };
        self.go(key, &mut line, self.local(), known, find).await
    }

    /// Returns a session with the queue manager `known`. `find` selects an open session or the addresses to dial; it
    /// runs on every call, because the right session may change.
    ///
    /// # Errors
    /// As [`SessionPool::open`].
    pub async fn open_by<F>(
        &self,
        key: &str,
        known: Guid,
        find: impl FnOnce() -> F,
    ) -> Result<SessionHandle, Unreachable>
    where
        F: Future<Output = Result<SessionChoice, String>>,
    {
        self.open_as(self.local(), key, known, find).await
    }

    /// Like [`SessionPool::open_by`], for a program that [stands in](SessionHandler::stands_in_for) for the queue manager `local`.
    ///
    /// # Errors
    /// As [`SessionPool::open`].
    pub async fn open_as<F>(
        &self,
        local: Guid,
        key: &str,
        known: Guid,
        find: impl FnOnce() -> F,
    ) -> Result<SessionHandle, Unreachable>
    where
        F: Future<Output = Result<SessionChoice, String>>,
    {
        let line = self.line(key);
        let mut line = line.lock().await;
        self.go(key, &mut line, local, known, find).await
    }

    const fn local(&self) -> Guid {
        self.parts.settings.session.local
    }

    async fn go<F>(
        &self,
        key: &str,
        line: &mut PeerEntry,
        local: Guid,
        known: Guid,
        find: impl FnOnce() -> F,
    ) -> Result<SessionHandle, Unreachable>
    where
        F: Future<Output = Result<SessionChoice, String>>,
    {
        let failure = line.failure.clone().filter(|failure| self.parts.clock.now() < failure.again_at);
        if let Some(failure) = failure.as_ref().filter(|_| self.sessions_between(local, known).is_empty()) {
            return Err(failure.clone());
        }
        let outcome = match (find().await, failure) {
            (Ok(SessionChoice::Open(session_handle)), _) => return Ok(session_handle),
            (Ok(SessionChoice::Call(_)), Some(failure)) => return Err(failure),
            (Ok(SessionChoice::Call(located)), None) => self.call(local, &located).await,
            (Err(reason), _) => Err(reason.into()),
        };
        match outcome {
            Ok(session_handle) => {
                line.session_handle = Some(session_handle.clone());
                Ok(session_handle)
            }
            Err(error) => Err(self.fail(key, line, error)),
        }
    }

    /// Returns all open sessions with a queue manager, incoming or outgoing and from any address. Empty for the null
    /// GUID.
    pub fn sessions_with(&self, machine: Guid) -> Vec<SessionHandle> {
        self.sessions_between(self.local(), machine)
    }

    /// Like `sessions_with`, for sessions in which this side represents the queue manager `local`.
    pub fn sessions_between(&self, local: Guid, machine: Guid) -> Vec<SessionHandle> {
        let mut pool = if machine.is_null() { Vec::new() } else { self.parts.sessions.lanes_to(machine) };
        pool.retain(|session_handle| session_handle.local() == local);
        pool
    }

    /// Resolves when the queue manager `known` next opens a session, which makes dialing it unnecessary. Never resolves
    /// for the null GUID. Cancel safe.
    pub fn called_by(&self, known: Guid) -> impl Future<Output = ()> + use<> {
        let opened = (!known.is_null()).then(|| self.parts.sessions.opened(known));
        async move {
            match opened {
                Some(opened) => opened.await,
                None => std::future::pending().await,
            }
        }
    }

    /// Returns an open session with the queue manager from one of its known addresses. The GUID alone can be forged.
    fn opened_by(&self, located: &PeerLocation) -> Option<SessionHandle> {
        self.sessions_with(located.server).into_iter().find(|session_handle| located.is_at(session_handle.ip()))
    }

    /// Records that a session with the machine `key` ended with messages in flight, and starts the backoff.
    pub async fn failed(&self, key: &str, reason: String) -> Unreachable {
        let line = self.line(key);
        let mut line = line.lock().await;
        match &line.failure {
            // Several users of one session report the same failure; count it once.
            Some(failure) if self.parts.clock.now() < failure.again_at => failure.clone(),
            _ => self.fail(key, &mut line, reason.into()),
        }
    }

    /// Returns the address and the error if the last [`Unreachable`] of the machine `key` is a failed TCP connection.
    pub fn connect_error(&self, key: &str) -> Option<(SocketAddr, io::ErrorKind)> {
        self.connect_errors.lock().get(key).copied()
    }

    /// Records a successful send to the machine `key`, which resets the backoff.
    pub async fn worked(&self, key: &str) {
        self.line(key).lock().await.failure = None;
    }

    /// Waits for the outgoing sessions to end after the stop signal.
    pub async fn finished(&self) {
        let mut links = std::mem::take(&mut *self.links.lock());
        while links.join_next().await.is_some() {}
    }

    /// Aborts all outgoing sessions.
    pub fn abandon(&self) {
        drop(std::mem::take(&mut *self.links.lock()));
    }

    fn line(&self, key: &str) -> Arc<tokio::sync::Mutex<PeerEntry>> {
        let mut lines = self.lines.lock();
        Arc::clone(lines.entry(key.to_owned()).or_default())
    }

    fn fail(&self, key: &str, line: &mut PeerEntry, CallError { reason, connect }: CallError) -> Unreachable {
        let mut errors = self.connect_errors.lock();
        match connect {
            Some(error) => errors.insert(key.to_owned(), error),
            None => errors.remove(key),
        };
        let attempt = line.failure.as_ref().map_or(0, |failure| failure.attempt).saturating_add(1);
        let again_at = self.parts.clock.now() + self.parts.schedule.wait(attempt);
        let failure = Unreachable { reason, attempt, again_at };
        line.failure = Some(failure.clone());
        failure
    }

    async fn call(&self, local: Guid, located: &PeerLocation) -> Result<SessionHandle, CallError> {
        {
            let mut links = self.links.lock();
            while links.try_join_next().is_some() {}
            if links.len() >= self.parts.most {
                return Err(format!("the limit of {} outgoing sessions is reached", self.parts.most).into());
            }
        }
        let mut failure = CallError::from("the destination has no address".to_owned());
        for address in &located.addresses {
            match self.call_at(local, *address, located.server).await {
                Ok(session_handle) => return Ok(session_handle),
                // This address may belong to another machine by now, so try the next.
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Opens a session at one address. If pings are enabled, first asks whether the machine accepts a session (MS-MQQB
    /// 3.1.5.2.2).
    async fn call_at(&self, own: Guid, address: SocketAddr, server: Guid) -> Result<SessionHandle, CallError> {
        let SessionPoolConfig { clock, settings, reception, sessions, schedule, ping_port, stop, .. } = &self.parts;
        let settings = LinkSettings { session: SessionSettings { local: own, ..settings.session }, ..*settings };
        if let Some(port) = ping_port {
            let asked = ask(SocketAddr::new(address.ip(), *port), settings.session.local, &self.cookies).await;
            asked.map_err(|error| format!("not connecting to {address}: {error}"))?;
        }
        let (stream, address) = connect(&[address], schedule.connect).await?;
        let local = stream.local_addr().map_err(|error| format!("the connection was lost: {error}"))?;
        let peer = Peer { address, local, queue_manager: Guid::NULL };
        let (caller, opened) = oneshot::channel();
        let role = ConnectionRole::Initiator { server, pinged: ping_port.is_some(), caller };
        let link = SessionDriver::new(*clock, settings, Arc::clone(reception), peer, sessions, role);
        self.links.lock().spawn(link.run(stream, stop.clone()));
        opened
            .await
            .unwrap_or_else(|_| Err("shutting down".to_owned()))
            .map_err(|why| format!("{address}: {why}").into())
    }
}

impl PeerLocation {
    /// Returns whether `ip` is one of the machine's addresses.
    pub fn is_at(&self, ip: IpAddr) -> bool {
        self.addresses.iter().any(|address| address.ip().to_canonical() == ip)
    }
}

impl RetrySchedule {
    /// Returns the delay after this many consecutive failures.
    fn wait(&self, attempt: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(attempt.saturating_sub(1))).min(self.longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_delays_double_up_to_the_cap() {
        let schedule = RetrySchedule {
            first: Duration::from_secs(5),
            longest: Duration::from_secs(60),
            connect: Duration::from_secs(5),
        };
        let waits: Vec<_> = (1..=6).map(|attempt| schedule.wait(attempt).as_secs()).collect();
        assert_eq!(waits, [5, 10, 20, 40, 60, 60]);
        assert_eq!(schedule.wait(u32::MAX).as_secs(), 60);
    }
}
