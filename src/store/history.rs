//! Duplicate detection for non-transactional messages.
//!
//! MS-MQQB 3.1.5.8.1 looks a message up by its ordinal alone. Two senders may use the same ordinal, so the key here is
//! source and ordinal together. Entries expire as with the timer in 3.1.2.8.
//!
//! Senders number their messages consecutively, so a row holds a *run* of ordinals, and a steady source costs one row
//! update per commit. A row expires as a whole. Therefore a run is closed after a minute, and a later duplicate is
//! split out of its run. Each second of a sender is a source of its own, so most sources have a single run.
//!
//! The whole table is cached in memory; changed rows are written in the batch's transaction.

use std::collections::{BTreeMap, BTreeSet};

use msmq::wire::{Guid, MessageId};

use super::schema::{HistoryKey, HistoryRow};

/// Seconds for which a run accepts further messages.
const RUN_LIFETIME: u64 = 60;

/// In-memory copy of the `history` table: the ids of recently received messages.
#[derive(Debug)]
pub(super) struct DuplicateHistory {
    runs: BTreeMap<RunKey, OrdinalRun>,
    /// Runs ordered by last-seen time, then by creation order.
    by_age: BTreeMap<(u64, u64), RunKey>,
    /// Runs changed since the last commit.
    changed: BTreeSet<RunKey>,
    /// A run that is known to be in `changed`, which saves a lookup for most messages.
    last_extended: Option<RunKey>,
    /// Serial number for the next run.
    next_serial: u64,
    /// Seconds for which a message id is remembered.
    lifetime: u64,
    limit: usize,
    /// The time of the last [`DuplicateHistory::expire`].
    swept: u64,
}

/// The source of a run and its first ordinal. The source is a number, because that compares faster than a GUID.
type RunKey = (u128, u32);

/// A range of consecutive ordinals from one source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct OrdinalRun {
    last: u32,
    first_seen: u64,
    last_seen: u64,
    /// Creation order; breaks ties between runs last seen in the same second.
    serial: u64,
}

impl DuplicateHistory {
    pub(super) fn new(lifetime: u64, limit: usize) -> Self {
        Self {
            runs: BTreeMap::new(),
            by_age: BTreeMap::new(),
            changed: BTreeSet::new(),
            last_extended: None,
            next_serial: 0,
            lifetime,
            limit,
            swept: 0,
        }
    }

    /// Loads one row from disk.
    pub(super) fn load(&mut self, key: &HistoryKey, row: &HistoryRow) {
        let key = decode_key(key);
        let (last, first_seen, last_seen) = decode_row(row);
        self.begin(key, OrdinalRun { last, first_seen, last_seen, serial: 0 });
        self.changed.remove(&key);
    }

    /// Returns whether a message with this key and sent time was seen within the lifetime before `now`.
    pub(super) fn is_repeat(&mut self, key: MessageId, sent_time: u32, now: u64) -> bool {
        // The rows of 0.7.0 and earlier have no sent time. What was sent after such a row was written is new.
        let was_sent_before = |(_, run): (_, &mut OrdinalRun)| u64::from(sent_time) <= run.last_seen;
        self.recall(with_sent_time(key, sent_time), now)
            || self.run_up_to(key).is_some_and(was_sent_before) && self.recall(key, now)
    }

    /// Returns whether the message was seen within the lifetime before `now`. If so, restarts its lifetime.
    fn recall(&mut self, id: MessageId, now: u64) -> bool {
        let Some((key @ (source, first), &mut run)) = self.run_up_to(id) else { return false };
        if run.last < id.ordinal || run.last_seen.saturating_add(self.lifetime) < now {
            return false;
        }
        if run.is_young(now) {
            if run.last_seen < now {
                self.touch(key, now);
            }
        } else {
            // Split the run, so that only this message's lifetime is extended.
            self.remove(key);
            if first < id.ordinal {
                self.begin(key, OrdinalRun { last: id.ordinal - 1, ..run });
            }
            if id.ordinal < run.last {
                self.begin((source, id.ordinal + 1), run);
            }
            self.remember(id, now);
        }
        true
    }

    /// Returns the last run of the id's source that does not begin after it.
    fn run_up_to(&mut self, id: MessageId) -> Option<(RunKey, &mut OrdinalRun)> {
        let wanted = run_key(id);
        let (key, run) = self.runs.range_mut(..=wanted).next_back()?;
        (key.0 == wanted.0).then_some((*key, run))
    }

    /// Returns the number of rows.
    pub(super) fn rows(&self) -> usize {
        self.by_age.len()
    }

    /// Records a message that may or may not be known. `came` is its arrival time, which may be more than a lifetime
    /// ago.
    pub(super) fn learn(&mut self, id: MessageId, came: u64) {
        let now = came.max(self.swept);
        if self.extend_run(id, now) {
            self.keep_to_limit();
        } else if !self.recall(id, now) {
            self.remember(id, now);
        }
    }

    /// Records a message that is not yet known.
    pub(super) fn remember(&mut self, id: MessageId, now: u64) {
        if !self.extend_run(id, now) {
            // The id may lie inside a run that has expired but is still in the table.
            if let Some((key, _)) = self.run_up_to(id).filter(|(_, run)| run.last >= id.ordinal) {
                self.remove(key);
            }
            self.begin(run_key(id), OrdinalRun { last: id.ordinal, first_seen: now, last_seen: now, serial: 0 });
        }
        self.keep_to_limit();
    }

    /// Appends the id to the run that it continues, if there is one. This is the common case.
    fn extend_run(&mut self, id: MessageId, now: u64) -> bool {
        let Some((key, run)) = self.run_up_to(id) else { return false };
        if run.last.checked_add(1) != Some(id.ordinal) || !run.is_young(now) {
            return false;
        }
        run.last = id.ordinal;
        if run.last_seen < now {
            self.touch(key, now);
        } else if self.last_extended.replace(key) != Some(key) {
            self.changed.insert(key);
        }
        true
    }

    fn keep_to_limit(&mut self) {
        while self.by_age.len() > self.limit {
            self.forget_oldest();
        }
    }

    /// Removes the runs last seen more than the lifetime before `now`, and returns their number.
    pub(super) fn expire(&mut self, now: u64) -> usize {
        self.swept = now;
        let mut rows = 0;
        while let Some((&(last_seen, _), _)) = self.by_age.first_key_value() {
            if last_seen.saturating_add(self.lifetime) >= now {
                break;
            }
            self.forget_oldest();
            rows += 1;
        }
        rows
    }

    /// Returns the changed rows; `None` means delete.
    pub(super) fn changed(&self) -> impl Iterator<Item = (HistoryKey, Option<HistoryRow>)> {
        self.changed.iter().map(|key| (encode_key(*key), self.runs.get(key).map(OrdinalRun::encode)))
    }

    /// Marks all changes as committed.
    pub(super) fn saved(&mut self) {
        self.changed.clear();
        self.last_extended = None;
    }

    /// Marks a run as changed and last seen at `now`.
    fn touch(&mut self, key: RunKey, now: u64) {
        let Some(run) = self.runs.get_mut(&key) else { return };
        if run.last_seen < now {
            self.by_age.remove(&(run.last_seen, run.serial));
            run.last_seen = now;
            self.by_age.insert((now, run.serial), key);
        }
        self.changed.insert(key);
    }

    fn begin(&mut self, key: RunKey, run: OrdinalRun) {
        let run = OrdinalRun { serial: self.next_serial, ..run };
        self.next_serial += 1;
        self.by_age.insert((run.last_seen, run.serial), key);
        self.runs.insert(key, run);
        self.changed.insert(key);
    }

    fn forget_oldest(&mut self) {
        if let Some((_, key)) = self.by_age.pop_first() {
            self.remove(key);
        }
    }

    /// Removes the run that begins with this id.
    pub(super) fn forget(&mut self, id: MessageId) {
        self.remove(run_key(id));
    }

    fn remove(&mut self, key: RunKey) {
        if let Some(run) = self.runs.remove(&key) {
            self.by_age.remove(&(run.last_seen, run.serial));
        }
        self.changed.insert(key);
    }
}

impl OrdinalRun {
    /// Returns whether the run still accepts messages at `now`.
    fn is_young(&self, now: u64) -> bool {
        now.saturating_sub(self.first_seen) <= RUN_LIFETIME
    }

    fn encode(&self) -> HistoryRow {
        let mut row = [0; size_of::<HistoryRow>()];
        row[..4].copy_from_slice(&self.last.to_be_bytes());
        row[4..12].copy_from_slice(&self.first_seen.to_be_bytes());
        row[12..].copy_from_slice(&self.last_seen.to_be_bytes());
        row
    }
}

/// The source of a key is a digest already, so this makes no collision likelier, and saves a digest for each second.
pub(super) fn with_sent_time(key: MessageId, sent_time: u32) -> MessageId {
    let source = u128::from_be_bytes(key.source.to_wire()) ^ u128::from(sent_time);
    MessageId { source: Guid::from_wire(source.to_be_bytes()), ..key }
}

fn run_key(id: MessageId) -> RunKey {
    (u128::from_be_bytes(id.source.to_wire()), id.ordinal)
}

fn encode_key((source, first): RunKey) -> HistoryKey {
    let mut key = [0; size_of::<HistoryKey>()];
    key[..16].copy_from_slice(&source.to_be_bytes());
    key[16..].copy_from_slice(&first.to_be_bytes());
    key
}

fn decode_key(key: &HistoryKey) -> RunKey {
    let [source @ .., a, b, c, d] = *key;
    (u128::from_be_bytes(source), u32::from_be_bytes([a, b, c, d]))
}

fn decode_row(row: &HistoryRow) -> (u32, u64, u64) {
    let mut last = [0; 4];
    last.copy_from_slice(&row[..4]);
    let mut first_seen = [0; 8];
    first_seen.copy_from_slice(&row[4..12]);
    let mut last_seen = [0; 8];
    last_seen.copy_from_slice(&row[12..]);
    (u32::from_be_bytes(last), u64::from_be_bytes(first_seen), u64::from_be_bytes(last_seen))
}

#[cfg(test)]
mod tests {
    use msmq::wire::Guid;

    use super::*;

    const LIFETIME: u64 = 1800;

    fn id(source: u8, ordinal: u32) -> MessageId {
        MessageId { source: Guid::from_wire([source; 16]), ordinal }
    }

    /// Checks and records a message as the store does. Returns whether it is a duplicate.
    fn see(history: &mut DuplicateHistory, id: MessageId, now: u64) -> bool {
        let seen = history.recall(id, now);
        if !seen {
            history.remember(id, now);
        }
        seen
    }

    fn rows(history: &DuplicateHistory) -> usize {
        history.by_age.len()
    }

    #[test]
    fn source_and_ordinal_together_identify_a_duplicate() {
        let mut history = DuplicateHistory::new(LIFETIME, 100);
        assert!(!see(&mut history, id(1, 5), 0));
        assert!(see(&mut history, id(1, 5), 0));
        assert!(!see(&mut history, id(2, 5), 0));
        assert!(!see(&mut history, id(1, 4), 0));
        assert!(!see(&mut history, id(1, 6), 0));
        assert!(see(&mut history, id(1, 4), 0));
    }

    #[test]
    fn a_steady_sender_costs_a_row_a_minute() {
        let mut history = DuplicateHistory::new(LIFETIME, 100);
        for second in 0..600 {
            for n in 0..10 {
                assert!(!see(&mut history, id(1, second * 10 + n), u64::from(second)));
            }
        }
        assert_eq!(rows(&history), 10);
        for ordinal in 0..6000 {
            assert!(history.recall(id(1, ordinal), 600), "{ordinal}");
        }
    }

    #[test]
    fn a_message_is_forgotten_a_lifetime_after_it_was_last_seen() {
        let mut history = DuplicateHistory::new(LIFETIME, 100);
        see(&mut history, id(1, 1), 1000);
        assert!(see(&mut history, id(1, 1), 2000));
        assert_eq!(history.expire(2000 + LIFETIME), 0);
        assert!(history.recall(id(1, 1), 2000));
        assert_eq!(history.expire(2001 + LIFETIME), 1);
        assert!(!history.recall(id(1, 1), 2000));
        assert!(history.runs.is_empty() && history.by_age.is_empty());
    }

    #[test]
    fn a_duplicate_does_not_refresh_its_neighbours() {
        let mut history = DuplicateHistory::new(LIFETIME, 100);
        for ordinal in 1..=9 {
            see(&mut history, id(1, ordinal), 0);
        }
        // Keep resending two messages from the middle of the run.
        for time in (30..=LIFETIME).step_by(30) {
            assert!(see(&mut history, id(1, 4), time));
            assert!(see(&mut history, id(1, 5), time));
            assert!(rows(&history) <= 4, "{}", rows(&history));
        }
        let later = LIFETIME + RUN_LIFETIME + 1;
        let known: Vec<u32> = (1..=9).filter(|ordinal| history.recall(id(1, *ordinal), later)).collect();
        assert_eq!(known, [4, 5]);
    }

    #[test]
    fn an_expired_entry_is_not_a_duplicate_before_its_row_is_removed() {
        let mut history = DuplicateHistory::new(LIFETIME, 100);
        for ordinal in 1..=3 {
            see(&mut history, id(1, ordinal), 0);
        }
        let later = LIFETIME + 1;
        assert!(!see(&mut history, id(1, 2), later));
        assert!(see(&mut history, id(1, 2), later));
        assert!(!see(&mut history, id(1, 3), later));
        assert!(!see(&mut history, id(1, 1), later));
    }

    #[test]
    fn the_oldest_rows_are_evicted_at_the_limit() {
        let mut history = DuplicateHistory::new(LIFETIME, 3);
        for n in 0..5 {
            see(&mut history, id(1, n * 10), 7);
        }
        assert_eq!(rows(&history), 3);
        let known: Vec<bool> = (0..5).map(|n| history.recall(id(1, n * 10), 7)).collect();
        assert_eq!(known, [false, false, true, true, true]);
    }

    #[test]
    fn a_row_limit_of_zero_disables_the_history() {
        let mut history = DuplicateHistory::new(LIFETIME, 0);
        assert!(!see(&mut history, id(1, 1), 0));
        assert!(!see(&mut history, id(1, 1), 0));
    }

    #[test]
    fn the_maximum_ordinal_ends_a_run() {
        let mut history = DuplicateHistory::new(LIFETIME, 100);
        assert!(!see(&mut history, id(1, u32::MAX), 0));
        assert!(!see(&mut history, id(1, 0), 0));
        assert!(see(&mut history, id(1, u32::MAX), 0));
    }

    #[test]
    fn setting_the_clock_back_expires_nothing() {
        let mut history = DuplicateHistory::new(LIFETIME, 100);
        see(&mut history, id(1, 1), 10_000);
        assert!(see(&mut history, id(1, 1), 10));
        assert!(!see(&mut history, id(1, 2), 10));
        assert!(see(&mut history, id(1, 2), 10));
        assert_eq!(history.expire(9000), 0);
    }

    #[test]
    fn saved_state_loads_unchanged() {
        let mut history = DuplicateHistory::new(LIFETIME, 100);
        let mut table = BTreeMap::new();
        let save = |history: &mut DuplicateHistory, table: &mut BTreeMap<HistoryKey, HistoryRow>| {
            for (key, row) in history.changed() {
                match row {
                    Some(row) => table.insert(key, row),
                    None => table.remove(&key),
                };
            }
            history.saved();
        };
        for n in 0..200_u32 {
            see(&mut history, id((n % 3) as u8, n * n % 50), u64::from(n) * 30);
            history.expire(u64::from(n) * 30);
            save(&mut history, &mut table);
        }
        let mut loaded = DuplicateHistory::new(LIFETIME, 100);
        for (key, row) in &table {
            loaded.load(key, row);
        }
        let plain = |history: &DuplicateHistory| -> BTreeMap<RunKey, (u32, u64, u64)> {
            history.runs.iter().map(|(key, run)| (*key, (run.last, run.first_seen, run.last_seen))).collect()
        };
        assert!(!plain(&history).is_empty());
        assert_eq!(plain(&loaded), plain(&history));
    }

    #[test]
    fn a_run_that_grows_after_a_commit_is_written_again() {
        let mut history = DuplicateHistory::new(LIFETIME, 100);
        for ordinals in [1..4, 4..7] {
            ordinals.for_each(|ordinal| history.learn(id(1, ordinal), 0));
            assert_eq!(history.changed().count(), 1);
            history.saved();
        }
    }
}
