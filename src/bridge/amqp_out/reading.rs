//! Reads and decodes the messages of a route's queue.

use std::sync::Arc;
use std::time::Duration;

use super::machine::{QueuedMessage, READ_BYTES};
use super::preparation::stay;
use crate::bridge::routes::RouteEntry;
use crate::bridge::services::stored::{InvalidStoredPacket, read_packet};
use crate::bridge::translate::time_left;
use crate::mqqb::wire::UserMessage;
use crate::net::Clock;
use crate::store::{Position, Reader, Store, StoreError, StoredMessage};

/// Number of messages read at once when scanning for expiry deadlines.
const SCAN_BATCH: usize = 512;

pub(super) struct DecodedMessage {
    pub(super) stored: StoredMessage,
    pub(super) message: Result<Box<UserMessage>, InvalidStoredPacket>,
}

pub(super) struct Cursors {
    pub(super) forwarding: Reader,
    pub(super) expiry: Reader,
    route: Arc<RouteEntry>,
    store: Store,
    clock: Clock,
}

type Batch = Result<Vec<QueuedMessage<DecodedMessage>>, StoreError>;

impl Cursors {
    pub(super) fn new(route: Arc<RouteEntry>, store: Store, clock: Clock) -> Self {
        Self { forwarding: store.reader(route.queue), expiry: store.reader(route.queue), route, store, clock }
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
                        "cannot read a stored message; it is skipped and stays in the store"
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

    /// Skips damaged messages; [`Self::read`] reports them.
    pub(super) async fn scan(&mut self, rewind: bool) -> Batch {
        if rewind {
            self.expiry.rewind();
        }
        loop {
            match self.expiry.read(SCAN_BATCH, READ_BYTES).await {
                Err(StoreError::Unreadable { position, .. }) => self.expiry.skip(position),
                result => return Ok(self.decode(result?, Vec::new())),
            }
        }
    }

    /// Skips messages that are gone or damaged.
    pub(super) async fn load(&self, positions: Vec<Position>) -> Batch {
        let (store, queue) = (self.store.clone(), self.route.queue);
        let task = tokio::task::spawn_blocking(move || {
            let found = positions.into_iter().filter_map(|position| store.message(queue, position).transpose());
            found.filter(|found| !matches!(found, Err(StoreError::Unreadable { .. }))).collect::<Result<Vec<_>, _>>()
        });
        Ok(self.decode(task.await.map_err(|error| StoreError::Disk(error.to_string()))??, Vec::new()))
    }

    /// Decodes the messages that `decoded` does not have at the same index.
    fn decode(
        &self,
        messages: Vec<StoredMessage>,
        decoded: Vec<Option<Box<UserMessage>>>,
    ) -> Vec<QueuedMessage<DecodedMessage>> {
        let unix_now = self.clock.unix_now();
        let mut decoded = decoded.into_iter();
        let decode = |stored: StoredMessage| {
            let message = decoded.next().flatten().map_or_else(|| read_packet(&stored.frame).map(Box::new), Ok);
            let valid = message.as_deref().ok();
            QueuedMessage {
                position: stored.position,
                size: stored.frame.len(),
                sender: valid.filter(|message| message.transaction().is_some()).map(|message| message.id().source),
                time_left: valid.and_then(|message| self.time_left(&stored, message, unix_now)),
                is_repeat: stored.may_be_repeated,
                message: DecodedMessage { stored, message },
            }
        };
        messages.into_iter().map(decode).collect()
    }

    fn time_left(&self, stored: &StoredMessage, message: &UserMessage, unix_now: u64) -> Option<Duration> {
        time_left(message, &self.route, stay(&self.route, self.clock, unix_now, stored, message))
    }
}
