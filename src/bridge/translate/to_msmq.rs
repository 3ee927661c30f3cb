pub(super) mod header_values;
pub(super) mod security_header;

use bytes::{Bytes, BytesMut};
use connector_api::{Address, Headers, IncomingMessage, Value};
use msmq::wire::{
    AckRequest, BaseHeader, DeliveryMode, FormatName, Guid, MAX_PACKET_SIZE, MessageClass, MessageId,
    MessageProperties, QueueField, TransactionHeader, TxSequenceId, UserHeader, UserMessage, WideText,
};

use self::header_values::{integer, is_lost};
use super::addressing::{admin_queue, check_no_lists, destination, response_queue};
use super::body_type::body_type;
use super::carried;
use super::frameworks::Packer;
use super::ids::{correlation_id, is_signed, message_id};
use super::signed_headers::{Malformed, SignedHeaders, text};
use super::to_amqp::PRIORITY;
use super::windows_body::FOUND_CLASS;
use crate::bridge::routes::replies::endpoints::Endpoints;
use crate::bridge::routes::replies::{OwnQueues, QueuesOfConnector};
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::config::names::queue_name::is_same_name;
use crate::config::{AckWanted, BODY_CLASS, Delivery, Destination, Protection, ReturnRoute, fill};
use crate::security::SignatureVersion;
use crate::store::Requester;

const EXTENSION: &str = "msmq-extension";

/// The inputs to a translation to MSMQ other than the message and its route.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TranslationContext<'a> {
    /// The ID to use if the message has no MSMQ ID of its own.
    pub fresh: MessageId,
    /// Seconds since 1970 (UTC).
    pub now: u64,
    /// The administration queue, used if the route requests acknowledgments.
    pub acks: &'a FormatName,
    /// Finds the local queue to use as the response queue for a broker reply-to address.
    pub leads_to: &'a dyn ReplyQueueLookup,
}

/// Maps a broker address to the local MSMQ queue that is forwarded to it.
pub(crate) trait ReplyQueueLookup: std::fmt::Debug + Sync {
    /// Returns the local queue that is forwarded to `address`, if any.
    fn queue(&self, address: &Address) -> Option<FormatName>;
}

impl ReplyQueueLookup for OwnQueues {
    fn queue(&self, address: &Address) -> Option<FormatName> {
        self.leading_to(address, None)
    }
}

impl ReplyQueueLookup for QueuesOfConnector<'_> {
    fn queue(&self, address: &Address) -> Option<FormatName> {
        self.all.leading_to(address, Some(self.connector))
    }
}

/// A message translated to MSMQ, with its destination.
#[derive(Clone, Debug)]
pub(crate) struct Translated {
    /// The destination queue.
    pub destination: FormatName,
    /// The MSMQ message.
    pub message: UserMessage,
}

/// A permanent error in translating a message to MSMQ.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unsendable {
    /// The route sends to `{reply_to}`, but the message has no usable reply address.
    #[error(
        "the message has no destination: a format name is expected in reply-to or in the header \
         msmq-response-queue{0}"
    )]
    NoDestination(String),
    /// Messages cannot be sent to the destination.
    #[error("{0}")]
    Destination(String),
    /// The label is too long.
    #[error("its label has {0} characters; MSMQ allows {most}", most = MessageProperties::MAX_LABEL_UNITS)]
    Label(usize),
    /// A header's value is invalid for its MSMQ field.
    #[error("its header {name} is {what}")]
    Header {
        /// The header's name.
        name: &'static str,
        /// What is wrong with the value.
        what: &'static str,
    },
    /// The packet would be too large.
    #[error("the packet would have {size} bytes; MSMQ allows {limit}")]
    TooLarge {
        /// The packet size in bytes.
        size: usize,
        /// The maximum in bytes.
        limit: u32,
    },
    /// The packet cannot be encoded.
    #[error("cannot encode the message as an MSMQ packet: {0}")]
    Wire(String),
}

/// Translates a delivery from this route's broker queue to an MSMQ message. The caller has run [`security_header::check_mode`].
pub(in crate::bridge) fn returned(
    incoming: &IncomingMessage,
    route: &ReturnEntry,
    context: &TranslationContext<'_>,
    own_queues: &OwnQueues,
) -> Result<Translated, Unsendable> {
    let table = route.config.to.translate_addresses.then(|| own_queues.endpoints());
    let endpoints = table.as_ref().map(|table| table.of(&route.config.from.connector));
    // A signature covers the label and the priority.
    let may_override = route.config.protection != Protection::Transparent || !is_signed(incoming);
    let mut translated = match with_endpoints(incoming, &route.config, context, endpoints) {
        Err(Unsendable::Label(_)) if may_override && route.config.to.label.as_deref().is_some() => {
            let mut incoming = incoming.clone();
            incoming.headers.set("msmq-label", Value::Null);
            with_endpoints(&incoming, &route.config, context, endpoints)?
        }
        translated => translated?,
    };
    if route.config.keep_destination
        && let Ok(Some(signed)) = SignedHeaders::read(&incoming.headers)
    {
        signed.restore_destination(&translated.destination, &mut translated.message);
    }
    if may_override {
        let message = &mut translated.message;
        if let Some(label) = route.config.to.label.as_deref() {
            message.properties.label = Some(checked_label(&filled_label(label, incoming, &route.config))?);
        }
        if let Some(rule) = route.config.to.priority.as_ref() {
            let priority = rule.apply(incoming.priority).unwrap_or(BaseHeader::DEFAULT_PRIORITY);
            message.base.flags = priority.into();
        }
    }
    Ok(translated)
}

/// Like [`to_msmq`]. With `endpoints`, the addresses of a framework are translated.
pub(in crate::bridge) fn with_endpoints(
    incoming: &IncomingMessage,
    route: &ReturnRoute,
    context: &TranslationContext<'_>,
    endpoints: Option<&Endpoints>,
) -> Result<Translated, Unsendable> {
    let signed = match route.protection {
        Protection::Transparent => SignedHeaders::read(&incoming.headers)
            .map_err(|Malformed| Unsendable::Header { name: SignedHeaders::HEADER, what: "not a packet" })?,
        Protection::Own { .. } => None,
    };
    let Some(signed) = signed else { return translate(incoming, route, context, endpoints, None) };
    let route = without_signed_overrides(&signed, &incoming.headers, route);
    let mut translated = translate(incoming, &route, context, endpoints, Some(&signed))?;
    signed.restore(&incoming.headers, &translated.destination, &mut translated.message);
    Ok(translated)
}

/// Returns the route without the settings that would change fields known to be signed.
fn without_signed_overrides(signed: &SignedHeaders, headers: &Headers, route: &ReturnRoute) -> ReturnRoute {
    let mut route = route.clone();
    let to = &mut route.to;
    // Every signature version covers the administration queue.
    to.acknowledgments = AckWanted::default();
    // A transactional message has the bridge as its source, which invalidates these signature versions anyway.
    if to.delivery != Some(Delivery::Transactional) {
        if signed.covers(SignatureVersion::V2) {
            (to.delivery, to.body_type, to.journal, to.dead_letter) = (None, None, false, false);
        }
        let has_extension = headers.get(EXTENSION).is_some_and(|value| *value != Value::Null && !is_lost(value));
        if signed.covers(SignatureVersion::V3) || signed.is_unverified() && has_extension {
            (to.carry_headers, to.pack) = (false, None);
        }
    }
    route
}

fn translate(
    incoming: &IncomingMessage,
    route: &ReturnRoute,
    context: &TranslationContext<'_>,
    endpoints: Option<&Endpoints>,
    signed: Option<&SignedHeaders>,
) -> Result<Translated, Unsendable> {
    let headers = &incoming.headers;
    let destination = destination(incoming, route)?;
    check_no_lists(incoming, route)?;
    let (machine, field) = address(&destination)?;
    let is_transactional = route.to.delivery == Some(Delivery::Transactional);
    // A transactional message always gets an ID of the bridge: sequences belong to the sending queue manager, and
    // acknowledgments are matched by an ordinal that must be unique.
    let own = message_id(incoming).filter(|_| !is_transactional);
    let id = own.unwrap_or(context.fresh);
    // Seconds fit until 2106.
    let mut message = UserMessage::new(id, u32::try_from(context.now).unwrap_or(u32::MAX), machine, field);
    let as_signed = signed.and_then(|_| u8::try_from(integer(headers, PRIORITY).ok()??).ok());
    let priority = as_signed.or(incoming.priority).map_or(BaseHeader::DEFAULT_PRIORITY, |priority| priority.min(7));
    message.base.flags = priority.into();
    message.base.time_to_reach_queue = route.to.time_to_reach_queue.map_or(BaseHeader::INFINITE, seconds);
    message.user.time_to_be_received = time_to_be_received(incoming, route);
    super::deadline::restore(incoming, &mut message.user);
    let is_express = signed.and_then(|signed| signed.is_express(incoming.durable)).unwrap_or(incoming.is_transient);
    match route.to.delivery.unwrap_or(if is_express { Delivery::Express } else { Delivery::Recoverable }) {
        Delivery::Transactional => make_transactional(&mut message, route),
        Delivery::Recoverable => message.delivery = DeliveryMode::Recoverable,
        Delivery::Express => message.delivery = DeliveryMode::Express,
    }
    message.user.flags |= journal_flags(route);
    // A reply address equal to the destination usually just selects the destination, but in a signed message it may be
    // intended.
    let may_be_destination = signed.is_some() && route.to.queue != Destination::ReplyTo;
    let response = response_queue(incoming, context.leads_to);
    let is_reply = response.as_ref().is_some_and(|queue| is_same_name(queue, &destination));
    if let Some(queue) = response.filter(|_| may_be_destination || !is_reply) {
        message.user.response = QueueField::naming(&queue, machine).unwrap_or_default();
    }
    let properties = &mut message.properties;
    if route.to.acknowledgments.any() {
        message.user.admin = QueueField::naming(context.acks, machine).unwrap_or_default();
        properties.ack_request = ack_request(route.to.acknowledgments);
    } else if let Some(queue) = admin_queue(incoming, route) {
        message.user.admin = QueueField::naming(&queue, machine).unwrap_or_default();
    }
    properties.class = MessageClass(
        u16::try_from(integer(headers, "msmq-class")?.unwrap_or(0))
            .map_err(|_| Unsendable::Header { name: "msmq-class", what: "beyond 65535" })?,
    );
    // With a negative class, Windows would take a returned dead letter for an acknowledgment.
    if properties.class.is_negative() && super::pulled::is_pulled_dead_letter(incoming) {
        properties.class = MessageClass::NORMAL;
    }
    properties.correlation_id = correlation_id(incoming, is_reply);
    properties.extension = extension(incoming, route)?;
    properties.app_specific = integer(headers, "msmq-app-specific")?.unwrap_or(0);
    properties.label = match signed.and_then(|signed| signed.label(headers)) {
        Some(label) => Some(label),
        None => label(headers)?,
    };
    let is_protected = signed.is_some() || headers.get("msmq-dest-symm-key").is_some();
    let body_type = match route.to.body_type {
        Some(configured) => configured,
        None => integer(headers, "msmq-body-type")?.unwrap_or_else(|| body_type(incoming, is_protected)),
    };
    properties.set_body(incoming.body.clone(), body_type);
    if route.protection == Protection::Transparent {
        security_header::restore(headers, &mut message)?;
        if signed.is_none() && headers.get("msmq-signature").is_some_and(is_lost) {
            warn_lost(incoming, route, "msmq-signature, so the message is sent unsigned");
        }
    }
    if let Some(framework) = route.to.pack {
        let (is_signed, fresh) = (signed.is_some(), context.fresh);
        Packer { incoming, framework, route: &route.name, endpoints, is_signed, fresh }.pack(&mut message);
    }
    Ok(Translated { destination, message })
}

fn journal_flags(route: &ReturnRoute) -> u32 {
    let negative = if route.to.dead_letter { UserHeader::NEGATIVE_SOURCE_JOURNAL } else { 0 };
    negative | if route.to.journal { UserHeader::POSITIVE_SOURCE_JOURNAL } else { 0 }
}

/// Makes a message a transaction of its own. Its sequence position is assigned later.
pub(in crate::bridge) fn make_transactional(message: &mut UserMessage, route: &ReturnRoute) {
    // Transactional messages have priority 0, so that none overtakes another.
    message.base.set_priority(0);
    message.user.flags |= journal_flags(route);
    let final_ack = if journal_flags(route) == 0 { 0 } else { TransactionHeader::FINAL_ACK };
    message.delivery = DeliveryMode::Transactional(TransactionHeader {
        flags: TransactionHeader::FIRST | TransactionHeader::LAST | final_ack,
        sequence_id: TxSequenceId::default(),
        sequence_number: 0,
        previous_sequence_number: 0,
        connector_queue_manager: None,
    });
}

/// Encodes a translated message as a packet.
pub(crate) fn encode(message: &UserMessage) -> Result<Bytes, Unsendable> {
    let size = message.properties.body.len() + message.properties.extension.len();
    if size > MAX_PACKET_SIZE as usize {
        return Err(Unsendable::TooLarge { size, limit: MAX_PACKET_SIZE });
    }
    let mut packet = BytesMut::new();
    match message.encode(&mut packet) {
        Ok(()) => Ok(packet.freeze()),
        Err(_) if packet.len() > MAX_PACKET_SIZE as usize => {
            Err(Unsendable::TooLarge { size: packet.len(), limit: MAX_PACKET_SIZE })
        }
        Err(malformed) => Err(Unsendable::Wire(malformed.to_string())),
    }
}

/// Returns the packet's queue manager address, which is null for a direct name, and its destination field.
fn address(destination: &FormatName) -> Result<(Guid, QueueField), Unsendable> {
    let machine = match destination {
        FormatName::Private { machine, .. } => *machine,
        _ => Guid::NULL,
    };
    match QueueField::naming(destination, machine) {
        Some(field) => Ok((machine, field)),
        None => Err(Unsendable::Destination(format!(
            "{destination} cannot be encoded as the destination of an MSMQ packet"
        ))),
    }
}

fn time_to_be_received(incoming: &IncomingMessage, route: &ReturnRoute) -> u32 {
    // Round up, so that a message does not expire earlier than its publisher specified.
    let own = incoming.expiration.map(|milliseconds| milliseconds.div_ceil(1000));
    let configured = route.to.time_to_be_received.map(|time| time.as_secs());
    match (own, configured) {
        (Some(own), Some(configured)) => clamp(own.min(configured)),
        (Some(limit), None) | (None, Some(limit)) => clamp(limit),
        (None, None) => BaseHeader::INFINITE,
    }
}

fn seconds(time: std::time::Duration) -> u32 {
    clamp(time.as_secs())
}

/// Limits a number of seconds to the longest finite MSMQ time.
fn clamp(seconds: u64) -> u32 {
    u32::try_from(seconds).unwrap_or(BaseHeader::INFINITE).min(BaseHeader::INFINITE - 1)
}

const fn ack_request(wanted: AckWanted) -> AckRequest {
    let mut bits = 0;
    if wanted.reach {
        bits |= AckRequest::POSITIVE_ARRIVAL | AckRequest::NEGATIVE_ARRIVAL;
    }
    if wanted.receive {
        bits |= AckRequest::POSITIVE_READ | AckRequest::NEGATIVE_READ;
    }
    AckRequest(bits)
}

fn label(headers: &Headers) -> Result<Option<WideText>, Unsendable> {
    match headers.get("msmq-label") {
        None | Some(Value::Null) => Ok(None),
        Some(_) if let Some(label) = text(headers, "msmq-label") => checked_label(label).map(Some),
        Some(_) => Err(Unsendable::Header { name: "msmq-label", what: "not text" }),
    }
}

/// Fills the placeholders of `to.label`.
fn filled_label(label: &str, incoming: &IncomingMessage, route: &ReturnRoute) -> String {
    fill(label, |name| {
        let value = match name {
            "type" => incoming.kind.as_deref(),
            "label" => text(&incoming.headers, "msmq-label"),
            "routing_key" => Some(incoming.address.routing_key.as_str()),
            "queue" => Some(route.from.queue.as_str()),
            BODY_CLASS => text(&incoming.headers, FOUND_CLASS),
            _ => return None,
        };
        // A NUL would end the label.
        Some(value.and_then(|value| value.split('\0').next()).unwrap_or_default().to_owned())
    })
}

fn checked_label(text: &str) -> Result<WideText, Unsendable> {
    let label = WideText::from_text(text);
    if label.units() > MessageProperties::MAX_LABEL_UNITS {
        return Err(Unsendable::Label(label.units()));
    }
    if label.has_nul() {
        return Err(Unsendable::Header { name: "msmq-label", what: "invalid: an MSMQ label cannot contain a NUL" });
    }
    Ok(label)
}

/// Returns `msmq-extension` byte for byte, or else the extension of `to.carry_headers`.
fn extension(incoming: &IncomingMessage, route: &ReturnRoute) -> Result<Bytes, Unsendable> {
    match incoming.headers.get(EXTENSION) {
        Some(value) if is_lost(value) => {
            // With `to.pack`, the headers that were in the extension replace it.
            if route.to.pack.is_none() {
                warn_lost(incoming, route, "msmq-extension; to.pack rebuilds the extension of a framework");
            }
        }
        Some(Value::Bytes(bytes)) => return Ok(bytes.clone()),
        // Clients without byte arrays send long strings.
        Some(Value::Text(text)) => return Ok(Bytes::from(text.clone())),
        Some(Value::Null) | None => {}
        Some(_) => return Err(Unsendable::Header { name: EXTENSION, what: "neither bytes nor text" }),
    }
    if route.to.carry_headers {
        let is_own = |name: &str| name.starts_with("msmq-") || name == Requester::ID_TYPE_HEADER;
        return Ok(carried::extension(incoming, is_own).unwrap_or_default().into());
    }
    Ok(Bytes::new())
}

fn warn_lost(incoming: &IncomingMessage, route: &ReturnRoute, what: &str) {
    tracing::warn!(
        event = "header_lost", route = %route.name, foreign_id = incoming.message_id.as_deref(),
        reason = %format_args!("a program has turned the bytes into text: {what}"),
        "a message is sent without a binary header that did not survive forwarding"
    );
}
