//! Queue numbers and directory records from a bridge's store, which the configuration files do not contain.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::bridge::routes::FIRST_PRIVATE_ID;
use crate::store::{Note, NoteCategory, NoteEntry, QueueId, Store, StoreError, notes_in, queues_in};

/// The stored queue numbers and directory records, read from a running bridge or from the store file of a stopped one.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct StoredNames {
    /// The private numbers that the store gives its queues, by lower-case path.
    pub(super) numbers: BTreeMap<String, u32>,
    /// The cached directory record of each queue, by lower-case path.
    records: BTreeMap<String, String>,
}

impl StoredNames {
    /// Reads an open store.
    pub(crate) fn of_store(store: &Store) -> Result<Self, StoreError> {
        Ok(Self::new(store.queues(), store.notes(NoteCategory::Queue)?))
    }

    /// Reads the file of a store that no bridge has open, without changing it.
    pub(crate) fn of_file(path: &Path) -> Result<Self, StoreError> {
        Ok(Self::new(queues_in(path)?, notes_in(path, NoteCategory::Queue)?))
    }

    fn new(queues: Vec<(String, QueueId)>, notes: Vec<NoteEntry>) -> Self {
        let numbers = queues.into_iter().map(|(name, queue)| (name, FIRST_PRIVATE_ID + queue.number()));
        // The bridge ignores records that are not text, too.
        let text = |(key, value): NoteEntry| String::from_utf8(key).ok().zip(String::from_utf8(value).ok());
        Self { numbers: numbers.collect(), records: notes.into_iter().filter_map(text).collect() }
    }

    /// Copies the records into `store`, from which a route table loads them.
    pub(super) async fn copy_records(&self, store: &Store) -> Result<(), StoreError> {
        let note = |(queue, record): (&String, &String)| {
            Note::new(NoteCategory::Queue, queue.as_bytes(), Some(record.clone().into_bytes()))
        };
        store.note(self.records.iter().map(note).collect()).await
    }
}
