//! The state of one outgoing queue, shared by its sender task and the code that applies acknowledgments.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use msmq::Moment;
use msmq::net::{Peer, SessionHandle};
use msmq::sequence::{OutgoingSequence, SequenceNumbering};
use msmq::wire::{FormatName, Guid, MessageId};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::copies::Copies;
use super::inbox::PendingAcks;
use super::stall::StallTimer;
use super::state::{OutgoingState, State};
use crate::bridge::services::reader_lock::ReaderLock;
use crate::store::{QueueId, StoreError};
use crate::telemetry::millis;

/// The outgoing queue of one destination.
#[derive(Debug)]
pub(crate) struct OutgoingQueue {
    pub(crate) name: FormatName,
    pub(crate) id: QueueId,
    pub(crate) state: State,
    pub(crate) sent: AtomicU64,
    pub(crate) expired: AtomicU64,
    /// Whether the tracker holds back the first message.
    pub(crate) waits_for_tracker: AtomicBool,
    /// Tells the sender task to look in `sent_queue` for refused messages that wait for room among the dead letters.
    pub(crate) may_have_refused: AtomicBool,
    stranded_by: Mutex<Option<StoreError>>,
    pub(super) stall: Mutex<StallTimer>,
    sequence: Mutex<OutgoingSequence>,
    /// The peer that was last sent a message which it has to answer, since startup.
    recipient: Mutex<Option<Peer>>,
    /// The session in use.
    current_session: Mutex<CurrentSession>,
    pub(super) inbox: Mutex<PendingAcks>,
    /// Held while acknowledgments or expiry take messages out of the queue, so that only one of them counts a message.
    pub(crate) disposal: tokio::sync::Mutex<()>,
    /// Wakes the sender task after an acknowledgment.
    pub(crate) progress: Notify,
    /// The queue that keeps sent messages until Windows reports what became of them. Created on first use.
    pub(crate) sent_queue: OnceLock<QueueId>,
    /// Whether `sent_queue` may hold transactional messages.
    pub(crate) awaits_final_acks: AtomicBool,
    /// Its other messages.
    copies: Mutex<Copies>,
    /// `to.quota` of the last route that has used it.
    pub(crate) sent_quota: AtomicU64,
    /// The reader lock, which the sender task holds while messages are in flight.
    pub(crate) reader_lock: ReaderLock,
    /// When the queue was last looked up, or one of its messages was acknowledged.
    last_used: Mutex<Moment>,
    /// The number of guards that keep this queue from being dropped while a message waits to be stored in it.
    pub(super) holders: AtomicUsize,
    /// The peer that this queue counts against, if a peer chose the destination. Unknown for queues loaded at startup.
    pub(super) requester: Option<IpAddr>,
}

/// A guard that keeps an outgoing queue from being dropped as idle.
#[derive(Debug)]
pub(crate) struct OutgoingQueueGuard(pub(super) Arc<OutgoingQueue>);

impl Drop for OutgoingQueueGuard {
    fn drop(&mut self) {
        self.0.holders.fetch_sub(1, Ordering::SeqCst);
    }
}

/// An empty queue that is unused for this long is dropped, because applications create single-use response queues.
const IDLE: Duration = Duration::from_hours(1);

impl OutgoingQueue {
    pub(super) fn new(
        name: FormatName,
        id: QueueId,
        sent_queue: Option<QueueId>,
        requester: Option<IpAddr>,
        numbering: SequenceNumbering,
        now: Moment,
    ) -> Self {
        Self {
            state: State::new(name.to_string()),
            name,
            id,
            sent: AtomicU64::new(0),
            expired: AtomicU64::new(0),
            waits_for_tracker: AtomicBool::new(false),
            may_have_refused: AtomicBool::new(sent_queue.is_some()),
            stranded_by: Mutex::default(),
            stall: Mutex::default(),
            sequence: Mutex::new(OutgoingSequence::new(numbering)),
            recipient: Mutex::default(),
            current_session: Mutex::default(),
            inbox: Mutex::default(),
            disposal: tokio::sync::Mutex::default(),
            progress: Notify::new(),
            sent_queue: sent_queue.map_or_default(OnceLock::from),
            awaits_final_acks: AtomicBool::new(false),
            copies: Mutex::default(),
            sent_quota: AtomicU64::new(u64::MAX),
            reader_lock: ReaderLock::new(),
            last_used: Mutex::new(now),
            holders: AtomicUsize::new(0),
            requester,
        }
    }

    /// Whether messages wait to be sent or acknowledged.
    pub(super) fn is_awaiting_destination(&self) -> bool {
        self.state.get() != OutgoingState::Idle || self.sequence().unacknowledged() > 0
    }

    /// Why undeliverable messages can't leave this queue or its `sent_queue`, while there are any.
    pub(crate) fn stranded_by(&self) -> MutexGuard<'_, Option<StoreError>> {
        self.stranded_by.lock()
    }

    pub(crate) fn copies(&self) -> MutexGuard<'_, Copies> {
        self.copies.lock()
    }

    pub(crate) fn note_use(&self, now: Moment) {
        *self.last_used.lock() = now;
    }

    /// Returns when the queue becomes idle if it is not used before then.
    pub(crate) fn idle_from(&self) -> Moment {
        *self.last_used.lock() + IDLE
    }

    pub(crate) fn recipient(&self) -> MutexGuard<'_, Option<Peer>> {
        self.recipient.lock()
    }

    pub(crate) fn session_handle(&self) -> MutexGuard<'_, CurrentSession> {
        self.current_session.lock()
    }

    pub(crate) fn log_sent(&self, message: MessageId, peer: Peer, elapsed: Duration) {
        tracing::debug!(
            event = "message_sent", queue = %self.name, message_id = %message, peer = %peer, elapsed_ms = millis(elapsed),
            "the destination acknowledged a message"
        );
    }

    pub(crate) fn sequence(&self) -> MutexGuard<'_, OutgoingSequence> {
        // Poisoning is harmless, because each change is a single step.
        self.sequence.lock()
    }
}

/// The session that an outgoing queue currently uses.
#[derive(Debug, Default)]
pub(crate) struct CurrentSession {
    session_handle: Option<SessionHandle>,
    /// The machine's last known address when the session was chosen.
    chosen_at: Option<IpAddr>,
    /// No acknowledgments are sent directly before this time.
    pub(crate) not_before: Moment,
}

impl CurrentSession {
    pub(crate) fn set(&mut self, session_handle: SessionHandle, last: Option<IpAddr>) {
        (self.session_handle, self.chosen_at) = (Some(session_handle), last);
    }

    /// Whether the machine has sent from another address since the session was chosen.
    pub(crate) fn is_in_doubt(&self, last: Option<IpAddr>) -> bool {
        self.chosen_at != last
    }

    /// Returns the queue manager of the last session, open or not.
    pub(crate) fn machine(&self) -> Option<Guid> {
        self.session_handle.as_ref().map(|session_handle| session_handle.peer().queue_manager)
    }

    /// Whether the session is open and its peer is this queue manager.
    pub(crate) fn is_with(&self, machine: Guid) -> bool {
        self.session_handle
            .as_ref()
            .is_some_and(|session_handle| session_handle.is_open() && session_handle.peer().queue_manager == machine)
    }

    pub(crate) fn get(&self, now: Moment, last: Option<IpAddr>) -> Option<SessionHandle> {
        let is_good = |session_handle: &SessionHandle| {
            now >= self.not_before && session_handle.is_open() && !self.is_in_doubt(last)
        };
        self.session_handle.clone().filter(is_good)
    }
}
