//! Resolves the user and group names in sender lists against a directory file.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use super::super::User;
use crate::config::problem::suggestion;
use crate::mqqb::wire::Sid;

/// What a name in a sender list refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NameMatch {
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

/// Resolves a name against these users and their groups.
pub fn whose_name<U: Borrow<User>>(name: &str, users: impl Iterator<Item = U> + Clone) -> NameMatch {
    let is_it = |known: &str| known.to_lowercase() == name.to_lowercase();
    if let Some(user) = users.clone().find(|user| is_it(&user.borrow().name)) {
        let sid = || user.borrow().sid.clone();
        return if name.contains('\\') { NameMatch::Known } else { NameMatch::UserWithoutDomain(sid()) };
    }
    if users.clone().any(|user| groups(user.borrow()).iter().any(|group| is_it(group))) {
        return NameMatch::Known;
    }
    let written: BTreeSet<String> = users.flat_map(|user| user.borrow().groups.clone()).collect();
    NameMatch::Nobodys { hint: suggestion(name, written.iter().map(String::as_str), "there are the groups") }
}

/// Returns a user's groups, each with and without its domain. A group without a domain belongs to the user's, as in
/// Active Directory.
pub fn groups(user: &User) -> Vec<String> {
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
