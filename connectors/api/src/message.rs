use std::borrow::Cow;
use std::fmt;

use bytes::Bytes;

/// The header that names the group of a [`Message`]. Brokers with message groups use it as the group id.
pub const GROUP_ID: &str = "msmq-group-id";

/// The header that gives the type of a [`Message`]. A connector publishes it as the broker's property for types.
pub const MESSAGE_TYPE: &str = "msmq-message-type";

/// The header that marks a [`Message`] as having no priority. A connector publishes neither it nor the priority.
pub const NO_PRIORITY: &str = "msmq-no-priority";

/// A message to publish, in the form that all connectors share.
#[derive(Clone, Debug, PartialEq)]
pub struct Message {
    /// The destination.
    pub address: Address,
    /// The id by which a consumer detects duplicates; always set.
    pub message_id: String,
    /// The id of the message that this one replies to.
    pub correlation_id: Option<String>,
    /// The broker address for replies.
    pub reply_to: Option<String>,
    /// Seconds since 1970 (UTC).
    pub timestamp: Option<u64>,
    /// The priority, from 0 to 7.
    pub priority: u8,
    /// Whether the message survives a broker restart.
    pub durable: bool,
    /// The time to live in milliseconds; `None` if the message never expires.
    pub expiration: Option<u64>,
    /// MIME type of the body.
    pub content_type: String,
    /// The charset of a text, for clients such as Spring AMQP and kombu, which do not look for it in the content type.
    pub content_encoding: Option<String>,
    /// The application headers.
    pub headers: Headers,
    /// The body.
    pub body: Body,
}

/// A destination in the broker: exchange and routing key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The exchange; empty for the default one.
    pub exchange: String,
    /// The routing key.
    pub routing_key: String,
}

/// A message body: plain, or still encrypted for its receiver.
#[derive(Clone, PartialEq, Eq)]
pub enum Body {
    /// The application's bytes, or a self-contained form of them such as a JWE.
    Clear(Bytes),
    /// Ciphertext that was not decrypted on the way, with the parameters that its receiver needs to decrypt it.
    Sealed {
        /// The encrypted body, as received.
        ciphertext: Bytes,
        /// The symmetric key, encrypted for the receiver (SIMPLEBLOB).
        encrypted_key: Bytes,
        /// The cipher's `CALG_*` identifier.
        algorithm: u32,
        /// The name of the cryptographic provider, if the sender gave one.
        provider: Option<String>,
    },
}

impl Body {
    /// Returns the payload to publish.
    pub const fn bytes(&self) -> &Bytes {
        match self {
            Self::Clear(bytes) | Self::Sealed { ciphertext: bytes, .. } => bytes,
        }
    }

    /// Consumes the body and returns the payload to publish.
    pub fn into_bytes(self) -> Bytes {
        match self {
            Self::Clear(bytes) | Self::Sealed { ciphertext: bytes, .. } => bytes,
        }
    }
}

/// Prints only the size, never the content.
impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self {
            Self::Clear(_) => "Clear",
            Self::Sealed { .. } => "Sealed",
        };
        write!(f, "{kind}({} bytes)", self.bytes().len())
    }
}

/// Message headers in insertion order, with unique names. Static names are not allocated.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Headers(Vec<(Cow<'static, str>, Value)>);

/// The value of a header.
#[derive(Clone, PartialEq)]
pub enum Value {
    /// A boolean.
    Bool(bool),
    /// An integer.
    Int(i64),
    /// A string.
    Text(String),
    /// A byte array.
    Bytes(Bytes),
    /// A nested table.
    Table(Headers),
    /// A null value, which is distinct from an absent header.
    Null,
    /// A floating-point number.
    Float(f64),
    /// A decimal number: `unscaled` divided by ten to the power of `scale`.
    Decimal {
        /// The number of digits after the decimal point.
        scale: u8,
        /// The value without the decimal point.
        unscaled: u32,
    },
    /// Seconds since 1970 (UTC).
    Timestamp(u64),
    /// A list of values, which may have different types.
    List(Vec<Value>),
}

/// Prints only the length of byte arrays.
impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bool(value) => value.fmt(f),
            Self::Int(value) => value.fmt(f),
            Self::Text(value) => value.fmt(f),
            Self::Bytes(value) => write!(f, "{} bytes", value.len()),
            Self::Table(value) => value.fmt(f),
            Self::Null => f.write_str("null"),
            Self::Float(value) => value.fmt(f),
            Self::Decimal { scale, unscaled } => write!(f, "{unscaled}e-{scale}"),
            Self::Timestamp(seconds) => write!(f, "{seconds} s"),
            Self::List(values) => values.fmt(f),
        }
    }
}

impl Value {
    /// Returns the encoded size in an AMQP 0-9-1 table, without the type tag.
    pub fn table_size(&self) -> usize {
        match self {
            Self::Bool(_) => 1,
            Self::Int(_) | Self::Float(_) | Self::Timestamp(_) => 8,
            Self::Text(text) => 4 + text.len(),
            Self::Bytes(bytes) => 4 + bytes.len(),
            Self::Table(headers) => 4 + headers.table_size(),
            Self::Null => 0,
            Self::Decimal { .. } => 1 + 4,
            Self::List(values) => 4 + values.iter().map(|value| 1 /* type */ + value.table_size()).sum::<usize>(),
        }
    }
}

impl Headers {
    /// Creates an empty set of headers.
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Creates an empty table with memory for this many headers.
    pub fn with_capacity(capacity: usize) -> Self {
        Self(Vec::with_capacity(capacity))
    }

    /// Sets a header, replacing any with the same name.
    pub fn set(&mut self, name: impl Into<Cow<'static, str>>, value: Value) {
        let name = name.into();
        match self.0.iter_mut().find(|(present, _)| *present == name) {
            Some((_, slot)) => *slot = value,
            None => self.0.push((name, value)),
        }
    }

    /// Returns the value of the named header.
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.0.iter().find(|(present, _)| *present == name).map(|(_, value)| value)
    }

    /// Removes the named header, and returns its value.
    pub fn remove(&mut self, name: &str) -> Option<Value> {
        let index = self.0.iter().position(|(present, _)| *present == name)?;
        Some(self.0.remove(index).1)
    }

    /// Returns the number of headers.
    pub const fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether there are no headers.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the encoded size as an AMQP 0-9-1 table (section 4.2.5.5), without the four-byte length. The table must
    /// fit into one frame, so code that adds headers needs to check this.
    pub fn table_size(&self) -> usize {
        self.iter().map(|(name, value)| 1 /* length */ + name.len() + 1 /* type */ + value.table_size()).sum()
    }

    /// Iterates over the headers in insertion order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.0.iter().map(|(name, value)| (&**name, value))
    }
}

/// If a name occurs several times, the last value wins.
impl FromIterator<(Cow<'static, str>, Value)> for Headers {
    fn from_iter<T: IntoIterator<Item = (Cow<'static, str>, Value)>>(entries: T) -> Self {
        let mut headers = Self::new();
        let mut is_sorted = true;
        for (name, value) in entries {
            is_sorted = is_sorted && headers.0.last().is_none_or(|(last, _)| *last < name);
            // While the input is sorted, a name cannot be a duplicate.
            if is_sorted { headers.0.push((name, value)) } else { headers.set(name, value) }
        }
        headers
    }
}

impl IntoIterator for Headers {
    type Item = (Cow<'static, str>, Value);
    type IntoIter = std::vec::IntoIter<Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}
