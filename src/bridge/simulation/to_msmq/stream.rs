//! The simulated stream of a shared ledger. An entry takes time to arrive, and can outlive its writer or be lost with it.

use bytes::Bytes;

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
}
