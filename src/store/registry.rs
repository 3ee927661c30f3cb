//! Creates, finds and drops queues.

use std::path::Path;
use std::sync::mpsc;

use redb::{ReadableDatabase as _, ReadableTable as _};

use super::database_file::open_read_only;
use super::engine_errors::{DatabaseFailure, catch_engine_panic};
use super::liveness::wait_for_disk;
use super::request_queue::{CompletionCallback, Request};
use super::schema::{QUEUES, QueueRow};
use super::{QueueId, Store, StoreError, answer};

/// Lists the names and ids of the queues in a store file that is not in use. Does not modify the file.
///
/// # Errors
/// Fails if the file is in use, unreadable, or was not closed cleanly.
pub fn queues_in(path: &Path) -> Result<Vec<(String, QueueId)>, StoreError> {
    let read = catch_engine_panic(|| {
        let database = open_read_only(path)?;
        let reading = database.begin_read()?;
        let mut queues = Vec::new();
        for row in reading.open_table(QUEUES)?.iter()? {
            let (number, row) = row?;
            let row = QueueRow::decode(row.value()).map_err(DatabaseFailure::new)?;
            queues.push((row.name, QueueId(number.value())));
        }
        Ok(queues)
    });
    read.map_err(|fault| StoreError::Disk(format!("{}: {}", path.display(), fault.why)))
}

impl Store {
    /// Returns the queue with this name, creating it if absent. Names are case-insensitive.
    ///
    /// Blocks for one commit if the queue is new.
    pub fn queue(&self, name: &str) -> Result<QueueId, StoreError> {
        match self.writer.shared.queues.by_name(name) {
            Some(queue) => Ok(queue),
            None => self.open_queue(name),
        }
    }

    /// Async variant of `queue`: resolves once a new queue is on disk.
    pub fn queue_when_made(&self, name: &str) -> impl Future<Output = Result<QueueId, StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        match self.writer.shared.queues.by_name(name) {
            Some(queue) => done(Ok(queue)),
            None => self.writer.shared.push(Request::OpenQueue { name: name.to_owned(), done }),
        }
        outcome
    }

    /// Like `queue`, but always asks the writer, so it is also correct for a queue that is being dropped.
    pub fn open_queue(&self, name: &str) -> Result<QueueId, StoreError> {
        if self.writer.shared.line.is_writer_thread() {
            return Err(StoreError::Disk(format!(
                "internal error: cannot create the queue {name} from a callback on the writer thread"
            )));
        }
        let (told, outcome) = mpsc::sync_channel(1);
        let done: CompletionCallback<QueueId> = Box::new(move |result| drop(told.send(result)));
        self.writer.shared.push(Request::OpenQueue { name: name.to_owned(), done });
        wait_for_disk(|| outcome.recv()).unwrap_or(Err(StoreError::Closed))
    }

    /// Drops the queues atomically, and resolves to whether they were dropped. Nothing is dropped if a queue has
    /// messages or a sub-queue that is not in the list, or if `unused` returns false.
    ///
    /// `unused` runs on the writer thread after the other checks, and again if the commit is retried. By returning
    /// true, the caller guarantees that nothing more is put into these queues. Their ids are not reused until the store
    /// is next opened.
    pub fn drop_queues(
        &self,
        queues: Vec<QueueId>,
        unused: Box<dyn Fn() -> bool + Send>,
    ) -> impl Future<Output = Result<bool, StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::DropQueues { queues, unused, done });
        outcome
    }

    /// Returns the queue with this name, if it exists. Names are case-insensitive.
    pub fn find(&self, name: &str) -> Option<QueueId> {
        self.writer.shared.queues.by_name(name)
    }

    /// Returns all queues, sorted by name.
    pub fn queues(&self) -> Vec<(String, QueueId)> {
        self.writer.shared.queues.names()
    }

    /// Like [`Store::queues`], without the empty ones.
    pub(crate) fn occupied_queues(&self) -> Vec<(String, QueueId)> {
        self.writer.shared.queues.occupied()
    }
}
