//! Where other machines were when they sent something last. What is for them finds them there when their session is over and no
//! directory has them. It is kept in the store, which is written to when a machine has moved, not for each message.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use lru::LruCache;

use crate::bridge::encryption::allowance::network;
use crate::mqqb::wire::Guid;
use crate::net::Peer;
use crate::store::{Note, Store, StoreError, Subject};

/// Machines that are remembered.
const MOST_MACHINES: usize = 100_000;
/// The first byte of what is stored: an address as IPv6 follows.
const VERSION: u8 = 1;

/// The last address of each machine that has sent something. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct ReturnAddresses {
    book: Arc<Mutex<Book>>,
    store: Store,
}

/// What a session holds on which a machine has sent something: whether its last message came on this one. Cheap to ask.
#[derive(Debug)]
pub(crate) struct Presence(Arc<AtomicBool>);

impl Presence {
    pub(crate) fn is_latest(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Debug)]
struct Whereabouts {
    ip: IpAddr,
    /// What the store has.
    stored: Option<IpAddr>,
    /// Shared with the session that its last message came on.
    latest: Arc<AtomicBool>,
}

impl Whereabouts {
    fn new(ip: IpAddr, stored: Option<IpAddr>) -> Self {
        Self { ip, stored, latest: Arc::default() }
    }

    fn is_connected(&self) -> bool {
        Arc::strong_count(&self.latest) > 1
    }
}

/// The one that was quiet for longest is forgotten first. A machine may call itself anything, so that the places are shared out
/// by address: nobody gets more of them than he leaves free.
#[derive(Debug)]
struct Book {
    most: usize,
    machines: LruCache<Guid, Whereabouts>,
    networks: HashMap<IpAddr, LruCache<Guid, ()>>,
}

impl ReturnAddresses {
    /// As the store remembers them.
    pub(crate) fn load(store: &Store) -> Result<Self, StoreError> {
        let mut book = Book::new(MOST_MACHINES);
        // A store of an older version knows only where transactional messages came from.
        let mut sequences = store.sequences()?;
        sequences.sort_by_key(|(_, state)| state.seen);
        for (key, state) in sequences.into_iter().filter(|(_, state)| state.from.is_known()) {
            book.enter(key.source, Whereabouts::new(state.from.ip, None));
        }
        let rows = store.notes(Subject::Machine)?;
        let stored = rows.iter().filter_map(|(key, value)| decode(key, value));
        let forgotten: Vec<_> =
            stored.filter_map(|(machine, ip)| book.enter(machine, Whereabouts::new(ip, Some(ip)))).collect();
        if !forgotten.is_empty() {
            drop(store.note(forgotten.into_iter().map(|machine| note(machine, None)).collect()));
        }
        Ok(Self { book: Arc::new(Mutex::new(book)), store: store.clone() })
    }

    /// A message came from this machine, on a session that holds `before` if one has come on it already.
    pub(crate) fn heard(&self, peer: Peer, before: Option<Presence>) -> Presence {
        let is_first = before.is_none();
        let presence = before.unwrap_or_else(|| Presence(Arc::default()));
        let (machine, ip) = (peer.queue_manager, peer.address.ip().to_canonical());
        let mut book = self.locked();
        let known = book.remove(machine);
        let is_connected = known.as_ref().is_some_and(Whereabouts::is_connected);
        let (previous, stored) = known.map_or((None, None), |known| {
            known.latest.store(false, Ordering::Relaxed);
            (Some(known.ip), known.stored)
        });
        presence.0.store(true, Ordering::Relaxed);
        if machine.is_null() {
            return presence;
        }
        // Two that take turns under one identifier must not write each time.
        let is_written = stored != Some(ip) && (is_first || !is_connected);
        let latest = Arc::clone(&presence.0);
        let stored = if is_written { Some(ip) } else { stored };
        let forgotten = book.enter(machine, Whereabouts { ip, stored, latest });
        drop(book);
        let notes: Vec<_> = is_written
            .then(|| note(machine, Some(ip)))
            .into_iter()
            .chain(forgotten.map(|machine| note(machine, None)))
            .collect();
        if !notes.is_empty() {
            // Nobody waits for that: what is lost in a crash its next session says again.
            drop(self.store.note(notes));
        }
        // Of one that is connected from elsewhere, too, the log has `duplicate_queue_manager`.
        if let Some(previous) = previous.filter(|previous| *previous != ip && !is_connected) {
            tracing::info!(
                event = "machine_moved", source_machine = %machine, peer = %peer, previous = %previous,
                "a machine sends from another address than before; what is for it goes there now"
            );
        }
        presence
    }

    /// Where a machine was when it sent something last.
    pub(crate) fn ip_of(&self, machine: Guid) -> Option<IpAddr> {
        self.locked().machines.peek(&machine).map(|known| known.ip)
    }

    fn locked(&self) -> MutexGuard<'_, Book> {
        self.book.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Book {
    fn new(most: usize) -> Self {
        Self { most, machines: LruCache::unbounded(), networks: HashMap::new() }
    }

    fn remove(&mut self, machine: Guid) -> Option<Whereabouts> {
        let known = self.machines.pop(&machine)?;
        let network = network(known.ip);
        if let Some(held) = self.networks.get_mut(&network) {
            held.pop(&machine);
            if held.is_empty() {
                self.networks.remove(&network);
            }
        }
        Some(known)
    }

    /// Puts a machine down as the one that was heard last. Gives the one that had to make room and is in the store.
    fn enter(&mut self, machine: Guid, whereabouts: Whereabouts) -> Option<Guid> {
        self.remove(machine);
        let network = network(whereabouts.ip);
        let own = self.networks.get(&network);
        let free = self.most.saturating_sub(self.machines.len());
        let quietest = if own.map_or(0, LruCache::len) >= free {
            let own = own.and_then(|own| own.peek_lru()).map(|(machine, ())| *machine);
            own.or_else(|| self.machines.peek_lru().map(|(machine, _)| *machine))
        } else {
            None
        };
        let forgotten = quietest.and_then(|quietest| self.remove(quietest).map(|known| (quietest, known)));
        self.machines.put(machine, whereabouts);
        self.networks.entry(network).or_insert_with(LruCache::unbounded).put(machine, ());
        forgotten.filter(|(_, known)| known.stored.is_some()).map(|(machine, _)| machine)
    }
}

fn note(machine: Guid, ip: Option<IpAddr>) -> Note {
    let value = ip.map(|ip| {
        let ip = match ip {
            IpAddr::V4(ip) => ip.to_ipv6_mapped(),
            IpAddr::V6(ip) => ip,
        };
        [&[VERSION][..], &ip.octets()].concat()
    });
    Note::new(Subject::Machine, &machine.to_wire(), value)
}

/// `None` for what another version has written: the machine says it again.
fn decode(key: &[u8], value: &[u8]) -> Option<(Guid, IpAddr)> {
    let machine = Guid::from_wire(key.try_into().ok()?);
    let (&VERSION, ip) = value.split_first()? else { return None };
    let ip: [u8; 16] = ip.try_into().ok()?;
    Some((machine, IpAddr::V6(Ipv6Addr::from(ip)).to_canonical()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::net::SocketAddr;
    use std::time::Duration;

    use super::*;
    use crate::store::StoreOptions;

    fn store() -> (tempfile::TempDir, Store) {
        let options = StoreOptions { quota: 1 << 20, history_lifetime: Duration::from_mins(1), history_rows: 1 };
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(&directory.path().join("store.redb"), options).unwrap();
        (directory, store)
    }

    fn guid(number: u32) -> Guid {
        Guid::derived(Guid::NULL, &number.to_string())
    }

    fn peer(machine: u32, host: u8) -> Peer {
        let address = SocketAddr::from(([10, 0, 0, host], 4000));
        Peer { address, local: address, queue_manager: guid(machine) }
    }

    /// What is on disk, once everything is that was to be written.
    async fn stored(store: &Store) -> Vec<(Guid, IpAddr)> {
        store.note(Vec::new()).await.unwrap();
        let rows = store.notes(Subject::Machine).unwrap();
        rows.iter().map(|(key, value)| decode(key, value).unwrap()).collect()
    }

    fn ip(host: u8) -> IpAddr {
        [10, 0, 0, host].into()
    }

    #[tokio::test]
    async fn where_a_machine_has_moved_to_is_known_after_a_restart() {
        let (_directory, store) = store();
        let addresses = ReturnAddresses::load(&store).unwrap();
        let session = addresses.heard(peer(1, 1), None);
        assert!(session.is_latest());
        drop(session);
        let session = addresses.heard(peer(1, 2), None);
        assert_eq!(addresses.ip_of(guid(1)), Some(ip(2)));
        assert_eq!(stored(&store).await, [(guid(1), ip(2))]);
        drop(session);
        let again = ReturnAddresses::load(&store).unwrap();
        assert_eq!((again.ip_of(guid(1)), again.ip_of(guid(2))), (Some(ip(2)), None));
    }

    /// Two machines with one identifier take turns: whoever spoke last is meant, and the disk hears of each session once.
    #[tokio::test]
    async fn sessions_that_take_turns_write_once_each() {
        let (_directory, store) = store();
        let addresses = ReturnAddresses::load(&store).unwrap();
        let mut first = addresses.heard(peer(1, 1), None);
        let mut second = addresses.heard(peer(1, 2), None);
        for _ in 0..3 {
            assert!(!first.is_latest() && second.is_latest());
            first = addresses.heard(peer(1, 1), Some(first));
            assert_eq!(addresses.ip_of(guid(1)), Some(ip(1)));
            assert!(first.is_latest() && !second.is_latest());
            assert_eq!(stored(&store).await, [(guid(1), ip(2))], "not again");
            second = addresses.heard(peer(1, 2), Some(second));
        }
        drop(second);
        let _first = addresses.heard(peer(1, 1), Some(first));
        assert_eq!(stored(&store).await, [(guid(1), ip(1))], "the other one is gone");
    }

    /// Somebody who calls himself by ever new identifiers takes half of the places, and then his own.
    #[test]
    fn an_address_pushes_out_its_own_machines_and_not_those_of_others() {
        let mut book = Book::new(100);
        let mut enter = |machine: u32, host| book.enter(guid(machine), Whereabouts::new(ip(host), Some(ip(host))));
        for honest in 0..10 {
            assert_eq!(enter(honest, 1), None);
        }
        let forgotten: Vec<_> = (1000..2000).filter_map(|stranger| enter(stranger, 66)).collect();
        assert_eq!(forgotten.len(), 1000 - 45);
        assert!((0..10).all(|honest| !forgotten.contains(&guid(honest))));
        for other in 100..140 {
            assert_eq!(enter(other, other as u8), None, "{other} finds a place still");
        }
        assert_eq!(book.machines.len(), 95);
        assert_eq!(book.networks.values().map(LruCache::len).sum::<usize>(), 95);
        assert!((0..10).all(|honest| book.machines.contains(&guid(honest))));
    }
}
