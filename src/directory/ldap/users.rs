//! Looks up users, their groups and their certificates in Active Directory.

use std::sync::Arc;

use bytes::Bytes;

use super::super::published::{SignCertificates, read_sign_certificates};
use super::super::{Answer, Unavailable, User};
use super::connection::{Scope, Search};
use super::forest::Domain;
use super::names::{SIDS_PER_SEARCH, is_builtin, sid_of};
use super::searching::Wanted;
use super::{Entry, LdapDirectory, filter, only};
use crate::config::problem::Escaped;
use crate::mqqb::wire::Sid;

impl LdapDirectory {
    /// Looks up the user that matches `filter` (MS-MQDSSM 3.1.6.4.6). Computers count as users, because services
    /// without their own account send as the computer.
    pub(super) async fn user_entry(&self, filter: String, wanted: Wanted<'_>) -> Result<Option<Entry>, Unavailable> {
        const ATTRIBUTES: [&str; 3] = ["objectSid", "sAMAccountName", "mSMQSignCertificates"];
        let found =
            self.below_base(&filter::and(&[filter::class("user"), filter.clone()]), &ATTRIBUTES, wanted).await?;
        only(found, &format!("the user with {filter}"))
    }

    pub(super) async fn find_user(&self, filter: String, wanted: Wanted<'_>) -> Answer<User> {
        let Some(entry) = self.user_entry(filter, wanted).await? else { return Ok(None) };
        let sid = entry.value("objectSid")?;
        let sid = sid.ok_or_else(|| entry.damaged("objectSid", "is missing, or may not be read"))?;
        let sid = sid_of(&entry, "objectSid", sid)?;
        let name = self.account_name(&entry).await?;
        let group_sids = self.group_sids(&entry.dn).await?;
        let groups = self.group_names(&group_sids).await?;
        let (certificates, has_damaged_certificates) = certificates(&entry);
        Ok(Some(Arc::new(User { sid, name, groups, group_sids, certificates, has_damaged_certificates })))
    }

    /// Returns a user's direct and nested groups, as a machine in the bridge's domain would find them in its token.
    async fn group_sids(&self, dn: &str) -> Result<Vec<Sid>, Unavailable> {
        // Only a base search returns these. The second has the universal groups of all domains (MS-ADTS 3.1.1.4.5.20).
        const ATTRIBUTE: &str = "tokenGroups";
        const UNIVERSAL: &str = "tokenGroupsGlobalAndUniversal";
        let entry = self.account_object(dn, &[ATTRIBUTE, UNIVERSAL]).await?;
        let sids = entry.values(ATTRIBUTE);
        // Every user has a primary group, so an empty list means that access was denied.
        if sids.is_empty() {
            let reason = format!("the groups of {} ({ATTRIBUTE}) may not be read", Escaped(dn));
            return Err(Unavailable { reason });
        }
        let sids = sids.iter().chain(entry.values(UNIVERSAL).iter().filter(|sid| !sids.contains(sid)));
        let mut sids = sids.map(|sid| sid_of(&entry, ATTRIBUTE, sid)).collect::<Result<Vec<_>, _>>()?;
        let forest = self.forest().await?;
        if let Some(own) =
            forest.domains.first().filter(|own| own.is_own && forest.domain_of(dn).is_some_and(|it| !it.is_own))
        {
            // An administrator of another domain is not one here, although the SID is the same.
            sids.retain(|sid| !is_builtin(sid));
            self.add_local_groups(own, dn, &mut sids).await?;
        }
        Ok(sids)
    }

    /// Adds the domain local groups that contain a user of another domain, or one of its groups.
    async fn add_local_groups(&self, domain: &Domain, user: &str, sids: &mut Vec<Sid>) -> Result<(), Unavailable> {
        /// `GROUP_TYPE_RESOURCE_GROUP` and `GROUP_TYPE_SECURITY_ENABLED` (MS-ADTS 2.2.12).
        const IS_LOCAL: &str = "(groupType=-2147483644)";
        let mut members = vec![user.to_owned()];
        members.extend(self.groups(sids).await?.iter().map(|group| group.dn.clone()));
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
        Ok(())
    }
}

/// Returns the registered certificates of a user or computer, and whether any part was damaged. Invalid entries are
/// skipped.
///
/// Damage does not fail the lookup: users and computers write this attribute themselves, and a failed lookup would hold
/// their messages on the sending machine, along with all messages queued behind them.
pub(super) fn certificates(entry: &Entry) -> (Vec<Bytes>, bool) {
    const ATTRIBUTE: &str = "mSMQSignCertificates";
    let read = match entry.value(ATTRIBUTE) {
        Ok(None) => return (Vec::new(), false),
        Ok(Some(value)) => {
            read_sign_certificates(value).map_err(|error| entry.damaged(ATTRIBUTE, format_args!("is damaged: {error}")))
        }
        Err(damaged) => Err(damaged),
    };
    let (certificates, why) = match read {
        Ok(SignCertificates { certificates, damaged: 0 }) => return (certificates, false),
        Ok(SignCertificates { certificates, damaged }) => {
            let why = format_args!("is damaged: {damaged} unreadable certificate(s)");
            (certificates, entry.damaged(ATTRIBUTE, why))
        }
        Err(damaged) => (Vec::new(), damaged),
    };
    tracing::warn!(
        event = "directory_damaged", object = %Escaped(&entry.dn), attribute = ATTRIBUTE, reason = %why,
        "ignoring damaged certificates of a user or computer"
    );
    (certificates, true)
}
