//! What the bridge has learnt of the world outside and still needs when nobody there can be asked: where machines were last,
//! what the directory has of the queues here. Small rows, written seldom.

use std::future::Future;
use std::path::Path;
use std::sync::PoisonError;

use redb::ReadableDatabase;

use super::fault::{Fault, guarded};
use super::line::Request;
use super::{Store, StoreError, answer, schema};

/// What a note is about. Each has its own keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A queue manager: where it was last.
    Machine,
    /// A queue here: what the directory has of it.
    Queue,
}

impl Subject {
    const fn prefix(self) -> u8 {
        match self {
            Self::Machine => b'm',
            Self::Queue => b'q',
        }
    }
}

/// A row to be written, or to be removed when it has no value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    pub(super) key: Vec<u8>,
    pub(super) value: Option<Vec<u8>>,
}

impl Note {
    /// The note of `subject` under `key`; without a value it is removed.
    pub fn new(subject: Subject, key: &[u8], value: Option<Vec<u8>>) -> Self {
        Self { key: [&[subject.prefix()], key].concat(), value }
    }
}

/// A key and what stands under it.
pub type Noted = (Vec<u8>, Vec<u8>);

impl Store {
    /// Writes notes, all or none; resolves when they are on disk. They are written even when the future is dropped.
    pub fn note(&self, notes: Vec<Note>) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::Note { notes, done });
        outcome
    }

    /// All notes of a subject as they are on disk.
    pub fn notes(&self, subject: Subject) -> Result<Vec<Noted>, StoreError> {
        let shared = &self.writer.shared;
        let engine = shared.engine.read().unwrap_or_else(PoisonError::into_inner);
        let Some(engine) = engine.as_ref() else { return Err(shared.not_open()) };
        let rows = guarded(|| read(&engine.get()?.begin_read()?, subject));
        rows.map_err(|fault| {
            shared.suspect();
            shared.failed(&fault)
        })
    }
}

/// The notes of a subject in the file of a store that no bridge has open. The file is not changed.
pub(crate) fn notes_in(path: &Path, subject: Subject) -> Result<Vec<Noted>, StoreError> {
    let rows = guarded(|| {
        let database = redb::Builder::new().open_read_only(path)?;
        let reading = database.begin_read()?;
        // Older formats have no such table.
        if let Err(redb::TableError::TableDoesNotExist(_)) = reading.open_table(schema::NOTES) {
            return Ok(Vec::new());
        }
        read(&reading, subject)
    });
    rows.map_err(|fault| StoreError::Disk(format!("{}: {}", path.display(), fault.why)))
}

fn read(reading: &redb::ReadTransaction, subject: Subject) -> Result<Vec<Noted>, Fault> {
    let table = reading.open_table(schema::NOTES)?;
    let mut rows = Vec::new();
    let (first, end) = ([subject.prefix()], [subject.prefix() + 1]);
    for entry in table.range::<&[u8]>(&first[..]..&end[..])? {
        let (key, value) = entry?;
        rows.push((key.value().get(1..).unwrap_or_default().to_vec(), value.value().to_vec()));
    }
    Ok(rows)
}
