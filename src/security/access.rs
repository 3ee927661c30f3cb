//! Access control: whether a sender may write to a queue (MS-MQQB 3.1.5.8.3, last part).

use std::fmt;

use msmq::wire::{SenderId, Sid};

/// The ordered list of who may send to a queue. The first matching entry decides; without a match, access is denied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct AccessList {
    entries: Vec<AccessEntry>,
    /// If set, the list could not be parsed for this reason, and denies all senders.
    unreadable: Option<String>,
}

/// One entry of an access list.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AccessEntry {
    /// Allow or deny.
    pub access: Access,
    /// The senders that the entry applies to.
    pub trustee: Trustee,
}

/// The effect of an access list entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Access {
    /// Accepts the message.
    Allow,
    /// Refuses the message.
    Deny,
}

/// The senders that an access list entry applies to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Trustee {
    /// All senders, including those without a sender ID.
    Everyone,
    /// A user, or the members of a group, by SID. Some SIDs have a special meaning (MS-DTYP 2.4.2.4):
    ///
    /// * S-1-1-0 is [`Everyone`](Self::Everyone);
    /// * S-1-5-11, authenticated users, matches every sender with a SID except anonymous users and guests;
    /// * S-1-5-7, anonymous, matches messages without a sender ID;
    /// * placeholders (S-1-3-0 to S-1-3-4, S-1-5-10) match no sender.
    Sid(Sid),
    /// The members of a group by its name in the directory, or a user by `DOMAIN\name`; users and groups of a domain
    /// never share a name. Case-insensitive.
    Group(String),
}

/// A sender's group memberships according to the directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Groups<'a> {
    /// The groups' names.
    pub names: &'a [String],
    /// The groups' SIDs.
    pub sids: &'a [Sid],
}

/// Proof that a sender may write to a queue. Only [`AccessList::permit`] creates it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permit(());

/// The reason why a sender may not write to a queue.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AccessDenied {
    /// A deny entry matches the sender.
    #[error("an entry of the access list denies the sender")]
    Denied,
    /// No entry matches the sender.
    #[error("neither the sender nor any of its groups in the directory is in the access list")]
    NotAllowed,
    /// The message has no sender ID, and the queue is not open to everyone.
    #[error("the message has no sender id, and the access list does not allow everyone")]
    NoSenderId,
    /// The sender is a queue manager, and the queue is not open to everyone.
    #[error("a queue manager as sender counts as everyone, and the access list does not allow everyone")]
    QueueManager,
    /// The list could not be parsed, so it denies all senders.
    #[error("cannot evaluate the access list, so all senders are denied: {0}")]
    Unreadable(String),
}

impl AccessList {
    /// Creates a list with these entries, in this order.
    pub fn new(entries: impl IntoIterator<Item = AccessEntry>) -> Self {
        Self { entries: entries.into_iter().collect(), unreadable: None }
    }

    /// Creates a list that allows everyone.
    pub fn everyone() -> Self {
        Self::new([AccessEntry { access: Access::Allow, trustee: Trustee::Everyone }])
    }

    /// Creates a stand-in for a list that could not be parsed. It denies all senders with this reason.
    pub fn unreadable(reason: impl Into<String>) -> Self {
        Self { entries: Vec::new(), unreadable: Some(reason.into()) }
    }

    /// Returns the entries in order; empty for an unreadable list.
    pub fn entries(&self) -> &[AccessEntry] {
        &self.entries
    }

    /// Returns the reason if the list could not be parsed.
    pub fn why_unreadable(&self) -> Option<&str> {
        self.unreadable.as_deref()
    }

    /// Checks a sender and its groups against the list.
    ///
    /// A sender without a SID, including a queue manager (3.1.5.8.3: everyone, S-1-1-0), may send only if an entry
    /// allows everyone before any deny entry, since it could be the denied user. A message without a sender ID also
    /// matches the anonymous SID.
    pub fn permit(&self, sender: &SenderId, groups: Groups<'_>) -> Result<Permit, AccessDenied> {
        self.permit_user(sender, None, groups)
    }

    /// Like [`Self::permit`], and also matches the sender's user `name` from the directory.
    pub fn permit_user(
        &self,
        sender: &SenderId,
        name: Option<&str>,
        groups: Groups<'_>,
    ) -> Result<Permit, AccessDenied> {
        if let Some(reason) = &self.unreadable {
            return Err(AccessDenied::Unreadable(reason.clone()));
        }
        let sid = match sender {
            SenderId::Sid(sid) => sid,
            SenderId::None => {
                let is_it = |trustee: &Trustee| trustee.is_everyone() || trustee.is_anonymous();
                return self.permit_without_sid(is_it, AccessDenied::NoSenderId);
            }
            SenderId::QueueManager(_) => {
                return self.permit_without_sid(Trustee::is_everyone, AccessDenied::QueueManager);
            }
        };
        let deciding = self.entries.iter().find(|entry| entry.trustee.concerns(sid, name, groups));
        match deciding.map(|entry| entry.access) {
            Some(Access::Allow) => Ok(Permit(())),
            Some(Access::Deny) => Err(AccessDenied::Denied),
            None => Err(AccessDenied::NotAllowed),
        }
    }

    /// Returns whether the list admits every sender, so that it does not matter who that is.
    pub(crate) fn is_open(&self) -> bool {
        self.permit_without_sid(Trustee::is_everyone, AccessDenied::NotAllowed).is_ok()
    }

    /// Returns whether the decision about a user stands, whatever further groups or name it turns out to have.
    pub(crate) fn is_decided(&self, sid: &Sid, name: Option<&str>, groups: Groups<'_>) -> bool {
        let deciding = self.entries.iter().position(|entry| entry.trustee.concerns(sid, name, groups));
        let (before, rest) = self.entries.split_at(deciding.unwrap_or(self.entries.len()));
        let access = rest.first().map_or(Access::Deny, |entry| entry.access);
        before.iter().all(|entry| entry.access == access || entry.trustee.is_placeholder())
    }

    fn permit_without_sid(
        &self,
        concerns: impl Fn(&Trustee) -> bool,
        otherwise: AccessDenied,
    ) -> Result<Permit, AccessDenied> {
        let deciding = self.entries.iter().find(|entry| match entry.access {
            Access::Allow => concerns(&entry.trustee),
            Access::Deny => !entry.trustee.is_placeholder(),
        });
        match deciding.map(|entry| entry.access) {
            Some(Access::Allow) => Ok(Permit(())),
            Some(Access::Deny) | None => Err(otherwise),
        }
    }
}

impl Trustee {
    fn concerns(&self, sid: &Sid, user: Option<&str>, groups: Groups<'_>) -> bool {
        match self {
            Self::Everyone => true,
            Self::Group(name) => {
                // Without a domain, a user's name could also be that of a group.
                user.is_some_and(|user| name.contains('\\') && same_name(user, name))
                    || groups.names.iter().any(|group| same_name(group, name))
            }
            Self::Sid(_) if self.is_everyone() => true,
            Self::Sid(_) if self.is_placeholder() => false,
            Self::Sid(trustee) => {
                trustee == sid
                    || groups.sids.contains(trustee)
                    || (trustee.as_wire()[..] == AUTHENTICATED_USERS && is_authenticated(sid))
            }
        }
    }

    /// Returns whether it stands for all senders or all authenticated ones, and not for an account or a group.
    pub(crate) fn is_general(&self) -> bool {
        self.is_everyone() || matches!(self, Self::Sid(sid) if sid.as_wire()[..] == AUTHENTICATED_USERS)
    }

    fn is_everyone(&self) -> bool {
        match self {
            Self::Everyone => true,
            Self::Sid(sid) => sid.as_wire()[..] == WORLD,
            Self::Group(_) => false,
        }
    }

    fn is_anonymous(&self) -> bool {
        matches!(self, Self::Sid(sid) if sid.as_wire()[..] == ANONYMOUS)
    }

    /// Returns whether the SID is a placeholder that the list cannot resolve: creator, owner, their group, or self.
    fn is_placeholder(&self) -> bool {
        let Self::Sid(sid) = self else { return false };
        let wire = &sid.as_wire()[..];
        wire == PRINCIPAL_SELF || (wire.len() == CREATOR.len() + 4 && wire.starts_with(&CREATOR))
    }
}

/// Formats as `everyone`, the SID, or the group's name.
impl fmt::Display for Trustee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Everyone => f.write_str("everyone"),
            Self::Sid(sid) => sid.fmt(f),
            Self::Group(name) => f.write_str(name),
        }
    }
}

/// Formats as the trustee, preceded by `not` for a deny entry.
impl fmt::Display for AccessEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.access {
            Access::Allow => self.trustee.fmt(f),
            Access::Deny => write!(f, "not {}", self.trustee),
        }
    }
}

/// Formats as the entries in order, or `nobody` if there are none.
impl fmt::Display for AccessList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(reason) = &self.unreadable {
            return write!(f, "nobody, since {reason}");
        }
        let Some((first, others)) = self.entries.split_first() else { return f.write_str("nobody") };
        first.fmt(f)?;
        others.iter().try_for_each(|entry| write!(f, ", {entry}"))
    }
}

/// S-1-1-0.
const WORLD: [u8; 12] = [1, 1, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0];
/// The prefix S-1-3- of the creator SIDs.
const CREATOR: [u8; 8] = [1, 1, 0, 0, 0, 0, 0, 3];
/// S-1-5-7.
const ANONYMOUS: [u8; 12] = [1, 1, 0, 0, 0, 0, 0, 5, 7, 0, 0, 0];
/// S-1-5-10.
const PRINCIPAL_SELF: [u8; 12] = [1, 1, 0, 0, 0, 0, 0, 5, 10, 0, 0, 0];
/// S-1-5-11.
const AUTHENTICATED_USERS: [u8; 12] = [1, 1, 0, 0, 0, 0, 0, 5, 11, 0, 0, 0];
/// The prefix S-1-5-21- of every domain or machine account.
const ACCOUNT: [u8; 12] = [1, 5, 0, 0, 0, 0, 0, 5, 21, 0, 0, 0];
/// The relative ID of the guest account, 501.
const GUEST: [u8; 4] = [0xF5, 0x01, 0, 0];

/// Whether a sender is one of the authenticated users: neither anonymous nor a guest (MS-DTYP 2.4.2.4).
fn is_authenticated(sid: &Sid) -> bool {
    let wire = &sid.as_wire()[..];
    wire != ANONYMOUS && !(wire.starts_with(&ACCOUNT) && wire.ends_with(&GUEST))
}

fn same_name(a: &str, b: &str) -> bool {
    a.chars().flat_map(char::to_lowercase).eq(b.chars().flat_map(char::to_lowercase))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_decided_exactly_when_no_further_group_could_change_its_result() {
        let sid = |rid: u32| format!("S-1-5-21-1-2-3-{rid}").parse::<Sid>().unwrap();
        let user = sid(1);
        let trustees = [Trustee::Everyone, Trustee::Sid(sid(1)), Trustee::Sid(sid(2)), Trustee::Sid(sid(3))];
        let entries = [Access::Allow, Access::Deny]
            .map(|access| trustees.clone().map(|trustee| AccessEntry { access, trustee }))
            .concat();
        for first in &entries {
            for second in entries.iter().filter(|second| second.trustee != first.trustee) {
                let list = AccessList::new([first.clone(), second.clone()]);
                let permits =
                    |sids: &[Sid]| list.permit(&SenderId::Sid(user.clone()), Groups { names: &[], sids }).is_ok();
                let is_fixed = [sid(2), sid(3)].into_iter().all(|group| permits(&[group]) == permits(&[]));
                assert_eq!(list.is_decided(&user, None, Groups::default()), is_fixed, "{list}");
            }
        }
    }
}
