//! The foreign computers that the bridge stands in for, by name and by GUID.
//!
//! In the store, the queues of such a computer begin with its name: `warehouse\private$\orders`.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use msmq::wire::{DirectName, Guid, Protocol};
use parking_lot::Mutex;

use super::registered::{DirectoryQueueIds, QueueIdRecords};
use crate::config::{ForeignComputer, ForeignComputers};
use crate::directory::{Directory, optional_machine};

#[derive(Debug)]
pub(crate) struct ForeignComputerEntry {
    pub(crate) config: ForeignComputer,
    /// The computer's name followed by a backslash. Also the key of its stored record, which cannot collide with a
    /// queue name.
    pub(crate) prefix: String,
    /// The configured or derived GUID. Senders may also use the one in the directory.
    pub(crate) guid: Guid,
    /// The directory's GUID that was last reported as wrong.
    reported: Mutex<Option<Guid>>,
}

/// The configured foreign computers, indexed by name and GUID. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct ForeignComputerTable {
    by_name: Arc<BTreeMap<String, Arc<ForeignComputerEntry>>>,
    by_guid: Arc<HashMap<Guid, Arc<ForeignComputerEntry>>>,
    records: QueueIdRecords,
}

/// Returns the [`ForeignComputerEntry::prefix`] of a queue name in the store; empty for the bridge's own queues.
pub(in crate::bridge) fn prefix_of(queue: &str) -> &str {
    queue.split_inclusive('\\').next().filter(|first| first.ends_with('\\') && *first != "private$\\").unwrap_or("")
}

impl ForeignComputerEntry {
    /// Returns the GUID that senders use: the configured one, else the directory's, else the derived one.
    pub(super) fn current_guid(&self, records: &QueueIdRecords) -> Guid {
        self.config.guid.or_else(|| records.guid_of(&self.prefix)).unwrap_or(self.guid)
    }
}

impl ForeignComputerTable {
    pub(super) fn new(configured: &ForeignComputers, own: Guid, records: QueueIdRecords) -> Self {
        let computer = |config: &ForeignComputer| {
            let (prefix, guid) = (format!("{}\\", config.name), config.guid_at(own));
            Arc::new(ForeignComputerEntry { config: config.clone(), prefix, guid, reported: Mutex::default() })
        };
        let all: Vec<_> = configured.iter().map(computer).collect();
        Self {
            by_guid: Arc::new(all.iter().map(|computer| (computer.guid, Arc::clone(computer))).collect()),
            by_name: Arc::new(all.into_iter().map(|computer| (computer.config.name.clone(), computer)).collect()),
            records,
        }
    }

    pub(super) fn named(&self, name: &str) -> Option<&Arc<ForeignComputerEntry>> {
        self.by_name.get(name)
    }

    /// Returns the computer that a direct name refers to, ignoring any domain.
    pub(crate) fn of_direct(&self, name: &DirectName) -> Option<&Arc<ForeignComputerEntry>> {
        if self.by_name.is_empty() || !matches!(name.protocol, Protocol::Os | Protocol::Tcp) {
            return None;
        }
        self.named(&name.address.split('.').next()?.to_lowercase())
    }

    pub(crate) fn by_guid(&self, guid: Guid) -> Option<&Arc<ForeignComputerEntry>> {
        self.by_guid.get(&guid).or_else(|| self.named(self.records.queue_of_guid(guid)?.strip_suffix('\\')?))
    }

    pub(in crate::bridge) fn is_same(&self, other: &Self) -> bool {
        self.by_name.values().map(|it| &it.config).eq(other.by_name.values().map(|it| &it.config))
    }

    /// Adopts the GUIDs that the directory has, and keeps them in the store for when it is unreachable. Returns whether the
    /// directory answered for every computer.
    pub(in crate::bridge) async fn learn_guids(&self, directory: &dyn Directory) -> bool {
        let mut is_complete = true;
        for computer in self.by_name.values() {
            match optional_machine(directory, &computer.config.name).await {
                Ok(Some(machine)) => self.learn(computer, machine.guid),
                Ok(None) => {}
                // The directory logs its own failures.
                Err(_) => is_complete = false,
            }
        }
        // The write starts at once, and a failed one is repeated with the next.
        drop(self.records.save());
        is_complete
    }

    fn learn(&self, computer: &ForeignComputerEntry, guid: Guid) {
        let Some(reason) = computer.config.guid_conflict(guid) else {
            let guid = computer.config.guid.is_none().then_some(guid);
            return self.records.learn(
                &computer.prefix,
                DirectoryQueueIds { shown_as: &computer.config.name, guid, private_id: None },
            );
        };
        if computer.reported.lock().replace(guid) != Some(guid) {
            tracing::warn!(event = "guid_differs", reason = %reason, "the directory lists a different GUID for a \
                foreign computer than the bridge uses for it -> do what the field \"reason\" says");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_queues_of_foreign_computers_have_a_prefix() {
        let queues = ["orders", r"private$\orders", r"warehouse\orders", r"warehouse\private$\orders"];
        assert_eq!(queues.map(prefix_of), ["", "", r"warehouse\", r"warehouse\"]);
    }
}
