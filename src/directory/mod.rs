//! Directory lookups of users, machines and queues.
//!
//! This module only supplies data; authentication and authorization happen elsewhere. A [`Directory`] returns `None`
//! for an unknown object and [`Unavailable`] if it cannot be queried. The two must never be confused: a message from an
//! unknown sender is refused permanently, but a directory outage only delays it.
//!
//! * [`User`], [`Machine`], [`Queue`]: the directory entries.
//! * [`DirectoryHealth`]: reachability and cache counters.
//! * [`RegistrationStatus`]: whether the bridge's own objects are registered with the expected GUIDs.
//! * [`mod@file`]: a directory in one file, `directory.toml`.
//! * [`ldap`]: Active Directory.
//! * [`cached`]: a cache for slow directories.
//! * [`published`]: MSMQ's encodings of keys, certificates and access lists in Active Directory.
//! * [`registration`]: the objects that a queue manager needs there, and the changes that create them.

mod account_state;
pub(crate) mod cached;
mod entries;
pub(crate) mod file;
mod health;
pub(crate) mod ldap;
pub(crate) mod published;
pub(crate) mod registration;
mod registration_status;
mod remedy;
mod user_query;

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

pub(crate) use account_state::AccountRules;
pub use account_state::AccountState;
pub(crate) use entries::NoKey;
pub use entries::{
    CertificateDigest, Host, Machine, MachineAddress, PathName, PrivacyLevel, PublicKeys, Queue, User, digest,
};
use futures_util::future::BoxFuture;
pub(crate) use health::{DirectoryHealth, Reachability};
use msmq::wire::{Guid, SenderId};
pub(crate) use registration_status::RegistrationStatus;
pub(crate) use remedy::{remedy_for_unknown_destination, remedy_for_unknown_machine};
pub use user_query::{UserDetail, UserKey, UserQuery};

/// Whether a cached result may answer a lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CacheMode {
    /// Any unexpired result will do.
    Cached,
    /// Ask again, as far as the rate limit allows. Use this before refusing a message because of a result.
    Fresh,
}

/// A source of users, machines and queues.
///
/// Names are case-insensitive. Results are shared and immutable; a change in the directory appears in later lookups.
pub trait Directory: Send + Sync + fmt::Debug {
    /// Returns whether the directory is external and can change at any time, so that entries must be looked up on use
    /// rather than once.
    fn is_kept_elsewhere(&self) -> bool {
        false
    }

    /// Returns all entries, if they are in memory.
    fn in_memory(&self) -> Option<Arc<file::Snapshot>> {
        None
    }

    /// Returns a name that identifies this directory, so that results remembered from one are not applied to another.
    fn name(&self) -> String {
        self.condition().kind.to_owned()
    }

    /// Returns the directory's status. The default suits an in-memory directory, which is always reachable.
    fn condition(&self) -> DirectoryHealth {
        DirectoryHealth { kind: "file", reach: Reachability::Reachable { server: None }, cache: None }
    }

    /// Returns the cause and the remedy of the last failure to connect, if more is known than that no server answered.
    fn advice(&self) -> Option<(String, String)> {
        None
    }

    /// Looks up a user, but may leave out the groups and names that `query` does not need.
    fn user<'a>(&'a self, query: &'a UserQuery, mode: CacheMode) -> BoxFuture<'a, Answer<User>>;

    /// Looks up a machine by its queue manager's GUID.
    fn machine_by_guid(&self, guid: Guid, mode: CacheMode) -> BoxFuture<'_, Answer<Machine>>;

    /// Looks up a machine by computer name; its addresses do not match.
    fn machine_by_name<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Answer<Machine>>;

    /// Looks up the queue of a `PUBLIC=guid` format name.
    fn queue_by_guid(&self, guid: Guid) -> BoxFuture<'_, Answer<Queue>>;

    /// Looks up a queue by path name.
    fn queue_by_path<'a>(&'a self, path: &'a PathName, mode: CacheMode) -> BoxFuture<'a, Answer<Queue>>;

    /// Looks up whether a user, or the computer of a queue manager, may log on. `None` means that nothing restricts it.
    fn account_state<'a>(&'a self, sender: &'a SenderId, mode: CacheMode) -> BoxFuture<'a, Answer<AccountState>>;

    /// Looks up the machine that has the queue of a `PUBLIC=guid` format name.
    fn machine_of_queue(&self, queue: Guid) -> BoxFuture<'_, Answer<Machine>> {
        Box::pin(async move {
            let Some(queue) = self.queue_by_guid(queue).await? else { return Ok(None) };
            self.machine_by_name(&queue.path.machine).await
        })
    }

    /// Returns whether the bridge's own domain has answered, and neither that nor another reachable one has a machine
    /// of this name. After a failed lookup, it tells an outage of the directory from one of a domain that may not matter.
    fn lacks_machine<'a>(&'a self, _name: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(async { false })
    }

    /// Returns all names by which access lists may refer to a user's groups, with and without the domain.
    fn names_of_groups<'a>(&self, user: &'a User) -> Cow<'a, [String]> {
        Cow::Borrowed(&user.groups)
    }
}

/// Looks up a machine that need not be in the directory, such as the bridge itself or one in a workgroup. Another domain
/// that does not answer counts as not having it.
pub(crate) async fn optional_machine(directory: &dyn Directory, name: &str) -> Answer<Machine> {
    match directory.machine_by_name(name).await {
        Err(_) if directory.lacks_machine(name).await => Ok(None),
        answer => answer,
    }
}

/// Like [`optional_machine`], for a queue.
pub(crate) async fn optional_queue(directory: &dyn Directory, path: &PathName) -> Answer<Queue> {
    match directory.queue_by_path(path, CacheMode::Cached).await {
        Err(_) if directory.lacks_machine(&path.machine).await => Ok(None),
        answer => answer,
    }
}

/// Result of a directory lookup: the entry, `None` if it does not exist, or an error if the directory is unavailable.
pub type Answer<T> = Result<Option<Arc<T>>, Unavailable>;

/// Error: the directory cannot be queried at the moment, so it is unknown whether the object exists.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the directory is unavailable: {reason}")]
pub struct Unavailable {
    /// Description of the failure.
    pub reason: String,
}
