//! Locates and opens the database.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use redb::{BackendError, Builder, Database, DatabaseError, StorageBackend};

use super::StoreError;
use super::batch::FreeSpace;
use super::database_file::DatabaseFile;
use super::engine_errors::{DatabaseFailure, catch_engine_panic, describe};
use super::health::VolumeSpace;
use super::recovery::pin::Pins;
use super::spare::{SpareSpace, SpareSpaceBackend, SpareSpaceGuard};

/// Size of redb's cache. Up to half of it may hold a transaction's dirty pages. A queue reads each page about once, so
/// the kernel's cache serves a backlog as well.
const CACHE_BYTES: usize = 16 << 20;

/// Storage backend that replaces the file: memory, or a simulated disk that fails or loses unsynced writes.
///
/// Offsets and lengths are in bytes. Written data is durable once [`Medium::sync`] has returned.
pub trait Medium: fmt::Debug + Send + Sync + 'static {
    /// Returns the current length.
    fn length(&self) -> io::Result<u64>;
    /// Fills `out` with the data at `offset`. Fails if the range extends past the end.
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;
    /// Truncates the storage or extends it with zeros.
    fn set_length(&self, length: u64) -> io::Result<()>;
    /// Writes `data` at `offset`, within the current length.
    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()>;
    /// Makes all previous writes durable.
    fn sync(&self) -> io::Result<()>;
}

#[derive(Debug)]
struct MediumBackend(Arc<dyn Medium>);

impl StorageBackend for MediumBackend {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.length()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.0.read(offset, out)?)
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        Ok(self.0.set_length(length)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.0.sync()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.0.write(offset, data)?)
    }
}

/// An open redb database. Closing a damaged one may panic; `drop` ignores that.
#[derive(Debug)]
pub(super) struct Engine {
    database: Option<Database>,
    pub(super) pins: Pins,
}

impl Engine {
    /// Returns the database. Fails only while it is being closed.
    pub(super) fn get(&self) -> Result<&Database, DatabaseFailure> {
        self.database.as_ref().ok_or_else(|| DatabaseFailure::new("the database is not open"))
    }

    pub(super) fn close(mut self) -> Result<(), DatabaseFailure> {
        let database = self.database.take().ok_or_else(|| DatabaseFailure::new("the database is not open"))?;
        self.pins.release();
        catch_engine_panic(|| Ok(database.close()?))
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        let database = self.database.take();
        let _ = catch_engine_panic(|| {
            self.pins.release();
            drop(database);
            Ok(())
        });
    }
}

/// Location of the database, from which it can be reopened.
#[derive(Clone, Debug)]
pub(super) enum StoreLocation {
    File {
        path: PathBuf,
        /// Disk space reserved for removals, in a file next to the database.
        spare: Arc<SpareSpace>,
    },
    Medium(Arc<dyn Medium>),
}

impl fmt::Display for StoreLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path, .. } => path.display().fmt(f),
            Self::Medium(_) => f.write_str("the medium"),
        }
    }
}

/// Device and inode number, which identify a file regardless of its path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FileId {
    device: u64,
    inode: u64,
}

impl StoreLocation {
    /// Returns the location for the file `path`. The spare file goes next to it, as `store.spare`.
    pub(super) fn at(path: &Path) -> Self {
        Self::File { path: path.to_owned(), spare: Arc::new(SpareSpace::in_file(path.with_extension("spare"))) }
    }

    /// Allows writes to use the space reserved for removals until the returned guard is dropped.
    pub(super) fn allow_spare_space(&self) -> Option<SpareSpaceGuard<'_>> {
        match self {
            Self::File { spare, .. } => Some(spare.lend()),
            Self::Medium(_) => None,
        }
    }

    /// Preallocates half of the removal reserve (at most 16 MiB) so that other processes cannot use it; a removal
    /// writes only a few pages at a time. Does nothing unless the volume has more free space than the reserve.
    pub(super) fn fill_spare(&self) -> io::Result<()> {
        const MAX_HELD: u64 = 16 << 20;
        let Self::File { spare, .. } = self else { return Ok(()) };
        if !spare.is_short() {
            return Ok(());
        }
        match self.space() {
            Some(VolumeSpace { free, reserve, .. }) if free > reserve => spare.fill((reserve / 2).min(MAX_HELD)),
            _ => Ok(()),
        }
    }

    /// Returns the identity of the file currently at the path.
    pub(super) fn file(&self) -> Option<FileId> {
        let Self::File { path, .. } = self else { return None };
        fs::metadata(path).ok().map(|file| FileId { device: file.dev(), inode: file.ino() })
    }

    /// Returns whether the opened file is definitely no longer at its path.
    pub(super) fn has_lost(&self, opened: FileId) -> bool {
        let Self::File { path, .. } = self else { return false };
        match fs::metadata(path) {
            Ok(file) => opened != FileId { device: file.dev(), inode: file.ino() },
            // Other errors do not prove that the file is gone.
            Err(error) => matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory),
        }
    }

    /// Returns the volume's free space and removal reserve, or `None` if unknown.
    pub(super) fn volume(&self) -> Option<FreeSpace> {
        self.space().map(|VolumeSpace { free, reserve, .. }| FreeSpace { free, reserve })
    }

    /// Returns the volume's size and free space, counting the spare file as free. The removal reserve is 5% of the
    /// size, at most 256 MiB.
    pub(super) fn space(&self) -> Option<VolumeSpace> {
        const MOST_RESERVED: u64 = 256 << 20;
        let Self::File { path, spare } = self else { return None };
        let volume = rustix::fs::statvfs(path).ok()?;
        let size = volume.f_blocks.saturating_mul(volume.f_frsize);
        let free = volume.f_bavail.saturating_mul(volume.f_frsize).saturating_add(spare.held());
        Some(VolumeSpace { size, free, reserve: (size / 20).min(MOST_RESERVED) })
    }

    /// Returns the disk space allocated to the file, in bytes.
    pub(super) fn allocated(&self) -> u64 {
        /// Unit of `st_blocks`, in bytes.
        const BLOCK: u64 = 512;
        let Self::File { path, .. } = self else { return 0 };
        fs::metadata(path).map_or(0, |file| file.blocks().saturating_mul(BLOCK))
    }

    /// Opens the database, creating it if absent, and returns whether it is new. For a new one, call [`StoreLocation::settle`]
    /// once its tables exist.
    pub(super) fn open(&self) -> Result<(Engine, bool), StoreError> {
        let path = match self {
            Self::Medium(medium) => return Ok((self.build(MediumBackend(medium.clone()))?, false)),
            Self::File { path, .. } => path,
        };
        let failed = |error: io::Error| self.failed(&error);
        let open = |path: &Path, create: bool| {
            OpenOptions::new().read(true).write(true).create(create).truncate(false).mode(0o600).open(path)
        };
        if !path.try_exists().map_err(failed)? {
            // A half-initialized file cannot be opened, so create it under a temporary name and rename it when
            // complete. The process that gets the lock creates it, and keeps the lock because redb uses the same one.
            let unfinished = unfinished(path);
            let file = open(&unfinished, true).map_err(failed)?;
            match file.try_lock() {
                Ok(()) => {}
                Err(TryLockError::WouldBlock) => return Err(self.in_use()),
                Err(TryLockError::Error(error)) => return Err(failed(error)),
            }
            if !path.try_exists().map_err(failed)? {
                file.set_len(0).map_err(failed)?;
                return Ok((self.open_file(file)?, true));
            }
            fs::remove_file(unfinished).map_err(failed)?;
        }
        Ok((self.open_file(open(path, false).map_err(failed)?)?, false))
    }

    /// Writes this process's id to `store.pid`, so that a second process can report who holds the lock.
    pub(super) fn note_owner(&self) {
        if let Self::File { path, .. } = self {
            let _ = fs::write(owner(path), format!("{}\n", std::process::id()));
        }
    }

    pub(super) fn in_use(&self) -> StoreError {
        let noted = match self {
            Self::File { path, .. } => fs::read_to_string(owner(path)).ok(),
            Self::Medium(_) => None,
        };
        // `mqbridge store` also takes the lock but does not update `store.pid`, so the pid may be stale.
        let pid = noted.and_then(|text| text.trim().parse().ok());
        let pid = pid.filter(|pid: &u32| Path::new("/proc").join(pid.to_string()).exists());
        StoreError::InUse { place: self.to_string(), pid }
    }

    /// Renames a newly created database to its final name.
    pub(super) fn settle(&self) -> Result<(), StoreError> {
        let Self::File { path, .. } = self else { return Ok(()) };
        let settled = fs::rename(unfinished(path), path).and_then(|()| sync_directory(path));
        settled.map_err(|error| self.failed(&error))
    }

    /// Reopens an existing database. Never creates one: an empty replacement would hide the data loss.
    pub(super) fn reopen(&self) -> Result<Engine, StoreError> {
        match self {
            Self::File { path, .. } => {
                let file = OpenOptions::new().read(true).write(true).open(path).map_err(|error| self.failed(&error))?;
                let length = file.metadata().map_err(|error| self.failed(&error))?.len();
                if length == 0 {
                    return Err(self.failed(&"the file was truncated to zero bytes"));
                }
                self.open_file(file)
            }
            Self::Medium(medium) => self.build(MediumBackend(medium.clone())),
        }
    }

    fn open_file(&self, file: File) -> Result<Engine, StoreError> {
        let file = DatabaseFile(file);
        match self {
            Self::File { spare, .. } => self.build(SpareSpaceBackend::new(file, Arc::clone(spare))),
            Self::Medium(_) => self.build(file),
        }
    }

    fn build(&self, backend: impl StorageBackend) -> Result<Engine, StoreError> {
        let opened = catch_engine_panic(|| Ok(Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(backend)));
        let opened = opened.map_err(|fault| self.failed(&fault.why))?;
        opened
            .map(|database| Engine { database: Some(database), pins: Pins::default() })
            .map_err(|error| self.refused(error))
    }

    fn refused(&self, error: DatabaseError) -> StoreError {
        match error {
            DatabaseError::DatabaseAlreadyOpen => self.in_use(),
            DatabaseError::UpgradeRequired(version) => self.failed(
                &DatabaseFailure::damage(&format!("its header specifies the unsupported file format {version}")).why,
            ),
            error => self.failed(&describe(error)),
        }
    }

    /// Returns an error prefixed with the database's location.
    pub(super) fn failed(&self, why: &dyn fmt::Display) -> StoreError {
        StoreError::Disk(format!("{self}: {why}"))
    }
}

fn unfinished(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".new");
    PathBuf::from(name)
}

/// Returns the path of `store.pid`, next to `store.redb`.
fn owner(path: &Path) -> PathBuf {
    path.with_extension("pid")
}

/// Syncs the file's parent directory, which makes a newly created or renamed file durable.
pub(super) fn sync_directory(file: &Path) -> io::Result<()> {
    match file.parent() {
        Some(directory) if !directory.as_os_str().is_empty() => File::open(directory)?.sync_all(),
        _ => File::open(".")?.sync_all(),
    }
}
