//! Checks what the broker receives.

use std::collections::BTreeMap;

/// A message's lookup id.
pub(super) type Id = u64;

/// Returns as much of a packet as Windows needs to see its priority.
pub(super) fn packet(priority: u8) -> Vec<u8> {
    [&[0x10, 0, priority, 0], b"LIOR".as_slice()].concat()
}

#[derive(Debug)]
struct Record {
    priority: u8,
    copies: usize,
    unmarked_copies: usize,
}

#[derive(Debug)]
pub(super) struct Audit {
    messages: BTreeMap<Id, Record>,
    promises_order: bool,
}

impl Audit {
    pub(super) const fn new(promises_order: bool) -> Self {
        Self { messages: BTreeMap::new(), promises_order }
    }

    pub(super) fn sent(&mut self, id: Id, priority: u8) {
        self.messages.insert(id, Record { priority, copies: 0, unmarked_copies: 0 });
    }

    pub(super) fn priority(&self, id: Id) -> u8 {
        self.messages[&id].priority
    }

    pub(super) fn has_arrived(&self, id: Id) -> bool {
        self.messages[&id].copies > 0
    }

    pub(super) fn arrived(&mut self, id: Id, is_marked: bool) {
        let priority = self.priority(id);
        let overtaken = self.messages.range(..id).find(|(_, it)| it.priority >= priority && it.copies == 0);
        assert!(!self.promises_order || overtaken.is_none(), "{id} overtook {overtaken:?}");
        let record = self.messages.get_mut(&id).unwrap();
        record.copies += 1;
        record.unmarked_copies += usize::from(!is_marked);
        assert!(record.unmarked_copies <= 1, "{id} was repeated without a mark");
    }

    pub(super) fn check_all_arrived(&self) {
        let lost = self.messages.iter().find(|(_, record)| record.copies == 0);
        assert!(lost.is_none(), "lost {lost:?}");
    }
}
