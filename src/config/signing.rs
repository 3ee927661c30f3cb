//! How a route to MSMQ signs: `security.sign_as` and `security.signature_version`.

use super::raw::Section;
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

impl SignAs {
    pub(crate) const ADVICE: &str = "set security.sign_as to \"account\" for Windows in a domain, \"anonymous\" for Windows \
                                     without one, or \"queue-manager\" for another bridge";
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SigningOptions {
    /// `None` signs as the queue manager: the receiver may be a bridge that knows this one only by its GUID.
    pub(crate) sign_as: Option<SignAs>,
    pub(crate) version: SignatureVersion,
}

impl Default for SigningOptions {
    fn default() -> Self {
        Self { sign_as: None, version: SignatureVersion::V2 }
    }
}

impl SigningOptions {
    pub(super) fn read(security: &Section<'_>, signs: bool, has_directory: Option<bool>) -> Self {
        let senders =
            [("account", SignAs::Account), ("anonymous", SignAs::Anonymous), ("queue-manager", SignAs::QueueManager)];
        let sign_as = security.choice("sign_as", &senders).map(|choice| choice.value);
        let version =
            security.choice("signature_version", &[("1.0", SignatureVersion::V1), ("2.0", SignatureVersion::V2)]);
        if !signs {
            for key in ["sign_as", "signature_version"].into_iter().filter(|key| security.has(key)) {
                security.key_warning(key, "has no effect without sign = true".to_owned());
            }
        } else if !security.has("sign_as") {
            let text = format!(
                "Windows refuses these messages, because they name a queue manager as their sender; {}",
                SignAs::ADVICE
            );
            security.key_warning("sign", text);
        } else if sign_as == Some(SignAs::Account) && has_directory == Some(false) {
            let text =
                "there is no [directory] in the main file to look the account up in; add one, or write \"anonymous\"";
            security.key_error("sign_as", text.to_owned());
        }
        Self { sign_as, version: version.map_or(Self::default().version, |choice| choice.value) }
    }

    /// Returns each key, and whether it differs from the default.
    pub(super) fn changed_keys(self) -> [(&'static str, bool); 2] {
        [
            ("security.sign_as", self.sign_as.is_some()),
            ("security.signature_version", self.version != Self::default().version),
        ]
    }

    /// Describes the signatures for `mqbridge check`.
    pub(super) fn summary(self) -> String {
        let sender = match self.sign_as {
            Some(SignAs::Account) => "the account that has the bridge's certificate",
            Some(SignAs::Anonymous) => "no sender",
            Some(SignAs::QueueManager) | None => "the queue manager, which Windows refuses (security.sign_as)",
        };
        format!("signatures have version {}, and name {sender}", self.version)
    }
}
