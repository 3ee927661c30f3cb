//! The queues of the in-memory broker, and the inlets that consume from them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use mqbridge_backoff::Exponential;
use tokio::sync::watch;

use super::{MemoryBroker, PEER, SharedBroker};
use crate::{
    Address, Body, Delivery, Disposition, Fault, IncomingMessage, Inlet, InletError, InletOptions, Message,
    QueueCounts, Receipt,
};

impl MemoryBroker {
    /// Creates a queue unless it exists. From then on, messages to the default exchange with its name as routing key go
    /// to the queue instead of [`arrived`](Self::arrived).
    pub fn declare(&self, queue: impl Into<String>) {
        self.0.state().queues.by_name.entry(queue.into()).or_default();
        self.0.wake_inlets();
    }

    /// Deletes a queue and its messages. Its inlets fail.
    pub fn delete(&self, queue: &str) {
        let mut state = self.0.state();
        state.queues.by_name.remove(queue);
        state.queues.cancel(queue, &format!("queue {queue:?} was deleted"));
        drop(state);
        self.0.wake_inlets();
    }

    /// Cancels the inlets of a queue, as a broker does when it moves the queue. New ones can be opened immediately.
    pub fn cancel_inlets(&self, queue: &str, reason: &str) {
        self.0.state().queues.cancel(queue, reason);
        self.0.wake_inlets();
    }

    /// Makes all current and future inlets of this queue fail with `reason`. `None` allows them again.
    pub fn forbid(&self, queue: &str, reason: Option<&str>) {
        let mut state = self.0.state();
        if let Some(found) = state.queues.by_name.get_mut(queue) {
            found.forbidden = reason.map(ToOwned::to_owned);
        }
        if let Some(reason) = reason {
            state.queues.cancel(queue, reason);
        }
        drop(state);
        self.0.wake_inlets();
    }

    /// While set, no delivery has [`IncomingMessage::redelivered`], and [`Inlet::marks_redeliveries`] is `false`.
    pub fn hide_redeliveries(&self, hide: bool) {
        self.0.state().queues.hides_redeliveries = hide;
    }

    /// While set, accepts are ignored. Their messages count against the prefetch, and return to the queue when the connection
    /// or the inlet ends.
    pub fn lose_settlements(&self, lose: bool) {
        self.0.state().queues.loses_accepts = lose;
    }

    /// Declares a queue that delivers only to its oldest inlet. The next one takes over as soon as that one ends, even if
    /// deliveries are still open.
    pub fn single_active_consumer(&self, queue: impl Into<String>) {
        self.0.state().queues.by_name.entry(queue.into()).or_default().single_active = true;
    }

    /// Adds a message to a queue, creating the queue if necessary.
    pub fn put(&self, queue: impl Into<String>, message: IncomingMessage) {
        self.0.state().queues.by_name.entry(queue.into()).or_default().push(message);
        self.0.wake_inlets();
    }

    /// Returns the number of messages that are ready for delivery in a queue.
    pub fn waiting(&self, queue: &str) -> usize {
        self.0.state().queues.by_name.get(queue).map_or(0, |queue| queue.ready.len())
    }

    /// Returns the number of delivered but unsettled messages of a queue.
    pub fn unsettled(&self, queue: &str) -> usize {
        let state = self.0.state();
        state.queues.consumers.values().filter(|one| one.queue == queue).map(|one| one.open.len()).sum()
    }

    /// Removes and returns the ready messages of a queue.
    pub fn drain(&self, queue: &str) -> Vec<IncomingMessage> {
        let mut state = self.0.state();
        let found = state.queues.by_name.get_mut(queue);
        found.map_or_default(|queue| std::mem::take(&mut queue.ready).into_values().collect())
    }

    /// Removes and returns the dead letters of a queue, in the order they were refused.
    pub fn refused(&self, queue: &str) -> Vec<IncomingMessage> {
        let mut state = self.0.state();
        state.queues.by_name.get_mut(queue).map_or_default(|queue| std::mem::take(&mut queue.refused))
    }
}

#[derive(Debug, Default)]
pub(super) struct Queues {
    by_name: HashMap<String, Queue>,
    consumers: HashMap<u64, Consumer>,
    next_consumer: u64,
    /// The number of consecutive inlet failures, by connector and route.
    failures: HashMap<(u64, String), u32>,
    hides_redeliveries: bool,
    loses_accepts: bool,
}

#[derive(Debug, Default)]
struct Queue {
    /// Ready messages by position. A requeued message keeps its position.
    ready: BTreeMap<u64, IncomingMessage>,
    next_place: u64,
    refused: Vec<IncomingMessage>,
    /// The reason why consuming is forbidden, if it is.
    forbidden: Option<String>,
    single_active: bool,
}

impl Queue {
    fn push(&mut self, message: IncomingMessage) {
        self.ready.insert(self.next_place, message);
        self.next_place += 1;
    }
}

/// The broker-side state of an inlet.
#[derive(Debug)]
struct Consumer {
    /// The connector's number.
    line: u64,
    queue: String,
    prefetch: usize,
    /// Unsettled deliveries, by position.
    open: BTreeMap<u64, IncomingMessage>,
    /// The number of unsettled deliveries whose accept was ignored.
    lost_accepts: usize,
    is_paused: bool,
    /// The reason why the consumer ended; `None` while it is active.
    ended: Option<String>,
}

impl Queues {
    pub(super) fn has(&self, queue: &str) -> bool {
        self.by_name.contains_key(queue)
    }

    pub(super) fn counts(&self, queue: &str) -> Option<QueueCounts> {
        let consumers = self.consumers.values().filter(|one| one.queue == queue && one.ended.is_none()).count();
        Some(QueueCounts { ready: self.by_name.get(queue)?.ready.len() as u32, consumers: consumers as u32 })
    }

    /// Routes a message for the default exchange to the queue that its routing key names. Returns whether there is such
    /// a queue.
    pub(super) fn route(&mut self, message: &Message) -> bool {
        let Address { exchange, routing_key } = &message.address;
        let queue = if exchange.is_empty() { self.by_name.get_mut(routing_key) } else { None };
        queue.map(|queue| queue.push(IncomingMessage::from(message))).is_some()
    }

    /// Removes the consumers of the connectors that lost their connection, and requeues their unsettled deliveries.
    pub(super) fn recover(&mut self, is_lost: impl Fn(u64) -> bool) {
        self.remove_consumers(|_, consumer| is_lost(consumer.line));
    }

    fn remove_if_finished(&mut self, consumer: u64) {
        self.remove_consumers(|id, one| *id == consumer && one.ended.is_some() && one.open.len() == one.lost_accepts);
    }

    fn remove_consumers(&mut self, filter: impl FnMut(&u64, &mut Consumer) -> bool) {
        for (_, consumer) in self.consumers.extract_if(filter) {
            if let Some(queue) = self.by_name.get_mut(&consumer.queue) {
                queue.ready.extend(consumer.open.into_iter().map(|(place, mut message)| {
                    message.redelivered = true;
                    (place, message)
                }));
            }
        }
    }

    /// Returns the delay before the route's next inlet opens. It doubles with each failure, from 100 ms to 10 s.
    pub(super) fn pause(&self, line: u64, route: &str) -> Option<Duration> {
        let failures = self.failures.get(&(line, route.to_owned()))?;
        Some(Exponential::BROKER.delay(*failures))
    }

    fn count_failure(&mut self, line: u64, route: &str) {
        let failures = self.failures.entry((line, route.to_owned())).or_default();
        *failures = failures.saturating_add(1);
    }

    pub(super) fn subscribe(&mut self, line: u64, options: &InletOptions) -> Result<u64, InletError> {
        match self.by_name.get(&options.address) {
            None => {
                return Err(InletError(Fault::unclassified(&format!(
                    "404 NOT_FOUND - no queue {:?}",
                    options.address
                ))));
            }
            Some(Queue { forbidden: Some(reason), .. }) => return Err(InletError(Fault::unclassified(reason))),
            Some(_) => {}
        }
        self.next_consumer += 1;
        let prefetch = usize::from(options.prefetch.max(1));
        let queue = options.address.clone();
        let consumer =
            Consumer { line, queue, prefetch, open: BTreeMap::new(), lost_accepts: 0, is_paused: false, ended: None };
        self.consumers.insert(self.next_consumer, consumer);
        Ok(self.next_consumer)
    }

    fn is_standby(&self, consumer: u64) -> bool {
        let Some(Consumer { queue, .. }) = self.consumers.get(&consumer) else { return false };
        self.by_name.get(queue).is_some_and(|queue| queue.single_active)
            && self.consumers.iter().any(|(id, other)| *id < consumer && other.queue == *queue && other.ended.is_none())
    }

    /// Returns the consumer's next message, if one is ready and the consumer is active and within its prefetch.
    fn deliver(&mut self, consumer: u64) -> Result<Option<(u64, IncomingMessage)>, String> {
        let is_active = !self.is_standby(consumer);
        let Some(found) = self.consumers.get_mut(&consumer) else { return Err("cancelled".to_owned()) };
        if let Some(reason) = &found.ended {
            return Err(reason.clone());
        }
        let queue = self.by_name.get_mut(&found.queue);
        let has_credit = is_active && !found.is_paused && found.open.len() < found.prefetch;
        let next = queue.filter(|_| has_credit).and_then(|queue| queue.ready.pop_first());
        Ok(next.map(|(place, mut message)| {
            found.open.insert(place, message.clone());
            message.redelivered &= !self.hides_redeliveries;
            (place, message)
        }))
    }

    fn settle(&mut self, consumer: u64, place: u64, disposition: Disposition) {
        let Some(found) = self.consumers.get_mut(&consumer) else { return };
        let Some(mut message) = found.open.remove(&place) else { return };
        if let Some(queue) = self.by_name.get_mut(&found.queue) {
            match disposition {
                Disposition::Accept if self.loses_accepts => {
                    found.open.insert(place, message);
                    found.lost_accepts += 1;
                }
                Disposition::Accept => {}
                Disposition::Refuse => queue.refused.push(message),
                Disposition::Requeue => {
                    message.redelivered = true;
                    queue.ready.insert(place, message);
                }
            }
        }
        self.remove_if_finished(consumer);
    }

    /// Ends the inlets of a queue. Their unsettled deliveries can still be settled.
    fn cancel(&mut self, queue: &str, reason: &str) {
        for consumer in self.consumers.values_mut().filter(|consumer| consumer.queue == queue) {
            consumer.ended.get_or_insert_with(|| reason.to_owned());
        }
    }

    /// Ends an inlet that was dropped.
    fn leave(&mut self, consumer: u64) {
        if let Some(found) = self.consumers.get_mut(&consumer) {
            found.ended.get_or_insert_with(|| "the inlet was dropped".to_owned());
        }
        self.remove_if_finished(consumer);
    }
}

#[derive(Debug)]
pub(super) struct MemoryInlet {
    pub(super) route: String,
    pub(super) system: Arc<SharedBroker>,
    /// The connector's number.
    pub(super) line: u64,
    pub(super) link: watch::Receiver<Option<u64>>,
    /// The generation of the connection that the inlet was opened on.
    pub(super) generation: Option<u64>,
    /// The consumer id, or the reason why subscribing failed.
    pub(super) consumer: Result<u64, InletError>,
    /// Whether the inlet's failure has been counted for the backoff.
    pub(super) failed: bool,
}

impl Inlet for MemoryInlet {
    fn receive(&mut self) -> BoxFuture<'_, Result<Delivery, InletError>> {
        async move {
            let mut changes = self.system.changes.subscribe();
            loop {
                match self.try_receive() {
                    Ok(Some(delivery)) => return Ok(delivery),
                    Ok(None) => {}
                    Err(reason) => return Err(self.fail(&reason)),
                }
                tokio::select! {
                    _ = changes.changed() => {}
                    // Fails if the connector was dropped, which the next `try_receive` detects.
                    _ = self.link.changed() => {}
                }
            }
        }
        .boxed()
    }

    fn has_opened(&self) -> bool {
        self.consumer.is_ok()
    }

    fn pause(&self) -> Option<BoxFuture<'static, ()>> {
        self.set_paused(true);
        None
    }

    fn resume(&self) {
        self.set_paused(false);
    }

    fn marks_redeliveries(&self) -> bool {
        !self.system.state().queues.hides_redeliveries
    }

    fn round_trip(&self) -> Option<BoxFuture<'static, ()>> {
        let (system, id) = (Arc::clone(&self.system), self.consumer.clone().ok());
        let answer = async move {
            let is_working = |consumer: &Consumer| consumer.ended.is_none() && consumer.lost_accepts == 0;
            if !id.is_some_and(|id| system.state().queues.consumers.get(&id).is_some_and(is_working)) {
                std::future::pending::<()>().await;
            }
        };
        Some(answer.boxed())
    }

    fn close(self: Box<Self>) -> BoxFuture<'static, ()> {
        // This inlet prefetches nothing, so there is nothing to requeue.
        drop(self);
        std::future::ready(()).boxed()
    }
}

impl MemoryInlet {
    fn set_paused(&self, is_paused: bool) {
        if let Ok(id) = self.consumer {
            self.system.state().queues.consumers.entry(id).and_modify(|consumer| consumer.is_paused = is_paused);
            self.system.wake_inlets();
        }
    }

    fn try_receive(&self) -> Result<Option<Delivery>, String> {
        let consumer = self.consumer.clone().map_err(|error| error.to_string())?;
        if self.link.has_changed().is_err() || *self.link.borrow() != self.generation {
            return Err(format!("connection to {PEER} lost"));
        }
        let mut state = self.system.state();
        let delivered = state.queues.deliver(consumer)?;
        Ok(delivered.map(|(place, message)| {
            state.queues.failures.remove(&(self.line, self.route.clone()));
            let system = Arc::clone(&self.system);
            let receipt = Receipt::new(move |disposition| {
                system.state().queues.settle(consumer, place, disposition);
                system.wake_inlets();
            });
            Delivery { message, receipt }
        }))
    }

    fn fail(&mut self, reason: &str) -> InletError {
        let is_linked = *self.link.borrow() == self.generation;
        if is_linked && !std::mem::replace(&mut self.failed, true) {
            self.system.state().queues.count_failure(self.line, &self.route);
        }
        InletError(Fault::unclassified(reason))
    }
}

impl Drop for MemoryInlet {
    fn drop(&mut self) {
        if let Ok(consumer) = self.consumer {
            self.system.state().queues.leave(consumer);
            self.system.wake_inlets();
        }
    }
}

/// Converts a published message to the form in which a consumer receives it.
impl From<&Message> for IncomingMessage {
    fn from(message: &Message) -> Self {
        let body = match &message.body {
            Body::Clear(bytes) | Body::Sealed { ciphertext: bytes, .. } => bytes.clone(),
        };
        Self {
            message_id: Some(message.message_id.clone()),
            correlation_id: message.correlation_id.clone(),
            reply_to: message.reply_to.clone(),
            timestamp: message.timestamp,
            priority: Some(message.priority),
            durable: message.durable,
            is_transient: !message.durable,
            expiration: message.expiration,
            content_type: Some(message.content_type.clone()),
            content_encoding: message.content_encoding.clone(),
            headers: message.headers.clone(),
            ..Self::new(message.address.clone(), body)
        }
    }
}
