//! The simulated stream of a shared ledger. An entry takes time to arrive, and can outlive its writer or be lost with it.

use bytes::Bytes;

use crate::bridge::tracking::deliveries::ledger::{Entry, Ledger};

#[derive(Default)]
pub(super) struct LedgerStream {
    pub(super) entries: Vec<Bytes>,
    /// With the number of each one's writer.
    in_transit: Vec<(u64, Bytes)>,
}

impl LedgerStream {
    pub(super) fn append(&mut self, writer: u64, entry: Bytes) {
        self.in_transit.push((writer, entry));
    }

    pub(super) fn lose(&mut self, writer: u64) {
        self.in_transit.retain(|(other, _)| *other != writer);
    }

    /// The entries of different writers can overtake each other.
    pub(super) fn step(&mut self, mut arrives: impl FnMut() -> bool) {
        self.entries.extend(self.in_transit.extract_if(.., |_| arrives()).map(|(_, entry)| entry));
    }

    /// Checks rule 7 of the ledger. A violation stalls a takeover only if the bridge fails for good at that moment.
    pub(super) fn check_sequences(&self) {
        let mut ledger = Ledger::default();
        for entry in self.entries.iter().map(|bytes| Entry::decode(bytes).unwrap()).filter(|entry| !entry.is_note()) {
            ledger.apply(&entry);
            for sent in entry.sent.iter().filter(|sent| ledger.get(sent.id).is_some()) {
                let first = ledger.open_before(sent, None).next().and_then(|id| ledger.get(id));
                assert!(first.is_none_or(|first| first.sent.sequence == sent.sequence), "{sent:?} after {first:?}");
            }
        }
    }
}
