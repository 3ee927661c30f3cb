//! The parsed and indexed contents of a directory file.

use std::collections::HashMap;
use std::sync::Arc;

use msmq::wire::{Guid, Sid};

use super::super::{CertificateDigest, Machine, PathName, Queue, User, digest};
use crate::config::names::queue_name::folded;

/// Immutable, indexed contents of a directory file.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    users: Vec<Arc<User>>,
    machines: Vec<Arc<Machine>>,
    queues: Vec<Arc<Queue>>,
    user_of_sid: HashMap<Sid, usize>,
    user_of_certificate: HashMap<CertificateDigest, usize>,
    machine_of_guid: HashMap<Guid, usize>,
    machine_of_name: HashMap<String, usize>,
    queue_of_guid: HashMap<Guid, usize>,
    queue_of_path: HashMap<String, usize>,
}

impl Snapshot {
    /// Indexes the entries. If keys collide the first entry wins; the parser rejects such files anyway.
    pub(super) fn new(users: Vec<User>, machines: Vec<Machine>, queues: Vec<Queue>) -> Self {
        let mut snapshot = Self::default();
        for (index, user) in users.iter().enumerate() {
            snapshot.user_of_sid.entry(user.sid.clone()).or_insert(index);
            for certificate in &user.certificates {
                snapshot.user_of_certificate.entry(digest(certificate)).or_insert(index);
            }
        }
        for (index, machine) in machines.iter().enumerate() {
            snapshot.machine_of_guid.entry(machine.guid).or_insert(index);
            snapshot.machine_of_name.entry(machine.name.to_lowercase()).or_insert(index);
        }
        for (index, queue) in queues.iter().enumerate() {
            if let Some(guid) = queue.guid {
                snapshot.queue_of_guid.entry(guid).or_insert(index);
            }
            snapshot.queue_of_path.entry(folded(&queue.path)).or_insert(index);
        }
        snapshot.users = users.into_iter().map(Arc::new).collect();
        snapshot.machines = machines.into_iter().map(Arc::new).collect();
        snapshot.queues = queues.into_iter().map(Arc::new).collect();
        snapshot
    }

    /// Returns whether there are no users, machines or queues.
    pub const fn is_empty(&self) -> bool {
        self.users.is_empty() && self.machines.is_empty() && self.queues.is_empty()
    }

    /// All users, in the order of the file.
    pub fn users(&self) -> &[Arc<User>] {
        &self.users
    }

    /// All machines, in the order of the file.
    pub fn machines(&self) -> &[Arc<Machine>] {
        &self.machines
    }

    /// All queues, in the order of the file.
    pub fn queues(&self) -> &[Arc<Queue>] {
        &self.queues
    }

    /// Finds a user by security identifier.
    pub fn user_by_sid(&self, sid: &Sid) -> Option<&Arc<User>> {
        self.users.get(*self.user_of_sid.get(sid)?)
    }

    /// Finds the user for whom a certificate is registered.
    pub fn user_by_certificate(&self, digest: CertificateDigest) -> Option<&Arc<User>> {
        self.users.get(*self.user_of_certificate.get(&digest)?)
    }

    /// Finds a machine by its queue manager's GUID.
    pub fn machine_by_guid(&self, guid: Guid) -> Option<&Arc<Machine>> {
        self.machines.get(*self.machine_of_guid.get(&guid)?)
    }

    /// Finds a machine by computer name, ignoring case.
    pub fn machine_by_name(&self, name: &str) -> Option<&Arc<Machine>> {
        self.machines.get(*self.machine_of_name.get(&name.to_lowercase())?)
    }

    /// Finds a queue by GUID.
    pub fn queue_by_guid(&self, guid: Guid) -> Option<&Arc<Queue>> {
        self.queues.get(*self.queue_of_guid.get(&guid)?)
    }

    /// Finds a queue by path name.
    pub fn queue_by_path(&self, path: &PathName) -> Option<&Arc<Queue>> {
        self.queues.get(*self.queue_of_path.get(&folded(path))?)
    }
}
