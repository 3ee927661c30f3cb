//! Outgoing queues: one durable, ordered queue for each remote destination, each with a sender task.

mod acknowledged;
mod addressing;
mod askers;
mod expiry;
mod reachability;
mod replay;
pub(super) mod sender;
pub(super) mod settlement;
pub(super) mod stall;
mod state;
mod telling;
pub(super) mod transmitter;
mod unsent;
mod way;

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::task::JoinSet;

use self::askers::Askers;
use self::sender::Courier;
use self::state::State;
use self::telling::OpenLane;
use crate::bridge::acks::AcknowledgerCell;
use crate::bridge::deliveries::Deliveries;
use crate::bridge::ids::rollback::LivesWatch;
use crate::bridge::peers::locator::Locator;
use crate::bridge::queues::system::Keepsakes;
use crate::bridge::routes::admission::Admission;
use crate::bridge::services::queue_names::{FINAL_PREFIX, PREFIX};
use crate::bridge::services::reader_lock::{Floor, Taken};
use crate::bridge::status::report::OutgoingStatus;
use crate::config::check_sendable;
use crate::mqqb::Moment;
use crate::mqqb::sequence::{Numbering, OutgoingSequence};
use crate::mqqb::wire::{FormatName, Guid, MessageId, UserMessage};
use crate::net::{Clock, Lanes, Peer, Stop, Verdict};
use crate::store::{NewMessage, QueueId, Store, StoreError};
use crate::telemetry::{Counters, millis};

pub use self::state::OutgoingState;

/// All outgoing queues. Cheap to clone.
#[derive(Clone)]
pub struct Outgoing(Arc<Shared>);

struct Shared {
    admission: Arc<Admission>,
    store: Store,
    lanes: Lanes,
    locator: Locator,
    clock: Clock,
    keepsakes: Keepsakes,
    lives: LivesWatch,
    deliveries: Deliveries,
    /// A late-bound reference, because the acknowledger itself sends through outgoing queues.
    acknowledger: AcknowledgerCell,
    counters: Arc<Counters>,
    queues: Mutex<Queues>,
    askers: Askers,
    drain: Stop,
    patience: Duration,
}

#[derive(Default)]
struct Queues {
    by_name: BTreeMap<Identity, Arc<OutgoingQueue>>,
    by_number: HashMap<u32, Arc<OutgoingQueue>>,
    couriers: JoinSet<()>,
    /// Tasks that are writing the effects of acknowledgments to the store.
    acknowledgments: JoinSet<()>,
}

/// The dependencies of the outgoing queues.
pub(super) struct OutgoingParts {
    /// Identifies the queues that are local to this machine.
    pub(super) admission: Arc<Admission>,
    pub(super) store: Store,
    pub(super) lanes: Lanes,
    pub(super) locator: Locator,
    pub(super) clock: Clock,
    pub(super) keepsakes: Keepsakes,
    pub(super) lives: LivesWatch,
    pub(super) deliveries: Deliveries,
    /// Notifies the original senders of messages that expire.
    pub(super) acknowledger: AcknowledgerCell,
    pub(super) counters: Arc<Counters>,
    /// Signals that sending must stop.
    pub(super) drain: Stop,
    /// How long to wait for outstanding acknowledgments after `drain`.
    pub(super) patience: Duration,
}

/// The outgoing queue of one destination.
#[derive(Debug)]
pub(super) struct OutgoingQueue {
    name: FormatName,
    id: QueueId,
    state: State,
    sent: AtomicU64,
    expired: AtomicU64,
    stall: Mutex<stall::StallTimer>,
    sequence: Mutex<OutgoingSequence>,
    /// The peer that transactional messages were last sent to since startup.
    recipient: Mutex<Option<Peer>>,
    /// The session in use.
    open_lane: Mutex<OpenLane>,
    inbox: Mutex<settlement::Inbox>,
    /// Wakes the sender task after an acknowledgment.
    progress: Notify,
    /// The queue that keeps sent messages until their final acknowledgment. Created on first use.
    sent_queue: OnceLock<QueueId>,
    /// The reader lock, which the sender task holds while messages are in flight.
    floor: Floor,
    /// When the queue was last looked up, or one of its messages was acknowledged.
    last_used: Mutex<Moment>,
    /// The number of guards that keep this queue from being dropped while a message waits to be stored in it.
    holders: AtomicUsize,
    /// The peer that this queue counts against, if a peer chose the destination. Unknown for queues loaded at startup.
    asker: Option<IpAddr>,
}

/// A guard that keeps an outgoing queue from being dropped as idle.
#[derive(Debug)]
pub(super) struct InUse(Arc<OutgoingQueue>);

impl Drop for InUse {
    fn drop(&mut self) {
        self.0.holders.fetch_sub(1, Ordering::SeqCst);
    }
}

/// The most outgoing queues in total. Messages can name their own destination, so the number needs a limit.
const MOST_QUEUES: usize = 10_000;
/// The limit on queues for acknowledgments, whose destinations peers choose. It leaves the rest to routes.
const MOST_ASKED_FOR: usize = 1_000;

/// The limit on queues for order acknowledgments to machines that send transactional messages.
const MOST_WITH_SENDERS: usize = 9_000;
/// An empty queue that is unused for this long is dropped, because applications create single-use response queues.
const IDLE: Duration = Duration::from_hours(1);

/// Why an outgoing queue is requested, which selects the limit that applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Messages that a route sends.
    Messages,
    /// Acknowledgments that a sender requested.
    Acknowledgments,
    /// Order and final acknowledgments for machines that send transactional messages.
    OrderAcknowledgments,
    /// Final acknowledgments for messages refused on arrival. Any peer can cause these, under any machine's GUID.
    Refusals,
}

/// Why an outgoing queue cannot be created for a destination.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum NoQueue {
    /// A permanent failure.
    #[error("{0}")]
    Never(String),
    /// A temporary failure; a retry may succeed.
    #[error("{0}")]
    NotNow(String),
}

impl Outgoing {
    /// Opens the queues that are in the store.
    pub(super) fn open(parts: OutgoingParts) -> Self {
        let OutgoingParts {
            admission,
            store,
            lanes,
            locator,
            clock,
            keepsakes,
            lives,
            deliveries,
            acknowledger,
            counters,
            drain,
            patience,
        } = parts;
        let shared = Shared {
            admission,
            store,
            lanes,
            locator,
            clock,
            keepsakes,
            lives,
            deliveries,
            acknowledger,
            counters,
            queues: Mutex::default(),
            askers: Askers::new(),
            drain,
            patience,
        };
        Self(Arc::new(shared))
    }

    /// Starts a sender task for each outgoing queue in the store.
    pub(super) fn start(&self) {
        let stored: BTreeMap<_, _> = self.0.store.queues().into_iter().collect();
        for (name, id) in &stored {
            let Some(text) = name.strip_prefix(PREFIX) else { continue };
            match text.parse() {
                Ok(destination) => {
                    self.enter(destination, *id, stored.get(&format!("{FINAL_PREFIX}{text}")).copied(), None);
                }
                Err(error) => tracing::error!(
                    event = "outgoing_queue_unreadable", queue = %name, reason = %error,
                    "cannot parse the name of a stored outgoing queue; its messages stay in the store"
                ),
            }
        }
    }

    /// Returns the outgoing queue of a destination. Creating a new one blocks for a store commit.
    ///
    /// # Errors
    /// Fails if the destination is invalid or local, a limit is reached, or the store fails.
    pub(super) fn queue(&self, name: &FormatName, purpose: Purpose) -> Result<QueueId, NoQueue> {
        if let Some(queue) = self.locked().by_name.get(&Identity::of(name)) {
            queue.note_use(self.0.clock.now());
            return Ok(queue.id);
        }
        // The order queue of a foreign computer has a suffix, which no other destination may have.
        if !matches!(purpose, Purpose::OrderAcknowledgments | Purpose::Refusals) {
            check_sendable(name).map_err(NoQueue::Never)?;
        }
        // Sending to ourselves would make messages loop.
        if self.0.admission.is_ours(name, NO_CALLED_ADDRESS) {
            let why = format!("{name} is a queue of this machine; the destination must be on another machine");
            return Err(NoQueue::Never(why));
        }
        let asker = self.place(name, purpose)?;
        // Go through the store's writer, because a queue of this name may be in the middle of being dropped.
        let id = self.0.store.open_queue(&format!("{PREFIX}{name}"));
        let id = id.map_err(|error| NoQueue::NotNow(error.to_string()))?;
        if id.number() >= Numbering::QUEUES {
            return Err(NoQueue::Never(format!("the store has run out of queue numbers after {} queues", id.number())));
        }
        self.enter(name.clone(), id, None, asker);
        Ok(id)
    }

    /// Checks the limits for a new queue, and returns the peer that it counts against, if any. A peer may not hold more
    /// queues than remain free, so that other peers can always get one.
    fn place(&self, name: &FormatName, purpose: Purpose) -> Result<Option<IpAddr>, NoQueue> {
        let queues = self.locked();
        let alike = || queues.by_name.values().filter(|queue| is_order_queue(&queue.name) == is_order_queue(name));
        let (there_are, most) = match purpose {
            Purpose::Messages => (queues.by_name.len(), MOST_QUEUES),
            Purpose::OrderAcknowledgments => (alike().count(), MOST_WITH_SENDERS),
            Purpose::Acknowledgments | Purpose::Refusals => (alike().count(), MOST_ASKED_FOR),
        };
        let free = most.saturating_sub(there_are);
        if free == 0 {
            return Err(NoQueue::NotNow(format!("the limit of {most} destinations is reached")));
        }
        if matches!(purpose, Purpose::Messages | Purpose::OrderAcknowledgments) {
            return Ok(None);
        }
        let asker = self.0.askers.of(name);
        let held = alike().filter(|queue| queue.asker == Some(asker)).count();
        if held >= free {
            let why = format!(
                "the requesting peer already has {held} destinations, and only {free} are left for other peers"
            );
            return Err(NoQueue::NotNow(why));
        }
        Ok(Some(asker))
    }

    /// Creates the queue that keeps this queue's sent messages until their final acknowledgments. The first call blocks
    /// for a store commit.
    ///
    /// # Errors
    /// Fails if the store cannot create the queue.
    pub(super) fn keep_until_final(&self, queue: QueueId) -> Result<(), NoQueue> {
        let Some(queue) = self.by_number(queue.number()) else { return Ok(()) };
        if queue.sent_queue.get().is_none() {
            let made = self.0.store.open_queue(&format!("{FINAL_PREFIX}{}", queue.name));
            let _ = queue.sent_queue.set(made.map_err(|error| NoQueue::NotNow(error.to_string()))?);
        }
        Ok(())
    }

    /// Returns the queue in which this queue's sent messages wait for their final acknowledgments, if it exists.
    pub(super) fn kept_until_final(&self, queue: QueueId) -> Option<QueueId> {
        self.by_number(queue.number()).and_then(|queue| queue.sent_queue.get().copied())
    }

    fn by_number(&self, number: u32) -> Option<Arc<OutgoingQueue>> {
        self.locked().by_number.get(&number).cloned()
    }

    fn enter(&self, name: FormatName, id: QueueId, sent_queue: Option<QueueId>, asker: Option<IpAddr>) {
        let mut queues = self.locked();
        let Queues { by_name, by_number, couriers, .. } = &mut *queues;
        while couriers.try_join_next().is_some() {}
        by_name.entry(Identity::of(&name)).or_insert_with(|| {
            let queue = Arc::new(OutgoingQueue {
                state: State::new(name.to_string()),
                name,
                id,
                sent: AtomicU64::new(0),
                expired: AtomicU64::new(0),
                stall: Mutex::default(),
                sequence: Mutex::new(OutgoingSequence::new(Numbering::new(self.0.lives.latest(), id.number()))),
                recipient: Mutex::default(),
                open_lane: Mutex::default(),
                inbox: Mutex::default(),
                progress: Notify::new(),
                sent_queue: sent_queue.map(OnceLock::from).unwrap_or_default(),
                floor: Floor::new(),
                last_used: Mutex::new(self.0.clock.now()),
                holders: AtomicUsize::new(0),
                asker,
            });
            by_number.insert(id.number(), Arc::clone(&queue));
            couriers.spawn(Courier::new(self.clone(), Arc::clone(&queue)).run());
            queue
        });
    }

    /// Takes the reader lock of an outgoing queue, for an operator command.
    pub(super) async fn take_floor(&self, queue: QueueId) -> Option<Taken> {
        let queue = self.by_number(queue.number())?;
        Some(queue.floor.take().await)
    }

    /// Drops an empty queue that has been idle for long, unless it is used again meanwhile. Returns `true` if its
    /// sender task should end.
    async fn drop_idle(&self, queue: &Arc<OutgoingQueue>) -> bool {
        if queue.sequence().unacknowledged() > 0 {
            queue.note_use(self.0.clock.now());
            return false;
        }
        let ids = std::iter::once(queue.id).chain(queue.sent_queue.get().copied()).collect();
        let (outgoing, unused, now) = (self.clone(), Arc::clone(queue), self.0.clock.now());
        let dropped = self.0.store.drop_queues(ids, Box::new(move || outgoing.forget_idle(&unused, now))).await;
        if let Err(error) = &dropped {
            tracing::debug!(event = "outgoing_queue_not_dropped", queue = %queue.name, reason = %error, "cannot drop an idle outgoing queue");
        }
        match self.by_number(queue.id.number()) {
            Some(current) if Arc::ptr_eq(&current, queue) => {
                queue.note_use(self.0.clock.now());
                false
            }
            // The queue was recreated meanwhile, with a new sender task.
            Some(_) => true,
            None if dropped.is_ok() => {
                tracing::debug!(
                    event = "outgoing_queue_dropped", queue = %queue.name,
                    "dropped an outgoing queue that was empty and unused for an hour; it is recreated on demand"
                );
                true
            }
            // The queue was unregistered but the disk write failed. It is still in the store, so it needs a sender
            // task.
            None => {
                self.enter(queue.name.clone(), queue.id, queue.sent_queue.get().copied(), queue.asker);
                true
            }
        }
    }

    /// Unregisters the queue if it is still idle, and returns whether the store may delete it. A later request
    /// recreates it after that deletion. Called again if the disk write fails.
    fn forget_idle(&self, queue: &Arc<OutgoingQueue>, now: Moment) -> bool {
        let mut queues = self.locked();
        match queues.by_number.get(&queue.id.number()) {
            Some(current) if Arc::ptr_eq(current, queue) => {
                let is_idle = queue.idle_from() <= now && queue.holders.load(Ordering::SeqCst) == 0;
                if is_idle {
                    queues.by_name.remove(&Identity::of(&queue.name));
                    queues.by_number.remove(&queue.id.number());
                }
                is_idle
            }
            // The queue was recreated with the same number and is in use.
            Some(_) => false,
            None => true,
        }
    }

    /// Keeps a queue from being dropped while the caller waits for free space in it.
    pub(super) fn hold(&self, queue: QueueId) -> Option<InUse> {
        let queue = self.by_number(queue.number())?;
        queue.holders.fetch_add(1, Ordering::SeqCst);
        Some(InUse(queue))
    }

    /// Returns a weak handle, for components that the outgoing queues themselves reference.
    pub(super) fn downgrade(&self) -> WeakOutgoing {
        WeakOutgoing(Arc::downgrade(&self.0))
    }

    /// Ends everything at once, as if the process were killed.
    pub(super) fn abandon(&self) {
        let mut queues = self.locked();
        drop((std::mem::take(&mut queues.couriers), std::mem::take(&mut queues.acknowledgments)));
        drop(queues);
        self.0.lanes.abandon();
    }

    /// Waits for the sender tasks to end after the stop signal.
    pub(super) async fn finished(&self) {
        let mut couriers = std::mem::take(&mut self.locked().couriers);
        while couriers.join_next().await.is_some() {}
    }

    /// Waits for outbound sessions to close after the stop signal, and for pending acknowledgments to be stored.
    pub(super) async fn hung_up(&self) {
        self.0.lanes.finished().await;
        let mut acknowledgments = std::mem::take(&mut self.locked().acknowledgments);
        // A stuck store must not delay the exit; peers resend their acknowledgments.
        let done = async { while acknowledgments.join_next().await.is_some() {} };
        let _ = tokio::time::timeout(self.0.patience, done).await;
    }

    /// Returns the status of each outgoing queue, sorted by destination.
    pub(super) fn report(&self, now: u64) -> Vec<OutgoingStatus> {
        let queues: Vec<_> = self.locked().by_name.values().cloned().collect();
        let mut report: Vec<_> = queues.iter().map(|queue| self.status_of(queue, now)).collect();
        report.sort_by_cached_key(|queue| queue.destination.to_lowercase());
        report
    }

    /// Takes and releases the locks that every message needs, so that a liveness check blocks if they are deadlocked.
    pub(super) fn pass_locks(&self) {
        let queues: Vec<_> = self.locked().by_name.values().cloned().collect();
        for queue in queues {
            queue.state.get();
            drop(queue.sequence());
        }
    }

    /// Returns the number of acknowledgments waiting to be sent to the senders of transactional messages.
    pub(super) fn final_acks_owed(&self) -> u64 {
        let queues: Vec<_> = self.locked().by_name.values().cloned().collect();
        let owed = queues.iter().filter(|queue| is_order_queue(&queue.name));
        owed.map(|queue| self.0.store.depth(queue.id).messages).sum()
    }

    fn status_of(&self, queue: &OutgoingQueue, now: u64) -> OutgoingStatus {
        let depth = self.0.store.depth(queue.id);
        let state = queue.state.get();
        let (reason, since, attempt) = match &state {
            OutgoingState::Failing { reason, since, attempt } => (Some(reason.clone()), Some(*since), *attempt),
            _ => (None, None, 0),
        };
        let sequence = queue.sequence();
        let kept = queue.sent_queue.get().map(|kept| self.0.store.depth(*kept).messages);
        let resend_in = sequence.due().map(|due| due.saturating_since(self.0.clock.now()).as_secs());
        OutgoingStatus {
            last_acknowledged: sequence.last_acknowledged(),
            unacknowledged_messages: sequence.unacknowledged() as u64,
            final_acks_awaited: kept.unwrap_or(0),
            next_resend_s: resend_in,
            queue: format!("{PREFIX}{}", queue.name),
            destination: queue.name.to_string(),
            state: state.word().to_owned(),
            reason,
            failing_for_s: since.map(|since| now.saturating_sub(since)),
            attempt,
            sent_messages: queue.sent.load(Ordering::Relaxed),
            expired_messages: queue.expired.load(Ordering::Relaxed),
            queue_messages: depth.messages,
            queue_bytes: depth.bytes,
            queue_oldest_seconds: self.oldest(queue.id).map_or(0, |came| now.saturating_sub(came)),
        }
    }

    fn oldest(&self, queue: QueueId) -> Option<u64> {
        match self.0.store.oldest(queue) {
            Ok(oldest) => oldest,
            Err(StoreError::Closed) => None,
            Err(error) => {
                tracing::debug!(event = "queue_unreadable", reason = %error, "cannot read the head of a queue");
                None
            }
        }
    }

    fn locked(&self) -> MutexGuard<'_, Queues> {
        self.0.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Shared {
    fn count_sent(&self, queue: &OutgoingQueue, count: usize) {
        queue.sent.fetch_add(count as u64, Ordering::Relaxed);
        self.counters.outward.sent(count as u64);
    }
}

impl OutgoingQueue {
    fn note_use(&self, now: Moment) {
        *self.last_used.lock().unwrap_or_else(PoisonError::into_inner) = now;
    }

    /// Returns when the queue becomes idle if it is not used before then.
    fn idle_from(&self) -> Moment {
        *self.last_used.lock().unwrap_or_else(PoisonError::into_inner) + IDLE
    }

    fn recipient(&self) -> MutexGuard<'_, Option<Peer>> {
        self.recipient.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lane(&self) -> MutexGuard<'_, OpenLane> {
        self.open_lane.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn log_sent(&self, message: MessageId, peer: Peer, elapsed: Duration) {
        tracing::debug!(
            event = "message_sent", queue = %self.name, message_id = %message, peer = %peer, elapsed_ms = millis(elapsed),
            "the destination acknowledged a message"
        );
    }

    fn sequence(&self) -> MutexGuard<'_, OutgoingSequence> {
        // Poisoning is harmless, because each change is a single step.
        self.sequence.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether this is a machine's order queue, which receives the acknowledgments of its transactional messages.
const fn is_order_queue(name: &FormatName) -> bool {
    matches!(name, FormatName::Private { id, .. } if *id == UserMessage::ORDER_QUEUE_ID)
}

/// A weak handle to [`Outgoing`], which does not keep the bridge alive.
#[derive(Clone, Debug)]
pub(super) struct WeakOutgoing(Weak<Shared>);

impl WeakOutgoing {
    /// See [`Outgoing::take_acknowledgment`].
    pub(super) fn take_acknowledgment(&self, message: &UserMessage, peer: Peer, verdict: Verdict) {
        match self.0.upgrade() {
            Some(outgoing) => Outgoing(outgoing).take_acknowledgment(message, peer, verdict),
            None => verdict.hold("the bridge is stopping".to_owned()),
        }
    }

    /// Records that a message from `address` requests acknowledgments to `queue`.
    pub(super) fn note_asker(&self, queue: &FormatName, address: IpAddr) {
        if let Some(outgoing) = self.0.upgrade() {
            outgoing.askers.note(queue, address);
        }
    }

    /// See [`Outgoing::tell`].
    pub(super) async fn tell(self, acknowledgments: Vec<NewMessage>) -> Vec<NewMessage> {
        match self.0.upgrade() {
            Some(outgoing) => Outgoing(outgoing).tell(acknowledgments).await,
            None => acknowledgments,
        }
    }

    /// See [`Outgoing::queue`].
    pub(super) fn queue(&self, name: &FormatName, purpose: Purpose) -> Result<QueueId, NoQueue> {
        let outgoing = self.0.upgrade().ok_or_else(|| NoQueue::NotNow("the bridge is stopping".to_owned()))?;
        Outgoing(outgoing).queue(name, purpose)
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").finish_non_exhaustive()
    }
}

impl fmt::Debug for Outgoing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outgoing").field("queues", &self.locked().by_name.len()).finish_non_exhaustive()
    }
}

/// The lookup key of an outgoing queue. Text is lower-cased, because MSMQ compares names without regard to case.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Identity {
    Text(String),
    /// A private format name without a suffix. Every final acknowledgment looks one up, so it is not formatted as text.
    Private(Guid, u32),
}

impl Identity {
    fn of(name: &FormatName) -> Self {
        match name {
            FormatName::Private { machine, id, suffix: None } => Self::Private(*machine, *id),
            name => Self::Text(name.to_string().to_lowercase()),
        }
    }
}

/// Placeholder for the local address of a connection: messages that originate here have none.
const NO_CALLED_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
