//! The secrets that a command uses. It runs without the others, which an operator's shell usually lacks.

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
pub(in crate::config) fn is_unused(used: &[Secret<'_>], table: &str, key: &str) -> bool {
    let is_secret = (is_path(key) || VALUES.contains(&key)) && Secret::ALL.iter().any(|it| it.covers(table, ""));
    is_secret && !used.iter().any(|secret| secret.covers(table, key))
}

/// Returns the text to read in place of an unused secret whose variable is not set. URIs are left out instead.
pub(in crate::config) fn placeholder(key: &str) -> Option<&'static str> {
    (!["uris", "connection_string"].contains(&key)).then_some("unset")
}
