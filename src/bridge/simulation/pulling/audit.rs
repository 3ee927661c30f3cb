//! Checks what the broker receives, and what became of the other messages.

use std::collections::{BTreeMap, BTreeSet};

use crate::bridge::simulation::balance::{Place, check_balance};

/// A message's lookup id.
pub(super) type Id = u64;

/// Returns as much of a packet as Windows needs to see its priority.
pub(super) fn packet(priority: u8) -> Vec<u8> {
    [&[0x10, 0, priority, 0], b"LIOR".as_slice()].concat()
}

#[derive(Debug)]
struct Record {
    priority: u8,
    /// The route does not admit it.
    is_refused: bool,
    copies: usize,
    unmarked_copies: usize,
}

impl Record {
    const fn is_owed(&self) -> bool {
        self.copies == 0 && !self.is_refused
    }
}

#[derive(Debug)]
pub(super) struct Audit {
    messages: BTreeMap<Id, Record>,
    promises_order: bool,
    /// The messages that Windows has deleted.
    pub(super) deleted: Vec<Id>,
    pub(super) purged: BTreeSet<Id>,
}

impl Audit {
    pub(super) const fn new(promises_order: bool) -> Self {
        Self { messages: BTreeMap::new(), promises_order, deleted: Vec::new(), purged: BTreeSet::new() }
    }

    pub(super) fn sent(&mut self, id: Id, priority: u8, is_refused: bool) {
        self.messages.insert(id, Record { priority, is_refused, copies: 0, unmarked_copies: 0 });
    }

    pub(super) fn priority(&self, id: Id) -> u8 {
        self.messages[&id].priority
    }

    pub(super) fn is_refused(&self, id: Id) -> bool {
        self.messages[&id].is_refused
    }

    /// Returns where a message is, if it has left the bridges.
    pub(super) fn find(&self, id: Id) -> Option<Place> {
        if self.messages[&id].copies > 0 {
            Some(Place::Delivered)
        } else {
            self.purged.contains(&id).then_some(Place::Discarded)
        }
    }

    /// Asserts the balance. `on_disk` looks for a message in the bridges' stores.
    pub(super) fn check_accounts(&self, on_disk: impl Fn(Id) -> Option<Place>) {
        check_balance(self.deleted.iter().copied(), |id| self.find(id).or_else(|| on_disk(id)));
    }

    pub(super) fn arrived(&mut self, id: Id, is_marked: bool) {
        let priority = self.priority(id);
        let overtaken = self.messages.range(..id).find(|(_, it)| it.is_owed() && it.priority >= priority);
        assert!(!self.promises_order || overtaken.is_none(), "{id} overtook {overtaken:?}");
        let record = self.messages.get_mut(&id).unwrap();
        record.copies += 1;
        record.unmarked_copies += usize::from(!is_marked);
        assert!(record.unmarked_copies <= 1, "{id} was repeated without a mark");
    }

    pub(super) fn check_all_arrived(&self) {
        let lost = self.messages.iter().find(|(_, record)| record.is_owed());
        assert!(lost.is_none(), "lost {lost:?}");
    }
}
