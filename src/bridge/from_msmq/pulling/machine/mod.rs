//! The two-phase receive loop of one route, without I/O or clock.
//!
//! *Starting* a receive locks a message on Windows. *Ending* it deletes the message or gives it back, as does a lost
//! connection. The machine makes one call at a time, and keeps these rules:
//!
//! 1. A message is deleted only after the store has reported it safe.
//! 2. Receives end in the order of their starts, and before any further start.
//! 3. If one message is given back, so are all others that are not safe. No later message can overtake it.
//! 4. The store may still forward a message that was given back. Nothing starts until the store has settled all of those,
//!    so the duplicate history recognises each one that returns.

#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use msmq::Moment;

/// How long Windows may wait for a message. A stop waits for this call.
const LONG_POLL: Duration = Duration::from_secs(2);
/// The minimum interval between long polls, in case a server does not wait.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Windows frees a lock after a minute at its shortest setting (MS-MQRR 3.1.2.2).
const MAX_HOLD: Duration = Duration::from_secs(45);
/// The least time that a message gets to become safe. Its transfer may have taken all of [`MAX_HOLD`].
const MIN_HOLD: Duration = Duration::from_secs(5);
/// No receive starts while this many bytes are held.
const MAX_HELD_BYTES: usize = 8 << 20;
const PRIORITIES: usize = 8;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub(crate) prefetch: usize,
    pub(crate) exclusive: bool,
    /// Whether to close the queue while the route is blocked, so that a standby can take over.
    pub(crate) yields_queue: bool,
    /// The delay after a failed call or a failed write.
    pub(crate) retry_interval: Duration,
}

/// Identifies one receive. Never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket(u64);

impl Ticket {
    /// Returns the request id, which only has to be unique among the receives that have not ended.
    pub(crate) const fn request_id(self) -> u32 {
        self.0 as u32
    }
}

/// What to do next. The result of a call must be reported before the next poll.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Answered by [`PullMachine::opened`] or [`PullMachine::not_opened`].
    Open,
    /// Answered by [`PullMachine::received`], [`PullMachine::declined`], [`PullMachine::halt`],
    /// [`PullMachine::found_nothing`], [`PullMachine::lock_refused`] or [`PullMachine::disconnected`].
    Start { ticket: Ticket, wait: Duration },
    /// Answered only if it fails, by [`PullMachine::disconnected`].
    Delete(Ticket),
    /// Answered only if it fails, by [`PullMachine::disconnected`].
    GiveBack(Ticket),
    /// Closes the queue and the connection. Needs no answer.
    Close,
    /// The next actions give back `count` messages. No message that is offered after them belongs to the same stream.
    Unwind { count: usize, cause: Unwinding },
    /// The last action.
    Exit,
}

/// Why the held messages are given back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Unwinding {
    Overdue,
    NotStored(String),
    Stopping,
}

#[derive(Debug)]
struct Held {
    ticket: Ticket,
    overdue_at: Moment,
    size: usize,
    outcome: Outcome,
    /// Its priority, if an earlier reader may have published it.
    in_doubt: Option<usize>,
}

/// The store's result for a held message.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Outcome {
    Pending,
    Safe,
    Failed(String),
    /// It was never offered.
    Declined,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Closed,
    Receiving,
    /// A start found nothing while messages are held. A long poll would delay their deletion.
    Drained,
    Unwinding,
    /// The queue is to be closed once nothing is held.
    Closing,
}

#[derive(Debug)]
pub(crate) struct PullMachine {
    settings: Settings,
    phase: Phase,
    held: VecDeque<Held>,
    held_bytes: usize,
    /// Messages that are no longer locked, and that the store has not settled yet.
    abandoned: BTreeSet<Ticket>,
    /// How many messages may be locked at once: `prefetch`, or 1 on the connection after a refused lock.
    lock_limit: usize,
    /// Set by [`Self::halt`] until the queue is closed.
    is_halted: bool,
    /// The latest start, and when it was made.
    latest: (Ticket, Moment),
    /// Whether the latest start was a long poll.
    has_waited: bool,
    is_first_start: bool,
    /// No open or start before this time.
    not_before: Moment,
    /// Since when the route cannot take messages.
    blocked_since: Option<Moment>,
    /// For each priority, how many more messages an earlier reader may have published.
    in_doubt: [usize; PRIORITIES],
    /// Set by a stop: until when held messages may become safe.
    stop_at: Option<Moment>,
}

impl PullMachine {
    /// The route counts as blocked until [`Self::set_can_take`] says otherwise.
    pub(crate) fn new(settings: Settings, now: Moment) -> Self {
        Self {
            settings,
            phase: Phase::Closed,
            held: VecDeque::new(),
            held_bytes: 0,
            abandoned: BTreeSet::new(),
            lock_limit: settings.prefetch,
            is_halted: false,
            latest: (Ticket(0), now),
            has_waited: false,
            is_first_start: true,
            not_before: now,
            blocked_since: Some(now),
            in_doubt: [0; PRIORITIES],
            stop_at: None,
        }
    }

    /// Returns the next action, or `None` to wait for an event or the [deadline](Self::deadline).
    pub(crate) fn poll(&mut self, now: Moment) -> Option<Action> {
        let is_unwinding = self.is_unwinding();
        if let Some(oldest) =
            self.held.pop_front_if(|oldest| matches!(oldest.outcome, Outcome::Safe | Outcome::Declined) || is_unwinding)
        {
            return Some(self.end(&oldest));
        }
        if !is_unwinding && let Some(cause) = self.cause_to_unwind(now) {
            return Some(self.unwind(cause, now));
        }
        let is_idle = self.held.is_empty();
        match self.phase {
            Phase::Closed if self.stop_at.is_some() => Some(Action::Exit),
            Phase::Closed => self.may_take(now).then_some(Action::Open),
            Phase::Closing => Some(self.close()),
            _ if is_idle
                && (self.is_halted || self.stop_at.is_some() || self.yields_at().is_some_and(|at| at <= now)) =>
            {
                Some(self.close())
            }
            Phase::Drained if !is_idle => None,
            Phase::Receiving | Phase::Drained | Phase::Unwinding => {
                self.phase = Phase::Receiving;
                self.start(now)
            }
        }
    }

    /// Returns when [`Self::poll`] may have an action without any event. `now` is the time of the last poll.
    pub(crate) fn deadline(&self, now: Moment) -> Option<Moment> {
        let overdue = self.held.front().map(|oldest| oldest.overdue_at);
        let deadlines = [overdue, self.stop_at, self.yields_at(), Some(self.not_before)];
        deadlines.into_iter().flatten().filter(|deadline| *deadline > now).min()
    }

    /// Records whether the route can publish and is below its quota.
    pub(crate) fn set_can_take(&mut self, now: Moment, can_take: bool) {
        self.blocked_since = (!can_take).then(|| self.blocked_since.unwrap_or(now));
    }

    pub(crate) fn opened(&mut self) {
        (self.phase, self.is_first_start) = (Phase::Receiving, true);
        self.in_doubt = [self.settings.prefetch; PRIORITIES];
    }

    pub(crate) fn not_opened(&mut self, now: Moment, retry_after: Duration) {
        self.not_before = now + retry_after;
    }

    /// Records the message that the latest start returned. Returns whether it may have been published before.
    ///
    /// An earlier reader held at most `prefetch` messages, and they are now the first ones of their priorities.
    pub(crate) fn received(&mut self, now: Moment, size: usize, priority: u8) -> bool {
        let (ticket, since) = self.latest;
        let overdue_at = (since + MAX_HOLD).max(now + MIN_HOLD);
        let priority = usize::from(priority) % PRIORITIES;
        let in_doubt = (self.in_doubt[priority] > 0).then_some(priority);
        self.in_doubt[priority] = self.in_doubt[priority].saturating_sub(1);
        self.held.push_back(Held { ticket, overdue_at, size, outcome: Outcome::Pending, in_doubt });
        self.held_bytes += size;
        in_doubt.is_some()
    }

    /// Records that the latest start returned a message after a stop. No route may be left to forward it.
    pub(crate) fn declined(&mut self, now: Moment) {
        let ticket = self.latest.0;
        self.held.push_back(Held { ticket, overdue_at: now, size: 0, outcome: Outcome::Declined, in_doubt: None });
    }

    /// Like [`Self::declined`], for a message that must stay on Windows. The messages before it end as usual. Then the
    /// queue is closed for the retry interval, so that another reader can have it.
    pub(crate) fn halt(&mut self, now: Moment) {
        self.declined(now);
        (self.is_halted, self.not_before) = (true, now + self.settings.retry_interval);
    }

    /// Returns whether the latest start asked for a further lock.
    pub(crate) fn holds_locks(&self) -> bool {
        !self.held.is_empty()
    }

    /// Like [`Self::disconnected`], after Windows has refused a further lock. The next connection is opened at once, and
    /// locks one message at a time.
    pub(crate) fn lock_refused(&mut self, now: Moment) -> usize {
        let count = self.disconnected(now);
        (self.lock_limit, self.not_before) = (1, now);
        count
    }

    /// Closes the queue and opens it again. No message may be held.
    pub(crate) const fn reopen(&mut self) {
        self.phase = Phase::Closing;
    }

    pub(crate) fn found_nothing(&mut self) {
        if self.has_waited {
            self.not_before = self.latest.1 + MIN_POLL_INTERVAL;
        } else {
            self.phase = Phase::Drained;
        }
        // In a shared queue, another reader may still have locks.
        if self.settings.exclusive {
            self.in_doubt = [0; PRIORITIES];
        }
    }

    /// Records that a call failed and the connection is closed. Returns the number of messages that were held.
    pub(crate) fn disconnected(&mut self, now: Moment) -> usize {
        let count = self.held.len();
        let pending = self.held.drain(..).filter(|held| held.outcome == Outcome::Pending);
        self.abandoned.extend(pending.map(|held| held.ticket));
        (self.phase, self.held_bytes) = (Phase::Closed, 0);
        (self.lock_limit, self.is_halted) = (self.settings.prefetch, false);
        self.not_before = now + self.settings.retry_interval;
        count
    }

    /// Records the store's result for a message: it is safe, or it was not stored.
    pub(crate) fn settled(&mut self, ticket: Ticket, outcome: Result<(), String>) {
        self.abandoned.remove(&ticket);
        if let Some(held) = self.held.iter_mut().find(|held| held.ticket == ticket) {
            held.outcome = outcome.map_or_else(Outcome::Failed, |()| Outcome::Safe);
        }
    }

    /// Starts no more receives, and gives held messages until `at` to become safe.
    pub(crate) fn stop(&mut self, at: Moment) {
        self.stop_at.get_or_insert(at);
    }

    pub(crate) const fn is_stopping(&self) -> bool {
        self.stop_at.is_some()
    }

    pub(crate) const fn is_halted(&self) -> bool {
        self.is_halted
    }

    pub(crate) const fn is_unwinding(&self) -> bool {
        matches!(self.phase, Phase::Unwinding | Phase::Closing)
    }

    /// Returns whether the route waits for the broker or the store, and not for Windows.
    pub(crate) fn is_paused(&self) -> bool {
        self.blocked_since.is_some() || !self.abandoned.is_empty()
    }

    fn may_take(&self, now: Moment) -> bool {
        !self.is_paused() && self.stop_at.is_none() && now >= self.not_before
    }

    fn start(&mut self, now: Moment) -> Option<Action> {
        let is_full = self.held.len() >= self.lock_limit || self.held_bytes >= MAX_HELD_BYTES;
        if is_full || self.is_halted || !self.may_take(now) {
            return None;
        }
        let ticket = Ticket(self.latest.0.0 + 1);
        self.latest = (ticket, now);
        // The first start does not wait, so that a message that arrives later is not in doubt.
        self.has_waited = self.held.is_empty() && !std::mem::take(&mut self.is_first_start);
        Some(Action::Start { ticket, wait: if self.has_waited { LONG_POLL } else { Duration::ZERO } })
    }

    fn end(&mut self, held: &Held) -> Action {
        self.held_bytes -= held.size;
        if self.phase == Phase::Drained {
            self.phase = Phase::Receiving;
        }
        // A message that is given back returns, and is then still in doubt.
        if let Some(priority) = held.in_doubt.filter(|_| held.outcome != Outcome::Safe) {
            self.in_doubt[priority] += 1;
        }
        match held.outcome {
            Outcome::Safe => Action::Delete(held.ticket),
            Outcome::Failed(_) | Outcome::Declined => Action::GiveBack(held.ticket),
            Outcome::Pending => {
                self.abandoned.insert(held.ticket);
                Action::GiveBack(held.ticket)
            }
        }
    }

    fn cause_to_unwind(&self, now: Moment) -> Option<Unwinding> {
        let oldest = self.held.front()?;
        let failure = self.held.iter().find_map(|held| match &held.outcome {
            Outcome::Failed(reason) => Some(reason),
            Outcome::Pending | Outcome::Safe | Outcome::Declined => None,
        });
        if let Some(reason) = failure {
            Some(Unwinding::NotStored(reason.clone()))
        } else if self.stop_at.is_some_and(|at| at <= now) {
            Some(Unwinding::Stopping)
        } else {
            (oldest.overdue_at <= now).then_some(Unwinding::Overdue)
        }
    }

    fn unwind(&mut self, cause: Unwinding, now: Moment) -> Action {
        self.phase = if self.settings.yields_queue { Phase::Closing } else { Phase::Unwinding };
        if matches!(cause, Unwinding::NotStored(_)) {
            self.not_before = now + self.settings.retry_interval;
        }
        Action::Unwind { count: self.held.iter().filter(|held| held.outcome != Outcome::Safe).count(), cause }
    }

    fn close(&mut self) -> Action {
        (self.phase, self.is_halted) = (Phase::Closed, false);
        Action::Close
    }

    /// Returns when a blocked route closes its queue.
    fn yields_at(&self) -> Option<Moment> {
        let since = self.blocked_since.filter(|_| self.settings.yields_queue && self.phase != Phase::Closed)?;
        Some(since + MAX_HOLD)
    }
}
