//! Admits the messages that are checked only when they are published. Pulled ones are stored unchecked, so that a refused
//! one keeps its place in the order and its bytes.

use std::sync::Arc;

use msmq::wire::{MessageId, UserMessage};

use crate::bridge::encryption::decryptor::DecryptionRequester;
use crate::bridge::routes::authentication_flags::AuthenticationFlags;
use crate::bridge::routes::rejection::{RefusalCode, Rejection};
use crate::bridge::routes::{BodyHandling, RouteEntry};
use crate::bridge::security_checks::diagnosis::{RefusalDiagnosis, shortened};
use crate::bridge::security_checks::{NotAdmitted, Occasion, SecurityChecker, SessionLiveness};
use crate::bridge::services::senders::Senders;
use crate::bridge::services::stored_packet::PulledMessage;
use crate::bridge::translate::sender_id;
use crate::telemetry::Counters;
use crate::telemetry::refusal_causes::Fate;

/// The checks that a session runs on arrival, as far as they apply to a message that is already in a queue.
#[derive(Clone, Debug)]
pub(crate) struct LateAdmission {
    pub(crate) checker: SecurityChecker,
    /// `queue_manager.max_message`.
    pub(crate) max_message: u32,
    /// Gets the signers. A dry run has `None`.
    pub(crate) senders: Option<Arc<Senders>>,
}

/// Why such a message is not published.
pub(super) enum NotForwarded {
    Refused(Box<LateRefusal>),
    /// The route is transparent, so it must not publish a body that Windows may have decrypted.
    Transparent,
    /// The checks cannot be completed now.
    Later(String),
}

/// The refusal of such a message. It is reported once the message is set aside, because that may take many attempts.
pub(crate) struct LateRefusal {
    pub(super) code: RefusalCode,
    pub(super) diagnosis: RefusalDiagnosis,
    id: MessageId,
    sender: Option<String>,
}

impl LateAdmission {
    /// Returns what the bridge has verified about the sender. `marks` has that of an earlier attempt.
    pub(super) async fn admit(
        &self,
        pulled: &PulledMessage,
        marks: AuthenticationFlags,
        route: &RouteEntry,
    ) -> Result<AuthenticationFlags, NotForwarded> {
        if matches!(route.handling, BodyHandling::Transparent) {
            return Err(NotForwarded::Transparent);
        }
        let (message, size, limit) = (&pulled.queued.message, pulled.queued.message_size, self.max_message);
        let rejection = if size as u64 > u64::from(limit) {
            Rejection::TooLarge { size, limit }
        } else {
            match self.checker.examine_pulled(message, marks, route).await {
                Ok(marks) => return Ok(self.verified(message, marks)),
                Err(NotAdmitted::Later(reason)) => return Err(NotForwarded::Later(reason)),
                Err(NotAdmitted::Refused(rejection)) => rejection,
            }
        };
        Err(refused(&rejection, message, route))
    }

    /// Verifies the signature of a message that a transparent route has admitted at `received_at`.
    pub(super) async fn verify(
        &self,
        message: &UserMessage,
        marks: AuthenticationFlags,
        received_at: u64,
        route: &RouteEntry,
    ) -> Result<AuthenticationFlags, NotForwarded> {
        let checker = self.checker.on(Occasion::Replay { received_at, marks, has_passed_lists: true });
        let (_open, mut session) = SessionLiveness::begin();
        match checker.examine(message, route, DecryptionRequester::Route, &mut session).await {
            Ok(result) => Ok(self.verified(message, result.marks)),
            Err(NotAdmitted::Later(reason)) => Err(NotForwarded::Later(reason)),
            Err(NotAdmitted::Refused(rejection)) => Err(refused(&rejection, message, route)),
        }
    }

    fn verified(&self, message: &UserMessage, marks: AuthenticationFlags) -> AuthenticationFlags {
        if let Some((senders, signer)) = self.senders.as_ref().zip(marks.signer(message)) {
            senders.verified(message.id().source, signer);
        }
        marks
    }
}

fn refused(rejection: &Rejection, message: &UserMessage, route: &RouteEntry) -> NotForwarded {
    let mut diagnosis = RefusalDiagnosis::of(rejection, message, Some(&route.config));
    diagnosis.reason = shortened(diagnosis.reason);
    NotForwarded::Refused(Box::new(LateRefusal {
        code: rejection.code(),
        diagnosis,
        id: message.id(),
        sender: message.security.as_ref().and_then(sender_id),
    }))
}

impl LateRefusal {
    /// Logs and counts the refusal. `queue` is where the store keeps the message.
    pub(super) fn report(&self, route: &RouteEntry, counters: &Counters, queue: Option<&str>) {
        let Self { code, diagnosis, id, sender } = self;
        let fate = Fate::Kept { queue, reason: &diagnosis.reason };
        counters.refusal_causes.note(&route.config.name, &diagnosis.cause, None, fate);
        counters.rejected(&route.config.name, code.reason, code.class);
        let (cause, remedy) = diagnosis.cause.in_words();
        tracing::warn!(
            event = "message_refused", route = %route.config.name, queue = %route.queue_name, source_machine = %id.source,
            message_id = %id, sender_id = sender.as_deref(), class = %code.class, outcome = code.reason,
            reason = %diagnosis.reason, "message failed, and is kept: {cause} -> {remedy}"
        );
    }
}
