//! Messages received from a broker, and their settlement.

use std::fmt;

use bytes::Bytes;

use crate::{Address, Headers};

/// A message as received from the broker. Untrusted: the publisher chose every property, and none is validated.
#[derive(Clone, PartialEq)]
pub struct IncomingMessage {
    /// The exchange and routing key that it was published with; not the queue it was consumed from.
    pub address: Address,
    /// The id by which a consumer detects duplicates, if the sender set one.
    pub message_id: Option<String>,
    /// The id of the message that this one replies to.
    pub correlation_id: Option<String>,
    /// The broker address for replies.
    pub reply_to: Option<String>,
    /// Seconds since 1970 (UTC).
    pub timestamp: Option<u64>,
    /// The priority, from 0 to 255. Brokers support a smaller range.
    pub priority: Option<u8>,
    /// Whether the message survives a broker restart.
    pub durable: bool,
    /// Whether its publisher has stated the transient delivery mode. Many clients state no mode at all.
    pub is_transient: bool,
    /// The time to live in milliseconds, counted from its arrival at the broker. `None` if absent or not a number.
    pub expiration: Option<u64>,
    /// MIME type of the body.
    pub content_type: Option<String>,
    /// The encoding applied to the body, such as `gzip`.
    pub content_encoding: Option<String>,
    /// The application-defined message type (AMQP `type`).
    pub kind: Option<String>,
    /// The application that sent the message.
    pub app_id: Option<String>,
    /// The user who sent the message. RabbitMQ checks it against the sender's login.
    pub user_id: Option<String>,
    /// The application headers.
    pub headers: Headers,
    /// Whether the message may have been delivered before, to this bridge or to another consumer.
    pub redelivered: bool,
    /// The body.
    pub body: Bytes,
}

/// The maximum nesting depth of tables and lists in the headers of an [`IncomingMessage`] message, which makes recursion over
/// them safe. A deeper one is passed on in encoded form as [`Value::Bytes`](crate::Value::Bytes).
pub const MAX_DEPTH: usize = 16;

/// The maximum number of values in the headers of an [`IncomingMessage`] message, including nested ones. It bounds memory,
/// because one byte on the wire can decode to forty. The table or list that exceeds the limit, and those after it, are
/// passed on as [`Value::Bytes`](crate::Value::Bytes).
pub const MAX_VALUES: usize = 4096;

impl IncomingMessage {
    /// Creates a durable message with this body and no properties.
    pub const fn new(address: Address, body: Bytes) -> Self {
        Self {
            address,
            message_id: None,
            correlation_id: None,
            reply_to: None,
            timestamp: None,
            priority: None,
            durable: true,
            is_transient: false,
            expiration: None,
            content_type: None,
            content_encoding: None,
            kind: None,
            app_id: None,
            user_id: None,
            headers: Headers::new(),
            redelivered: false,
            body,
        }
    }
}

/// Prints the fields that identify the message, and only the sizes of headers and body.
impl fmt::Debug for IncomingMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IncomingMessage")
            .field("address", &self.address)
            .field("message_id", &self.message_id)
            .field("correlation_id", &self.correlation_id)
            .field("redelivered", &self.redelivered)
            .field("headers", &self.headers.len())
            .field("body", &format_args!("{} bytes", self.body.len()))
            .finish_non_exhaustive()
    }
}

/// A received message and the receipt that settles it. Until it is settled, the broker reserves the message for this
/// bridge, and it counts against [`InletOptions::prefetch`](crate::InletOptions::prefetch).
///
/// The two parts can be moved separately. Dropping the receipt requeues the message.
#[derive(Debug)]
pub struct Delivery {
    /// The message.
    pub message: IncomingMessage,
    /// The handle that settles the message.
    pub receipt: Receipt,
}

impl Delivery {
    /// See [`Receipt::accept`].
    pub fn accept(self) {
        self.receipt.accept();
    }

    /// See [`Receipt::refuse`].
    pub fn refuse(self) {
        self.receipt.refuse();
    }

    /// See [`Receipt::requeue`].
    pub fn requeue(self) {
        self.receipt.requeue();
    }
}

/// Settles one delivery exactly once. Receipts may be used in any order and from any thread, with or without a runtime,
/// and never block.
///
/// The broker does not confirm a settlement. If the inlet or its connection is lost before the settlement arrives, the
/// broker redelivers even an accepted message, so the caller must detect duplicates.
///
/// Dropping a receipt is the same as [`requeue`](Self::requeue).
pub struct Receipt(Option<SettleCallback>);

type SettleCallback = Box<dyn FnOnce(Disposition, Option<&str>) + Send + Sync>;

impl Receipt {
    /// Creates a receipt, for connector implementations. `settle` is called once; it must not block, and must do
    /// nothing if the inlet no longer owns the delivery.
    pub fn new(settle: impl FnOnce(Disposition) + Send + Sync + 'static) -> Self {
        Self::with_reason(|disposition, _| settle(disposition))
    }

    /// Like [`new`](Self::new), for a broker that records why a message was refused.
    pub fn with_reason(settle: impl FnOnce(Disposition, Option<&str>) + Send + Sync + 'static) -> Self {
        Self(Some(Box::new(settle)))
    }

    /// Acknowledges the message: the bridge is now responsible for it, and the broker removes it.
    pub fn accept(self) {
        self.settle(Disposition::Accept, None);
    }

    /// Rejects the message permanently. The broker dead-letters it, or drops it if the queue has no dead-letter target.
    pub fn refuse(self) {
        self.settle(Disposition::Refuse, None);
    }

    /// Like [`refuse`](Self::refuse). The reason may be stored with the dead letter.
    pub fn refuse_because(self, reason: &str) {
        self.settle(Disposition::Refuse, Some(reason));
    }

    /// Returns the message to the queue. It is delivered again, possibly at once, and marked
    /// [`redelivered`](IncomingMessage::redelivered).
    pub fn requeue(self) {
        self.settle(Disposition::Requeue, None);
    }

    fn settle(mut self, disposition: Disposition, reason: Option<&str>) {
        if let Some(settle) = self.0.take() {
            settle(disposition, reason);
        }
    }
}

impl Drop for Receipt {
    fn drop(&mut self) {
        if let Some(settle) = self.0.take() {
            settle(Disposition::Requeue, None);
        }
    }
}

impl fmt::Debug for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Receipt")
    }
}

/// The outcome with which a delivery is settled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disposition {
    /// See [`Receipt::accept`].
    Accept,
    /// See [`Receipt::refuse`].
    Refuse,
    /// See [`Receipt::requeue`].
    Requeue,
}
