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
pub mod cached;
mod entries;
pub mod file;
mod health;
pub mod ldap;
pub mod published;
pub mod registration;
mod registration_status;
mod remedy;
mod user_query;

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

pub(crate) use account_state::AccountRules;
pub use account_state::AccountState;
pub use entries::{
    CertificateDigest, Host, Machine, MachineAddress, NoKey, NotAPathName, ParseMachineAddressError, PathName,
    PrivacyLevel, PublicKeys, Queue, User, digest,
};
use futures_util::future::BoxFuture;
pub use health::{DirectoryHealth, Reachability};
use msmq::wire::{Guid, SenderId, Sid};
pub use registration_status::RegistrationStatus;
pub(crate) use remedy::{remedy_for_unknown_destination, remedy_for_unknown_machine};
pub use user_query::UserQuery;
pub(crate) use user_query::{UserDetail, UserKey};

/// A source of users, machines and queues.
///
/// Names are case-insensitive. Results are shared and immutable; a change in the directory appears in later lookups.
pub trait Directory: Send + Sync + fmt::Debug {
    /// Returns whether the directory is external and can change at any time, so that entries must be looked up on use
    /// rather than once.
    fn is_kept_elsewhere(&self) -> bool {
        false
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

    /// Looks up a user by security identifier.
    fn user_by_sid<'a>(&'a self, sid: &'a Sid) -> BoxFuture<'a, Answer<User>>;

    /// Looks up the user for whom a certificate is registered.
    fn user_by_certificate(&self, digest: CertificateDigest) -> BoxFuture<'_, Answer<User>>;

    /// Looks up a machine by its queue manager's GUID.
    fn machine_by_guid(&self, guid: Guid) -> BoxFuture<'_, Answer<Machine>>;

    /// Looks up a machine by computer name; its addresses do not match.
    fn machine_by_name<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Answer<Machine>>;

    /// Looks up the queue of a `PUBLIC=guid` format name.
    fn queue_by_guid(&self, guid: Guid) -> BoxFuture<'_, Answer<Queue>>;

    /// Looks up a queue by path name.
    fn queue_by_path<'a>(&'a self, path: &'a PathName) -> BoxFuture<'a, Answer<Queue>>;

    /// Like [`user_by_sid`](Self::user_by_sid), but refreshes a cached result. Call it before refusing a message
    /// because of the result. Refreshes are rate-limited.
    fn user_by_sid_anew<'a>(&'a self, sid: &'a Sid) -> BoxFuture<'a, Answer<User>> {
        self.user_by_sid(sid)
    }

    /// Like `machine_by_guid`, but refreshes a cached result.
    fn machine_by_guid_anew(&self, guid: Guid) -> BoxFuture<'_, Answer<Machine>> {
        self.machine_by_guid(guid)
    }

    /// Like `queue_by_path`, but refreshes a cached result.
    fn queue_by_path_anew<'a>(&'a self, path: &'a PathName) -> BoxFuture<'a, Answer<Queue>> {
        self.queue_by_path(path)
    }

    /// Looks up whether a user, or the computer of a queue manager, may log on. `anew` refreshes a cached result. The
    /// default suits a directory that restricts no account; one that wraps another must forward the call.
    fn account_state<'a>(&'a self, _sender: &'a SenderId, _anew: bool) -> BoxFuture<'a, Answer<AccountState>> {
        Box::pin(async { Ok(None) })
    }

    /// Looks up a user, but may leave out the groups and names that `query` does not need. `anew` refreshes a cached
    /// result. The default returns the whole entry.
    fn user_for<'a>(&'a self, query: &'a UserQuery, anew: bool) -> BoxFuture<'a, Answer<User>> {
        match &query.key {
            UserKey::Sid(sid) if anew => self.user_by_sid_anew(sid),
            UserKey::Sid(sid) => self.user_by_sid(sid),
            UserKey::Certificate(digest) => self.user_by_certificate(*digest),
        }
    }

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
    match directory.queue_by_path(path).await {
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
