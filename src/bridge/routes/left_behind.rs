//! Tracks transactional messages addressed to another machine. As with Windows, they stay with their senders: the name
//! may be missing from the configuration, and a negative acknowledgment would make the sender delete the message.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::net::{Peer, SessionEnd};

/// The sessions that sent transactional messages addressed to another machine. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeftBehind(Arc<Mutex<HashMap<SocketAddr, Session>>>);

#[derive(Debug)]
struct Session {
    end: SessionEnd,
    /// Destinations already logged for this session.
    named: Vec<String>,
}

/// Maximum number of distinct destinations logged per session.
const MOST_NAMED: usize = 16;

impl LeftBehind {
    /// Records that a message for `name` was left with its sender. Returns `true` if the name is new and should be
    /// logged.
    pub(crate) fn note(&self, peer: Peer, name: &str, end: impl FnOnce() -> SessionEnd) -> bool {
        let mut sessions = self.locked();
        if !sessions.contains_key(&peer.address) {
            // Drop ended sessions, so that the map is bounded by the number of open ones.
            sessions.retain(|_, session| !session.end.is_over());
        }
        let session = sessions.entry(peer.address).or_insert_with(|| Session { end: end(), named: Vec::new() });
        let is_news = session.named.len() < MOST_NAMED && !session.named.iter().any(|known| known == name);
        if is_news {
            session.named.push(name.to_owned());
        }
        is_news
    }

    /// Closes the recorded sessions, so that their senders restart from their oldest message. Returns how many were
    /// closed.
    pub(crate) fn call_again(&self, why: &str) -> usize {
        let sessions = std::mem::take(&mut *self.locked());
        let open = sessions.into_values().filter(|session| !session.end.is_over());
        open.map(|session| session.end.close(why.to_owned())).count()
    }

    fn locked(&self) -> MutexGuard<'_, HashMap<SocketAddr, Session>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
