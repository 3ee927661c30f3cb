//! The packets on their way to the store. A route signs several at once, and passes them on in their order.

use std::collections::VecDeque;

use connector_api::Fault;
use msmq::wire::{DeliveryMode, MessageId};
use tokio::task::JoinHandle;

use crate::bridge::encryption::protector::ProtectError;
use crate::bridge::routes::outgoing_marks::OutgoingMarks;
use crate::bridge::to_msmq::consuming::consumer::PreparedMessage;
use crate::bridge::to_msmq::preparing::{Frame, PreparedPacket};
use crate::bridge::tracking::queues::outgoing::queue::OutgoingQueueGuard;
use crate::bridge::tracking::requests::PendingRequest;
use crate::protected_packet::ProtectedPacket;
use crate::telemetry::Kind;

/// During a backlog, this many messages are passed on together. One commit for each would cost half a signature.
const BATCH: usize = 64;
/// The next batch is signed while one is stored. A route that stops has to wait for this many signatures.
const CAPACITY: usize = 2 * BATCH;

/// An encoded message for an outgoing queue.
pub(super) struct Packet {
    pub(super) id: MessageId,
    /// The id that the publisher has given it.
    pub(super) foreign_id: Option<String>,
    pub(super) priority: u8,
    pub(super) kind: Kind,
    pub(super) marks: OutgoingMarks,
    pub(super) frame: FrameState,
    pub(super) request: Option<Box<PendingRequest>>,
    /// Keeps the queue from being dropped as idle while the packet waits for space.
    _in_use: Option<OutgoingQueueGuard>,
}

impl Packet {
    /// Begins to sign it, if it lacks its signature.
    pub(super) fn new(
        prepared: PreparedPacket,
        foreign_id: Option<String>,
        in_use: Option<OutgoingQueueGuard>,
    ) -> Self {
        let PreparedPacket { message, packet, marks, request, .. } = prepared;
        let kind = match message.delivery {
            DeliveryMode::Express => Kind::Express,
            DeliveryMode::Recoverable => Kind::Recoverable,
            DeliveryMode::Transactional(_) => Kind::Transactional,
        };
        let frame = match packet {
            Frame::Final(frame) => FrameState::Final(frame),
            Frame::Unsigned { .. } => FrameState::Signing(tokio::spawn(packet.finish())),
        };
        let request = request.ok().flatten().map(Box::new);
        Self {
            id: message.id(),
            foreign_id,
            priority: message.base.priority(),
            kind,
            marks,
            frame,
            request,
            _in_use: in_use,
        }
    }
}

/// A frame on its way to the store.
pub(super) enum FrameState {
    Signing(JoinHandle<Result<ProtectedPacket, ProtectError>>),
    Final(ProtectedPacket),
}

impl FrameState {
    pub(super) const fn finished(&self) -> Option<&ProtectedPacket> {
        if let Self::Final(packet) = self { Some(packet) } else { None }
    }
}

/// The prepared messages that wait for their signature, or for that of an earlier one.
#[derive(Default)]
pub(super) struct SigningQueue(VecDeque<PreparedMessage<Packet>>);

impl SigningQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.0.len() >= CAPACITY
    }

    pub(super) fn push(&mut self, message: PreparedMessage<Packet>) {
        self.0.push_back(message);
    }

    /// Returns the oldest messages once they are signed. Cancel safe.
    pub(super) async fn next(&mut self) -> Batch {
        let count = self.0.len().min(BATCH);
        // The last one usually ends last, so this order wakes the route only once.
        for PreparedMessage { content, .. } in self.0.range_mut(..count).rev() {
            let FrameState::Signing(task) = &mut content.frame else { continue };
            match task.await.unwrap_or_else(|why| Err(ProtectError::later(why.to_string()))) {
                Ok(frame) => content.frame = FrameState::Final(frame),
                Err(why) => return Batch::Failed(why.into_fault(), self.0.drain(..).collect()),
            }
        }
        Batch::Signed(self.0.drain(..count).collect())
    }
}

pub(super) enum Batch {
    Signed(Vec<PreparedMessage<Packet>>),
    /// One signature has failed. These are all waiting messages, because none may overtake it.
    Failed(Fault, Vec<PreparedMessage<Packet>>),
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures_util::FutureExt;
    use msmq::wire::{Guid, QueueField, UserMessage};
    use tokio::sync::oneshot;

    use super::*;
    use crate::bridge::tracking::deliveries::tracker::EntryNumber;
    use crate::store::QueueId;

    /// Adds a message, and returns the sender of its frame. Dropping that fails the signature.
    fn push(queue: &mut SigningQueue) -> oneshot::Sender<Bytes> {
        let (sender, frame) = oneshot::channel();
        let signing = async {
            let message = UserMessage::new(MessageId::default(), 0, Guid::NULL, QueueField::default());
            let frame = frame.await.map_err(|_| ProtectError::later("failed"))?;
            Ok(ProtectedPacket::new(frame, &message, [])?)
        };
        let content = Packet {
            id: MessageId { source: Guid::NULL, ordinal: 1 },
            foreign_id: None,
            priority: 3,
            kind: Kind::Express,
            marks: OutgoingMarks::default(),
            frame: FrameState::Signing(tokio::spawn(signing)),
            request: None,
            _in_use: None,
        };
        queue.push(PreparedMessage { number: EntryNumber::default(), queue: QueueId(1), bytes: 1, content });
        sender
    }

    #[tokio::test]
    async fn a_message_that_is_signed_early_waits_for_the_one_before_it() {
        let mut queue = SigningQueue::default();
        let first = push(&mut queue);
        push(&mut queue).send("second".into()).unwrap();
        tokio::task::yield_now().await;
        assert!(queue.next().now_or_never().is_none());
        first.send("first".into()).unwrap();
        let Batch::Signed(messages) = queue.next().await else { panic!("a signature has failed") };
        let frames: Vec<_> = messages.iter().filter_map(|it| Some(it.content.frame.finished()?.bytes())).collect();
        assert_eq!(frames, ["first", "second"]);
    }

    #[tokio::test]
    async fn no_message_overtakes_a_failed_one() {
        let mut queue = SigningQueue::default();
        drop(push(&mut queue));
        while !queue.is_full() {
            push(&mut queue).send("later".into()).unwrap();
        }
        assert!(matches!(queue.next().await, Batch::Failed(_, messages) if messages.len() == CAPACITY));
    }
}
