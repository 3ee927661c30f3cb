//! The state that every bridge derives from the entries of a shared ledger.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::ops::Bound;

use msmq::wire::{Guid, MessageClass, MessageId, TxSequenceId};

use super::{Change, Entry, EntryKind, Note, SentMessage};
use crate::bridge::tracking::deliveries::tracker::SendOutcome;

/// The number of records in memory. It exceeds the largest `from.prefetch`.
pub(super) const MAX_RECORDS: usize = 70_000;
/// The number of time stamps that are remembered, the latest ones.
const MAX_STAMPS: usize = 4096;

#[derive(Clone, Copy, Debug)]
pub(crate) struct ListedMessage {
    pub(crate) sent: SentMessage,
    pub(crate) outcome: Option<SendOutcome>,
    pub(crate) is_settled: bool,
    /// Increases with each settlement. After a takeover, the sequences of two bridges can end in either order.
    pub(crate) settled_order: u64,
    pub(crate) is_void: bool,
    /// The class of its final acknowledgment, if a bridge has relayed that.
    pub(crate) final_ack: Option<MessageClass>,
}

impl ListedMessage {
    /// Whether it may or may not have arrived, and can still be sent at its position.
    pub(crate) const fn is_open(&self) -> bool {
        self.outcome.is_none() && !self.is_void
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Term {
    /// The broker may have deleted the `Join` of the current term.
    #[default]
    Unknown,
    /// One update of this writer was read, or a note that names it. A writer appends one entry at a time and stops when
    /// its term has ended, so a further update will show that the term is its own.
    Assumed(u64),
    Held(Guid, u64),
    Vacant,
}

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    term: Term,
    records: HashMap<MessageId, ListedMessage>,
    by_age: VecDeque<MessageId>,
    open: BTreeMap<(Guid, TxSequenceId, u32), MessageId>,
    /// The bridge that has first used each time stamp.
    stamps: BTreeMap<u32, Guid>,
    /// The bridges of which a `Join` was read.
    joined: HashSet<Guid>,
    notes_in_a_row: u32,
    settlements: u64,
}

impl Ledger {
    /// Applies the next entry. Returns those of its changes that count.
    pub(crate) fn apply(&mut self, entry: &Entry) -> Vec<(MessageId, Change)> {
        for stamp in entry.sent.first().map(|sent| sent.sequence.timestamp).into_iter().chain([entry.stamp]) {
            self.stamps.entry(stamp).or_insert(entry.bridge);
        }
        while self.stamps.len() > MAX_STAMPS {
            self.stamps.pop_first();
        }
        self.joined.extend((entry.kind == EntryKind::Join).then_some(entry.bridge));
        self.notes_in_a_row = 0;
        let held = Term::Held(entry.bridge, entry.writer);
        let has_records = !entry.sent.is_empty();
        self.term = match (entry.kind, self.term) {
            (EntryKind::Join, _) => held,
            (EntryKind::Hello, Term::Held(bridge, _)) if bridge == entry.bridge => Term::Vacant,
            // An update without records can also come from a standby.
            (EntryKind::Update, Term::Assumed(writer)) if has_records && writer == entry.writer => held,
            (EntryKind::Update, Term::Unknown | Term::Assumed(_)) if has_records => Term::Assumed(entry.writer),
            (_, term) => term,
        };
        let is_in_term = self.term == held;
        if is_in_term {
            entry.sent.iter().for_each(|sent| self.insert(*sent));
        }
        let mut changes = entry.changes.clone();
        changes.retain(|(id, change)| self.change(*id, *change, is_in_term, id.source == entry.bridge));
        changes
    }

    /// Applies the next note. Returns the records whose final acknowledgment it has brought.
    pub(crate) fn apply_note(&mut self, note: &Note) -> Vec<ListedMessage> {
        self.notes_in_a_row = self.notes_in_a_row.saturating_add(1);
        match note {
            Note::Presence(presence) => {
                if let (Term::Unknown | Term::Assumed(_), Some(writer)) = (self.term, presence.term) {
                    self.term = Term::Assumed(writer);
                }
                Vec::new()
            }
            Note::FinalAcks(acks) => {
                let apply = |(id, class): &(String, u16)| {
                    let record = self.records.get_mut(&id.parse().ok()?).filter(|it| it.final_ack.is_none())?;
                    record.final_ack = Some(MessageClass(*class));
                    Some(*record)
                };
                acks.iter().filter_map(apply).collect()
            }
        }
    }

    /// Returns the writer whose term it is, or 0 if the last term has ended. Notes repeat it, because they can be all
    /// that the stream still holds.
    pub(crate) const fn term_writer(&self) -> Option<u64> {
        match self.term {
            Term::Unknown => None,
            Term::Assumed(writer) | Term::Held(_, writer) => Some(writer),
            Term::Vacant => Some(0),
        }
    }

    /// Whether every message is settled. Those before one that has arrived and is settled do not count.
    pub(crate) fn is_idle(&self) -> bool {
        let is_done = |it: &ListedMessage| it.is_settled && it.outcome == Some(SendOutcome::Delivered);
        self.records().rev().take_while(|it| !is_done(it)).all(|it| it.is_settled || it.is_void)
    }

    pub(crate) const fn notes_in_a_row(&self) -> u32 {
        self.notes_in_a_row
    }

    /// Returns the number of a bridge's delivery record from which on this has all that it has recorded.
    pub(crate) fn complete_from(&self, bridge: Guid) -> Option<u64> {
        let numbers = self.records().filter(|it| it.sent.id.source == bridge).map(|it| it.sent.record);
        self.joined.contains(&bridge).then_some(0).or_else(|| numbers.min())
    }

    /// Returns the bridge and writer whose term it is.
    pub(crate) const fn active(&self) -> Option<(Guid, u64)> {
        match self.term {
            Term::Held(bridge, writer) => Some((bridge, writer)),
            Term::Unknown | Term::Assumed(_) | Term::Vacant => None,
        }
    }

    /// Whether a bridge has ever been active.
    pub(crate) fn is_used(&self) -> bool {
        self.term != Term::Unknown
    }

    /// Whether another bridge has used a time stamp first. An order acknowledgment names only the sequence, so the
    /// sequences of two bridges must differ.
    pub(crate) fn is_stamp_taken(&self, stamp: u32, own: Guid) -> bool {
        self.first_user_of(stamp).is_some_and(|bridge| bridge != own)
    }

    pub(crate) fn stamps_of_others(&self, own: Guid) -> impl Iterator<Item = u32> {
        self.stamps.iter().filter(move |(_, bridge)| **bridge != own).map(|(stamp, _)| *stamp)
    }

    pub(crate) fn first_user_of(&self, stamp: u32) -> Option<Guid> {
        self.stamps.get(&stamp).copied()
    }

    pub(crate) fn get(&self, id: MessageId) -> Option<&ListedMessage> {
        self.records.get(&id)
    }

    /// Returns the records, oldest first.
    pub(crate) fn records(&self) -> impl DoubleEndedIterator<Item = &ListedMessage> {
        self.by_age.iter().filter_map(|id| self.records.get(id))
    }

    /// Returns the open records of a message's bridge that precede it, and follow `after` in its sequence.
    pub(crate) fn open_before(&self, sent: &SentMessage, after: Option<u32>) -> impl Iterator<Item = MessageId> {
        let start = match after.filter(|after| *after < sent.number) {
            Some(after) => Bound::Excluded((sent.id.source, sent.sequence, after)),
            None => Bound::Included((sent.id.source, TxSequenceId::default(), 0)),
        };
        self.open.range((start, Bound::Excluded(position(sent)))).map(|(_, id)| *id)
    }

    /// Returns the open records of a bridge that follow a position, also those in later sequences.
    pub(crate) fn open_after(
        &self,
        bridge: Guid,
        (sequence, number): (TxSequenceId, u32),
    ) -> impl DoubleEndedIterator<Item = MessageId> {
        let end = (bridge, TxSequenceId { timestamp: u32::MAX, ordinal: u32::MAX }, u32::MAX);
        self.open.range((Bound::Excluded((bridge, sequence, number)), Bound::Included(end))).map(|(_, id)| *id)
    }

    fn change(&mut self, id: MessageId, change: Change, is_in_term: bool, is_own: bool) -> bool {
        let Some(record) = self.records.get_mut(&id) else { return false };
        match change {
            // A former active bridge still learns what has become of its messages.
            Change::Finished(outcome) if record.is_open() && (is_in_term || is_own) => record.outcome = Some(outcome),
            Change::Void if record.is_open() && (is_in_term || is_own) => record.is_void = true,
            Change::Settled if record.outcome.is_some() && is_in_term => {
                self.settlements += 1;
                record.is_settled = true;
                record.settled_order = self.settlements;
            }
            _ => return false,
        }
        self.open.remove(&position(&record.sent));
        true
    }

    fn insert(&mut self, sent: SentMessage) {
        if self.records.contains_key(&sent.id) {
            return;
        }
        self.records.insert(
            sent.id,
            ListedMessage { sent, outcome: None, is_settled: false, settled_order: 0, is_void: false, final_ack: None },
        );
        self.open.insert(position(&sent), sent.id);
        self.by_age.push_back(sent.id);
        if self.by_age.len() > MAX_RECORDS
            && let Some(oldest) = self.by_age.pop_front().and_then(|id| self.records.remove(&id))
        {
            self.open.remove(&position(&oldest.sent));
        }
    }
}

const fn position(sent: &SentMessage) -> (Guid, TxSequenceId, u32) {
    (sent.id.source, sent.sequence, sent.number)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::bridge::tracking::deliveries::ledger::Presence;

    fn id(bridge: u8, ordinal: u32) -> MessageId {
        MessageId { source: Guid::from_wire([bridge; 16]), ordinal }
    }

    pub(in crate::bridge::tracking::deliveries::ledger) fn entry(kind: EntryKind, bridge: u8) -> Entry {
        let (writer, bridge) = (bridge.into(), id(bridge, 0).source);
        Entry { kind, queue: 0, bridge, writer, stamp: 1, changes: Vec::new(), sent: Vec::new() }
    }

    pub(crate) fn sends(bridge: u8, number: u32) -> Entry {
        let (id, sequence) = (id(bridge, number), TxSequenceId::default());
        let sent = SentMessage { id, sequence, number, destination: 0, fingerprint: [0; 16], flags: 0, record: 0 };
        Entry { sent: vec![sent], ..entry(EntryKind::Update, bridge) }
    }

    fn after(entries: impl IntoIterator<Item = Entry>) -> Ledger {
        let mut ledger = Ledger::default();
        entries.into_iter().for_each(|entry| drop(ledger.apply(&entry)));
        ledger
    }

    fn numbers(ledger: &Ledger) -> Vec<u32> {
        ledger.records().map(|record| record.sent.number).collect()
    }

    #[test]
    fn only_records_from_within_a_term_count() {
        let [join, hello] = [EntryKind::Join, EntryKind::Hello].map(|kind| move |bridge| entry(kind, bridge));
        let ledger = after([join(1), sends(1, 1), join(2), sends(1, 2), hello(1), sends(2, 3), hello(2), sends(2, 4)]);
        assert_eq!((numbers(&ledger), ledger.active()), (vec![1, 3], None));
    }

    #[test]
    fn the_term_is_found_after_the_broker_has_deleted_its_beginning() {
        let ledger = after([sends(1, 1), sends(2, 2), sends(2, 3), sends(1, 4), sends(2, 5)]);
        assert_eq!(numbers(&ledger), [3, 5]);
    }

    #[test]
    fn a_note_shows_the_term_when_nothing_else_is_left() {
        let mut ledger = Ledger::default();
        ledger.apply_note(&Note::Presence(Presence { term: Some(2), ..Presence::default() }));
        assert!(ledger.is_used() && ledger.is_idle());
        ledger.apply(&sends(2, 1));
        assert_eq!((numbers(&ledger), ledger.is_idle()), (vec![1], false));
    }

    #[test]
    fn a_former_active_bridge_reports_arrivals_but_neither_settles_nor_revives() {
        let delivered = Change::Finished(SendOutcome::Delivered);
        let changes = |bridge, changes| Entry { changes, ..entry(EntryKind::Update, bridge) };
        let mut ledger = after([entry(EntryKind::Join, 1), sends(1, 1), sends(1, 2), entry(EntryKind::Join, 2)]);
        ledger.apply(&changes(2, vec![(id(1, 1), Change::Void)]));
        let late = changes(1, vec![(id(1, 1), delivered), (id(1, 2), delivered), (id(1, 2), Change::Settled)]);
        assert_eq!(ledger.apply(&late), [(id(1, 2), delivered)]);
    }

    #[test]
    fn memory_is_bounded() {
        let many = (0..MAX_RECORDS as u32 + 10).map(|number| Entry { stamp: number, ..sends(1, number) });
        let ledger = after(std::iter::once(entry(EntryKind::Join, 1)).chain(many));
        assert_eq!(
            (ledger.records.len(), ledger.open.len(), ledger.stamps.len()),
            (MAX_RECORDS, MAX_RECORDS, MAX_STAMPS)
        );
    }
}
