//! Verifies, copies and salvages a store file. All three read it in the same way and never modify it:
//!
//! 1. `root` chooses the commit, and `survey` checks every page of its trees against the checksum in its parent.
//! 2. If pages are damaged, `scan` searches the file for the rows below them. `free_pages` separates current rows from
//!    old ones.
//! 3. `copy` checks every message against its own checksums, and passes the valid rows to `rebuild`.
//!
//! Memory use does not grow with the store, apart from two bytes per 4 KiB and an index of the rows found in step 2.

mod copy;
mod free_pages;
mod header;
mod pages;
pub(super) mod pin;
mod rebuild;
mod report;
mod root;
mod scan;
mod survey;
#[cfg(test)]
mod tests;
mod tree;

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;

use bytes::Bytes;

use self::copy::CopyPurpose;
use self::header::Header;
use self::pages::PageFile;
use self::rebuild::StoreBuilder;
pub(crate) use self::report::{QueueReport, Report};
use self::root::CommitRoot;
use self::survey::{IntegrityCheck, read_meta};
use super::database::{StoreLocation, sync_directory};
use super::engine_errors::DatabaseFailure;
use super::{StoreError, queue_names, schema, watermark};

/// Progress counters of a verify, backup or salvage. Other threads may read them.
#[derive(Debug, Default)]
pub(crate) struct RecoveryProgress {
    /// Number of file reads; increases whenever there is progress.
    pub(crate) reads: AtomicU64,
    /// Number of messages processed, out of `total`.
    pub(crate) done: AtomicU64,
    pub(crate) total: AtomicU64,
}

/// How the file is protected against changes while it is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FileProtection {
    Locked,
    Pinned,
}

/// The file of a store, open for reading.
#[derive(Debug)]
pub(crate) struct StoreFile {
    path: PathBuf,
    file: File,
    access: FileProtection,
}

impl StoreFile {
    /// Opens and locks the file, so that no bridge can open it until this is dropped. Fails with [`StoreError::InUse`]
    /// if it is in use.
    pub(crate) fn lock(path: &Path) -> Result<Self, StoreError> {
        let this = Self::open(path, FileProtection::Locked)?;
        match this.file.try_lock() {
            Ok(()) => Ok(this),
            Err(TryLockError::WouldBlock) => Err(StoreLocation::at(path).in_use()),
            Err(TryLockError::Error(error)) => Err(this.failed(&error)),
        }
    }

    /// Opens the file of a running bridge that holds a [`Pin`](pin::Pin).
    pub(crate) fn pinned(path: &Path) -> Result<Self, StoreError> {
        Self::open(path, FileProtection::Pinned)
    }

    fn open(path: &Path, access: FileProtection) -> Result<Self, StoreError> {
        // An exclusive lock on NFS needs write access, which a read-only mount does not give.
        let opened = OpenOptions::new().read(true).write(true).open(path).or_else(|_| File::open(path));
        let file = opened.map_err(|error| StoreLocation::at(path).failed(&error))?;
        Ok(Self { path: path.to_owned(), file, access })
    }

    /// Checks every page and row. The report lists what [`Self::salvage`] would recover.
    pub(crate) fn verify(&self, meter: &RecoveryProgress) -> Result<Report, StoreError> {
        self.survey(meter).and_then(|survey| copy::run(&survey, None)).map_err(|fault| self.failed(&fault.why))
    }

    /// Counts the messages whose frames satisfy `matches`, by queue. Fails if any message cannot be read.
    pub(crate) fn count(
        &self,
        meter: &RecoveryProgress,
        matches: impl FnMut(&Bytes) -> bool,
    ) -> Result<BTreeMap<String, u64>, StoreError> {
        self.survey(meter).and_then(|survey| survey.count(matches)).map_err(|fault| self.failed(&fault.why))
    }

    /// Appends a copy of the store to `target`, in the same format. The copy is unusable if the report shows damage.
    pub(crate) fn append_to(&self, target: &File, meter: &RecoveryProgress) -> io::Result<Report> {
        let survey = self.survey(meter).map_err(|fault| io::Error::other(self.failed(&fault.why)))?;
        if survey.report.is_damaged() {
            return Ok(survey.report);
        }
        rebuild(&survey, target, CopyPurpose::Backup).map_err(|fault| io::Error::other(fault.why))
    }

    /// Replaces the store with a new one that has all valid rows, and keeps the old file as `kept`. If interrupted, the
    /// store's path holds either the old or the new file. `now` is in Unix seconds.
    pub(crate) fn salvage(self, kept: &Path, now: u32, meter: &RecoveryProgress) -> Result<Report, StoreError> {
        let unfinished = self.path.with_extension("salvage");
        let salvaged = self.survey(meter).and_then(|survey| {
            let target = self.create_like(&unfinished)?;
            let report = rebuild(&survey, &target, CopyPurpose::Salvage(now))?;
            target.sync_all()?;
            if !survey.root.is_exact {
                watermark::mark_as_restored(&self.path)?;
            }
            fs::hard_link(&self.path, kept)?;
            fs::rename(&unfinished, &self.path)?;
            sync_directory(&self.path)?;
            Ok(report)
        });
        salvaged.map_err(|fault| {
            // Best effort: the next salvage overwrites a leftover file.
            let _ = fs::remove_file(&unfinished);
            self.failed(&format_args!("salvage failed: {}", fault.why))
        })
    }

    /// Creates an empty file with the store's owner.
    fn create_like(&self, path: &Path) -> io::Result<File> {
        match fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let file = OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(path)?;
        let original = self.file.metadata()?;
        if file.metadata()?.uid() == 0 {
            fchown(&file, Some(original.uid()), Some(original.gid()))?;
        }
        Ok(file)
    }

    fn survey<'a>(&'a self, meter: &'a RecoveryProgress) -> Result<IntegrityCheck<'a>, DatabaseFailure> {
        IntegrityCheck::new(PageFile::new(&self.file, meter)?, self.access, queue_names::read(&self.path))
    }

    fn failed(&self, why: &dyn std::fmt::Display) -> StoreError {
        StoreLocation::at(&self.path).failed(why)
    }
}

fn rebuild(survey: &IntegrityCheck<'_>, target: &File, purpose: CopyPurpose) -> Result<Report, DatabaseFailure> {
    let mut store = StoreBuilder::new(target, target.metadata()?.len(), survey.root.catalog.keys())?;
    let report = copy::run(survey, Some((&mut store, purpose)))?;
    store.finish()?;
    Ok(report)
}

/// Whether this version of mqbridge can open a store's format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Compatibility {
    Current,
    /// The next start converts the store; holds the old and the new format version.
    Converts(u64, u64),
    /// The format cannot be read; holds the reason.
    Unsupported(String),
}

/// Reads the format of a store that may be open. `None` if it is absent or can't be read.
pub(crate) fn compatibility(path: &Path) -> Option<Compatibility> {
    let (file, meter) = (path.is_file().then(|| File::open(path).ok())??, RecoveryProgress::default());
    let file = PageFile::new(&file, &meter).ok()?;
    let (catalog, _) = tree::read_catalog(&file, Header::read(&file).primary?.user_root);
    let format = *read_meta(&file, &CommitRoot { catalog, is_exact: true, free: None }).get(schema::META_VERSION)?;
    Some(match schema::check_format(format) {
        Err(why) => Compatibility::Unsupported(why.to_string()),
        Ok(()) if format < schema::VERSION => Compatibility::Converts(format, schema::VERSION),
        Ok(()) => Compatibility::Current,
    })
}
