//! Looks up users, their groups and their certificates in Active Directory.

use std::sync::Arc;

use bytes::Bytes;

use super::super::published::{SignCertificates, read_sign_certificates};
use super::super::{Answer, Unavailable, User};
use super::names::sid_of;
use super::{Entry, LdapDirectory, filter, only};
use crate::config::problem::Escaped;
use crate::mqqb::wire::Sid;

impl LdapDirectory {
    /// Looks up the user that matches `filter` (MS-MQDSSM 3.1.6.4.6). Computers count as users, because services
    /// without their own account send as the computer.
    pub(super) async fn find_user(&self, filter: String) -> Answer<User> {
        const ATTRIBUTES: [&str; 3] = ["objectSid", "sAMAccountName", "mSMQSignCertificates"];
        let found = self.below_base(&filter::and(&[filter::class("user"), filter.clone()]), &ATTRIBUTES).await?;
        let Some(entry) = only(found, &format!("the user with {filter}"))? else { return Ok(None) };
        let sid = entry.value("objectSid")?;
        let sid = sid.ok_or_else(|| entry.damaged("objectSid", "is missing, or may not be read"))?;
        let sid = sid_of(&entry, "objectSid", sid)?;
        let name = self.account_name(&entry).await?;
        let group_sids = self.group_sids(&entry.dn).await?;
        let groups = self.group_names(&group_sids).await?;
        let (certificates, has_damaged_certificates) = certificates(&entry);
        Ok(Some(Arc::new(User { sid, name, groups, group_sids, certificates, has_damaged_certificates })))
    }

    /// Returns a user's direct and nested groups (`tokenGroups`, MS-ADTS 3.1.1.4.5.19), which only a base search on the
    /// object returns.
    async fn group_sids(&self, dn: &str) -> Result<Vec<Sid>, Unavailable> {
        const ATTRIBUTE: &str = "tokenGroups";
        let entry = self.object(dn, &[ATTRIBUTE]).await?;
        let sids = entry.values(ATTRIBUTE);
        // Every user has a primary group, so an empty list means that access was denied.
        if sids.is_empty() {
            let reason = format!("the groups of {} ({ATTRIBUTE}) may not be read", Escaped(dn));
            return Err(Unavailable { reason });
        }
        Ok(sids.iter().map(|sid| sid_of(&entry, ATTRIBUTE, sid)).collect::<Result<_, _>>()?)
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
