//! Packs AMQP properties and headers into an MSMQ extension.

use connector_api::{IncomingMessage, Value};
use msmq::wire::{FormatName, MessageId, QueueField, UserMessage};

use super::addresses::{AddressTranslator, Towards, format_name};
use super::dialect::{self, Dialect, is_own, keys};
use super::unpacking::{OMITTED, as_published, is_free, is_name};
use super::{FrameworkHeaders, read, rebus, trace_context, write};
use crate::bridge::routes::replies::endpoints::Endpoints;
use crate::bridge::translate::carried::render;
use crate::bridge::translate::to_msmq::header_values::integer;
use crate::config::Framework;

/// Header that only routes from MSMQ set. It distinguishes a returning message from one that originated at the broker.
const FROM_MSMQ: &str = "msmq-source-machine";

/// Applies `to.pack` to one delivery.
pub(in crate::bridge::translate) struct Packer<'a> {
    pub(in crate::bridge::translate) incoming: &'a IncomingMessage,
    pub(in crate::bridge::translate) framework: Framework,
    pub(in crate::bridge::translate) route: &'a str,
    /// Present with `to.translate_addresses`.
    pub(in crate::bridge::translate) endpoints: Option<&'a Endpoints>,
    /// Whether the message passes with its sender's signature, so that only its extension may change.
    pub(in crate::bridge::translate) is_signed: bool,
    /// The ID for a message that is a changed copy of another.
    pub(in crate::bridge::translate) fresh: MessageId,
}

impl Packer<'_> {
    /// Writes the delivery's current headers into `message`, which has the fields of the `msmq-…` headers. Its extension
    /// stays byte for byte unless the headers differ from it.
    pub(in crate::bridge::translate) fn pack(&self, message: &mut UserMessage) {
        let (framework, properties) = (self.framework, &message.properties);
        let has_own = |headers: &FrameworkHeaders| headers.iter().any(|(key, _)| is_own(framework, key));
        let free = self.incoming.headers.iter().filter(|(name, _)| is_free(name));
        let before = read(framework, &properties.extension).ok().filter(has_own).unwrap_or_default();
        let current: FrameworkHeaders =
            free.map(|(name, value)| (name.to_owned(), text(value, before.get(name)))).collect();
        if before.is_empty() && !properties.extension.is_empty() && !has_own(&current) {
            // The extension is not the framework's, and neither is the message.
            return;
        }
        let published = as_published(framework, before.clone(), properties.app_specific);
        let mut headers = self.merged(&before, &published, &current);
        let dialect = Dialect::of(framework, &headers, self.incoming.content_type.as_deref());
        if let Some(endpoints) = self.endpoints {
            let towards = Towards::Msmq(self.incoming.message_id.as_deref());
            let translator = AddressTranslator { endpoints, dialect, towards, route: Some(self.route) };
            self.translate_addresses(&translator, &mut headers, &before, message);
        }
        let is_changed = headers != before;
        if is_changed || before.is_empty() {
            trace_context::add_own_header(dialect, &mut headers, &published);
            self.complete(dialect, &mut headers, message.properties.correlation_id);
            if !headers.is_empty() {
                message.properties.extension = write(framework, &headers).into();
            }
        }
        if self.is_signed {
            return;
        }
        // Without the extension that was too long, a change cannot be detected.
        let is_comparable = self.is_from_msmq() && self.incoming.headers.get("msmq-extension-omitted").is_none();
        let is_copy = is_changed && is_comparable && has_own(&current);
        if is_copy {
            // A machine that has seen the original's ID would drop the copy as a duplicate.
            (message.user.source_queue_manager, message.user.message_id) = (self.fresh.source, self.fresh.ordinal);
        }
        if dialect == Dialect::NServiceBus {
            self.set_native_fields(&headers, is_copy, message);
        }
    }

    /// Applies the current headers to those of the extension. `published` is how a route from MSMQ unpacks them.
    fn merged(
        &self,
        before: &FrameworkHeaders,
        published: &FrameworkHeaders,
        current: &FrameworkHeaders,
    ) -> FrameworkHeaders {
        // A missing header has been removed only if the consumer ever saw it.
        let omitted = integer(&self.incoming.headers, OMITTED).map(Option::unwrap_or_default);
        let saw_all = omitted
            .is_ok_and(|omitted| omitted as usize <= before.iter().filter(|(key, _)| !is_name(key)).count())
            && before.iter().any(|(key, _)| is_own(self.framework, key) && current.get(key).is_some());
        let kept = before.iter().filter(|(key, _)| !saw_all || !is_name(key) || current.get(key).is_some());
        let changed = current.iter().filter(|(key, value)| published.get(key) != Some(value));
        kept.chain(changed).map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    fn translate_addresses(
        &self,
        translator: &AddressTranslator<'_>,
        headers: &mut FrameworkHeaders,
        before: &FrameworkHeaders,
        message: &mut UserMessage,
    ) {
        translator.headers(headers, before);
        // A publisher without a framework has only the property.
        if let Some(key) = translator.dialect.reply_header().filter(|key| headers.get(key).is_none())
            && let Some(reply_to) = self.incoming.reply_to.as_deref().filter(|_| !self.is_from_msmq())
            && reply_to.parse::<FormatName>().is_err()
            && let Some(address) = translator.address("reply-to", reply_to)
        {
            headers.set(key, address);
        }
        let (body, body_type) = (&message.properties.body, message.properties.body_type);
        if let Some(body) = translator.body(headers, (!self.is_signed).then_some(body.as_ref())) {
            message.properties.set_body(body.into(), body_type);
        }
    }

    /// Adds the headers that the framework expects. If the message did not come from MSMQ, its properties fill in
    /// missing ones. `native` is its MSMQ correlation ID.
    fn complete(&self, dialect: Dialect, headers: &mut FrameworkHeaders, native: [u8; MessageId::SIZE]) {
        let (incoming, keys) = (self.incoming, keys(self.framework));
        if !self.is_from_msmq() {
            // MassTransit 2 selects its serializer by the exact text.
            let media_type = incoming.content_type.as_deref().and_then(|full| full.split(';').next());
            for (key, property) in [
                (keys.message_id, incoming.message_id.as_deref()),
                (keys.correlation_id, incoming.correlation_id.as_deref()),
                (keys.content_type, incoming.content_type.as_deref()),
                (keys.kind, incoming.kind.as_deref()),
                (rebus::CONTENT_TYPE, media_type.filter(|_| dialect == Dialect::MassTransit)),
            ] {
                if let Some(property) = property {
                    headers.complete(key, property);
                }
            }
        }
        if dialect == Dialect::NServiceBus && !headers.is_empty() {
            let is_set = native != [0; MessageId::SIZE];
            let id = if is_set { MessageId::from_wire(native).to_string() } else { String::new() };
            headers.complete("CorrId", &id);
        }
    }

    /// Sets the fields in which the MSMQ transport of `NServiceBus` repeats two headers. In a copy, the `msmq-…` headers
    /// describe the original.
    fn set_native_fields(&self, headers: &FrameworkHeaders, is_copy: bool, message: &mut UserMessage) {
        let app_specific = &mut message.properties.app_specific;
        let follows_intent = match self.incoming.headers.get("msmq-app-specific") {
            None | Some(Value::Null) => is_copy || !self.is_from_msmq(),
            Some(_) => is_copy && dialect::is_intent(*app_specific),
        };
        if follows_intent && let Some(intent) = dialect::intent(headers) {
            *app_specific = intent;
        }
        if (is_copy || self.endpoints.is_some() && !self.is_from_msmq())
            && let Some(queue) = Dialect::NServiceBus.reply_header().and_then(|key| format_name(headers.get(key)?))
            && let Some(field) = QueueField::naming(&queue, message.user.queue_manager_address)
        {
            message.user.response = field;
        }
    }

    fn is_from_msmq(&self) -> bool {
        self.incoming.headers.get(FROM_MSMQ).is_some()
    }
}

/// Converts a header value to a string, the only type that frameworks support. Other types become JSON, as with
/// `carry_headers`. `before` is the header's value in the extension.
fn text(value: &Value, before: Option<&str>) -> String {
    match value {
        Value::Text(text) => text.clone(),
        // RabbitMQ converts long AMQP 0-9-1 strings to binary for AMQP 1.0, which is not a change.
        Value::Bytes(bytes) if let Some(before) = before.filter(|before| bytes == before.as_bytes()) => {
            before.to_owned()
        }
        Value::Null => String::new(),
        other => render(other).to_string(),
    }
}
