//! Encodes the connector API's message type as AMQP 1.0 sections.
//!
//! The library's types are not used: they omit priority 4 as the default, which RabbitMQ then presents to 0-9-1
//! consumers as no priority.

use std::borrow::Cow;

use bytes::Bytes;
use connector_api::amqp10::{Section, code};
use connector_api::{DeliveryError, GROUP_ID, MESSAGE_TYPE, Message, NO_PRIORITY, Value};

use crate::message_form::ids::{self, ID_TYPE};
use crate::message_form::property_values::PropertyTypes;
use crate::message_form::text_body::{JmsBody, is_false_text, jms_body};
use crate::message_form::{MessageForm, expiry, jms_names};
use crate::writer::{HeaderEntry, Writer, milliseconds};

pub(crate) const LABEL: &str = "msmq-label";
pub(crate) const TRANSACTION: &str = "msmq-transaction";
/// The entries of the transaction header's table, and the application properties that replace them.
pub(crate) const TRANSACTION_PARTS: [(&str, &str); 3] =
    [("index", "msmq-transaction-index"), ("first", "msmq-transaction-first"), ("last", "msmq-transaction-last")];
/// The annotation that carries headers whose types are not allowed in application properties.
pub(crate) const NESTED: &str = "x-opt-mqbridge-headers";
pub(crate) const TRANSIENT: u8 = 1;
const JMS_BYTES_MESSAGE: u8 = 3;

pub(crate) fn sections(message: &Message, to: &str, form: MessageForm) -> Result<Bytes, DeliveryError> {
    let MessageForm { dialect, clock, .. } = form;
    let rules = &dialect.messages;
    let mut out = Writer(Vec::with_capacity(message.body.bytes().len() + 1024));
    out.section(Section::Header).compound(code::LIST32, 3, |out| {
        out.value(&Value::Bool(message.durable));
        match message.headers.get(NO_PRIORITY) {
            Some(_) => out.null(),
            None => out.fixed(code::UBYTE, &[message.priority]),
        }
        match message.expiration.and_then(|limit| rules.expiry.ttl(limit)) {
            Some(ttl) => out.fixed(code::UINT, &ttl.to_be_bytes()),
            None => out.null(),
        }
    });
    let (mut simple, mut nested) = split_headers(message);
    let property_types = form.property_types();
    if property_types.is_some() {
        simple.append(&mut nested);
    }
    // RabbitMQ does not store the header section, so 0-9-1 consumers would see no delivery mode.
    let states_mode = rules.converts_to_amqp091 && !message.durable;
    let states_bytes = rules.marks_false_text && is_false_text(message);
    let header = |name| match message.headers.get(name) {
        Some(Value::Text(text)) => Some(text.as_str()),
        _ => None,
    };
    // RabbitMQ gives 0-9-1 consumers an annotation as the type. JMS and Service Bus use the subject.
    let basic_type = header(MESSAGE_TYPE).filter(|_| rules.converts_to_amqp091);
    let annotations = [states_mode, states_bytes, basic_type.is_some(), !nested.is_empty()];
    let annotations = annotations.into_iter().filter(|is_present| *is_present).count();
    if annotations > 0 {
        out.section(Section::Annotations).compound(code::MAP32, 2 * annotations, |out| {
            if states_mode {
                out.variable(code::SYMBOL8, b"x-basic-delivery-mode");
                out.fixed(code::UBYTE, &[TRANSIENT]);
            }
            if let Some(kind) = basic_type {
                out.variable(code::SYMBOL8, b"x-basic-type");
                out.text(Some(kind));
            }
            if states_bytes {
                out.variable(code::SYMBOL8, b"x-opt-jms-msg-type");
                out.fixed(code::BYTE, &[JMS_BYTES_MESSAGE]);
            }
            if !nested.is_empty() {
                out.variable(code::SYMBOL8, NESTED.as_bytes());
                out.map(&nested);
            }
        });
    }
    out.section(Section::Properties).compound(code::LIST32, 11, |out| {
        out.text(Some(&message.message_id));
        out.null(); // user-id
        out.text(Some(to));
        out.text(header(MESSAGE_TYPE).filter(|_| basic_type.is_none()).or(header(LABEL)));
        out.text(message.reply_to.as_deref().map(|queue| dialect.node(queue)).as_deref());
        match &message.correlation_id {
            Some(id) => ids::write(out, id, header(ID_TYPE), rules),
            None => out.null(),
        }
        out.variable(code::SYMBOL8, message.content_type.as_bytes());
        match &message.content_encoding {
            Some(charset) => out.variable(code::SYMBOL8, charset.as_bytes()),
            None => out.null(),
        }
        out.time(message.expiration.map(|ttl| expiry::expiry_time(ttl, clock())));
        out.time(message.timestamp.map(milliseconds));
        out.text(header(GROUP_ID));
    });
    match property_types {
        _ if simple.is_empty() => {}
        Some(types) => adapted_properties(&mut out, &simple, types, form)?,
        None => out.section(Section::ApplicationProperties).map(&simple),
    }
    if let Some(limits) = &rules.limits {
        limits.check_ids(&message.message_id, header(GROUP_ID))?;
        limits.check_all_properties(out.0.len())?;
    }
    body(&mut out, message, form);
    Ok(out.0.into())
}

/// Writes the application properties with the names and types that the broker or its clients allow.
fn adapted_properties(
    out: &mut Writer,
    headers: &[HeaderEntry<'_>],
    types: PropertyTypes,
    form: MessageForm,
) -> Result<(), DeliveryError> {
    let mut properties = Vec::with_capacity(headers.len());
    for &(name, value) in headers {
        let value = types.adapt(name, value);
        let name = if form.has_jms_properties() { Cow::Owned(jms_names::to_identifier(name)) } else { name.into() };
        if let Some(limits) = &form.dialect.messages.limits {
            limits.check_property(&name, &value)?;
        }
        properties.push((name, value));
    }
    let entries: Vec<_> = properties.iter().map(|(name, value)| (&**name, &**value)).collect();
    out.section(Section::ApplicationProperties).map(&entries);
    Ok(())
}

fn body(out: &mut Writer, message: &Message, form: MessageForm) {
    let body = if form.jms_text_messages { jms_body(message) } else { JmsBody::Data };
    let section = match body {
        JmsBody::String(text) => return out.section(Section::Value).text(Some(&text)),
        JmsBody::Data if !form.dialect.messages.needs_value_body => Section::Data,
        JmsBody::Data | JmsBody::BinaryValue => Section::Value,
    };
    out.section(section).variable(code::BINARY8, message.body.bytes());
}

/// Splits the headers into those that can be application properties and those that cannot.
fn split_headers(message: &Message) -> (Vec<HeaderEntry<'_>>, Vec<HeaderEntry<'_>>) {
    // RabbitMQ cannot convert a decimal to a 0-9-1 header.
    let is_simple = |value: &Value| !matches!(value, Value::Table(_) | Value::List(_) | Value::Decimal { .. });
    let (mut simple, mut nested) = (Vec::with_capacity(message.headers.len() + 2), Vec::new());
    for (name, value) in
        message.headers.iter().filter(|(name, _)| !matches!(*name, GROUP_ID | ID_TYPE | MESSAGE_TYPE | NO_PRIORITY))
    {
        if let (TRANSACTION, Value::Table(table)) = (name, value) {
            let parts = TRANSACTION_PARTS.into_iter().filter_map(|(key, flat)| Some((flat, table.get(key)?)));
            if parts.clone().filter(|part| is_simple(part.1)).count() == table.len() {
                simple.extend(parts);
                continue;
            }
        }
        if is_simple(value) { simple.push((name, value)) } else { nested.push((name, value)) }
    }
    (simple, nested)
}
