//! Decides how far back a bridge reads a ledger, so that the time for that does not grow with the stream.
//!
//! Messages are settled in order, and the broker redelivers at most one prefetch of settled ones. So nothing before that
//! many settled records matters. An idle bridge's presence counts like a settled record.

use std::collections::HashSet;

use bytes::Bytes;
use msmq::wire::{Guid, MessageId};

use super::state::MAX_RECORDS;
use super::{Change, Entry, Note};

/// Twice the default prefetch, which another bridge may have.
const MIN_SETTLED: usize = 4096;

#[derive(Debug)]
pub(crate) struct Tail {
    newest_first: Vec<Bytes>,
    /// The settled messages whose records have not been reached yet.
    settled: HashSet<MessageId>,
    count: usize,
    wanted: usize,
    /// The bridge whose last record has to be reached before the count begins.
    searched: Option<Guid>,
}

impl Tail {
    /// `searched` is the own bridge, if it has stored messages of which only the ledger knows the fate.
    pub(crate) fn new(prefetch: u16, searched: Option<Guid>) -> Self {
        let wanted = MIN_SETTLED.max(prefetch.into());
        Self { newest_first: Vec::new(), settled: HashSet::new(), count: 0, wanted, searched }
    }

    pub(crate) const fn is_complete(&self) -> bool {
        self.count >= if self.searched.is_some() { MAX_RECORDS } else { self.wanted }
    }

    /// Adds the entries, oldest first, that precede all others.
    pub(crate) fn prepend(&mut self, entries: Vec<Bytes>) {
        for bytes in entries.into_iter().rev() {
            match Entry::decode(&bytes) {
                Ok(entry) if entry.is_note() => {
                    if let Some(Note::Presence(presence)) = Note::decode(&bytes) {
                        self.count += usize::from(presence.is_idle);
                    }
                }
                Ok(entry) => {
                    if self.searched.take_if(|own| *own == entry.bridge && !entry.sent.is_empty()).is_some() {
                        self.count = 0;
                    }
                    self.settled.extend(entry.changes.iter().filter(|it| it.1 == Change::Settled).map(|it| it.0));
                    self.count += entry.sent.iter().filter(|sent| self.settled.remove(&sent.id)).count();
                }
                // The reader of the tail reports it.
                Err(_) => (self.count, self.searched) = (self.wanted, None),
            }
            self.newest_first.push(bytes);
        }
    }

    pub(crate) fn oldest_first(self) -> impl Iterator<Item = Bytes> {
        self.newest_first.into_iter().rev()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bridge::tracking::deliveries::ledger::state::tests::{entry, sends};
    use crate::bridge::tracking::deliveries::ledger::{EntryKind, Presence};

    /// Returns how many of the entries, which are given newest first, the tail takes.
    fn length(searched: Option<Guid>, entries: impl IntoIterator<Item = Bytes>) -> usize {
        let mut tail = Tail::new(1, searched);
        for entry in entries {
            if !tail.is_complete() {
                tail.prepend(vec![entry]);
            }
        }
        tail.oldest_first().count()
    }

    fn settled(bridge: u8, count: u32) -> impl Iterator<Item = Bytes> {
        (0..count).map(move |number| sends(bridge, number)).flat_map(move |record| {
            let changes = vec![(record.sent[0].id, Change::Settled)];
            [Entry { changes, ..entry(EntryKind::Update, bridge) }.encode(), record.encode()]
        })
    }

    #[test]
    fn only_settled_records_and_idle_bridges_end_the_tail() {
        let presence = |is_idle| vec![Note::Presence(Presence { is_idle, ..Presence::default() }).encode(0, 0); 5000];
        let open = (0..5000).map(|number| sends(2, number).encode());
        assert_eq!(length(None, open.chain(settled(1, 5000))), 5000 + 2 * MIN_SETTLED);
        assert_eq!([false, true].map(|is_idle| length(None, presence(is_idle))), [5000, MIN_SETTLED]);
    }

    #[test]
    fn a_bridge_with_stored_messages_reads_back_to_its_own_records() {
        let own = Some(sends(1, 0).bridge);
        assert_eq!(length(own, settled(2, 5000).chain(settled(1, 5000))), 10_000 + 2 * MIN_SETTLED);
    }
}
