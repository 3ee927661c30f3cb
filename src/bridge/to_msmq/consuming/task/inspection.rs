//! Does the I/O for a route's [`Gate`]: reads its conditions, writes its history, and subscribes.

use std::sync::atomic::Ordering;

use connector_api::{Fault, Inlet, InletOptions};
use futures_util::future::OptionFuture;
use msmq::wire::MAX_PACKET_SIZE;

use super::{ConsumerTask, RouteRun, Sharing, TakeoverSession};
use crate::bridge::services::backoff::Backoff;
use crate::bridge::services::queue_names::PREFIX;
use crate::bridge::services::store_fault::{hung_disk, store_fault};
use crate::bridge::to_msmq::consuming::consumer::TranslationJob;
use crate::bridge::to_msmq::consuming::gate::{Conditions, Gate, GateOptions, History, Hold, Inspection};
use crate::config::Destination;
use crate::store::{QueueId, StoreError};

impl ConsumerTask {
    /// Waits while the store can't be read.
    pub(super) async fn load_history(&self) -> History {
        let mut backoff = Backoff::new();
        loop {
            let store = self.services.store.clone();
            let key = self.history_key();
            match tokio::task::spawn_blocking(move || store.history_of(&key)).await.unwrap_or(Err(StoreError::Closed)) {
                Ok(note) => return History::decode(note.as_deref()),
                Err(error) => self.fail(store_fault(&error)),
            }
            self.services.clock.sleep(backoff.step((self.services.chance)())).await;
        }
    }

    pub(super) fn gate(&self, history: History) -> Gate {
        let options = GateOptions {
            source: self.fingerprinter.source(),
            is_confirmed: self.required_destination().is_some(),
            jitter: (self.services.chance)(),
        };
        let gate = Gate::new(options, history, self.services.clock.now());
        self.route.has_reached_delivery_limit.store(gate.history().may_have_lost, Ordering::Relaxed);
        gate
    }

    pub(super) fn save_changes(&self, RouteRun { gate, saved, .. }: &mut RouteRun) {
        if saved != gate.history() {
            saved.clone_from(gate.history());
            // The store logs a failure, and still has the history from before the channel.
            drop(self.services.store.note_history(&self.history_key(), saved.encode()));
            self.route.has_reached_delivery_limit.store(saved.may_have_lost, Ordering::Relaxed);
        }
    }

    /// Calls [`Gate::take`]. The future opens the inlet once the history is on disk.
    pub(super) fn subscribe<'a>(
        &'a self,
        run: &mut RouteRun,
    ) -> impl Future<Output = Result<Box<dyn Inlet>, Fault>> + use<'a> {
        run.gate.take(self.services.clock.now());
        run.saved.clone_from(run.gate.history());
        let (store, key, note) = (&self.services.store, self.history_key(), run.saved.encode());
        // A disk can be full although it shows free space, so a note of the size of the largest message goes first.
        let probe = run.saved.was_disk_full.then(|| {
            let mut padded = note.clone();
            padded.resize(MAX_PACKET_SIZE as usize, b' ');
            store.note_history(&key, padded)
        });
        async move {
            let saving = async {
                OptionFuture::from(probe).await.transpose()?;
                store.note_history(&key, note).await
            };
            tokio::select! {
                saved = saving => saved.map_err(|error| store_fault(&error))?,
                () = self.services.disk.until(true) => return Err(hung_disk()),
            }
            let config = &self.route.config;
            let (route, address) = (config.name.clone(), config.from.queue.clone());
            Ok(self.connector.inlet(InletOptions { route, address, prefetch: config.from.prefetch }).await)
        }
    }

    /// Returns why the disk or the inspection's message does not work.
    pub(super) async fn inspect(&self, inspection: Inspection) -> Option<Fault> {
        tokio::select! {
            biased;
            () = self.services.disk.until(true) => Some(hung_disk()),
            checked = self.check(&inspection) => checked.err(),
        }
    }

    /// Passes the conditions to the gate, and reports its fault.
    pub(super) fn on_inspected(&self, obstacle: Option<Fault>, run: &mut RouteRun, sharing: Option<&Sharing>) {
        let RouteRun { gate, takeover, connection, reloads, .. } = run;
        let status = connection.borrow_and_update();
        let has_connection_failed = status.has_changed() || !status.is_connected();
        drop(status);
        let reloads_now = self.services.counters.reloads().0;
        let is_given_up =
            gate.takeover().is_some_and(|(first, _)| *self.route.sharing.given_up.borrow() == Some(*first));
        let conditions = Conditions {
            obstacle,
            lack_of_room: self.check_room(gate).err().as_ref().map(store_fault),
            has_connection_failed,
            has_reloaded: std::mem::replace(reloads, reloads_now) != reloads_now,
            has_takeover_ended: is_given_up || takeover.as_ref().is_some_and(TakeoverSession::is_acknowledged),
        };
        self.deliveries.with(|tracker, now| gate.on_inspected(conditions, sharing, tracker, now));
        takeover.take_if(|_| gate.takeover().is_none());
        if let Some(Hold::Fault(fault)) = gate.hold() {
            self.fail(fault.clone());
        }
        self.save_changes(run);
    }

    /// Checks that the route's queues are below their quotas, and that the disk has the space that the gate needs.
    fn check_room(&self, gate: &Gate) -> Result<(), StoreError> {
        let (store, to) = (&self.services.store, &self.route.config.to);
        let filled = gate.history().full_queues.iter().filter(|_| to.queue == Destination::ReplyTo).copied();
        for queue in filled.map(QueueId).chain([self.fixed_queue().unwrap_or(QueueId::ABSENT)]) {
            store.check_high_water(queue, self.outgoing.counted_with(queue), to.quota)?;
        }
        gate.needed_space().map_or(Ok(()), |bytes| store.check_volume(bytes))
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
            _ => self.unsendable.why_not_kept(job).await,
        }
    }

    fn history_key(&self) -> String {
        let from = &self.route.config.from;
        format!("{}\0{}", from.connector, from.queue)
    }
}
