//! The table of outgoing queues: one durable, ordered queue for each remote destination. `sending` sends from them.

mod ack_requesters;
pub(crate) mod copies;
pub(crate) mod inbox;
pub(crate) mod queue;
pub(crate) mod stall;
pub(crate) mod state;
pub(crate) mod status;

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use msmq::Moment;
use msmq::sequence::SequenceNumbering;
use msmq::wire::{FormatName, Guid, TransactionHeader, UserMessage};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use self::ack_requesters::AckRequesters;
use self::queue::{OutgoingQueue, OutgoingQueueGuard};
use crate::bridge::routes::admission::Admission;
use crate::bridge::routes::outgoing_marks::OutgoingMarks;
use crate::bridge::services::Services;
use crate::bridge::services::peers::order_queue::is_order_queue;
use crate::bridge::services::queue_names::{FINAL_PREFIX, PREFIX};
use crate::bridge::services::reader_lock::OperatorLockGuard;
use crate::bridge::tracking::ids::rollback::EpochWatch;
use crate::config::check_sendable;
use crate::store::{Position, QueueId, Reason, SetAside, StoreError, TransferItem};

/// Yields each outgoing queue once, when it needs a sender task.
pub(crate) type OpenedQueues = mpsc::UnboundedReceiver<Arc<OutgoingQueue>>;

/// All outgoing queues. Cheap to clone.
#[derive(Clone)]
pub(crate) struct OutgoingQueues(Arc<OutgoingTable>);

struct OutgoingTable {
    /// Identifies the queues that are local to this machine.
    admission: Arc<Admission>,
    services: Arc<Services>,
    epochs: EpochWatch,
    queues: Mutex<QueueIndex>,
    requesters: AckRequesters,
    opened: mpsc::UnboundedSender<Arc<OutgoingQueue>>,
}

#[derive(Default)]
struct QueueIndex {
    by_name: BTreeMap<DestinationKey, Arc<OutgoingQueue>>,
    by_number: foldhash::HashMap<u32, Arc<OutgoingQueue>>,
}

/// The most outgoing queues in total. Messages can name their own destination, so the number needs a limit.
const MAX_QUEUES: usize = 10_000;
/// The limit on queues for acknowledgments, whose destinations peers choose. It leaves the rest to routes.
const MAX_ACK_QUEUES: usize = 1_000;

/// The limit on queues for order acknowledgments to machines that send transactional messages.
const MAX_ORDER_QUEUES: usize = 9_000;

const PROBES_PER_SECOND: usize = 500;

/// Why an outgoing queue is requested, which selects the limit that applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueuePurpose {
    /// Messages that a route sends.
    Messages,
    /// Acknowledgments that a sender requested.
    Acknowledgments,
    /// Order and final acknowledgments for machines that send transactional messages.
    OrderAcknowledgments,
    /// Final acknowledgments for messages refused on arrival. Any peer can cause these, under any machine's GUID.
    Refusals,
}

/// Why a message stays in `sent:` after Windows has acknowledged its receipt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retention {
    UntilFinalAck,
    /// Unless the copies reach this quota.
    UntilAnswer {
        quota: u64,
    },
}

impl Retention {
    /// `quota` is `to.quota` of the message's route.
    pub(crate) fn of(message: &UserMessage, marks: OutgoingMarks, quota: u64) -> Option<Self> {
        match message.transaction() {
            Some(header) => header.has(TransactionHeader::FINAL_ACK).then_some(Self::UntilFinalAck),
            None => marks.checks_arrival.then_some(Self::UntilAnswer { quota }),
        }
    }

    fn apply_to(self, queue: &OutgoingQueue) {
        match self {
            Self::UntilFinalAck => queue.awaits_final_acks.store(true, Ordering::Relaxed),
            Self::UntilAnswer { quota } => queue.sent_quota.store(quota, Ordering::Relaxed),
        }
    }
}

/// Why an outgoing queue cannot be created for a destination.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum OutgoingQueueError {
    /// A permanent failure.
    #[error("{0}")]
    Never(String),
    /// A temporary failure; a retry may succeed.
    #[error("{0}")]
    NotNow(String),
    /// The store has failed; a retry may succeed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl OutgoingQueues {
    /// Loads the outgoing queues that are in the store.
    pub(crate) fn open(
        services: &Arc<Services>,
        admission: Arc<Admission>,
        epochs: EpochWatch,
    ) -> (Self, OpenedQueues) {
        let (opened, queues) = mpsc::unbounded_channel();
        let outgoing = Self(Arc::new(OutgoingTable {
            admission,
            services: Arc::clone(services),
            epochs,
            queues: Mutex::default(),
            requesters: AckRequesters::new(),
            opened,
        }));
        outgoing.load();
        (outgoing, queues)
    }

    fn load(&self) {
        let stored: BTreeMap<_, _> = self.0.services.store.queues().into_iter().collect();
        for (name, id) in &stored {
            let Some(text) = name.strip_prefix(PREFIX) else { continue };
            match text.parse() {
                Ok(destination) => {
                    self.enter(destination, *id, stored.get(&format!("{FINAL_PREFIX}{text}")).copied(), None);
                }
                Err(error) => tracing::error!(
                    event = "outgoing_queue_unreadable", queue = %name, reason = %error,
                    "cannot parse the name of a stored outgoing queue; its messages stay in the store -> report this \
                     as a bug"
                ),
            }
        }
    }

    /// Returns the outgoing queue of a destination. Creating a new one blocks for a store commit.
    ///
    /// # Errors
    /// Fails if the destination is invalid or local, a limit is reached, or the store fails.
    pub(crate) fn queue(&self, name: &FormatName, purpose: QueuePurpose) -> Result<QueueId, OutgoingQueueError> {
        if let Some(queue) = self.0.queues.lock().by_name.get(&DestinationKey::of(name)) {
            queue.note_use(self.0.services.clock.now());
            return Ok(queue.id);
        }
        self.check_destination(name, purpose)?;
        let requester = self.place(name, purpose)?;
        // Go through the store's writer, because a queue of this name may be in the middle of being dropped.
        let id = self.0.services.store.open_queue(&format!("{PREFIX}{name}"))?;
        if id.number() >= SequenceNumbering::QUEUES {
            return Err(OutgoingQueueError::Never(format!(
                "the store has run out of queue numbers after {} queues",
                id.number()
            )));
        }
        self.enter(name.clone(), id, None, requester);
        Ok(id)
    }

    /// Returns the outgoing queue of a route's destination, and creates what it lacks without blocking the caller's task.
    pub(crate) async fn for_messages(
        &self,
        name: &FormatName,
        retention: Option<Retention>,
    ) -> Result<QueueId, OutgoingQueueError> {
        if let Some(queue) = self.0.queues.lock().by_name.get(&DestinationKey::of(name))
            && (retention.is_none() || queue.sent_queue.get().is_some())
        {
            retention.inspect(|retention| retention.apply_to(queue));
            queue.note_use(self.0.services.clock.now());
            return Ok(queue.id);
        }
        let (this, name) = (self.clone(), name.clone());
        let create = move || {
            let queue = this.queue(&name, QueuePurpose::Messages)?;
            retention.map_or(Ok(()), |retention| this.retain(queue, retention)).map(|()| queue)
        };
        tokio::task::spawn_blocking(create)
            .await
            .unwrap_or_else(|error| Err(OutgoingQueueError::NotNow(error.to_string())))
    }

    /// Checks that messages can be sent to a destination.
    pub(crate) fn check_destination(&self, name: &FormatName, purpose: QueuePurpose) -> Result<(), OutgoingQueueError> {
        // The order queue of a foreign computer has a suffix, which no other destination may have.
        if !matches!(purpose, QueuePurpose::OrderAcknowledgments | QueuePurpose::Refusals) {
            check_sendable(name).map_err(OutgoingQueueError::Never)?;
        }
        // Sending to ourselves would make messages loop.
        if self.0.admission.is_ours(name, NO_CALLED_ADDRESS) {
            let why = format!("{name} is a queue of this machine; the destination must be on another machine");
            return Err(OutgoingQueueError::Never(why));
        }
        Ok(())
    }

    /// Checks the limits for a new queue, and returns the peer that it counts against, if any. A peer may not hold more
    /// queues than remain free, so that other peers can always get one.
    fn place(&self, name: &FormatName, purpose: QueuePurpose) -> Result<Option<IpAddr>, OutgoingQueueError> {
        let queues = self.0.queues.lock();
        let alike = || queues.by_name.values().filter(|queue| is_order_queue(&queue.name) == is_order_queue(name));
        let (there_are, most) = match purpose {
            QueuePurpose::Messages => (queues.by_name.len(), MAX_QUEUES),
            QueuePurpose::OrderAcknowledgments => (alike().count(), MAX_ORDER_QUEUES),
            QueuePurpose::Acknowledgments | QueuePurpose::Refusals => (alike().count(), MAX_ACK_QUEUES),
        };
        let free = most.saturating_sub(there_are);
        if free == 0 {
            return Err(OutgoingQueueError::NotNow(format!("the limit of {most} destinations is reached")));
        }
        if matches!(purpose, QueuePurpose::Messages | QueuePurpose::OrderAcknowledgments) {
            return Ok(None);
        }
        let requester = self.0.requesters.of(name);
        let held = alike().filter(|queue| queue.requester == Some(requester)).count();
        if held >= free {
            let why = format!(
                "the requesting peer already has {held} destinations, and only {free} are left for other peers"
            );
            return Err(OutgoingQueueError::NotNow(why));
        }
        Ok(Some(requester))
    }

    /// Creates the queue that keeps this queue's sent messages. The first call blocks for a store commit.
    ///
    /// # Errors
    /// Fails if the store cannot create the queue.
    pub(crate) fn retain(&self, queue: QueueId, retention: Retention) -> Result<(), OutgoingQueueError> {
        let Some(queue) = self.by_number(queue.number()) else { return Ok(()) };
        if queue.sent_queue.get().is_none() {
            let _ = queue.sent_queue.set(self.0.services.store.open_queue(&format!("{FINAL_PREFIX}{}", queue.name))?);
        }
        retention.apply_to(&queue);
        Ok(())
    }

    /// Returns the queue of this queue's sent messages, if they can stop a route at its quota. Mere copies are dropped
    /// instead.
    pub(crate) fn counted_with(&self, queue: QueueId) -> Option<QueueId> {
        let queue = self.by_number(queue.number())?;
        let counts = queue.awaits_final_acks.load(Ordering::Relaxed) || queue.stranded_by().is_some();
        queue.sent_queue.get().copied().filter(|_| counts)
    }

    /// Leaves a failed message in `sent`, where it blocks no other, until the queue's sender can dead-letter it. The
    /// reason goes on disk, because the destination does not repeat it.
    pub(crate) async fn strand(
        &self,
        queue: &OutgoingQueue,
        position: Position,
        sent: QueueId,
        why: SetAside,
    ) -> Result<(), StoreError> {
        let item = TransferItem { position, is_repeat: false, companions: Vec::new() };
        self.0.services.store.move_one(sent, sent, item, Reason::Set(why), u64::MAX).await?;
        queue.may_have_refused.store(true, Ordering::SeqCst);
        queue.progress.notify_one();
        Ok(())
    }

    pub(crate) fn by_number(&self, number: u32) -> Option<Arc<OutgoingQueue>> {
        self.0.queues.lock().by_number.get(&number).cloned()
    }

    fn enter(&self, name: FormatName, id: QueueId, sent_queue: Option<QueueId>, requester: Option<IpAddr>) {
        let mut queues = self.0.queues.lock();
        let QueueIndex { by_name, by_number } = &mut *queues;
        by_name.entry(DestinationKey::of(&name)).or_insert_with(|| {
            let numbering = SequenceNumbering::new(self.0.epochs.latest(), id.number());
            let queue =
                Arc::new(OutgoingQueue::new(name, id, sent_queue, requester, numbering, self.0.services.clock.now()));
            by_number.insert(id.number(), Arc::clone(&queue));
            // Fails only during shutdown. The queue then gets its sender task after the next start.
            let _ = self.0.opened.send(Arc::clone(&queue));
            queue
        });
    }

    /// Takes the reader lock of an outgoing queue, for an operator command.
    pub(crate) async fn lock_reader(&self, queue: QueueId) -> Option<OperatorLockGuard> {
        let queue = self.by_number(queue.number())?;
        Some(queue.reader_lock.take().await)
    }

    /// Drops an empty queue that has been idle for long, unless it is used again meanwhile. Returns `true` if its
    /// sender task should end.
    pub(crate) async fn drop_idle(&self, queue: &Arc<OutgoingQueue>) -> bool {
        if queue.sequence().unacknowledged() > 0 {
            queue.note_use(self.0.services.clock.now());
            return false;
        }
        let ids = std::iter::once(queue.id).chain(queue.sent_queue.get().copied()).collect();
        let (outgoing, unused, now) = (self.clone(), Arc::clone(queue), self.0.services.clock.now());
        let entered = self.0.services.balances.entered(queue.id);
        let dropped =
            self.0.services.store.drop_queues(ids, Box::new(move || outgoing.forget_idle(&unused, now))).await;
        if dropped == Ok(true) {
            self.0.services.balances.close(queue.id, entered);
        }
        if let Err(error) = &dropped {
            tracing::debug!(event = "outgoing_queue_not_dropped", queue = %queue.name, reason = %error, "cannot drop an idle outgoing queue");
        }
        match self.by_number(queue.id.number()) {
            Some(current) if Arc::ptr_eq(&current, queue) => {
                queue.note_use(self.0.services.clock.now());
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
                self.enter(queue.name.clone(), queue.id, queue.sent_queue.get().copied(), queue.requester);
                true
            }
        }
    }

    /// Unregisters the queue if it is still idle, and returns whether the store may delete it. A later request
    /// recreates it after that deletion. Called again if the disk write fails.
    fn forget_idle(&self, queue: &Arc<OutgoingQueue>, now: Moment) -> bool {
        let mut queues = self.0.queues.lock();
        match queues.by_number.get(&queue.id.number()) {
            Some(current) if Arc::ptr_eq(current, queue) => {
                let is_idle = queue.idle_from() <= now && queue.holders.load(Ordering::SeqCst) == 0;
                if is_idle {
                    queues.by_name.remove(&DestinationKey::of(&queue.name));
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
    pub(crate) fn hold(&self, queue: QueueId) -> Option<OutgoingQueueGuard> {
        let queue = self.by_number(queue.number())?;
        queue.holders.fetch_add(1, Ordering::SeqCst);
        Some(OutgoingQueueGuard(queue))
    }

    /// Takes and releases the locks that every message needs, so that a liveness check blocks if they are deadlocked,
    /// and samples stalls. Called every second. Thousands of queues take turns.
    pub(crate) fn probe(&self) {
        let due: Vec<_> = {
            let queues = &self.0.queues.lock().by_number;
            let turns = queues.len().div_ceil(PROBES_PER_SECOND).max(1) as u64;
            let second = self.0.services.clock.now().since_start().as_secs();
            let due = queues.iter().filter(|(number, _)| u64::from(**number) % turns == second % turns);
            due.map(|(_, queue)| Arc::clone(queue)).collect()
        };
        for queue in due {
            queue.state.is_failing();
            drop(queue.sequence());
            self.sample(&queue);
        }
    }

    /// Returns the queue manager that last answered for a destination. Names cannot identify it: a machine has several.
    pub(crate) fn machine_of(&self, name: &FormatName) -> Option<Guid> {
        self.by_name(name)?.session_handle().machine()
    }

    /// Records that a message from `address` requests acknowledgments to `queue`.
    pub(crate) fn note_requester(&self, queue: &FormatName, address: IpAddr) {
        self.0.requesters.note(queue, address);
    }

    /// Counts messages that the destination of `queue` has acknowledged.
    pub(crate) fn count_sent(&self, queue: &OutgoingQueue, count: usize) {
        queue.sent.fetch_add(count as u64, Ordering::Relaxed);
        self.0.services.counters.outward.sent(count as u64);
    }

    pub(crate) fn by_name(&self, name: &FormatName) -> Option<Arc<OutgoingQueue>> {
        self.0.queues.lock().by_name.get(&DestinationKey::of(name)).cloned()
    }

    pub(crate) fn all(&self) -> Vec<Arc<OutgoingQueue>> {
        self.0.queues.lock().by_name.values().cloned().collect()
    }

    /// Returns the queues that keep sent messages. Those for acknowledgments never do.
    pub(crate) fn with_sent_queue(&self) -> Vec<Arc<OutgoingQueue>> {
        self.0.queues.lock().by_name.values().filter(|queue| queue.sent_queue.get().is_some()).cloned().collect()
    }
}

impl fmt::Debug for OutgoingQueues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OutgoingQueues").field("queues", &self.0.queues.lock().by_name.len()).finish_non_exhaustive()
    }
}

/// The lookup key of an outgoing queue. Text is lower-cased, because MSMQ compares names without regard to case.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum DestinationKey {
    Text(String),
    /// A private format name without a suffix. Every final acknowledgment looks one up, so it is not formatted as text.
    Private(Guid, u32),
}

impl DestinationKey {
    fn of(name: &FormatName) -> Self {
        match name {
            FormatName::Private { machine, id, suffix: None } => Self::Private(*machine, *id),
            name => Self::Text(name.to_text().to_lowercase()),
        }
    }
}

/// Placeholder for the local address of a connection: messages that originate here have none.
pub(crate) const NO_CALLED_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
