//! Reads the groups of a user, as a machine in the bridge's domain would find them in its token.

use bytes::Bytes;
use msmq::wire::Sid;

use super::super::{Unavailable, User};
use super::connection::{Scope, Search};
use super::forest::{Domain, Forest};
use super::names::{SIDS_PER_SEARCH, is_builtin, sid_of};
use super::rights::GROUPS_RIGHT;
use super::{LdapDirectory, filter};
use crate::security::{AccessList, Groups, Trustee};
use crate::text::Escaped;

/// Only a base search returns these. The second has the universal groups of all domains (MS-ADTS 3.1.1.4.5.20).
pub(super) const TOKEN_GROUPS: &str = "tokenGroups";
const UNIVERSAL_GROUPS: &str = "tokenGroupsGlobalAndUniversal";

impl LdapDirectory {
    /// Adds the direct and nested groups to `user`. With a list, stops as soon as no further group can change its
    /// decision, and fails only if one that could is unreadable.
    pub(super) async fn add_groups(
        &self,
        user: &mut User,
        dn: &str,
        list: Option<&AccessList>,
    ) -> Result<(), Unavailable> {
        let is_enough = |user: &User| {
            let groups = Groups { names: &user.groups, sids: &user.group_sids };
            list.is_some_and(|list| list.is_decided(&user.sid, Some(&user.name), groups))
        };
        if is_enough(user) {
            return Ok(());
        }
        let forest = self.forest().await?;
        let own = forest.domains.first().filter(|own| own.is_own && forest.domain_of(dn).is_some_and(|it| !it.is_own));
        user.group_sids = self.token_groups(dn).await?;
        // An administrator of another domain is not one here, although the SID is the same.
        user.group_sids.retain(|sid| own.is_none() || !is_builtin(sid));
        let mut failure = None;
        for (domain, sids) in by_domain(&forest, &user.group_sids) {
            if !is_enough(user) && list.is_none_or(|list| may_name(list, domain)) {
                match self.group_names(&sids).await {
                    Ok(names) => user.groups.extend(names),
                    Err(error) => failure = Some(error),
                }
            }
        }
        if let Some(own) = own.filter(|_| !is_enough(user)) {
            let known = user.group_sids.len();
            failure = self.add_local_groups(own, dn, &mut user.group_sids).await.err().or(failure);
            user.groups.extend(self.group_names(user.group_sids.get(known..).unwrap_or_default()).await?);
        }
        failure.filter(|_| !is_enough(user)).map_or(Ok(()), Err)
    }

    async fn token_groups(&self, dn: &str) -> Result<Vec<Sid>, Unavailable> {
        let entry = self.account_object(dn, &[TOKEN_GROUPS, UNIVERSAL_GROUPS]).await?;
        let sids = entry.values(TOKEN_GROUPS);
        // Every user has a primary group. A controller also omits the list without a catalog (MS-ADTS 3.1.1.4.5.19).
        if sids.is_empty() {
            let reason = format!(
                "the groups of {} ({TOKEN_GROUPS}) may not be read; grant the account in bind_dn the right \
                 {GROUPS_RIGHT}, or check that its controller reaches a global catalog",
                Escaped(dn)
            );
            return Err(Unavailable { reason });
        }
        let sids = sids.iter().chain(entry.values(UNIVERSAL_GROUPS).iter().filter(|sid| !sids.contains(sid)));
        Ok(sids.map(|sid| sid_of(&entry, TOKEN_GROUPS, sid)).collect::<Result<_, _>>()?)
    }

    /// Adds the domain local groups that contain a user of another domain, or one of its groups. After a failure, `sids`
    /// has those that could be found.
    async fn add_local_groups(&self, domain: &Domain, user: &str, sids: &mut Vec<Sid>) -> Result<(), Unavailable> {
        /// `GROUP_TYPE_RESOURCE_GROUP` and `GROUP_TYPE_SECURITY_ENABLED` (MS-ADTS 2.2.12).
        const IS_LOCAL: &str = "(groupType=-2147483644)";
        let mut members = vec![user.to_owned()];
        let mut failure = None;
        for (_, sids) in by_domain(&*self.forest().await?, sids) {
            match self.groups(&sids).await {
                Ok(groups) => members.extend(groups.iter().map(|group| group.dn.clone())),
                Err(error) => failure = Some(error),
            }
        }
        while !members.is_empty() {
            let some = members.drain(..members.len().min(SIDS_PER_SEARCH));
            let any: Vec<_> = some.map(|member| filter::text("member", &member)).collect();
            let filter = &filter::and(&[IS_LOCAL.to_owned(), filter::or(&any)]);
            let search =
                Search { base: &domain.dn, scope: Scope::Subtree, filter, attributes: &["objectSid"], control: None };
            for group in self.search_controller(&search).await? {
                let sid = sid_of(&group, "objectSid", group.value("objectSid")?.unwrap_or(&Bytes::new()))?;
                // Groups can contain each other.
                if !sids.contains(&sid) {
                    sids.push(sid);
                    members.push(group.dn);
                }
            }
        }
        failure.map_or(Ok(()), Err)
    }
}

/// Splits groups by their domain. `None` comes first, and stands for the bridge's own and the built-in groups.
fn by_domain<'a>(forest: &'a Forest, sids: &[Sid]) -> Vec<(Option<&'a Domain>, Vec<Sid>)> {
    let mut rest = sids.to_vec();
    let others = forest.domains.iter().filter(|domain| !domain.is_own);
    let mut parts: Vec<(_, Vec<_>)> =
        others.map(|domain| (Some(domain), rest.extract_if(.., |sid| domain.has_issued(sid)).collect())).collect();
    parts.insert(0, (None, rest));
    parts.retain(|(_, sids)| !sids.is_empty());
    parts
}

/// Returns whether the list has a name that can mean a group of this domain.
fn may_name(list: &AccessList, domain: Option<&Domain>) -> bool {
    list.entries().iter().any(|entry| match (&entry.trustee, domain) {
        (Trustee::Group(name), Some(domain)) => {
            name.split_once('\\').is_none_or(|(prefix, _)| prefix.to_lowercase() == domain.name.to_lowercase())
        }
        (Trustee::Group(_), None) => true,
        (Trustee::Everyone | Trustee::Sid(_), _) => false,
    })
}
