//! Checks every row that a survey has found, and passes the valid ones to a new store.

use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::Ordering;

use redb::TableHandle;

use super::pages::array;
use super::rebuild::StoreBuilder;
use super::report::{QueueReport, Report};
use super::root::next_arrival;
use super::scan::{OrphanRow, PageUsage};
use super::survey::{IntegrityCheck, queue_of};
use crate::store::deliveries;
use crate::store::engine_errors::DatabaseFailure;
use crate::store::schema::{
    self, EPOCHS, FOREIGN, HISTORY, MESSAGES, META, MessageKey, NOTES, QUEUES, QueueRow, Row, RowHeader, SEQUENCES,
    SLICES,
};

/// Arrival numbers to skip if the last one is unknown, because delivery records may still refer to lost messages.
const ARRIVAL_MARGIN: u64 = 1 << 32;

/// Why the store is being copied.
#[derive(Clone, Copy, Debug)]
pub(super) enum CopyPurpose {
    Backup,
    /// A salvage at this time, in Unix seconds.
    Salvage(u32),
}

struct Copy<'a> {
    survey: &'a IntegrityCheck<'a>,
    /// The new store; `None` to verify only.
    target: Option<(&'a mut StoreBuilder, CopyPurpose)>,
    queues: BTreeMap<u32, QueueReport>,
    /// Rows on intact pages whose message can't be read.
    unreadable: HashSet<MessageKey>,
    next_arrival: u64,
}

pub(super) fn run<'a>(
    survey: &'a IntegrityCheck<'a>,
    target: Option<(&'a mut StoreBuilder, CopyPurpose)>,
) -> Result<Report, DatabaseFailure> {
    survey.begin_progress();
    let next_arrival = next_arrival(&survey.queues);
    let mut copy = Copy { survey, target, queues: BTreeMap::new(), unreadable: HashSet::new(), next_arrival };
    copy.messages()?;
    copy.other_tables()?;
    copy.queues()?;
    copy.meta()?;
    Ok(copy.report())
}

impl Copy<'_> {
    fn put(&mut self, table: &impl TableHandle, key: &[u8], value: &[u8]) -> Result<(), DatabaseFailure> {
        self.target.as_mut().map_or(Ok(()), |(target, _)| target.put(table.name(), key, value))
    }

    fn messages(&mut self) -> Result<(), DatabaseFailure> {
        let survey = self.survey;
        let mut orphans = survey.found.messages.iter().peekable();
        survey.root.table(&MESSAGES).try_walk(&survey.file, None, |row| {
            let Some(key) = array(row.key, 0) else { return Ok(()) };
            while let Some(orphan) = orphans.next_if(|orphan| orphan.key <= key) {
                if orphan.key < key {
                    self.orphan(orphan)?;
                }
            }
            self.message(key, row.value, row.is_repaired, false)
        })?;
        orphans.try_for_each(|orphan| self.orphan(orphan))
    }

    fn orphan(&mut self, orphan: &OrphanRow) -> Result<(), DatabaseFailure> {
        self.message(orphan.key, &orphan.extent.read(&self.survey.file), true, orphan.usage != PageUsage::Used)
    }

    fn message(
        &mut self,
        key: MessageKey,
        value: &[u8],
        is_recovered: bool,
        may_repeat: bool,
    ) -> Result<(), DatabaseFailure> {
        self.survey.file.meter.done.fetch_add(1, Ordering::Relaxed);
        let (Some((slices, has_recovered_slices)), Ok(row)) =
            (self.survey.check_frame(&key, value), Row::decode(&key, value))
        else {
            self.unreadable.insert(key);
            return Ok(());
        };
        let may_repeat = may_repeat || !self.survey.root.is_exact && self.survey.root.free.is_none();
        let queue = self.queues.entry(queue_of(&key)).or_default();
        queue.messages += 1;
        queue.bytes += u64::from(row.head.length);
        queue.recovered += u64::from(is_recovered || has_recovered_slices || may_repeat);
        queue.may_repeat += u64::from(may_repeat);
        let last = schema::position_of(&key).arrival.max(row.head.body);
        self.next_arrival = self.next_arrival.max(last.saturating_add(1));
        for (number, slice) in (0..).zip(&slices) {
            self.put(&SLICES, &schema::slice_key(row.head.body, number), slice)?;
        }
        if !may_repeat {
            return self.put(&MESSAGES, &key, value);
        }
        let (mut marked, reason) = (Vec::new(), row.reason().map_err(DatabaseFailure::new)?);
        schema::encode_row(
            &mut marked,
            &key,
            RowHeader { may_be_repeated: true, ..row.head },
            reason.as_ref(),
            row.provenance,
            row.inline,
        );
        self.put(&MESSAGES, &key, &marked)
    }

    fn other_tables(&mut self) -> Result<(), DatabaseFailure> {
        self.table(&HISTORY)?;
        self.table(&FOREIGN)?;
        self.table(&SEQUENCES)?;
        let survey = self.survey;
        survey.root.table(&NOTES).try_walk(&survey.file, None, |row| match deliveries::row_of(row.key, row.value) {
            // Drop the record of a lost message, or its redelivery would be discarded as a duplicate.
            Some(message) if self.may_be_lost(&message) => Ok(()),
            _ => self.put(&NOTES, row.key, row.value),
        })?;
        match self.target {
            // All waiting messages get new sequence numbers.
            Some((_, CopyPurpose::Salvage(now))) if survey.has_gaps(&EPOCHS) => {
                self.put(&EPOCHS, &0_u64.to_le_bytes(), &now.saturating_add(1).to_le_bytes())
            }
            _ => self.table(&EPOCHS),
        }
    }

    fn may_be_lost(&self, key: &MessageKey) -> bool {
        let is_found = self.survey.found.messages.binary_search_by_key(key, |orphan| orphan.key).is_ok();
        self.unreadable.contains(key) || self.survey.is_in_gap(&MESSAGES, key) && !is_found
    }

    fn table(&mut self, table: &impl TableHandle) -> Result<(), DatabaseFailure> {
        let survey = self.survey;
        survey.root.table(table).try_walk(&survey.file, None, |row| self.put(table, row.key, row.value)).map(drop)
    }

    fn queues(&mut self) -> Result<(), DatabaseFailure> {
        let survey = self.survey;
        let mut numbers: Vec<u32> = survey.queues.keys().chain(self.queues.keys()).copied().collect();
        numbers.sort_unstable();
        numbers.dedup();
        let next_arrival = self.next_arrival.saturating_add(if survey.report.is_exact { 0 } else { ARRIVAL_MARGIN });
        let mut names: HashSet<_> = survey.queues.values().map(|queue| queue.name.to_lowercase()).collect();
        for number in numbers {
            let known = survey.queues.get(&number);
            let older =
                survey.found.queues.get(&number).map(|row| &row.name).into_iter().chain(survey.names.get(&number));
            let name =
                known.map(|row| &row.name).or_else(|| older.into_iter().find(|name| names.insert(name.to_lowercase())));
            let name = name.cloned().unwrap_or_else(|| format!(r"private$\salvaged-{number}"));
            let queue = self.queues.entry(number).or_default();
            queue.lost = known.map_or(0, |row| row.messages.saturating_sub(queue.messages));
            queue.recovered = if known.is_some() { queue.recovered } else { queue.messages };
            queue.name.clone_from(&name);
            let row = QueueRow { name, messages: queue.messages, bytes: queue.bytes, next_arrival };
            self.put(&QUEUES, &number.to_le_bytes(), &row.encode())?;
        }
        Ok(())
    }

    fn meta(&mut self) -> Result<(), DatabaseFailure> {
        let mut meta = self.survey.meta.clone();
        meta.entry(schema::META_VERSION.to_owned()).or_insert(schema::VERSION);
        // Messages in a backup may be delivered after it is taken, so mark the copy as not cleanly closed.
        if matches!(self.target, Some((_, CopyPurpose::Backup))) || !self.survey.is_whole(&META) {
            meta.insert(schema::META_CLEAN.to_owned(), 0);
        }
        meta.iter().try_for_each(|(name, value)| self.put(&META, name.as_bytes(), &value.to_le_bytes()))
    }

    fn report(self) -> Report {
        let (survey, mut report) = (self.survey, self.survey.report.clone());
        report.queues = self.queues.into_values().filter(|queue| queue.messages > 0 || queue.lost > 0).collect();
        report.queues.sort_by(|a, b| a.name.cmp(&b.name));
        if !self.unreadable.is_empty() {
            report.damage.push(format!("messages with a wrong checksum or a missing part: {}", self.unreadable.len()));
        } else if !report.is_damaged() && report.queues.iter().any(QueueReport::is_affected) {
            report.damage.push("the queue counts do not match the stored messages".to_owned());
        }
        let was_stopped = survey.meta.get(schema::META_CLEAN) == Some(&1);
        let consequences = [
            (
                report.is_damaged() && !was_stopped,
                "Messages that were in flight when the bridge stopped may be delivered again, as after a crash.",
            ),
            (
                !survey.is_whole(&HISTORY) || !survey.is_whole(&SEQUENCES),
                "Messages that Windows sends again may be published twice.",
            ),
            (
                !survey.is_whole(&NOTES),
                "Messages that the broker delivers again may be sent to Windows twice, and replies from Windows may not find their requests.",
            ),
            (
                survey.has_gaps(&EPOCHS),
                "Transactional messages for Windows get new sequence numbers. Those that were sent and not acknowledged arrive twice.",
            ),
        ];
        report.consequences = consequences.into_iter().filter_map(|(applies, text)| applies.then_some(text)).collect();
        report
    }
}
