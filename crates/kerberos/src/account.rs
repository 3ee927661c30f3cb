//! Finds a user's principal and current keys in a keytab.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use msmq::remote::SecurityError;
use rskrb5::Principal;
use rskrb5::keytab::{Entry, Keytab};

use crate::config::read_file;
use crate::errors::unavailable;

/// AES256 and AES128 with HMAC-SHA1, in order of preference. RC4 and DES are never used.
pub(crate) const ENCRYPTION_TYPES: [i32; 2] = [18, 17];

const NT_PRINCIPAL: i32 = 1;

/// The number of principals that an error message lists.
const LISTED: usize = 5;

/// A principal and its keys.
#[derive(PartialEq, Eq)]
pub(crate) struct Account {
    pub(crate) principal: Principal,
    /// The newest key of each usable type.
    pub(crate) keytab: Keytab,
}

impl Account {
    pub(crate) fn from_keytab(user: &str, path: &Path) -> Result<Self, SecurityError> {
        let file = path.display();
        let bytes = read_file(path).map_err(|error| {
            unavailable(format_args!(
                "cannot read the keytab {file}: {error}; check the path, and that the bridge's user may read it"
            ))
        })?;
        let keytab = Keytab::parse(&bytes).map_err(|_| {
            unavailable(format_args!(
                "{file} is not a keytab, or is damaged; create it with ktpass or ktutil, and copy it as a binary file"
            ))
        })?;
        Self::select(user, keytab.entries()).map_err(|problem| unavailable(format_args!("the keytab {file} {problem}")))
    }

    pub(crate) fn encryption_types(&self) -> Vec<i32> {
        self.keytab.entries().iter().map(|entry| entry.key.etype).collect()
    }

    fn select(user: &str, all: &[Entry]) -> Result<Self, Problem> {
        let entries = entries_of(user, all);
        let Some(newest) = entries.iter().max_by_key(|entry| entry.kvno) else {
            return Err(Problem::NoEntry { user: user.to_owned(), others: list(all.iter()) });
        };
        if entries.iter().any(|entry| !same(&entry.principal.realm, &newest.principal.realm)) {
            return Err(Problem::SeveralRealms(list(entries.into_iter())));
        }
        // Active Directory answers with the realm in upper case, whatever was given to ktpass.
        let mut name = newest.principal.clone();
        name.realm = name.realm.to_uppercase();
        let mut keytab = Keytab::new();
        for etype in ENCRYPTION_TYPES {
            // An older key would count as a bad password. Among keys of one version, the one added last is current.
            let key = entries.iter().rfind(|entry| entry.kvno == newest.kvno && entry.key.etype == etype);
            keytab.entries_mut().extend(key.map(|&entry| Entry { principal: name.clone(), ..entry.clone() }));
        }
        if keytab.entries().is_empty() {
            return Err(Problem::NoAesKey(user.to_owned()));
        }
        Ok(Self { principal: Principal::new(name.realm, NT_PRINCIPAL, name.components), keytab })
    }
}

impl fmt::Display for Account {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}@{}", self.principal.components.join("/"), self.principal.realm)
    }
}

/// What is wrong with a keytab, as the end of a sentence.
#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error("has no key for {user}; it has keys for {others}. Correct `user`, or create a keytab for this account")]
    NoEntry { user: String, others: String },
    #[error("has keys for {0}; set `user` to one of them")]
    SeveralRealms(String),
    #[error(
        "has no current AES key for {0}, and RC4 and DES are not used; create it with `ktpass /crypto AES256-SHA1`"
    )]
    NoAesKey(String),
}

fn entries_of<'a>(user: &str, all: &'a [Entry]) -> Vec<&'a Entry> {
    let named = |name| all.iter().filter(move |entry| same(&entry.principal.components.join("/"), name));
    if let Some((domain, name)) = user.split_once('\\') {
        // A domain's short name is usually the first label of its realm, but need not be.
        let is_in_domain = |entry: &&Entry| {
            let realm = &entry.principal.realm;
            same(realm, domain) || realm.split('.').next().is_some_and(|label| same(label, domain))
        };
        let in_domain: Vec<_> = named(name).filter(is_in_domain).collect();
        if in_domain.is_empty() { named(name).collect() } else { in_domain }
    } else if let Some((name, realm)) = user.rsplit_once('@') {
        named(name).filter(|entry| same(&entry.principal.realm, realm)).collect()
    } else {
        named(user).collect()
    }
}

fn same(one: &str, other: &str) -> bool {
    one.to_lowercase() == other.to_lowercase()
}

fn list<'a>(entries: impl Iterator<Item = &'a Entry>) -> String {
    let names: BTreeSet<_> = entries.map(|entry| entry.principal.principal_string()).collect();
    let listed = names.iter().take(LISTED).map(String::as_str).collect::<Vec<_>>().join(", ");
    match names.len() {
        0 => "no account".to_owned(),
        1..=LISTED => listed,
        count => format!("{listed} and {} more", count - LISTED),
    }
}
