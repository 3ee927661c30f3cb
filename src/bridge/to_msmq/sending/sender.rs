//! Runs one outgoing queue: does the I/O for its [`Transmitter`].

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use msmq::net::{SendRequest, SessionChoice, SessionHandle, Stop};
use msmq::wire::{QueueField, UserKind};
use tokio::sync::{mpsc, watch};

use super::SenderContext;
use super::expiry::ExpiryScanSchedule;
use super::transmitter::{Action, AfterAck, PollContext, Transmission, Transmitter, Undeliverable};
use super::undeliverable::Stranded;
use super::write_budget::WriteBudget;
use crate::bridge::services::balance::Account;
use crate::bridge::services::peers::addressing::addressed;
use crate::bridge::services::peers::connections::NoSession;
use crate::bridge::services::peers::locator::{AddressTable, known_machine};
use crate::bridge::services::peers::order_queue::is_order_queue;
use crate::bridge::services::reader_lock::asked_for;
use crate::bridge::services::store_fault::store_fault;
use crate::bridge::tracking::deliveries::tracker::SendOutcome;
use crate::bridge::tracking::ids::rollback::EpochWatch;
use crate::bridge::tracking::queues::outgoing::queue::OutgoingQueue;
use crate::bridge::tracking::queues::removals::{Gathering, Removals};
use crate::store::{Position, Reader, StoreError};

/// Bytes read from the store at once.
pub(super) const READ_BYTES: usize = 4 << 20;
/// The shortest pause between two checks of a failing queue for expired messages, and after a failed read or removal.
pub(super) const TICK: Duration = Duration::from_secs(1);

/// A peer acknowledges this many messages without waiting for its timer: the bits of `RecoverableMsgAckFlags`.
const FULL_ACK: usize = 32;
/// The removals that share a commit while acknowledgments keep arriving. The broker waits for them, so they are at most
/// half of the default prefetch.
const REMOVALS: Gathering = Gathering { count: 128, delay: Duration::from_millis(3) };
/// Nothing waits for the removal of order and final acknowledgments.
const ACK_REMOVALS: Gathering = Gathering { count: 1024, delay: Duration::from_millis(100) };

pub(super) struct OutgoingSender {
    pub(super) context: Arc<SenderContext>,
    pub(super) queue: Arc<OutgoingQueue>,
    /// Queues of one machine share their session under this key.
    key: String,
    addresses: watch::Receiver<AddressTable>,
    transmitter: Transmitter,
    reader: Reader,
    /// A second reader, which scans for expired messages while nothing can be sent.
    pub(super) watcher: Reader,
    pub(super) sweeps: ExpiryScanSchedule,
    pub(super) stranded: Stranded,
    removals: Removals,
    /// Moves the messages whose arrival is checked to `sent:`.
    retentions: Removals,
    wakeups: watch::Receiver<()>,
    epochs: EpochWatch,
    stop: Stop,
}

struct Session {
    session_handle: SessionHandle,
    /// A message for which the session has no capacity yet.
    waiting: Option<SendRequest>,
    budget: WriteBudget,
    admin: Option<QueueField>,
    acknowledge: mpsc::UnboundedSender<u64>,
    acknowledgments: mpsc::UnboundedReceiver<u64>,
}

enum SessionEvent {
    Acknowledged(u64),
    Writable,
    Closed,
}

/// Why sending on a session has paused.
enum PauseReason {
    /// An operator wants to move or purge messages.
    Operator,
    /// The machine has moved to another session.
    Moved,
    Closed,
    Stop,
    /// The queue was unused and is gone.
    Dropped,
}

impl OutgoingSender {
    pub(super) fn new(context: Arc<SenderContext>, queue: Arc<OutgoingQueue>) -> Self {
        let removals = || Removals::new(context.store.clone(), context.clock, queue.id, queue.name.to_string());
        let (arrival, kept_for) = (Arc::clone(&context.arrival), Arc::clone(&queue));
        Self {
            addresses: context.connections.locator.changes(),
            key: context.connections.locator.session_key(&queue.name),
            transmitter: Transmitter::new(queue.id, context.store.restored_below()),
            reader: context.store.reader(queue.id).following(),
            watcher: context.store.reader(queue.id),
            sweeps: ExpiryScanSchedule::default(),
            stranded: Stranded::default(),
            removals: removals(),
            retentions: removals().by(Box::new(move |positions| arrival.keep(&kept_for, positions))),
            wakeups: context.deliveries.wakeups(),
            epochs: context.epochs.clone(),
            stop: context.drain.clone(),
            context,
            queue,
        }
    }

    /// Runs until the bridge stops or the queue is dropped.
    pub(super) async fn run(mut self) {
        let context = Arc::clone(&self.context);
        while !self.stop.is_requested() {
            if !self.needs_session().await {
                self.queue.state.idles();
                self.wait_for_work(true).await;
                if self.drop_if_unused().await {
                    return;
                }
                continue;
            }
            self.queue.state.waits();
            self.queue.waits_for_tracker.store(false, Ordering::Relaxed);
            self.follow_address();
            let last_ip = context.connections.locator.last_ip(&self.queue.name);
            let opened = tokio::select! {
                opened = context.connections.open(&self.key, &self.queue.name) => opened,
                () = self.stop.requested() => break,
            };
            let result = match opened {
                Ok(session_handle) => self.serve(session_handle, last_ip).await,
                Err(unreachable) => Err(unreachable),
            };
            match result {
                Ok(PauseReason::Dropped) => return,
                Ok(_) => self.queue.state.hung_up(),
                Err(unreachable) => self.wait_for_retry(&unreachable).await,
            }
        }
        self.queue.state.stops();
    }

    /// Reads on without a session, and returns whether a message waits for one.
    async fn needs_session(&mut self) -> bool {
        // Reading makes the tracker forget removed rows, which an operator's command may still have to look up.
        let _lock = self.queue.reader_lock.enter().await;
        self.act(None).await
    }

    /// Sends on a session until it ends. `last_ip` is the machine's last known address when the session was chosen.
    async fn serve(
        &mut self,
        session_handle: SessionHandle,
        last_ip: Option<IpAddr>,
    ) -> Result<PauseReason, NoSession> {
        let (context, queue, mut stop) = (Arc::clone(&self.context), Arc::clone(&self.queue), self.stop.clone());
        queue.session_handle().set(session_handle.clone(), last_ip);
        self.transmitter.on_session_opened(&mut queue.sequence(), context.clock.now());
        let (acknowledge, acknowledgments) = mpsc::unbounded_channel();
        let budget = WriteBudget::new();
        let mut session = Session { session_handle, waiting: None, budget, admin: None, acknowledge, acknowledgments };
        let pause = loop {
            let _lock = tokio::select! {
                lock = queue.reader_lock.enter() => lock,
                () = stop.requested() => return Ok(PauseReason::Stop),
            };
            let pause = self.transmit(&mut session).await;
            tokio::select! {
                () = self.drain(&mut session) => {}
                () = stop.requested().then(|()| context.clock.sleep(context.shutdown_timeout)) => return Ok(PauseReason::Stop),
            }
            match pause {
                PauseReason::Operator | PauseReason::Moved => self.transmitter.rewind(),
                PauseReason::Closed => break pause,
                PauseReason::Stop | PauseReason::Dropped => return Ok(pause),
            }
            if matches!(pause, PauseReason::Moved) || !session.session_handle.is_open() {
                break pause;
            }
        };
        let orderly = matches!(pause, PauseReason::Moved) || session.session_handle.was_idle();
        let has_failed = self.transmitter.on_session_closed(orderly, &mut queue.sequence());
        if has_failed {
            let error = context.connections.pool.failed(&self.key, session.session_handle.reason()).await;
            Err(context.connections.explain(&self.key, error))
        } else {
            Ok(pause)
        }
    }

    async fn transmit(&mut self, session: &mut Session) -> PauseReason {
        let mut operators = self.queue.reader_lock.requesters();
        while !self.stop.is_requested() {
            if self.follow_address() || self.has_better_session(&session.session_handle).await {
                return PauseReason::Moved;
            }
            self.act(Some(session)).await;
            if self.has_sent_messages() {
                self.queue.state.sends();
            } else {
                self.queue.state.idles();
            }
            let can_send = session.waiting.is_none();
            tokio::select! {
                biased;
                () = asked_for(&mut operators) => return PauseReason::Operator,
                event = session.event() => match event {
                    SessionEvent::Acknowledged(token) => self.on_acknowledged(token, session).await,
                    SessionEvent::Writable => {}
                    SessionEvent::Closed => return PauseReason::Closed,
                },
                () = self.wait_for_work(can_send) => if self.drop_if_unused().await {
                    return PauseReason::Dropped;
                },
            }
        }
        PauseReason::Stop
    }

    /// Carries out the transmitter's actions until it or the session has to wait. Returns whether it asks for a session.
    async fn act(&mut self, mut session: Option<&mut Session>) -> bool {
        self.retry_stranded().await;
        while !self.stop.is_requested() && session.as_ref().is_none_or(|session| session.waiting.is_none()) {
            match (self.poll(), &mut session) {
                (None, _) => break,
                (Some(Action::Read { from_start, limit }), _) => self.read(from_start, limit).await,
                (Some(Action::Send(transmission)), Some(session)) => self.send(transmission, session).await,
                (Some(Action::Connect | Action::Send(_)), _) => return true,
                (Some(Action::GiveUp(rows)), _) => self.give_up(rows).await,
                (Some(Action::ReportResend(count)), _) => {
                    self.context.counters.outward.resent(count as u64);
                    tracing::warn!(
                        event = "messages_sent_again", queue = %self.queue.name, count,
                        "resending transactional messages that have no order acknowledgment"
                    );
                }
            }
        }
        false
    }

    fn poll(&mut self) -> Option<Action> {
        let (unix_now, sequence) = (self.context.clock.unix_now(), &mut *self.queue.sequence());
        if !self.epochs.update(sequence) {
            return None;
        }
        let poll = |tracker: &mut _, now| self.transmitter.poll(&mut PollContext { tracker, sequence, now, unix_now });
        self.context.deliveries.with(poll)
    }

    /// Waits for a reason to poll, other than the session. Cancel safe.
    async fn wait_for_work(&mut self, can_send: bool) {
        let is_held = self.transmitter.waits_for_tracker() && !self.has_sent_messages();
        self.queue.waits_for_tracker.store(is_held, Ordering::Relaxed);
        let deadline =
            self.transmitter.deadline(&self.queue.sequence()).filter(|_| can_send && self.epochs.is_current());
        if self.is_idle() {
            self.queue.copies().on_idle();
        }
        let idle_from = self.is_idle().then(|| self.queue.idle_from());
        let deadline = [deadline, idle_from, self.stranded.retry_at].into_iter().flatten().min();
        tokio::select! {
            biased;
            positions = self.removals.next() => self.on_removed(&positions),
            positions = self.retentions.next() => self.on_kept(&positions),
            () = self.reader.wait(), if self.transmitter.waits_for_arrival() => self.transmitter.on_arrival(),
            _ = self.wakeups.changed(), if self.transmitter.waits_for_tracker() => {}
            () = self.epochs.committed() => {}
            () = self.queue.progress.notified() => {}
            () = self.context.clock.sleep_until(deadline.unwrap_or_default()), if deadline.is_some() => {}
            () = self.stop.requested() => {}
        }
    }

    async fn read(&mut self, from_start: bool, limit: usize) {
        let clock = self.context.clock;
        if from_start {
            self.reader.rewind();
        }
        while !self.stop.is_requested() {
            match self.reader.read(limit, READ_BYTES).await {
                Ok(rows) => return self.transmitter.on_read(rows, &mut self.queue.sequence(), clock.now()),
                Err(StoreError::Unreadable { position, reason }) => {
                    tracing::error!(
                        event = "message_unreadable", queue = %self.queue.name, position = %position, reason = %reason,
                        "skipping an unreadable message; it stays in the store -> check the disk, and run mqbridge \
                         store verify"
                    );
                    self.reader.skip(position);
                    self.context.deliveries.with(|tracker, _| tracker.on_unreadable((self.queue.id, position)));
                }
                Err(error) => {
                    if error != StoreError::Closed {
                        self.queue.state.fails(&store_fault(&error), clock.unix_now(), 0);
                    }
                    clock.sleep(TICK).await;
                }
            }
        }
    }

    async fn send(&mut self, transmission: Transmission, session: &mut Session) {
        let Transmission { token, stored, message, place } = transmission;
        let peer = session.session_handle.peer();
        let asking = self.asking(&stored, &message, peer, &mut session.admin);
        let packet = match asking.map_or_else(|| addressed(&stored.frame, &message, place, peer, &self.queue.name), Ok)
        {
            Ok(packet) => packet,
            Err(malformed) => {
                self.transmitter.cancel(token);
                let invalid = Undeliverable::invalid(&stored, Some(message), malformed.to_string());
                return self.give_up(vec![invalid]).await;
            }
        };
        if place.is_some() {
            *self.queue.recipient() = Some(peer);
        }
        let (recoverable, alone) = (message.is_recoverable(), message.kind() != UserKind::Message);
        let send_request = SendRequest { token, packet, recoverable, alone, acknowledged: session.acknowledge.clone() };
        if hand_over(&session.session_handle, &session.budget, Some(&send_request)).now_or_never() != Some(true) {
            session.waiting = Some(send_request);
        }
    }

    /// Processes this session acknowledgment and all others that have already arrived.
    async fn on_acknowledged(&mut self, first: u64, session: &mut Session) {
        let (context, peer) = (&self.context, session.session_handle.peer());
        let (now, mut positions, mut kept, mut received) = (context.clock.now(), Vec::new(), Vec::new(), Vec::new());
        let tokens = std::iter::successors(Some(first), |_| session.acknowledgments.try_recv().ok());
        for ticket in tokens.filter_map(|token| self.transmitter.on_acknowledged(token)) {
            self.queue.log_sent(ticket.id, peer, now - ticket.sent_at);
            match ticket.disposal {
                AfterAck::Remove | AfterAck::Journal if self.queue.copies().in_transit(ticket.position).is_some() => {
                    kept.push(ticket.position);
                }
                AfterAck::Remove => positions.push(ticket.position),
                AfterAck::Journal => {
                    let (system_queues, queue) = (context.system_queues.clone(), self.queue.id);
                    let removal = async move { system_queues.journal(queue, ticket.position).await };
                    self.removals.add(vec![ticket.position], removal);
                    context.outgoing.count_sent(&self.queue, 1);
                }
                AfterAck::AwaitOrderAck => received.push((self.queue.id, ticket.position)),
            }
        }
        if !received.is_empty() {
            context.deliveries.with(|tracker, now| received.into_iter().for_each(|row| tracker.on_received(row, now)));
        }
        self.queue.note_use(now);
        self.queue.state.works(peer);
        for (removals, positions) in [(&mut self.removals, positions), (&mut self.retentions, kept)] {
            if positions.is_empty() {
                continue;
            }
            context.outgoing.count_sent(&self.queue, positions.len());
            let is_busy = self.transmitter.is_sending() || removals.gathered() + positions.len() >= FULL_ACK;
            let gathering = match (is_busy, is_order_queue(&self.queue.name)) {
                (false, _) => Gathering { count: 1, ..REMOVALS },
                (true, false) => REMOVALS,
                (true, true) => ACK_REMOVALS,
            };
            removals.gather(positions, gathering);
        }
        context.connections.pool.worked(&self.key).await;
    }

    fn on_removed(&mut self, positions: &[Position]) {
        self.transmitter.on_removed(positions.len());
        self.context.balances.delivered(Account::Queue(self.queue.id), positions.len());
        self.context.deliveries.removed(self.queue.id, positions, SendOutcome::Delivered);
    }

    /// The balance counts the messages in `sent:` as delivered.
    fn on_kept(&mut self, positions: &[Position]) {
        self.transmitter.on_removed(positions.len());
        self.queue.copies().on_kept(positions, self.context.clock.now());
        self.context.arrival.has_kept.notify_one();
        self.context.deliveries.removed(self.queue.id, positions, SendOutcome::Delivered);
    }

    /// Waits until the messages in flight are acknowledged or the session has ended, and for all removals.
    async fn drain(&mut self, session: &mut Session) {
        let mut is_open = true;
        while is_open && !self.transmitter.is_quiet() || !self.removals.is_empty() || !self.retentions.is_empty() {
            tokio::select! {
                positions = self.removals.next() => self.on_removed(&positions),
                positions = self.retentions.next() => self.on_kept(&positions),
                event = session.event(), if is_open => match event {
                    SessionEvent::Acknowledged(token) => self.on_acknowledged(token, session).await,
                    SessionEvent::Writable => {}
                    SessionEvent::Closed => is_open = false,
                },
            }
        }
    }

    /// Applies a change of `[addresses]`. Returns whether it may affect this machine.
    fn follow_address(&mut self) -> bool {
        if !self.addresses.has_changed().is_ok_and(|has_changed| has_changed) {
            return false;
        }
        self.addresses.mark_unchanged();
        let key = self.context.connections.locator.session_key(&self.queue.name);
        let previous = std::mem::replace(&mut self.key, key);
        previous != self.key
    }

    /// Whether the machine has since sent from another address, and has a better session than `session_handle`.
    async fn has_better_session(&mut self, session_handle: &SessionHandle) -> bool {
        let (connections, queue) = (&self.context.connections, &self.queue);
        let last = connections.locator.last_ip(&queue.name);
        if !queue.session_handle().is_in_doubt(last) {
            return false;
        }
        let way = connections.way(&queue.name).await;
        let has_better = matches!(way, Ok(SessionChoice::Open(other)) if other.peer() != session_handle.peer());
        if !has_better {
            queue.session_handle().set(session_handle.clone(), last);
        }
        has_better
    }

    /// Whether messages were sent and are still in the queue.
    fn has_sent_messages(&self) -> bool {
        !self.transmitter.is_quiet() || self.queue.sequence().unacknowledged() > 0
    }

    fn is_idle(&self) -> bool {
        self.transmitter.is_quiet() && self.transmitter.waits_for_arrival()
    }

    async fn drop_if_unused(&mut self) -> bool {
        self.is_idle()
            && self.queue.idle_from() <= self.context.clock.now()
            && self.context.outgoing.drop_idle(&self.queue).await
    }

    /// Waits until the next connection attempt is due, and meanwhile expires messages. It does not poll, because
    /// thousands of machines can be unreachable.
    async fn wait_for_retry(&mut self, unreachable: &NoSession) {
        let context = Arc::clone(&self.context);
        // A stopping bridge closes sessions itself, which is no fault of the machine.
        if !context.close.is_requested() {
            self.queue.state.fails(&unreachable.fault, context.clock.unix_now(), unreachable.attempt);
        }
        self.transmitter.rewind();
        let mut called = std::pin::pin!(context.connections.pool.called_by(known_machine(&self.queue.name)));
        while context.clock.now() < unreachable.again_at && !self.stop.is_requested() && !self.follow_address() {
            self.sweep().await;
            let (clock, now) = (context.clock, context.clock.now());
            let timers = [self.sweeps.due_at(clock.unix_now(), now), self.stranded.retry_at];
            let due = timers.into_iter().flatten().fold(unreachable.again_at, Ord::min);
            let next_sweep = async {
                tokio::select! {
                    () = clock.sleep_until(due) => {}
                    () = self.watcher.wait() => {}
                    () = self.queue.progress.notified() => {}
                }
                let earliest = (now + TICK).min(unreachable.again_at);
                if clock.now() < earliest {
                    clock.sleep_until(earliest).await;
                }
            };
            tokio::select! {
                () = next_sweep => {}
                Ok(()) = self.addresses.changed() => self.addresses.mark_changed(),
                () = &mut called => return,
                () = self.stop.requested() => {}
            }
        }
    }
}

impl Session {
    /// Waits for the next event. `Closed` follows all acknowledgments. Cancel safe.
    async fn event(&mut self) -> SessionEvent {
        tokio::select! {
            biased;
            Some(token) = self.acknowledgments.recv() => SessionEvent::Acknowledged(token),
            true = hand_over(&self.session_handle, &self.budget, self.waiting.as_ref()) => {
                self.waiting = None;
                SessionEvent::Writable
            }
            () = self.session_handle.closed() => self.acknowledgments.try_recv().map_or(SessionEvent::Closed, SessionEvent::Acknowledged),
        }
    }
}

/// Passes a message to the session, and returns whether the session accepted it. Cancel safe.
async fn hand_over(session_handle: &SessionHandle, budget: &WriteBudget, send_request: Option<&SendRequest>) -> bool {
    let Some(next) = send_request else { return false };
    let packet = budget.charge(next.packet.clone()).await;
    session_handle.send(SendRequest { packet, acknowledged: next.acknowledged.clone(), ..*next }).await.is_ok()
}
