//! Looks up users and their certificates in Active Directory.

use std::sync::Arc;

use bytes::Bytes;

use super::super::published::{SignCertificates, read_sign_certificates};
use super::super::{Answer, Unavailable, User, UserDetail, UserKey, UserQuery};
use super::names::sid_of;
use super::searching::Wanted;
use super::{Entry, LdapDirectory, filter, only};
use crate::text::Escaped;

impl LdapDirectory {
    /// Looks up a user (MS-MQDSSM 3.1.6.4.6). Computers count as users, because services without their own account send
    /// as the computer.
    pub(super) async fn user_entry(&self, query: &UserQuery) -> Result<Option<Entry>, Unavailable> {
        const ATTRIBUTES: [&str; 4] = ["objectSid", "sAMAccountName", "mSMQSignCertificates", "userAccountControl"];
        let (filter, wanted) = match &query.key {
            UserKey::Certificate(digest) => (filter::bytes("mSMQDigests", &digest.0), Wanted::One),
            UserKey::Sid(sid) => (filter::bytes("objectSid", sid.as_wire()), Wanted::Sids(std::slice::from_ref(sid))),
        };
        let found =
            self.below_base(&filter::and(&[filter::class("user"), filter.clone()]), &ATTRIBUTES, wanted).await?;
        only(found, &format!("the user with {filter}"))
    }

    pub(super) async fn find_user(&self, query: &UserQuery) -> Answer<User> {
        let Some(entry) = self.user_entry(query).await? else { return Ok(None) };
        let sid = entry.value("objectSid")?;
        let sid = sid.ok_or_else(|| entry.damaged("objectSid", "is missing, or may not be read"))?;
        let (certificates, has_damaged_certificates) = certificates(&entry);
        let mut user = User {
            sid: sid_of(&entry, "objectSid", sid)?,
            name: entry.dn.clone(),
            groups: Vec::new(),
            group_sids: Vec::new(),
            certificates,
            has_damaged_certificates,
        };
        let list = match &query.detail {
            UserDetail::Certificates => return Ok(Some(Arc::new(user))),
            UserDetail::Access(list) => Some(list),
            UserDetail::All => None,
        };
        user.name = self.account_name(&entry).await?;
        self.add_groups(&mut user, &entry.dn, list).await?;
        Ok(Some(Arc::new(user)))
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
