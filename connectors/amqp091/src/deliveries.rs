//! Tracks and settles the deliveries of one channel.

pub(crate) mod barrier;
pub(crate) mod window;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock, Weak};

use connector_api::{Disposition, Fault, QueueCounts, Receipt};
use futures_util::FutureExt;
use lapin::Consumer;
use lapin::options::{BasicAckOptions, BasicNackOptions, BasicRejectOptions};
use lapin::types::ShortString;
use parking_lot::Mutex;
use tokio::sync::{Notify, OnceCell};
use tokio::time::sleep;

use crate::backlog::{Backlog, ChannelBacklog};
use crate::broker_channel::BrokerChannel;
use crate::error::{fault_of, is_unanswered};

/// The queue that a channel consumes from.
#[derive(Clone, Debug)]
pub(crate) struct ConsumedQueue {
    pub(crate) queue: ShortString,
    pub(crate) prefetch: u16,
    /// Whether the broker allows a passive declaration.
    pub(crate) may_inspect: bool,
    /// Whether it had a consumer before this one.
    pub(crate) had_consumer: bool,
}

/// Settles the deliveries of a channel.
///
/// Requeued deliveries are returned when the inlet receives the next one, or all together when the channel closes.
/// Closing keeps their order: a quorum queue without a delivery limit moves individually requeued messages to the back.
#[derive(Debug)]
pub(crate) struct ChannelDeliveries {
    pub(crate) channel: BrokerChannel,
    pub(crate) source: ConsumedQueue,
    pub(crate) account: ChannelBacklog,
    state: Mutex<SettlementState>,
    /// The fault of a request that has reached its time limit. It ends the inlet.
    unanswered: OnceLock<Fault>,
    /// Notified when a delivery is requeued, the last open one is settled, or a request is not answered.
    moved: Notify,
    /// Wakes the task that sends acknowledgments.
    accepted: Arc<Notify>,
    /// Notified when a cancelled consumer has handed out its last delivery.
    handed_out: Notify,
    barrier: OnceCell<Option<Consumer>>,
}

#[derive(Debug, Default)]
struct SettlementState {
    /// The number of receipts that have no disposition yet.
    open: usize,
    /// Tags waiting to be requeued.
    put_back: Vec<u64>,
    is_cancelled: bool,
    /// Set when the next inlet needs the messages; from then on each delivery is requeued immediately.
    is_left: bool,
    /// Tags that a `multiple` acknowledgment must not cover.
    held: BTreeSet<u64>,
    last_tag: u64,
    /// Tags that are accepted but not yet acknowledged to the broker.
    accepted: Vec<u64>,
    /// The settlement frames that the queue may not have applied yet.
    frames_sent: u64,
    /// The number of deliveries that the sent frames have settled.
    settled: u64,
}

impl SettlementState {
    fn hold(&mut self, tag: u64) {
        // A skipped tag went to the barrier's consumer, and is never settled.
        if tag.saturating_sub(self.last_tag) > 1 {
            self.held.insert(self.last_tag + 1);
        }
        self.held.insert(tag);
        self.last_tag = tag;
    }

    /// Sends a settlement frame without waiting: the first poll hands it to lapin. Does nothing on a closed channel.
    /// Runs under the lock, because frames must keep their order around a `multiple` acknowledgment.
    fn send(&mut self, deliveries: usize, frame: impl Future<Output = lapin::Result<()>>) {
        drop(frame.now_or_never());
        self.frames_sent += 1;
        self.settled += deliveries as u64;
    }
}

impl ChannelDeliveries {
    pub(crate) fn new(channel: BrokerChannel, source: ConsumedQueue, backlog: &Backlog) -> Arc<Self> {
        let this = Arc::new(Self {
            account: backlog.account(channel.raw.id()),
            channel,
            source,
            state: Mutex::default(),
            unanswered: OnceLock::new(),
            moved: Notify::new(),
            accepted: Arc::default(),
            handed_out: Notify::new(),
            barrier: OnceCell::new(),
        });
        tokio::spawn(send_acks(Arc::downgrade(&this), Arc::clone(&this.accepted)));
        this
    }

    /// Creates the receipt for a delivery. It is bound to this channel, because delivery tags are per channel and the
    /// broker closes a channel that receives an unknown tag.
    pub(crate) fn receipt(self: &Arc<Self>, tag: u64) -> Receipt {
        self.account.release_oldest();
        let mut state = self.state.lock();
        state.open += 1;
        state.hold(tag);
        let this = Arc::clone(self);
        Receipt::new(move |disposition| this.settle(tag, disposition))
    }

    /// Marks a delivery that was never handed out for requeueing.
    pub(crate) fn put_back(&self, tag: u64) {
        self.account.release_oldest();
        let mut state = self.state.lock();
        state.hold(tag);
        state.put_back.push(tag);
    }

    /// Requeues the marked deliveries, in delivery order.
    pub(crate) fn requeue_pending(&self) {
        let mut state = self.state.lock();
        let mut tags = std::mem::take(&mut state.put_back);
        tags.sort_unstable();
        for tag in tags {
            state.held.remove(&tag);
            // Uses `basic.nack`: since RabbitMQ 4.3, `basic.reject` counts against the delivery limit of a quorum
            // queue.
            state.send(1, self.channel.raw.basic_nack(tag, BasicNackOptions { multiple: false, requeue: true }));
        }
    }

    /// Cancels the consumer, and waits for [`Self::on_handed_out`].
    pub(crate) async fn cancel(&self, tag: ShortString) -> lapin::Result<()> {
        self.state.lock().is_cancelled = true;
        self.channel.cancel(tag).await?;
        // The queue has applied the earlier settlements before it answers.
        self.state.lock().frames_sent = 0;
        self.handed_out.notified().await;
        Ok(())
    }

    pub(crate) async fn counts(&self) -> lapin::Result<QueueCounts> {
        self.channel.counts(&self.source.queue).await
    }

    /// Resolves when the broker has handled all that was sent on the channel before. It changes nothing.
    pub(crate) async fn round_trip(&self) -> lapin::Result<()> {
        self.channel.qos(self.source.prefetch).await
    }

    /// Lets the inlet learn of a request without an answer. Other errors close the channel, which it notices itself.
    pub(crate) fn on_request_failed(&self, error: &lapin::Error) {
        if is_unanswered(error) {
            self.unanswered.get_or_init(|| fault_of(error));
            self.moved.notify_one();
        }
    }

    pub(crate) fn unanswered(&self) -> Option<&Fault> {
        self.unanswered.get()
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        self.state.lock().is_cancelled
    }

    pub(crate) fn on_handed_out(&self) {
        self.handed_out.notify_one();
    }

    /// Requeues the marked deliveries, and from now on requeues each further one immediately.
    pub(crate) fn leave(&self) {
        self.state.lock().is_left = true;
        self.requeue_pending();
    }

    /// Waits until a delivery is marked for requeueing or the last open one is settled.
    pub(crate) async fn moved(&self) {
        self.moved.notified().await;
    }

    /// Returns whether every receipt has a disposition.
    pub(crate) fn are_settled(&self) -> bool {
        self.state.lock().open == 0
    }

    /// Returns whether the queue has sent a new delivery for every settled one.
    pub(crate) fn is_refilled(&self) -> bool {
        self.account.delivered() >= self.state.lock().settled + u64::from(self.source.prefetch)
    }

    /// Waits until closing the channel cannot lose the settlements made so far.
    pub(crate) async fn prepare_close(&self) {
        self.flush();
        if self.state.lock().frames_sent <= barrier::SOFT_LIMIT {
            return;
        }
        if self.is_cancelled() || self.state.lock().is_left {
            // The consumer is cancelled, so there is nothing to observe.
            sleep(barrier::TIMEOUT).await;
        } else {
            self.barrier.get_or_init(|| barrier::wait(self)).await;
        }
    }

    fn settle(&self, tag: u64, disposition: Disposition) {
        let mut state = self.state.lock();
        state.open = state.open.saturating_sub(1);
        match disposition {
            Disposition::Accept => {
                state.held.remove(&tag);
                state.accepted.push(tag);
                if state.accepted.len() == 1 {
                    self.accepted.notify_one();
                }
            }
            Disposition::Refuse => {
                state.held.remove(&tag);
                state.send(1, self.channel.raw.basic_reject(tag, BasicRejectOptions { requeue: false }));
            }
            Disposition::Requeue => state.put_back.push(tag),
        }
        let (is_left, is_news) = (state.is_left, disposition == Disposition::Requeue || state.open == 0);
        drop(state);
        if is_left {
            self.requeue_pending();
        }
        if is_news {
            self.moved.notify_one();
        }
    }

    /// Sends one acknowledgment for the accepted tags before the first held one, and one each for the rest.
    pub(crate) fn flush(&self) {
        let mut state = self.state.lock();
        let mut tags = std::mem::take(&mut state.accepted);
        tags.sort_unstable();
        let first_held = state.held.first();
        let (run, rest) = tags.split_at(tags.partition_point(|tag| first_held.is_none_or(|held| tag < held)));
        if let Some(&last) = run.last() {
            state.send(run.len(), self.channel.raw.basic_ack(last, BasicAckOptions { multiple: run.len() > 1 }));
        }
        for &tag in rest {
            state.send(1, self.channel.raw.basic_ack(tag, BasicAckOptions::default()));
        }
    }
}

impl Drop for ChannelDeliveries {
    fn drop(&mut self) {
        self.flush();
        self.accepted.notify_one();
    }
}

/// Sends acknowledgments in batches. There is no timer: a batch is whatever was accepted before this task got to run.
async fn send_acks(deliveries: Weak<ChannelDeliveries>, accepted: Arc<Notify>) {
    loop {
        accepted.notified().await;
        let Some(deliveries) = deliveries.upgrade() else { return };
        deliveries.flush();
    }
}
