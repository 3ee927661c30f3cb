//! Operator access to the queues in the store (peek, move, replay, purge, export, import): route queues, sub-queues,
//! journals, dead-letter queues and outgoing queues.
//!
//! Operations run in steps of one store transaction each. A step that removes messages from a route queue or an
//! outgoing queue holds that queue's reader lock, so that messages in flight are settled first.

mod accounting;
mod export_import;
mod filter;
mod move_refusal;
mod moving;
mod naming;
mod origin;
mod peek;
mod peeked;
mod planning;
mod preview;
mod purging;
mod readable;
mod relocation;
mod replay;
mod selection;
mod set_aside;
mod summary;

use std::sync::Arc;
use std::time::Duration;

use msmq::net::Stop;
use msmq::wire::{Frame, MessageClass, MessageId, UserMessage};

pub(crate) use self::export_import::{Export, Import, RecordReason};
pub use self::export_import::{ImportCounts, Record};
pub(crate) use self::filter::BadCondition;
pub use self::filter::Condition;
pub use self::moving::Move;
pub(super) use self::naming::QueueKind;
use self::naming::{CALLED, ResolvedQueue};
pub(crate) use self::peek::Peek;
pub use self::peek::PeekDetail;
pub use self::peeked::PeekedMessage;
pub use self::preview::BodyForm;
pub(crate) use self::preview::{BodyPreview, preview};
pub(crate) use self::purging::Purge;
pub(crate) use self::readable::ReadableBody;
pub(crate) use self::replay::Replay;
pub use self::replay::ReplayCounts;
pub use self::selection::Selector;
pub(crate) use self::selection::UNKNOWN_ROUTE;
pub use self::set_aside::Disclosure;
pub(crate) use self::set_aside::SetAsideQueue;
pub(crate) use self::summary::{FailureGroup, Summary};
use crate::bridge::routes::active_routes::ActiveRoutes;
use crate::bridge::routes::admission::Admission;
use crate::bridge::security_checks::SecurityChecker;
use crate::bridge::services::Services;
use crate::bridge::services::discard::MessageIdentity;
use crate::bridge::services::kept_delivery::KeptDelivery;
use crate::bridge::services::live::Reloadable;
use crate::bridge::services::pulled::PulledPacket;
use crate::bridge::services::reader_lock::OperatorLockGuard;
use crate::bridge::services::stored_packet::{StoredPacket, pulled_id};
use crate::bridge::to_msmq::preparing::PreparerParts;
use crate::bridge::tracking::acks::Acknowledger;
use crate::bridge::tracking::deliveries::Deliveries;
use crate::bridge::tracking::queues::outgoing::OutgoingQueues;
use crate::store::{NewMessage, Store, StoreError, StoredMessage};
use crate::text::shell_quoted;

/// A handle for inspecting and changing the queues in the store. Cheap to clone.
#[derive(Clone)]
pub struct QueueAdmin {
    pub(crate) store: Store,
    pub(crate) admission: Arc<Admission>,
    pub(crate) outgoing: OutgoingQueues,
    pub(crate) acknowledger: Acknowledger,
    pub(crate) deliveries: Deliveries,
    pub(crate) dead_letter_quota: u64,
    pub(crate) refused_quota: u64,
    pub(crate) services: Arc<Services>,
    pub(crate) checker: SecurityChecker,
    pub(crate) preparer_parts: Arc<PreparerParts>,
    pub(crate) active_routes: Reloadable<ActiveRoutes>,
    /// Ends running operations when the bridge stops.
    pub(crate) stop: Stop,
}

/// Why a queue operation failed or ended early.
#[derive(Debug, thiserror::Error)]
pub enum QueueError {
    /// There is no such queue.
    #[error(
        "there is no queue {name}{}; see mqbridge queue list",
        .nearest.as_deref().map_or_default(|nearest| format!(" (did you mean {}?)", shell_quoted(nearest)))
    )]
    Unknown {
        /// The name as the operator gave it.
        name: String,
        /// The most similar existing name, if any is close.
        nearest: Option<String>,
    },
    /// The request is invalid.
    #[error("{0}")]
    Senseless(String),
    /// The broker did not confirm the messages in flight in time.
    #[error(
        "messages of {0} are in flight to the broker, which has not confirmed them for {timeout} s; try again, \
         or close the broker connection first so that they return to the queue",
        timeout = LOCK_TIMEOUT.as_secs()
    )]
    Busy(String),
    /// The destination machine did not acknowledge the messages in flight in time.
    #[error(
        "messages of {0} are in flight to the destination, which has not acknowledged them for {timeout} s; \
         try again later",
        timeout = LOCK_TIMEOUT.as_secs()
    )]
    Underway(String),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The bridge is stopping.
    #[error("the bridge is stopping; changes made so far are kept")]
    Stopping,
}

/// The progress of a move or purge.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct OperationCounts {
    /// The number of messages moved or purged.
    pub messages: u64,
    /// The total size of those messages, in bytes.
    pub bytes: u64,
    /// The number of messages skipped because the operation is not allowed for them.
    pub unfit: u64,
    /// Why the first of those messages was skipped.
    pub unfit_reason: Option<String>,
    /// The number of unreadable messages that were skipped.
    pub unreadable: u64,
    /// Why the operation ended early, if it did.
    pub stopped: Option<String>,
}

/// How long an operation waits for messages in flight to be settled.
const LOCK_TIMEOUT: Duration = Duration::from_secs(20);
/// The most messages that one step reads.
const STEP: usize = 128;
/// How many bytes of an undecodable packet are shown. This covers the headers of most packets.
const PACKET_SHOWN: usize = 256;

impl QueueAdmin {
    /// Returns the acknowledgments of this class to send for a message.
    fn answers(&self, packet: Option<&StoredPacket>, class: MessageClass) -> Vec<NewMessage> {
        let message = packet.and_then(StoredPacket::session);
        message.map_or_default(|message| self.acknowledger.all(message, class, CALLED))
    }

    /// Takes the reader lock of a queue that messages are sent from. A queue without a route is locked too: its old
    /// route may still have messages in flight, and a reload may add a new one.
    async fn reader_lock(&self, queue: &ResolvedQueue) -> Result<Option<OperatorLockGuard>, QueueError> {
        let busy = match queue.kind {
            QueueKind::Route | QueueKind::NoRoute => QueueError::Busy,
            QueueKind::Outgoing => QueueError::Underway,
            QueueKind::SubQueue | QueueKind::Journal | QueueKind::DeadLetter | QueueKind::Sent => return Ok(None),
        };
        let taken = async {
            match queue.kind {
                QueueKind::Outgoing => self.outgoing.lock_reader(queue.id).await,
                _ => Some(self.admission.routes().reader_locks().of(queue.id).take().await),
            }
        };
        tokio::time::timeout(LOCK_TIMEOUT, taken).await.map_err(|_| busy(queue.name.clone()))
    }

    /// Waits as long as `rate` allows for this many messages, or until the bridge stops.
    async fn pace(&self, moved: u64, rate: Option<u32>) {
        let Some(rate) = rate.filter(|_| moved > 0) else { return };
        let mut stop = self.stop.clone();
        tokio::select! {
        () = self.services.clock.sleep(Duration::from_secs(moved) / rate.max(1)) => {}
        () = stop.requested() => {}
        }
    }

    fn check_not_stopping(&self) -> Result<(), QueueError> {
        if self.stop.is_requested() { Err(QueueError::Stopping) } else { Ok(()) }
    }
}

fn delivery(message: &UserMessage) -> &'static str {
    match (message.transaction(), message.is_recoverable()) {
        (Some(_), _) => "transactional",
        (None, true) => "recoverable",
        (None, false) => "express",
    }
}

/// Decodes a stored message; `None` if the packet is malformed.
fn decode(stored: &StoredMessage) -> Option<StoredPacket> {
    StoredPacket::read(&stored.frame).ok()
}

/// Decodes a stored message, or only its leading headers if the rest is malformed.
fn decode_beginning(stored: &StoredMessage) -> Option<UserMessage> {
    let beginning = || UserMessage::decode_beginning(&Frame::new(stored.frame.clone()).ok()?);
    decode(stored).map(|packet| packet.message().clone()).or_else(beginning)
}

/// Returns the id and label of `message`, or else what an unreadable packet or a kept delivery has.
fn identity(stored: &StoredMessage, message: Option<&UserMessage>) -> MessageIdentity {
    message.map_or_else(|| MessageIdentity::of_frame(&stored.frame), MessageIdentity::of)
}

/// Returns the id of `message`, or else of an unreadable pulled packet.
fn message_id(stored: &StoredMessage, message: Option<&UserMessage>) -> Option<MessageId> {
    message.map(UserMessage::id).or_else(|| pulled_id(&stored.frame))
}

/// Returns up to `limit` bytes of the packet, as it was received, if it cannot be decoded.
fn unreadable_packet(stored: &StoredMessage, limit: usize) -> Option<BodyPreview> {
    (decode(stored).is_none() && !KeptDelivery::is_frame(&stored.frame)).then(|| {
        let pulled = PulledPacket::from_frame(&stored.frame);
        preview(pulled.as_ref().map_or(&stored.frame, |pulled| &pulled.packet), 0, limit)
    })
}
