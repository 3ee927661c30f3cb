//! The directory of `kind = "ldap"`: Active Directory (MS-MQDSSM).
//!
//! "Not found" is kept distinct from "unknown": only a completed search with no results means that an object does not
//! exist. Any failure, non-success result code, denied read, damaged object or duplicate object yields [`Unavailable`],
//! with a reason that names the server or object. The exception is certificates and public keys, which users and
//! computers write themselves: damaged ones are ignored.
//!
//! * `servers`, `connection`, `tls`, `guard`: failover, connections and response validation.
//! * `filter`, `entry`, `dn`: search filters and results.
//! * `forest`, `searching`: the other domains, and searches across them.
//! * `users`, `groups`, `logon`, `machines`, `queues`, `names`: lookups in MSMQ's schema.
//! * [`Registrar`]: `directory register` and `verify`; the only code that writes to the directory.
//! * `rights`, [`DirectoryCounts`], [`Account`]: results for `check --online` and `directory check`.

mod accounts;
mod connection;
mod dn;
mod entry;
mod filter;
mod forest;
mod groups;
mod guard;
mod logon;
mod machines;
mod names;
mod queues;
mod registering;
mod rights;
mod searching;
mod servers;
mod survey;
mod users;

use std::fmt;
use std::sync::Arc;

pub use accounts::Account;
pub(crate) use dn::{dns_domain, parent as parent_dn};
use entry::{Entry, InvalidAttribute};
use futures_util::future::BoxFuture;
use msmq::net::Clock;
use msmq::wire::{Guid, SenderId};
use names::NameCache;
pub(crate) use registering::Registrar;
use searching::Wanted;
use servers::ServerPool;
pub(crate) use survey::DirectoryCounts;

use super::{
    AccountState, Answer, CacheMode, Directory, DirectoryHealth, Machine, PathName, Queue, Unavailable, User, UserQuery,
};
use crate::config::{LdapConfig, LdapUri};
use crate::text::Escaped;

/// A directory backed by Active Directory. Cheap to clone. Connects on the first lookup.
#[derive(Clone, Debug)]
pub struct LdapDirectory {
    servers: Arc<ServerPool>,
    names: Arc<NameCache>,
}

impl LdapDirectory {
    /// Creates a client for the configured servers, without connecting.
    pub fn new(config: LdapConfig, clock: Clock) -> Self {
        let names = NameCache::new(config.cache_lifetime);
        Self { servers: Arc::new(ServerPool::new(config, clock)), names: Arc::new(names) }
    }

    /// Clears the cached names and all back-offs, so that the next lookup goes to a server immediately.
    pub async fn forget(&self) {
        self.names.forget();
        self.servers.wake().await;
    }

    /// Logs in to each server and returns the results. Stops after a refused login. Later lookups use the first server
    /// that accepted the login.
    pub async fn try_servers(&self) -> Vec<(LdapUri, Result<(), String>)> {
        self.servers.try_all().await
    }
}

impl Directory for LdapDirectory {
    fn is_kept_elsewhere(&self) -> bool {
        true
    }

    fn name(&self) -> String {
        dn::identity(&self.servers.config().base_dn)
    }

    fn condition(&self) -> DirectoryHealth {
        DirectoryHealth { kind: "ldap", reach: self.servers.worst().reach(), cache: None }
    }

    fn advice(&self) -> Option<(String, String)> {
        self.servers.worst().advice()
    }

    fn user<'a>(&'a self, query: &'a UserQuery, _: CacheMode) -> BoxFuture<'a, Answer<User>> {
        Box::pin(self.find_user(query))
    }

    fn lacks_machine<'a>(&'a self, name: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(async { self.queue_manager_named(name, Wanted::ReachableOne).await == Ok(None) })
    }

    fn account_state<'a>(&'a self, sender: &'a SenderId, _: CacheMode) -> BoxFuture<'a, Answer<AccountState>> {
        Box::pin(self.find_account_state(sender))
    }

    fn machine_by_guid(&self, guid: Guid, _: CacheMode) -> BoxFuture<'_, Answer<Machine>> {
        Box::pin(self.find_machine(guid))
    }

    fn machine_by_name<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Answer<Machine>> {
        Box::pin(self.find_machine_named(name))
    }

    fn machine_of_queue(&self, queue: Guid) -> BoxFuture<'_, Answer<Machine>> {
        Box::pin(self.find_machine_of_queue(queue))
    }

    fn queue_by_guid(&self, guid: Guid) -> BoxFuture<'_, Answer<Queue>> {
        Box::pin(self.find_queue(guid))
    }

    fn queue_by_path<'a>(&'a self, path: &'a PathName, _: CacheMode) -> BoxFuture<'a, Answer<Queue>> {
        Box::pin(self.find_queue_at(path))
    }
}

/// Checks the password and CA files, and returns the configuration key and message for each problem. Blocks on file
/// I/O.
pub(crate) fn inspect(config: &LdapConfig) -> Vec<(&'static str, String)> {
    let password = config.password.read().err().map(|why| ("bind_password_file", why));
    let authorities = connection::tls_config(config.ca_file.as_deref()).err().map(|why| ("tls.ca_file", why));
    password.into_iter().chain(authorities).collect()
}

/// Returns the single entry, if any. More than one is an ambiguity and an error.
fn only(mut found: Vec<Entry>, what: &dyn fmt::Display) -> Result<Option<Entry>, Unavailable> {
    let Some(first) = found.pop() else { return Ok(None) };
    let Some(second) = found.pop() else { return Ok(Some(first)) };
    let reason = format!("{what} exists more than once: {} and {}", Escaped(&second.dn), Escaped(&first.dn));
    tracing::warn!(
        event = "directory_ambiguous", reason = %reason,
        "ambiguous directory entry; messages that need it are held"
    );
    Err(Unavailable { reason })
}

impl From<InvalidAttribute> for Unavailable {
    fn from(damaged: InvalidAttribute) -> Self {
        Self { reason: damaged.to_string() }
    }
}
