//! Prepares a stored message for publishing: decrypts, converts, re-encrypts and translates it.

use std::time::Duration;

use connector_api::{Message, Value};

use super::in_flight::PublishTicket;
use super::pulled::{NotForwarded, PulledAdmission};
use super::reading::DecodedMessage;
use super::set_aside::UndeliverableMessage;
use crate::bridge::encryption::decryptor::DecryptionRequester;
use crate::bridge::encryption::reencryptor::{ReencryptError, ReencryptionKey, Reencryptor};
use crate::bridge::requests::Requests;
use crate::bridge::routes::authentication_flags::AuthenticationFlags;
use crate::bridge::routes::{BodyHandling, RouteEntry};
use crate::bridge::security_checks::diagnosis::ambiguous_body;
use crate::bridge::services::cpu_pool::CpuPool;
use crate::bridge::services::stored_packet::{StoredPacket, pulled_id};
use crate::bridge::translate::frameworks::UNPARSED;
use crate::bridge::translate::{
    ConversionResult, DestinationText, ForwardedBody, ProcessedBody, QueueTime, Untranslatable, add_pulled_headers,
    address_reply, forwarded,
};
use crate::config::{BodyPolicy, Brokers, FailureDestination};
use crate::mqqb::Moment;
use crate::mqqb::wire::{AckRequest, BaseHeader, MessageClass, MessageId, UserMessage};
use crate::net::Clock;
use crate::security::Authenticity;
use crate::store::{Position, StoredMessage};

/// The context for preparing the messages of one burst.
pub(super) struct PublishPreparer<'a> {
    route: &'a RouteEntry,
    clock: Clock,
    cpu_pool: &'a CpuPool,
    requests: &'a Requests,
    pulled: &'a PulledAdmission,
    reseal: Option<(&'a Reencryptor, ReencryptionKey)>,
    /// Seconds since 1970 (UTC).
    now: u64,
    handed_over: Moment,
    destination: DestinationText,
    brokers: Brokers,
}

/// The reason why a message cannot be published.
pub(super) enum PrepareError<'a> {
    /// The message is undeliverable, and goes to the given queue or exchange.
    Misfit(UndeliverableMessage, &'a FailureDestination),
    /// The directory or re-encryption is unavailable. The message and those behind it stay in the queue.
    Later(String),
}

impl<'a> PublishPreparer<'a> {
    pub(super) async fn begin(
        route: &'a RouteEntry,
        clock: Clock,
        cpu_pool: &'a CpuPool,
        requests: &'a Requests,
        pulled: &'a PulledAdmission,
    ) -> Result<Self, ReencryptError> {
        let reseal = match &route.handling {
            BodyHandling::NonTransparent { resealer: Some(resealer), .. } => Some((resealer, resealer.key().await?)),
            _ => None,
        };
        Ok(Self {
            route,
            clock,
            cpu_pool,
            requests,
            pulled,
            reseal,
            now: clock.unix_now(),
            handed_over: clock.now(),
            destination: DestinationText::default(),
            brokers: route.replies.now().brokers().clone(),
        })
    }

    /// Builds the broker's form of a message. `repeated` means that it may have been published before.
    pub(super) async fn prepare(
        &mut self,
        DecodedMessage { stored, message }: DecodedMessage,
        repeated: bool,
    ) -> Result<(Message, PublishTicket), PrepareError<'a>> {
        let (position, config) = (stored.position, &self.route.config);
        let undeliverable =
            |packet, class, reason, place| PrepareError::Misfit(undeliverable(&stored, packet, class, reason), place);
        let packet = message
            .map_err(|error| undeliverable(None, MessageClass::NACK_DELETED, error.to_string(), &config.refused))?;
        let marks = match packet.pulled() {
            None => AuthenticationFlags::from_bits(stored.marks),
            // Boxed, so that its size does not add to the future of every other message.
            Some(pulled) => match Box::pin(self.pulled.admit(pulled, self.route)).await {
                Ok(marks) => marks,
                Err(why) => return Err(self.not_forwarded(&stored, packet, why)),
            },
        };
        let message = packet.message();
        let contents = match self.open(position, message).await {
            Ok(contents) => contents,
            // The message was admitted, so a key or a setting has been removed since.
            Err(why) => {
                return Err(undeliverable(Some(packet), MessageClass::NACK_BAD_ENCRYPTION, why, &config.refused));
            }
        };
        let conversion = self.convert(&contents, message.properties.body_type).await;
        let contents = match (contents, &self.reseal) {
            (ForwardedBody::Clear(body), Some((resealer, key))) => {
                let resealed = resealer.seal(key, message, &body, conversion.body()).await;
                ForwardedBody::Resealed(resealed.map_err(|why| PrepareError::Later(why.to_string()))?)
            }
            (contents, _) => contents,
        };
        let found = ProcessedBody { contents, marks };
        let stay = stay(self.route, self.clock, self.now, &stored, message);
        let translated = forwarded(message, self.route, stay, repeated, found, &conversion, &mut self.destination);
        let mut translated = match translated {
            Ok(translated) => translated,
            Err(why) => {
                let (class, place) = match why {
                    Untranslatable::Expired { .. } => (MessageClass::NACK_RECEIVE_TIMEOUT, config.dead_letters()),
                    // Refused by `to.extension_policy`.
                    Untranslatable::Extension { .. } => (MessageClass::NACK_RECEIVE_REJECTED, config.dead_letters()),
                    Untranslatable::RoutingKey(_) => (MessageClass::NACK_RECEIVE_REJECTED, &config.refused),
                };
                return Err(undeliverable(Some(packet), class, why.to_string(), place));
            }
        };
        let id = message.id();
        if let ConversionResult::Unread { reason } = &conversion {
            let sets_aside = config.to.body.is_some_and(|body| body.policy == BodyPolicy::SetAside);
            if sets_aside || !repeated {
                self.warn_unconverted(reason, id);
            }
            if sets_aside {
                let reason = format!("its body can't be converted: {reason}");
                return Err(undeliverable(Some(packet), MessageClass::NACK_RECEIVE_REJECTED, reason, &config.refused));
            }
        }
        let requester = self.requests.requester_of(message, config.to.routing_key.is_reply_to());
        if let Err(why) = address_reply(&mut translated, &config.to, requester, &self.brokers) {
            return Err(undeliverable(
                Some(packet),
                MessageClass::NACK_RECEIVE_REJECTED,
                why.to_string(),
                &config.refused,
            ));
        }
        if !repeated {
            self.warn_unparsed(&translated, id);
        }
        if let Some(pulled) = packet.pulled() {
            add_pulled_headers(pulled, &mut translated.headers);
        }
        let asks = packet.into_session().filter(|message| wants_answers(message));
        let StoredMessage { frame: packet, received_at, .. } = stored;
        let size = packet.len().max(translated.body.bytes().len());
        Ok((translated, PublishTicket { position, id, packet, size, received_at, handed_over: self.handed_over, asks }))
    }

    fn not_forwarded(&self, stored: &StoredMessage, packet: StoredPacket, why: NotForwarded) -> PrepareError<'a> {
        let (class, reason, refusal) = match why {
            NotForwarded::Later(reason) => return PrepareError::Later(reason),
            NotForwarded::Refused(refusal) => (refusal.terms.class, refusal.diagnosis.reason.clone(), Some(refusal)),
            NotForwarded::Transparent => {
                let reason = "it was pulled from Windows, which decrypts bodies, but the route is transparent";
                (MessageClass::NACK_RECEIVE_REJECTED, reason.to_owned(), None)
            }
        };
        let message = UndeliverableMessage { refusal, ..undeliverable(stored, Some(packet), class, reason) };
        PrepareError::Misfit(message, &self.route.config.refused)
    }

    async fn convert(&self, contents: &ForwardedBody, body_type: u32) -> ConversionResult {
        let (ForwardedBody::Clear(clear), Some(body)) = (contents, self.route.config.to.body) else {
            return ConversionResult::AsIs;
        };
        ConversionResult::run(
            clear.plaintext().clone(),
            body_type,
            body.form,
            self.route.body_reading().clone(),
            self.cpu_pool,
        )
        .await
    }

    fn warn_unconverted(&self, reason: &str, id: MessageId) {
        self.route.counters.unread_body();
        tracing::warn!(
            event = "body_unread", route = %self.route.config.name, source_machine = %id.source, message_id = %id,
            reason = %reason,
            "cannot convert a message body; the message is forwarded unchanged or set aside, as to.body_policy \
             specifies"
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

    /// Returns the body, decrypted unless the route is transparent, or the reason why it can't be.
    async fn open(&self, position: Position, message: &UserMessage) -> Result<ForwardedBody, String> {
        let BodyHandling::NonTransparent { opener, ciphers, .. } = &self.route.handling else {
            return Ok(ForwardedBody::AsItCame);
        };
        if message.is_encrypted()
            && let Some(body) = self.route.decrypted.take(position)
        {
            return Ok(ForwardedBody::Clear(body));
        }
        let mut body =
            opener.open(message, ciphers, DecryptionRequester::Route).await.map_err(|why| why.to_string())?;
        if message.is_encrypted() && message.is_signed() {
            // Already verified on arrival. Verifying again selects the right plaintext where two are possible.
            let _ = Authenticity::of(message, &mut body, &self.route.signatures);
        }
        body.resolve(self.route.key_forms()).map_err(|sealed_with| {
            let advice = ambiguous_body(sealed_with.cipher, sealed_with.provider, &self.route.config.name);
            format!("{}; {}", advice.cause, advice.remedy)
        })?;
        Ok(ForwardedBody::Clear(body))
    }
}

/// Returns how long a message has been queued. The precise value is computed only if it can expire.
pub(super) fn stay(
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_time_is_the_longer_of_both_clocks_ignoring_second_rounding() {
        let millis = Duration::from_millis;
        for (by_wall, steady, expected) in [
            (1000, Some(3), 3),
            (0, Some(900), 900),
            (11_000, Some(11_400), 11_400),
            // Clock set back; clock set forward; queued before the last start.
            (0, Some(11_400), 11_400),
            (3_600_000, Some(5), 3_600_000),
            (60_000, None, 60_000),
            (1000, None, 0),
        ] {
            assert_eq!(waited(millis(by_wall), steady.map(millis)), millis(expected), "{by_wall} {steady:?}");
        }
    }
}
