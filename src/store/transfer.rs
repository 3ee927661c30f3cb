//! From one queue into another, in one transaction with what is said of it.

use std::future::Future;

use super::line::Request;
use super::{Enqueued, NewMessage, Position, QueueId, Store, StoreError, StoredMessage, answer, reader};

/// Why a message is in a dead-letter queue or a sub-queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetAside {
    /// The queue it came from.
    pub origin: String,
    /// The class that a sender would be told.
    pub class: u16,
    /// In words.
    pub reason: String,
    /// Seconds since 1970 (UTC).
    pub at: u64,
}

/// What is stored in place of a message that its queue refuses.
#[derive(Clone, Debug, Default)]
pub struct Instead {
    /// What its sender is told.
    pub answers: Vec<NewMessage>,
    /// The message itself for another queue, with the reason. It is lost when there is no room for it there.
    pub dead_letter: Option<Box<(NewMessage, SetAside)>>,
}

/// Messages that are to be moved. Their frames, marks, priorities and times stay what they are; so does their order.
#[derive(Clone, Debug)]
pub struct Transfer {
    /// Where they are.
    pub from: QueueId,
    /// Where they go.
    pub to: QueueId,
    /// Which ones. Those that are gone already are left out.
    pub items: Vec<TransferItem>,
    /// What is said of them there.
    pub reason: Reason,
    /// Bytes that the queue may hold, with its sub-queues.
    pub quota: u64,
    /// What happens to one for which there is no room.
    pub if_full: IfFull,
}

/// A message that is to be moved.
#[derive(Clone, Debug)]
pub struct TransferItem {
    /// Where it stands.
    pub position: Position,
    /// It was handed to a foreign system before.
    pub is_repeat: bool,
    /// Stored in the same transaction when it is moved.
    pub companions: Vec<NewMessage>,
}

/// Why a message is where it is moved to.
#[derive(Clone, Debug)]
pub enum Reason {
    /// It waits there.
    None,
    /// For the reason that it has; for this one when it has none.
    KeepOr(SetAside),
    /// For this one.
    Set(SetAside),
}

/// What happens to messages for which there is no room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfFull {
    /// They stay, and so do all behind them.
    Stop,
    /// They are removed all the same.
    Remove,
}

/// A queue for what is removed from another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keep {
    /// Which.
    pub queue: QueueId,
    /// Bytes that it may hold; what does not fit in is removed all the same.
    pub quota: u64,
}

/// What became of a [`Transfer`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transferred {
    /// Messages that were moved.
    pub moved: Vec<Position>,
    /// Messages that were removed for want of room.
    pub removed: u64,
    /// Why the transfer stopped before its end.
    pub stopped: Option<StoreError>,
}

impl Store {
    /// Moves messages in one transaction. What is moved is counted in `[store]`'s quota before and after, so that it does
    /// not stand in the way.
    ///
    /// They are moved even when the future is dropped.
    pub fn transfer(&self, transfer: Transfer) -> impl Future<Output = Result<Transferred, StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::Transfer { transfer, done });
        outcome
    }

    /// Moves a message to another queue, where it has the same position. One that is gone already is no error, and no quota
    /// stands in the way.
    ///
    /// It is moved even when the future is dropped.
    pub fn shift(
        &self,
        from: QueueId,
        position: Position,
        to: QueueId,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::Shift { from, position, to, done });
        async move { outcome.await? }
    }

    /// The message that stands there; `None` when it is not there any more.
    ///
    /// # Errors
    /// As [`Reader::next`](super::Reader::next).
    pub fn message(&self, queue: QueueId, position: Position) -> Result<Option<StoredMessage>, StoreError> {
        reader::message(&self.writer.shared, queue, position)
    }

    /// Begins a life of the store: from here on messages are of it. Resolves to the lives of which messages of the lowest
    /// priority may be there: their first arrivals, and when they began, seconds since 1970 (UTC), each later than the one
    /// before.
    pub fn begin_life(&self, now: u32) -> impl Future<Output = Result<Vec<(u64, u32)>, StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::BeginLife { now, done });
        outcome
    }

    /// Moves a message to another queue, keeping its frame, in one transaction. One that is gone already is no error.
    /// What [`Store::limit`] says of the queue is kept to.
    ///
    /// It is moved even when the future is dropped.
    pub fn set_aside(
        &self,
        from: QueueId,
        position: Position,
        to: QueueId,
        why: SetAside,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        self.set_aside_with(from, position, to, why, Vec::new())
    }

    /// Moves a message as [`Store::set_aside`] does and stores `companions` in the same transaction, as
    /// [`Store::remove_with`] does.
    pub fn set_aside_with(
        &self,
        from: QueueId,
        position: Position,
        to: QueueId,
        why: SetAside,
        companions: Vec<NewMessage>,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        self.move_one(from, to, TransferItem { position, is_repeat: false, companions }, Reason::Set(why))
    }

    /// Moves a message that was set aside to a queue where it waits again, as [`Store::set_aside`] does the other way.
    pub fn requeue(
        &self,
        from: QueueId,
        position: Position,
        to: QueueId,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        self.move_one(from, to, TransferItem { position, is_repeat: false, companions: Vec::new() }, Reason::None)
    }

    /// Moves one message, within the limit of its new queue.
    pub(crate) fn move_one(
        &self,
        from: QueueId,
        to: QueueId,
        item: TransferItem,
        reason: Reason,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let quota = self.writer.shared.queues.by_id_or_empty(to).limit();
        let moved = self.transfer(Transfer { from, to, items: vec![item], reason, quota, if_full: IfFull::Stop });
        async move { moved.await?.stopped.map_or(Ok(()), Err) }
    }

    /// Removes a message and stores `successor` in the same transaction. Stores nothing and resolves to `false` if the
    /// message is gone.
    pub(crate) fn supersede(
        &self,
        from: QueueId,
        position: Position,
        successor: NewMessage,
    ) -> impl Future<Output = Result<bool, StoreError>> + Send + use<> {
        let (to, items) =
            (successor.queue, vec![TransferItem { position, is_repeat: false, companions: vec![successor] }]);
        // With no quota the original is removed instead of moved, and only its companion arrives.
        let done = self.transfer(Transfer { from, to, items, reason: Reason::None, quota: 0, if_full: IfFull::Remove });
        async move {
            let Transferred { removed, stopped, .. } = done.await?;
            stopped.map_or(Ok(removed > 0), Err)
        }
    }

    /// Bytes that a queue may be filled to by [`Store::set_aside`] and [`Store::requeue`]. As many as there are until this
    /// is called; forgotten when the store is closed.
    pub fn limit(&self, queue: QueueId, bytes: u64) {
        self.writer.shared.queues.by_id_or_empty(queue).set_limit(bytes);
    }

    /// Removes messages as [`Store::remove_with`] does, and keeps them in another queue, as far as there is room; resolves
    /// to the number of those for which there was none. They are marked as handed over before.
    pub fn remove_keeping(
        &self,
        queue: QueueId,
        positions: Vec<Position>,
        companions: Vec<NewMessage>,
        keep: Option<Keep>,
    ) -> impl Future<Output = Result<u64, StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        let shared = &self.writer.shared;
        if let Some(request) = shared.try_in_memory(Request::Remove { queue, positions, companions, keep, done }) {
            shared.push(request);
        }
        outcome
    }

    /// Stores a message that was in a queue before and may have been handed over from there since, with the reason that it
    /// had. Behind one of its stream that could not be stored nothing is.
    pub fn restore(
        &self,
        message: NewMessage,
        reason: Option<SetAside>,
    ) -> impl Future<Output = Result<Enqueued, StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::Restore { message, reason, done });
        outcome
    }
}
