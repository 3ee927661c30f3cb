//! Reads and writes this queue manager's directory objects, for `directory register` and `verify`.

use std::collections::HashSet;
use std::sync::Arc;

use super::connection::{Connection, LdapFailureKind, Scope, Search};
use super::entry::Entry;
use super::filter;
use super::survey::nothing_below;
use crate::config::{LdapConfig, LdapUri};
use crate::directory::registration::{Attribute, Change, ExistingObjects, Object, child, computer_account};
use crate::mqqb::wire::Guid;

/// An LDAP connection for reading and changing registrations. It has no cache and does not retry.
#[derive(Debug)]
pub struct Registrar {
    connection: Connection,
    base: String,
}

impl Registrar {
    /// Logs in to the first server that accepts the login.
    ///
    /// # Errors
    /// Returns the errors of all servers that were tried.
    pub async fn open(config: LdapConfig) -> Result<Self, String> {
        let config = Arc::new(config);
        let mut reasons = Vec::new();
        for server in &config.uris {
            match Connection::open(server, &config).await {
                Ok(connection) => return Ok(Self { connection, base: config.base_dn.clone() }),
                Err(failure) => {
                    let is_login = matches!(failure.kind, LdapFailureKind::Login(_));
                    reasons.push(failure.reason);
                    // All servers share the account, and repeated failures may lock it.
                    if is_login {
                        break;
                    }
                }
            }
        }
        Err(reasons.join("; "))
    }

    /// Returns the URI of the connected server.
    pub const fn server(&self) -> &LdapUri {
        self.connection.server()
    }

    /// Returns the warning to show if no users or machines are found below the base DN.
    pub fn nothing_below_base(&self) -> String {
        nothing_below(&self.base)
    }

    /// Returns the distinguished name of the computer with this name.
    pub async fn computer_named(&self, name: &str) -> Result<Option<String>, String> {
        let filter = filter::and(&[filter::class("computer"), filter::text("sAMAccountName", &computer_account(name))]);
        let found = self.search(&self.base, Scope::Subtree, &filter, &["sAMAccountName"], false).await?;
        match &found[..] {
            [] => Ok(None),
            [entry] => Ok(Some(entry.dn.clone())),
            _ => Err(format!("there are several computers {}: select one with --computer-dn", computer_account(name))),
        }
    }

    /// Returns the name and GUID of each site in the forest.
    pub async fn sites(&self) -> Result<Vec<(String, Guid)>, String> {
        let root = self.search("", Scope::Base, &filter::class("*"), &["configurationNamingContext"], false).await?;
        let context = root.first().and_then(|root| root.values("configurationNamingContext").first());
        let context = context.and_then(|value| std::str::from_utf8(value).ok());
        let context = context.ok_or("cannot find the sites: the server reports no configurationNamingContext")?;
        let base = format!("CN=Sites,{context}");
        let found = self.search(&base, Scope::OneLevel, &filter::class("site"), &["cn", "objectGUID"], false).await?;
        let site = |entry: &Entry| {
            let name = std::str::from_utf8(entry.values("cn").first()?).ok()?.to_owned();
            let guid = entry.values("objectGUID").first()?[..].try_into().ok()?;
            Some((name, Guid::from_wire(guid)))
        };
        Ok(found.iter().filter_map(site).collect())
    }

    /// Counts the users and computers that have a registered certificate.
    pub async fn signers(&self) -> Result<usize, String> {
        let filter = filter::and(&[filter::class("user"), "(mSMQDigests=*)".to_owned()]);
        // "No attributes" (RFC 4511, 4.5.1.8).
        self.search(&self.base, Scope::Subtree, &filter, &["1.1"], false).await.map(|found| found.len())
    }

    /// Reads a computer object, its queue manager and its queues.
    pub async fn find(&self, computer_dn: &str) -> Result<ExistingObjects, String> {
        let computer = self.object(computer_dn).await?;
        let manager = self.object(&child("msmq", computer_dn)).await?;
        let queues = match &manager {
            Some(manager) => {
                let class = filter::class("mSMQQueue");
                self.search(&manager.dn, Scope::OneLevel, &class, &ExistingObjects::attributes(), true).await?
            }
            None => Vec::new(),
        };
        Ok(ExistingObjects { computer, manager, queues: queues.iter().map(object).collect() })
    }

    /// Applies one change to the directory.
    pub async fn apply(&self, change: &Change) -> Result<(), String> {
        let outcome = match change {
            Change::Add { object, .. } => {
                let attributes = object.attributes.iter().map(|it| (it.name.as_bytes().to_vec(), values(it)));
                self.connection.add(&object.dn, attributes.collect()).await
            }
            Change::Modify { dn, removed, replaced, added, .. } => {
                let removed = removed.iter().map(|it| ldap3::Mod::Delete(it.name.as_bytes().to_vec(), values(it)));
                let replaced = replaced.iter().map(|it| ldap3::Mod::Replace(it.name.as_bytes().to_vec(), values(it)));
                let added = added.iter().map(|it| ldap3::Mod::Add(it.name.as_bytes().to_vec(), values(it)));
                self.connection.modify(dn, removed.chain(replaced).chain(added).collect()).await
            }
        };
        outcome.map_err(|failure| failure.reason)
    }

    /// Reads one object by DN. Searches below the base, so that a missing object gives an empty result instead of an
    /// error.
    async fn object(&self, dn: &str) -> Result<Option<Object>, String> {
        let filter = filter::text("distinguishedName", dn);
        let found = self.search(&self.base, Scope::Subtree, &filter, &ExistingObjects::attributes(), false).await?;
        Ok(found.first().map(object))
    }

    async fn search(
        &self,
        base: &str,
        scope: Scope,
        filter: &str,
        attributes: &[&'static str],
        with_descriptor: bool,
    ) -> Result<Vec<Entry>, String> {
        let search = Search { base, scope, filter, attributes, with_descriptor };
        self.connection.search(&search).await.map_err(|failure| failure.reason)
    }
}

fn object(entry: &Entry) -> Object {
    let attribute = |name: &'static str| {
        let values = entry.values(name).to_vec();
        (!values.is_empty()).then_some(Attribute { name, values, is_kept: false })
    };
    Object {
        dn: entry.dn.clone(),
        attributes: ExistingObjects::attributes().into_iter().filter_map(attribute).collect(),
    }
}

fn values(attribute: &Attribute) -> HashSet<Vec<u8>> {
    attribute.values.iter().map(|value| value.to_vec()).collect()
}
