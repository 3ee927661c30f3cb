//! The machines that send messages: when each was last heard, and what it is called.

mod names;
mod stored;

use std::cmp::Reverse;
use std::collections::HashSet;
use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::sync::Arc;

use lru::LruCache;
use msmq::wire::{Guid, SenderId, Sid, UserMessage};
use parking_lot::Mutex;

pub(crate) use self::names::Names;
use crate::directory::{CertificateDigest, digest};

/// The most machines that are listed with an accepted message.
pub(crate) const MAX_SENDERS: usize = 20_000;
/// The most further machines, of which no message was accepted. A peer can claim any GUID, so they displace only each other.
pub(crate) const MAX_STRANGERS: NonZeroUsize = NonZeroUsize::new(1000).unwrap();
/// The most routes that are listed for one machine.
const MAX_ROUTES: usize = 16;
/// How many machines with a name are passed over to find one that can make room.
const MAX_SPARED: usize = 64;

/// The list of senders.
#[derive(Debug)]
pub(crate) struct Senders {
    pub(crate) names: Names,
    table: Mutex<Table>,
}

#[derive(Debug)]
struct Table {
    senders: LruCache<Guid, Sender>,
    strangers: LruCache<Guid, Sender>,
    /// The senders that have left the list, and are still in the store.
    removed: Vec<Guid>,
}

/// One machine. Cheap to clone, so that a reader of the list does not hold up messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sender {
    /// Where its last accepted message came from; `None` if all were pulled.
    pub(crate) address: Option<IpAddr>,
    /// When its last message was accepted, in Unix seconds.
    pub(crate) last_message: Option<u64>,
    /// Its messages since the start.
    pub(crate) accepted: u64,
    pub(crate) failed: u64,
    pub(crate) details: Arc<SenderDetails>,
    is_stored: bool,
}

/// What rarely changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SenderDetails {
    pub(crate) routes: Vec<String>,
    pub(crate) signer: Option<Signer>,
    /// Its name in Active Directory, which must be known during an outage too.
    pub(crate) directory_name: Option<String>,
}

/// Who has signed a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Signer {
    /// The user for whom the directory has the certificate.
    pub(crate) user: Option<Sid>,
    pub(crate) certificate: CertificateDigest,
}

impl Signer {
    /// `is_registered` says whether the directory has the message's certificate for its sender.
    pub(crate) fn of(message: &UserMessage, is_registered: bool) -> Option<Self> {
        let security = message.security.as_ref()?;
        let user =
            if let (true, Ok(SenderId::Sid(sid))) = (is_registered, security.sender()) { Some(sid) } else { None };
        Some(Self { user, certificate: digest(&security.sender_certificate.data) })
    }
}

impl Sender {
    fn add_route(&mut self, route: &str) {
        if !self.details.routes.iter().any(|known| known == route) {
            let routes = &mut Arc::make_mut(&mut self.details).routes;
            routes.drain(..(routes.len() + 1).saturating_sub(MAX_ROUTES));
            routes.push(route.to_owned());
        }
    }

    fn set_signer(&mut self, signer: Signer) {
        if self.details.signer.as_ref() != Some(&signer) {
            (Arc::make_mut(&mut self.details).signer, self.is_stored) = (Some(signer), false);
        }
    }
}

impl Senders {
    fn new(names: Names) -> Self {
        let table =
            Table { senders: LruCache::unbounded(), strangers: LruCache::sparse(MAX_STRANGERS), removed: Vec::new() };
        Self { names, table: Mutex::new(table) }
    }

    /// Records a message that a route has accepted. A pulled one has no `address`.
    pub(crate) fn accepted(
        &self,
        machine: Guid,
        address: Option<IpAddr>,
        route: &str,
        signer: Option<Signer>,
        now: u64,
    ) {
        let note = |sender: &mut Sender| {
            sender.address = address.map(|address| address.to_canonical()).or(sender.address);
            (sender.last_message, sender.is_stored) = (Some(now), false);
            sender.accepted += 1;
            sender.add_route(route);
            if let Some(signer) = signer {
                sender.set_signer(signer);
            }
        };
        let mut table = self.table.lock();
        if let Some(sender) = table.senders.get_mut(&machine) {
            return note(sender);
        }
        let failed = table.strangers.pop(&machine).map_or(0, |stranger| stranger.failed);
        let mut sender = Sender { failed, ..Sender::default() };
        note(&mut sender);
        self.make_room(&mut table);
        table.senders.put(machine, sender);
    }

    /// Records the signer of a message that is verified only after it was accepted.
    pub(crate) fn verified(&self, machine: Guid, signer: Signer) {
        if let Some(sender) = self.table.lock().senders.peek_mut(&machine) {
            sender.set_signer(signer);
        }
    }

    /// Records a message that has failed. It proves nothing about its machine, so it changes only the count of a sender.
    pub(crate) fn failed(&self, machine: Guid, address: Option<IpAddr>, route: Option<&str>) {
        let mut table = self.table.lock();
        if let Some(sender) = table.senders.peek_mut(&machine) {
            sender.failed += 1;
            return;
        }
        let stranger = table.strangers.get_or_insert_mut(machine, Sender::default);
        stranger.address = address.map(|address| address.to_canonical()).or(stranger.address);
        stranger.failed += 1;
        if let Some(route) = route {
            stranger.add_route(route);
        }
    }

    /// Returns all machines, in no particular order.
    pub(crate) fn all(&self) -> Vec<(Guid, Sender)> {
        let table = self.table.lock();
        table.senders.iter().chain(&table.strangers).map(|(machine, sender)| (*machine, sender.clone())).collect()
    }

    /// Returns a machine's name, without asking anybody. `address` is where it is now, if that is known.
    pub(crate) fn name_of(&self, machine: Guid, address: Option<IpAddr>) -> Option<String> {
        let table = self.table.lock();
        let known = table.senders.peek(&machine).or_else(|| table.strangers.peek(&machine)).cloned();
        drop(table);
        let known = known.unwrap_or_default();
        self.names.of_sender(machine, &Sender { address: address.or(known.address), ..known })
    }

    /// Records what Active Directory calls a machine.
    pub(crate) fn set_directory_name(&self, machine: Guid, name: Option<String>) {
        let mut table = self.table.lock();
        if let Some(sender) = table.senders.peek_mut(&machine).filter(|sender| sender.details.directory_name != name) {
            (Arc::make_mut(&mut sender.details).directory_name, sender.is_stored) = (name, false);
        }
    }

    /// Removes the machines whose last message was before `time`, except for the latest of each name. The others are
    /// the former GUIDs of a reinstalled machine.
    pub(crate) fn forget_silent_since(&self, time: u64) {
        let is_silent = |sender: &Sender| sender.last_message.is_some_and(|last| last < time);
        let (mut all, mut names) = (self.all(), HashSet::new());
        all.sort_unstable_by_key(|(_, sender)| Reverse(sender.last_message));
        all.retain(|(machine, sender)| !self.names.of_sender(*machine, sender).is_some_and(|name| names.insert(name)));
        for (machine, _) in all.into_iter().filter(|(_, sender)| is_silent(sender)) {
            let mut table = self.table.lock();
            if table.senders.peek(&machine).is_some_and(is_silent) {
                table.senders.pop(&machine);
                table.removed.push(machine);
            }
        }
    }

    /// Removes the machine without a name that has been silent longest, if the list is full.
    fn make_room(&self, table: &mut Table) {
        if table.senders.len() < MAX_SENDERS {
            return;
        }
        for _ in 0..MAX_SPARED {
            match table.senders.peek_lru() {
                Some((&machine, sender)) if self.names.of_sender(machine, sender).is_some() => {
                    table.senders.promote(&machine);
                }
                _ => break,
            }
        }
        // Beyond this limit, the next start removes what is left in the store.
        let has_room = table.removed.len() < MAX_SENDERS;
        table.removed.extend(table.senders.pop_lru().map(|(machine, _)| machine).filter(|_| has_room));
    }
}

#[cfg(test)]
mod tests;
