//! Tracks transactional messages addressed to another machine. As with Windows, they stay with their senders: the name
//! may be missing from the configuration, and a negative acknowledgment would make the sender delete the message.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;

use msmq::net::{Peer, SessionCloser};
use parking_lot::Mutex;

/// The sessions that sent transactional messages addressed to another machine. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct MisaddressedSessions(Arc<Mutex<HashMap<SocketAddr, TrackedSession>>>);

#[derive(Debug)]
struct TrackedSession {
    end: SessionCloser,
    /// Destinations already logged for this session.
    named: Vec<String>,
}

/// Maximum number of distinct destinations logged per session.
const MAX_LOGGED_NAMES: usize = 16;

impl MisaddressedSessions {
    /// Records that a message for `name` was left with its sender. Returns `true` if the name is new and should be
    /// logged.
    pub(crate) fn note(&self, peer: Peer, name: &str, end: impl FnOnce() -> SessionCloser) -> bool {
        let mut sessions = self.0.lock();
        if !sessions.contains_key(&peer.address) {
            // Drop ended sessions, so that the map is bounded by the number of open ones.
            sessions.retain(|_, session| !session.end.is_over());
        }
        let session = sessions.entry(peer.address).or_insert_with(|| TrackedSession { end: end(), named: Vec::new() });
        let is_news = session.named.len() < MAX_LOGGED_NAMES && !session.named.iter().any(|known| known == name);
        if is_news {
            session.named.push(name.to_owned());
        }
        is_news
    }

    /// Closes the recorded sessions, because a sender may resend sooner in a new one. Returns how many were closed.
    pub(crate) fn close_sessions(&self, why: &str) -> usize {
        let sessions = std::mem::take(&mut *self.0.lock());
        let open = sessions.into_values().filter(|session| !session.end.is_over());
        open.map(|session| session.end.close(why.to_owned())).count()
    }
}
