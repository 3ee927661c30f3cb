//! Counts the MSMQ objects in Active Directory, and finds what the bridge cannot read there, to check the configuration.

use super::super::Unavailable;
use super::connection::{Scope, Search};
use super::forest::Domain;
use super::searching::Wanted;
use super::{LdapDirectory, filter, logon};
use crate::config::LdapUri;
use crate::directory::registration::how_to_enable;
use crate::text::Escaped;

pub(super) const SIGNERS: &str = "(&(objectClass=user)(mSMQSignCertificates=*))";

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
        Ok(DirectoryCounts {
            server,
            users: self.count(SIGNERS).await?,
            machines: self.count(&filter::class("mSMQConfiguration")).await?,
            queues: self.count(&filter::class("mSMQQueue")).await?,
            is_registered: self.queue_manager_named(own_name, Wanted::ReachableOne).await?.is_some(),
        })
    }

    pub(super) async fn count(&self, filter: &str) -> Result<usize, Unavailable> {
        // "No attributes" (RFC 4511, 4.5.1.8).
        self.below_base(filter, &["1.1"], Wanted::Reachable).await.map(|found| found.len())
    }

    /// Returns a warning for each kind of sender that the bridge cannot look up, or that Windows would refuse.
    pub(crate) async fn forest_warnings(&self) -> Result<Vec<String>, Unavailable> {
        let base = &self.servers.config().base_dn;
        let mut warnings = Vec::new();
        for domain in &self.forest().await?.domains {
            let name = &domain.name;
            let Some(start) = domain.part_below(base) else {
                warnings.push(format!(
                    "domain {name} ({}) is not below base_dn, so the bridge does not know its users, groups and machines",
                    domain.dn
                ));
                continue;
            };
            let inspected = async {
                self.inspect_signers(start, &mut warnings).await?;
                self.inspect_trusts(domain, &mut warnings).await
            };
            if let Err(Unavailable { reason }) = inspected.await {
                warnings.push(format!("messages that need a lookup in domain {name} will wait: {reason}"));
            }
        }
        Ok(warnings)
    }

    async fn inspect_signers(&self, base: &str, warnings: &mut Vec<String>) -> Result<(), Unavailable> {
        let search =
            Search { base, scope: Scope::Subtree, filter: SIGNERS, attributes: &logon::ATTRIBUTES, control: None };
        for signer in self.search_controller(&search).await? {
            if self.is_unused_bridge_account(&signer).await? {
                warnings.push(format!(
                    "the account {} of a bridge is disabled, and has never had a password. Bridges accept \
                     its signatures, but Windows does not. If that bridge signs, {}",
                    self.account_name(&signer).await?,
                    how_to_enable(signer.text("sAMAccountName")?.unwrap_or_default(), true)
                ));
            }
        }
        Ok(())
    }

    async fn inspect_trusts(&self, domain: &Domain, warnings: &mut Vec<String>) -> Result<(), Unavailable> {
        /// `TRUST_DIRECTION_OUTBOUND` and `TRUST_ATTRIBUTE_WITHIN_FOREST` (MS-ADTS 6.1.6.7.12, 6.1.6.7.9).
        const OUTBOUND: i64 = 0x2;
        const WITHIN_FOREST: i64 = 0x20;
        let search = Search {
            base: &domain.dn,
            scope: Scope::Subtree,
            filter: &filter::class("trustedDomain"),
            attributes: &["trustPartner", "trustDirection", "trustAttributes"],
            control: None,
        };
        for trust in self.search_controller(&search).await? {
            let has = |name, flag| trust.number(name).map(|flags| flags.unwrap_or_default() & flag != 0);
            if has("trustDirection", OUTBOUND)? && !has("trustAttributes", WITHIN_FOREST)? {
                warnings.push(format!(
                    "domain {} trusts {}, which is outside its forest. The bridge does not follow such trusts, so it \
                     refuses the signed messages of those users, and finds them in no group",
                    domain.name,
                    trust.text("trustPartner")?.unwrap_or(&trust.dn)
                ));
            }
        }
        Ok(())
    }
}
