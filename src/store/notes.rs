//! Small, rarely written key-value records that cache external facts for use during outages: the last known addresses
//! of machines, and the directory entries of local queues.

use std::future::Future;
use std::path::Path;

use redb::{ReadableDatabase, ReadableTable};

use super::database_file::open_read_only;
use super::engine_errors::{DatabaseFailure, catch_engine_panic};
use super::request_queue::Request;
use super::{Store, StoreError, answer, schema};

/// The prefix of the notes for [`Store::guid_senders`].
const GUID_SENDER: u8 = b'g';
/// The key of the note for [`Store::imported_until`].
const IMPORTED: &[u8] = b"i";

/// Category of a note. Each category has its own key space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoteCategory {
    /// The last known address of a queue manager.
    Machine,
    /// The cached directory entry of a local queue.
    Queue,
    /// A machine in the list of senders.
    Sender,
}

impl NoteCategory {
    const fn prefix(self) -> u8 {
        match self {
            Self::Machine => b'm',
            Self::Queue => b'q',
            Self::Sender => b's',
        }
    }
}

/// A key-value record to write, or to delete if it has no value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    pub(super) key: Vec<u8>,
    pub(super) value: Option<Vec<u8>>,
}

impl Note {
    /// Creates a note for `key` in the category `subject`. A `value` of `None` deletes the note.
    pub fn new(subject: NoteCategory, key: &[u8], value: Option<Vec<u8>>) -> Self {
        Self { key: [&[subject.prefix()], key].concat(), value }
    }
}

/// Key and value of a stored note.
pub(crate) type NoteEntry = (Vec<u8>, Vec<u8>);

impl Store {
    /// Writes notes atomically, and resolves once they are on disk. They are written even if the future is dropped.
    pub fn note(&self, notes: Vec<Note>) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::Note { notes, done });
        outcome
    }

    /// Starts a commit that changes nothing. After any other, redb searches its write buffer for each page that it reads
    /// from the file, which makes a long scan half as slow again.
    pub(crate) fn prepare_for_scan(&self) {
        drop(self.note(vec![Note { key: route_key(""), value: None }]));
    }

    /// Returns the route that last used an outgoing queue while the store had format 3.
    pub(crate) fn former_route_of(&self, queue: &str) -> Result<Option<String>, StoreError> {
        self.writer.shared.read(|transaction| {
            let table = transaction.open_table(schema::NOTES)?;
            let route = table.get(route_key(queue).as_slice())?;
            Ok(route.map(|route| String::from_utf8_lossy(route.value()).into_owned()))
        })
    }

    /// Records what a route knows of the messages that it takes from a queue of a broker.
    pub(crate) fn note_history(
        &self,
        source: &str,
        history: Vec<u8>,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        self.note(vec![Note { key: history_key(source), value: Some(history) }])
    }

    pub(crate) fn history_of(&self, source: &str) -> Result<Option<Vec<u8>>, StoreError> {
        self.read_note(&history_key(source))
    }

    /// Records a machine whose messages get a GUID as their id, and deletes the one that it displaces.
    pub(crate) fn note_guid_sender(
        &self,
        machine: [u8; 16],
        displaced: Option<[u8; 16]>,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let note = |machine: [u8; 16], value| Note { key: [&[GUID_SENDER], &machine[..]].concat(), value };
        let deletion = displaced.map(|machine| note(machine, None));
        self.note(deletion.into_iter().chain([note(machine, Some(Vec::new()))]).collect())
    }

    pub(crate) fn guid_senders(&self) -> Result<Vec<[u8; 16]>, StoreError> {
        let notes = self.writer.shared.read(|transaction| read(transaction, GUID_SENDER, COPIED))?;
        Ok(notes.into_iter().filter_map(|(key, _)| key.try_into().ok()).collect())
    }

    /// Records the access lists of a route's queue.
    pub(crate) fn note_access_lists(
        &self,
        queue: &str,
        value: Vec<u8>,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        self.note(vec![Note { key: access_lists_key(queue), value: Some(value) }])
    }

    pub(crate) fn access_lists_of(&self, queue: &str) -> Result<Option<Vec<u8>>, StoreError> {
        self.read_note(&access_lists_key(queue))
    }

    /// Records that a message with this time of receipt is about to be imported.
    pub(crate) async fn note_import(&self, received_at: u64) -> Result<(), StoreError> {
        if self.imported_until()? >= Some(received_at) {
            return Ok(());
        }
        self.note(vec![Note { key: IMPORTED.to_vec(), value: Some(received_at.to_be_bytes().into()) }]).await
    }

    /// Returns the latest time of receipt among all imported messages.
    pub(crate) fn imported_until(&self) -> Result<Option<u64>, StoreError> {
        Ok(self.read_note(IMPORTED)?.and_then(|value| value.first_chunk().copied()).map(u64::from_be_bytes))
    }

    fn read_note(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.writer.shared.read(|transaction| {
            Ok(transaction.open_table(schema::NOTES)?.get(key)?.map(|value| value.value().to_vec()))
        })
    }

    /// Returns all committed notes of a category.
    pub fn notes(&self, subject: NoteCategory) -> Result<Vec<NoteEntry>, StoreError> {
        self.decoded_notes(subject, COPIED)
    }

    /// Like [`notes`](Self::notes), without a copy of each. Leaves out those that `decode` does not understand.
    pub(crate) fn decoded_notes<T>(&self, subject: NoteCategory, decode: Decode<T>) -> Result<Vec<T>, StoreError> {
        self.writer.shared.read(|transaction| read(transaction, subject.prefix(), decode))
    }
}

/// Takes a note's key and value.
type Decode<T> = fn(&[u8], &[u8]) -> Option<T>;

const COPIED: Decode<NoteEntry> = |key, value| Some((key.to_vec(), value.to_vec()));

fn access_lists_key(queue: &str) -> Vec<u8> {
    [b"a", queue.as_bytes()].concat()
}

fn history_key(source: &str) -> Vec<u8> {
    [b"t", source.as_bytes()].concat()
}

fn route_key(queue: &str) -> Vec<u8> {
    [b"o", queue.to_lowercase().as_bytes()].concat()
}

/// Reads the notes of a category from a store file that is not in use. Does not modify the file.
pub(crate) fn notes_in(path: &Path, subject: NoteCategory) -> Result<Vec<NoteEntry>, StoreError> {
    let rows = catch_engine_panic(|| {
        let database = open_read_only(path)?;
        let reading = database.begin_read()?;
        // Older formats have no such table.
        if let Err(redb::TableError::TableDoesNotExist(_)) = reading.open_table(schema::NOTES) {
            return Ok(Vec::new());
        }
        read(&reading, subject.prefix(), COPIED)
    });
    rows.map_err(|fault| StoreError::Disk(format!("{}: {}", path.display(), fault.why)))
}

fn read<T>(reading: &redb::ReadTransaction, prefix: u8, decode: Decode<T>) -> Result<Vec<T>, DatabaseFailure> {
    let table = reading.open_table(schema::NOTES)?;
    let mut rows = Vec::new();
    for entry in table.range(&[prefix][..]..&[prefix + 1][..])? {
        let (key, value) = entry?;
        rows.extend(decode(key.value().get(1..).unwrap_or_default(), value.value()));
    }
    Ok(rows)
}
