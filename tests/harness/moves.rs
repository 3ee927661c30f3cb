//! Moves single messages between the queues of a store.

use mqbridge::internals::store::{NewMessage, Position, QueueId, Reason, SetAside, Store, StoreError, TransferItem};

pub(crate) trait Moves {
    /// Moves a message whatever the size of its new queue, and stores `companions` in the same transaction.
    async fn move_with(
        &self,
        from: QueueId,
        position: Position,
        to: QueueId,
        reason: Reason,
        companions: Vec<NewMessage>,
    ) -> Result<(), StoreError>;

    async fn set_aside(&self, from: QueueId, position: Position, to: QueueId, why: SetAside) -> Result<(), StoreError> {
        self.move_with(from, position, to, Reason::Set(why), Vec::new()).await
    }

    async fn requeue(&self, from: QueueId, position: Position, to: QueueId) -> Result<(), StoreError> {
        self.move_with(from, position, to, Reason::None, Vec::new()).await
    }
}

impl Moves for Store {
    async fn move_with(
        &self,
        from: QueueId,
        position: Position,
        to: QueueId,
        reason: Reason,
        companions: Vec<NewMessage>,
    ) -> Result<(), StoreError> {
        self.move_one(from, to, TransferItem { position, is_repeat: false, companions }, reason, u64::MAX).await
    }
}
