//! Describes messages for `mqbridge tap`. These functions run only while a tap is attached.

use bytes::Bytes;
use connector_api::{Body, IncomingMessage, Message, Value};
use msmq::wire::{MessageId, UserMessage};

use crate::bridge::services::stored_packet::{StoredPacket, pulled_id};
use crate::security::Cipher;
use crate::telemetry::tap::{BodyRef, TapEvent};

type TapDescription<'a> = (TapEvent, Option<BodyRef<'a>>);

const JWE: &str = "jwe";

/// Describes a message that is published to the broker. `packet` is the MSMQ packet as received.
pub(crate) fn published<'a>(message: &'a Message, packet: &Bytes, redelivered: bool) -> TapDescription<'a> {
    let body = message.body.bytes();
    let encryption_out = match &message.body {
        Body::Sealed { algorithm, .. } => Some(cipher_name(*algorithm)),
        Body::Clear(_) => (message.content_type == "application/jose").then(|| JWE.to_owned()),
    };
    // A converted body has no body type.
    let body_type = match message.headers.get("msmq-body-type") {
        Some(Value::Int(number)) => u32::try_from(*number).unwrap_or_default(),
        _ => 0,
    };
    let passage = TapEvent {
        exchange: Some(message.address.exchange.clone()),
        routing_key: Some(message.address.routing_key.clone()),
        bytes: Some(body.len()),
        encryption_out,
        redelivered: Some(redelivered),
        ..stored("published", packet)
    };
    (passage, Some((body, body_type)))
}

/// Describes a message that its route cannot publish.
pub(crate) fn set_aside(packet: &Bytes, reason: &str) -> TapDescription<'static> {
    (TapEvent { reason: Some(reason.to_owned()), ..stored("set-aside", packet) }, None)
}

/// Describes a message from MSMQ that is refused on arrival.
pub(crate) fn refused(id: MessageId, destination: &str, reason: String) -> TapDescription<'static> {
    let (message_id, queue) = (Some(id.to_string()), Some(destination.to_owned()));
    (TapEvent { outcome: "refused".to_owned(), message_id, queue, reason: Some(reason), ..TapEvent::default() }, None)
}

/// How a delivery from the broker was encrypted.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DeliveryEncryption {
    Clear,
    /// The route is transparent, so the delivery is encrypted exactly as the resulting MSMQ message is.
    Unchanged,
    Jwe {
        is_opened: bool,
    },
}

/// Describes a delivery that was translated to `message`.
pub(crate) fn taken<'a>(
    incoming: &IncomingMessage,
    arrived: DeliveryEncryption,
    message: &'a UserMessage,
) -> TapDescription<'a> {
    let (properties, cipher) = (&message.properties, cipher_of(message));
    let (encryption_in, encryption_out) = match arrived {
        DeliveryEncryption::Clear => (None, cipher),
        DeliveryEncryption::Unchanged => (cipher.clone(), cipher),
        DeliveryEncryption::Jwe { is_opened } => {
            (Some(JWE.to_owned()), cipher.or_else(|| (!is_opened).then(|| JWE.to_owned())))
        }
    };
    let passage = TapEvent {
        bytes: Some(properties.body.len()),
        encryption_in,
        encryption_out,
        ..with_message(delivery("taken", incoming), message)
    };
    (passage, Some((&properties.body, properties.body_type)))
}

/// Describes a delivery that cannot be translated to an MSMQ message.
pub(crate) fn refused_delivery(incoming: &IncomingMessage, reason: &str) -> TapDescription<'static> {
    (TapEvent { reason: Some(reason.to_owned()), ..delivery("refused", incoming) }, None)
}

fn delivery(outcome: &str, incoming: &IncomingMessage) -> TapEvent {
    TapEvent {
        outcome: outcome.to_owned(),
        foreign_id: incoming.message_id.clone(),
        exchange: Some(incoming.address.exchange.clone()),
        routing_key: Some(incoming.address.routing_key.clone()),
        redelivered: Some(incoming.redelivered),
        ..TapEvent::default()
    }
}

fn stored(outcome: &str, packet: &Bytes) -> TapEvent {
    let passage = TapEvent { outcome: outcome.to_owned(), ..TapEvent::default() };
    match StoredPacket::read(packet) {
        Ok(packet) => {
            let message = packet.message();
            let encryption_in = packet.was_encrypted().then(|| cipher_name(message.properties.encryption_algorithm));
            TapEvent { encryption_in, ..with_message(passage, message) }
        }
        Err(_) => TapEvent { message_id: pulled_id(packet).map(|id| id.to_string()), ..passage },
    }
}

fn with_message(passage: TapEvent, message: &UserMessage) -> TapEvent {
    TapEvent {
        message_id: Some(message.id().to_string()),
        queue: message.destination_text(),
        label: message.properties.label.as_ref().map(ToString::to_string).filter(|label| !label.is_empty()),
        signed: Some(message.is_signed()),
        ..passage
    }
}

fn cipher_of(message: &UserMessage) -> Option<String> {
    message.is_encrypted().then(|| cipher_name(message.properties.encryption_algorithm))
}

fn cipher_name(algorithm: u32) -> String {
    Cipher::from_calg(algorithm).map_or("unknown", Cipher::name).to_owned()
}

#[cfg(test)]
mod tests {
    use test_support::queued_packet::{QueueForm, stored as pulled};

    use super::*;

    #[test]
    fn a_pulled_message_is_described_as_far_as_it_is_readable() {
        let form = QueueForm::new(7, "hello").decrypted();
        let (event, _) = set_aside(&pulled("win01", 1, 1, &form.build()), "why");
        assert_eq!(
            (event.label, event.encryption_in.as_deref()),
            (Some(form.label.clone()), Some(Cipher::Aes256.name()))
        );
        let (event, _) = set_aside(&pulled("win01", 1, 1, &form.build()[..70]), "why");
        assert_eq!((event.message_id, event.label), (Some(form.id.to_string()), None));
    }
}
