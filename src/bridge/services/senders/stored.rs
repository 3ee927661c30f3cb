//! Keeps the list of senders in the store, as one note for each machine.

use std::net::IpAddr;
use std::sync::Arc;

use msmq::wire::Guid;
use serde::{Deserialize, Serialize};

use super::{Names, Sender, SenderDetails, Senders, Signer};
use crate::directory::CertificateDigest;
use crate::store::{Note, NoteCategory, Store, StoreError};

#[derive(Serialize, Deserialize)]
struct StoredSender {
    last_message: u64,
    address: Option<IpAddr>,
    routes: Vec<String>,
    user: Option<String>,
    certificate: Option<[u8; 16]>,
    directory_name: Option<String>,
}

impl Senders {
    pub(crate) fn load(store: &Store, names: Names) -> Result<Self, StoreError> {
        // A machine whose note is damaged is listed again with its next message.
        let mut stored = store.decoded_notes(NoteCategory::Sender, decode)?;
        stored.sort_unstable_by_key(|(_, sender)| sender.last_message);
        let senders = Self::new(names);
        let mut table = senders.table.lock();
        for (machine, sender) in stored {
            senders.make_room(&mut table);
            table.senders.put(machine, sender);
        }
        drop(table);
        Ok(senders)
    }

    /// Writes what has changed. The write takes place even if the future is dropped. After an error, the next call writes
    /// the whole list.
    pub(crate) fn save(&self, store: &Store) -> impl Future<Output = Result<(), StoreError>> + use<'_> {
        let mut table = self.table.lock();
        let removed = std::mem::take(&mut table.removed);
        let changed = table.senders.iter_mut().filter_map(|(machine, sender)| {
            (!std::mem::replace(&mut sender.is_stored, true)).then(|| (*machine, sender.clone()))
        });
        let changed: Vec<_> = changed.collect();
        drop(table);
        let deletions = removed.iter().map(|machine| note(*machine, None));
        let notes: Vec<_> = deletions.chain(changed.iter().map(|(machine, it)| note(*machine, encode(it)))).collect();
        let written = (!notes.is_empty()).then(|| store.note(notes));
        async move {
            let Some(written) = written else { return Ok(()) };
            written.await.inspect_err(|_| self.table.lock().senders.iter_mut().for_each(|(_, it)| it.is_stored = false))
        }
    }
}

fn note(machine: Guid, value: Option<Vec<u8>>) -> Note {
    Note::new(NoteCategory::Sender, &machine.to_wire(), value)
}

fn encode(sender: &Sender) -> Option<Vec<u8>> {
    let SenderDetails { routes, signer, directory_name } = SenderDetails::clone(&sender.details);
    let stored = StoredSender {
        last_message: sender.last_message?,
        address: sender.address,
        routes,
        user: signer.as_ref().and_then(|signer| Some(signer.user.as_ref()?.to_string())),
        certificate: signer.map(|signer| signer.certificate.0),
        directory_name,
    };
    serde_json::to_vec(&stored).ok()
}

fn decode(key: &[u8], value: &[u8]) -> Option<(Guid, Sender)> {
    let StoredSender { last_message, address, routes, user, certificate, directory_name } =
        serde_json::from_slice(value).ok()?;
    let user = user.and_then(|user| user.parse().ok());
    let signer = certificate.map(|digest| Signer { user, certificate: CertificateDigest(digest) });
    let details = Arc::new(SenderDetails { routes, signer, directory_name });
    let sender = Sender { address, last_message: Some(last_message), accepted: 0, failed: 0, details, is_stored: true };
    Some((Guid::from_wire(key.try_into().ok()?), sender))
}
