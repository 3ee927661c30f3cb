//! Moves messages between queues, in one transaction with their acknowledgments.

use std::future::Future;

use super::request_queue::{FrameTest, Request};
use super::{Enqueued, NewMessage, Origin, Position, QueueId, Store, StoreError, StoredMessage, answer, reader};

/// Why a message is in a dead-letter queue or a sub-queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetAside {
    /// Name of the queue that the message came from.
    pub origin: String,
    /// MSMQ message class of the corresponding negative acknowledgment.
    pub class: u16,
    /// Human-readable reason.
    pub reason: String,
    /// When the message was set aside, in Unix seconds.
    pub at: u64,
}

/// Acknowledgments and dead letter to store in place of a refused message.
#[derive(Clone, Debug, Default)]
pub struct OverflowAction {
    /// Acknowledgments for the sender.
    pub answers: Vec<NewMessage>,
    /// The message as a dead letter, with the reason. Dropped if the dead-letter queue is full.
    pub dead_letter: Option<Box<(NewMessage, SetAside)>>,
}

/// A request to move messages to another queue. Their frames, flags, priorities, times and order are preserved.
#[derive(Clone, Debug)]
pub struct Transfer {
    /// Source queue.
    pub from: QueueId,
    /// Destination queue.
    pub to: QueueId,
    /// Messages to move. Those that no longer exist are skipped.
    pub items: Vec<TransferItem>,
    /// Set-aside reason to record with the moved messages.
    pub reason: Reason,
    /// Quota of the destination queue in bytes, including its sub-queues.
    pub quota: u64,
    /// What to do with a message that exceeds the quota.
    pub if_full: IfFull,
}

/// One message of a transfer.
#[derive(Clone, Debug)]
pub struct TransferItem {
    /// Position in the source queue.
    pub position: Position,
    /// Whether the message may already have been published to a broker.
    pub is_repeat: bool,
    /// Acknowledgments to store in the same transaction as the move.
    pub companions: Vec<NewMessage>,
}

/// How a move changes a message's set-aside reason.
#[derive(Clone, Debug)]
pub enum Reason {
    /// Clear the reason: the message waits for delivery in its new queue.
    None,
    /// Retain the existing reason, or use this one if there is none.
    KeepOr(SetAside),
    /// Replace the reason with this one.
    Set(SetAside),
}

/// What a transfer does when the destination queue is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfFull {
    /// Stop, leaving this and all later messages in the source queue.
    Stop,
    /// Remove the message from the source queue and discard it.
    Remove,
}

/// A queue that retains removed messages, such as a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionQueue {
    /// The queue that receives the messages.
    pub queue: QueueId,
    /// Its quota in bytes. Messages that do not fit are discarded.
    pub quota: u64,
}

/// Result of a [`Transfer`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transferred {
    /// Source positions of the moved messages.
    pub moved: Vec<Position>,
    /// Number of messages discarded because the destination was full.
    pub removed: u64,
    /// The error that stopped the transfer early, if any.
    pub stopped: Option<StoreError>,
}

impl Store {
    /// Moves messages in one transaction. A move does not change the store's total size, so the store's quota does not
    /// apply.
    ///
    /// The move takes place even if the future is dropped.
    pub fn transfer(&self, transfer: Transfer) -> impl Future<Output = Result<Transferred, StoreError>> + Send + use<> {
        self.transfer_with_marks(transfer, None)
    }

    /// Like [`Store::transfer`], and replaces the marks of the messages if there are new ones.
    pub(crate) fn transfer_with_marks(
        &self,
        transfer: Transfer,
        marks: Option<u8>,
    ) -> impl Future<Output = Result<Transferred, StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::Transfer { transfer, marks, done });
        outcome
    }

    /// Moves a message to the same position in another queue, ignoring quotas. A missing message is not an error.
    ///
    /// The move takes place even if the future is dropped.
    pub fn shift(
        &self,
        from: QueueId,
        position: Position,
        to: QueueId,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        self.shift_all(from, vec![position], to)
    }

    /// Like [`Store::shift`], for many messages. If one is unreadable, the others are still moved.
    pub(crate) fn shift_all(
        &self,
        from: QueueId,
        positions: Vec<Position>,
        to: QueueId,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        self.shift_marking(from, positions, to, Vec::new())
    }

    /// Like [`Store::shift_all`], and adds bits to the marks of a few of the messages. The queues may be the same.
    pub(crate) fn shift_marking(
        &self,
        from: QueueId,
        positions: Vec<Position>,
        to: QueueId,
        marks: Vec<(Position, u8)>,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::Shift { from, positions, to, marks, done });
        async move { outcome.await? }
    }

    /// Removes the messages at `positions` that pass `test`, from whichever of `queues` has them on disk, and resolves to
    /// their positions. `test` gets the start of each frame, with at least the fixed headers, and must not block.
    pub(crate) fn remove_matching(
        &self,
        queues: Vec<QueueId>,
        positions: Vec<Position>,
        test: FrameTest,
    ) -> impl Future<Output = Result<Vec<Position>, StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::RemoveMatching { queues, positions, test, done });
        outcome
    }

    /// Returns the message at `position`, or `None` if it no longer exists.
    ///
    /// # Errors
    /// As for [`Reader::next`](super::Reader::next).
    pub fn message(&self, queue: QueueId, position: Position) -> Result<Option<StoredMessage>, StoreError> {
        reader::message(&self.writer.shared, queue, position)
    }

    /// Returns the route to MSMQ that stored the message at `position`, and its publisher's id, if its row shows them.
    pub(crate) fn origin_of(&self, queue: QueueId, position: Position) -> Result<Origin, StoreError> {
        reader::origin(&self.writer.shared, queue, position)
    }

    /// Starts a new epoch, to which all later messages belong. Resolves to the epochs that may still have
    /// lowest-priority messages, as pairs of first arrival number and start time in Unix seconds. Start times strictly
    /// increase.
    pub fn begin_life(&self, now: u32) -> impl Future<Output = Result<Vec<(u64, u32)>, StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::BeginEpoch { now, done });
        outcome
    }

    /// Moves one message, if its new queue stays within `quota`.
    pub fn move_one(
        &self,
        from: QueueId,
        to: QueueId,
        item: TransferItem,
        reason: Reason,
        quota: u64,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let moved = self.transfer(Transfer { from, to, items: vec![item], reason, quota, if_full: IfFull::Stop });
        async move { moved.await?.stopped.map_or(Ok(()), Err) }
    }

    /// Removes messages like [`Store::remove_with`], and moves those that fit to the `keep` queue, marked as possible
    /// redeliveries. Resolves to the number that did not fit.
    pub fn remove_keeping(
        &self,
        queue: QueueId,
        positions: Vec<Position>,
        companions: Vec<NewMessage>,
        keep: Option<RetentionQueue>,
    ) -> impl Future<Output = Result<u64, StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        let shared = &self.writer.shared;
        if let Some(request) = shared.try_in_memory(Request::Remove { queue, positions, companions, keep, done }) {
            shared.push(request);
        }
        outcome
    }

    /// Stores a message that was queued before, with its earlier set-aside reason, and marks it as a possible
    /// redelivery. Fails if an earlier message of its stream failed.
    pub fn restore(
        &self,
        message: NewMessage,
        reason: Option<SetAside>,
    ) -> impl Future<Output = Result<Enqueued, StoreError>> + Send + use<> {
        self.restore_routed(message, reason, Origin::default())
    }

    /// Like [`Store::restore`], with the message's origin.
    pub(crate) fn restore_routed(
        &self,
        message: NewMessage,
        reason: Option<SetAside>,
        provenance: Origin,
    ) -> impl Future<Output = Result<Enqueued, StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::Restore { message, reason, provenance, is_delivery: false, done });
        outcome
    }

    /// Stores the copy of a delivery that the bridge rejects, also beyond the store's quota.
    pub(crate) fn keep_rejected(
        &self,
        message: NewMessage,
        reason: SetAside,
    ) -> impl Future<Output = Result<Enqueued, StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::Restore {
            message,
            reason: Some(reason),
            provenance: Origin::default(),
            is_delivery: true,
            done,
        });
        outcome
    }
}
