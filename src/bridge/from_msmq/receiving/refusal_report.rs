//! Counts and logs a refused message, once the store has said what became of it.

use std::sync::Arc;

use msmq::net::Peer;
use msmq::wire::UserMessage;

use super::log_events::MessageLogFields;
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::rejection::Rejection;
use crate::bridge::security_checks::diagnosis::RefusalDiagnosis;
use crate::bridge::services::balance::Account;
use crate::bridge::services::discard::{DiscardReason, MessageIdentity};
use crate::bridge::services::queue_names::DEAD_LETTERS;
use crate::bridge::services::{Services, tap};
use crate::store::{LetterOutcome, StoreError};
use crate::telemetry::refusal_causes::Fate;

/// Where a refused message goes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Keeping {
    /// The queue that its copy was offered to.
    pub(super) queue: &'static str,
    /// Why it is discarded if the copy is not stored.
    pub(super) otherwise: DiscardReason,
}

/// The description of a refused message.
pub(super) struct RefusalReport {
    pub(super) fields: MessageLogFields,
    pub(super) route: Option<Arc<RouteEntry>>,
    pub(super) rejection: Rejection,
    pub(super) diagnosis: RefusalDiagnosis,
    identity: MessageIdentity,
}

impl RefusalReport {
    pub(super) fn new(message: &UserMessage, peer: Peer, route: Option<Arc<RouteEntry>>, rejection: Rejection) -> Self {
        let diagnosis = RefusalDiagnosis::of(&rejection, message, route.as_ref().map(|route| &route.config));
        let (fields, identity) = (MessageLogFields::of(message, peer), MessageIdentity::of(message));
        Self { fields, route, rejection, diagnosis, identity }
    }

    pub(super) fn route_name(&self) -> Option<&str> {
        self.route.as_ref().map(|route| route.config.name.as_str())
    }

    /// Reports a refusal that the sender is about to get the acknowledgment for.
    pub(super) fn refused(&self, services: &Services, keeping: Keeping, letter: LetterOutcome) {
        let Self { fields: MessageLogFields { peer, id, destination, sender }, rejection, diagnosis, .. } = self;
        let (route, code) = (self.route_name(), rejection.code());
        let account = self.route.as_ref().map_or(Account::Route(String::new()), |route| Account::Queue(route.queue));
        if letter != LetterOutcome::Duplicate {
            services.balances.accepted(account.clone());
            services.senders.failed(id.source, Some(peer.address.ip()), route);
        }
        if letter == LetterOutcome::Stored {
            services.balances.kept(account.clone(), 1);
        }
        let kept_in = (letter != LetterOutcome::NotStored).then_some(keeping.queue);
        let replay = kept_in.map(|queue| services.replay.of(route, queue));
        let counters = &services.counters;
        let fate =
            if kept_in.is_some() { Fate::Kept { queue: kept_in, reason: &diagnosis.reason } } else { Fate::Discarded };
        counters.refusal_causes.note(route.unwrap_or_default(), &diagnosis.cause, Some(*peer), fate);
        counters.rejected(route.unwrap_or_default(), code.reason, code.class);
        counters.taps.offer(route.unwrap_or_default(), || tap::refused(*id, destination, rejection.to_string()));
        let (cause, remedy) = diagnosis.cause.in_words();
        tracing::warn!(
            event = "message_refused", route, queue = %destination, peer = %peer, source_machine = %id.source,
            message_id = %id, sender_id = sender.as_deref(), class = %code.class, outcome = code.reason,
            reason = %diagnosis.reason, kept_in, replay,
            "message failed ({}): {cause} -> {remedy}", if kept_in.is_some() { "can be replayed" } else { "discarded" }
        );
        match letter {
            LetterOutcome::NotStored => services.balances.discard(account, route, &self.identity, keeping.otherwise),
            LetterOutcome::Stored if keeping.queue == DEAD_LETTERS => {
                self.route.iter().for_each(|route| route.counters.dead_lettered());
                tracing::warn!(
                    event = "message_dead_lettered", route, queue = DEAD_LETTERS, source_machine = %id.source,
                    message_id = %id, class = %code.class, reason = %diagnosis.reason, replay,
                    "failed message moved to {DEAD_LETTERS}, as the sender requested"
                );
            }
            LetterOutcome::Stored | LetterOutcome::Duplicate => {}
        }
    }

    /// Reports that the refusal could not be stored, so that the sender keeps the message.
    pub(super) fn held(&self, error: &StoreError) {
        // The first message that failed has already logged the cause.
        if *error == StoreError::Interrupted {
            return;
        }
        let MessageLogFields { peer, id, destination, .. } = &self.fields;
        tracing::warn!(
            event = "message_held", route = self.route_name(), queue = %destination, peer = %peer,
            source_machine = %id.source, message_id = %id, reason = %error,
            "cannot store a failed message; its session is closed and the sender keeps the message"
        );
    }
}
