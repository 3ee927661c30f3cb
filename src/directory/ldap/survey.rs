//! Counts the MSMQ objects in Active Directory, to check the configuration.

use super::super::Unavailable;
use super::connection::{Scope, Search};
use super::{LdapDirectory, filter};
use crate::config::LdapUri;
use crate::config::problem::Escaped;

/// Counts of the MSMQ objects that the configured account can read in the directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryCounts {
    /// The server that was queried.
    pub server: LdapUri,
    /// Number of users and computers with registered certificates.
    pub users: usize,
    /// Number of queue managers.
    pub machines: usize,
    /// Number of public queues.
    pub queues: usize,
    /// Whether a queue manager is registered under this bridge's computer name.
    pub is_registered: bool,
}

impl DirectoryCounts {
    /// Returns a warning if neither users nor machines were found.
    pub fn warning(&self, base_dn: &str) -> Option<String> {
        (self.users == 0 && self.machines == 0).then(|| nothing_below(base_dn))
    }
}

/// Formats the warning for an empty result, which is normal in a new domain but may also mean a wrong base DN.
pub(super) fn nothing_below(base_dn: &str) -> String {
    format!(
        "this login finds neither users with certificates nor machines with MSMQ below base_dn {}: if the \
         domain has them, check base_dn and the account's read permissions",
        Escaped(base_dn)
    )
}

impl LdapDirectory {
    /// Logs in, checks that the base DN is readable, and counts the MSMQ objects. `own_name` is this bridge's computer
    /// name.
    ///
    /// # Errors
    /// Fails if the directory is unavailable or the base DN cannot be read.
    pub async fn survey(&self, own_name: &str) -> Result<DirectoryCounts, Unavailable> {
        let server = self.servers.current().await?;
        self.object(&self.servers.config().base_dn, &["objectClass"]).await?;
        let users = filter::and(&[filter::class("user"), "(mSMQSignCertificates=*)".to_owned()]);
        Ok(DirectoryCounts {
            server,
            users: self.count(&users).await?,
            machines: self.count(&filter::class("mSMQConfiguration")).await?,
            queues: self.count(&filter::class("mSMQQueue")).await?,
            is_registered: self.queue_manager_named(own_name).await?.is_some(),
        })
    }

    async fn count(&self, filter: &str) -> Result<usize, Unavailable> {
        let base = &self.servers.config().base_dn;
        // "No attributes" (RFC 4511, 4.5.1.8).
        let search = Search { base, scope: Scope::Subtree, filter, attributes: &["1.1"], with_descriptor: false };
        self.servers.search(&search).await.map(|found| found.len())
    }
}
