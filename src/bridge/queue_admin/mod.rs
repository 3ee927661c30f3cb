//! The internal queues as an operator sees them and acts on them: routes' queues and their sub-queues, journals, dead
//! letters, and what waits for other machines.
//!
//! Whatever an operator does is done in steps, each one transaction of the store. A step that takes messages out of a
//! route's queue, or of one for another machine, has the floor of that queue for so long: what is on its way is settled
//! first.

mod aside;
mod exchange;
mod filter;
mod fitness;
mod moving;
mod naming;
mod preview;
mod purging;
mod readable;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use self::naming::Named;
use crate::bridge::acks::AcknowledgerCell;
use crate::bridge::deliveries::Deliveries;
use crate::bridge::msmq_out::Outgoing;
use crate::bridge::routes::admission::Admission;
use crate::bridge::services::cpu_pool::Processors;
use crate::bridge::services::reader_lock::Taken;
use crate::bridge::services::stored::read_packet;
use crate::bridge::status::report::PeekRow;
use crate::mqqb::wire::{Frame, MessageClass, UserMessage};
use crate::net::{Clock, Stop};
use crate::store::{Reader, Store, StoreError, StoredMessage};

pub use self::aside::{AsideMessage, AsideQueue, Disclosure};
pub use self::exchange::{Export, Import, Imported, Record, RecordReason};
pub use self::filter::{BadCondition, Condition};
pub use self::moving::{Move, MoveOrder};
pub use self::preview::{BodyForm, BodyPreview};
pub use self::purging::Purge;
pub(crate) use self::readable::ReadableBody;

pub(super) use self::naming::Kind;

/// The internal queues. Cheap to clone.
#[derive(Clone)]
pub struct InternalQueues {
    pub(super) store: Store,
    pub(super) admission: Arc<Admission>,
    pub(super) outgoing: Outgoing,
    pub(super) acknowledger: AcknowledgerCell,
    pub(super) deliveries: Deliveries,
    pub(super) dead_letter_quota: u64,
    pub(super) clock: Clock,
    pub(super) processors: Processors,
    /// What goes on ends with the bridge.
    pub(super) stop: Stop,
}

/// Why nothing was done, or nothing more.
#[derive(Debug, thiserror::Error)]
pub enum QueueError {
    /// There is no such queue.
    #[error(
        "there is no queue {name}{}; mqbridge queue list shows them",
        .nearest.as_deref().map(|nearest| format!(" (is {nearest} meant?)")).unwrap_or_default()
    )]
    Unknown {
        /// As it was named.
        name: String,
        /// What may have been meant.
        nearest: Option<String>,
    },
    /// What was asked for makes no sense.
    #[error("{0}")]
    Senseless(String),
    /// The foreign system keeps messages in the air.
    #[error(
        "messages of {0} are on their way to the broker, and it has not answered for {patience} s; try again, or stop the \
         broker's connection first: then they wait in the queue again",
        patience = PATIENCE.as_secs()
    )]
    Busy(String),
    /// The other machine does.
    #[error(
        "messages of {0} are on their way to the other machine, and it has not acknowledged them for {patience} s; try \
         again later",
        patience = PATIENCE.as_secs()
    )]
    Underway(String),
    /// The store.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The bridge stops.
    #[error("the bridge stops; what was done until now stays done")]
    Stopping,
}

/// What has been done until now.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Tally {
    /// Messages.
    pub messages: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Messages that were left because they don't belong where they were to go.
    pub unfit: u64,
    /// Why, of the first of them.
    pub unfit_reason: Option<String>,
    /// Messages that can't be read and were left.
    pub unreadable: u64,
    /// Why it ended before its end.
    pub stopped: Option<String>,
}

/// How long the foreign system has to settle what is on its way.
const PATIENCE: Duration = Duration::from_secs(20);
/// Messages of one step, and bytes that are read for it.
const STEP: usize = 128;
const STEP_BYTES: usize = 4 << 20;
/// Bytes of a packet that can't be read, for somebody who looks at its queue: the headers of most.
const PACKET_SHOWN: usize = 256;

impl InternalQueues {
    /// What is at the head of a queue.
    pub fn peek(&self, queue: &str) -> Result<Peek, QueueError> {
        let queue = self.find(queue)?;
        let messages = Messages::of(self, &queue)?;
        Ok(Peek { messages, processors: self.processors.clone(), left: self.store.depth(queue.id).messages })
    }

    /// The floor of a queue that messages go out of. One whose route is gone has it too: the route may still finish what it
    /// has on its way, and another one may come.
    async fn floor(&self, queue: &Named) -> Result<Option<Taken>, QueueError> {
        let busy = match queue.kind {
            Kind::Route | Kind::NoRoute => QueueError::Busy,
            Kind::Outgoing => QueueError::Underway,
            Kind::SubQueue | Kind::Journal | Kind::DeadLetter | Kind::Sent => return Ok(None),
        };
        let taken = async {
            match queue.kind {
                Kind::Outgoing => self.outgoing.take_floor(queue.id).await,
                _ => Some(self.admission.routes().floors().of(queue.id).take().await),
            }
        };
        tokio::time::timeout(PATIENCE, taken).await.map_err(|_| busy(queue.name.clone()))
    }

    fn go_on(&self) -> Result<(), QueueError> {
        if self.stop.is_requested() { Err(QueueError::Stopping) } else { Ok(()) }
    }
}

/// The messages that are in a queue now, in order.
struct Messages {
    reader: Reader,
    unreadable: u64,
}

impl Messages {
    fn of(queues: &InternalQueues, queue: &Named) -> Result<Self, StoreError> {
        Ok(Self { reader: queues.store.snapshot(queue.id)?, unreadable: 0 })
    }

    /// The next ones, empty at the end. Those that are damaged are passed over and counted.
    fn next(&mut self, limit: usize) -> Result<Vec<StoredMessage>, StoreError> {
        loop {
            match self.reader.next(limit, STEP_BYTES) {
                Err(StoreError::Unreadable { position, .. }) => {
                    self.unreadable += 1;
                    self.reader.skip(position);
                }
                result => return result,
            }
        }
    }
}

/// Looks at messages without changing anything.
pub struct Peek {
    messages: Messages,
    processors: Processors,
    left: u64,
}

impl Peek {
    /// The next rows, at most so many; empty at the end.
    pub fn next(&mut self, limit: usize) -> Result<Vec<PeekRow>, QueueError> {
        Ok(self.next_with_packets(limit)?.into_iter().map(|(row, _)| row).collect())
    }

    /// The same, each with the beginning of its packet when that can't be read.
    pub fn next_with_packets(&mut self, limit: usize) -> Result<Vec<(PeekRow, Option<BodyPreview>)>, QueueError> {
        let messages = self.messages.next(limit.clamp(1, STEP))?;
        self.left = self.left.saturating_sub(messages.len() as u64);
        Ok(messages.iter().map(|stored| (row(stored), unreadable_packet(stored, PACKET_SHOWN))).collect())
    }

    /// The same for one message, with its body. One at a time: a readable body may be far larger than its packet.
    pub(crate) async fn next_with_body(
        &mut self,
    ) -> Result<Option<(PeekRow, Option<BodyPreview>, Option<ReadableBody>)>, QueueError> {
        let Some(stored) = self.messages.next(1)?.pop() else { return Ok(None) };
        self.left = self.left.saturating_sub(1);
        let body = match decode(&stored) {
            Some(message) if message.is_encrypted() => Some(ReadableBody::unread("it is encrypted")),
            Some(UserMessage { properties, .. }) => {
                let read = move || ReadableBody::or_raw(&properties.body, properties.body_type);
                Some(self.processors.run(read).await.ok_or(QueueError::Stopping)?)
            }
            None => None,
        };
        Ok(Some((row(&stored), unreadable_packet(&stored, PACKET_SHOWN), body)))
    }

    /// How many more there were when it began.
    pub const fn left(&self) -> u64 {
        self.left.saturating_sub(self.messages.unreadable)
    }
}

fn row(stored: &StoredMessage) -> PeekRow {
    let message = decode_beginning(stored);
    let message = message.as_ref();
    let why = stored.reason.as_ref();
    let own_class = message.map(|message| message.properties.class).filter(|class| *class != MessageClass::NORMAL);
    PeekRow {
        message_id: message.map(|message| message.id().to_string()),
        label: message.and_then(|message| message.properties.label.as_ref()).map(ToString::to_string),
        class: why.map(|why| MessageClass(why.class)).or(own_class).map(|class| class.to_string()),
        reason: why.map(|why| why.reason.clone()),
        origin: why.map(|why| why.origin.clone()),
        set_aside_at: why.and_then(|why| time(why.at)),
        bytes: stored.frame.len() as u64,
        sent_at: message.and_then(|message| time(u64::from(message.user.sent_time))),
        delivery: message.map(|message| delivery(message).to_owned()),
    }
}

fn time(seconds: u64) -> Option<String> {
    let seconds = i64::try_from(seconds).ok()?;
    jiff::Timestamp::from_second(seconds).ok().map(|time| time.to_string())
}

fn delivery(message: &UserMessage) -> &'static str {
    match (message.transaction(), message.is_recoverable()) {
        (Some(_), _) => "transactional",
        (None, true) => "recoverable",
        (None, false) => "express",
    }
}

/// The message, when it can still be read.
fn decode(stored: &StoredMessage) -> Option<UserMessage> {
    read(&stored.frame)
}

/// The message, or what can be read of it.
fn decode_beginning(stored: &StoredMessage) -> Option<UserMessage> {
    decode(stored).or_else(|| UserMessage::decode_beginning(&Frame::new(stored.frame.clone()).ok()?))
}

/// At most `limit` bytes of a packet that can't be read.
fn unreadable_packet(stored: &StoredMessage, limit: usize) -> Option<BodyPreview> {
    decode(stored).is_none().then(|| preview::preview(&stored.frame, 0, limit))
}

fn read(frame: &Bytes) -> Option<UserMessage> {
    read_packet(frame).ok()
}
