//! Reads and decodes the messages of a route's queue.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use msmq::net::Clock;
use msmq::wire::{Guid, UserMessage};

use super::machine::{QueuedMessage, READ_BYTES, SurveyedMessage};
use super::preparation::queue_time;
use crate::bridge::routes::RouteEntry;
use crate::bridge::services::stored_packet::{StoredPacket, UnreadableFrame};
use crate::bridge::translate::{routing_key_of, time_left};
use crate::store::{Position, Reader, Store, StoreError, StoredMessage};

/// Number of messages read at once when looking for expiry deadlines or routing keys.
const SCAN_BATCH: usize = 512;
/// Pulled messages keep the order of their queue, so they count as one sender.
const PULLED_SENDER: Guid = Guid::NULL;

pub(super) struct DecodedMessage {
    pub(super) stored: StoredMessage,
    pub(super) message: Result<StoredPacket, UnreadableFrame>,
}

impl DecodedMessage {
    /// `known` is the message as its session has decoded it.
    pub(super) fn new(stored: StoredMessage, known: Option<Box<UserMessage>>) -> Self {
        let mut message = StoredPacket::read_unless_known(&stored.frame, known);
        if let Ok(StoredPacket::Pulled(pulled)) = &mut message {
            pulled.drop_elapsed_time_limit(stored.received_at);
        }
        Self { stored, message }
    }
}

pub(super) struct Cursors {
    pub(super) forwarding: Reader,
    pub(super) expiry: Reader,
    pub(super) survey: Reader,
    key_hasher: RandomState,
    route: Arc<RouteEntry>,
    store: Store,
    clock: Clock,
    /// The sender of the last readable pulled message.
    last_pulled: Option<Guid>,
}

type Batch = Result<Vec<QueuedMessage<DecodedMessage>>, StoreError>;

impl Cursors {
    pub(super) fn new(route: Arc<RouteEntry>, store: Store, clock: Clock) -> Self {
        Self {
            forwarding: store.reader(route.queue),
            expiry: store.reader(route.queue),
            survey: store.reader(route.queue),
            key_hasher: RandomState::new(),
            route,
            store,
            clock,
            last_pulled: None,
        }
    }

    /// Skips damaged messages, which must not stop those behind them.
    pub(super) async fn read(&mut self, rewind: bool, limit: usize, bytes: usize) -> Batch {
        if rewind {
            self.forwarding.rewind();
        }
        loop {
            match self.forwarding.read(limit, bytes).await {
                Err(StoreError::Unreadable { position, reason }) => {
                    tracing::error!(
                        event = "message_unreadable", route = %self.route.config.name, position = %position, reason = %reason,
                        "cannot read a stored message; it is skipped and stays in the store -> check the disk, and \
                         run mqbridge store verify"
                    );
                    self.forwarding.skip(position);
                }
                result => {
                    let messages = result?;
                    let decoded = self.store.take_decoded(self.route.queue, &messages);
                    return Ok(self.decode(messages, decoded));
                }
            }
        }
    }

    pub(super) async fn scan(&mut self, rewind: bool) -> Batch {
        let messages = read_ahead(&mut self.expiry, rewind).await?;
        Ok(self.decode(messages, Vec::new()))
    }

    pub(super) async fn survey(&mut self, rewind: bool) -> Result<Vec<SurveyedMessage>, StoreError> {
        let messages = read_ahead(&mut self.survey, rewind).await?;
        Ok(self.decode(messages, Vec::new()).iter().filter_map(|message| self.surveyed(message)).collect())
    }

    fn surveyed(&self, queued: &QueuedMessage<DecodedMessage>) -> Option<SurveyedMessage> {
        let (route, position) = (&*self.route, queued.position);
        let message = queued.message.message.as_ref().ok()?.message();
        // A key that depends on the body is not known yet, so it counts as one of its own.
        let key = self.key_hasher.hash_one(routing_key_of(message, route).ok_or(position.arrival()));
        let order = if route.config.to.strict_order {
            Some(Guid::NULL)
        } else {
            queued.sender.filter(|_| route.config.to.transactional_order)
        };
        Some(SurveyedMessage {
            position,
            key,
            sender: order.unwrap_or(message.id().source),
            is_ordered: order.is_some(),
        })
    }

    /// Skips messages that are gone or damaged.
    pub(super) async fn load(&mut self, positions: Vec<Position>) -> Batch {
        let (store, queue) = (self.store.clone(), self.route.queue);
        let task = tokio::task::spawn_blocking(move || {
            let found = positions.into_iter().filter_map(|position| store.message(queue, position).transpose());
            found.filter(|found| !matches!(found, Err(StoreError::Unreadable { .. }))).collect::<Result<Vec<_>, _>>()
        });
        Ok(self.decode(task.await.map_err(|error| StoreError::Disk(error.to_string()))??, Vec::new()))
    }

    /// Decodes the messages that `decoded` does not have at the same index.
    fn decode(
        &mut self,
        messages: Vec<StoredMessage>,
        decoded: Vec<Option<Box<UserMessage>>>,
    ) -> Vec<QueuedMessage<DecodedMessage>> {
        let unix_now = self.clock.unix_now();
        let mut decoded = decoded.into_iter();
        let decode = |stored: StoredMessage| {
            let DecodedMessage { stored, message } = DecodedMessage::new(stored, decoded.next().flatten());
            let valid = message.as_ref().ok().map(StoredPacket::message);
            QueuedMessage {
                position: stored.position,
                size: stored.frame.len(),
                sender: self.ordered_sender(&message),
                time_left: valid.and_then(|message| self.time_left(&stored, message, unix_now)),
                is_repeat: stored.may_be_repeated,
                message: DecodedMessage { stored, message },
            }
        };
        messages.into_iter().map(decode).collect()
    }

    /// Returns the sender whose order a transactional message must keep.
    fn ordered_sender(&mut self, packet: &Result<StoredPacket, UnreadableFrame>) -> Option<Guid> {
        match packet {
            Ok(StoredPacket::Session(message)) => message.transaction().map(|_| message.id().source),
            Err(UnreadableFrame::Session(_)) => None,
            Ok(StoredPacket::Pulled(pulled)) => {
                self.last_pulled = pulled.queued.message.transaction().map(|_| PULLED_SENDER);
                self.last_pulled
            }
            // A queue on Windows holds only one kind of message, so this keeps the order among refusals.
            Err(UnreadableFrame::PulledHeader(_) | UnreadableFrame::PulledPacket(_)) => self.last_pulled,
        }
    }

    fn time_left(&self, stored: &StoredMessage, message: &UserMessage, unix_now: u64) -> Option<Duration> {
        time_left(message, &self.route, queue_time(&self.route, self.clock, unix_now, stored, message))
    }
}

/// Skips damaged messages; [`Cursors::read`] reports them.
async fn read_ahead(reader: &mut Reader, rewind: bool) -> Result<Vec<StoredMessage>, StoreError> {
    if rewind {
        reader.rewind();
    }
    loop {
        match reader.read(SCAN_BATCH, READ_BYTES).await {
            Err(StoreError::Unreadable { position, .. }) => reader.skip(position),
            result => return result,
        }
    }
}
