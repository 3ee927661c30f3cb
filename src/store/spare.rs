//! Disk space preallocated for removals, for when other processes have filled the volume.
//!
//! The database file is sparse. A removal writes a few pages of redb's choosing; a page in a hole needs free space on
//! the volume, however much was removed from the file before. A second file therefore holds space, and is truncated as
//! such pages need it.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::ops::Bound;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};

/// The file that holds disk space in reserve (`store.spare`).
#[derive(Debug)]
pub(super) struct SpareSpace {
    path: PathBuf,
    /// Bytes currently preallocated.
    held: AtomicU64,
    /// Whether the file needs to be refilled.
    is_short: AtomicBool,
    /// Number of active guards that allow the space to be used.
    borrowers: AtomicU32,
    /// Serializes changes to the file's length.
    changing: Mutex<()>,
}

/// Minimum bytes released at once. On a file system with blocks larger than a page, releasing one page frees nothing.
const MIN_RELEASED: u64 = 64 << 10;

impl SpareSpace {
    /// Returns the reserve backed by the file `path`, counting the space that it already holds.
    pub(super) fn in_file(path: PathBuf) -> Self {
        /// Unit of `st_blocks`, in bytes.
        const BLOCK: u64 = 512;
        // A copied or half-written file may be sparse, so count allocated blocks and not only the length.
        let held = std::fs::metadata(&path).map_or(0, |file| file.len().min(file.blocks().saturating_mul(BLOCK)));
        Self {
            path,
            held: held.into(),
            is_short: AtomicBool::new(true),
            borrowers: AtomicU32::new(0),
            changing: Mutex::default(),
        }
    }

    /// Returns the preallocated bytes.
    pub(super) fn held(&self) -> u64 {
        self.held.load(Ordering::Relaxed)
    }

    /// Returns whether the file should be refilled when space is available.
    pub(super) fn is_short(&self) -> bool {
        self.is_short.load(Ordering::Relaxed)
    }

    /// Preallocates `wanted` bytes. If the volume is too full, marks the file for a later retry.
    ///
    /// # Errors
    /// Fails on any other I/O error; the file keeps its previous size.
    pub(super) fn fill(&self, wanted: u64) -> io::Result<()> {
        let _changing = self.changing.lock();
        self.is_short.store(false, Ordering::Relaxed);
        let held = self.held();
        if held >= wanted {
            return Ok(());
        }
        let mut file = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&self.path)?;
        let Err(error) = reserve(&mut file, wanted) else {
            self.held.store(wanted, Ordering::Relaxed);
            return Ok(());
        };
        file.set_len(held)?;
        if !is_full(&error) {
            return Err(error);
        }
        self.is_short.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Allows writes to use the space until the returned guard is dropped.
    pub(super) fn lend(&self) -> SpareSpaceGuard<'_> {
        self.borrowers.fetch_add(1, Ordering::Relaxed);
        SpareSpaceGuard(self)
    }

    /// Releases at least `bytes` to the volume, if a guard is active. Returns false if nothing was released.
    fn give(&self, bytes: u64) -> bool {
        if self.borrowers.load(Ordering::Relaxed) == 0 {
            return false;
        }
        let _changing = self.changing.lock();
        let held = self.held();
        if held == 0 {
            return false;
        }
        let left = held.saturating_sub(bytes.max(MIN_RELEASED));
        let given = OpenOptions::new().write(true).open(&self.path).and_then(|file| file.set_len(left));
        // If the file cannot be truncated, treat the reserve as empty.
        self.held.store(if given.is_ok() { left } else { 0 }, Ordering::Relaxed);
        self.is_short.store(true, Ordering::Relaxed);
        given.is_ok()
    }
}

/// Allocates `length` bytes of disk space for the file.
fn reserve(file: &mut File, length: u64) -> io::Result<()> {
    match rustix::fs::fallocate(&*file, rustix::fs::FallocateFlags::empty(), 0, length) {
        Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => write_zeros(file, length),
        allocated => Ok(allocated?),
    }
}

/// Fallback for file systems without `fallocate`.
fn write_zeros(file: &mut File, mut length: u64) -> io::Result<()> {
    let zeros = [0; 1 << 14];
    while length > 0 {
        let some = length.min(zeros.len() as u64);
        file.write_all(&zeros[..some as usize])?;
        length -= some;
    }
    file.sync_data()
}

pub(super) struct SpareSpaceGuard<'a>(&'a SpareSpace);

impl Drop for SpareSpaceGuard<'_> {
    fn drop(&mut self) {
        self.0.borrowers.fetch_sub(1, Ordering::Relaxed);
    }
}

/// redb backend that retries a write on a full volume after releasing spare space.
#[derive(Debug)]
pub(super) struct SpareSpaceBackend<Backend> {
    file: Backend,
    spare: Arc<SpareSpace>,
}

impl<Backend> SpareSpaceBackend<Backend> {
    pub(super) const fn new(file: Backend, spare: Arc<SpareSpace>) -> Self {
        Self { file, spare }
    }
}

impl<Backend: StorageBackend> StorageBackend for SpareSpaceBackend<Backend> {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.file.read(offset, out)
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        self.file.set_len(length)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        // Never retry: after a failed sync the disk state is unknown, and a retry would hide that.
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        // Ends at the latest when the spare space is used up.
        loop {
            match self.file.write(offset, data) {
                Err(BackendError::Io(error)) if is_full(&error) && self.spare.give(data.len() as u64) => {}
                written => return written,
            }
        }
    }

    fn close(&self) -> Result<(), BackendError> {
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.unlock_range(start, end)
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use redb::backends::InMemoryBackend;

    use super::*;

    /// Simulated volume whose usage is the spare file plus all bytes written.
    #[derive(Debug)]
    struct Volume {
        memory: InMemoryBackend,
        spare: PathBuf,
        size: u64,
        written: AtomicU64,
    }

    impl StorageBackend for Volume {
        fn len(&self) -> Result<u64, BackendError> {
            self.memory.len()
        }

        fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
            self.memory.read(offset, out)
        }

        fn set_len(&self, length: u64) -> Result<(), BackendError> {
            self.memory.set_len(length)
        }

        fn sync_data(&self) -> Result<(), BackendError> {
            self.memory.sync_data()
        }

        fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
            let written = self.written.load(Ordering::Relaxed) + data.len() as u64;
            if written + std::fs::metadata(&self.spare)?.len() > self.size {
                return Err(BackendError::Io(io::ErrorKind::StorageFull.into()));
            }
            self.written.store(written, Ordering::Relaxed);
            self.memory.write(offset, data)
        }
    }

    const SPARE: u64 = 256 << 10;

    /// Returns a backend whose volume has 4096 bytes free.
    fn nearly_full() -> (tempfile::TempDir, SpareSpaceBackend<Volume>) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("store.spare");
        let spare = Arc::new(SpareSpace::in_file(path.clone()));
        assert_eq!(spare.held(), 0);
        spare.fill(SPARE).unwrap();
        let volume =
            Volume { memory: InMemoryBackend::new(), spare: path, size: SPARE + 4096, written: AtomicU64::new(0) };
        volume.set_len(1 << 20).unwrap();
        (folder, SpareSpaceBackend::new(volume, spare))
    }

    fn is_refused(written: &Result<(), BackendError>) -> bool {
        matches!(written, Err(BackendError::Io(error)) if error.kind() == io::ErrorKind::StorageFull)
    }

    #[test]
    fn spare_space_allows_writes_on_a_full_volume_until_it_is_used_up() {
        let (_folder, file) = nearly_full();
        let page = [7; 4096];
        file.write(0, &page).unwrap();
        assert!(is_refused(&file.write(4096, &page)), "nobody may");
        assert_eq!(file.spare.held(), SPARE);
        let lent = file.spare.lend();
        let pages = (1..1000).take_while(|number| file.write(number * 4096, &page).is_ok()).count() as u64;
        assert_eq!((pages * 4096, file.spare.held()), (SPARE, 0), "all of it, in the order in which it was written");
        let mut last = [0; 4096];
        file.read(pages * 4096, &mut last).unwrap();
        assert_eq!(last, page);
        drop(lent);
        assert!(is_refused(&file.write(1 << 19, &page)));
    }

    #[test]
    fn a_large_write_releases_only_the_spare_space_it_needs() {
        let (_folder, file) = nearly_full();
        let lent = file.spare.lend();
        file.write(0, &vec![1; 200 << 10]).unwrap();
        drop(lent);
        assert_eq!(file.spare.held(), SPARE - (200 << 10));
        assert!(is_refused(&file.write(0, &[1; 8192])));
    }

    #[test]
    fn spare_space_is_reopened_and_refilled() {
        let (folder, file) = nearly_full();
        let path = folder.path().join("store.spare");
        assert_eq!(SpareSpace::in_file(path.clone()).held(), SPARE);
        let lent = file.spare.lend();
        assert!(!file.spare.is_short());
        assert!(file.spare.give(1) && file.spare.is_short());
        drop(lent);
        assert_eq!(SpareSpace::in_file(path.clone()).held(), SPARE - MIN_RELEASED);
        let again = SpareSpace::in_file(path.clone());
        again.fill(SPARE).unwrap();
        again.fill(1).unwrap();
        assert_eq!((again.held(), SpareSpace::in_file(path.clone()).held()), (SPARE, SPARE));
        // A sparse file holds no space.
        File::create(&path).unwrap().set_len(SPARE).unwrap();
        assert_eq!(SpareSpace::in_file(path).held(), 0);
    }

    /// The spare file was deleted externally.
    #[test]
    fn a_missing_spare_file_provides_no_space() {
        let (folder, file) = nearly_full();
        std::fs::remove_file(folder.path().join("store.spare")).unwrap();
        let _lent = file.spare.lend();
        assert!(!file.spare.give(4096));
        assert_eq!(file.spare.held(), 0);
    }
}
