//! Settings, events and actions of the state machine.
//!
//! `M` is a message before it is published and `T` its ticket afterwards. The machine only passes them on.

use std::time::Duration;

use connector_api::{DeliveryError, Fault};
use msmq::wire::Guid;

use crate::bridge::services::reader_lock::UnconfirmedPositions;
use crate::store::Position;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub(crate) max_in_flight: usize,
    /// Maximum number of messages per read.
    pub(crate) max_read: usize,
    /// While a queue may reject messages, only one transactional message of each sender is in flight.
    pub(crate) transactional_order: bool,
    /// While a queue may reject messages, only one message is in flight.
    pub(crate) strict_order: bool,
    pub(crate) unroutable: OnUnroutable,
    pub(crate) expiry: OnExpiry,
    /// Maximum number of expiry deadlines kept in memory.
    pub(crate) max_deadlines: usize,
    /// Jitter for the back-off, from 0 to 1.
    pub(crate) chance: fn() -> f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnUnroutable {
    Retry,
    /// Retries until the broker takes other routing keys, and then sets the message aside.
    RetryUntilOthersPass,
    SetAside,
    Drop,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnExpiry {
    Ignore,
    ToDisk,
    /// Expired messages go to a refusal exchange, so they need the broker.
    ToExchange,
}

/// State of the connection to the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BrokerLink {
    Down,
    Up,
    Blocked,
}

/// A message read from the route's queue.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct QueuedMessage<M> {
    pub(crate) position: Position,
    pub(crate) size: usize,
    /// The sending machine; `None` unless transactional.
    pub(crate) sender: Option<Guid>,
    /// Zero if it has expired; `None` if it never does.
    pub(crate) time_left: Option<Duration>,
    /// Whether the broker may already have a copy.
    pub(crate) is_repeat: bool,
    pub(crate) message: M,
}

/// A message behind one that the broker has returned.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SurveyedMessage {
    pub(crate) position: Position,
    /// Equal only for messages with the same routing key.
    pub(crate) key: u64,
    pub(crate) sender: Guid,
    /// Whether it must follow the earlier messages of `sender`.
    pub(crate) is_ordered: bool,
}

/// Result for a message that left the window without the broker's answer to its publish.
#[derive(Debug)]
pub(crate) enum SetAsideOutcome {
    /// The message was moved to another queue of the store.
    Moved,
    /// A refusal exchange confirmed the message, and its removal has started.
    Diverted,
    /// The message is still in its queue.
    Failed(Fault),
}

#[derive(Debug)]
pub(crate) enum Event<M, T> {
    Link(BrokerLink),
    /// Whether a queue may reject one message and accept the next. That is assumed at first, and after each failure.
    MayReject(bool),
    OutletOpened,
    /// The queue's lock is held. Carries the messages published without a confirm under earlier holders.
    Locked(UnconfirmedPositions),
    /// Whether an operator holds the lock or waits for it.
    LockWanted(bool),
    /// The forwarding cursor may have more messages.
    Readable,
    /// The expiry cursor may have more messages.
    Scannable,
    /// The survey's cursor may have more messages.
    Surveyable,
    Read(Result<Vec<QueuedMessage<M>>, Fault>),
    /// `None` if the queue cannot be read.
    Surveyed(Option<Vec<SurveyedMessage>>),
    /// `None` if the message has left the queue or cannot be read.
    ProbeLoaded(Option<QueuedMessage<M>>),
    Scanned {
        messages: Vec<QueuedMessage<M>>,
        is_end: bool,
    },
    /// The requested messages that are still in the queue.
    Loaded(Vec<QueuedMessage<M>>),
    /// An [`Action::Scan`] or [`Action::Load`] failed.
    ScanFailed,
    /// A message was published. Carries its size after conversion.
    Published(Position, usize),
    Answered(Vec<(Position, T, Result<(), DeliveryError>)>),
    Finished(Position, SetAsideOutcome),
    Removed(Vec<Position>),
    /// No removal is pending any more.
    RemovalsEnded,
    /// The machine's deadline has passed. `depth` counts the messages in the queue.
    Timer {
        depth: u64,
        unix_now: u64,
    },
    Stop {
        timeout: Duration,
    },
}

/// `Read`, `Scan`, `Load`, `Survey` and `LoadProbe` must be answered before the next event or poll.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action<M, T> {
    /// Replaces the outlet.
    OpenOutlet,
    Unlock(UnconfirmedPositions),
    /// Reads at the forwarding cursor.
    Read {
        rewind: bool,
        limit: usize,
        bytes: usize,
    },
    /// Reads at the expiry cursor.
    Scan {
        rewind: bool,
    },
    Load(Vec<Position>),
    /// Reads at the survey's cursor.
    Survey {
        rewind: bool,
    },
    LoadProbe(Position),
    /// Each message is answered by [`Event::Published`] or [`Event::Finished`].
    Publish(Vec<QueuedMessage<M>>),
    /// Removes confirmed messages.
    Remove(Vec<T>),
    /// Removes unroutable messages.
    Drop(Vec<T>),
    /// Each message is answered by [`Event::Finished`].
    SetAside(Vec<(T, DeliveryError)>),
    /// Each message is answered by [`Event::Finished`].
    Expire(Vec<QueuedMessage<M>>),
    ReportRetry(T, DeliveryError),
    /// A probe has overtaken messages that the broker now takes.
    ReportOvertaken,
    ReportWaiting,
    ReportForwarding,
    ReportFailing(RouteFailure),
    /// The last action. `is_settled` is false if messages were still in flight.
    Exit {
        is_settled: bool,
    },
}

/// Why a route has stopped forwarding.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RouteFailure {
    Broker(DeliveryError),
    Own(Fault),
}
