//! Searches across the domains of a forest.
//!
//! A configured server is asked first. For each domain that it does not have, it returns a referral (MS-ADTS 3.1.1.4.6,
//! 3.1.1.4.7), and the search continues at that domain's controllers. An object is absent only if all have answered.

use std::sync::Arc;

use super::super::Unavailable;
use super::connection::{Scope, Search, SearchResults};
use super::forest::Domain;
use super::servers::ServerPool;
use super::{Entry, LdapDirectory, dn};
use crate::config::problem::Escaped;
use crate::mqqb::wire::Sid;

/// What a search is for. It asks no more domains than that needs, so that an outage of one does not stop the others.
#[derive(Clone, Copy)]
pub(super) enum Wanted<'a> {
    All,
    /// All that can be read now, for a report that warns of unreachable domains itself.
    Reachable,
    /// The objects with these SIDs.
    Sids(&'a [Sid]),
    /// One object that is unique in the forest.
    Unique,
    /// One object by a name that several domains may have. The one in the bridge's own domain has precedence.
    Named,
}

impl Wanted<'_> {
    fn is_found(self, entries: &[Entry], is_of_own_domain: bool) -> bool {
        let has =
            |sid: &Sid| entries.iter().any(|entry| entry.values("objectSid").iter().any(|it| it == sid.as_wire()));
        match self {
            Self::All | Self::Reachable => false,
            Self::Sids(sids) => sids.iter().all(has),
            Self::Unique => !entries.is_empty(),
            Self::Named => is_of_own_domain && !entries.is_empty(),
        }
    }

    fn may_be_in(self, domain: &Domain) -> bool {
        match self {
            Self::Sids(sids) => sids.iter().any(|sid| domain.may_have(sid)),
            _ => true,
        }
    }
}

impl LdapDirectory {
    pub(super) async fn search(&self, search: &Search<'_>, wanted: Wanted<'_>) -> Result<Vec<Entry>, Unavailable> {
        let SearchResults { mut entries, references, referral, .. } = self.servers.search_or_refer(search).await?;
        if (referral.is_none() && references.is_empty()) || wanted.is_found(&entries, true) {
            return Ok(entries);
        }
        let forest = self.forest().await?;
        let holder = referral.map(|reason| forest.domain_of(search.base).ok_or(Unavailable { reason })).transpose()?;
        let is_known =
            |it: &String| forest.other_partitions.contains(it) || forest.domains.iter().any(|domain| domain.dn == *it);
        let mut failure = references.iter().find(|it| !is_known(it)).map(|unknown| Unavailable {
            reason: format!(
                "the server refers to {}, which the bridge does not know as a part of the forest; if that \
                 domain is new, run mqbridge reload",
                Escaped(unknown)
            ),
        });
        let unsearched = if holder.is_some() && search.scope == Scope::Subtree {
            vec![dn::identity(search.base)]
        } else {
            references
        };
        for domain in forest.domains.iter().filter(|domain| wanted.may_be_in(domain)) {
            let base = match holder {
                Some(holder) if holder.dn == domain.dn => search.base,
                _ if unsearched.iter().any(|part| dn::is_within(&domain.dn, part)) => &domain.dn,
                _ => continue,
            };
            match self.search_domain(domain, &Search { base, ..*search }).await {
                Ok(more) => entries.extend(more),
                Err(error) => failure = failure.or(Some(error)),
            }
            if wanted.is_found(&entries, domain.is_own) {
                return Ok(entries);
            }
        }
        failure.filter(|_| !matches!(wanted, Wanted::Reachable)).map_or(Ok(entries), Err)
    }

    /// Searches only the domain of the search's base, and not in the global catalog.
    pub(super) async fn search_controller(&self, search: &Search<'_>) -> Result<Vec<Entry>, Unavailable> {
        match self.forest().await?.domain_of(search.base) {
            Some(domain) => self.search_domain(domain, search).await,
            None => Ok(self.servers.search(search).await?.entries),
        }
    }

    async fn search_domain(&self, domain: &Domain, search: &Search<'_>) -> Result<Vec<Entry>, Unavailable> {
        let servers = self.servers.for_controllers(&domain.name, &domain.controllers);
        match servers.search(search).await {
            Ok(found) => Ok(found.entries),
            Err(error) if Arc::ptr_eq(&servers, &self.servers) => Err(error),
            Err(Unavailable { reason }) => {
                Err(Unavailable { reason: format!("domain {}: {reason}", Escaped(&domain.name)) })
            }
        }
    }

    /// Returns the servers that can change an object.
    pub(super) async fn controllers_of(&self, dn: &str) -> Result<Arc<ServerPool>, Unavailable> {
        let forest = self.forest().await?;
        let of_domain = forest.domain_of(dn).map(|it| self.servers.for_controllers(&it.name, &it.controllers));
        Ok(of_domain.unwrap_or_else(|| Arc::clone(&self.servers)))
    }

    /// Searches the subtree of the configured base DN.
    pub(super) async fn below_base(
        &self,
        filter: &str,
        attributes: &[&'static str],
        wanted: Wanted<'_>,
    ) -> Result<Vec<Entry>, Unavailable> {
        let base = &self.servers.config().base_dn;
        self.search(&Search { base, scope: Scope::Subtree, filter, attributes, control: None }, wanted).await
    }

    /// Reads one object that is expected to exist, by DN.
    pub(super) async fn object(&self, dn: &str, attributes: &[&'static str]) -> Result<Entry, Unavailable> {
        single(self.search(&Search::object(dn, attributes), Wanted::Unique).await?, dn)
    }

    /// Like [`Self::object`], for the groups and the state of an account, which only its own domain knows.
    pub(super) async fn account_object(&self, dn: &str, attributes: &[&'static str]) -> Result<Entry, Unavailable> {
        single(self.search_controller(&Search::object(dn, attributes)).await?, dn)
    }
}

fn single(mut found: Vec<Entry>, dn: &str) -> Result<Entry, Unavailable> {
    found
        .pop()
        .filter(|_| found.is_empty())
        .ok_or_else(|| Unavailable { reason: format!("{} can't be read", Escaped(dn)) })
}
