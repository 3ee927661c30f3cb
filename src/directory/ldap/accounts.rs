//! Resolves the account names in sender lists against Active Directory.

use msmq::wire::Sid;

use super::super::Unavailable;
use super::names::{full_name, sid_of};
use super::searching::Wanted;
use super::{LdapDirectory, filter};

/// What a name that is used as a group name refers to in Active Directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Account {
    /// A security group.
    Group,
    /// A distribution group, which never appears in a user's security token (MS-ADTS 3.1.1.4.5.19).
    Distribution,
    /// A user or a computer.
    User(Sid),
    /// Not found in the given domain; holds the matching accounts of other domains.
    Elsewhere(Vec<String>),
    /// No account has this name.
    Nobody,
}

/// `GROUP_TYPE_SECURITY_ENABLED` (MS-ADTS 2.2.12).
const SECURITY_ENABLED: u32 = 0x8000_0000;

impl LdapDirectory {
    /// Looks up `DOMAIN\name` or `name`, ignoring case.
    ///
    /// # Errors
    /// Fails if the directory is unavailable.
    pub async fn account(&self, name: &str) -> Result<Account, Unavailable> {
        const ATTRIBUTES: [&str; 4] = ["objectSid", "sAMAccountName", "objectClass", "groupType"];
        let short = name.rsplit_once('\\').map_or(name, |(_, short)| short);
        let found = self.below_base(&filter::text("sAMAccountName", short), &ATTRIBUTES, Wanted::Reachable).await?;
        if found.is_empty() {
            return Ok(Account::Nobody);
        }
        let forest = self.forest().await?;
        let wanted = name.to_lowercase();
        let mut best = Account::Nobody;
        let mut elsewhere = Vec::new();
        for entry in &found {
            let Some(short) = entry.text("sAMAccountName")? else { continue };
            let Some(sid) = entry.value("objectSid")? else { continue };
            let sid = sid_of(entry, "objectSid", sid)?;
            let full = full_name(entry, short, Some(&sid), &forest);
            let is_it = |known: &str| known.to_lowercase() == wanted;
            if !is_it(short) && !full.as_deref().is_some_and(is_it) {
                elsewhere.push(full.unwrap_or_else(|| short.to_owned()));
                continue;
            }
            let is_group = entry.values("objectClass").iter().any(|class| class.eq_ignore_ascii_case(b"group"));
            best = match entry.number("groupType")? {
                _ if !is_group => Account::User(sid),
                // `groupType` is a signed 32-bit number.
                Some(kind) if kind & i64::from(SECURITY_ENABLED) == 0 => Account::Distribution,
                _ => return Ok(Account::Group),
            };
        }
        Ok(if best == Account::Nobody && !elsewhere.is_empty() { Account::Elsewhere(elsewhere) } else { best })
    }
}
