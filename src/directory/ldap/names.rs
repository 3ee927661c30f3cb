//! Resolves and caches the names of domains and groups.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use lru::LruCache;
use msmq::Moment;
use msmq::wire::Sid;
use parking_lot::Mutex;

use super::super::Unavailable;
use super::forest::Forest;
use super::searching::Wanted;
use super::{Entry, InvalidAttribute, LdapDirectory, filter};

/// Cache of domain and group names, with the same lifetime as other lookup results.
#[derive(Debug)]
pub(super) struct NameCache {
    lifetime: Duration,
    known: Mutex<CachedNames>,
}

#[derive(Debug)]
struct CachedNames {
    /// Expiry time and the domains.
    forest: Option<(Moment, Arc<Forest>)>,
    /// Expiry time and names by group SID; `None` if the group was not found.
    groups: LruCache<Sid, (Moment, Option<Arc<GroupName>>)>,
    /// Incremented when the cache is cleared, so that results of earlier lookups are not cached.
    generation: u64,
}

/// The short and the domain-qualified name of a group.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct GroupName {
    pub(super) dn: String,
    /// `name`, as in `sAMAccountName`.
    short: String,
    /// `DOMAIN\name`.
    full: Option<String>,
}

/// Capacity of the group name cache.
const GROUPS: NonZeroUsize = NonZeroUsize::new(16_384).unwrap();
/// Maximum number of SIDs per LDAP search.
pub(super) const SIDS_PER_SEARCH: usize = 100;

impl NameCache {
    pub(super) fn new(lifetime: Duration) -> Self {
        let known = CachedNames { forest: None, groups: LruCache::new(GROUPS), generation: 0 };
        Self { lifetime, known: Mutex::new(known) }
    }

    pub(super) fn forget(&self) {
        self.with(|known| {
            known.forest = None;
            known.groups.clear();
            known.generation += 1;
        });
    }

    fn with<T>(&self, look: impl FnOnce(&mut CachedNames) -> T) -> T {
        look(&mut self.known.lock())
    }
}

impl LdapDirectory {
    /// Returns `DOMAIN\name` for a user or group, or only `name` if the domain's short name is unknown.
    pub(super) async fn account_name(&self, entry: &Entry) -> Result<String, Unavailable> {
        let name = entry.text("sAMAccountName")?;
        let name = name.ok_or_else(|| entry.damaged("sAMAccountName", "is missing, or may not be read"))?;
        let forest = self.forest().await?;
        Ok(full_name(entry, name, None, &forest).unwrap_or_else(|| name.to_owned()))
    }

    /// Returns the short and the domain-qualified name of each group.
    pub(super) async fn group_names(&self, sids: &[Sid]) -> Result<Vec<String>, Unavailable> {
        let groups = self.groups(sids).await?;
        Ok(groups.iter().flat_map(|name| std::iter::once(&name.short).chain(&name.full)).cloned().collect())
    }

    /// Returns those of the groups that are below the base DN.
    pub(super) async fn groups(&self, sids: &[Sid]) -> Result<Vec<Arc<GroupName>>, Unavailable> {
        let now = self.servers.clock().now();
        let (mut found, mut missing) = (BTreeMap::new(), Vec::new());
        let generation = self.names.with(|known| {
            for sid in sids {
                match known.groups.get(sid).filter(|(until, _)| *until > now) {
                    Some((_, Some(name))) => drop(found.insert(sid.clone(), Arc::clone(name))),
                    Some((_, None)) => {}
                    None => missing.push(sid.clone()),
                }
            }
            known.generation
        });
        let until = now + self.names.lifetime;
        for asked in missing.chunks(SIDS_PER_SEARCH) {
            let named = self.ask_group_names(asked, Wanted::Sids(asked)).await?;
            self.names.with(|known| {
                for sid in asked.iter().filter(|_| known.generation == generation) {
                    known.groups.put(sid.clone(), (until, named.get(sid).cloned()));
                }
            });
            found.extend(named);
        }
        Ok(sids.iter().filter_map(|sid| found.remove(sid)).collect())
    }

    /// Resolves the SIDs of users, groups, computers and well-known principals to names, as `DOMAIN\name` if the
    /// domain's short name is known.
    ///
    /// # Errors
    /// Fails if the directory is unavailable.
    pub async fn names_of(&self, sids: &[Sid]) -> Result<BTreeMap<Sid, String>, Unavailable> {
        const WELL_KNOWN: [(&str, &str); 4] = [
            ("S-1-1-0", "Everyone"),
            ("S-1-5-7", "Anonymous"),
            ("S-1-5-11", "Authenticated Users"),
            ("S-1-5-18", "System"),
        ];
        let mut names = BTreeMap::new();
        for sid in sids {
            let text = sid.to_string();
            if let Some((_, name)) = WELL_KNOWN.iter().find(|(known, _)| *known == text) {
                names.insert(sid.clone(), (*name).to_owned());
            }
        }
        for asked in sids.chunks(SIDS_PER_SEARCH) {
            for (sid, name) in self.ask_group_names(asked, Wanted::ReachableSids(asked)).await? {
                names.insert(sid, name.full.clone().unwrap_or_else(|| name.short.clone()));
            }
        }
        Ok(names)
    }

    async fn ask_group_names(
        &self,
        sids: &[Sid],
        wanted: Wanted<'_>,
    ) -> Result<BTreeMap<Sid, Arc<GroupName>>, Unavailable> {
        const ATTRIBUTES: [&str; 2] = ["objectSid", "sAMAccountName"];
        let any: Vec<_> = sids.iter().map(|sid| filter::bytes("objectSid", sid.as_wire())).collect();
        let entries = self.below_base(&filter::or(&any), &ATTRIBUTES, wanted).await?;
        let forest = self.forest().await?;
        let mut named = BTreeMap::new();
        for entry in &entries {
            let Some(sid) = entry.value("objectSid")?.and_then(|sid| Sid::from_wire(sid.clone())) else { continue };
            let Some(short) = entry.text("sAMAccountName")?.map(str::to_owned) else { continue };
            let full = full_name(entry, &short, Some(&sid), &forest);
            named.insert(sid, Arc::new(GroupName { dn: entry.dn.clone(), short, full }));
        }
        Ok(named)
    }

    pub(super) async fn forest(&self) -> Result<Arc<Forest>, Unavailable> {
        let now = self.servers.clock().now();
        let (known, generation) = self.names.with(|known| (known.forest.clone(), known.generation));
        if let Some((_, forest)) = known.filter(|(until, _)| *until > now) {
            return Ok(forest);
        }
        // Boxed, so that its size does not add to the future of every search.
        let forest = Arc::new(Box::pin(self.read_forest()).await?);
        self.servers.retain_controllers(|uris| forest.domains.iter().any(|domain| domain.controllers == uris));
        self.names.with(|known| {
            if known.generation == generation {
                known.forest = Some((now + self.names.lifetime, Arc::clone(&forest)));
            }
        });
        Ok(forest)
    }
}

/// Returns `DOMAIN\name`, or `None` if the domain's short name is unknown.
pub(super) fn full_name(entry: &Entry, name: &str, sid: Option<&Sid>, forest: &Forest) -> Option<String> {
    let domain = if sid.is_some_and(is_builtin) { "BUILTIN" } else { &forest.domain_of(&entry.dn)?.name };
    Some(format!("{domain}\\{name}"))
}

/// Returns whether a SID is in S-1-5-32, which every domain and every Windows machine has for itself.
pub(super) fn is_builtin(sid: &Sid) -> bool {
    sid.as_wire().get(2..10) == Some(&[0, 0, 0, 0, 0, 5, 32, 0])
}

/// Parses an attribute value as a SID.
pub(super) fn sid_of(entry: &Entry, attribute: &str, value: &bytes::Bytes) -> Result<Sid, InvalidAttribute> {
    Sid::from_wire(value.clone()).ok_or_else(|| entry.damaged(attribute, "is not a SID"))
}
