//! Decodes the sections of an AMQP 1.0 message into the connector API's message type. The input is untrusted, so
//! nesting depth and the number of values are bounded.

use bytes::Bytes;
use connector_api::amqp10::{BodySections, EncodedValue, Section, code, correct_charset, id_text, seconds, value};
use connector_api::{Address, Headers, IncomingMessage, MAX_VALUES, Value};

use crate::encode::{LABEL, NESTED, TRANSACTION, TRANSACTION_PARTS, TRANSIENT};
use crate::message_form::expiry::ExpiryFields;
use crate::message_form::ids::{self, ID_TYPE};
use crate::message_form::{MessageForm, jms_names, text_body};

const DELIVERY_COUNT: &str = "x-delivery-count";
/// RabbitMQ's form of `x-death`, by which the bridge recognises a message that it has rejected.
const DEATHS: &str = "x-opt-deaths";

/// Decodes a message. Returns `None` if it is malformed or has more than [`MAX_VALUES`] headers.
pub(crate) fn incoming(payload: &Bytes, source: &str, form: MessageForm) -> Option<IncomingMessage> {
    let (dialect, rules) = (form.dialect, &form.dialect.messages);
    let address = Address { exchange: String::new(), routing_key: source.to_owned() };
    let mut message =
        IncomingMessage { durable: rules.is_durable_by_default, ..IncomingMessage::new(address, Bytes::new()) };
    let (mut rest, mut headers, mut body) = (&payload[..], Vec::new(), BodySections::default());
    let (mut expiry, mut id_type) = (ExpiryFields::default(), None);
    // RabbitMQ's classic queues keep no delivery count. Service Bus does not use first-acquirer.
    let mut was_acquired = false;
    let mut delivery_count = 0;
    while !rest.is_empty() {
        let before = rest;
        let (section, item) = EncodedValue::take_section(&mut rest)?;
        match section {
            Section::Header => {
                (was_acquired, delivery_count) = header(&mut message, &mut expiry, item.fields()?);
            }
            Section::Annotations => {
                let entries = item.entries()?;
                expiry.has_dead_letter_annotation |=
                    entries.iter().any(|(name, _)| Some(*name) == rules.expiry.dead_letter_annotation);
                // RabbitMQ clears first-acquirer on every dead-lettered message, which must not be mistaken for a
                // redelivery.
                was_acquired &= !expiry.has_dead_letter_annotation;
                headers.extend(annotations(&mut message, entries)?);
            }
            Section::Properties => id_type = properties(&mut message, &mut expiry, &item.fields()?, form),
            Section::ApplicationProperties => headers.extend(item.entries()?),
            _ => body.add(section, item, &before[..before.len() - rest.len()]),
        }
        if headers.len() > MAX_VALUES {
            return None;
        }
    }
    message.redelivered = delivery_count > 0 || was_acquired && dialect.marks_redeliveries;
    message.expiration = rules.expiry.time_left(expiry, source, form.clock);
    if body.finish(payload, &mut message) {
        if form.jms_text_messages { text_body::restore(&mut message) } else { correct_charset(&mut message) }
    }
    set_headers(&mut message, headers, id_type, form)?;
    // RabbitMQ's own annotation also counts the returns that were no failures.
    if delivery_count > 0 && message.headers.get(DELIVERY_COUNT).is_none() {
        message.headers.set(DELIVERY_COUNT, Value::Int(delivery_count.cast_signed()));
    }
    Some(message)
}

fn set_headers(
    message: &mut IncomingMessage,
    entries: Vec<(&str, EncodedValue<'_>)>,
    id_type: Option<&str>,
    form: MessageForm,
) -> Option<()> {
    // Reserve values for the subject, the transaction table and the type of the id.
    let mut room = MAX_VALUES.checked_sub(entries.len() + 2 + usize::from(id_type.is_some()))?;
    let (mut transaction, types) = (Headers::new(), form.property_types());
    for (name, item) in entries {
        let name = if form.has_jms_properties() { jms_names::to_header_name(name) } else { name.into() };
        let part = TRANSACTION_PARTS.iter().find(|(_, flat)| *flat == name);
        let mut convert = |item: EncodedValue<'_>| value(item, 1 + usize::from(part.is_some()), &mut room);
        let restored = types.and_then(|types| types.restore(&name, item.text()?, &mut convert));
        let value = restored.unwrap_or_else(|| convert(item));
        match part {
            Some((key, _)) => transaction.set(*key, value),
            None => message.headers.set(name.into_owned(), value),
        }
    }
    if !transaction.is_empty() {
        message.headers.set(TRANSACTION, Value::Table(transaction));
    }
    if let Some(id_type) = id_type
        && (message.reply_to.is_some() || message.headers.get("msmq-response-queue").is_some())
    {
        message.headers.set(ID_TYPE, Value::Text(id_type.to_owned()));
    }
    Some(())
}

/// Applies the header section. Returns whether another link may have acquired the message before, and its
/// delivery count.
fn header(message: &mut IncomingMessage, expiry: &mut ExpiryFields, fields: [EncodedValue<'_>; 5]) -> (bool, u64) {
    let [durable, priority, ttl, first_acquirer, delivery_count] = fields;
    if durable.code != code::NULL {
        message.durable = durable.is_true();
    }
    message.priority = priority.unsigned().and_then(|priority| priority.try_into().ok());
    expiry.ttl = ttl.unsigned();
    (!first_acquirer.is_true(), delivery_count.unsigned().unwrap_or(0))
}

/// Applies the message annotations and returns those that become headers. RabbitMQ converts 0-9-1 headers that begin
/// with `x-` to annotations.
fn annotations<'a>(
    message: &mut IncomingMessage,
    entries: Vec<(&'a str, EncodedValue<'a>)>,
) -> Option<Vec<(&'a str, EncodedValue<'a>)>> {
    let mut headers = Vec::new();
    for (name, item) in entries {
        match (name, item.text()) {
            (NESTED, _) => headers.extend(item.entries().filter(|_| headers.len() < MAX_VALUES)?),
            ("x-exchange", Some(text)) => text.clone_into(&mut message.address.exchange),
            ("x-routing-key", Some(text)) => text.clone_into(&mut message.address.routing_key),
            ("x-basic-type", Some(text)) => message.kind = Some(text.to_owned()),
            // The header cannot show this: clients and RabbitMQ also write `durable = false` where no mode was chosen.
            ("x-basic-delivery-mode", _) => message.is_transient = item.unsigned() == Some(TRANSIENT.into()),
            (DEATHS, _) => headers.push((name, item)),
            _ if name.starts_with("x-opt-") || name.starts_with("x-basic-") => {}
            _ => headers.push((name, item)),
        }
    }
    Some(headers)
}

/// Applies the properties section. Returns the type of the id that a reply must refer to, unless that is a string.
fn properties(
    message: &mut IncomingMessage,
    expiry: &mut ExpiryFields,
    fields: &[EncodedValue<'_>; 11],
    form: MessageForm,
) -> Option<&'static str> {
    let dialect = form.dialect;
    let [id, user, _to, subject, reply_to, correlation, content_type, encoding, expiry_time, creation, group] = *fields;
    let text = |item: EncodedValue<'_>| item.text().map(str::to_owned);
    message.message_id = id_text(id);
    message.correlation_id = id_text(correlation);
    message.user_id = str::from_utf8(user.data).ok().filter(|user| !user.is_empty()).map(str::to_owned);
    message.reply_to = reply_to.text().map(|address| dialect.name(address));
    message.content_type = text(content_type);
    message.content_encoding = text(encoding);
    message.timestamp = seconds(creation);
    message.app_id = text(group).filter(|_| dialect.messages.converts_to_amqp091);
    (expiry.expiry_time, expiry.creation_time) = (expiry_time.signed(), creation.signed());
    if let Some(subject) = text(subject) {
        message.headers.set(LABEL, Value::Text(subject));
    }
    ids::type_name(if message.correlation_id.as_ref().is_some_and(|id| !id.is_empty()) { correlation } else { id })
}
