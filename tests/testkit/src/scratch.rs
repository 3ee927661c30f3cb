use std::hash::{BuildHasher, RandomState};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, process};

use crate::TestkitError;

/// A private directory under the system's temporary directory, removed when dropped.
#[derive(Debug)]
pub struct ScratchDir(PathBuf);

impl ScratchDir {
    /// Makes a fresh directory that only its owner can read.
    pub fn new(purpose: &str) -> Result<Self, TestkitError> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let root = user_root()?;
        let unique = format!("{purpose}-{}-{}-{:08x}", process::id(), NEXT.fetch_add(1, Ordering::Relaxed), random());
        let path = root.join(unique);
        private_dir(&path)?;
        Ok(Self(path))
    }

    /// Returns the directory's path.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        // Anything that cannot be removed is left to the system's cleanup of temporary files.
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Returns the directory that all test runs of this user share. Its name contains the user id, so that a run as root
/// does not lock other users out.
pub(crate) fn user_root() -> Result<PathBuf, TestkitError> {
    let owner = fs::metadata("/proc/self").map_err(TestkitError::file("reading", "/proc/self"))?.uid();
    let root = std::env::temp_dir().join(format!("mqbridge-testkit-{owner}"));
    private_dir(&root)?;
    Ok(root)
}

pub(crate) fn private_dir(path: &Path) -> Result<(), TestkitError> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(TestkitError::file("creating", path))
}

/// Returns a number that is random enough to tell runs apart, but not for secrets.
pub(crate) fn random() -> u32 {
    let mixed = RandomState::new().hash_one(process::id());
    (mixed ^ (mixed >> 32)) as u32
}
