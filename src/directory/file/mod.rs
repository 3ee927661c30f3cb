//! The directory of `kind = "file"`: one TOML file, which refers to certificate and key files.
//!
//! The file is loaded and validated in full, like the configuration, so lookups never fail. A snapshot is immutable: a
//! valid reload replaces it, and results already returned remain usable.

mod bridge_user;
mod copies;
mod editing;
pub(crate) mod material;
mod names;
mod reading;
mod snapshot;

use std::borrow::Cow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(crate) use bridge_user::BridgeUser;
pub(crate) use editing::{EditError, NewCertificate, NewMachine, NewUser, add_certificate, add_machine};
use futures_util::future::{BoxFuture, ready};
use msmq::wire::{Guid, SenderId};
pub(crate) use names::{NameMatch, UserIndex, groups};
use parking_lot::RwLock;
pub use reading::read;
pub(crate) use reading::{named_files, read_for};
pub use snapshot::Snapshot;

use super::{AccountState, Answer, CacheMode, Directory, Machine, PathName, Queue, User, UserKey, UserQuery};
use crate::config::{Config, Problem, Problems, Severity};

/// A directory backed by a TOML file. Cheap to clone; all clones see a reload.
#[derive(Clone, Debug)]
pub struct FileDirectory {
    path: Arc<PathBuf>,
    current: Arc<RwLock<Arc<Snapshot>>>,
}

impl FileDirectory {
    /// Loads the file, and returns the directory with any warnings. `environment` resolves `${NAME}`.
    ///
    /// # Errors
    /// Returns all errors and warnings if the file is invalid.
    pub fn open(path: &Path, environment: &dyn Fn(&str) -> Option<String>) -> Result<(Self, Problems), Problems> {
        let (snapshot, warnings) = read(path, environment)?;
        Ok((Self::of(path, snapshot), warnings))
    }

    /// Like `open`, for a bridge with this configuration; see [`read_for`].
    ///
    /// # Errors
    /// Returns all errors and warnings if the file is invalid.
    pub fn open_for(
        config: &Config,
        path: &Path,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<(Self, Problems), Problems> {
        let (snapshot, warnings) = read_for(config, path, environment)?;
        Ok((Self::of(path, snapshot), warnings))
    }

    /// Returns the error for a file that had entries and has since disappeared.
    pub fn missed(path: &Path) -> Problems {
        let text = "does not exist, but had entries before, whose access lists would stop applying; restore it, or \
             create an empty file to drop all entries";
        let (file, severity) = (path.to_owned(), Severity::Error);
        Problems::sorted(vec![Problem { severity, file, line: None, key: None, text: text.to_owned() }], &[])
    }

    /// Creates a directory that serves `snapshot`.
    pub fn of(path: &Path, snapshot: Snapshot) -> Self {
        Self { path: Arc::new(path.to_owned()), current: Arc::new(RwLock::new(Arc::new(snapshot))) }
    }

    /// Returns the path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Replaces this directory's contents with those of `other`.
    pub fn adopt(&self, other: &Self) {
        *self.current.write() = other.snapshot();
    }

    /// Returns the current contents.
    pub fn snapshot(&self) -> Arc<Snapshot> {
        Arc::clone(&self.current.read())
    }

    fn answer<'a, T: Send + Sync + 'a>(
        &self,
        look_up: impl FnOnce(&Snapshot) -> Option<&Arc<T>>,
    ) -> BoxFuture<'a, Answer<T>> {
        Box::pin(ready(Ok(look_up(&self.snapshot()).cloned())))
    }
}

impl Directory for FileDirectory {
    fn in_memory(&self) -> Option<Arc<Snapshot>> {
        Some(self.snapshot())
    }

    fn user<'a>(&'a self, query: &'a UserQuery, _: CacheMode) -> BoxFuture<'a, Answer<User>> {
        self.answer(|snapshot| match &query.key {
            UserKey::Sid(sid) => snapshot.user_by_sid(sid),
            UserKey::Certificate(digest) => snapshot.user_by_certificate(*digest),
        })
    }

    fn account_state<'a>(&'a self, _: &'a SenderId, _: CacheMode) -> BoxFuture<'a, Answer<AccountState>> {
        Box::pin(async { Ok(None) })
    }

    fn machine_by_guid(&self, guid: Guid, _: CacheMode) -> BoxFuture<'_, Answer<Machine>> {
        self.answer(|snapshot| snapshot.machine_by_guid(guid))
    }

    fn machine_by_name<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Answer<Machine>> {
        self.answer(|snapshot| snapshot.machine_by_name(name))
    }

    fn queue_by_guid(&self, guid: Guid) -> BoxFuture<'_, Answer<Queue>> {
        self.answer(|snapshot| snapshot.queue_by_guid(guid))
    }

    fn queue_by_path<'a>(&'a self, path: &'a PathName, _: CacheMode) -> BoxFuture<'a, Answer<Queue>> {
        self.answer(|snapshot| snapshot.queue_by_path(path))
    }

    fn names_of_groups<'a>(&self, user: &'a User) -> Cow<'a, [String]> {
        Cow::Owned(groups(user))
    }
}
