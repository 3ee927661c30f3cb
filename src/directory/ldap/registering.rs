//! Reads and writes this queue manager's directory objects, for `directory register` and `verify`.

use std::collections::HashSet;

use msmq::net::Clock;
use msmq::wire::Guid;

use super::connection::{Scope, Search, SearchControl};
use super::entry::Entry;
use super::searching::Wanted;
use super::survey::nothing_below;
use super::{LdapDirectory, dn, filter};
use crate::config::{LdapConfig, LdapUri};
use crate::directory::registration::{Attribute, Change, ExistingObjects, Object, child, computer_account};

/// Reads and changes registrations, each at a controller of its own domain. It caches no object and retries no change.
#[derive(Debug)]
pub(crate) struct Registrar {
    directory: LdapDirectory,
    server: LdapUri,
    base: String,
}

impl Registrar {
    /// Logs in to the first server that accepts the login.
    ///
    /// # Errors
    /// Returns the errors of all servers that were tried.
    pub(crate) async fn open(config: LdapConfig) -> Result<Self, String> {
        let base = config.base_dn.clone();
        let directory = LdapDirectory::new(config, Clock::start());
        let server = directory.servers.current().await.map_err(|error| error.reason)?;
        Ok(Self { directory, server, base })
    }

    /// Returns the URI of the connected server.
    pub(crate) const fn server(&self) -> &LdapUri {
        &self.server
    }

    /// Returns the warning to show if no users or machines are found below the base DN.
    pub(crate) fn nothing_below_base(&self) -> String {
        nothing_below(&self.base)
    }

    /// Returns the distinguished name of the computer with this name.
    pub(crate) async fn computer_named(&self, name: &str) -> Result<Option<String>, String> {
        let filter = filter::and(&[filter::class("computer"), filter::text("sAMAccountName", &computer_account(name))]);
        let found = self.directory.below_base(&filter, &["sAMAccountName"], Wanted::ReachableOne).await;
        let found = found.map_err(|error| error.reason)?;
        match &found[..] {
            [] => Ok(None),
            [entry] => Ok(Some(entry.dn.clone())),
            _ => Err(format!("there are several computers {}: select one with --computer-dn", computer_account(name))),
        }
    }

    /// Returns the name and GUID of each site in the forest.
    pub(crate) async fn sites(&self) -> Result<Vec<(String, Guid)>, String> {
        let root = self.search("", Scope::Base, &filter::class("*"), &["configurationNamingContext"]).await?;
        let context = root.first().and_then(|root| root.values("configurationNamingContext").first());
        let context = context.and_then(|value| std::str::from_utf8(value).ok());
        let context = context.ok_or("cannot find the sites: the server reports no configurationNamingContext")?;
        let base = format!("CN=Sites,{context}");
        let found = self.search(&base, Scope::OneLevel, &filter::class("site"), &["cn", "objectGUID"]).await?;
        let site = |entry: &Entry| {
            let name = std::str::from_utf8(entry.values("cn").first()?).ok()?.to_owned();
            let guid = entry.values("objectGUID").first()?[..].try_into().ok()?;
            Some((name, Guid::from_wire(guid)))
        };
        Ok(found.iter().filter_map(site).collect())
    }

    /// Counts the users and computers that have a registered certificate.
    pub(crate) async fn signers(&self) -> Result<usize, String> {
        let filter = filter::and(&[filter::class("user"), "(mSMQDigests=*)".to_owned()]);
        self.directory.count(&filter).await.map_err(|error| error.reason)
    }

    /// Reads a computer object, its queue manager and its queues.
    pub(crate) async fn find(&self, computer_dn: &str) -> Result<ExistingObjects, String> {
        let computer = self.object(computer_dn).await?;
        let manager = self.object(&child("msmq", computer_dn)).await?;
        let queues = match &manager {
            Some(manager) => {
                self.objects(&manager.dn, Scope::OneLevel, &filter::class("mSMQQueue"), Some(SearchControl::Descriptor))
                    .await?
            }
            None => Vec::new(),
        };
        Ok(ExistingObjects { computer, manager, queues })
    }

    /// Applies one change to the directory.
    pub(crate) async fn apply(&self, change: &Change) -> Result<(), String> {
        let (Change::Add { object: Object { dn, .. }, .. } | Change::Modify { dn, .. }) = change;
        let servers = self.directory.controllers_of(dn).await.map_err(|error| error.reason)?;
        let (_, connection) = servers.connection().await.map_err(|error| error.reason)?;
        let outcome = match change {
            Change::Add { object, .. } => {
                let attributes = object.attributes.iter().map(|it| (it.name.as_bytes().to_vec(), values(it)));
                connection.add(&object.dn, attributes.collect()).await
            }
            Change::Modify { dn, removed, replaced, added, .. } => {
                let removed = removed.iter().map(|it| ldap3::Mod::Delete(it.name.as_bytes().to_vec(), values(it)));
                let replaced = replaced.iter().map(|it| ldap3::Mod::Replace(it.name.as_bytes().to_vec(), values(it)));
                let added = added.iter().map(|it| ldap3::Mod::Add(it.name.as_bytes().to_vec(), values(it)));
                connection.modify(dn, removed.chain(replaced).chain(added).collect()).await
            }
        };
        outcome.map_err(|failure| failure.reason)
    }

    /// Reads one object by DN. Searches below the base, so that a missing object gives an empty result instead of an
    /// error.
    async fn object(&self, dn: &str) -> Result<Option<Object>, String> {
        let filter = filter::text("distinguishedName", dn);
        let child_domain = dn::domain(dn)
            .filter(|domain| dn::parent(domain).is_some_and(|it| dn::is_within(it, &dn::identity(&self.base))));
        let base = child_domain.as_ref().unwrap_or(&self.base);
        Ok(self.objects(base, Scope::Subtree, &filter, None).await?.into_iter().next())
    }

    async fn objects(
        &self,
        base: &str,
        scope: Scope,
        filter: &str,
        control: Option<SearchControl>,
    ) -> Result<Vec<Object>, String> {
        let search = Search { base, scope, filter, attributes: &ExistingObjects::attributes(), control };
        let found = self.directory.search_controller(&search).await.map_err(|error| error.reason)?;
        Ok(found.iter().map(object).collect())
    }

    async fn search(
        &self,
        base: &str,
        scope: Scope,
        filter: &str,
        attributes: &[&'static str],
    ) -> Result<Vec<Entry>, String> {
        let search = Search { base, scope, filter, attributes, control: None };
        self.directory.search(&search, Wanted::One).await.map_err(|error| error.reason)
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
