//! `kind = "ldap"`: Active Directory as the directory (MS-MQDSSM).
//!
//! What is absent and what is not known are kept apart: only a search that a server has completed, and that found nothing,
//! says that there is nobody. Every failure, every result code but success, everything that may not be read and every
//! object that is damaged or there twice is [`Unavailable`], with a reason that names server or object. Only
//! certificates and public keys, which users and computers write themselves, make nobody unavailable: damaged ones are none.
//!
//! * `servers`, `connection`, `tls`, `guard` — whom we ask, and how.
//! * `filter`, `entry`, `dn` — the questions and the answers.
//! * `users`, `machines`, `queues`, `names` — what MSMQ keeps where.
//! * [`Registrar`] — `directory register` and `verify`: the only one that writes, and only when asked to.
//! * [`Survey`], [`Account`] — what `check --online` and `directory check` find.

mod accounts;
mod connection;
mod dn;
mod entry;
mod filter;
mod guard;
mod machines;
mod names;
mod queues;
mod registering;
mod servers;
mod survey;
mod tls;
mod users;

use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::{Answer, CertificateDigest, Condition, Directory, Machine, PathName, Queue, Unavailable, User};
use crate::config::problem::Visible;
use crate::config::{LdapConfig, LdapUri};
use crate::mqqb::wire::{Guid, Sid};
use crate::net::Clock;
use connection::{Scope, Search};
use entry::{Damaged, Entry};
use names::Names;
use servers::Servers;

pub use accounts::Account;
pub(crate) use dn::parent as parent_dn;
pub use registering::Registrar;
pub use survey::Survey;

/// Active Directory. Cheap to clone. Nothing is asked before the first question.
#[derive(Clone, Debug)]
pub struct LdapDirectory {
    servers: Arc<Servers>,
    names: Arc<Names>,
}

impl LdapDirectory {
    /// The directory of these servers.
    pub fn new(config: LdapConfig, clock: Clock) -> Self {
        let names = Names::new(config.cache_lifetime);
        Self { servers: Arc::new(Servers::new(config, clock)), names: Arc::new(names) }
    }

    /// Forgets what was found and how servers failed: the next question is asked at once.
    pub async fn forget(&self) {
        self.names.forget();
        self.servers.wake().await;
    }

    /// Logs in at each server, and says how that went; after a refused login no other one is tried. A question after that
    /// goes to the first that let us in.
    pub async fn try_servers(&self) -> Vec<(LdapUri, Result<(), String>)> {
        self.servers.try_all().await
    }

    /// Searches below the base.
    async fn below_base(&self, filter: &str, attributes: &[&'static str]) -> Result<Vec<Entry>, Unavailable> {
        let base = &self.servers.config().base_dn;
        self.servers.search(&Search { base, scope: Scope::Subtree, filter, attributes, with_descriptor: false }).await
    }

    /// Reads one object by its name, which was found a moment ago.
    async fn object(&self, dn: &str, attributes: &[&'static str]) -> Result<Entry, Unavailable> {
        let filter = &filter::class("*");
        let search = Search { base: dn, scope: Scope::Base, filter, attributes, with_descriptor: false };
        let mut found = self.servers.search(&search).await?;
        match (found.pop(), found.pop()) {
            (Some(entry), None) => Ok(entry),
            _ => Err(Unavailable { reason: format!("{} can't be read", Visible(dn)) }),
        }
    }
}

impl Directory for LdapDirectory {
    fn is_kept_elsewhere(&self) -> bool {
        true
    }

    fn name(&self) -> String {
        dn::identity(&self.servers.config().base_dn)
    }

    fn condition(&self) -> Condition {
        Condition { kind: "ldap", reach: self.servers.reach(), cache: None }
    }

    fn user_by_sid<'a>(&'a self, sid: &'a Sid) -> BoxFuture<'a, Answer<User>> {
        Box::pin(self.find_user(filter::bytes("objectSid", sid.as_wire())))
    }

    fn user_by_certificate(&self, digest: CertificateDigest) -> BoxFuture<'_, Answer<User>> {
        Box::pin(self.find_user(filter::bytes("mSMQDigests", &digest.0)))
    }

    fn machine_by_guid(&self, guid: Guid) -> BoxFuture<'_, Answer<Machine>> {
        Box::pin(self.find_machine(guid))
    }

    fn machine_by_name<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Answer<Machine>> {
        Box::pin(self.find_machine_named(name))
    }

    fn queue_by_guid(&self, guid: Guid) -> BoxFuture<'_, Answer<Queue>> {
        Box::pin(self.find_queue(guid))
    }

    fn queue_by_path<'a>(&'a self, path: &'a PathName) -> BoxFuture<'a, Answer<Queue>> {
        Box::pin(self.find_queue_at(path))
    }
}

/// What keeps a configuration from being of use, as far as files say it: key and sentence. Blocks.
pub fn inspect(config: &LdapConfig) -> Vec<(&'static str, String)> {
    let password = config.password.read().err().map(|why| ("bind_password_file", why));
    let authorities = tls::client(config.ca_file.as_deref()).err().map(|why| ("tls.ca_file", why));
    password.into_iter().chain(authorities).collect()
}

/// The only entry, or none. Of two with one identity nobody knows which is meant.
fn only(mut found: Vec<Entry>, what: &dyn fmt::Display) -> Result<Option<Entry>, Unavailable> {
    let Some(first) = found.pop() else { return Ok(None) };
    let Some(second) = found.pop() else { return Ok(Some(first)) };
    let reason = format!("{what} is there more than once: {} and {}", Visible(&second.dn), Visible(&first.dn));
    tracing::warn!(
        event = "directory_ambiguous", reason = %reason,
        "the directory has two objects where there can be one; whoever needs it waits"
    );
    Err(Unavailable { reason })
}

impl From<Damaged> for Unavailable {
    fn from(damaged: Damaged) -> Self {
        Self { reason: damaged.to_string() }
    }
}
