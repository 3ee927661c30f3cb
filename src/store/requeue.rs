//! Returns kept messages to queues that deliver them.

use super::request_queue::Request;
use super::{Position, ProtectedRow, QueueId, Reason, Store, StoreError, answer};

/// One message to requeue.
#[derive(Clone, Debug)]
pub(crate) struct Requeue {
    /// Position in the source queue.
    pub(crate) position: Position,
    pub(crate) to: QueueId,
    /// The quota of `to` in bytes, including its sub-queues.
    pub(crate) quota: u64,
    pub(crate) change: Change,
    /// The route to MSMQ that the message then belongs to.
    pub(crate) route: Option<String>,
}

/// How a message changes when it is requeued.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    /// The frame stays, and gets these marks.
    Marks(u8),
    /// This message takes its place. It must name the same queue and quota as the [`Requeue`].
    Replace(Box<ProtectedRow>),
}

/// The result for one message: whether it was still in the source queue, or why it stays there.
pub(crate) type Requeued = Result<bool, StoreError>;

impl Store {
    /// Moves messages in one transaction, and resolves to the result of each. Once a message does not fit into a queue,
    /// the later ones for that queue fail too, so that none overtakes it.
    pub(crate) fn requeue_all(
        &self,
        from: QueueId,
        items: Vec<Requeue>,
        reason: Reason,
    ) -> impl Future<Output = Result<Vec<Requeued>, StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::Requeue { from, items, reason, done });
        outcome
    }
}
