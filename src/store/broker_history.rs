//! Duplicate detection for messages from brokers: keeps the keys of the last 100,000, in arrival order. That is enough
//! because a broker redelivers only recent, unsettled messages.
//!
//! The keys are unordered digests, so they are stored under serial numbers: a batch then only appends to the table.

use std::collections::{HashMap, VecDeque};

/// Digest that identifies a message received from a broker.
pub(crate) type BrokerMessageDigest = [u8; 16];

/// Number of keys to remember.
const KEPT: usize = 100_000;
/// Extra keys allowed before the oldest are evicted in bulk.
const SLACK: usize = 4_096;

#[derive(Debug, Default)]
pub(super) struct BrokerHistory {
    numbers: HashMap<BrokerMessageDigest, u64>,
    keys: VecDeque<(u64, BrokerMessageDigest)>,
    next: u64,
    /// First serial number that is not yet on disk.
    unsaved: u64,
    /// Rows below this number are deleted in the next commit.
    dropped_below: Option<u64>,
}

impl BrokerHistory {
    /// Loads one row. Rows must be loaded in key order.
    pub(super) fn load(&mut self, number: u64, key: BrokerMessageDigest) {
        self.numbers.insert(key, number);
        self.keys.push_back((number, key));
        self.next = number.saturating_add(1);
        self.unsaved = self.next;
    }

    /// Returns the number of rows.
    pub(super) fn rows(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn knows(&self, key: &BrokerMessageDigest) -> bool {
        self.numbers.contains_key(key)
    }

    pub(super) fn remember(&mut self, key: BrokerMessageDigest) {
        let number = self.next;
        self.next += 1;
        self.numbers.insert(key, number);
        self.keys.push_back((number, key));
        if self.keys.len() > KEPT + SLACK {
            while self.keys.len() > KEPT {
                let Some((number, key)) = self.keys.pop_front() else { break };
                // Keep a key that was recorded again later.
                if self.numbers.get(&key) == Some(&number) {
                    self.numbers.remove(&key);
                }
            }
            self.dropped_below = self.keys.front().map(|(number, _)| *number);
        }
    }

    pub(super) const fn is_changed(&self) -> bool {
        self.unsaved < self.next
    }

    /// Returns the rows to insert.
    pub(super) fn added(&self) -> impl Iterator<Item = (u64, &BrokerMessageDigest)> {
        let count = usize::try_from(self.next - self.unsaved).unwrap_or(usize::MAX).min(self.keys.len());
        self.keys.range(self.keys.len() - count..).map(|(number, key)| (*number, key))
    }

    /// Returns the number below which rows must be deleted.
    pub(super) const fn dropped_below(&self) -> Option<u64> {
        self.dropped_below
    }

    /// Marks all changes as committed.
    pub(super) const fn saved(&mut self) {
        self.unsaved = self.next;
        self.dropped_below = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(n: usize) -> BrokerMessageDigest {
        (n as u128).to_be_bytes()
    }

    #[test]
    fn the_last_100_000_keys_are_kept_in_memory_and_on_disk() {
        let mut history = BrokerHistory::default();
        let mut disk = std::collections::BTreeMap::new();
        for n in 0..250_000 {
            assert!(!history.knows(&key(n)));
            history.remember(key(n));
            if n % 100 == 0 {
                disk.extend(history.added().map(|(number, key)| (number, *key)));
                if let Some(below) = history.dropped_below() {
                    disk = disk.split_off(&below);
                }
                history.saved();
                assert!(!history.is_changed());
            }
        }
        assert!((250_000 - KEPT..250_000).all(|n| history.knows(&key(n))));
        assert!(!history.knows(&key(100_000)));
        disk.extend(history.added().map(|(number, key)| (number, *key)));
        let mut loaded = BrokerHistory::default();
        for (number, key) in disk {
            loaded.load(number, key);
        }
        assert!((0..250_000).all(|n| loaded.knows(&key(n)) == history.knows(&key(n)) || n < 250_000 - KEPT));
        assert_eq!(loaded.next, history.next);
    }

    #[test]
    fn a_repeated_key_is_refreshed() {
        let mut history = BrokerHistory::default();
        history.remember(key(1));
        (0..KEPT - 10).for_each(|n| history.remember(key(n + 10)));
        history.remember(key(1));
        (0..SLACK + 20).for_each(|n| history.remember(key(n + 1_000_000)));
        assert!(history.knows(&key(1)));
        assert!(!history.knows(&key(10)));
    }
}
