use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::counters::{SessionCounters, SessionCounts};
use super::turned_away::{TurnedAway, TurnedAwayTable};
use super::{Peer, SessionHandle};
use crate::Moment;
use crate::wire::{Guid, Malformed};

/// The registry of sessions. Limits both open sessions and connections that have not completed the handshake.
#[derive(Clone, Debug)]
pub struct Sessions {
    state: Arc<Mutex<RegistryState>>,
    limits: SessionLimits,
    /// Signaled when a session opens. The peer's GUID selects one, so that a session does not wake thousands of tasks
    /// that wait for other machines.
    opened: Arc<[watch::Sender<()>; 256]>,
    pub(super) tally: Arc<SessionCounters>,
    pub(super) unsettled_bytes: Arc<AtomicUsize>,
    pub(super) turned_away: Arc<TurnedAwayTable>,
}

/// The limits on incoming connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionLimits {
    /// The maximum number of open sessions.
    pub open: usize,
    /// The maximum number of connections that have not completed the handshake.
    pub pending: usize,
}

/// File descriptors reserved for uses other than MSMQ connections.
const RESERVED_FILES: u64 = 64 /* health checks */ + 16 /* control socket */ + 32 /* brokers, name look-ups */
    + 16 /* store, log, ports, event loop */;

impl SessionLimits {
    /// Allows `max` open sessions, and as many connections in the handshake.
    pub fn new(max: usize) -> Self {
        Self { open: max.max(1), pending: max.max(1) }
    }

    /// Like `new`, but within a limit of open files, of which each connection needs one. Open sessions have priority;
    /// an eighth of the capacity is kept for connections in the handshake.
    pub fn within(max: usize, open_files: u64) -> Self {
        let room = open_files.saturating_sub(RESERVED_FILES).max(open_files / 2);
        let room = usize::try_from(room).unwrap_or(usize::MAX);
        let open = max.min(room - room / 8).max(1);
        Self { open, pending: max.min(room.saturating_sub(open)).max(1) }
    }
}

#[derive(Debug, Default)]
struct RegistryState {
    next: u64,
    /// Connections that have not finished their handshake, oldest first.
    pending: BTreeMap<u64, Arc<Notify>>,
    open: BTreeMap<u64, OpenSession>,
    /// The numbers of the open sessions, by the queue manager at the other end.
    by_peer: BTreeSet<(Guid, u64)>,
    /// The number of open incoming sessions. Outgoing sessions do not count against the limit.
    accepted: usize,
}

#[derive(Debug)]
struct OpenSession {
    report: SessionReport,
    session_handle: SessionHandle,
}

impl RegistryState {
    /// Returns the open sessions with a queue manager, oldest first.
    fn with(&self, queue_manager: Guid) -> impl Iterator<Item = &OpenSession> {
        let numbers = self.by_peer.range((queue_manager, 0)..=(queue_manager, u64::MAX));
        numbers.filter_map(|(_, number)| self.open.get(number))
    }

    fn insert(&mut self, number: u64, session: OpenSession) {
        self.remove(number);
        self.by_peer.insert((session.report.peer.queue_manager, number));
        self.accepted += usize::from(session.report.role == SessionRole::Acceptor);
        self.open.insert(number, session);
    }

    fn remove(&mut self, number: u64) {
        self.pending.remove(&number);
        if let Some(OpenSession { report, .. }) = self.open.remove(&number) {
            self.by_peer.remove(&(report.peer.queue_manager, number));
            self.accepted -= usize::from(report.role == SessionRole::Acceptor);
        }
    }

    fn evict_oldest(&mut self) {
        if let Some((_, oldest)) = self.pending.pop_first() {
            oldest.notify_one();
        }
    }
}

/// A snapshot of one open session, for `status`.
#[derive(Clone, Copy, Debug)]
pub struct SessionReport {
    /// The remote end.
    pub peer: Peer,
    /// This side's role.
    pub role: SessionRole,
    /// When the session was opened.
    pub since: Moment,
    /// The number of messages received on the session.
    pub received: u64,
}

/// This side's role in a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionRole {
    /// The peer opened the session.
    Acceptor,
    /// This side opened the session.
    Initiator,
}

impl SessionRole {
    /// Returns the role's name in `status`, logs and metrics.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Acceptor => "acceptor",
            Self::Initiator => "initiator",
        }
    }
}

/// A connection's entry in the session registry; removed when dropped.
#[derive(Debug)]
pub(super) struct SessionPermit {
    pub(super) sessions: Sessions,
    number: u64,
    pub(super) evicted: Arc<Notify>,
}

impl Sessions {
    /// Creates an empty registry with these limits.
    pub fn new(limits: SessionLimits) -> Self {
        let (state, tally, unsettled_bytes, turned_away) = Default::default();
        let opened = Arc::new(std::array::from_fn(|_| watch::Sender::default()));
        Self { state, limits, opened, tally, unsettled_bytes, turned_away }
    }

    /// Returns the limits.
    pub const fn limits(&self) -> SessionLimits {
        self.limits
    }

    /// Returns whether one more incoming session would be accepted.
    pub fn has_room(&self) -> bool {
        self.locked().accepted < self.limits.open
    }

    /// Returns a snapshot of the open sessions.
    pub fn report(&self) -> Vec<SessionReport> {
        self.locked().open.values().map(|session| session.report).collect()
    }

    /// Returns the session counters since startup.
    pub fn tally(&self) -> SessionCounts {
        self.tally.read()
    }

    /// Shows each queue manager whose latest attempts have all failed to `keep`, and forgets those that it declines.
    #[doc(hidden)]
    pub fn retain_turned_away(&self, keep: impl FnMut(&TurnedAway) -> bool) {
        self.turned_away.retain(keep);
    }

    /// Returns the number of connections that have not completed the handshake.
    pub fn pending(&self) -> usize {
        self.locked().pending.len()
    }

    /// Returns the number of open sessions.
    pub fn open(&self) -> usize {
        self.locked().open.len()
    }

    /// Registers a new incoming connection. At the limit, evicts the oldest connection without a handshake, so that
    /// silent connections cannot lock out a real sender.
    pub(super) fn admit(&self) -> SessionPermit {
        let mut state = self.locked();
        if state.pending.len() >= self.limits.pending {
            state.evict_oldest();
        }
        let number = state.next;
        state.next += 1;
        let evicted = Arc::new(Notify::new());
        state.pending.insert(number, Arc::clone(&evicted));
        drop(state);
        SessionPermit { sessions: self.clone(), number, evicted }
    }

    /// Registers an outgoing connection.
    pub(super) fn own(&self) -> SessionPermit {
        let mut state = self.locked();
        let number = state.next;
        state.next += 1;
        drop(state);
        SessionPermit { sessions: self.clone(), number, evicted: Arc::default() }
    }

    /// Returns an open session with a queue manager, incoming or outgoing. Sessions are bidirectional.
    pub fn lane_to(&self, queue_manager: Guid) -> Option<SessionHandle> {
        self.lanes_to(queue_manager).into_iter().next()
    }

    /// Returns all open sessions with a queue manager, oldest first. It may have several addresses, and other machines
    /// may claim its GUID.
    pub fn lanes_to(&self, queue_manager: Guid) -> Vec<SessionHandle> {
        let state = self.locked();
        let sessions = state.with(queue_manager);
        sessions
            .filter(|session| session.session_handle.is_open())
            .map(|session| session.session_handle.clone())
            .collect()
    }

    /// Resolves when the next session with a queue manager opens, incoming or outgoing. Cancel safe.
    pub fn opened(&self, queue_manager: Guid) -> impl Future<Output = ()> + use<> {
        let (sessions, mut opened) = (self.clone(), self.signal_of(queue_manager).subscribe());
        async move {
            loop {
                // Cannot fail: `sessions` keeps the sender alive.
                let _ = opened.changed().await;
                if sessions.lane_to(queue_manager).is_some() {
                    return;
                }
            }
        }
    }

    fn signal_of(&self, queue_manager: Guid) -> &watch::Sender<()> {
        &self.opened[usize::from(queue_manager.to_wire().into_iter().fold(0, u8::wrapping_add))]
    }

    /// Evicts the oldest connection without a handshake, to free resources after a failed `accept`.
    pub(super) fn make_room(&self) {
        self.locked().evict_oldest();
    }

    fn locked(&self) -> parking_lot::MutexGuard<'_, RegistryState> {
        // Poisoning is harmless: no change leaves the state half updated.
        self.state.lock()
    }
}

impl SessionPermit {
    /// Marks the handshake as complete. Returns another peer that uses the same GUID from a different address, if there
    /// is one.
    pub(super) fn open(
        &self,
        peer: Peer,
        since: Moment,
        role: SessionRole,
        session_handle: SessionHandle,
    ) -> Option<Peer> {
        let mut state = self.sessions.locked();
        let twin = state
            .with(peer.queue_manager)
            .map(|session| session.report.peer)
            .find(|other| is_duplicate_identity(other, &peer));
        let report = SessionReport { peer, role, since, received: 0 };
        state.insert(self.number, OpenSession { report, session_handle });
        drop(state);
        self.sessions.signal_of(peer.queue_manager).send_replace(());
        self.sessions.tally.opened(role);
        if twin.is_some() {
            self.sessions.tally.twin();
        }
        twin
    }

    /// Counts a closed session by cause. Not called for port scans and health checks, which connect and disconnect
    /// silently.
    pub(super) fn ended(&self, cause: &str, malformed: Option<&Malformed>) {
        self.sessions.tally.closed(cause);
        if let Some(malformed) = malformed {
            self.sessions.tally.malformed(malformed);
        }
    }

    /// Counts a malformed packet that did not end the session.
    pub(super) fn malformed(&self, malformed: &Malformed) {
        self.sessions.tally.malformed(malformed);
    }

    pub(super) fn has_capacity(&self) -> bool {
        self.sessions.has_room()
    }

    pub(super) fn count(&self, received: u64) {
        if let Some(session) = self.sessions.locked().open.get_mut(&self.number) {
            session.report.received = received;
        }
    }
}

/// Returns whether two peers claim one GUID from different addresses. Only addresses of one family are compared, since
/// a machine may use both IPv4 and IPv6.
fn is_duplicate_identity(other: &Peer, peer: &Peer) -> bool {
    other.queue_manager == peer.queue_manager
        && other.queue_manager != Guid::NULL
        && other.address.ip() != peer.address.ip()
        && other.address.is_ipv4() == peer.address.is_ipv4()
}

impl Drop for SessionPermit {
    fn drop(&mut self) {
        self.sessions.locked().remove(self.number);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;
    use std::task::{Context, Wake, Waker};

    use super::super::session_handle::CloseReasonCell;
    use super::*;

    #[derive(Default)]
    struct Wakeups(AtomicUsize);

    impl Wake for Wakeups {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_new_session_wakes_few_of_those_that_wait_for_other_machines() {
        let (sessions, wakeups) = (Sessions::new(SessionLimits::new(1)), Arc::<Wakeups>::default());
        let machine = |number: u32| Guid::derived(Guid::NULL, &number.to_string());
        let waker = Waker::from(Arc::clone(&wakeups));
        let mut context = Context::from_waker(&waker);
        let mut waits: Vec<_> = (0..5000).map(|number| Box::pin(sessions.opened(machine(number)))).collect();
        assert!(waits.iter_mut().all(|wait| wait.as_mut().poll(&mut context).is_pending()));
        let address = "10.0.0.1:1000".parse().unwrap();
        let peer = Peer { address, local: address, queue_manager: machine(7) };
        let (session_handle, _outbox) = SessionHandle::new(peer, CloseReasonCell::default());
        let permit = sessions.admit();
        permit.open(peer, Moment::default(), SessionRole::Acceptor, session_handle);
        assert!((1..50).contains(&wakeups.0.load(Ordering::Relaxed)));
        assert!(waits[7].as_mut().poll(&mut context).is_ready());
    }

    #[test]
    fn a_dual_stack_peer_is_not_a_duplicate_identity() {
        let from = |address: &str| {
            let address = address.parse().unwrap();
            Peer { address, local: address, queue_manager: Guid::from_wire([7; 16]) }
        };
        let machine = from("10.0.0.1:1000");
        for (other, is_it) in [("10.0.0.2:1000", true), ("10.0.0.1:1001", false), ("[2001:db8::1]:1000", false)] {
            assert_eq!(is_duplicate_identity(&from(other), &machine), is_it, "{other}");
        }
    }

    #[test]
    fn connections_stay_within_the_limit_of_open_files() {
        for files in [0, 1, 64, 128, 256, 1024, 4096, 1 << 20, u64::MAX] {
            for max in [1, 100, 1024, 65_535] {
                let SessionLimits { open, pending } = SessionLimits::within(max, files);
                assert!((1..=max).contains(&open) && (1..=max).contains(&pending), "{files} {max}");
                assert!(files < 256 || (open + pending) as u64 <= files - RESERVED_FILES, "{files} {max}");
            }
        }
        assert_eq!(SessionLimits::within(1024, 1 << 20), SessionLimits::new(1024), "there is room for all");
        assert_eq!(SessionLimits::within(1024, 1024), SessionLimits { open: 784, pending: 112 });
        assert_eq!(SessionLimits::within(700, 1024), SessionLimits { open: 700, pending: 196 }, "sessions go first");
    }
}
