//! The last known address of each machine, used to reach one that has no session and is in no directory. It is
//! persisted when an address changes, not for each message.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use lru::LruCache;
use msmq::net::Peer;
use msmq::wire::{FormatName, Guid};
use parking_lot::Mutex;

use super::locator::known_machine;
use super::network::network;
use crate::store::{Note, NoteCategory, Store, StoreError};

/// The most machines that are remembered.
const MAX_MACHINES: usize = 100_000;
/// The format version of a stored entry. It is the first byte, followed by the address as IPv6.
const VERSION: u8 = 1;

/// The last address of each machine that has sent something. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct ReturnAddresses {
    book: Arc<Mutex<AddressCache>>,
    store: Store,
}

/// A flag held by a session: whether its machine's latest message came on this session. Cheap to read.
#[derive(Debug)]
pub(crate) struct LatestSessionFlag(Arc<AtomicBool>);

impl LatestSessionFlag {
    pub(crate) fn is_latest(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Debug)]
struct LastKnownAddress {
    ip: IpAddr,
    /// The address that is persisted in the store.
    stored: Option<IpAddr>,
    /// The flag shared with the session on which the machine's latest message came.
    latest: Arc<AtomicBool>,
}

impl LastKnownAddress {
    fn new(ip: IpAddr, stored: Option<IpAddr>) -> Self {
        Self { ip, stored, latest: Arc::default() }
    }

    fn is_connected(&self) -> bool {
        Arc::strong_count(&self.latest) > 1
    }
}

/// An LRU cache of machine addresses. A peer can claim any GUID, so entries are shared out by network: none may hold
/// more than remain free.
#[derive(Debug)]
struct AddressCache {
    most: usize,
    machines: LruCache<Guid, LastKnownAddress>,
    networks: HashMap<IpAddr, LruCache<Guid, ()>>,
}

impl ReturnAddresses {
    /// Returns the address that the machine of a queue last sent from, if the name identifies the machine by GUID.
    pub(crate) fn ip_for_queue(&self, name: &FormatName) -> Option<IpAddr> {
        let machine = known_machine(name);
        if machine.is_null() { None } else { self.ip_of(machine) }
    }

    /// Loads the addresses from the store.
    pub(crate) fn load(store: &Store) -> Result<Self, StoreError> {
        let mut book = AddressCache::new(MAX_MACHINES);
        // A store of an older version knows only where transactional messages came from.
        let mut sequences = store.sequences()?;
        sequences.sort_by_key(|(_, state)| state.seen);
        for (key, state) in sequences.into_iter().filter(|(_, state)| state.from.is_known()) {
            book.enter(key.source, LastKnownAddress::new(state.from.ip, None));
        }
        let rows = store.notes(NoteCategory::Machine)?;
        let stored = rows.iter().filter_map(|(key, value)| decode(key, value));
        let forgotten: Vec<_> =
            stored.filter_map(|(machine, ip)| book.enter(machine, LastKnownAddress::new(ip, Some(ip)))).collect();
        if !forgotten.is_empty() {
            drop(store.note(forgotten.into_iter().map(|machine| note(machine, None)).collect()));
        }
        Ok(Self { book: Arc::new(Mutex::new(book)), store: store.clone() })
    }

    /// Records a message from a peer. `before` is the session's flag from its previous message, if any.
    pub(crate) fn heard(&self, peer: Peer, before: Option<LatestSessionFlag>) -> LatestSessionFlag {
        let is_first = before.is_none();
        let presence = before.unwrap_or_else(|| LatestSessionFlag(Arc::default()));
        let (machine, ip) = (peer.queue_manager, peer.address.ip().to_canonical());
        let mut book = self.book.lock();
        let known = book.remove(machine);
        let is_connected = known.as_ref().is_some_and(LastKnownAddress::is_connected);
        let (previous, stored) = known.map_or((None, None), |known| {
            known.latest.store(false, Ordering::Relaxed);
            (Some(known.ip), known.stored)
        });
        presence.0.store(true, Ordering::Relaxed);
        if machine.is_null() {
            return presence;
        }
        // Two machines that alternate under one GUID must not cause a write for each message.
        let is_written = stored != Some(ip) && (is_first || !is_connected);
        let latest = Arc::clone(&presence.0);
        let stored = if is_written { Some(ip) } else { stored };
        let forgotten = book.enter(machine, LastKnownAddress { ip, stored, latest });
        drop(book);
        let notes: Vec<_> = is_written
            .then(|| note(machine, Some(ip)))
            .into_iter()
            .chain(forgotten.map(|machine| note(machine, None)))
            .collect();
        if !notes.is_empty() {
            // Not awaited: an address lost in a crash is learned again from the next session.
            drop(self.store.note(notes));
        }
        // A machine that is still connected from its old address is logged as `duplicate_queue_manager` instead.
        if let Some(previous) = previous.filter(|previous| *previous != ip && !is_connected) {
            tracing::info!(
                event = "machine_moved", source_machine = %machine, peer = %peer, previous = %previous,
                "a machine now sends from a new address; messages for it go there"
            );
        }
        presence
    }

    /// Returns the address that a machine last sent from.
    pub(crate) fn ip_of(&self, machine: Guid) -> Option<IpAddr> {
        self.book.lock().machines.peek(&machine).map(|known| known.ip)
    }
}

impl AddressCache {
    fn new(most: usize) -> Self {
        Self { most, machines: LruCache::unbounded(), networks: HashMap::new() }
    }

    fn remove(&mut self, machine: Guid) -> Option<LastKnownAddress> {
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

    /// Inserts a machine as the most recently seen. Returns the evicted machine, if that must be deleted from the
    /// store.
    fn enter(&mut self, machine: Guid, last_known: LastKnownAddress) -> Option<Guid> {
        self.remove(machine);
        let network = network(last_known.ip);
        let own = self.networks.get(&network);
        let free = self.most.saturating_sub(self.machines.len());
        let quietest = if own.map_or(0, LruCache::len) >= free {
            let own = own.and_then(|own| own.peek_lru()).map(|(machine, ())| *machine);
            own.or_else(|| self.machines.peek_lru().map(|(machine, _)| *machine))
        } else {
            None
        };
        let forgotten = quietest.and_then(|quietest| self.remove(quietest).map(|known| (quietest, known)));
        self.machines.put(machine, last_known);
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
    Note::new(NoteCategory::Machine, &machine.to_wire(), value)
}

/// Decodes a stored entry. Returns `None` for another format version; the address is then learned again.
fn decode(key: &[u8], value: &[u8]) -> Option<(Guid, IpAddr)> {
    let machine = Guid::from_wire(key.try_into().ok()?);
    let (&VERSION, ip) = value.split_first()? else { return None };
    let ip: [u8; 16] = ip.try_into().ok()?;
    Some((machine, IpAddr::V6(Ipv6Addr::from(ip)).to_canonical()))
}

#[cfg(test)]
mod tests {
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

    /// Waits for pending writes, and returns the stored addresses.
    async fn stored(store: &Store) -> Vec<(Guid, IpAddr)> {
        store.note(Vec::new()).await.unwrap();
        let rows = store.notes(NoteCategory::Machine).unwrap();
        rows.iter().map(|(key, value)| decode(key, value).unwrap()).collect()
    }

    fn ip(host: u8) -> IpAddr {
        [10, 0, 0, host].into()
    }

    #[tokio::test]
    async fn a_changed_address_survives_a_restart() {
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

    /// Two machines alternate under one GUID: the latest sender wins, and each session causes one write.
    #[tokio::test]
    async fn alternating_sessions_write_their_address_once_each() {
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

    /// A peer that keeps claiming new GUIDs gets half of the free entries, and then evicts only its own.
    #[test]
    fn an_address_evicts_only_its_own_machines() {
        let mut book = AddressCache::new(100);
        let mut enter = |machine: u32, host| book.enter(guid(machine), LastKnownAddress::new(ip(host), Some(ip(host))));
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
