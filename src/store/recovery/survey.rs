//! Checks every page, and decides which rows outside the intact trees belong to the store.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::Ordering;

use bytes::Bytes;
use redb::TableHandle;

use super::FileProtection;
use super::pages::{Blocks, PageFile, array};
use super::report::Report;
use super::root::{CommitRoot, next_arrival, read_queues};
use super::scan::{OrphanRow, PageUsage, Scan, ScanResults};
use super::tree::TreeDamage;
use crate::store::engine_errors::DatabaseFailure;
use crate::store::schema::{self, EPOCHS, MESSAGES, META, MessageKey, QUEUES, QueueRow, Row, SLICES, SliceKey};

pub(super) struct IntegrityCheck<'a> {
    pub(super) file: PageFile<'a>,
    pub(super) root: CommitRoot,
    pub(super) report: Report,
    /// The damage found, by table name.
    damage: BTreeMap<String, TreeDamage>,
    pub(super) meta: BTreeMap<String, u64>,
    /// The queues of the chosen commit.
    pub(super) queues: BTreeMap<u32, QueueRow>,
    /// Queue names read from `store.queues`.
    pub(super) names: BTreeMap<u32, String>,
    /// Results of the scan. Its `messages` are only the accepted ones, sorted by key.
    pub(super) found: ScanResults,
}

impl<'a> IntegrityCheck<'a> {
    pub(super) fn new(
        file: PageFile<'a>,
        access: FileProtection,
        names: BTreeMap<u32, String>,
    ) -> Result<Self, DatabaseFailure> {
        let mut report = Report::default();
        let mut root = CommitRoot::find(&file, access, &mut report);
        let meta = read_meta(&file, &root);
        report.format = meta.get(schema::META_VERSION).copied();
        if !root.catalog.is_empty() && !root.catalog.contains_key(META.name()) {
            return Err(DatabaseFailure::new("the file is a database of another program"));
        }
        report.format.map_or(Ok(()), schema::check_format).map_err(|error| DatabaseFailure::new(error.to_string()))?;
        let (mut queues, _) = read_queues(&file, root.table(&QUEUES));
        if !root.is_exact && root.free.is_some() {
            // The pages in use have exactly the current messages; an older commit's trees and counts would only mislead.
            root.catalog.retain(|name, _| name != MESSAGES.name() && name != SLICES.name());
            for queue in queues.values_mut() {
                queue.messages = 0;
            }
        }
        let mut intact = Blocks::new(&file);
        let mut damage = BTreeMap::new();
        for (name, tree) in &root.catalog {
            let found = tree.walk(&file, Some(&mut intact), |_| ());
            report.add_pages(&format!("table {name}"), &found);
            damage.insert(name.clone(), found);
        }
        let mut survey = Self { file, root, report, damage, meta, queues, names, found: ScanResults::default() };
        survey.report.is_exact = survey.is_whole(&QUEUES);
        if !(survey.is_whole(&QUEUES) && survey.is_whole(&MESSAGES) && survey.is_whole(&SLICES)) {
            survey.found = survey.scan(&intact);
            let candidates = std::mem::take(&mut survey.found.messages);
            survey.found.messages = survey.select(candidates);
        }
        Ok(survey)
    }

    /// Whether all rows that a table had in the last commit are reachable.
    pub(super) fn is_whole(&self, table: &impl TableHandle) -> bool {
        self.root.is_exact && !self.has_gaps(table)
    }

    pub(super) fn has_gaps(&self, table: &impl TableHandle) -> bool {
        self.damage.get(table.name()).map_or(self.root.catalog.is_empty(), |damage| !damage.gaps.is_empty())
    }

    /// Whether a key was below a damaged page.
    pub(super) fn is_in_gap(&self, table: &impl TableHandle, key: &[u8]) -> bool {
        self.damage.get(table.name()).is_none_or(|damage| damage.covers(key))
    }

    fn scan(&self, intact: &Blocks) -> ScanResults {
        // Body numbers are assigned at write time, so numbers from here on belong to commits after the chosen one.
        let first_later = if self.root.is_exact { u64::MAX } else { next_arrival(&self.queues) };
        let gaps = self.damage.get(MESSAGES.name()).into_iter().flat_map(|damage| &damage.gaps);
        let mut damaged: Vec<_> = gaps.map(|gap| gap.offset).collect();
        damaged.sort_unstable();
        let wants_slice = |key: &SliceKey| {
            self.is_in_gap(&SLICES, key) || array(key, 0).is_some_and(|body| u64::from_be_bytes(body) >= first_later)
        };
        let wants_message = |key: &MessageKey, body| self.is_in_gap(&MESSAGES, key) || body >= first_later;
        let (free, damaged) = (self.root.free.as_ref(), &damaged);
        Scan { intact, free, damaged, wants_message: &wants_message, wants_slice: &wants_slice }.run(&self.file)
    }

    /// Selects the candidates to recover. Rows on pages in use are always taken. The others may have been removed
    /// earlier, so they are taken only if their queue is missing messages.
    fn select(&self, mut candidates: Vec<OrphanRow>) -> Vec<OrphanRow> {
        let first_epoch = self.first_epoch();
        candidates.retain(|orphan| {
            (orphan.usage == PageUsage::Used || !self.predates(orphan, first_epoch))
                && self.check_frame(&orphan.key, &orphan.extent.read(&self.file)).is_some()
        });
        // A message that was moved has the same body in each of its rows.
        candidates.sort_unstable_by_key(|orphan| (orphan.body, orphan.usage, Reverse(arrival(orphan))));
        candidates.dedup_by_key(|orphan| orphan.body);
        let mut missing: BTreeMap<u32, u64> = self.queues.iter().map(|(number, row)| (*number, row.messages)).collect();
        let mut reachable = HashSet::new();
        self.root.table(&MESSAGES).walk(&self.file, None, |row| {
            let Some(key) = array(row.key, 0) else { return };
            missing.entry(queue_of(&key)).and_modify(|missing| *missing = missing.saturating_sub(1));
            if let Ok(Row { head, .. }) = Row::decode(&key, row.value)
                && candidates.binary_search_by_key(&head.body, |orphan| orphan.body).is_ok()
            {
                reachable.insert(head.body);
            }
        });
        // Queues drain from the front, so the newest rows are the most likely to be undelivered.
        candidates.sort_unstable_by_key(|orphan| (orphan.usage, Reverse(arrival(orphan))));
        let complete: HashSet<u32> = missing.iter().filter(|(_, it)| **it == 0).map(|(queue, _)| *queue).collect();
        candidates.retain(|orphan| {
            let missing = missing.entry(queue_of(&orphan.key)).or_default();
            let is_taken = match orphan.usage {
                _ if reachable.contains(&orphan.body) => false,
                PageUsage::Used => true,
                PageUsage::Unknown => !self.root.is_exact || !complete.contains(&queue_of(&orphan.key)),
                PageUsage::Free => *missing > 0,
            };
            *missing = missing.saturating_sub(is_taken.into());
            is_taken
        });
        candidates.sort_unstable_by_key(|orphan| (orphan.key, orphan.usage));
        candidates.dedup_by_key(|orphan| orphan.key);
        candidates
    }

    fn first_epoch(&self) -> u64 {
        let mut first = None;
        self.root.table(&EPOCHS).walk(&self.file, None, |row| first = first.or(array(row.key, 0)));
        first.filter(|_| !self.has_gaps(&EPOCHS)).map_or(0, u64::from_le_bytes)
    }

    /// Returns whether an outgoing message is older than the first known epoch. An epoch is dropped only after its last
    /// lowest-priority message has left, so recovering this one would reuse another message's sequence number.
    fn predates(&self, orphan: &OrphanRow, first_epoch: u64) -> bool {
        let is_outgoing =
            self.queues.get(&queue_of(&orphan.key)).is_some_and(|queue| queue.name.starts_with("outgoing:"));
        is_outgoing && schema::position_of(&orphan.key).priority() == 0 && arrival(orphan) < first_epoch
    }

    /// See [`super::StoreFile::count`].
    pub(super) fn count(
        &self,
        mut matches: impl FnMut(&Bytes) -> bool,
    ) -> Result<BTreeMap<String, u64>, DatabaseFailure> {
        let damaged = || DatabaseFailure::new("the store is damaged; see \"mqbridge store verify\"");
        if self.report.is_damaged() {
            return Err(damaged());
        }
        self.begin_progress();
        let mut counts = BTreeMap::new();
        self.root.table(&MESSAGES).try_walk(&self.file, None, |row| {
            self.file.meter.done.fetch_add(1, Ordering::Relaxed);
            let (queue, frame) = self.message(row.key, row.value).ok_or_else(damaged)?;
            if matches(&frame) {
                *counts.entry(queue.to_owned()).or_default() += 1;
            }
            Ok::<_, DatabaseFailure>(())
        })?;
        Ok(counts)
    }

    pub(super) fn begin_progress(&self) {
        let total = self.queues.values().fold(0_u64, |sum, queue| sum.saturating_add(queue.messages));
        self.file.meter.total.store(total, Ordering::Relaxed);
    }

    /// Returns the queue and the frame of an intact message.
    fn message(&self, key: &[u8], value: &[u8]) -> Option<(&str, Bytes)> {
        let key = array(key, 0)?;
        let mut frame = self.check_frame(&key, value)?.0.concat();
        frame.extend_from_slice(Row::decode(&key, value).ok()?.inline);
        Some((&self.queues.get(&queue_of(&key))?.name, frame.into()))
    }

    /// Verifies a message's row header and frame. Returns its slices, and whether any was below a damaged or repaired
    /// page.
    pub(super) fn check_frame(&self, key: &MessageKey, value: &[u8]) -> Option<(Vec<Vec<u8>>, bool)> {
        /// Maximum number of copies of a slice to try.
        const MAX_COPIES: usize = 4;
        let row = Row::decode(key, value).ok()?;
        let tree = self.root.table(&SLICES);
        for attempt in 0..MAX_COPIES {
            let (mut slices, mut is_recovered, mut has_more) = (Vec::new(), false, false);
            for key in (0..row.head.slices).map(|number| schema::slice_key(row.head.body, number)) {
                let (slice, is_repaired) = tree.get(&self.file, &key).or_else(|| {
                    let copies = self.found.slices.get(self.found.slices.partition_point(|copy| copy.0 < key)..)?;
                    let copies = copies.get(..copies.partition_point(|copy| copy.0 == key))?;
                    has_more |= copies.len() > attempt + 1;
                    Some((copies.get(attempt).or(copies.last())?.2.read(&self.file), true))
                })?;
                is_recovered |= is_repaired;
                slices.push(slice);
            }
            let (mut hasher, mut length) = (crc32fast::Hasher::new(), 0);
            for part in slices.iter().map(Vec::as_slice).chain([row.inline]) {
                hasher.update(part);
                length += part.len();
            }
            if (length, hasher.finalize()) == (row.head.length as usize, row.head.checksum) {
                return Some((slices, is_recovered));
            }
            has_more.then_some(())?;
        }
        None
    }
}

pub(super) fn read_meta(file: &PageFile<'_>, root: &CommitRoot) -> BTreeMap<String, u64> {
    let mut meta = BTreeMap::new();
    root.table(&META).walk(file, None, |row| {
        meta.extend(String::from_utf8(row.key.to_vec()).ok().zip(array(row.value, 0).map(u64::from_le_bytes)));
    });
    meta
}

pub(super) const fn queue_of(key: &MessageKey) -> u32 {
    u32::from_be_bytes([key[0], key[1], key[2], key[3]])
}

fn arrival(orphan: &OrphanRow) -> u64 {
    schema::position_of(&orphan.key).arrival
}
