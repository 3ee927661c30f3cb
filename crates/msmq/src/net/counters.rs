use std::sync::atomic::{AtomicU64, Ordering};

use super::SessionRole;
use super::label_counters::LabelCounters;
use crate::session::CloseCause;
use crate::wire::Malformed;

/// Session counters since startup.
#[derive(Debug)]
pub(super) struct SessionCounters {
    opened: LabelCounters,
    closes: LabelCounters,
    malformed: LabelCounters,
    /// Sessions opened with a GUID that another address was using.
    twins: AtomicU64,
}

/// A snapshot of the session counters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionCounts {
    /// Opened sessions, by this side's [role](SessionRole::word).
    pub opened: Vec<(&'static str, u64)>,
    /// Closed sessions, and connections that failed during the handshake, by cause.
    pub closes: Vec<(&'static str, u64)>,
    /// Malformed packets, by the [part](Malformed::part) of the packet.
    pub malformed: Vec<(&'static str, u64)>,
    /// Sessions opened with a queue manager GUID that already had a session from another address.
    pub twins: u64,
}

/// Metric label values for the close reasons that are not a [`CloseCause`].
pub(super) mod cause {
    pub(in crate::net) const PEER_CLOSED: &str = "peer-closed";
    pub(in crate::net) const CONNECTION_LOST: &str = "connection-lost";
    pub(in crate::net) const EVICTED: &str = "evicted";
    pub(in crate::net) const SLOW_SENDER: &str = "slow-sender";
    pub(in crate::net) const SHUTDOWN: &str = "shutdown";
    pub(in crate::net) const NO_ROOM: &str = "no-room";
    pub(super) const ALL: [&str; 6] = [PEER_CLOSED, CONNECTION_LOST, EVICTED, SLOW_SENDER, SHUTDOWN, NO_ROOM];
}

impl Default for SessionCounters {
    fn default() -> Self {
        Self {
            opened: LabelCounters::new([SessionRole::Acceptor.word(), SessionRole::Initiator.word()]),
            closes: LabelCounters::new(CloseCause::WORDS.into_iter().chain(cause::ALL)),
            malformed: LabelCounters::new(Malformed::PARTS),
            twins: AtomicU64::new(0),
        }
    }
}

impl SessionCounters {
    pub(super) fn opened(&self, role: SessionRole) {
        self.opened.count(role.word());
    }

    pub(super) fn closed(&self, cause: &str) {
        self.closes.count(cause);
    }

    pub(super) fn malformed(&self, malformed: &Malformed) {
        self.malformed.count(malformed.part());
    }

    pub(super) fn twin(&self) {
        self.twins.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn read(&self) -> SessionCounts {
        SessionCounts {
            opened: self.opened.read(),
            closes: self.closes.read(),
            malformed: self.malformed.read(),
            twins: self.twins.load(Ordering::Relaxed),
        }
    }
}
