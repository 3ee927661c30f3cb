//! Handles the store's result for an incoming message: updates counters, logs, and acknowledges to the sender.

use std::sync::Arc;

use msmq::net::{Peer, SettlementHandle};
use msmq::sequence::{IncomingSequence, OrderCheck};
use msmq::wire::{DeliveryMode, Guid, UserMessage};

use super::log_events::MessageLogFields;
use super::refusal_report::{Keeping, RefusalReport};
use crate::bridge::encryption::decrypted::DecryptedBodyGuard;
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::authentication_flags::AuthenticationFlags;
use crate::bridge::routes::rejection::Rejection;
use crate::bridge::services::Services;
use crate::bridge::tracking::acks::delayed_acks::DelayedAckSlot;
use crate::bridge::tracking::acks::order_acks::OrderAcks;
use crate::security::ClearBody;
use crate::store::{Enqueued, InSequence, LetterOutcome, OfferCallback, Position, StoreError, Stream};
use crate::telemetry::Kind;

/// A message that was offered to the store.
pub(super) struct OfferedMessage {
    /// Dropped once the message is queued, so that a waiting message does not keep its route alive.
    pub(super) details: Option<OfferDetails>,
    /// Kept from when the message is queued until the forwarder takes it.
    pub(super) decoded: Option<Box<UserMessage>>,
    /// The decrypted body, cached from when the message is queued until it is written or confirmed.
    pub(super) decrypted: Option<DecryptedBodyGuard>,
    pub(super) reply: PendingAck,
}

/// The details of an offered message that counters and logging need.
pub(super) struct OfferDetails {
    pub(super) route: Arc<RouteEntry>,
    pub(super) message: Box<UserMessage>,
    pub(super) decrypted: Option<ClearBody>,
    pub(super) marks: AuthenticationFlags,
    pub(super) size: usize,
    pub(super) peer: Peer,
    pub(super) stream: Stream,
    /// Where the message goes if its queue refuses it; `None` if a full queue holds it.
    pub(super) keeping: Option<Keeping>,
    pub(super) services: Arc<Services>,
}

/// The pending acknowledgment of a message to its sender.
pub(super) struct PendingAck {
    pub(super) verdict: SettlementHandle,
    pub(super) sequence: Option<InSequence>,
    /// The foreign computer in whose name the sequence is acknowledged.
    pub(super) computer: Option<Guid>,
    pub(super) order_acks: OrderAcks,
    pub(super) hold: DelayedAckSlot,
    /// Whether the route has `acknowledge = "confirmed"`.
    pub(super) is_confirmed: bool,
}

impl PendingAck {
    /// Acknowledges the message and all earlier ones in its sequence, so that the sender can delete them.
    pub(super) fn done(self, say: fn(SettlementHandle)) {
        let last = self.sequence.map(|sequence| IncomingSequence::after(sequence.place));
        self.up_to(last.unwrap_or_default(), say);
    }

    /// Acknowledges the message, and its sequence up to `last`.
    pub(super) fn up_to(self, mut last: IncomingSequence, say: fn(SettlementHandle)) {
        let Self { verdict, sequence, computer, order_acks, hold, is_confirmed } = self;
        // A duplicate must not acknowledge later messages, whose acknowledgment messages may not have been sent yet.
        if let Some(own) = sequence.filter(|own| is_confirmed && own.place.id == last.id) {
            last.number = last.number.min(own.place.number);
        }
        hold.then(move || {
            // The sender has finished an earlier sequence, and might apply its number to this one (MS-MQQB 3.1.5.6).
            if let Some(sequence) = sequence.as_ref().filter(|own| own.place.id <= last.id) {
                order_acks.note(sequence, computer, last);
            }
            say(verdict);
        });
    }
}

impl OfferCallback for OfferedMessage {
    fn taken(&mut self, position: Position) {
        let Some(OfferDetails { route, message, decrypted, marks, size, peer, stream, services, .. }) =
            self.details.take()
        else {
            return;
        };
        self.decrypted = decrypted.map(|body| route.decrypted.hold(position, body));
        let kind = match message.delivery {
            DeliveryMode::Express => Kind::Express,
            DeliveryMode::Recoverable => Kind::Recoverable,
            DeliveryMode::Transactional(_) => Kind::Transactional,
        };
        route.counters.received(kind, size);
        route.counters.latency.stored(position.arrival(), services.clock.now());
        let (now, signer) = (services.clock.unix_now(), marks.signer(&message));
        services.senders.accepted(message.id().source, Some(peer.address.ip()), &route.config.name, signer, now);
        let age = || now.abs_diff(u64::from(message.user.sent_time));
        services.counters.refusal_causes.note_arrival(peer.address.ip(), age);
        if tracing::enabled!(tracing::Level::DEBUG, event) {
            MessageLogFields::of(&message, peer).stored(&route.config.name);
        }
        if let Some(sequence) = &self.reply.sequence
            && let Some(last) = stream.began_late(sequence)
        {
            MessageLogFields::of(&message, peer).resumed(&route.config.name, sequence, last);
        }
        self.decoded = Some(message);
    }

    fn take_decoded(&mut self) -> Option<Box<UserMessage>> {
        self.decoded.take()
    }

    fn settled(self: Box<Self>, outcome: Result<Enqueued, StoreError>) {
        let Self { details, reply, .. } = *self;
        if let Some(details) = &details {
            details.not_taken(&outcome, reply.sequence.as_ref());
        }
        let has_begun =
            || details.as_ref().zip(reply.sequence).is_some_and(|(it, own)| it.stream.reached(&own).is_some());
        match outcome {
            Ok(Enqueued::Stored(_) | Enqueued::Duplicate) => reply.done(SettlementHandle::stored),
            Ok(Enqueued::Refused { .. }) => reply.done(SettlementHandle::rejected),
            // Another bridge may have accepted the missing messages. A new session may begin after them. One that was not
            // allowed to must stay open, so that the sender's resend can be recognised.
            Ok(Enqueued::OutOfTurn(OrderCheck::NotYet, last)) if reply.is_confirmed && has_begun() => {
                reply.up_to(last, |verdict| verdict.hold("a transactional message arrived out of order".to_owned()));
            }
            Ok(Enqueued::OutOfTurn(_, last)) => reply.up_to(last, SettlementHandle::rejected),
            Err(error) => reply.verdict.hold(error.to_string()),
        }
    }
}

impl OfferDetails {
    /// Counts and logs why the message is not in its queue.
    fn not_taken(&self, outcome: &Result<Enqueued, StoreError>, sequence: Option<&InSequence>) {
        let Self { route, message, peer, services, .. } = self;
        if let Ok(Enqueued::Refused { .. }) | Err(StoreError::QueueFull { .. } | StoreError::Full { .. }) = outcome {
            route.last_overflow.note(self.size, services.clock.now());
        }
        let (id, peer) = (message.id(), *peer);
        match *outcome {
            Ok(Enqueued::Stored(_)) => {}
            Ok(Enqueued::Duplicate) => {
                route.counters.duplicate();
                tracing::debug!(
                    event = "message_duplicate", route = %route.config.name, queue = %route.queue_name, peer = %peer,
                    source_machine = %id.source, message_id = %id,
                    "duplicate message ignored; the original is already stored or forwarded"
                );
            }
            Ok(Enqueued::OutOfTurn(turn, last)) => {
                if turn == OrderCheck::Past {
                    route.counters.duplicate();
                }
                if let Some(sequence) = sequence {
                    MessageLogFields::of(message, peer).out_of_turn(
                        &services.counters,
                        Some(&route.config.name),
                        sequence,
                        turn,
                        last,
                    );
                }
            }
            Ok(Enqueued::Refused { used, quota, kept }) => {
                let rejection = Rejection::QueueFull(StoreError::QueueFull { used, quota }.to_string());
                let mut report = RefusalReport::new(message, peer, Some(Arc::clone(route)), rejection);
                report.fields.destination.clone_from(&route.queue_name);
                if let Some(keeping) = self.keeping {
                    report.refused(
                        services,
                        keeping,
                        if kept { LetterOutcome::Stored } else { LetterOutcome::NotStored },
                    );
                }
            }
            // The first message that failed has already logged the cause.
            Err(StoreError::Interrupted) => route.counters.held(),
            Err(ref error) => {
                route.counters.held();
                if matches!(error, StoreError::VolumeFull { .. } | StoreError::Disk(_)) {
                    route.pace.prefer_broker();
                }
                let reason = match route.lack_of_space(services) {
                    Some(lack) => format!("{error}; {}", lack.reveal().reason),
                    None => error.to_string(),
                };
                tracing::warn!(
                    event = "message_held", route = %route.config.name, queue = %route.queue_name, peer = %peer,
                    source_machine = %id.source, message_id = %id, reason = %reason,
                    "cannot store a message; its session is closed and the sender keeps the message"
                );
            }
        }
    }
}
