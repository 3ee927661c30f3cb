//! Message ids in the form of a GUID (`to.message_id = "guid"`), and the way back from them.
//!
//! An MSMQ id is a machine's GUID and a number, which is four bytes too long. So the GUID has a hash of the machine, and
//! the number. Every bridge computes the same one. To reverse it, a bridge must find the machine among those it knows.

use std::num::NonZeroUsize;

use lru::LruCache;
use msmq::wire::{Guid, MessageId};
use parking_lot::Mutex;

use crate::store::{Store, StoreError};

/// The number of senders that the bridge remembers.
const SENDERS: NonZeroUsize = NonZeroUsize::new(10_000).unwrap();
/// The second group of every such GUID reads `1801`, and the last eight digits are the number.
const MARK: [u8; 2] = [0x01, 0x18];
const NUMBER: usize = 12;

/// Returns the GUID for an MSMQ id. It has version 8, which RFC 9562 leaves to applications.
pub(crate) fn guid_of(id: MessageId) -> Guid {
    let mut bytes = Guid::derived(id.source, "message id").to_wire();
    bytes[4..6].copy_from_slice(&MARK);
    bytes[7] = 0x80 | bytes[7] & 0x0f;
    bytes[NUMBER..].copy_from_slice(&id.ordinal.to_be_bytes());
    Guid::from_wire(bytes)
}

/// A GUID that [`guid_of`] has made.
#[derive(Clone, Copy)]
pub(crate) struct GuidId {
    /// The GUID of that machine's message 0.
    machine: Guid,
    ordinal: u32,
}

impl GuidId {
    /// Recognises one in a correlation id, where a bare GUID has the number 0.
    pub(crate) fn in_correlation(id: [u8; MessageId::SIZE]) -> Option<Self> {
        let id = MessageId::from_wire(id);
        let mut bytes = id.source.to_wire();
        if id.ordinal != 0 || bytes[4..6] != MARK || bytes[7] >> 4 != 8 {
            return None;
        }
        let ordinal = u32::from_be_bytes(*bytes.last_chunk()?);
        bytes[NUMBER..].fill(0);
        Some(Self { machine: Guid::from_wire(bytes), ordinal })
    }

    /// Returns the MSMQ id, if the message came from `machine`.
    pub(crate) fn sent_by(self, machine: Guid) -> Option<MessageId> {
        (key_of(machine) == self.machine).then_some(MessageId { source: machine, ordinal: self.ordinal })
    }
}

fn key_of(source: Guid) -> Guid {
    guid_of(MessageId { source, ordinal: 0 })
}

/// The machines whose messages this bridge has published with a GUID, by [`GuidId::machine`].
#[derive(Debug)]
pub(crate) struct GuidSenders {
    store: Store,
    known: Mutex<LruCache<Guid, Guid>>,
}

impl GuidSenders {
    pub(crate) fn load(store: &Store) -> Result<Self, StoreError> {
        let mut known = LruCache::sparse(SENDERS);
        for machine in store.guid_senders()?.into_iter().map(Guid::from_wire) {
            known.put(key_of(machine), machine);
        }
        Ok(Self { store: store.clone(), known: Mutex::new(known) })
    }

    /// Remembers a machine, before its message is published.
    pub(crate) async fn remember(&self, machine: Guid) {
        let displaced = self.known.lock().push(key_of(machine), machine).map(|(_, machine)| machine);
        if displaced != Some(machine) {
            // The store reports its own failures. A full disk must not stop publishing, which makes room.
            drop(self.store.note_guid_sender(machine.to_wire(), displaced.map(Guid::to_wire)).await);
        }
    }

    pub(crate) fn resolve(&self, id: GuidId) -> Option<MessageId> {
        id.sent_by(*self.known.lock().get(&id.machine)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Services store these ids, so no later version may compute others.
    #[test]
    fn the_guid_of_an_id_is_fixed_and_reversible() {
        let id: MessageId = r"0f8fad5b-d9cb-469f-a165-70867728950e\4711".parse().unwrap();
        assert_eq!(guid_of(id).to_string(), "1c33c040-1801-89ee-9501-8b1700001267");
        let bare = |source| GuidId::in_correlation(MessageId { source, ordinal: 0 }.to_wire());
        assert_eq!(bare(guid_of(id)).unwrap().sent_by(id.source), Some(id));
        assert_eq!(bare(guid_of(id)).unwrap().sent_by(Guid::NULL), None);
        assert!(bare(id.source).is_none());
    }
}
