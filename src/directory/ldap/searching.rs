//! Searches across the domains of a forest.
//!
//! A configured server is asked first. For each domain that it does not have, it returns a referral (MS-ADTS 3.1.1.4.6,
//! 3.1.1.4.7), and the search continues at that domain's controllers.

use std::sync::Arc;

use futures_util::future::join_all;
use msmq::wire::Sid;

use super::super::{Reachability, Unavailable};
use super::connection::{Scope, Search, SearchResults};
use super::forest::{Domain, Forest};
use super::servers::ServerPool;
use super::{Entry, LdapDirectory, dn};
use crate::text::Escaped;

/// What a search is for. It asks no more domains than that needs, so that an outage of one does not stop the others.
#[derive(Clone, Copy)]
pub(super) enum Wanted<'a> {
    /// The objects with these SIDs.
    Sids(&'a [Sid]),
    /// Those of them that can be read now.
    ReachableSids(&'a [Sid]),
    /// One object, which is absent only if every domain has answered. One in the bridge's own domain has precedence.
    One,
    /// Like `One`, but a domain that does not answer counts as not having it.
    ReachableOne,
    /// All that can be read now.
    Reachable,
}

impl Wanted<'_> {
    fn is_found(self, entries: &[Entry]) -> bool {
        let has =
            |sid: &Sid| entries.iter().any(|entry| entry.values("objectSid").iter().any(|it| it == sid.as_wire()));
        match self {
            Self::Sids(sids) | Self::ReachableSids(sids) => sids.iter().all(has),
            Self::One | Self::ReachableOne => !entries.is_empty(),
            Self::Reachable => false,
        }
    }

    fn may_be_in(self, domain: &Domain) -> bool {
        match self {
            Self::Sids(sids) | Self::ReachableSids(sids) => sids.iter().any(|sid| domain.may_have(sid)),
            _ => true,
        }
    }

    const fn needs_all_answers(self) -> bool {
        matches!(self, Self::Sids(_) | Self::One)
    }
}

/// Whether a search waits for a domain that is known to be unreachable, and reports it as an outage.
#[derive(Clone, Copy)]
enum Need {
    Answer,
    Probe,
}

impl LdapDirectory {
    pub(super) async fn search(&self, search: &Search<'_>, wanted: Wanted<'_>) -> Result<Vec<Entry>, Unavailable> {
        let SearchResults { mut entries, references, referral, .. } = self.servers.search_or_refer(search).await?;
        if (referral.is_none() && references.is_empty()) || wanted.is_found(&entries) {
            return Ok(entries);
        }
        let forest = self.forest().await?;
        let holder = referral.map(|reason| forest.domain_of(search.base).ok_or(Unavailable { reason })).transpose()?;
        let mut failure = references.iter().find(|it| !forest.has_partition(it)).map(|unknown| Unavailable {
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
        let mut others = Vec::new();
        for domain in forest.domains.iter().filter(|domain| wanted.may_be_in(domain)) {
            let base = match holder {
                Some(holder) if holder.dn == domain.dn => search.base,
                _ if unsearched.iter().any(|part| dn::is_within(&domain.dn, part)) => &domain.dn,
                _ => continue,
            };
            let search = Search { base, ..*search };
            if domain.is_own {
                entries.extend(self.search_domain(domain, &search, Need::Answer).await?);
                if wanted.is_found(&entries) {
                    return Ok(entries);
                }
            } else {
                // Only a SID or a DN shows that the object must be in this domain.
                let is_there = matches!(wanted, Wanted::Sids(_)) || search.scope != Scope::Subtree;
                let need = if is_there { Need::Answer } else { Need::Probe };
                others.push(async move { self.search_domain(domain, &search, need).await });
            }
        }
        for answer in join_all(others).await {
            match answer {
                Ok(more) => entries.extend(more),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        failure.filter(|_| wanted.needs_all_answers() && !wanted.is_found(&entries)).map_or(Ok(entries), Err)
    }

    /// Searches only the domain of the search's base, and not in the global catalog.
    pub(super) async fn search_controller(&self, search: &Search<'_>) -> Result<Vec<Entry>, Unavailable> {
        match self.forest().await?.domain_of(search.base) {
            Some(domain) => self.search_domain(domain, search, Need::Answer).await,
            None => Ok(self.servers.without_catalog().search(search).await?.entries),
        }
    }

    async fn search_domain(&self, domain: &Domain, search: &Search<'_>, need: Need) -> Result<Vec<Entry>, Unavailable> {
        let servers = self.servers.for_controllers(&domain.name, &domain.controllers);
        let found = match need {
            Need::Answer => servers.search(search).await,
            Need::Probe => servers.probe(search).await,
        };
        match found {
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
        Ok(of_domain.unwrap_or_else(|| self.servers.without_catalog()))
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
        single(self.search(&Search::object(dn, attributes), Wanted::One).await?, dn)
    }

    /// Like [`Self::object`], for the groups and the state of an account, which only its own domain knows.
    pub(super) async fn account_object(&self, dn: &str, attributes: &[&'static str]) -> Result<Entry, Unavailable> {
        single(self.search_controller(&Search::object(dn, attributes)).await?, dn)
    }

    /// Like [`Self::search_controller`], for a report. Returns `None` if the domain is unknown or unreachable, and no
    /// entry if it refuses the search.
    pub(super) async fn probe_controller(&self, forest: &Forest, search: &Search<'_>) -> Option<Vec<Entry>> {
        let domain = forest.domain_of(search.base)?;
        let servers = self.servers.for_controllers(&domain.name, &domain.controllers);
        let found = servers.probe(search).await.map(|found| found.entries);
        matches!(servers.reach(), Reachability::Reachable { .. }).then(|| found.unwrap_or_default())
    }
}

fn single(mut found: Vec<Entry>, dn: &str) -> Result<Entry, Unavailable> {
    found
        .pop()
        .filter(|_| found.is_empty())
        .ok_or_else(|| Unavailable { reason: format!("{} can't be read", Escaped(dn)) })
}
