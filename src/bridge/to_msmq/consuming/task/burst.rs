//! Gathers the prepared messages of a channel, and passes them to the store together.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Sleep;

use super::ConsumerTask;
use super::signing::Packet;
use crate::bridge::to_msmq::consuming::consumer::PreparedMessage;
use crate::bridge::tracking::deliveries::tracker::ChannelId;
use crate::bridge::tracking::requests::PendingRequest;
use crate::store::{NewDelivery, NewMessage, ProtectedRow, QueueId, StoreError, StoredDelivery, Stream};

const MAX_BYTES: usize = 1 << 20;

/// How far a burst grows while at least `open` earlier deliveries keep the destination busy.
struct Limit {
    open: usize,
    messages: usize,
    /// How long it goes on when the task has to wait.
    linger: Duration,
}

/// The destination is the bottleneck. Few large bursts leave more commits to the final acknowledgments.
const BACKLOG: Limit = Limit { open: 512, messages: 512, linger: Duration::from_millis(25) };
/// Half of the default prefetch is stored while the other half is sent.
const BUSY: Limit = Limit { open: 32, messages: 128, linger: Duration::from_millis(2) };
const IDLE: Limit = Limit { open: 0, linger: Duration::ZERO, ..BUSY };

/// The messages that a commit has stored, or a message and why it was not stored.
pub(super) type StoreCompletion = Result<StoredBurst, Box<(PreparedMessage<Packet>, StoreError)>>;

#[derive(Default)]
pub(super) struct StoredBurst {
    pub(super) count: usize,
    pub(super) bytes: usize,
    /// The queues that are now at a quota.
    pub(super) full_queues: BTreeSet<QueueId>,
}

pub(super) struct Burst<'a> {
    task: &'a ConsumerTask,
    channel: ChannelId,
    complete: mpsc::UnboundedSender<StoreCompletion>,
    gathered: Mutex<Gathered>,
}

#[derive(Default)]
struct Gathered {
    messages: Vec<PreparedMessage<Packet>>,
    bytes: usize,
    stream: Stream,
    is_retry: bool,
    linger: Option<Pin<Box<Sleep>>>,
}

impl<'a> Burst<'a> {
    pub(super) fn new(task: &'a ConsumerTask, channel: ChannelId) -> (Self, mpsc::UnboundedReceiver<StoreCompletion>) {
        let (complete, completions) = mpsc::unbounded_channel();
        (Self { task, channel, complete, gathered: Mutex::default() }, completions)
    }

    /// Runs `work`, and ends the burst or starts its timer whenever that has to wait, for any reason.
    pub(super) async fn around<T>(&self, mut work: Pin<Box<impl Future<Output = T>>>) -> T {
        let poll = |context: &mut Context<'_>| {
            let poll = work.as_mut().poll(context);
            self.on_wait(context);
            poll
        };
        std::future::poll_fn(poll).await
    }

    pub(super) async fn add(&self, message: PreparedMessage<Packet>) {
        if self.gathered.lock().messages.is_empty() {
            self.task.services.store.ready().await;
        }
        let mut gathered = self.gathered.lock();
        gathered.bytes += message.bytes;
        gathered.messages.push(message);
        let count = gathered.messages.len();
        if gathered.bytes >= MAX_BYTES || count.is_multiple_of(IDLE.messages) && count >= self.limit(count).messages {
            self.submit(&mut gathered);
        }
    }

    /// Stores messages that have failed. Nothing else may be in the burst or in the store's queue.
    pub(super) async fn retry(&self, messages: Vec<PreparedMessage<Packet>>) {
        *self.gathered.lock() = Gathered { is_retry: true, ..Gathered::default() };
        for message in messages {
            self.add(message).await;
        }
        let mut gathered = self.gathered.lock();
        self.submit(&mut gathered);
        gathered.is_retry = false;
    }

    fn on_wait(&self, context: &mut Context<'_>) {
        let mut gathered = self.gathered.lock();
        if gathered.messages.is_empty() {
            return;
        }
        let linger = self.limit(gathered.messages.len()).linger;
        let timer = || Box::pin(tokio::time::sleep(linger));
        if linger.is_zero() || gathered.linger.get_or_insert_with(timer).poll_unpin(context).is_ready() {
            self.submit(&mut gathered);
        }
    }

    fn limit(&self, gathered: usize) -> Limit {
        let open = self.task.deliveries.with(|tracker, _| tracker.open_deliveries(self.channel));
        [BACKLOG, BUSY].into_iter().find(|limit| open >= limit.open + gathered).unwrap_or(IDLE)
    }

    fn submit(&self, gathered: &mut Gathered) {
        let (task, messages) = (self.task, std::mem::take(&mut gathered.messages));
        (gathered.bytes, gathered.linger) = (0, None);
        // Taken last, because a record that is not on disk yet would miss a change of its flags.
        let records: Vec<_> = task.deliveries.with(|tracker, _| {
            messages
                .iter()
                .map(|message| tracker.on_storing(message.number, message.queue, message.content.id))
                .collect()
        });
        let (now, mut last_queue) = (task.services.clock.unix_now(), None);
        let (mut submitted, mut deliveries) = (Vec::with_capacity(messages.len()), Vec::with_capacity(messages.len()));
        let route = Arc::<str>::from(task.route.config.name.as_str());
        for (mut prepared, record) in messages.into_iter().zip(records) {
            // The signing queue passes on only finished frames.
            let Some((record, frame)) = record.zip(prepared.content.frame.finished()) else {
                // The receiver is gone only if the whole bridge was dropped.
                let _ = self.complete.send(Err(Box::new((prepared, StoreError::Interrupted))));
                continue;
            };
            let queue = prepared.queue;
            last_queue.take_if(|(last, _)| *last != queue);
            let (_, counts_too) = *last_queue.get_or_insert_with(|| {
                task.note_queue(queue);
                (queue, task.outgoing.counted_with(queue))
            });
            let message = NewMessage {
                marks: prepared.content.marks.to_bits(),
                queue_quota: task.route.config.to.quota,
                counts_too,
                stream: Some(gathered.stream.clone()),
                ..NewMessage::plain(queue, prepared.content.priority, Bytes::new(), now)
            };
            let message = ProtectedRow::new(frame, message);
            let request = prepared.content.request.as_deref_mut().map(PendingRequest::commit);
            let mut delivery = NewDelivery::new(message, Arc::clone(&route), record, request, gathered.is_retry);
            delivery.foreign_id.clone_from(&prepared.content.foreign_id);
            deliveries.push(delivery);
            submitted.push(prepared);
        }
        if !deliveries.is_empty() {
            task.services.store.submit_deliveries(deliveries, self.on_committed(submitted));
        }
    }

    /// The callback runs on the store's thread, so that the tracker learns of a row before it can learn of its removal.
    fn on_committed(
        &self,
        messages: Vec<PreparedMessage<Packet>>,
    ) -> impl FnOnce(Vec<Result<StoredDelivery, StoreError>>) + Send + use<> {
        let (route, deliveries, complete, channel) =
            (Arc::clone(&self.task.route), self.task.deliveries.clone(), self.complete.clone(), self.channel);
        move |outcomes| {
            let mut stored = StoredBurst::default();
            deliveries.with(|tracker, now| {
                for (message, outcome) in messages.iter().zip(&outcomes) {
                    let Ok(StoredDelivery { position, is_full }) = outcome else { continue };
                    route.counters.received(message.content.kind, message.bytes);
                    if *is_full {
                        tracker.on_full(channel);
                        stored.full_queues.insert(message.queue);
                    }
                    tracker.on_stored(message.number, (message.queue, *position), now);
                    stored.count += 1;
                    stored.bytes += message.bytes;
                }
            });
            let failures = messages
                .into_iter()
                .zip(outcomes)
                .filter_map(|(message, outcome)| outcome.err().map(|error| Err(Box::new((message, error)))));
            for completion in (stored.count > 0).then_some(Ok(stored)).into_iter().chain(failures) {
                // The receiver is gone only if the whole bridge was dropped.
                let _ = complete.send(completion);
            }
        }
    }
}
