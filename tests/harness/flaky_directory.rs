//! A file directory with simulated outages.

use std::borrow::Cow;
use std::path::Path;
use std::sync::{Arc, Mutex};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use mqbridge::internals::directory::file::FileDirectory;
use mqbridge::internals::directory::{
    AccountState, Answer, CacheMode, CertificateDigest, Directory, Machine, PathName, Queue, Unavailable, User,
    UserQuery,
};
use msmq::wire::{Guid, SenderId, Sid};

/// Whether the directory is simulating an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    None,
    Down,
}

/// A file directory that a test can make unavailable.
#[derive(Clone, Debug)]
pub struct FlakyDirectory {
    inner: FileDirectory,
    outage: Arc<Mutex<Outage>>,
}

impl FlakyDirectory {
    /// Opens the directory file. The directory starts out available.
    pub fn open(file: &Path) -> Self {
        let inner = FileDirectory::open(file, &|_| None).unwrap().0;
        Self { inner, outage: Arc::new(Mutex::new(Outage::None)) }
    }

    /// Reads the file again.
    pub fn reload(&self) {
        self.inner.adopt(&FileDirectory::open(self.inner.path(), &|_| None).unwrap().0);
    }

    pub fn set(&self, outage: Outage) {
        *self.outage.lock().unwrap() = outage;
    }

    fn check<'a, T: Send + Sync + 'static>(&'a self, answer: BoxFuture<'a, Answer<T>>) -> BoxFuture<'a, Answer<T>> {
        async move {
            if *self.outage.lock().unwrap() == Outage::Down {
                return Err(Unavailable { reason: "the test says so".to_owned() });
            }
            answer.await
        }
        .boxed()
    }
}

impl Directory for FlakyDirectory {
    fn user<'a>(&'a self, query: &'a UserQuery, mode: CacheMode) -> BoxFuture<'a, Answer<User>> {
        self.check(self.inner.user(query, mode))
    }

    fn account_state<'a>(&'a self, _: &'a SenderId, _: CacheMode) -> BoxFuture<'a, Answer<AccountState>> {
        Box::pin(async { Ok(None) })
    }

    fn machine_by_guid(&self, guid: Guid, mode: CacheMode) -> BoxFuture<'_, Answer<Machine>> {
        self.check(self.inner.machine_by_guid(guid, mode))
    }

    fn machine_by_name<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Answer<Machine>> {
        self.check(self.inner.machine_by_name(name))
    }

    fn queue_by_guid(&self, guid: Guid) -> BoxFuture<'_, Answer<Queue>> {
        self.check(self.inner.queue_by_guid(guid))
    }

    fn queue_by_path<'a>(&'a self, path: &'a PathName, mode: CacheMode) -> BoxFuture<'a, Answer<Queue>> {
        self.check(self.inner.queue_by_path(path, mode))
    }

    fn names_of_groups<'a>(&self, user: &'a User) -> Cow<'a, [String]> {
        self.inner.names_of_groups(user)
    }
}
