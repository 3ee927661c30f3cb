//! How a route to MSMQ signs: `security.sign_as` and `security.signature_version`.

use super::draft::RouteContext;
use crate::config::reading::raw::Section;
use crate::security::SignatureVersion;

/// The sender that a signed message names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SignAs {
    /// The SID of the account that has the bridge's certificate in the directory.
    Account,
    /// No sender, which is all that Windows can accept without a domain.
    Anonymous,
    /// The bridge's GUID. Other bridges accept that, but Windows looks it up as a SID (MS-MQQB 3.1.5.8.3).
    QueueManager,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SigningOptions {
    pub(crate) sign_as: SignAs,
    pub(crate) version: SignatureVersion,
}

impl Default for SigningOptions {
    fn default() -> Self {
        Self { sign_as: SignAs::Anonymous, version: SignatureVersion::V2 }
    }
}

impl SigningOptions {
    pub(in crate::config) fn read(security: &Section<'_>, signs: bool, context: RouteContext<'_>) -> Self {
        let senders =
            [("account", SignAs::Account), ("anonymous", SignAs::Anonymous), ("queue-manager", SignAs::QueueManager)];
        let default = if signs && context.has_domain { SignAs::Account } else { SignAs::Anonymous };
        let sign_as = security.choice("sign_as", &senders).map_or(default, |choice| choice.value);
        let version =
            security.choice("signature_version", &[("1.0", SignatureVersion::V1), ("2.0", SignatureVersion::V2)]);
        if !signs {
            for key in ["sign_as", "signature_version"].into_iter().filter(|key| security.has(key)) {
                security.key_warning(key, "has no effect without sign = true".to_owned());
            }
        } else if sign_as == SignAs::Account && context.has_directory == Some(false) {
            let text =
                "there is no [directory] in the main file to look the account up in; add one, or write \"anonymous\"";
            security.key_error("sign_as", text.to_owned());
        }
        Self { sign_as, version: version.map_or(Self::default().version, |choice| choice.value) }
    }

    /// Describes the signatures for `mqbridge check`.
    pub(in crate::config) fn summary(self) -> String {
        let sender = match self.sign_as {
            SignAs::Account => "the account that has the bridge's certificate",
            SignAs::Anonymous => "no sender",
            SignAs::QueueManager => "the queue manager, which Windows refuses (security.sign_as)",
        };
        format!("signatures have version {}, and name {sender}", self.version)
    }
}
