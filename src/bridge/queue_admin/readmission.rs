//! Runs the security checks for a kept message that never passed them. Every command that puts a message into a route's
//! queue comes through here, so a forged or unauthorised message never reaches the broker.

use super::QueueAdmin;
use super::naming::{QueueKind, ResolvedQueue};
use crate::bridge::encryption::decryptor::DecryptionRequester;
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::rejection::RefusalCode;
use crate::bridge::security_checks::diagnosis::RefusalDiagnosis;
use crate::bridge::security_checks::{NotAdmitted, SecurityChecker, SessionLiveness};
use crate::bridge::services::stored_packet::SessionMessage;
use crate::mqqb::wire::UserMessage;

/// Returns whether a message with these marks, kept with this class, may have been refused on arrival. A few classes
/// also occur after admission, but a message without marks loses nothing by another check.
pub(super) fn may_be_unchecked(marks: u8, class: Option<u16>) -> bool {
    marks == 0 && RefusalCode::ALL.iter().any(|code| Some(code.class.0) == class)
}

impl QueueAdmin {
    /// Returns the marks with which a kept message enters a queue, or why it is refused. `message` is `None` if it is
    /// unreadable or was pulled; the forwarder checks those.
    pub(super) async fn marks_in(
        &self,
        queue: &ResolvedQueue,
        message: Option<&SessionMessage>,
        marks: u8,
        class: Option<u16>,
    ) -> Result<u8, String> {
        let Some(message) = message.filter(|_| may_be_unchecked(marks, class)) else { return Ok(marks) };
        match (queue.kind, self.route(queue)) {
            (QueueKind::Route | QueueKind::SubQueue, Some(route)) => self.readmit(message, &route).await,
            // A route that is configured later would forward it.
            (QueueKind::NoRoute | QueueKind::SubQueue | QueueKind::Journal, _) => {
                Err(format!("it was refused, and no route of {} could check it again", queue.name))
            }
            _ => Ok(marks),
        }
    }

    /// Checks signature, sender, access and encryption as on arrival, and returns what was verified.
    pub(super) async fn readmit(&self, message: &UserMessage, route: &RouteEntry) -> Result<u8, String> {
        if !SecurityChecker::is_needed(message, route) {
            return Ok(0);
        }
        let (_running, mut liveness) = SessionLiveness::begin();
        match self.checker.examine(message, route, DecryptionRequester::Route, &mut liveness).await {
            Ok(verified) => Ok(verified.marks.to_bits()),
            Err(NotAdmitted::Later(reason)) => Err(reason),
            Err(NotAdmitted::Refused(rejection)) => {
                Err(RefusalDiagnosis::of(&rejection, message, Some(&route.config)).reason)
            }
        }
    }
}
