//! The forwarder's decisions, without I/O or clock.
//!
//! The driver passes events to [`ForwarderMachine::handle`] and performs the actions from [`ForwarderMachine::poll`] until there is none.

mod expiry;
mod interface;
mod lookahead;
#[cfg(test)]
mod tests;
mod unbound_keys;
mod window;

use std::collections::VecDeque;
use std::time::Duration;

use connector_api::DeliveryError;
use foldhash::{HashMap, HashSet};
use msmq::Moment;
use msmq::wire::Guid;

use self::expiry::ExpiryTracker;
pub(crate) use self::interface::{
    Action, BrokerLink, Event, OnExpiry, OnUnroutable, QueuedMessage, RouteFailure, SetAsideOutcome, Settings,
    SurveyedMessage,
};
use self::lookahead::Lookahead;
use self::unbound_keys::UnboundKeys;
use self::window::Window;
use crate::bridge::services::backoff::Backoff;
use crate::bridge::services::reader_lock::UnconfirmedPositions;
use crate::store::Position;

/// Maximum bytes of messages that a route holds in memory.
const MAX_BYTES: usize = 32 * 1024 * 1024;
/// Bytes read from the store at once.
pub(super) const READ_BYTES: usize = 4 * 1024 * 1024;
/// Maximum number of messages expired in one batch.
const EXPIRY_BATCH: usize = 256;
/// The longest pause before a message with a new routing key is tried.
const PROBE_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct ForwarderMachine<M, T> {
    settings: Settings,
    phase: Phase,
    link: BrokerLink,
    lock: ReaderLockState,
    cursor: Cursor,
    is_failing: bool,
    order: Order,
    /// Whether the broker's settings permit a rejection, or are not known.
    may_reject: bool,
    /// Whether the outlet has had a confirm. A quorum queue without a majority rejects only a channel's first message.
    has_confirm: bool,
    window: Window,
    backoff: Backoff,
    lookahead: Lookahead<M>,
    /// Messages that are being published or set aside.
    active: HashMap<Position, ActiveMessage>,
    active_bytes: usize,
    /// Finished messages that the store still has. They must be neither published nor expired.
    removing: HashSet<Position>,
    /// Messages whose publish failed, and which the broker may have nevertheless.
    in_doubt: UnconfirmedPositions,
    expiry: ExpiryTracker,
    unbound: UnboundKeys,
    actions: VecDeque<Action<M, T>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Opening,
    Forwarding,
    /// After a failure, waits for all messages in flight, so that retries follow everything published before.
    Draining,
    BackingOff(Moment),
    /// The deadline for outstanding confirms; `None` once it has passed.
    Stopping(Option<Moment>),
}

/// How the order of messages is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    /// A message waits for the confirm of the one that it must follow.
    Waiting,
    /// The channel keeps it, because no queue rejects messages.
    Pipelined,
    /// Nothing is published until the pipelined messages are answered.
    LeavingPipeline,
}

/// The lock that keeps operators from moving messages that are in flight.
#[derive(Debug, Default)]
struct ReaderLockState {
    is_held: bool,
    is_wanted: bool,
}

#[derive(Debug, Default)]
struct Cursor {
    is_readable: bool,
    needs_rewind: bool,
}

#[derive(Debug)]
struct ActiveMessage {
    size: usize,
    sender: Option<Guid>,
    stage: MessageStage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MessageStage {
    Preparing,
    Published,
    Expiring,
}

impl<M, T> ForwarderMachine<M, T> {
    pub(crate) fn new(settings: Settings, link: BrokerLink) -> Self {
        let mut machine = Self {
            settings,
            phase: Phase::Opening,
            link,
            lock: ReaderLockState::default(),
            cursor: Cursor::default(),
            is_failing: false,
            order: Order::Waiting,
            may_reject: true,
            has_confirm: false,
            window: Window::new(settings.max_in_flight),
            backoff: Backoff::new(),
            lookahead: Lookahead::new([]),
            active: HashMap::default(),
            active_bytes: 0,
            removing: HashSet::default(),
            in_doubt: UnconfirmedPositions::new(),
            expiry: ExpiryTracker::new(settings.max_deadlines),
            unbound: UnboundKeys::default(),
            actions: VecDeque::new(),
        };
        machine.open();
        machine
    }

    pub(crate) fn handle(&mut self, now: Moment, event: Event<M, T>) {
        match event {
            Event::Link(link) => {
                self.link = link;
                self.report_if_waiting();
            }
            Event::MayReject(may_reject) => self.on_may_reject(may_reject),
            Event::OutletOpened => self.on_opened(),
            Event::Locked(in_doubt) => (self.lock.is_held, self.in_doubt) = (true, in_doubt),
            Event::LockWanted(is_wanted) => self.lock.is_wanted = is_wanted,
            Event::Readable => self.cursor.is_readable = true,
            Event::Scannable => self.expiry.start(now),
            Event::Surveyable => {
                if let Some(cursor) = self.unbound.cursor() {
                    cursor.is_readable = true;
                }
            }
            // The next return begins another survey.
            Event::Surveyed(None) => self.unbound.end_survey(),
            Event::Surveyed(Some(messages)) => {
                if self.unbound.on_surveyed(messages)
                    && let Phase::BackingOff(until) = &mut self.phase
                {
                    *until = (*until).min(now + PROBE_DELAY);
                }
            }
            Event::ProbeLoaded(message) => self.on_probe_loaded(message),
            Event::Read(Ok(messages)) => self.on_read(messages),
            Event::Read(Err(fault)) => self.fail(RouteFailure::Own(fault)),
            Event::Scanned { messages, is_end } => {
                self.note_deadlines(now, &messages);
                self.expiry.scanned(now, messages.len(), is_end);
            }
            Event::Loaded(messages) => self.on_loaded(now, messages),
            Event::ScanFailed => self.expiry.scan_failed(now),
            Event::Published(position, size) => {
                if let Some(active) = self.active.get_mut(&position) {
                    self.active_bytes = self.active_bytes - active.size + size;
                    (active.size, active.stage) = (size, MessageStage::Published);
                }
            }
            Event::Answered(answers) => self.on_answered(now, answers),
            Event::Finished(position, outcome) => {
                self.unbound.end_round();
                match outcome {
                    SetAsideOutcome::Moved => self.complete(now, position),
                    SetAsideOutcome::Diverted => self.start_removal(now, position),
                    SetAsideOutcome::Failed(fault) => self.retry(now, position, RouteFailure::Own(fault)),
                }
            }
            Event::Removed(positions) => {
                for position in &positions {
                    self.removing.remove(position);
                }
            }
            Event::RemovalsEnded => self.removing.clear(),
            Event::Timer { depth, unix_now } => self.on_timer(now, unix_now, depth),
            Event::Stop { timeout } => self.phase = Phase::Stopping(Some(now + timeout)),
        }
    }

    pub(crate) fn poll(&mut self, now: Moment) -> Option<Action<M, T>> {
        if let Some(action) = self.actions.pop_front() {
            return Some(action);
        }
        let is_settled = self.active.is_empty();
        if is_settled && self.order == Order::LeavingPipeline {
            self.discard_lookahead();
            self.order = Order::Waiting;
        }
        if let Phase::Stopping(deadline) = self.phase {
            // Removals have no deadline: the queue's next reader must not find confirmed messages.
            let is_done = self.removing.is_empty() && (is_settled || deadline.is_none());
            return is_done.then_some(Action::Exit { is_settled });
        }
        if is_settled
            && self.phase == Phase::Draining
            && self.link == BrokerLink::Up
            && self.owns_queue()
            && let Some(position) = self.unbound.next_probe()
        {
            return Some(Action::LoadProbe(position));
        }
        if is_settled
            && (self.phase == Phase::Draining || self.phase == Phase::Forwarding && self.link == BrokerLink::Down)
        {
            self.discard_lookahead();
            self.unbound.end_round();
            self.phase = Phase::BackingOff(now + self.backoff.step((self.settings.chance)()));
        }
        if self.lock.is_held && self.lock.is_wanted && is_settled && self.removing.is_empty() {
            self.discard_lookahead();
            self.lock.is_held = false;
            return Some(Action::Unlock(std::mem::take(&mut self.in_doubt)));
        }
        self.publish().or_else(|| self.read()).or_else(|| self.survey())
    }

    /// When [`Event::Timer`] is due.
    pub(crate) fn deadline(&self) -> Option<Moment> {
        match self.phase {
            Phase::Stopping(deadline) => deadline,
            Phase::BackingOff(until) => Some(self.expiry.deadline().map_or(until, |expiry| expiry.min(until))),
            _ => self.expiry.deadline(),
        }
    }

    /// Whether the machine waits for [`Event::Readable`]. A few large bursts cost the connector less than many small
    /// ones.
    pub(crate) fn wants_read(&self) -> bool {
        let (messages, bytes) = self.free_space();
        self.is_forwarding()
            && !self.lookahead.has_ready()
            && messages > self.window_size() / 4
            && bytes > MAX_BYTES / 4
    }

    /// Whether the machine waits for [`Event::Scannable`].
    pub(crate) fn wants_scan(&self) -> bool {
        self.settings.expiry != OnExpiry::Ignore && self.expiry.deadline().is_none()
    }

    /// Whether the machine waits for [`Event::Surveyable`].
    pub(crate) const fn wants_survey(&self) -> bool {
        self.unbound.is_surveying() && !self.is_stopping()
    }

    /// Whether the route has a use for new messages: it publishes them, or needs them to try other routing keys.
    pub(crate) fn wants_messages(&self) -> bool {
        self.is_forwarding() && !self.is_failing || self.wants_survey() && self.unbound.needs_evidence()
    }

    /// Whether the machine waits for [`Event::Locked`].
    pub(crate) const fn wants_lock(&self) -> bool {
        !self.lock.is_held && !self.lock.is_wanted
    }

    pub(crate) fn is_forwarding(&self) -> bool {
        self.phase == Phase::Forwarding && self.link != BrokerLink::Down && self.owns_queue()
    }

    pub(crate) const fn is_stopping(&self) -> bool {
        matches!(self.phase, Phase::Stopping(_))
    }

    pub(crate) fn is_in_doubt(&self, position: Position) -> bool {
        self.in_doubt.contains(&position)
    }

    /// Returns the number of messages in the window: in flight, or read and waiting to be published.
    pub(crate) fn pending(&self) -> usize {
        self.active.len() + self.lookahead.len()
    }

    /// Returns the messages that the lock's next holder must mark as redelivered.
    pub(crate) fn into_unconfirmed(mut self) -> UnconfirmedPositions {
        let in_flight = self.active.into_iter().filter(|(_, active)| active.stage == MessageStage::Published);
        self.in_doubt.extend(in_flight.map(|(position, _)| position));
        self.in_doubt
    }

    /// Returns whether messages are held back only to keep their order. `depth` counts the messages in the queue.
    pub(crate) fn is_waiting_for_order(&self, depth: impl FnOnce() -> u64) -> bool {
        const MANY: usize = 16;
        self.order == Order::Waiting
            && self.link == BrokerLink::Up
            && if self.settings.strict_order { depth() >= MANY as u64 } else { self.lookahead.held() >= MANY }
    }

    fn window_size(&self) -> usize {
        if self.settings.strict_order && self.order != Order::Pipelined { 1 } else { self.window.size() }
    }

    fn on_may_reject(&mut self, may_reject: bool) {
        self.may_reject = may_reject;
        self.update_order();
    }

    fn update_order(&mut self) {
        let may_reject = self.may_reject || !self.has_confirm;
        let has_order = self.settings.strict_order || self.settings.transactional_order;
        if may_reject && self.order == Order::Pipelined {
            self.order = Order::LeavingPipeline;
        } else if !may_reject && has_order && self.order != Order::Pipelined {
            self.discard_lookahead();
            self.order = Order::Pipelined;
        }
    }

    const fn owns_queue(&self) -> bool {
        self.lock.is_held && !self.lock.is_wanted
    }

    /// Returns the free capacity of the window, in messages and in bytes.
    fn free_space(&self) -> (usize, usize) {
        let bytes = self.active_bytes + self.lookahead.bytes();
        (self.window_size().saturating_sub(self.pending()), MAX_BYTES.saturating_sub(bytes))
    }

    fn open(&mut self) {
        (self.phase, self.has_confirm) = (Phase::Opening, false);
        self.update_order();
        self.report_if_waiting();
        self.actions.push_back(Action::OpenOutlet);
    }

    fn on_opened(&mut self) {
        if self.phase == Phase::Opening {
            self.phase = Phase::Forwarding;
            self.cursor.is_readable = true;
            // A failing route keeps that state until a message is confirmed.
            if !self.is_failing {
                self.actions.push_back(Action::ReportForwarding);
            }
        }
    }

    fn report_if_waiting(&mut self) {
        if self.phase == Phase::Opening && self.link == BrokerLink::Down {
            self.is_failing = false;
            self.actions.push_back(Action::ReportWaiting);
        }
    }

    fn report_recovery(&mut self) {
        self.unbound.end_survey();
        if std::mem::take(&mut self.is_failing) {
            self.actions.push_back(Action::ReportForwarding);
        }
    }

    fn read(&mut self) -> Option<Action<M, T>> {
        if !(self.cursor.is_readable || self.cursor.needs_rewind) || !self.wants_read() {
            return None;
        }
        let (messages, bytes) = self.free_space();
        let rewind = std::mem::take(&mut self.cursor).needs_rewind;
        Some(Action::Read { rewind, limit: messages.min(self.settings.max_read), bytes: bytes.min(READ_BYTES) })
    }

    fn survey(&mut self) -> Option<Action<M, T>> {
        let Cursor { is_readable, needs_rewind } = std::mem::take(self.unbound.cursor()?);
        is_readable.then_some(Action::Survey { rewind: needs_rewind })
    }

    fn on_probe_loaded(&mut self, message: Option<QueuedMessage<M>>) {
        let Some(mut message) = message.filter(|message| !self.removing.contains(&message.position)) else {
            return self.unbound.on_probe_gone();
        };
        message.is_repeat |= self.is_in_doubt(message.position);
        self.activate(&message, None, MessageStage::Preparing);
        self.actions.push_back(Action::Publish(vec![message]));
    }

    fn on_read(&mut self, messages: Vec<QueuedMessage<M>>) {
        if messages.is_empty() && self.pending() == 0 {
            // The message that failed has left the queue.
            self.report_recovery();
        }
        for mut message in messages {
            // Skip messages that are in flight or being removed; a rewind reads them again.
            if self.active.contains_key(&message.position) || self.removing.contains(&message.position) {
                self.cursor.is_readable = true;
            } else {
                message.sender =
                    message.sender.filter(|_| self.settings.transactional_order && self.order == Order::Waiting);
                self.lookahead.push(message);
            }
        }
    }

    fn publish(&mut self) -> Option<Action<M, T>> {
        if !self.is_forwarding() || self.order == Order::LeavingPipeline {
            return None;
        }
        // Hold back messages that can expire: once written to a blocked connection they cannot be withdrawn.
        let mut burst = self.lookahead.take_while(|message| self.link == BrokerLink::Up || message.time_left.is_none());
        for message in &mut burst {
            message.is_repeat |= self.is_in_doubt(message.position);
            self.activate(message, message.sender, MessageStage::Preparing);
        }
        (!burst.is_empty()).then_some(Action::Publish(burst))
    }

    fn on_answered(&mut self, now: Moment, answers: Vec<(Position, T, Result<(), DeliveryError>)>) {
        let (mut confirmed, mut dropped, mut refused) = (Vec::with_capacity(answers.len()), Vec::new(), Vec::new());
        for (position, ticket, answer) in answers {
            match (answer, self.settings.unroutable) {
                (Ok(()), policy) => {
                    if policy == OnUnroutable::RetryUntilOthersPass {
                        self.on_key_confirmed(now, position);
                    }
                    self.start_removal(now, position);
                    confirmed.push(ticket);
                }
                (Err(DeliveryError::Unroutable(_)), OnUnroutable::Drop) => {
                    self.start_removal(now, position);
                    dropped.push(ticket);
                }
                // The message stays active: if it cannot be set aside it is retried, and must not be overtaken.
                (Err(error @ DeliveryError::Refused(_)), _)
                | (Err(error @ DeliveryError::Unroutable(_)), OnUnroutable::SetAside) => {
                    refused.push((ticket, error));
                }
                (Err(error @ DeliveryError::Unroutable(_)), OnUnroutable::RetryUntilOthersPass)
                    if self.unbound.on_returned(now, position, self.phase == Phase::Forwarding) =>
                {
                    refused.push((ticket, error));
                }
                (Err(error), _) => {
                    if matches!(error, DeliveryError::Retry(_)) {
                        self.unbound.end_round();
                        self.in_doubt.insert(position);
                    }
                    self.actions.push_back(Action::ReportRetry(ticket, error.clone()));
                    self.retry(now, position, RouteFailure::Broker(error));
                }
            }
        }
        if !self.has_confirm && !confirmed.is_empty() {
            self.has_confirm = true;
            self.update_order();
        }
        self.actions.extend((!confirmed.is_empty()).then_some(Action::Remove(confirmed)));
        self.actions.extend((!dropped.is_empty()).then_some(Action::Drop(dropped)));
        self.actions.extend((!refused.is_empty()).then_some(Action::SetAside(refused)));
        // Senders may be waiting for the next confirm, so no burst is gathered.
        self.cursor.is_readable = true;
    }

    fn on_key_confirmed(&mut self, now: Moment, position: Position) {
        if self.unbound.needs_evidence() {
            self.backoff.reset();
        }
        if self.unbound.on_confirmed(now, position) {
            self.actions.push_back(Action::ReportOvertaken);
        }
    }

    fn activate(&mut self, message: &QueuedMessage<M>, sender: Option<Guid>, stage: MessageStage) {
        self.active_bytes += message.size;
        self.active.insert(message.position, ActiveMessage { size: message.size, sender, stage });
    }

    fn deactivate(&mut self, position: Position) -> Option<ActiveMessage> {
        let active = self.active.remove(&position)?;
        self.active_bytes -= active.size;
        if let Some(sender) = active.sender {
            self.lookahead.release(sender);
        }
        Some(active)
    }

    fn start_removal(&mut self, now: Moment, position: Position) {
        self.removing.insert(position);
        self.complete(now, position);
    }

    fn complete(&mut self, now: Moment, position: Position) {
        if !self.in_doubt.is_empty() {
            self.in_doubt.remove(&position);
        }
        match self.deactivate(position).map(|active| active.stage) {
            Some(MessageStage::Published) if self.phase == Phase::Forwarding => {
                self.window.confirmed();
                self.backoff.reset();
                self.expiry.forwarded();
                self.report_recovery();
            }
            Some(MessageStage::Expiring) => self.expiry.resume(now),
            _ => {}
        }
    }

    fn retry(&mut self, now: Moment, position: Position, failure: RouteFailure) {
        if let Some(ActiveMessage { stage: MessageStage::Expiring, size, .. }) = self.deactivate(position) {
            self.expiry.insert(now, Duration::ZERO, position, size);
            self.expiry.pause(now);
        }
        self.fail(failure);
    }

    fn fail(&mut self, failure: RouteFailure) {
        self.cursor.needs_rewind = true;
        self.on_may_reject(true);
        // Only the first failure is reported.
        if self.phase == Phase::Forwarding {
            (self.phase, self.is_failing) = (Phase::Draining, true);
            self.window.failed();
            self.expiry.route_failed();
            self.actions.push_back(Action::ReportFailing(failure));
        }
    }

    fn discard_lookahead(&mut self) {
        self.cursor.needs_rewind |= self.lookahead.len() > 0;
        self.lookahead = Lookahead::new(self.active.values().filter_map(|active| active.sender));
    }

    fn on_timer(&mut self, now: Moment, unix_now: u64, depth: u64) {
        match self.phase {
            Phase::Stopping(deadline) => {
                self.phase = Phase::Stopping(deadline.filter(|deadline| now < *deadline));
                return;
            }
            Phase::BackingOff(until) if until <= now => self.open(),
            _ => {}
        }
        if !self.expiry.on_timer(now, unix_now, depth) {
            return;
        }
        let limit = self.expiry_limit();
        let is_busy = |position| self.active.contains_key(&position) || self.removing.contains(&position);
        let due = self.expiry.take_due(now, limit, is_busy);
        if due.is_empty() {
            self.actions.extend(self.expiry.take_scan().map(|rewind| Action::Scan { rewind }));
        } else {
            self.actions.push_back(Action::Load(due));
        }
    }

    /// How many messages may be expired now.
    fn expiry_limit(&self) -> usize {
        match self.settings.expiry {
            OnExpiry::ToDisk if self.owns_queue() => EXPIRY_BATCH,
            OnExpiry::ToExchange
                if self.owns_queue() && self.link == BrokerLink::Up && self.active_bytes < MAX_BYTES =>
            {
                EXPIRY_BATCH.min(self.settings.max_in_flight.saturating_sub(self.active.len()))
            }
            _ => 0,
        }
    }

    fn note_deadlines(&mut self, now: Moment, messages: &[QueuedMessage<M>]) {
        for message in messages {
            if let Some(time_left) = message.time_left {
                self.expiry.insert(now, time_left, message.position, message.size);
            }
        }
    }

    fn on_loaded(&mut self, now: Moment, messages: Vec<QueuedMessage<M>>) {
        // The wall clock may have been set back since the scan.
        let (expired, valid): (Vec<_>, _) = messages.into_iter().partition(|it| it.time_left == Some(Duration::ZERO));
        self.note_deadlines(now, &valid);
        for message in &expired {
            self.activate(message, None, MessageStage::Expiring);
        }
        if self.lookahead.positions().any(|position| self.active.contains_key(&position)) {
            self.discard_lookahead();
        }
        self.actions.extend((!expired.is_empty()).then_some(Action::Expire(expired)));
    }
}
