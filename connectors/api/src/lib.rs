//! The contract between the bridge and its connectors to message brokers.
//!
//! A [`Connector`] is one configured broker, such as a RabbitMQ cluster. An [`Outlet`] publishes messages and reports
//! for each one when the broker has accepted it. An [`Inlet`] consumes messages, and the broker keeps each one until
//! the bridge has accepted it. Connectors know nothing about MSMQ: the bridge translates.
//!
//! [`memory`] is an in-process broker with fault injection, for testing code that uses a connector. [`conformance`]
//! checks any connector against this contract; `connectors/README.md` explains how to write one.
//!
//! Connectors share their URI type ([`BrokerUri`]), their settings ([`BrokerConfig`]) and their retry policy
//! ([`reconnect`]). [`SharedCredentials`] lets them pick up a rotated password, and a [`Reporter`] logs their
//! connection events. Every failure that an operator may have to act on is a [`Fault`].

pub mod amqp10;
mod broker;
pub mod conformance;
mod credentials;
mod fault;
mod incoming;
pub mod memory;
mod message;
pub mod reconnect;
mod reporter;
mod secret;
mod token;
mod topology;
mod uri;

use std::fmt;
use std::time::Duration;

pub use broker::{BrokerConfig, ClientCertificate, TlsFiles};
use bytes::Bytes;
pub use credentials::{CredentialSource, Credentials, ReloadError, SharedCredentials};
pub use fault::{Description, Fault, FaultKind};
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, FuturesOrdered};
use futures_util::{FutureExt, StreamExt};
pub use incoming::{Delivery, Disposition, IncomingMessage, MAX_DEPTH, MAX_VALUES, Receipt};
pub use message::{Address, Body, GROUP_ID, Headers, MESSAGE_TYPE, Message, NO_PRIORITY, Value};
pub use reporter::Reporter;
pub use secret::Secret;
use tokio::sync::watch;
pub use topology::QueueDeclaration;
pub use uri::{BrokerUri, Mechanism, UriError};

/// A client for one configured broker or cluster.
pub trait Connector: Send + Sync + fmt::Debug {
    /// Returns the connector's name in the configuration.
    fn name(&self) -> &str;

    /// Starts the outlets' connection if necessary and subscribes to its status. An unreachable broker is a status, not
    /// an error. Inlets have their own connection wherever one that is [`Blocked`](Status::Blocked) for publishing
    /// could also block consuming.
    fn status(&self) -> watch::Receiver<Status>;

    /// Starts the inlets' connection if necessary and subscribes to its status. Only this method and
    /// [`inlet`](Self::inlet) open that connection, so a bridge that consumes nothing has none. `Up` refers to the
    /// broker; problems with a queue are reported by its inlet.
    fn inlet_status(&self) -> watch::Receiver<Status>;

    /// Gives the connector a way to read its credentials again after a failed attempt to connect. Called at most once,
    /// before the first connection. By default the source is ignored.
    fn set_credential_source(&self, source: CredentialSource) {
        drop(source);
    }

    /// Notifies the connector that a route starts or restarts, possibly with a changed configuration. Resets the
    /// route's failure history and backoff. Does nothing by default.
    fn begin(&self, route: &str) {
        let _ = route;
    }

    /// Makes the connector create the missing parts of `queues` before each outlet or inlet of the route opens, until
    /// the route [restarts](Self::begin). Existing exchanges and queues are not changed. While something cannot be
    /// created, the route is [held up](Self::held_up). Returns `false`, the default, if the connector cannot declare.
    fn declare(&self, route: &str, queues: Vec<QueueDeclaration>) -> bool {
        let _ = (route, queues);
        false
    }

    /// Returns whether the first queue that the route [declares](Self::declare) was as the connector creates it, with
    /// its dead letters, when the route's outlet last opened. By default it is not.
    fn keeps_expired(&self, route: &str) -> bool {
        let _ = route;
        false
    }

    /// Notifies the connector that the route puts values from messages into its routing keys, until it
    /// [restarts](Self::begin). `example` is such a key with harmless values. The connector refuses a message whose
    /// values would add address syntax of the broker, such as a wildcard. Does nothing by default.
    fn restrict_addresses(&self, route: &str, example: &str) {
        let _ = (route, example);
    }

    /// Like [`restrict_addresses`](Self::restrict_addresses), for a route whose whole routing key comes from a
    /// requester. The connector refuses anything but the name of one queue, which may be a temporary one.
    fn restrict_to_queues(&self, route: &str) {
        self.restrict_addresses(route, "x");
    }

    /// Returns why a route is waiting for its outlet or inlet although the broker is connected, for example a channel
    /// limit. Returns `None` if it is not waiting, or if the status gives the reason.
    fn held_up(&self, route: &str) -> Option<Fault> {
        let _ = route;
        None
    }

    /// Opens an outlet, waiting while the broker is unreachable; never resolves after [`close`](Self::close). Backs off
    /// when outlets of the same route fail repeatedly without a successful settlement, so the caller can reopen
    /// immediately. Starts the connection like [`status`](Self::status). Cancel safe.
    fn outlet(&self, options: OutletOptions) -> BoxFuture<'_, Box<dyn Outlet>>;

    /// Opens an inlet, waiting while the broker is unreachable; never resolves after [`close`](Self::close). Backs off
    /// when inlets of the same route fail repeatedly without a delivery, so the caller can reopen immediately. Starts
    /// the connection like [`inlet_status`](Self::inlet_status). Cancel safe.
    ///
    /// A missing queue is not reported here, but by the first [`receive`](Inlet::receive).
    fn inlet(&self, options: InletOptions) -> BoxFuture<'_, Box<dyn Inlet>>;

    /// Counts the ready messages and the consumers of a queue, without consuming from it. Returns `None`, the default, if
    /// the broker does not tell. Waits like [`inlet`](Self::inlet). Cancel safe.
    fn queue_counts<'a>(&'a self, route: &'a str, queue: &'a str) -> BoxFuture<'a, Option<QueueCounts>> {
        let _ = (route, queue);
        Box::pin(std::future::ready(None))
    }

    /// Returns how long the broker can take to notice that a connection is dead. Until then it counts that connection's
    /// consumers, and they keep their messages. Returns `None`, the default, if that is unknown.
    fn dead_connection_timeout(&self) -> Option<Duration> {
        None
    }

    /// Opens a reader at the oldest entry of a stream: a queue that keeps its messages, and gives all readers the same
    /// ones in the same order. An [`Outlet`] appends to it through the default exchange. Waits while the broker is
    /// unreachable, and fails if the stream is missing or is another kind of queue. By default it always fails.
    fn stream<'a>(&'a self, route: &'a str, name: &'a str) -> BoxFuture<'a, Result<Box<dyn StreamReader>, InletError>> {
        let _ = (route, name);
        let fault = Fault::plain(FaultKind::Other, "this connector cannot read streams");
        Box::pin(std::future::ready(Err(InletError(fault))))
    }

    /// Like [`stream`](Self::stream), but the reader may begin at any entry that exists now, and leaves those before it to
    /// [`StreamReader::earlier`]. By default it begins at the oldest.
    fn stream_tail<'a>(
        &'a self,
        route: &'a str,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Box<dyn StreamReader>, InletError>> {
        self.stream(route, name)
    }

    /// Makes one attempt to connect and log in, then disconnects; used by `check --online`. Does not affect the
    /// connections of outlets and inlets. The fault's reason is one line that names the peer, its reply and the remedy.
    fn probe(&self, timeout: Duration) -> BoxFuture<'_, Result<(), Fault>>;

    /// Connects like [`probe`](Self::probe) and checks that the exchanges and queues exist, without declaring them.
    /// Returns a fault for each missing or unusable one, in order. That of a missing one may have the entity as its
    /// subject. One that the broker does not answer for is listed too, with the kind [`FaultKind::Connection`]. Fails like `probe`.
    fn missing<'a>(&'a self, wanted: &'a [BrokerEntity], timeout: Duration)
    -> BoxFuture<'a, Result<Vec<Fault>, Fault>>;

    /// Connects like [`probe`](Self::probe) and checks for existing queues whose type an inlet cannot consume from,
    /// without declaring them. Returns a fault for each, in order; an inlet on such a queue fails with the same
    /// reason. Fails like `probe`. By default reports nothing.
    fn unfit<'a>(&'a self, sources: &'a [String], timeout: Duration) -> BoxFuture<'a, Result<Vec<Fault>, Fault>> {
        let _ = (sources, timeout);
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// Returns a fault for each target that cannot be published to, in order. For brokers that use the routing key
    /// as the whole address. Fails like [`probe`](Self::probe).
    fn unwritable<'a>(&'a self, targets: &'a [String], timeout: Duration) -> BoxFuture<'a, Result<Vec<Fault>, Fault>> {
        let _ = (targets, timeout);
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// Returns why [`missing`](Self::missing) and [`unwritable`](Self::unwritable) check nothing on this broker, for
    /// example because a check would create the queue. Fails like [`probe`](Self::probe). By default returns `None`.
    fn why_unchecked(&self, timeout: Duration) -> BoxFuture<'_, Result<Option<String>, Fault>> {
        let _ = timeout;
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Closes the connections permanently. Pending settlements resolve as [`DeliveryError::Retry`], and inlets fail.
    /// Takes at most a few seconds, even if the broker does not answer. Dropping the connector does the same without
    /// waiting.
    fn close(&self) -> BoxFuture<'_, ()>;
}

/// Options for opening an outlet.
#[derive(Clone, Debug)]
pub struct OutletOptions {
    /// The route's name, for labels and logs.
    pub route: String,
    /// The most unsettled messages that the caller will have at once. The outlet may size its buffers by it.
    pub max_in_flight: usize,
}

/// The publisher of one route. Messages reach the broker in call order.
pub trait Outlet: Send {
    /// Publishes a burst without waiting for its confirms. Resolves when the burst is handed over, with one
    /// [`Settlement`] per message, in the same order. It applies no backpressure: the caller must stay within
    /// [`OutletOptions::max_in_flight`].
    ///
    /// When the connection is lost, all pending and later settlements resolve to [`DeliveryError::Retry`], and the
    /// caller must open a new outlet. Some of those messages may have arrived anyway; consumers detect the duplicates
    /// by [`Message::message_id`].
    ///
    /// Pending settlements still resolve after the outlet is dropped.
    fn deliver(&mut self, burst: Vec<Message>) -> BoxFuture<'_, Vec<Settlement>>;

    /// Like [`deliver`](Self::deliver), with one stream for the whole burst instead of a future per message. The bridge
    /// calls this method. Override it to save the allocations of the default, which collects the settlements.
    fn deliver_burst(&mut self, burst: Vec<Message>) -> BoxFuture<'_, BurstSettlement> {
        let capacity = burst.len().max(1);
        let in_order = move |settlements| FuturesOrdered::from_iter(settlements).ready_chunks(capacity).boxed();
        self.deliver(burst).map(in_order).boxed()
    }
}

/// The outcomes of a burst, in the order of its messages. Each item holds those of the next one or more messages, and
/// the stream ends after the last. Like a [`Settlement`], it need not be polled and may be dropped.
pub type BurstSettlement = BoxStream<'static, Vec<Result<(), DeliveryError>>>;

/// The future outcome of one published message: whether the broker has accepted it. Publishing makes progress without
/// it being polled, and dropping it does not cancel the message.
pub type Settlement = BoxFuture<'static, Result<(), DeliveryError>>;

/// The reason why the broker did not accept a published message. Its `Display` may quote the message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeliveryError {
    /// A transient failure, such as a lost connection or a negative confirm. The message should be published again
    /// later.
    #[error("{}", .0.reveal().reason)]
    Retry(Fault),
    /// The broker returned the message because it could not route it.
    #[error("returned as unroutable: {}", .0.reveal().reason)]
    Unroutable(Fault),
    /// A permanent failure: the message cannot be encoded for this broker, or the broker always rejects it. The route
    /// goes on, and the text is recorded with the message.
    #[error("{0}")]
    Refused(String),
}

impl DeliveryError {
    /// Creates a [`Retry`](Self::Retry) error for a connection or channel that has ended. `reason` quotes no message.
    pub fn interrupted(reason: impl Into<String>) -> Self {
        Self::Retry(Fault::plain(FaultKind::Connection, reason))
    }

    /// Returns the error as a fault, whose reason is the error's text.
    pub fn fault(&self) -> Fault {
        match self {
            Self::Retry(fault) => fault.clone(),
            Self::Unroutable(fault) => {
                fault.clone().edit(|it| it.reason = format!("returned as unroutable: {}", it.reason))
            }
            Self::Refused(reason) => Fault::unclassified(reason),
        }
    }
}

/// Options for opening an inlet.
#[derive(Clone, Debug)]
pub struct InletOptions {
    /// The route's name, for labels and logs.
    pub route: String,
    /// The queue to consume from.
    pub address: String,
    /// The maximum number of unsettled deliveries, which bounds memory. 0 is treated as 1.
    pub prefetch: u16,
}

/// The consumer of one route. Deliveries arrive in queue order, except for redeliveries.
pub trait Inlet: Send {
    /// Waits for the next delivery. Cancel safe.
    ///
    /// An error is permanent: every later call returns it too, and the caller must open a new inlet. The broker
    /// redelivers the unsettled deliveries, and settling them has no effect.
    ///
    /// After the inlet is dropped, its unsettled deliveries can still be settled, and its prefetched messages return to
    /// the queue.
    fn receive(&mut self) -> BoxFuture<'_, Result<Delivery, InletError>>;

    /// Returns whether the broker has accepted the consumer. Until then it has delivered nothing, so nothing can go back.
    fn has_opened(&self) -> bool;

    /// Begins to stop the deliveries without returning any. The caller goes on receiving those that are on their way.
    ///
    /// A connector that can withhold credit does so until [`resume`](Self::resume), and returns `None`. With any other,
    /// each settlement brings a further delivery. It returns a future that resolves once the broker has no more to send.
    /// The caller must then settle nothing until it has either resumed, or awaited both that future and
    /// [`cancel`](Self::cancel). Neither resolves if the inlet fails.
    fn pause(&self) -> Option<BoxFuture<'static, ()>>;

    /// Ends a pause that has not led to `cancel`.
    fn resume(&self) {}

    /// Ends the consumer, and resolves when `receive` has returned its last delivery. Open deliveries can still be settled,
    /// but another consumer of the queue can overtake them. Only for an inlet whose `pause` returns a future.
    fn cancel(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Returns whether every redelivery has [`IncomingMessage::redelivered`] set. If not, any delivery may be a duplicate.
    ///
    /// Call this after each delivery: the answer can depend on the peer, which is unknown at first, and on the messages
    /// seen.
    fn marks_redeliveries(&self) -> bool {
        true
    }

    /// Returns a future that resolves once the broker has answered a request sent behind the settlements made before its
    /// first poll. That shows that they have reached the broker, and that the inlet was still open. It never resolves if
    /// the inlet has failed. Returns `None`, the default, if the connector has no such request.
    fn round_trip(&self) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Appends an entry to a [stream](Connector::stream) through the inlet's own channel, and does not wait. A reader that
    /// gets the entry knows that the inlet was still open. Unlike the answer to a [round trip](Self::round_trip), the entry
    /// does not wait behind deliveries. Does nothing by default.
    fn append(&self, stream: &str, entry: Bytes) {
        let _ = (stream, entry);
    }

    /// Like [`Connector::queue_counts`], for the inlet's own queue and on its own channel.
    fn queue_counts(&self) -> BoxFuture<'static, Option<QueueCounts>> {
        Box::pin(std::future::ready(None))
    }

    /// Returns whether the queue had another consumer when the inlet opened; `false` if that is unknown.
    fn found_consumer(&self) -> bool {
        false
    }

    /// Closes the inlet like dropping it, and resolves when its prefetched and requeued messages are back at the front
    /// of the queue, or when the broker has not answered in time.
    ///
    /// While deliveries are unsettled, the connector may have to keep those messages to preserve their order. It then
    /// resolves at once, and the connector's next inlet for the queue still receives them first. So settle or drop all
    /// receipts after the last `receive` and before awaiting this.
    ///
    /// If no receipt is open, all earlier accepts and refusals have taken effect when it resolves, and the other
    /// messages are back in their original order, also for another consumer. A queue that stalls for seconds may lose the
    /// last settlements and deliver those messages again.
    fn close(self: Box<Self>) -> BoxFuture<'static, ()>;
}

/// Reads a [stream](Connector::stream).
pub trait StreamReader: Send {
    /// Waits for the body of the next entry, which the broker has replicated by then. An error is permanent. Cancel safe.
    fn next(&mut self) -> BoxFuture<'_, Result<Bytes, InletError>>;

    /// Returns some of the entries that directly precede all that were read so far, oldest first. Returns none, the
    /// default, if the stream has no more. Call it after the first [`next`](Self::next).
    fn earlier(&mut self) -> BoxFuture<'_, Result<Vec<Bytes>, InletError>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
}

/// What a broker counts for a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueCounts {
    /// The messages that no consumer holds.
    pub ready: u32,
    /// The consumers. A quorum queue does not count those that wait behind its single active consumer.
    pub consumers: u32,
}

/// The permanent failure of an inlet: connection lost, queue missing or deleted, or access refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.reveal().reason)]
pub struct InletError(pub Fault);

/// An exchange or queue that a route needs in the broker.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum BrokerEntity {
    /// An exchange, by name. The default exchange has the empty name and always exists.
    Exchange(String),
    /// A queue, by name.
    Queue(String),
}

/// Formats as `exchange "name"` or `queue "name"`.
impl fmt::Display for BrokerEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exchange(name) => write!(f, "exchange {name:?}"),
            Self::Queue(name) => write!(f, "queue {name:?}"),
        }
    }
}

/// The state of a connector's connection to its broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Status {
    /// Not connected; trying to connect.
    Connecting {
        /// The number of failed attempts since the last connection.
        attempt: u32,
        /// Why the last attempt failed, or why the connection was lost.
        fault: Option<Fault>,
    },
    /// Connected.
    Up {
        /// The broker's URI, without credentials.
        peer: String,
    },
    /// Connected, but the broker has blocked publishing (`connection.blocked`).
    Blocked {
        /// The broker's URI, without credentials.
        peer: String,
        /// Why it does.
        fault: Fault,
    },
    /// Closed permanently by [`Connector::close`].
    Closed,
}

impl Status {
    /// Returns whether there is a connection, blocked or not.
    pub const fn is_connected(&self) -> bool {
        matches!(self, Self::Up { .. } | Self::Blocked { .. })
    }

    /// Returns why the connection is down or blocked, if that is known.
    pub const fn fault(&self) -> Option<&Fault> {
        match self {
            Self::Connecting { fault, .. } => fault.as_ref(),
            Self::Blocked { fault, .. } => Some(fault),
            Self::Up { .. } | Self::Closed => None,
        }
    }
}
