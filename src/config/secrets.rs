//! The secrets that a command uses. It runs without the others, which an operator's shell usually lacks.

use super::{Config, Problems, files};

/// A group of secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Secret<'a> {
    /// The logins of all connectors.
    Brokers,
    /// The logins of all sections `[machines.NAME]`.
    Machines,
    /// The login of one of them.
    Machine(&'a str),
    /// The login to Active Directory.
    Directory,
    /// The private keys that `[keys]` names.
    PrivateKeys,
    /// The paths of all files with secrets.
    Paths,
}

/// The keys of a login that are not paths.
const VALUES: [&str; 9] = [
    "uris",
    "connection_string",
    "user",
    "password",
    "bind_dn",
    "bind_password",
    "tenant_id",
    "client_id",
    "client_secret",
];

impl Secret<'_> {
    pub(crate) const ALL: &'static [Secret<'static>] =
        &[Secret::Brokers, Secret::Machines, Secret::Directory, Secret::PrivateKeys, Secret::Paths];

    fn covers(self, table: &str, key: &str) -> bool {
        let (kind, name) = table.split_once('.').unwrap_or((table, ""));
        match self {
            Self::Brokers => kind == "connectors",
            Self::Machines => kind == "machines",
            Self::Machine(machine) => kind == "machines" && name == machine,
            Self::Directory => kind == "directory",
            Self::PrivateKeys => kind == "keys",
            Self::Paths => is_path(key),
        }
    }
}

fn is_path(key: &str) -> bool {
    key.ends_with("_file") || key.ends_with("_files") || key == "keytab"
}

/// Returns whether `key` of `table` belongs to a login or a private key that is not among `used`.
pub(super) fn is_unused(used: &[Secret<'_>], table: &str, key: &str) -> bool {
    let is_secret = (is_path(key) || VALUES.contains(&key)) && Secret::ALL.iter().any(|it| it.covers(table, ""));
    is_secret && !used.iter().any(|secret| secret.covers(table, key))
}

/// Returns the text to read in place of an unused secret whose variable is not set. URIs are left out instead.
pub(super) fn placeholder(key: &str) -> Option<&'static str> {
    (!["uris", "connection_string"].contains(&key)).then_some("unset")
}

impl Config {
    /// Like [`Config::inspect`], without the files of secrets that are not among `used`.
    pub(crate) fn inspect_for(&self, used: &[Secret<'_>]) -> Problems {
        let state_dir = Some(self.queue_manager.state_dir.as_path());
        let is_used = |key: &str| key.rsplit_once('.').is_none_or(|(table, key)| !is_unused(used, table, key));
        let named = self.named_files.iter().filter(|file| is_used(&file.key));
        let mut found: Vec<_> = named.filter_map(|file| file.inspect_with(state_dir)).collect();
        found.append(&mut files::without_root(self.named_files.iter()));
        found.extend_from_slice(&self.warnings);
        Problems::sorted(found, &self.source_files)
    }
}
