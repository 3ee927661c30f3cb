//! Carries what a signature covers (MS-MQMQ 2.5) through AMQP, exactly as its sender wrote it.
//!
//! The readable headers lose the spelling and type code of queue names and invalid UTF-16 in labels, and cannot hold
//! flags, connector type or queue lists. A signed message therefore also carries its packet, without content, in a
//! header. On the way back the readable headers take precedence: the packet supplies a field's encoding only if both
//! agree.

use bytes::Bytes;
use connector_api::{Headers, Value};
use msmq::wire::{
    DeliveryMode, FormatName, Frame, Guid, MessageClass, MessageProperties, QueueField, SecurityItem, UserHeader,
    UserMessage, WideText,
};

use super::Untranslatable;
use super::to_msmq::header_values::is_lost;
use crate::config::ExtensionPolicy;
use crate::config::names::queue_name::{folded, is_same_name};
use crate::security::{CarriedSignature, SignatureVersion};

const HEADER: &str = "msmq-signed-headers";
const OMITTED: &str = "msmq-signed-headers-omitted";
/// Above this size, `extension_policy = "omit"` omits the header. Only long lists of queues come near it.
const OMIT_ABOVE: usize = 16 << 10;
const JOURNAL_FLAGS: u32 = UserHeader::POSITIVE_SOURCE_JOURNAL | UserHeader::NEGATIVE_SOURCE_JOURNAL;

/// Adds the header for a signed message. If it is too long for the broker, the connector refuses the message.
pub(super) fn write(
    message: &UserMessage,
    policy: ExtensionPolicy,
    headers: &mut Headers,
) -> Result<(), Untranslatable> {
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
    let may_omit = policy == ExtensionPolicy::Omit;
    match bare.to_packet() {
        Ok(packet) if !may_omit || packet.len() <= OMIT_ABOVE => headers.set(HEADER, Value::Bytes(packet)),
        Err(why) if !may_omit => return Err(Untranslatable::SignedHeaders(why.to_string())),
        _ => headers.set(OMITTED, Value::Bool(true)),
    }
    Ok(())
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
        let decode =
            |packet: Bytes| Frame::new(packet).ok().and_then(|frame| UserMessage::decode(&frame).ok()).ok_or(Malformed);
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

    /// Returns whether the message was signed as express, unless the signature is known to leave that open. A publisher
    /// that signs by itself signs a message without the persistent mode as express.
    pub(super) fn is_express(&self, is_durable: bool) -> Option<bool> {
        let is_recoverable = self.original.as_ref().map_or(is_durable, UserMessage::is_recoverable);
        (self.version != Some(SignatureVersion::V1)).then_some(!is_recoverable)
    }

    /// Returns the label as it was signed, unless `msmq-label` has been changed.
    pub(super) fn label(&self, headers: &Headers) -> Option<WideText> {
        let label = self.original.as_ref()?.properties.label.as_ref()?;
        (text(headers, "msmq-label")? == label.to_text()).then(|| label.clone())
    }

    /// Restores the destination as it was signed, if it differs from `destination` only in the machine. So a publisher
    /// cannot choose another queue.
    pub(super) fn restore_destination(self, destination: &FormatName, message: &mut UserMessage) {
        if let Some(original) = self.original
            && let (Some(FormatName::Direct(signed)), FormatName::Direct(configured)) =
                (original.destination(), destination)
            && folded(&signed.queue) == folded(&configured.queue)
        {
            message.user.destination = original.user.destination;
        }
    }

    /// Restores the fields that have no readable header, and the signed encoding of the queue names.
    pub(super) fn restore(self, headers: &Headers, destination: &FormatName, message: &mut UserMessage) {
        let Some(original) = self.original else { return };
        if original.destination().is_some_and(|name| is_same_name(&name, destination)) {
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

/// The change of a field that a delivery's signature covers, or may cover.
pub(in crate::bridge) struct Invalidation {
    pub(in crate::bridge) reason: &'static str,
    /// False if the signature may have version 1.0.
    pub(in crate::bridge) is_certain: bool,
}

/// Compares a signed delivery with its translation. Every route keeps the fields of a 1.0 signature.
pub(in crate::bridge) fn why_invalidated(headers: &Headers, message: &UserMessage) -> Option<Invalidation> {
    use SignatureVersion::{V1, V2, V3};
    let SignedHeaders { version, original } = SignedHeaders::read(headers).ok()??;
    // Only a message to a list of queues gets a 3.0 signature.
    let assumed = version.unwrap_or(if message.multi_queue.is_some() { V3 } else { V2 });
    let source = text(headers, "msmq-source-machine").and_then(|source| source.parse::<Guid>().ok());
    let is_redirected = |signed: &str| message.destination().is_none_or(|name| folded(&name) != folded(&signed));
    let settings = |it: &UserMessage| (it.is_recoverable(), it.user.flags & JOURNAL_FLAGS, it.properties.body_type);
    let reason = match assumed {
        V1 => return None,
        _ if source.is_some_and(|source| source != message.id().source) => {
            "the signature covers the source machine, and the message was given an ID of this bridge"
        }
        V2 if text(headers, "msmq-destination").is_some_and(is_redirected) => {
            "the signature covers the destination, and to.queue is a different queue (security.keep_destination \
             helps if only the machine differs)"
        }
        V3 if headers.get("msmq-extension-omitted").is_some() => {
            "the signature covers the extension, which was longer than to.extension_limit"
        }
        V3 if headers.get("msmq-extension").is_none() && !message.properties.extension.is_empty() => {
            "the signature covers the extension, which to.carry_headers or to.pack has filled"
        }
        _ if original.is_some_and(|original| settings(&original) != settings(message)) => {
            "the signature covers a field that to.delivery, to.body_type, to.journal or to.dead_letter has changed"
        }
        _ => headers.get(OMITTED).map(|_| "the signed headers were too long for AMQP")?,
    };
    Some(Invalidation {
        reason,
        is_certain: version.is_some() || CarriedSignature::of(message).is_some_and(|it| !it.may_have_version_1()),
    })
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

/// Returns a text header. Binary values count too, because RabbitMQ converts long AMQP 0-9-1 strings, and those with a
/// NUL, to binary for AMQP 1.0.
pub(super) fn text<'a>(headers: &'a Headers, name: &str) -> Option<&'a str> {
    match headers.get(name) {
        Some(Value::Text(text)) => Some(text),
        Some(Value::Bytes(bytes)) => str::from_utf8(bytes).ok(),
        _ => None,
    }
}
