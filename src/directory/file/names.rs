//! Resolves the user and group names in sender lists against a directory file.

use std::cell::OnceCell;
use std::collections::{BTreeSet, HashMap};

use msmq::wire::Sid;

use super::super::User;
use crate::config::reading::problem::suggestion;
use crate::security::Trustee;

/// What a name in a sender list refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NameMatch {
    /// A group with at least one member, or a user name that includes its domain.
    Known,
    /// A user whose name has no domain, and could therefore be confused with a group.
    UserWithoutDomain(Sid),
    /// Neither a user nor a group with members.
    Nobodys {
        /// Suggested names, to append to the error message.
        hint: String,
    },
}

/// Finds the users that the entries of sender lists refer to, so that each list need not go through all of them.
pub(crate) struct UserIndex<'a> {
    users: Vec<&'a User>,
    /// By SID or lower-case name, of a user or a group. Most directories have no lists, and so need no index.
    members: OnceCell<HashMap<Trustee, Vec<&'a User>>>,
}

impl<'a> UserIndex<'a> {
    pub(crate) fn new(users: impl IntoIterator<Item = &'a User>) -> Self {
        Self { users: users.into_iter().collect(), members: OnceCell::new() }
    }

    pub(crate) fn all(&self) -> &[&'a User] {
        &self.users
    }

    /// Returns the users that have this name or SID, or are in such a group.
    pub(crate) fn named_by(&self, trustee: &Trustee) -> &[&'a User] {
        let members = self.members.get_or_init(|| {
            let mut members: HashMap<_, Vec<_>> = HashMap::new();
            for &user in &self.users {
                let names =
                    groups(user).into_iter().chain([user.name.clone()]).map(|it| Trustee::Group(it.to_lowercase()));
                let sids = user.group_sids.iter().chain([&user.sid]).cloned().map(Trustee::Sid);
                names.chain(sids).for_each(|trustee| members.entry(trustee).or_default().push(user));
            }
            members
        });
        match trustee {
            Trustee::Group(name) => members.get(&Trustee::Group(name.to_lowercase())),
            _ => members.get(trustee),
        }
        .map_or_default(Vec::as_slice)
    }

    /// Resolves a name against the users and their groups.
    pub(crate) fn whose_name(&self, name: &str) -> NameMatch {
        let (users, lower_case) = (self.named_by(&Trustee::Group(name.to_owned())), name.to_lowercase());
        if users.is_empty() {
            let written: BTreeSet<_> = self.users.iter().flat_map(|user| &user.groups).map(String::as_str).collect();
            return NameMatch::Nobodys { hint: suggestion(name, written, "there are the groups") };
        }
        let has_name = |user: &&&User| !user.name.contains('\\') && user.name.to_lowercase() == lower_case;
        match users.iter().find(has_name) {
            Some(user) => NameMatch::UserWithoutDomain(user.sid.clone()),
            None => NameMatch::Known,
        }
    }
}

/// Returns a user's groups, each with and without its domain. A group without a domain belongs to the user's, as in
/// Active Directory.
pub(crate) fn groups(user: &User) -> Vec<String> {
    let domain = user.name.split_once('\\').map(|(domain, _)| domain);
    let both = |group: &String| {
        let other = match group.split_once('\\') {
            Some((_, short)) => Some(short.to_owned()),
            None => domain.map(|domain| format!("{domain}\\{group}")),
        };
        std::iter::once(group.clone()).chain(other)
    };
    user.groups.iter().flat_map(both).collect()
}
