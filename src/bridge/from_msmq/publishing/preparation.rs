//! Prepares a stored message for publishing.
//!
//! The store holds a message as it arrived. [`PublishPreparer::process_body`] applies the route's security mode: a
//! transparent route leaves the body as it is, and a non-transparent one decrypts, converts and perhaps re-encrypts it.

#[cfg(test)]
mod tests;

use std::time::Duration;

use connector_api::{Fault, FaultKind, Message, Value};
use msmq::Moment;
use msmq::net::Clock;
use msmq::wire::{AckRequest, BaseHeader, MessageClass, MessageId, UserMessage};

use super::in_flight::PublishTicket;
use super::late_admission::{LateAdmission, LateRefusal, NotForwarded};
use super::reading::DecodedMessage;
use super::set_aside::UndeliverableMessage;
use crate::bridge::encryption::decryptor::{BodyDecryptor, DecryptFailure, DecryptionRequester};
use crate::bridge::encryption::reencryptor::{ReencryptError, ReencryptionKey, Reencryptor};
use crate::bridge::routes::authentication_flags::AuthenticationFlags;
use crate::bridge::routes::{BodyHandling, RouteEntry};
use crate::bridge::security_checks::diagnosis::ambiguous_body;
use crate::bridge::services::cpu_pool::CpuPool;
use crate::bridge::services::stored_packet::{StoredPacket, pulled_id};
use crate::bridge::tracking::requests::Requests;
use crate::bridge::translate::frameworks::UNPARSED;
use crate::bridge::translate::{
    ConversionResult, DestinationText, ForwardedBody, ProcessedBody, QueueTime, Untranslatable, add_pulled_headers,
    address_reply, forwarded, mark_decrypted,
};
use crate::config::{BodyPolicy, Brokers, ExtensionPolicy, FailureDestination};
use crate::security::{Authenticity, CipherPolicy, ClearBody, EncryptedBody};
use crate::store::StoredMessage;
use crate::telemetry::refusal_causes::OTHER_KEY_REMEDY;

/// The context for preparing the messages of one burst.
pub(super) struct PublishPreparer<'a> {
    route: &'a RouteEntry,
    clock: Clock,
    cpu_pool: &'a CpuPool,
    requests: &'a Requests,
    admission: &'a LateAdmission,
    /// The recipient's key is looked up once for the burst.
    reencryption: Option<(&'a Reencryptor, ReencryptionKey)>,
    /// Seconds since 1970 (UTC).
    now: u64,
    handed_over: Moment,
    destination: DestinationText,
    brokers: Brokers,
}

/// The reason why a message cannot be published.
pub(super) enum PrepareError<'a> {
    /// The message is undeliverable, and goes to the given queue or exchange.
    Undeliverable(UndeliverableMessage, &'a FailureDestination),
    /// The directory, decryption or re-encryption is unavailable. The message and those behind it stay in the queue.
    Later(Fault),
}

/// The failure of one step. [`PublishPreparer::prepare`] adds the message, to make a [`PrepareError`].
enum StepError<'a> {
    Undeliverable {
        class: MessageClass,
        reason: String,
        destination: &'a FailureDestination,
        refusal: Option<Box<LateRefusal>>,
    },
    Later(Fault),
}

impl<'a> StepError<'a> {
    const fn undeliverable(class: MessageClass, reason: String, destination: &'a FailureDestination) -> Self {
        Self::Undeliverable { class, reason, destination, refusal: None }
    }
}

impl<'a> PublishPreparer<'a> {
    pub(super) async fn begin(
        route: &'a RouteEntry,
        clock: Clock,
        cpu_pool: &'a CpuPool,
        requests: &'a Requests,
        admission: &'a LateAdmission,
    ) -> Result<Self, ReencryptError> {
        let reencryption = match &route.handling {
            BodyHandling::NonTransparent { reencryptor: Some(reencryptor), .. } => {
                Some((reencryptor, reencryptor.key().await?))
            }
            _ => None,
        };
        Ok(Self {
            route,
            clock,
            cpu_pool,
            requests,
            admission,
            reencryption,
            now: clock.unix_now(),
            handed_over: clock.now(),
            destination: DestinationText::default(),
            brokers: route.replies.now().brokers().clone(),
        })
    }

    /// Builds the broker's form of a message. `is_repeat` means that it may have been published before.
    #[expect(clippy::result_large_err, reason = "the success is larger still")]
    pub(super) async fn prepare(
        &mut self,
        DecodedMessage { stored, message }: DecodedMessage,
        is_repeat: bool,
    ) -> Result<(Message, PublishTicket), PrepareError<'a>> {
        let packet = message.map_err(|unreadable| {
            let message = undeliverable(&stored, None, MessageClass::NACK_DELETED, unreadable.to_string());
            PrepareError::Undeliverable(message, &self.route.config.refused)
        })?;
        let admitted = self.admit(&stored, &packet).await;
        let proven = admitted.as_ref().ok().filter(|marks| marks.authenticated && packet.pulled().is_some());
        let proof = proven.map(|marks| marks.to_bits());
        match async { self.translate(&stored, &packet, admitted?, is_repeat).await }.await {
            Ok(translated) => {
                let id = packet.message().id();
                let asks = packet.into_session().filter(|message| wants_answers(message));
                let StoredMessage { position, frame: packet, received_at, .. } = stored;
                let (size, handed_over) = (packet.len().max(translated.body.bytes().len()), self.handed_over);
                Ok((translated, PublishTicket { position, id, packet, size, received_at, handed_over, asks, proof }))
            }
            Err(StepError::Undeliverable { class, reason, destination, refusal }) => {
                let message =
                    UndeliverableMessage { proof, refusal, ..undeliverable(&stored, Some(packet), class, reason) };
                Err(PrepareError::Undeliverable(message, destination))
            }
            Err(StepError::Later(fault)) => Err(PrepareError::Later(fault)),
        }
    }

    /// Returns what is verified about the sender. A pulled message is checked only now, and so is the signature of one
    /// that was admitted while its route was transparent.
    async fn admit(&self, stored: &StoredMessage, packet: &StoredPacket) -> Result<AuthenticationFlags, StepError<'a>> {
        let marks = AuthenticationFlags::of_stored(packet.message(), stored.marks);
        // Boxed, so that their size does not add to the future of every other message.
        let admitted = match packet.pulled() {
            Some(pulled) => Box::pin(self.admission.admit(pulled, marks, self.route)).await,
            None if marks.certificate_checked && self.decrypts() => {
                Box::pin(self.admission.verify(packet.message(), marks, stored.received_at, self.route)).await
            }
            None => return Ok(marks),
        };
        admitted.map_err(|why| self.not_forwarded(why))
    }

    const fn decrypts(&self) -> bool {
        matches!(self.route.handling, BodyHandling::NonTransparent { .. })
    }

    async fn translate(
        &mut self,
        stored: &StoredMessage,
        packet: &StoredPacket,
        marks: AuthenticationFlags,
        is_repeat: bool,
    ) -> Result<Message, StepError<'a>> {
        let (route, message) = (self.route, packet.message());
        let (contents, conversion) = self.process_body(stored, packet).await?;
        let (body, queued) =
            (ProcessedBody { contents, marks }, queue_time(route, self.clock, self.now, stored, message));
        let mut translated = forwarded(message, route, queued, is_repeat, body, &conversion, &mut self.destination)
            .map_err(|why| self.untranslatable(&why))?;
        if packet.was_encrypted() && self.decrypts() {
            mark_decrypted(&mut translated, route).map_err(|why| self.rejected(why.to_string()))?;
        }
        if let ConversionResult::Unread { reason } = &conversion {
            let sets_aside = route.config.to.body.conversion.is_some_and(|body| body.policy == BodyPolicy::SetAside);
            if sets_aside || !is_repeat {
                self.warn_unconverted(reason, message.id(), sets_aside);
            }
            if sets_aside {
                return Err(self.rejected(format!("its body can't be converted: {reason}")));
            }
        }
        let requester = self.requests.requester_of(message, route.config.to.routing_key.is_reply_to());
        address_reply(&mut translated, &route.config.to, requester, &self.brokers)
            .map_err(|why| self.rejected(why.to_string()))?;
        if !is_repeat {
            self.warn_unparsed(&translated, message.id());
        }
        if let Some(pulled) = packet.pulled() {
            add_pulled_headers(pulled, &mut translated.headers);
        }
        Ok(translated)
    }

    /// Applies the route's security mode.
    async fn process_body(
        &self,
        stored: &StoredMessage,
        packet: &StoredPacket,
    ) -> Result<(ForwardedBody, ConversionResult), StepError<'a>> {
        let message = packet.message();
        let body = match &self.route.handling {
            BodyHandling::Transparent => return Ok((ForwardedBody::AsItCame, ConversionResult::AsIs)),
            BodyHandling::NonTransparent { decryptor, ciphers, .. } => {
                // While a message stays in memory, the plaintext from its admission is still there.
                match ClearBody::of(message).or_else(|| self.route.decrypted.take(stored.position)) {
                    Some(body) => body,
                    None => {
                        decrypt(message, self.route, decryptor, ciphers).await.map_err(|why| self.not_decrypted(why))?
                    }
                }
            }
        };
        let is_secret = packet.was_encrypted() || self.reencryption.is_some();
        let conversion = self.convert(&body, message.properties.body_type, is_secret).await;
        let Some((reencryptor, key)) = &self.reencryption else { return Ok((ForwardedBody::Clear(body), conversion)) };
        match reencryptor.encrypt(key, message, &body, conversion.body()).await {
            Ok(reencrypted) => Ok((ForwardedBody::Resealed(reencrypted), conversion)),
            Err(why) => Err(StepError::Later(why.into())),
        }
    }

    fn not_decrypted(&self, why: NotDecrypted) -> StepError<'a> {
        match why {
            NotDecrypted::Invalid(reason) => {
                StepError::undeliverable(MessageClass::NACK_BAD_ENCRYPTION, reason, &self.route.config.refused)
            }
            NotDecrypted::Later(reason) => StepError::Later(Fault::plain(FaultKind::Other, reason)),
        }
    }

    async fn convert(&self, body: &ClearBody, body_type: u32, is_secret: bool) -> ConversionResult {
        let Some(wanted) = self.route.config.to.body.conversion else { return ConversionResult::AsIs };
        let (plaintext, reading) = (body.plaintext().clone(), self.route.config.to.body.clone());
        ConversionResult::run(plaintext, body_type, wanted, reading, is_secret, self.cpu_pool).await
    }

    /// The error for a message that goes where `on_failure.refused` says.
    fn rejected(&self, reason: String) -> StepError<'a> {
        StepError::undeliverable(MessageClass::NACK_RECEIVE_REJECTED, reason, &self.route.config.refused)
    }

    fn not_forwarded(&self, why: NotForwarded) -> StepError<'a> {
        match why {
            NotForwarded::Later(reason) => StepError::Later(Fault::plain(FaultKind::Other, reason)),
            NotForwarded::Refused(refusal) => StepError::Undeliverable {
                class: refusal.code.class,
                reason: refusal.diagnosis.reason.clone(),
                destination: &self.route.config.refused,
                refusal: Some(refusal),
            },
            NotForwarded::Transparent => {
                self.rejected("it was pulled from Windows, which decrypts bodies, but the route is transparent".into())
            }
        }
    }

    fn untranslatable(&self, why: &Untranslatable) -> StepError<'a> {
        let config = &self.route.config;
        let (class, destination) = match why {
            Untranslatable::Expired { .. } => (MessageClass::NACK_RECEIVE_TIMEOUT, config.dead_letters()),
            Untranslatable::Extension { .. } if config.to.extension_policy == ExtensionPolicy::DeadLetter => {
                (MessageClass::NACK_RECEIVE_REJECTED, config.dead_letters())
            }
            Untranslatable::Extension { .. } | Untranslatable::SignedHeaders(_) | Untranslatable::RoutingKey(_) => {
                (MessageClass::NACK_RECEIVE_REJECTED, &config.refused)
            }
        };
        StepError::undeliverable(class, why.to_string(), destination)
    }

    fn warn_unconverted(&self, reason: &str, id: MessageId, has_failed: bool) {
        self.route.counters.unread_body();
        tracing::warn!(
            event = "body_unread", route = %self.route.config.name, source_machine = %id.source, message_id = %id,
            reason = %reason,
            "cannot convert a message body, so the message {}",
            if has_failed { "has failed, and can be replayed" } else { "is published with its original body" }
        );
    }

    /// Logs and counts an extension that could not be parsed. The message is still forwarded.
    fn warn_unparsed(&self, translated: &Message, id: MessageId) {
        if let Some(Value::Text(reason)) = translated.headers.get(UNPARSED) {
            self.route.counters.unparsed();
            tracing::warn!(
                event = "headers_unparsed", route = %self.route.config.name, source_machine = %id.source, message_id = %id,
                reason = %reason,
                "cannot parse headers from the message extension; the message is forwarded with the extension \
                 unchanged"
            );
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub(in crate::bridge) enum NotDecrypted {
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Later(String),
}

/// Decrypts a message again. It was admitted, so it is invalid only if a key or a setting has been removed since.
pub(in crate::bridge) async fn decrypt(
    message: &UserMessage,
    route: &RouteEntry,
    decryptor: &BodyDecryptor,
    ciphers: &CipherPolicy,
) -> Result<ClearBody, NotDecrypted> {
    let encrypted = EncryptedBody::of(message, ciphers).map_err(|why| NotDecrypted::Invalid(why.to_string()))?;
    let decrypted = decryptor.decrypt(&encrypted, ciphers, DecryptionRequester::Route).await;
    let mut body = decrypted.map_err(|failure| match failure {
        _ if failure.depends_on_key() => NotDecrypted::Invalid(format!("{failure}; {OTHER_KEY_REMEDY}")),
        DecryptFailure::Invalid(why) => NotDecrypted::Invalid(why.to_string()),
        DecryptFailure::Interrupted(why) => NotDecrypted::Later(why.to_string()),
    })?;
    if message.is_signed() {
        // Already verified on arrival. Verifying again selects the right plaintext where two are possible.
        let _ = Authenticity::of(message, &mut body, &route.signatures);
    }
    body.resolve(route.config.from.key_forms).map_err(|parameters| {
        let advice = ambiguous_body(parameters.cipher, parameters.provider, &route.config.name);
        NotDecrypted::Invalid(format!("{}; {}", advice.cause, advice.remedy))
    })?;
    Ok(body)
}

/// Returns how long a message has been queued. The precise value is computed only if it can expire.
pub(super) fn queue_time(
    route: &RouteEntry,
    clock: Clock,
    unix_now: u64,
    stored: &StoredMessage,
    message: &UserMessage,
) -> QueueTime {
    let has_limit = message.user.time_to_be_received != BaseHeader::INFINITE;
    let steady = has_limit.then(|| route.counters.latency.at_least(stored.position.arrival(), clock.now())).flatten();
    let by_wall = Duration::from_secs(unix_now.saturating_sub(stored.received_at));
    QueueTime { since: stored.received_at, waited: waited(by_wall, steady) }
}

/// Marks a message that expired in the queue as undeliverable.
pub(super) fn expired(DecodedMessage { stored, message }: DecodedMessage, unix_now: u64) -> UndeliverableMessage {
    let reason = message.as_ref().map_or_else(ToString::to_string, |packet| {
        let message = packet.message();
        let limit = message.user.time_to_be_received;
        // The sender's clock may be ahead of ours.
        let age = unix_now.saturating_sub(message.user.sent_time.into()).max(u64::from(limit) + 1);
        Untranslatable::Expired { age, limit }.to_string()
    });
    undeliverable(&stored, message.ok(), MessageClass::NACK_RECEIVE_TIMEOUT, reason)
}

/// `packet` is `None` if the message is unreadable.
fn undeliverable(
    stored: &StoredMessage,
    packet: Option<StoredPacket>,
    class: MessageClass,
    reason: String,
) -> UndeliverableMessage {
    UndeliverableMessage {
        position: stored.position,
        id: packet.as_ref().map(|packet| packet.message().id()).or_else(|| pulled_id(&stored.frame)),
        packet: stored.frame.clone(),
        message: packet.and_then(StoredPacket::into_session),
        class,
        reason,
        is_repeat: false,
        proof: None,
        refusal: None,
    }
}

/// Returns whether the sender may need an acknowledgment of the outcome.
fn wants_answers(message: &UserMessage) -> bool {
    message.properties.ack_request != AckRequest::default() || message.transaction().is_some()
}

/// Combines the waiting times from the wall clock and the monotonic clock. The wall clock covers the time before the
/// last start, but has only whole seconds and may have been set back.
fn waited(by_wall: Duration, steady: Option<Duration>) -> Duration {
    const SECOND: Duration = Duration::from_secs(1);
    match steady {
        Some(steady) if steady.abs_diff(by_wall) < SECOND => steady,
        Some(steady) => steady.max(by_wall),
        // Too new for a monotonic timestamp; the wall clock merely ticked over.
        None if by_wall <= SECOND => Duration::ZERO,
        None => by_wall,
    }
}
