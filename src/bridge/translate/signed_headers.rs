//! Carries what a signature covers (MS-MQMQ 2.5) through AMQP, exactly as its sender wrote it.
//!
//! The readable headers lose the spelling and type code of queue names and invalid UTF-16 in labels, and cannot hold
//! flags, connector type or queue lists. A signed message therefore also carries its packet, without content, in a
//! header. On the way back the readable headers take precedence: the packet supplies a field's encoding only if both
//! agree.

use bytes::Bytes;
use connector_api::{Headers, Value};

use super::to_msmq::header_values::is_lost;
use crate::mqqb::wire::{
    DeliveryMode, FormatName, Frame, Guid, MessageClass, MessageProperties, QueueField, SecurityItem, UserHeader,
    UserMessage, WideText,
};
use crate::security::SignatureVersion;

const HEADER: &str = "msmq-signed-headers";
const OMITTED: &str = "msmq-signed-headers-omitted";
/// All AMQP headers must fit into one frame. Only long lists of queues come near this.
const MAX_SIZE: usize = 16 << 10;
const JOURNAL_FLAGS: u32 = UserHeader::POSITIVE_SOURCE_JOURNAL | UserHeader::NEGATIVE_SOURCE_JOURNAL;

/// Adds the header for a signed message.
pub(super) fn write(message: &UserMessage, headers: &mut Headers) {
    let mut bare = UserMessage::new(message.id(), 0, Guid::NULL, QueueField::None);
    bare.base.flags = message.base.priority().into();
    bare.user = UserHeader { flags: message.user.flags & JOURNAL_FLAGS, ..message.user.clone() };
    if message.is_recoverable() {
        bare.delivery = DeliveryMode::Recoverable;
    }
    let MessageProperties { ack_request, class, correlation_id, body_type, app_specific, .. } = message.properties;
    bare.properties = MessageProperties {
        ack_request,
        class,
        correlation_id,
        body_type,
        app_specific,
        label: message.properties.label.clone(),
        ..MessageProperties::new(MessageClass::NORMAL)
    };
    bare.multi_queue.clone_from(&message.multi_queue);
    match bare.to_packet() {
        Ok(packet) if packet.len() <= MAX_SIZE => headers.set(HEADER, Value::Bytes(packet)),
        _ => headers.set(OMITTED, Value::Bool(true)),
    }
}

/// The signature metadata of a delivery on a transparent route.
pub(super) struct SignedHeaders {
    /// Known only if a bridge has verified the signature, which it can't for an encrypted body.
    version: Option<SignatureVersion>,
    /// Absent if the publisher is an older bridge or another program.
    original: Option<UserMessage>,
}

/// Error: the header is not in the format that [`write`] produces.
pub(super) struct Malformed;

impl SignedHeaders {
    pub(super) const HEADER: &'static str = HEADER;

    /// Reads the metadata from the headers. Returns `None` for an unsigned delivery.
    pub(super) fn read(headers: &Headers) -> Result<Option<Self>, Malformed> {
        if !is_signed(headers) {
            return Ok(None);
        }
        let packet = match headers.get(HEADER) {
            None | Some(Value::Null) => None,
            Some(Value::Bytes(packet)) => Some(packet.clone()),
            // RabbitMQ turns binary values of AMQP 1.0 into long strings, which may happen to be UTF-8.
            Some(Value::Text(packet)) => Some(Bytes::from(packet.clone())),
            Some(_) => return Err(Malformed),
        };
        let decode = |packet: Bytes| {
            let frame = (packet.len() <= MAX_SIZE).then(|| Frame::new(packet).ok()).flatten();
            frame.and_then(|frame| UserMessage::decode(&frame).ok()).ok_or(Malformed)
        };
        Ok(Some(Self { version: version(headers), original: packet.map(decode).transpose()? }))
    }

    /// Whether the signature is known to cover the fields of this version.
    pub(super) fn covers(&self, version: SignatureVersion) -> bool {
        self.version >= Some(version)
    }

    /// Whether the version is unknown, so that the signature may cover anything.
    pub(super) const fn is_unverified(&self) -> bool {
        self.version.is_none()
    }

    /// Returns the label as it was signed, unless `msmq-label` has been changed.
    pub(super) fn label(&self, headers: &Headers) -> Option<WideText> {
        let label = self.original.as_ref()?.properties.label.as_ref()?;
        (text(headers, "msmq-label")? == label.to_text()).then(|| label.clone())
    }

    /// Restores the fields that have no readable header, and the signed encoding of the queue names.
    pub(super) fn restore(self, headers: &Headers, destination: &FormatName, message: &mut UserMessage) {
        let Some(original) = self.original else { return };
        if original.destination().is_some_and(|name| is_same(&name.to_string(), destination)) {
            message.user.destination = original.user.destination.clone();
        }
        let is_unchanged =
            |header, name: Option<FormatName>| text(headers, header) == name.map(|name| name.to_string()).as_deref();
        if is_unchanged("msmq-admin-queue", original.admin_queue())
            && is_unchanged("msmq-response-queue", original.response_queue())
        {
            message.user.admin = relative_to(message, &original, &original.user.admin);
            message.user.response = relative_to(message, &original, &original.user.response);
        }
        // These flags make the bridge keep copies and wait for final acknowledgments, so restore them only if the
        // signature may cover them.
        if self.version != Some(SignatureVersion::V1) && message.transaction().is_none() {
            message.user.flags |= original.user.flags & JOURNAL_FLAGS;
        }
        message.user.connector_type = original.user.connector_type;
        message.properties.ack_request = original.properties.ack_request;
        message.multi_queue = original.multi_queue;
        // If the security header had no signature, `msmq-signature` came from the multi-queue header.
        if let (Some(lists), Some(security)) = (&message.multi_queue, &mut message.security)
            && lists.signature.value == security.signature.data
        {
            security.signature = SecurityItem::default();
        }
    }
}

/// Re-encodes a queue field of `original` so that it refers to the same queue in `message`.
fn relative_to(message: &UserMessage, original: &UserMessage, field: &QueueField) -> QueueField {
    let (before, now) = (&original.user, &message.user);
    // The machine of a public queue is filled in only when the message is sent.
    let is_same_address =
        before.queue_manager_address == now.queue_manager_address && !matches!(now.destination, QueueField::Public(_));
    match *field {
        QueueField::PrivateOnSource(id) if before.source_queue_manager != now.source_queue_manager => {
            QueueField::Private { machine: before.source_queue_manager, id }
        }
        QueueField::PrivateOnDestination(id) if !is_same_address => {
            QueueField::Private { machine: before.queue_manager_address, id }
        }
        _ => field.clone(),
    }
}

/// Returns the reason if the delivery's signature is known to be invalid for the translated message.
pub(in crate::bridge) fn why_invalidated(
    headers: &Headers,
    destination: &FormatName,
    message: &UserMessage,
) -> Option<&'static str> {
    let version = version(headers).filter(|version| is_signed(headers) && *version > SignatureVersion::V1)?;
    let source = text(headers, "msmq-source-machine").and_then(|source| source.parse::<Guid>().ok());
    if source.is_some_and(|source| source != message.id().source) {
        Some("the signature covers the source machine, and the message was given an ID of this bridge")
    } else if version == SignatureVersion::V2
        && text(headers, "msmq-destination").is_some_and(|signed| !is_same(signed, destination))
    {
        Some("the signature covers the destination, and to.queue is a different queue")
    } else if version == SignatureVersion::V3 && headers.get("msmq-extension-omitted").is_some() {
        Some("the signature covers the extension, which was longer than to.extension_limit")
    } else {
        headers.get(OMITTED).map(|_| "the signed headers were too long for AMQP")
    }
}

fn is_signed(headers: &Headers) -> bool {
    matches!(headers.get("msmq-signature"), Some(value @ Value::Bytes(signature)) if !signature.is_empty() && !is_lost(value))
}

fn version(headers: &Headers) -> Option<SignatureVersion> {
    let text = text(headers, "msmq-signature-version")?;
    [SignatureVersion::V1, SignatureVersion::V2, SignatureVersion::V3]
        .into_iter()
        .find(|known| known.to_string() == text)
}

/// Compares format names case-insensitively, as MSMQ does.
fn is_same(text: &str, name: &FormatName) -> bool {
    text.to_lowercase() == name.to_string().to_lowercase()
}

/// Returns a text header. Binary values count too, because RabbitMQ converts long AMQP 0-9-1 strings, and those with a
/// NUL, to binary for AMQP 1.0.
pub(super) fn text<'a>(headers: &'a Headers, name: &str) -> Option<&'a str> {
    match headers.get(name) {
        Some(Value::Text(text)) => Some(text),
        Some(Value::Bytes(bytes)) => str::from_utf8(bytes).ok(),
        _ => None,
    }
}
