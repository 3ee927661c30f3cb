//! An in-process broker with fault injection, for tests.

mod queues;
mod streams;

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{oneshot, watch};

use self::queues::{MemoryInlet, Queues};
use self::streams::{MemoryStreamReader, Streams};
use crate::{
    Address, BrokerEntity, Connector, DeliveryError, Fault, Inlet, InletError, InletOptions, Message, Outlet,
    OutletOptions, QueueCounts, Settlement, Status, StreamReader,
};

/// The peer name that a [`MemoryConnector`] reports.
pub const PEER: &str = "memory";

/// An in-memory broker. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct MemoryBroker(Arc<SharedBroker>);

/// The in-memory broker's response to messages published to an address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum PublishResponse {
    /// Stores and confirms the messages.
    #[default]
    Accept,
    /// Confirms the messages negatively, as a full queue does.
    Nack,
    /// Returns the messages as unroutable.
    Unroutable,
    /// Refuses the messages permanently.
    Refuse,
}

impl MemoryBroker {
    /// Creates a broker that is reachable and accepts everything.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a connector to this broker.
    pub fn connector(&self, name: impl Into<String>) -> MemoryConnector {
        let mut state = self.0.state();
        state.next_line += 1;
        let line = Arc::new(MemoryConnection::new(&state));
        state.lines.retain(|line| line.strong_count() > 0);
        state.lines.push(Arc::downgrade(&line));
        MemoryConnector { name: name.into(), system: self.clone(), line }
    }

    /// Returns all messages that have arrived, in order.
    pub fn arrived(&self) -> Vec<Message> {
        self.0.state().arrived.clone()
    }

    /// Removes and returns the messages that have arrived for an address, in order.
    pub fn take(&self, address: &Address) -> Vec<Message> {
        let mut state = self.0.state();
        let (taken, kept) = std::mem::take(&mut state.arrived).into_iter().partition(|one| one.address == *address);
        state.arrived = kept;
        taken
    }

    /// Sets the response to all further messages for this address.
    pub fn treat(&self, address: Address, treatment: PublishResponse) {
        self.0.state().treatments.insert((address.exchange, address.routing_key), treatment);
    }

    /// Breaks all connections and refuses new ones until [`reconnect`](Self::reconnect).
    pub fn disconnect(&self, reason: impl Into<String>) {
        let mut state = self.0.state();
        state.absent = Some(reason.into());
        // Dropping the senders resolves the pending settlements.
        state.held.clear();
        state.queues.recover(|_| true);
        state.announce();
    }

    /// Breaks all connections and accepts new ones immediately.
    pub fn drop_connections(&self, reason: impl Into<String>) {
        self.disconnect(reason);
        self.reconnect();
    }

    /// Makes the broker reachable again.
    pub fn reconnect(&self) {
        let mut state = self.0.state();
        state.absent = None;
        state.generation += 1;
        state.announce();
    }

    /// Blocks publishing until [`unblock`](Self::unblock). Published messages wait meanwhile.
    pub fn block(&self, reason: impl Into<String>) {
        let mut state = self.0.state();
        state.blocked = Some(reason.into());
        state.announce();
    }

    /// Resumes publishing, starting with the messages that waited.
    pub fn unblock(&self) {
        let mut state = self.0.state();
        state.blocked = None;
        for (message, verdict) in std::mem::take(&mut state.held) {
            state.receive(message, verdict);
        }
        state.announce();
        self.0.wake_inlets();
    }

    /// Delays each confirm by this long after the message was published.
    pub fn confirm_after(&self, delay: Duration) {
        self.0.state().delay = delay;
    }
}

/// A connector to a [`MemoryBroker`].
pub struct MemoryConnector {
    name: String,
    system: MemoryBroker,
    line: Arc<MemoryConnection>,
}

impl Connector for MemoryConnector {
    fn name(&self) -> &str {
        &self.name
    }

    fn status(&self) -> watch::Receiver<Status> {
        self.line.status.subscribe()
    }

    fn outlet(&self, options: OutletOptions) -> BoxFuture<'_, Box<dyn Outlet>> {
        let mut link = self.line.link.subscribe();
        async move {
            // `self` owns the sender, so this cannot fail.
            let generation = link.wait_for(Option::is_some).await.map_or(None, |generation| *generation);
            let system = self.system.clone();
            Box::new(MemoryOutlet { route: options.route, system, link, generation }) as Box<dyn Outlet>
        }
        .boxed()
    }

    /// Inlets share the outlets' connection, because blocking affects only publishing here.
    fn inlet_status(&self) -> watch::Receiver<Status> {
        self.status()
    }

    fn inlet(&self, options: InletOptions) -> BoxFuture<'_, Box<dyn Inlet>> {
        async move {
            let pause = self.system.0.state().queues.pause(self.line.number, &options.route);
            if let Some(pause) = pause {
                tokio::time::sleep(pause).await;
            }
            let mut link = self.line.link.subscribe();
            let generation = link.wait_for(Option::is_some).await.map_or(None, |generation| *generation);
            let line = self.line.number;
            let consumer = self.system.0.state().queues.subscribe(line, &options);
            let system = Arc::clone(&self.system.0);
            let inlet = MemoryInlet { route: options.route, system, line, link, generation, consumer, failed: false };
            Box::new(inlet) as Box<dyn Inlet>
        }
        .boxed()
    }

    fn queue_counts<'a>(&'a self, _: &'a str, queue: &'a str) -> BoxFuture<'a, Option<QueueCounts>> {
        std::future::ready(self.system.0.state().queues.counts(queue)).boxed()
    }

    fn stream<'a>(&'a self, _: &'a str, name: &'a str) -> BoxFuture<'a, Result<Box<dyn StreamReader>, InletError>> {
        async move {
            let mut link = self.line.link.subscribe();
            let generation = link.wait_for(Option::is_some).await.map_or(None, |generation| *generation);
            let reader = MemoryStreamReader::open(Arc::clone(&self.system.0), name, link, generation)?;
            Ok(Box::new(reader) as Box<dyn StreamReader>)
        }
        .boxed()
    }

    fn probe(&self, _timeout: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        let absent = self.system.0.state().absent.clone();
        let outcome =
            absent.map_or(Ok(()), |reason| Err(Fault::unclassified(&format!("{PEER}: {reason}; is it running?"))));
        std::future::ready(outcome).boxed()
    }

    fn missing<'a>(
        &'a self,
        wanted: &'a [BrokerEntity],
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Vec<Fault>, Fault>> {
        async move {
            self.probe(timeout).await?;
            let state = self.system.0.state();
            // Exchanges exist implicitly in this broker.
            let is_missing =
                |place: &&BrokerEntity| matches!(place, BrokerEntity::Queue(name) if !state.queues.has(name) && !state.streams.has(name));
            Ok(wanted.iter().filter(is_missing).map(|place| Fault::unclassified(&format!("{place}: 404 NOT_FOUND"))).collect())
        }
        .boxed()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        self.line.status.send_replace(Status::Closed);
        self.let_go();
        std::future::ready(()).boxed()
    }
}

impl MemoryConnector {
    fn let_go(&self) {
        self.line.link.send_replace(None);
        let number = self.line.number;
        self.system.0.state().queues.recover(|line| line == number);
        self.system.0.wake_inlets();
    }
}

impl Drop for MemoryConnector {
    fn drop(&mut self) {
        self.let_go();
    }
}

impl fmt::Debug for MemoryConnector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryConnector").field("name", &self.name).finish_non_exhaustive()
    }
}

#[derive(Debug)]
struct MemoryOutlet {
    route: String,
    system: MemoryBroker,
    link: watch::Receiver<Option<u64>>,
    /// The generation of the connection that the outlet was opened on.
    generation: Option<u64>,
}

impl Outlet for MemoryOutlet {
    fn deliver(&mut self, burst: Vec<Message>) -> BoxFuture<'_, Vec<Settlement>> {
        let mut state = self.system.0.state();
        let settlements = burst
            .into_iter()
            .map(|message| {
                let (verdict, outcome) = oneshot::channel();
                // Without a connection the sender is dropped, which yields a retry.
                if self.is_linked() {
                    state.accept(message, verdict);
                }
                self.settlement(outcome, state.delay)
            })
            .collect();
        drop(state);
        self.system.0.wake_inlets();
        std::future::ready(settlements).boxed()
    }
}

impl MemoryOutlet {
    fn is_linked(&self) -> bool {
        let connector_lives = self.link.has_changed().is_ok();
        connector_lives && *self.link.borrow() == self.generation
    }

    fn settlement(&self, outcome: oneshot::Receiver<Result<(), DeliveryError>>, delay: Duration) -> Settlement {
        let mut link = self.link.clone();
        let generation = self.generation;
        let lost = DeliveryError::interrupted(format!("connection to {PEER} lost, route {}", self.route));
        // Counted from now, so that it does not matter when the caller first polls.
        let delay = (!delay.is_zero()).then(|| tokio::time::sleep(delay));
        async move {
            let settled = async {
                let outcome = outcome.await;
                if let Some(delay) = delay {
                    delay.await;
                }
                outcome
            };
            tokio::select! {
                biased;
                outcome = settled => outcome.unwrap_or(Err(lost)),
                _ = link.wait_for(|current| *current != generation) => Err(lost),
            }
        }
        .boxed()
    }
}

#[derive(Debug, Default)]
struct SharedBroker {
    state: Mutex<BrokerState>,
    /// Signaled whenever an inlet may have something new to receive.
    changes: watch::Sender<()>,
}

impl SharedBroker {
    fn state(&self) -> MutexGuard<'_, BrokerState> {
        self.state.lock()
    }

    fn wake_inlets(&self) {
        self.changes.send_replace(());
    }
}

type OutcomeSender = oneshot::Sender<Result<(), DeliveryError>>;

#[derive(Debug, Default)]
struct BrokerState {
    arrived: Vec<Message>,
    treatments: HashMap<(String, String), PublishResponse>,
    /// The reason why the broker is unreachable; `None` while it is up.
    absent: Option<String>,
    /// The number of reconnects.
    generation: u64,
    blocked: Option<String>,
    held: VecDeque<(Message, OutcomeSender)>,
    delay: Duration,
    queues: Queues,
    streams: Streams,
    lines: Vec<Weak<MemoryConnection>>,
    next_line: u64,
}

/// One connector's connection to the in-memory broker.
#[derive(Debug)]
struct MemoryConnection {
    /// The connector's unique number.
    number: u64,
    status: watch::Sender<Status>,
    /// The generation of the current connection; `None` while disconnected.
    link: watch::Sender<Option<u64>>,
}

impl BrokerState {
    fn accept(&mut self, message: Message, verdict: OutcomeSender) {
        if self.blocked.is_some() {
            self.held.push_back((message, verdict));
        } else {
            self.receive(message, verdict);
        }
    }

    fn receive(&mut self, message: Message, verdict: OutcomeSender) {
        let Address { exchange, routing_key } = message.address.clone();
        let outcome = match self.treatments.get(&(exchange, routing_key)).cloned().unwrap_or_default() {
            PublishResponse::Accept => {
                if !self.queues.route(&message) && !self.streams.append(&message) {
                    self.arrived.push(message);
                }
                Ok(())
            }
            PublishResponse::Nack => Err(DeliveryError::Retry(Fault::unclassified("negative confirm"))),
            PublishResponse::Unroutable => Err(DeliveryError::Unroutable(Fault::unclassified("312 NO_ROUTE"))),
            PublishResponse::Refuse => Err(DeliveryError::Refused("does not fit".to_owned())),
        };
        // The receiver may have been dropped.
        let _ = verdict.send(outcome);
    }

    fn announce(&self) {
        for line in self.lines.iter().filter_map(Weak::upgrade) {
            if *line.status.borrow() != Status::Closed {
                line.status.send_replace(self.status());
                line.link.send_replace(self.link());
            }
        }
    }

    fn status(&self) -> Status {
        let peer = PEER.to_owned();
        match (&self.absent, &self.blocked) {
            (Some(reason), _) => Status::Connecting { attempt: 1, fault: Some(Fault::unclassified(reason)) },
            (None, Some(reason)) => Status::Blocked { peer, fault: Fault::unclassified(reason) },
            (None, None) => Status::Up { peer },
        }
    }

    fn link(&self) -> Option<u64> {
        self.absent.is_none().then_some(self.generation)
    }
}

impl MemoryConnection {
    fn new(state: &BrokerState) -> Self {
        Self {
            number: state.next_line,
            status: watch::Sender::new(state.status()),
            link: watch::Sender::new(state.link()),
        }
    }
}
