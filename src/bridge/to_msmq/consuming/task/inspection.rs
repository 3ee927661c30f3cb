//! Does the I/O for a route's [`Gate`]: reads its conditions, writes its history, and subscribes.

use std::sync::atomic::Ordering;

use connector_api::{Fault, Inlet, InletOptions, QueueCounts};

use super::{ConsumerTask, RouteRun, Sharing, TakeoverSession};
use crate::bridge::services::backoff::Backoff;
use crate::bridge::services::queue_names::PREFIX;
use crate::bridge::services::store_fault::{hung_disk, store_fault};
use crate::bridge::to_msmq::consuming::consumer::{TranslationJob, WindowLimits};
use crate::bridge::to_msmq::consuming::gate::{
    Changes, Conditions, Gate, GateOptions, History, Hold, Inspection, Prefetch,
};
use crate::config::Destination;
use crate::store::{QueueId, StoreError};

impl ConsumerTask {
    /// Waits while the store can't be read.
    pub(super) async fn load_gate(&self) -> Gate {
        let config = &self.route.config;
        let mut backoff = Backoff::new();
        let history = loop {
            let store = self.services.store.clone();
            let key = self.history_key();
            match tokio::task::spawn_blocking(move || store.history_of(&key)).await.unwrap_or(Err(StoreError::Closed)) {
                Ok((note, prefetch)) => break History::decode(note.as_deref(), prefetch),
                Err(error) => self.fail(store_fault(&error)),
            }
            self.services.clock.sleep(backoff.step((self.services.chance)())).await;
        };
        let options = GateOptions {
            source: self.fingerprinter.source(),
            limits: WindowLimits {
                base: config.from.prefetch,
                quota: config.to.quota.min(self.services.store.quota()),
            },
            adapts_prefetch: self.route.adapts_prefetch(),
            is_confirmed: self.required_destination().is_some(),
            jitter: (self.services.chance)(),
        };
        let gate = Gate::new(options, history, self.services.clock.now());
        self.route.has_reached_delivery_limit.store(gate.may_have_lost(), Ordering::Relaxed);
        gate
    }

    pub(super) fn save_changes(&self, gate: &mut Gate) {
        if let Some(history) = gate.take_unsaved() {
            // The store logs a failure, and still has the history from before the channel.
            drop(self.save(&history, history.encode()));
            self.route.has_reached_delivery_limit.store(gate.may_have_lost(), Ordering::Relaxed);
        }
    }

    /// The history is written even if the future is dropped.
    fn save(&self, history: &History, note: Vec<u8>) -> impl Future<Output = Result<(), StoreError>> + use<> {
        self.services.store.note_history(&self.history_key(), note, history.prefetch)
    }

    /// Passes the broker's counts to the gate, and returns the length of the queue for [`Gate::take`].
    pub(super) async fn count(&self, gate: &mut Gate) -> Option<u32> {
        let config = &self.route.config;
        if self.route.adapts_prefetch() && gate.hold().is_none() {
            let unconsumed = self.connector.unconsumed(&config.name, &config.from.queue).await;
            gate.on_counts(unconsumed.map(|ready| QueueCounts { ready, consumers: 0 }));
            return unconsumed;
        }
        if gate.wants_counts() {
            gate.on_counts(self.connector.queue_counts(&config.name, &config.from.queue).await);
        }
        None
    }

    /// Calls [`Gate::take`], and logs a change of the prefetch.
    pub(super) fn take(
        &self,
        run: &mut RouteRun,
        unconsumed: Option<u32>,
        sharing: Option<&Sharing>,
    ) -> (History, Prefetch) {
        let (history, prefetch) = self.deliveries.with(|tracker, now| run.gate.take(unconsumed, sharing, tracker, now));
        let from = std::mem::replace(&mut run.prefetch, prefetch.count);
        if from != prefetch.count {
            let change = if prefetch.is_lowered {
                "lowered its prefetch, because its deliveries keep going back for lack of space"
            } else if sharing.is_some() {
                "taken the prefetch that its ledger names"
            } else {
                "adapted its prefetch to its traffic and to the delay of the order acknowledgments"
            };
            tracing::info!(
                event = "prefetch_changed", route = %self.route.config.name, from, to = prefetch.count,
                "the route has {change}"
            );
        }
        (history, prefetch)
    }

    pub(super) async fn subscribe(&self, (history, prefetch): (History, Prefetch)) -> Result<Box<dyn Inlet>, Fault> {
        let saving = async {
            if let Some(probe) = history.encode_as_probe() {
                self.save(&history, probe).await?;
            }
            self.save(&history, history.encode()).await
        };
        tokio::select! {
            saved = saving => saved.map_err(|error| store_fault(&error))?,
            () = self.services.disk.until(true) => return Err(hung_disk()),
        }
        let config = &self.route.config;
        let address = config.from.queue.clone();
        Ok(self.connector.inlet(InletOptions { route: config.name.clone(), address, prefetch: prefetch.count }).await)
    }

    pub(super) async fn inspect(&self, inspection: Inspection) -> Conditions {
        let obstacle = tokio::select! {
            biased;
            () = self.services.disk.until(true) => Some(hung_disk()),
            checked = self.check(&inspection) => checked.err(),
        };
        let store = &self.services.store;
        let queue =
            self.fixed_queue().or(inspection.queue.filter(|_| self.route.config.to.queue == Destination::ReplyTo));
        let queue = queue.unwrap_or(QueueId::ABSENT);
        let kept = self.outgoing.kept_until_final(queue).map_or(0, |kept| store.depth(kept).bytes);
        let used = store.depth(queue).bytes + kept;
        let quota = self.route.config.to.quota;
        let in_queue = (quota.saturating_sub(used), StoreError::QueueFull { used, quota });
        let (free, limit) = std::cmp::min_by_key(in_queue, store.room(queue), |(free, _)| *free);
        Conditions { obstacle, used, free, limit }
    }

    /// Passes the conditions to the gate, and reports its fault. Returns whether a fault has ended.
    pub(super) fn on_inspected(&self, conditions: Conditions, run: &mut RouteRun, sharing: Option<&Sharing>) -> bool {
        let RouteRun { gate, takeover, connection, reloads, .. } = run;
        let status = connection.borrow_and_update();
        let has_connection_failed = status.has_changed() || !status.is_connected();
        drop(status);
        let reloads_now = self.services.counters.reloads().0;
        let has_reloaded = std::mem::replace(reloads, reloads_now) != reloads_now;
        let is_given_up =
            gate.takeover().is_some_and(|(first, _)| *self.route.sharing.given_up.borrow() == Some(*first));
        let has_takeover_ended = is_given_up || takeover.as_ref().is_some_and(TakeoverSession::is_acknowledged);
        let changes = Changes { has_connection_failed, has_reloaded, has_takeover_ended };
        let had_fault = matches!(gate.hold(), Some(Hold::Fault(_)));
        self.deliveries.with(|tracker, now| gate.on_inspected(conditions, changes, sharing, tracker, now));
        self.save_changes(gate);
        takeover.take_if(|_| gate.takeover().is_none());
        let Some(Hold::Fault(fault)) = gate.hold() else { return had_fault };
        self.fail(fault.clone());
        false
    }

    /// Returns the outgoing queue of a fixed destination, once it exists.
    pub(super) fn fixed_queue(&self) -> Option<QueueId> {
        let Destination::Fixed(name) = &self.route.config.to.queue else { return None };
        self.services.store.find(&format!("{PREFIX}{name}"))
    }

    async fn check(&self, Inspection { needs_keys, job, .. }: &Inspection) -> Result<(), Fault> {
        if self.services.store.has_failed_write() {
            // Only a write shows whether the disk works again.
            self.services.store.take_ordinals(1).await.map_err(|error| store_fault(&error))?;
        }
        if *needs_keys {
            self.preparer.check_keys().await?;
        }
        match job {
            Some(job) => Box::pin(self.why_deferred(job)).await.map_or(Ok(()), Err),
            None => Ok(()),
        }
    }

    async fn why_deferred(&self, job: &TranslationJob) -> Option<Fault> {
        match self.preparer.prepare(&job.message, job.number).await.err()? {
            why if why.is_waited_for(&self.route.config.to.queue) => Some(why.into_fault()),
            _ => self.unsendable.why_not_kept(&job.message),
        }
    }

    fn history_key(&self) -> String {
        let from = &self.route.config.from;
        format!("{}\0{}", from.connector, from.queue)
    }
}
