//! Transactional messages for names that are not this machine's. They stay with their senders, as Windows leaves them: the
//! name may be one that the bridge was not told of, and whoever is told of a refusal deletes the message.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::net::{Peer, SessionEnd};

/// The sessions that have brought such messages. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeftBehind(Arc<Mutex<HashMap<SocketAddr, Session>>>);

#[derive(Debug)]
struct Session {
    end: SessionEnd,
    /// What the log has said of it.
    named: Vec<String>,
}

/// Names of one session that the log tells apart.
const MOST_NAMED: usize = 16;

impl LeftBehind {
    /// Puts down that a message for `name` has stayed with its sender; `true` when that is news.
    pub(crate) fn note(&self, peer: Peer, name: &str, end: impl FnOnce() -> SessionEnd) -> bool {
        let mut sessions = self.locked();
        if !sessions.contains_key(&peer.address) {
            // There are no more than open sessions.
            sessions.retain(|_, session| !session.end.is_over());
        }
        let session = sessions.entry(peer.address).or_insert_with(|| Session { end: end(), named: Vec::new() });
        let is_news = session.named.len() < MOST_NAMED && !session.named.iter().any(|known| known == name);
        if is_news {
            session.named.push(name.to_owned());
        }
        is_news
    }

    /// Closes those sessions: their senders begin again with the oldest message that they have. Gives their number.
    pub(crate) fn call_again(&self, why: &str) -> usize {
        let sessions = std::mem::take(&mut *self.locked());
        let open = sessions.into_values().filter(|session| !session.end.is_over());
        open.map(|session| session.end.close(why.to_owned())).count()
    }

    fn locked(&self) -> MutexGuard<'_, HashMap<SocketAddr, Session>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
