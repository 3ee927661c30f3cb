//! Kerberos (RPC authentication type 16) for [`msmq::remote`]: logs in with a keytab, and seals the calls.
//!
//! The `rskrb5` library reads keytabs, finds the KDC, gets the tickets and does the cryptography. This crate adds what
//! RPC needs beyond that: the DCE-style handshake and its form of wrap tokens. It needs no system library, and never
//! touches a ticket cache.

mod account;
mod client;
mod config;
mod context;
mod errors;
mod kdc;
#[cfg(test)]
mod tests;
mod wrap;

use std::path::Path;
use std::sync::LazyLock;

use msmq::remote::{SecurityContext, SecurityError};

pub use self::client::Client;
pub use self::context::accepts;

/// Calls [`Client::login`] on a client that the whole process shares, with the system's `krb5.conf`.
pub fn login(user: &str, keytab: &Path, host: &str) -> Result<Box<dyn SecurityContext>, SecurityError> {
    static SHARED: LazyLock<Client> = LazyLock::new(Client::new);
    SHARED.login(user, keytab, host)
}

/// Reads a keytab as a login does, and fails if it has no usable key for `user`. Asks no server.
pub fn check_keytab(user: &str, keytab: &Path) -> Result<(), SecurityError> {
    account::Account::from_keytab(user, keytab).map(drop)
}
