//! Prepares requests and replies for MSMQ: chooses a request's response queue and records its requester, and gives a reply
//! the id of its request.

use std::sync::atomic::Ordering;

use connector_api::{Fault, FaultKind, IncomingMessage, Value};
use msmq::wire::{FormatName, Guid, MessageId, QueueField, UserMessage};

use super::{Preparer, no_queue};
use crate::bridge::encryption::protector::ProtectError;
use crate::bridge::services::guid_ids::GuidId;
use crate::bridge::tracking::queues::outgoing::{NO_CALLED_ADDRESS, QueuePurpose};
use crate::bridge::tracking::requests::PendingRequest;
use crate::bridge::translate::{ReplyAddress, frameworks, is_correlated_by_own_id, is_signed};
use crate::config::names::reply_to::names_exchange_or_topic;
use crate::config::{Destination, Protection, ResponseQueue};
use crate::store::Requester;

/// Why the reply to a request will not reach its requester.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReplyError {
    #[error(
        "no route leads to its reply-to; add a route from a queue of the bridge with \"{{reply_to}}\" as its routing key or \
         address, or write to.response_queue = \"none\" if no reply is expected"
    )]
    NoRoute,
    #[error("its response queue is not a format name that an MSMQ message can carry")]
    InvalidName,
    #[error("its reply-to or correlation-id has more than {} bytes", Requester::MAX_LENGTH)]
    TooLong,
    #[error("it is signed, and a response queue would invalidate the signature")]
    Signed,
    #[error("it has no reply address of the framework; set to.translate_addresses, or use a route without to.pack")]
    Packed,
    #[error("its reply-to names an exchange or topic; add a route from a queue of the bridge to that address")]
    Exchange,
}

/// How replies get from their queue to a broker.
struct ReplyRoute {
    connector: String,
    /// Whether the route publishes to `{reply_to}`.
    is_by_reply_to: bool,
}

impl Preparer {
    /// Prepares `message`, the translation of `incoming`, for a reply. Returns `None` if none will pass the bridge.
    /// `unique` is an id that no other message has.
    pub(super) fn track_request(
        &self,
        incoming: &IncomingMessage,
        destination: &FormatName,
        message: &mut UserMessage,
        unique: MessageId,
    ) -> Result<Option<PendingRequest>, ReplyError> {
        let (config, options) = (&self.route.config, &self.route.config.to.replies);
        let Some(address) = ReplyAddress::of(incoming, &config.from.queue, destination) else {
            return self.track_correlation(incoming, message, unique);
        };
        // A framework correlates by its own headers, and puts a reply address on every message.
        if config.to.pack.is_some() {
            let is_handled = self.route.config.to.translate_addresses
                || options.response_queue == ResponseQueue::None
                || message.response_queue().is_some()
                || frameworks::has_reply_address(&incoming.headers);
            return if is_handled { Ok(None) } else { Err(ReplyError::Packed) };
        }
        if config.protection == Protection::Transparent && is_signed(incoming) {
            return message.response_queue().map(|_| None).ok_or(ReplyError::Signed);
        }
        let mut connector = config.from.connector.clone();
        let (reply_to, is_by_reply_to) = match address {
            ReplyAddress::Invalid => return Err(ReplyError::InvalidName),
            // The requester is on MSMQ, and expects MSMQ ids.
            ReplyAddress::Forwarded => return message.response_queue().map(|_| None).ok_or(ReplyError::InvalidName),
            ReplyAddress::Msmq(reply_to) => {
                let queue = message.response_queue().ok_or(ReplyError::InvalidName)?;
                let Some(route) = self.reply_route(&queue) else { return Ok(None) };
                (reply_to, route.is_by_reply_to)
            }
            ReplyAddress::Broker(reply_to) => {
                let (queue, is_by_reply_to) = match &options.response_queue {
                    ResponseQueue::None => {
                        message.user.response = QueueField::default();
                        return Ok(None);
                    }
                    ResponseQueue::Named(queue) => {
                        let route = self.reply_route(queue);
                        // The operator has chosen this route, and so vouches for its connector.
                        if let Some(route) = &route {
                            connector.clone_from(&route.connector);
                        }
                        (Some(queue.clone()), route.is_none_or(|route| route.is_by_reply_to))
                    }
                    ResponseQueue::Automatic if message.response_queue().is_some() => (None, false),
                    ResponseQueue::Automatic => {
                        let (queue, is_by_reply_to) = self.reply_queue(reply_to, destination)?;
                        (Some(queue), is_by_reply_to)
                    }
                };
                if is_by_reply_to && names_exchange_or_topic(reply_to) {
                    return Err(ReplyError::Exchange);
                }
                if let Some(queue) = &queue {
                    set_response_queue(message, queue)?;
                }
                (Some(reply_to), is_by_reply_to)
            }
        };
        self.remember(incoming, message, unique, reply_to, ReplyRoute { connector, is_by_reply_to })
    }

    /// Tracks a request without `reply-to` if `to.response_queue` leads to a fixed address, where its client waits.
    fn track_correlation(
        &self,
        incoming: &IncomingMessage,
        message: &mut UserMessage,
        unique: MessageId,
    ) -> Result<Option<PendingRequest>, ReplyError> {
        let ResponseQueue::Named(queue) = &self.route.config.to.replies.response_queue else { return Ok(None) };
        let Some(route) = self.reply_route(queue).filter(|route| !route.is_by_reply_to) else { return Ok(None) };
        if self.route.config.protection == Protection::Transparent && is_signed(incoming) {
            return Err(ReplyError::Signed);
        }
        set_response_queue(message, queue)?;
        self.remember(incoming, message, unique, None, route)
    }

    /// Returns the route that takes replies from `queue`, which is a queue of the bridge or a pulled one.
    fn reply_route(&self, queue: &FormatName) -> Option<ReplyRoute> {
        if let Ok(route) = self.parts.admission.find(queue, NO_CALLED_ADDRESS) {
            let to = &route.config.to;
            return Some(ReplyRoute { connector: to.connector.clone(), is_by_reply_to: to.routing_key.is_reply_to() });
        }
        let own_queues = self.parts.own_queues.now();
        let pulled = own_queues.pulled().named(queue)?;
        Some(ReplyRoute { connector: pulled.connector.clone(), is_by_reply_to: pulled.is_by_reply_to })
    }

    /// Chooses a response queue that leads to `reply_to`, and returns whether its route publishes to `{reply_to}`. A queue
    /// of the bridge is preferred to a pulled one.
    fn reply_queue(&self, reply_to: &str, service: &FormatName) -> Result<(FormatName, bool), ReplyError> {
        let connector = &self.route.config.from.connector;
        if let Some(queue) = self.parts.admission.reply_queue(connector) {
            return Ok((queue, true));
        }
        let own_queues = self.parts.own_queues.now();
        let pulled = own_queues.pulled().leading_to(reply_to, connector, service).ok_or(ReplyError::NoRoute)?;
        Ok((pulled.name(), pulled.is_by_reply_to))
    }

    fn remember(
        &self,
        incoming: &IncomingMessage,
        message: &mut UserMessage,
        unique: MessageId,
        reply_to: Option<&str>,
        ReplyRoute { connector, is_by_reply_to }: ReplyRoute,
    ) -> Result<Option<PendingRequest>, ReplyError> {
        // Without a correlation-id, JMS and Spring expect the request's message-id in its place.
        let correlation_id = [&incoming.correlation_id, &incoming.message_id];
        let correlation_id = correlation_id.into_iter().flatten().map(String::as_str).find(|id| !id.is_empty());
        if correlation_id.is_none() && !is_by_reply_to {
            return Ok(None);
        }
        let mut requester = Requester::new(reply_to, correlation_id).ok_or(ReplyError::TooLong)?;
        requester.connector = Some(connector);
        if let Some(Value::Text(name)) = incoming.headers.get(Requester::ID_TYPE_HEADER) {
            requester = requester.with_id_type(name);
        }
        let expires =
            self.parts.services.clock.unix_now().saturating_add(self.route.config.to.replies.timeout.as_secs());
        // A reply goes to a response queue, or has the id of another queue manager's message. A GUID has no ordinal.
        let request = MessageId::from_wire(message.properties.correlation_id);
        let is_reply = self.route.config.to.queue == Destination::ReplyTo
            || request.ordinal != 0 && request.source != unique.source;
        Ok(Some(self.parts.requests.add(message, requester, unique, (is_by_reply_to, is_reply), expires)))
    }

    /// Gives a reply the MSMQ id of its request, whose GUID it has as its correlation id. If another bridge has published
    /// the request, this one knows its sender only if the reply goes back to that machine.
    pub(super) async fn correlate_by_guid(
        &self,
        id: GuidId,
        incoming: &IncomingMessage,
        destination: &FormatName,
        message: &mut UserMessage,
    ) -> Result<(), ProtectError> {
        if self.route.config.protection == Protection::Transparent && is_signed(incoming) {
            return Ok(());
        }
        let request = match self.parts.services.guid_senders.resolve(id) {
            Some(request) => Some(request),
            None => id.sent_by(self.machine_of(destination).await?),
        };
        if let Some(request) = request {
            message.properties.correlation_id = request.to_wire();
        } else {
            tracing::warn!(
                event = "reply_unmatched", route = %self.route.config.name, message_id = %message.id(),
                foreign_id = incoming.message_id.as_deref(), correlation_id = incoming.correlation_id.as_deref(),
                "a message has the GUID of a request as its correlation-id, but this bridge does not know the request's \
                 sender, so Windows gets the GUID in place of the request's id -> let the replying service use the \
                 request's header msmq-message-id as the correlation-id"
            );
        }
        Ok(())
    }

    async fn machine_of(&self, destination: &FormatName) -> Result<Guid, ProtectError> {
        if let Some(machine) = self.parts.outgoing.machine_of(destination) {
            return Ok(machine);
        }
        self.parts.outgoing.check_destination(destination, QueuePurpose::Messages).map_err(no_queue)?;
        self.parts.connections.identify(destination).await.ok_or_else(|| {
            let cause = "a reply needs the GUID of its destination to find the id of its request, and that machine is \
                         unreachable";
            ProtectError::Lacking(Fault::new(FaultKind::Other, cause, "let the bridge reach that machine on TCP 1801"))
        })
    }

    /// Warns of the reply address or correlation id of a delivery that `message` does not carry.
    pub(super) fn warn_of_lost_correlation(
        &self,
        incoming: &IncomingMessage,
        message: &UserMessage,
        error: Option<&ReplyError>,
    ) {
        let (config, correlation_id) = (&self.route.config, incoming.correlation_id.as_deref());
        if let Some(reason) = error {
            tracing::warn!(
                event = "reply_to_dropped", route = %config.name, message_id = %message.id(),
                foreign_id = incoming.message_id.as_deref(), correlation_id, reason = %reason,
                "a request is sent to MSMQ, but a reply cannot reach the requester"
            );
        } else if correlation_id.is_some_and(|id| !id.is_empty())
            && message.properties.correlation_id == [0; MessageId::SIZE]
            && config.to.pack.is_none()
            && !is_correlated_by_own_id(incoming)
            // Many publishers put a correlation-id on every message.
            && !self.has_dropped_correlation_id.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                event = "correlation_id_dropped", route = %config.name, message_id = %message.id(),
                foreign_id = incoming.message_id.as_deref(), correlation_id,
                "a message is sent without its correlation-id, which is neither an MSMQ id nor a GUID; further cases on \
                 this route are not logged"
            );
        }
    }
}

fn set_response_queue(message: &mut UserMessage, queue: &FormatName) -> Result<(), ReplyError> {
    let field = QueueField::naming(queue, message.user.queue_manager_address);
    message.user.response = field.ok_or(ReplyError::InvalidName)?;
    Ok(())
}
