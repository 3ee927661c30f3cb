//! The names of machines and users, as far as they are known without asking a server.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::sync::Arc;

use lru::LruCache;
use msmq::wire::{Guid, Sid};
use parking_lot::Mutex;

use super::{MAX_SENDERS, Sender};
use crate::directory::Directory;
use crate::directory::file::Snapshot;

const MAX_USERS: NonZeroUsize = NonZeroUsize::new(MAX_SENDERS).unwrap();

#[derive(Debug)]
pub(crate) struct Names {
    own: Guid,
    directory: Option<Arc<dyn Directory>>,
    addresses: Mutex<NamedAddresses>,
    /// The names that Active Directory has given.
    users: Mutex<LruCache<Sid, String>>,
}

/// `[addresses]`, with its host names resolved.
#[derive(Debug, Default)]
struct NamedAddresses {
    by_name: BTreeMap<String, Vec<IpAddr>>,
    /// `None` for an address that several machines share.
    by_address: HashMap<IpAddr, Option<String>>,
}

impl Names {
    /// `own` is the bridge's GUID.
    pub(crate) fn new(own: Guid, directory: Option<Arc<dyn Directory>>) -> Self {
        Self { own, directory, addresses: Mutex::default(), users: Mutex::new(LruCache::sparse(MAX_USERS)) }
    }

    /// Returns the name that the directory has for the GUID, or else the one that `[addresses]` has for the address.
    pub(crate) fn of_sender(&self, machine: Guid, sender: &Sender) -> Option<String> {
        let listed = self.listed().and_then(|file| Some(file.machine_by_guid(machine)?.name.clone()));
        let of_address = || self.addresses.lock().by_address.get(&sender.address?.to_canonical()).cloned()?;
        listed
            .or_else(|| sender.details.directory_name.clone().filter(|_| self.external().is_some()))
            .or_else(of_address)
    }

    pub(crate) fn of_user(&self, sid: &Sid) -> Option<String> {
        match self.listed() {
            Some(file) => Some(file.user_by_sid(sid)?.name.clone()),
            None => self.users.lock().peek(sid).cloned(),
        }
    }

    /// Returns up to `most` machines of `[addresses]`, and as many of the directory file, which has their GUIDs.
    pub(crate) fn configured(&self, most: usize) -> Vec<(String, Option<Guid>)> {
        let file = self.listed();
        let listed = file.iter().flat_map(|file| file.machines()).filter(|machine| machine.guid != self.own);
        let mut machines: Vec<_> =
            listed.take(most).map(|machine| (machine.name.clone(), Some(machine.guid))).collect();
        machines.extend(self.addresses.lock().by_name.keys().take(most).map(|name| (name.clone(), None)));
        machines
    }

    /// Replaces `[addresses]`. A machine whose host names have not resolved has `None`, and keeps its addresses.
    pub(crate) fn set_addresses(&self, machines: impl IntoIterator<Item = (String, Option<Vec<IpAddr>>)>) {
        let mut current = self.addresses.lock();
        let mut next = NamedAddresses::default();
        for (name, addresses) in machines {
            let addresses = addresses.or_else(|| current.by_name.remove(&name)).unwrap_or_default();
            for address in &addresses {
                let owner = next.by_address.entry(address.to_canonical()).or_insert_with(|| Some(name.clone()));
                owner.take_if(|other| *other != name);
            }
            next.by_name.insert(name, addresses);
        }
        *current = next;
    }

    pub(crate) fn set_user(&self, sid: Sid, name: String) {
        self.users.lock().put(sid, name);
    }

    /// Returns the directory if its names have to be asked for.
    pub(crate) fn external(&self) -> Option<&dyn Directory> {
        self.directory.as_deref().filter(|directory| directory.is_kept_elsewhere())
    }

    fn listed(&self) -> Option<Arc<Snapshot>> {
        self.directory.as_ref()?.in_memory()
    }
}
