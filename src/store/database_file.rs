//! The database's file as a backend of redb, locked with `flock`.
//!
//! redb's own backend takes byte-range locks, which `flock` does not see. But the store is also locked without redb:
//! while it is created, and while `mqbridge store` reads or replaces it. All of them must take the same lock.

use std::fs::{File, TryLockError};
use std::ops::Bound;
use std::os::unix::fs::FileExt;
use std::path::Path;

use redb::{BackendError, Builder, DatabaseError, ReadOnlyDatabase, StorageBackend};

#[derive(Debug)]
pub(super) struct DatabaseFile(pub(super) File);

/// Opens a database that is not in use, without modifying it.
pub(super) fn open_read_only(path: &Path) -> Result<ReadOnlyDatabase, DatabaseError> {
    Builder::new().open_read_only_with_backend(DatabaseFile(File::open(path)?))
}

impl StorageBackend for DatabaseFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.0.read_exact_at(out, offset)?)
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        Ok(self.0.set_len(length)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.0.sync_data()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.0.write_all_at(data, offset)?)
    }

    fn close(&self) -> Result<(), BackendError> {
        Ok(self.0.unlock()?)
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        require_whole_file(start, end)?;
        is_acquired(self.0.try_lock())
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        require_whole_file(start, end)?;
        is_acquired(self.0.try_lock_shared())
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        require_whole_file(start, end)?;
        Ok(self.0.unlock()?)
    }
}

/// When a part of the file is refused, redb asks for all of it.
fn require_whole_file(start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
    match (start, end) {
        (Bound::Unbounded | Bound::Included(0), Bound::Unbounded) => Ok(()),
        _ => Err(BackendError::Unsupported),
    }
}

fn is_acquired(attempt: Result<(), TryLockError>) -> Result<bool, BackendError> {
    match attempt {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => Err(error.into()),
    }
}
