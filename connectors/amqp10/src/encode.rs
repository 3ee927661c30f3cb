//! Encodes the connector API's message type as AMQP 1.0 sections.
//!
//! The library's types are not used: they omit priority 4 as the default, which RabbitMQ then presents to 0-9-1
//! consumers as no priority.

use bytes::{BufMut, Bytes};
use connector_api::{GROUP_ID, Message, Value};

use crate::dialect::BrokerDialect;
use crate::encoded_value::{Section, code};

pub(crate) const LABEL: &str = "msmq-label";
pub(crate) const TRANSACTION: &str = "msmq-transaction";
/// The entries of the transaction header's table, and the application properties that replace them.
pub(crate) const TRANSACTION_PARTS: [(&str, &str); 3] =
    [("index", "msmq-transaction-index"), ("first", "msmq-transaction-first"), ("last", "msmq-transaction-last")];
/// The annotation that carries headers whose types are not allowed in application properties.
pub(crate) const NESTED: &str = "x-opt-mqbridge-headers";
/// The exponent bias of IEEE 754 decimal64.
pub(crate) const EXPONENT_BIAS: u64 = 398;
pub(crate) const COEFFICIENT_BITS: u32 = 53;
const TRANSIENT: u8 = 1;

type HeaderEntry<'a> = (&'a str, &'a Value);

pub(crate) fn sections(message: &Message, to: &str, dialect: BrokerDialect, clock: fn() -> i64) -> Bytes {
    let body = message.body.bytes();
    let mut out = Writer(Vec::with_capacity(body.len() + 1024));
    out.section(Section::Header).compound(code::LIST32, 3, |out| {
        out.value(&Value::Bool(message.durable));
        out.fixed(code::UBYTE, &[message.priority]);
        match message.expiration.and_then(|ttl| u32::try_from(ttl).ok()) {
            Some(ttl) => out.fixed(code::UINT, &ttl.to_be_bytes()),
            None => out.null(),
        }
    });
    let (simple, nested) = split_headers(message);
    // RabbitMQ does not store the header section, so 0-9-1 consumers would see no delivery mode.
    let states_mode = dialect == BrokerDialect::RabbitMq && !message.durable;
    let annotations = usize::from(states_mode) + usize::from(!nested.is_empty());
    if annotations > 0 {
        out.section(Section::Annotations).compound(code::MAP32, 2 * annotations, |out| {
            if states_mode {
                out.variable(code::SYMBOL8, b"x-basic-delivery-mode");
                out.fixed(code::UBYTE, &[TRANSIENT]);
            }
            if !nested.is_empty() {
                out.variable(code::SYMBOL8, NESTED.as_bytes());
                out.map(&nested);
            }
        });
    }
    let header = |name| match message.headers.get(name) {
        Some(Value::Text(text)) => Some(text.as_str()),
        _ => None,
    };
    out.section(Section::Properties).compound(code::LIST32, 11, |out| {
        out.text(Some(&message.message_id));
        out.null(); // user-id
        out.text(Some(to));
        out.text(header(LABEL));
        out.text(message.reply_to.as_deref().map(|queue| dialect.node(queue)).as_deref());
        out.text(message.correlation_id.as_deref());
        out.variable(code::SYMBOL8, message.content_type.as_bytes());
        out.null(); // content-encoding
        out.time(message.expiration.map(|ttl| clock().saturating_add_unsigned(ttl)));
        out.time(message.timestamp.map(milliseconds));
        out.text(header(GROUP_ID));
    });
    if !simple.is_empty() {
        out.section(Section::ApplicationProperties).map(&simple);
    }
    out.section(Section::Data).variable(code::BINARY8, body);
    out.0.into()
}

/// Encodes a `GET` request for RabbitMQ's management node.
pub(crate) fn get(path: &str) -> Bytes {
    let mut out = Writer(Vec::new());
    let fields = [Some("request"), None, Some(path), Some("GET"), Some("$me")];
    out.section(Section::Properties).compound(code::LIST32, fields.len(), |out| {
        for field in fields {
            out.text(field);
        }
    });
    out.section(Section::Value).null();
    out.0.into()
}

/// Splits the headers into those that can be application properties and those that cannot.
fn split_headers(message: &Message) -> (Vec<HeaderEntry<'_>>, Vec<HeaderEntry<'_>>) {
    // RabbitMQ cannot convert a decimal to a 0-9-1 header.
    let is_simple = |value: &Value| !matches!(value, Value::Table(_) | Value::List(_) | Value::Decimal { .. });
    let (mut simple, mut nested) = (Vec::with_capacity(message.headers.len() + 2), Vec::new());
    for (name, value) in message.headers.iter().filter(|(name, _)| *name != GROUP_ID) {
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

fn milliseconds(seconds: u64) -> i64 {
    i64::try_from(seconds.saturating_mul(1000)).unwrap_or(i64::MAX)
}

struct Writer(Vec<u8>);

impl Writer {
    fn section(&mut self, section: Section) -> &mut Self {
        self.fixed(code::DESCRIBED, &[code::SMALL_ULONG, section as u8]);
        self
    }

    fn null(&mut self) {
        self.0.push(code::NULL);
    }

    fn fixed(&mut self, code: u8, data: &[u8]) {
        self.0.push(code);
        self.0.put_slice(data);
    }

    fn variable(&mut self, narrow: u8, data: &[u8]) {
        match u8::try_from(data.len()) {
            Ok(length) => self.fixed(narrow, &[length]),
            Err(_) => self.fixed(narrow | code::WIDE, &(data.len() as u32).to_be_bytes()),
        }
        self.0.put_slice(data);
    }

    fn text(&mut self, text: Option<&str>) {
        match text {
            Some(text) => self.variable(code::STRING8, text.as_bytes()),
            None => self.null(),
        }
    }

    fn time(&mut self, milliseconds: Option<i64>) {
        match milliseconds {
            Some(time) => self.fixed(code::TIMESTAMP, &time.to_be_bytes()),
            None => self.null(),
        }
    }

    fn compound(&mut self, code: u8, count: usize, fill: impl FnOnce(&mut Self)) {
        self.fixed(code, &[0; 4]);
        let start = self.0.len();
        self.0.put_u32(count as u32);
        fill(self);
        let size = (self.0.len() - start) as u32;
        self.0[start - 4..start].copy_from_slice(&size.to_be_bytes());
    }

    fn map(&mut self, entries: &[HeaderEntry<'_>]) {
        self.compound(code::MAP32, 2 * entries.len(), |out| {
            for (name, value) in entries {
                out.text(Some(name));
                out.value(value);
            }
        });
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::Null => self.null(),
            Value::Bool(value) => self.0.push(if *value { code::TRUE } else { code::FALSE }),
            Value::Int(value) => self.fixed(code::LONG, &value.to_be_bytes()),
            Value::Float(value) => self.fixed(code::DOUBLE, &value.to_be_bytes()),
            Value::Text(text) => self.text(Some(text)),
            Value::Bytes(bytes) => self.variable(code::BINARY8, bytes),
            Value::Timestamp(seconds) => self.time(Some(milliseconds(*seconds))),
            Value::Decimal { scale, unscaled } => {
                let bits = (EXPONENT_BIAS - u64::from(*scale)) << COEFFICIENT_BITS | u64::from(*unscaled);
                self.fixed(code::DECIMAL64, &bits.to_be_bytes());
            }
            Value::Table(table) => self.map(&table.iter().collect::<Vec<_>>()),
            Value::List(values) => self.compound(code::LIST32, values.len(), |out| {
                for value in values {
                    out.value(value);
                }
            }),
        }
    }
}
