//! Queues of messages for other machines: one for each destination, durable and in order, each with a courier that sends
//! what is in it.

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
    /// Acknowledgments are sent through outgoing queues themselves.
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
    /// Acknowledgments on their way to the disk.
    acknowledgments: JoinSet<()>,
}

/// What outgoing queues need.
pub(super) struct OutgoingParts {
    /// Knows which queues are this machine's own.
    pub(super) admission: Arc<Admission>,
    pub(super) store: Store,
    pub(super) lanes: Lanes,
    pub(super) locator: Locator,
    pub(super) clock: Clock,
    pub(super) keepsakes: Keepsakes,
    pub(super) lives: LivesWatch,
    pub(super) deliveries: Deliveries,
    /// Tells senders of ours what expires.
    pub(super) acknowledger: AcknowledgerCell,
    pub(super) counters: Arc<Counters>,
    /// Nothing more is sent.
    pub(super) drain: Stop,
    /// How long acknowledgments are waited for then.
    pub(super) patience: Duration,
}

/// One destination.
#[derive(Debug)]
pub(super) struct OutgoingQueue {
    name: FormatName,
    id: QueueId,
    state: State,
    sent: AtomicU64,
    expired: AtomicU64,
    stall: Mutex<stall::StallTimer>,
    sequence: Mutex<OutgoingSequence>,
    /// Whom transactional messages were sent to last, since the start.
    recipient: Mutex<Option<Peer>>,
    /// The session it is sent on.
    open_lane: Mutex<OpenLane>,
    inbox: Mutex<settlement::Inbox>,
    /// An acknowledgment has changed what the courier may do.
    progress: Notify,
    /// Where messages are kept until their final acknowledgment, once any was to be.
    sent_queue: OnceLock<QueueId>,
    /// While messages are on their way to the other machine the courier has it.
    floor: Floor,
    /// When it was asked for last, or something of it arrived.
    last_used: Mutex<Moment>,
    /// Messages that are held for it, and whose holders have its number.
    holders: AtomicUsize,
    /// Who has this place, when others say where it leads. Not known of those that were there at the start.
    asker: Option<IpAddr>,
}

/// As long as this is there the queue is not dropped, however long it is empty.
#[derive(Debug)]
pub(super) struct InUse(Arc<OutgoingQueue>);

impl Drop for InUse {
    fn drop(&mut self) {
        self.0.holders.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Destinations at most: whoever may name one could name any number.
const MOST_QUEUES: usize = 10_000;
/// From so many on none is made for acknowledgments, whose senders say where they go: routes keep the rest.
const MOST_ASKED_FOR: usize = 1_000;

/// From so many on none is made for machines that send transactional messages.
const MOST_WITH_SENDERS: usize = 9_000;
/// A queue that was empty and not asked for for so long is dropped: applications make response queues that are used once.
const IDLE: Duration = Duration::from_hours(1);

/// What a destination is wanted for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// What a route sends.
    Messages,
    /// What somebody else has asked for.
    Acknowledgments,
    /// What machines that send transactional messages wait for.
    OrderAcknowledgments,
    /// The same for messages that were refused when they came: anybody can send those, in any machine's name.
    Refusals,
}

/// Why there is no queue for a destination.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum NoQueue {
    /// Nothing can be sent there.
    #[error("{0}")]
    Never(String),
    /// It may be possible later.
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

    /// Sends what waits, and from now on what comes.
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
                    "the name of a stored queue can't be read; its messages stay"
                ),
            }
        }
    }

    /// The queue of a destination, made when there is none. A new one takes a commit, which this waits for.
    ///
    /// # Errors
    /// A sentence that says why messages can't be sent there.
    pub(super) fn queue(&self, name: &FormatName, purpose: Purpose) -> Result<QueueId, NoQueue> {
        if let Some(queue) = self.locked().by_name.get(&Identity::of(name)) {
            queue.note_use(self.0.clock.now());
            return Ok(queue.id);
        }
        // The order queue of a foreign computer has a suffix, which no other destination may have.
        if !matches!(purpose, Purpose::OrderAcknowledgments | Purpose::Refusals) {
            check_sendable(name).map_err(NoQueue::Never)?;
        }
        // A session with ourselves would carry messages round in a circle.
        if self.0.admission.is_ours(name, NO_CALLED_ADDRESS) {
            let why = format!("{name} is a queue of this machine; messages are sent to queues of others");
            return Err(NoQueue::Never(why));
        }
        let asker = self.place(name, purpose)?;
        // Not the quick way: a queue of this name may just be dropped.
        let id = self.0.store.open_queue(&format!("{PREFIX}{name}"));
        let id = id.map_err(|error| NoQueue::NotNow(error.to_string()))?;
        if id.number() >= Numbering::QUEUES {
            return Err(NoQueue::Never(format!(
                "the store has had {} queues, as many as can be numbered",
                id.number()
            )));
        }
        self.enter(name.clone(), id, None, asker);
        Ok(id)
    }

    /// Whether there may be one more destination, and who has this place when others say where it leads. Of those places
    /// nobody gets more than he leaves free, so that whoever has none finds one.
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
            return Err(NoQueue::NotNow(format!("there are {most} destinations already")));
        }
        if matches!(purpose, Purpose::Messages | Purpose::OrderAcknowledgments) {
            return Ok(None);
        }
        let asker = self.0.askers.of(name);
        let held = alike().filter(|queue| queue.asker == Some(asker)).count();
        if held >= free {
            let why = format!("whoever asked has {held} destinations already, and {free} are left for all others");
            return Err(NoQueue::NotNow(why));
        }
        Ok(Some(asker))
    }

    /// Makes room for what is kept of this queue's messages until their final acknowledgments come. That takes a commit the
    /// first time, which this waits for.
    ///
    /// # Errors
    /// A sentence that says why there is none.
    pub(super) fn keep_until_final(&self, queue: QueueId) -> Result<(), NoQueue> {
        let Some(queue) = self.by_number(queue.number()) else { return Ok(()) };
        if queue.sent_queue.get().is_none() {
            let made = self.0.store.open_queue(&format!("{FINAL_PREFIX}{}", queue.name));
            let _ = queue.sent_queue.set(made.map_err(|error| NoQueue::NotNow(error.to_string()))?);
        }
        Ok(())
    }

    /// Where messages that were in this queue wait for their final acknowledgments, if it has such a place.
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

    /// The floor of an outgoing queue, for an operator.
    pub(super) async fn take_floor(&self, queue: QueueId) -> Option<Taken> {
        let queue = self.by_number(queue.number())?;
        Some(queue.floor.take().await)
    }

    /// Drops a queue that nobody has used for long and that is empty, unless it is used after all. `true` when its courier
    /// has nothing more to do.
    async fn drop_idle(&self, queue: &Arc<OutgoingQueue>) -> bool {
        if queue.sequence().unacknowledged() > 0 {
            queue.note_use(self.0.clock.now());
            return false;
        }
        let ids = std::iter::once(queue.id).chain(queue.sent_queue.get().copied()).collect();
        let (outgoing, unused, now) = (self.clone(), Arc::clone(queue), self.0.clock.now());
        let dropped = self.0.store.drop_queues(ids, Box::new(move || outgoing.forget_idle(&unused, now))).await;
        if let Err(error) = &dropped {
            tracing::debug!(event = "outgoing_queue_not_dropped", queue = %queue.name, reason = %error, "an idle queue stays");
        }
        match self.by_number(queue.id.number()) {
            Some(current) if Arc::ptr_eq(&current, queue) => {
                queue.note_use(self.0.clock.now());
                false
            }
            // Wanted again since, and it has another courier.
            Some(_) => true,
            None if dropped.is_ok() => {
                tracing::debug!(
                    event = "outgoing_queue_dropped", queue = %queue.name,
                    "an outgoing queue was empty and not used for an hour, and is dropped; it is made anew when it is needed"
                );
                true
            }
            // Forgotten, and the disk then failed: it is still in the store, and has to have a courier.
            None => {
                self.enter(queue.name.clone(), queue.id, queue.sent_queue.get().copied(), queue.asker);
                true
            }
        }
    }

    /// Whoever asks for the queue from now on makes it anew, behind what the store does now. Asked again when the disk
    /// failed.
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
            // Of the same number, and wanted.
            Some(_) => false,
            None => true,
        }
    }

    /// For whoever holds a message for this queue until there is room for it.
    pub(super) fn hold(&self, queue: QueueId) -> Option<InUse> {
        let queue = self.by_number(queue.number())?;
        queue.holders.fetch_add(1, Ordering::SeqCst);
        Some(InUse(queue))
    }

    /// For whoever is held by what the outgoing queues hold.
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

    /// Waits for the couriers to end, once they were told to, and for their sessions.
    pub(super) async fn finished(&self) {
        let mut couriers = std::mem::take(&mut self.locked().couriers);
        while couriers.join_next().await.is_some() {}
    }

    /// Waits for the sessions that were opened from here to end, once they were told to.
    pub(super) async fn hung_up(&self) {
        self.0.lanes.finished().await;
        let mut acknowledgments = std::mem::take(&mut self.locked().acknowledgments);
        // A store that does not write must not keep the process: they come again.
        let done = async { while acknowledgments.join_next().await.is_some() {} };
        let _ = tokio::time::timeout(self.0.patience, done).await;
    }

    /// The outgoing queues, for `status`.
    pub(super) fn report(&self, now: u64) -> Vec<OutgoingStatus> {
        let queues: Vec<_> = self.locked().by_name.values().cloned().collect();
        let mut report: Vec<_> = queues.iter().map(|queue| self.status_of(queue, now)).collect();
        report.sort_by_cached_key(|queue| queue.destination.to_lowercase());
        report
    }

    /// Comes by the locks that all messages pass: whoever calls it is held up where they are.
    pub(super) fn pass_locks(&self) {
        let queues: Vec<_> = self.locked().by_name.values().cloned().collect();
        for queue in queues {
            queue.state.get();
            drop(queue.sequence());
        }
    }

    /// Acknowledgments of transactional messages that wait for the machines that sent those.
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
                tracing::debug!(event = "queue_unreadable", reason = %error, "the head of a queue can't be read");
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

    /// When it is idle, unless it is used until then.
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
            "the other side has acknowledged a message"
        );
    }

    fn sequence(&self) -> MutexGuard<'_, OutgoingSequence> {
        // Each change is a single step.
        self.sequence.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether acknowledgments of transactional messages go there, for the machine that sent those.
const fn is_order_queue(name: &FormatName) -> bool {
    matches!(name, FormatName::Private { id, .. } if *id == UserMessage::ORDER_QUEUE_ID)
}

/// [`Outgoing`], as long as the bridge is there.
#[derive(Clone, Debug)]
pub(super) struct WeakOutgoing(Weak<Shared>);

impl WeakOutgoing {
    /// See [`Outgoing::take_acknowledgment`].
    pub(super) fn take_acknowledgment(&self, message: &UserMessage, peer: Peer, verdict: Verdict) {
        match self.0.upgrade() {
            Some(outgoing) => Outgoing(outgoing).take_acknowledgment(message, peer, verdict),
            None => verdict.hold("the bridge stops".to_owned()),
        }
    }

    /// Puts down that a message from `address` wants to have acknowledgments sent to `queue`.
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
        let outgoing = self.0.upgrade().ok_or_else(|| NoQueue::NotNow("the bridge stops".to_owned()))?;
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

/// What is the same for all names of a queue: MSMQ compares them without regard to case.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Identity {
    Text(String),
    /// Without a suffix. Each final acknowledgment asks for one of those, and to write the name out would take longer than to
    /// find it.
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

/// Messages of our own came over no connection.
const NO_CALLED_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
