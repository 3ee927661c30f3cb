//! The security checks on a message that Windows has already admitted to its queue.

use msmq::wire::UserMessage;

use super::{NotAdmitted, Occasion, SecurityChecker, SessionLiveness};
use crate::bridge::encryption::decryptor::DecryptionRequester;
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::authentication_flags::AuthenticationFlags;
use crate::bridge::routes::rejection::Rejection;
use crate::bridge::security_checks::diagnosis::RefusalDiagnosis;

impl SecurityChecker {
    /// Like [`Self::examine`], but a message whose sender the bridge can't prove counts as unsigned, unless the route
    /// demands proof. Windows may know senders and forms of signature that the bridge does not.
    pub(crate) async fn examine_pulled(
        &self,
        message: &UserMessage,
        marks: AuthenticationFlags,
        route: &RouteEntry,
    ) -> Result<AuthenticationFlags, NotAdmitted> {
        if !Self::is_needed(message, route) {
            return Ok(AuthenticationFlags::default());
        }
        let checker = self.on(Occasion::Pull { marks });
        let (_open, mut session) = SessionLiveness::begin();
        let failure = match checker.examine(message, route, DecryptionRequester::Route, &mut session).await {
            Err(NotAdmitted::Refused(
                failure @ (Rejection::BadSignature(_)
                | Rejection::WrongOwner { .. }
                | Rejection::AccessDenied { .. }
                | Rejection::AccountDenied(_)),
            )) if message.is_signed() && route.trust.is_none() => failure,
            outcome => return outcome.map(|result| result.marks),
        };
        if Self::has_requirements(route) {
            match checker.check_access(message, route, None).await {
                Ok(_) => {}
                // The failure says why.
                Err(NotAdmitted::Refused(Rejection::Unproven { .. })) => return Err(failure.into()),
                Err(other) => return Err(other),
            }
        }
        tracing::warn!(
            event = "signature_unproven", route = %route.config.name, source_machine = %message.id().source,
            message_id = %message.id(), reason = %RefusalDiagnosis::of(&failure, message, Some(&route.config)).reason,
            "cannot prove the sender of a pulled message; it is delivered as not authenticated"
        );
        Ok(AuthenticationFlags::default())
    }
}
