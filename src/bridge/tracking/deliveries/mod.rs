//! Deliveries from brokers whose messages go to MSMQ. [`DeliveryTracker`] decides; [`Deliveries`] shares it and does its I/O.

mod deaths;
mod fingerprint;
pub(crate) mod ledger;
pub(crate) mod tracker;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use msmq::Moment;
use msmq::net::Stop;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, watch};

pub(crate) use self::fingerprint::{Attempt, DeliveryIdentity, Fingerprinter, Source};
use self::tracker::{Action, ChannelId, DeliveryTracker, SendOutcome};
use crate::bridge::services::Services;
use crate::bridge::services::balance::Account;
use crate::bridge::services::stored::until_written;
use crate::store::{DeliveryUpdate, Position, QueueId, StoreError};

const TICK: Duration = Duration::from_secs(1);

/// The tracker of a running bridge. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Deliveries(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    tracker: Mutex<DeliveryTracker>,
    services: Arc<Services>,
    commits: mpsc::UnboundedSender<Commit>,
    wake: watch::Sender<()>,
    consumers: Mutex<BTreeMap<ChannelId, Weak<Notify>>>,
}

/// An update, and the result of the first attempt to commit it.
type Commit = (DeliveryUpdate, BoxFuture<'static, Result<(), StoreError>>);

impl Deliveries {
    /// Loads the tracker. The future runs its timer and completes its commits until `stop`.
    pub(crate) async fn load(
        services: &Arc<Services>,
        mut stop: Stop,
    ) -> Result<(Self, impl Future<Output = ()> + use<>), StoreError> {
        let reader = services.store.clone();
        let records =
            tokio::task::spawn_blocking(move || reader.deliveries()).await.map_err(|_| StoreError::Closed)??;
        let (commits, started) = mpsc::unbounded_channel();
        let tracker = Mutex::new(DeliveryTracker::recover(records, services.clock.now()));
        let this = Self(Arc::new(Shared {
            tracker,
            services: Arc::clone(services),
            commits,
            wake: watch::Sender::new(()),
            consumers: Mutex::default(),
        }));
        Ok((this.clone(), async move {
            tokio::select! {
                () = this.tick() => {}
                () = this.complete_commits(started) => {}
                () = stop.requested() => {}
            }
        }))
    }

    /// Calls the tracker and carries out the resulting actions. Never waits for I/O.
    pub(crate) fn with<T>(&self, call: impl FnOnce(&mut DeliveryTracker, Moment) -> T) -> T {
        let mut tracker = self.0.tracker.lock();
        let result = call(&mut tracker, self.0.services.clock.now());
        // Under the lock, so that a channel can't close before a settlement that was decided earlier.
        while let Some(action) = tracker.poll() {
            match action {
                Action::Accept(receipt) => receipt.accept(),
                Action::Reject(receipt, reason) => receipt.refuse_because(&reason),
                Action::Requeue(receipt) => receipt.requeue(),
                Action::Commit(update) => {
                    let attempt = self.0.services.store.update_deliveries(update.clone()).boxed();
                    // After the stop the store still commits it, and no delivery waits for the result.
                    let _ = self.0.commits.send((update, attempt));
                }
                Action::Wake => self.0.wake.send_replace(()),
                Action::WakeConsumer(channel) => {
                    let consumers = self.0.consumers.lock();
                    if let Some(consumer) = consumers.get(&channel).and_then(Weak::upgrade) {
                        consumer.notify_one();
                    }
                }
                Action::ReportDiscarded(queue, count) => tracing::warn!(
                    event = "copies_discarded",
                    queue = self.0.services.store.queue_name(queue),
                    count,
                    "removed local copies of messages that the broker still has, or that another bridge has sent"
                ),
                Action::ReportExpired(count) => tracing::info!(
                    event = "delivery_records_expired",
                    count,
                    "stopped waiting for redeliveries at the limit of 7 days or 100,000 messages; if the broker \
                     still delivers one of these messages, it is sent again"
                ),
            }
        }
        result
    }

    /// Returns a receiver that is notified on each [`Action::Wake`].
    pub(crate) fn wakeups(&self) -> watch::Receiver<()> {
        self.0.wake.subscribe()
    }

    /// Returns a signal that is notified on each [`Action::WakeConsumer`] for a channel.
    pub(crate) fn wakeups_of(&self, channel: ChannelId) -> Arc<Notify> {
        let (signal, mut consumers) = (Arc::default(), self.0.consumers.lock());
        consumers.retain(|_, consumer| consumer.strong_count() > 0);
        consumers.insert(channel, Arc::downgrade(&signal));
        signal
    }

    /// See [`DeliveryTracker::on_removed`].
    pub(crate) fn removed(&self, queue: QueueId, positions: &[Position], outcome: SendOutcome) {
        let withdrawn = self.with(|tracker, now| {
            tracker.on_removed(queue, positions, outcome, now);
            positions.iter().filter(|position| tracker.take_withdrawn((queue, **position))).count()
        });
        // The caller has counted what became of these messages, so they must not count as withdrawn as well.
        for _ in 0..withdrawn {
            self.0.services.balances.accepted(Account::Queue(queue));
        }
    }

    async fn tick(&self) {
        loop {
            self.0.services.clock.sleep(TICK).await;
            self.with(DeliveryTracker::on_tick);
        }
    }

    async fn complete_commits(&self, mut commits: mpsc::UnboundedReceiver<Commit>) {
        while let Some((update, attempt)) = commits.recv().await {
            let retry = || self.0.services.store.update_deliveries(update.clone()).boxed();
            let failed = |error: &StoreError| {
                tracing::warn!(
                    event = "delivery_records_not_written", reason = %error,
                    "cannot update delivery records; retrying, and the broker keeps their messages"
                );
            };
            if until_written(self.0.services.clock, attempt, retry, failed).await.is_ok() {
                // These deliveries were never acknowledged, so the broker still has their messages.
                for (queue, _) in &update.remove_rows {
                    self.0.services.balances.withdrawn(Account::Queue(*queue), 1);
                }
                self.with(|tracker, now| tracker.on_committed(&update, now));
            }
        }
    }
}
