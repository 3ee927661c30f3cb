//! Keeps a route from dropping the protection that a message had from its first sender.

use connector_api::IncomingMessage;
use msmq::wire::{UserHeader, UserMessage};

use super::Preparer;
use super::jose::{JweHandling, is_jose};
use crate::bridge::encryption::protector::ProtectError;
use crate::bridge::translate::{Invalidation, has_copied_mark, is_marked_decrypted, why_invalidated};
use crate::config::{Protection, ReturnRoute};
use crate::security::ReceivedJwe;

/// Returns whether the body of a delivery was once encrypted, and is no JWE now. `jwe` is what the route has just done.
pub(super) fn is_decrypted(incoming: &IncomingMessage, route: &ReturnRoute, jwe: JweHandling) -> bool {
    let is_jwe =
        || incoming.content_type.as_deref().is_some_and(is_jose) && ReceivedJwe::read(&incoming.body).is_some();
    jwe == JweHandling::Decrypted || is_marked_decrypted(incoming) && !is_jwe() && !has_copied_mark(incoming, route)
}

impl Preparer {
    /// Checks that the route may send a body that was once encrypted.
    pub(super) fn check_decrypted(&self) -> Result<(), ProtectError> {
        if self.route.may_send_decrypted() {
            return Ok(());
        }
        let remedy = match self.route.config.protection {
            Protection::Own { .. } => {
                "write encrypt = \"aes256\" in the route's [security], or encrypt = \"none\" to permit plaintext"
            }
            Protection::Transparent => {
                "use a non-transparent route with encrypt = \"aes256\", or write encrypt = \"none\" in the route's \
                 [security] to permit plaintext"
            }
        };
        Err(ProtectError::refused("it was sent encrypted, and would go on as plaintext", remedy))
    }

    /// Refuses a message whose receiver would drop it for its signature. If only the receiver can tell, it returns the
    /// change that has put the signature at risk.
    pub(super) fn check_signature(
        &self,
        incoming: &IncomingMessage,
        message: &mut UserMessage,
    ) -> Result<Option<&'static str>, ProtectError> {
        if self.route.config.protection != Protection::Transparent {
            return Ok(None);
        }
        let Some(Invalidation { reason, is_certain }) = why_invalidated(&incoming.headers, message) else {
            return Ok(None);
        };
        if is_certain {
            return Err(ProtectError::refused(
                format!("its receiver would refuse it: {reason}"),
                "let the route keep what the sender has signed, or use a non-transparent route, or let the sender make 1.0 \
                 signatures",
            ));
        }
        // A receiver reports only the refusal of a transaction. The one version that can still be valid, 1.0, does not
        // cover this flag.
        if self.route.config.to.journals_at_risk && message.transaction().is_none() {
            message.user.flags |= UserHeader::POSITIVE_SOURCE_JOURNAL;
        }
        Ok(Some(reason))
    }
}
