//! The requests that await or have had a reply, bounded in number and time. No I/O and no clock.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::store::{CorrelationKey, Note, RequestRecord, Requester};

/// The most requests that the table holds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) unanswered: usize,
    /// Answered requests stay for further replies, and for a reply that is published again. They have their own limit,
    /// so that a busy service does not displace the requests of a slow one.
    pub(super) answered: usize,
}

/// The numbers of unanswered requests that were removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Forgotten {
    pub(super) expired: u64,
    pub(super) displaced: u64,
}

#[derive(Debug)]
pub(super) struct RequestTable {
    limits: Limits,
    records: BTreeMap<u64, RequestRecord>,
    /// Requests share a key only if the same reply suits them all, or if they are replies to one request from Windows.
    by_key: BTreeSet<(CorrelationKey, u64)>,
    /// The keys that requests with different addresses have shared, until the last of them is gone.
    ambiguous: BTreeSet<CorrelationKey>,
    by_expiry: BTreeSet<(u64, u64)>,
    unanswered: BTreeSet<u64>,
    /// In the order of their first replies. May list records that have expired since.
    answered: VecDeque<u64>,
    /// The records that differ from the disk.
    changed: BTreeSet<u64>,
    forgotten: Forgotten,
    next_number: u64,
}

impl RequestTable {
    /// Builds the table from the store's records. Damaged ones are scheduled for removal.
    pub(super) fn recover(stored: Vec<Result<RequestRecord, u64>>, limits: Limits) -> Self {
        let mut table = Self {
            limits,
            records: BTreeMap::new(),
            by_key: BTreeSet::new(),
            ambiguous: BTreeSet::new(),
            by_expiry: BTreeSet::new(),
            unanswered: BTreeSet::new(),
            answered: VecDeque::new(),
            changed: BTreeSet::new(),
            forgotten: Forgotten::default(),
            next_number: 0,
        };
        for record in stored {
            match record {
                Ok(record) => table.insert(record),
                Err(number) => drop(table.changed.insert(number)),
            }
        }
        table
    }

    /// Returns whether `key` identifies a request whose reply needs another correlation id, or another address. Answered
    /// requests count, because a service may reply again.
    pub(super) fn is_taken(&self, key: &CorrelationKey, requester: &Requester, is_by_reply_to: bool) -> bool {
        self.find(key).is_some_and(|record| {
            if is_by_reply_to && self.is_ambiguous(key) {
                return true;
            }
            let other = &record.requester;
            match (record.is_by_reply_to, is_by_reply_to) {
                (true, true) => other != requester,
                // Their routes decide the address.
                (false, false) => {
                    (&other.correlation_id, other.id_type) != (&requester.correlation_id, requester.id_type)
                }
                _ => true,
            }
        })
    }

    /// Adds a request. The caller stores the returned record.
    pub(super) fn add(
        &mut self,
        keys: [CorrelationKey; 2],
        requester: Requester,
        is_by_reply_to: bool,
        expires: u64,
    ) -> RequestRecord {
        let record =
            RequestRecord { number: self.next_number, keys, expires, is_answered: false, is_by_reply_to, requester };
        self.insert(record.clone());
        record
    }

    /// Adds a second record of the request with the key `known`. Only the first counts as unanswered.
    pub(super) fn add_key(&mut self, known: &CorrelationKey, key: CorrelationKey) {
        let Some(first) = self.find(known).cloned() else { return };
        self.changed.insert(self.next_number);
        self.insert(RequestRecord { number: self.next_number, keys: [key; 2], is_answered: true, ..first });
    }

    /// Returns the latest request with this key.
    pub(super) fn find(&self, key: &CorrelationKey) -> Option<&RequestRecord> {
        self.with_key(key).next()
    }

    /// Returns whether the requests with this key may have different addresses.
    pub(super) fn is_ambiguous(&self, key: &CorrelationKey) -> bool {
        self.ambiguous.contains(key)
    }

    fn with_key(&self, key: &CorrelationKey) -> impl Iterator<Item = &RequestRecord> {
        self.by_key.range((*key, 0)..=(*key, u64::MAX)).rev().filter_map(|(_, number)| self.records.get(number))
    }

    pub(super) fn mark_answered(&mut self, number: u64) {
        if let Some(record) = self.records.get_mut(&number).filter(|record| !record.is_answered) {
            record.is_answered = true;
            self.unanswered.remove(&number);
            self.answered.push_back(number);
            self.changed.insert(number);
            self.enforce_limits();
        }
    }

    /// Removes the requests that have expired at `now`. Returns what was forgotten since the last call.
    pub(super) fn expire(&mut self, now: u64) -> Forgotten {
        while let Some(&(_, number)) = self.by_expiry.first().filter(|(expires, _)| *expires < now) {
            self.forgotten.expired += u64::from(self.unanswered.contains(&number));
            self.discard(number);
        }
        std::mem::take(&mut self.forgotten)
    }

    /// Returns the changed records, and the notes that bring the disk up to date.
    pub(super) fn take_changes(&mut self) -> (BTreeSet<u64>, Vec<Note>) {
        let changed = std::mem::take(&mut self.changed);
        let note = |number: &u64| {
            self.records.get(number).map_or_else(|| RequestRecord::removal(*number), RequestRecord::note)
        };
        let notes = changed.iter().map(note).collect();
        (changed, notes)
    }

    /// Takes back changes that could not be written.
    pub(super) fn restore_changes(&mut self, changed: BTreeSet<u64>) {
        self.changed.extend(changed);
    }

    fn insert(&mut self, record: RequestRecord) {
        let number = record.number;
        self.next_number = self.next_number.max(number.saturating_add(1));
        for key in record.keys {
            let differs = |other: &RequestRecord| !other.is_by_reply_to || other.requester != record.requester;
            if self.find(&key).is_some_and(differs) {
                self.ambiguous.insert(key);
            }
        }
        self.by_key.extend(record.keys.map(|key| (key, number)));
        self.by_expiry.insert((record.expires, number));
        if record.is_answered {
            self.answered.push_back(number);
        } else {
            self.unanswered.insert(number);
        }
        self.records.insert(number, record);
        self.enforce_limits();
    }

    fn enforce_limits(&mut self) {
        while self.unanswered.len() > self.limits.unanswered
            && let Some(oldest) = self.unanswered.pop_first()
        {
            self.forgotten.displaced += 1;
            self.discard(oldest);
        }
        while self.answered.len() > self.limits.answered
            && let Some(oldest) = self.answered.pop_front()
        {
            self.discard(oldest);
        }
    }

    fn discard(&mut self, number: u64) {
        self.remove(number);
        self.changed.insert(number);
    }

    /// Removes a request from memory only, as is right for one that was never stored.
    pub(super) fn remove(&mut self, number: u64) {
        let Some(record) = self.records.remove(&number) else { return };
        self.by_expiry.remove(&(record.expires, number));
        self.unanswered.remove(&number);
        for key in record.keys {
            self.by_key.remove(&(key, number));
            if self.find(&key).is_none() {
                self.ambiguous.remove(&key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits = Limits { unanswered: 3, answered: 2 };

    fn requester(name: &str) -> Requester {
        Requester::new(Some(name), Some("7")).unwrap()
    }

    fn add(table: &mut RequestTable, id: u8, expires: u64) -> u64 {
        table.add([[id; 20]; 2], requester("a"), false, expires).number
    }

    fn known(table: &RequestTable) -> Vec<u8> {
        (0..=u8::MAX).filter(|id| table.find(&[*id; 20]).is_some()).collect()
    }

    #[test]
    fn answered_requests_do_not_displace_unanswered_ones() {
        let mut table = RequestTable::recover(Vec::new(), LIMITS);
        let slow = add(&mut table, 1, 9);
        for id in 2..100 {
            let number = add(&mut table, id, 9);
            table.mark_answered(number);
        }
        assert_eq!((known(&table), table.expire(0)), (vec![1, 98, 99], Forgotten::default()));
        table.mark_answered(slow);
        assert_eq!(known(&table), [1, 99]);
    }

    #[test]
    fn the_oldest_unanswered_request_is_displaced_and_counted() {
        let mut table = RequestTable::recover(Vec::new(), LIMITS);
        for id in 1..=5 {
            add(&mut table, id, 100 - u64::from(id));
        }
        assert_eq!((known(&table), table.expire(0)), (vec![3, 4, 5], Forgotten { expired: 0, displaced: 2 }));
        assert_eq!(table.take_changes().1, [0, 1].map(RequestRecord::removal));
    }

    #[test]
    fn requests_expire_at_their_own_time_and_leave_nothing_behind() {
        let mut table = RequestTable::recover(Vec::new(), LIMITS);
        let [_, answered, _] = [(1, 30), (2, 10), (3, 10)].map(|(id, expires)| add(&mut table, id, expires));
        table.mark_answered(answered);
        assert_eq!((table.expire(10), known(&table)), (Forgotten::default(), vec![1, 2, 3]));
        assert_eq!((table.expire(11), known(&table)), (Forgotten { expired: 1, displaced: 0 }, vec![1]));
        table.expire(31);
        assert!(table.records.is_empty() && table.by_key.is_empty() && table.by_expiry.is_empty());
        let (changed, notes) = table.take_changes();
        assert_eq!(notes, [0, 1, 2].map(RequestRecord::removal));
        assert_eq!(table.take_changes().1, []);
        table.restore_changes(changed);
        assert_eq!(table.take_changes().1, notes);
    }

    #[test]
    fn a_key_stays_taken_while_any_of_its_requests_is_remembered() {
        let (mut table, shared) = (RequestTable::recover(Vec::new(), LIMITS), [9; 20]);
        let first = table.add([[1; 20], shared], requester("a"), true, 50).number;
        assert!(table.is_taken(&shared, &requester("b"), true) && !table.is_taken(&shared, &requester("a"), true));
        table.add([[2; 20], shared], requester("a"), true, 5);
        table.expire(6);
        table.mark_answered(first);
        assert!(table.is_taken(&shared, &requester("b"), true) && table.is_taken(&shared, &requester("b"), false));
        table.expire(51);
        assert!(!table.is_taken(&shared, &requester("b"), true));
    }

    #[test]
    fn recovery_continues_the_numbers_and_removes_damaged_records() {
        let record = RequestRecord {
            number: 7,
            keys: [[1; 20]; 2],
            expires: 9,
            is_answered: true,
            is_by_reply_to: false,
            requester: requester("a"),
        };
        let mut table = RequestTable::recover(vec![Err(2), Ok(record)], LIMITS);
        assert_eq!(table.take_changes().1, [RequestRecord::removal(2)]);
        assert_eq!((add(&mut table, 2, 9), known(&table)), (8, vec![1, 2]));
    }
}
