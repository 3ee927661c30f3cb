//! One bridge: the real state machine, with models of its store and its channel. Checks the rules that hold within a bridge.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use connector_api::DeliveryError;
use msmq::Moment;
use msmq::wire::Guid;

use super::Environment;
use super::audit::{Fate, Id, InjectedFailure};
use crate::bridge::from_msmq::publishing::machine::{
    Action, BrokerLink, Event, ForwarderMachine, OnExpiry, OnUnroutable, QueuedMessage, SetAsideOutcome, Settings,
    SurveyedMessage,
};
use crate::bridge::services::reader_lock::UnconfirmedPositions;
use crate::bridge::simulation::balance::Place;
use crate::store::Position;

const SIZE: usize = 1000;
/// The most refused messages that are kept.
const REFUSED_QUOTA: usize = 3;
const SCAN_BATCH: usize = 50;
const EXPIRY_DELAY: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub(super) struct Row {
    pub(super) id: Id,
    survived_crash: bool,
    has_copy: bool,
    /// A replayed message is on disk on every route, because no sender has it.
    is_on_disk: bool,
    /// When it was last stored, in flight or being removed.
    busy_at: Moment,
}

struct Publish {
    position: Position,
    due: Moment,
    answer: Option<Result<(), DeliveryError>>,
}

/// Counts of publish attempts since the route started.
#[derive(Default)]
struct Attempts {
    outlets: usize,
    failed: usize,
    finished: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outlet {
    Opening,
    Open,
    Broken,
}

pub(super) struct Node {
    pub(super) rows: BTreeMap<Position, Row>,
    pub(super) scanned: usize,
    pub(super) wants_purge: bool,
    /// The most rows that senders may add.
    pub(super) quota: usize,
    /// The senders whose session was closed at the quota.
    pub(super) held: BTreeSet<u8>,
    refused: BTreeSet<Id>,
    settings: Settings,
    machine: ForwarderMachine<(), Position>,
    backup: (BTreeMap<Position, Row>, BTreeSet<Id>),
    arrivals: u64,
    read_from: u64,
    scan_from: u64,
    survey_from: u64,
    /// `None` while the machine holds the lock.
    lock: Option<UnconfirmedPositions>,
    outlet: Outlet,
    channel: VecDeque<Publish>,
    /// Messages in flight to the set-aside exchange.
    diverted: Vec<Position>,
    removals: BTreeMap<Position, Moment>,
    attempts: Attempts,
    /// Late expiry is tolerated until this time.
    excused_until: Moment,
}

impl Node {
    pub(super) fn new(settings: Settings) -> Self {
        Self {
            rows: BTreeMap::new(),
            scanned: 0,
            wants_purge: false,
            quota: usize::MAX,
            held: BTreeSet::new(),
            refused: BTreeSet::new(),
            settings,
            machine: ForwarderMachine::new(settings, BrokerLink::Down),
            backup: Default::default(),
            arrivals: 0,
            read_from: 0,
            scan_from: 0,
            survey_from: 0,
            lock: Some(UnconfirmedPositions::new()),
            outlet: Outlet::Broken,
            channel: VecDeque::new(),
            diverted: Vec::new(),
            removals: BTreeMap::new(),
            attempts: Attempts::default(),
            excused_until: Moment::default(),
        }
    }

    /// `from.acknowledge = "confirmed"`: rows are in memory only, and acknowledged when they are removed.
    pub(super) fn is_diskless(&self) -> bool {
        self.settings.expiry == OnExpiry::ToExchange
    }

    fn has(&self, id: Id) -> bool {
        self.rows.values().any(|row| row.id == id)
    }

    pub(super) fn find(&self, id: Id) -> Option<Place> {
        if self.has(id) { Some(Place::Waiting) } else { self.refused.contains(&id).then_some(Place::Kept) }
    }

    pub(super) fn accept(&mut self, id: Id, env: &mut Environment) {
        let (sender, flaw) = (env.audit.messages[id].sender, env.audit.messages[id].flaw);
        if self.held.contains(&sender) || self.has(id) {
            return;
        }
        if flaw == Some(InjectedFailure::WrongName) {
            if self.refused.len() < REFUSED_QUOTA {
                self.refused.insert(id);
            } else {
                env.audit.record(id, Fate::NotKept);
            }
            env.audit.messages[id].is_acknowledged = true;
        } else if self.rows.len() >= self.quota {
            self.held.insert(sender);
        } else {
            self.append(id, !self.is_diskless(), env.now);
            env.audit.messages[id].is_acknowledged = !self.is_diskless();
        }
    }

    /// Moves as many refused messages to the route as its quota allows.
    pub(super) fn replay(&mut self, now: Moment) {
        while self.rows.len() < self.quota
            && let Some(id) = self.refused.pop_first()
        {
            self.append(id, true, now);
        }
    }

    fn append(&mut self, id: Id, is_on_disk: bool, now: Moment) {
        self.arrivals += 1;
        let row = Row { id, survived_crash: false, has_copy: false, is_on_disk, busy_at: now };
        self.rows.insert(Position::of_lowest_priority(self.arrivals), row);
    }

    /// Drops the connection, losing the confirms in flight.
    pub(super) fn cut(&mut self) {
        if self.outlet == Outlet::Open {
            self.outlet = Outlet::Broken;
        }
        for publish in &mut self.channel {
            publish.answer = Some(Err(DeliveryError::interrupted("connection lost")));
        }
    }

    pub(super) fn reload(&mut self, now: Moment) {
        if !self.machine.is_stopping() {
            self.machine.handle(now, Event::Stop { timeout: Duration::from_millis(300) });
        }
    }

    pub(super) fn crash(&mut self, now: Moment) {
        self.restart_route(now);
        self.lock = Some(UnconfirmedPositions::new());
        self.removals.clear();
        self.rows.retain(|_, row| row.is_on_disk);
        self.rows.values_mut().for_each(|row| row.survived_crash = true);
    }

    pub(super) fn back_up(&mut self) {
        self.backup = (self.rows.clone(), self.refused.clone());
    }

    pub(super) fn restore(&mut self, env: &mut Environment) {
        let on_disk = self.rows.values().filter(|row| row.is_on_disk).map(|row| row.id);
        let stored: Vec<_> = on_disk.chain(self.refused.iter().copied()).collect();
        (self.rows, self.refused) = self.backup.clone();
        for id in stored.into_iter().filter(|id| self.find(*id).is_none()) {
            env.audit.record(id, Fate::Deleted);
        }
        self.crash(env.now);
    }

    fn restart_route(&mut self, now: Moment) {
        let old = std::mem::replace(&mut self.machine, ForwarderMachine::new(self.settings, BrokerLink::Down));
        self.lock.get_or_insert(old.into_unconfirmed());
        (self.read_from, self.scan_from, self.attempts) = (0, 0, Attempts::default());
        self.outlet = Outlet::Broken;
        self.channel.clear();
        self.diverted.clear();
        self.excuse(now);
    }

    pub(super) fn step(&mut self, env: &mut Environment) {
        self.handle(Event::Link(env.broker.link()), env);
        match env.broker.link() {
            BrokerLink::Down => self.cut(),
            _ if self.outlet == Outlet::Opening => {
                self.outlet = Outlet::Open;
                self.handle(Event::OutletOpened, env);
            }
            _ => {}
        }
        self.step_lock(env);
        self.step_channel(env);
        self.step_refusal_exchange(env);
        let now = env.now;
        let removed: Vec<_> = self.removals.extract_if(.., |_, due| *due <= now).map(|(at, _)| at).collect();
        for position in &removed {
            self.delete(*position, env);
        }
        self.handle(Event::Removed(removed), env);
        if self.machine.wants_read() && self.read_from <= self.arrivals {
            self.handle(Event::Readable, env);
        }
        if self.machine.wants_scan() && !self.rows.is_empty() {
            self.handle(Event::Scannable, env);
        }
        if self.machine.wants_survey() && self.survey_from <= self.arrivals {
            self.handle(Event::Surveyable, env);
        }
        if self.machine.deadline().is_some_and(|deadline| deadline <= now) {
            self.handle(Event::Timer { depth: self.rows.len() as u64, unix_now: now.since_start().as_secs() }, env);
        }
        if self.wants_purge || self.machine.is_stopping() || self.is_diskless() && env.broker.link() != BrokerLink::Up {
            self.excuse(now);
        }
    }

    fn step_lock(&mut self, env: &mut Environment) {
        self.handle(Event::LockWanted(self.wants_purge), env);
        if self.machine.wants_lock() {
            let in_doubt = self.lock.take().unwrap();
            self.handle(Event::Locked(in_doubt), env);
        } else if self.lock.is_some() && std::mem::take(&mut self.wants_purge) {
            assert!(
                self.channel.is_empty() && self.diverted.is_empty() && self.removals.is_empty(),
                "unlocked too early"
            );
            if let Some((&position, row)) = self.rows.first_key_value() {
                env.audit.record(row.id, Fate::Deleted);
                self.delete(position, env);
            }
        }
    }

    fn step_channel(&mut self, env: &mut Environment) {
        let mut answers = Vec::new();
        while let Some(publish) = self.channel.pop_front_if(|it| it.answer.is_some() && it.due <= env.now) {
            let answer = publish.answer.unwrap();
            if matches!(answer, Err(DeliveryError::Retry(_))) {
                self.attempts.failed += 1;
            }
            answers.push((publish.position, publish.position, answer));
        }
        for publish in &mut self.channel {
            let row = self.rows.get_mut(&publish.position).expect("a message in flight stays in its queue");
            row.busy_at = env.now;
            if publish.answer.is_none() && env.broker.link() == BrokerLink::Up {
                let before = env.broker.sibling_copies;
                publish.answer = Some(env.broker.receive(row.id, env.now, &mut env.random, &mut env.audit));
                row.has_copy |= env.broker.sibling_copies > before;
            }
        }
        let Attempts { outlets, failed, finished } = self.attempts;
        assert!(failed <= self.settings.max_in_flight + outlets + finished / 4, "too many copies: {failed}");
        if !answers.is_empty() {
            self.handle(Event::Answered(answers), env);
        }
    }

    fn step_refusal_exchange(&mut self, env: &mut Environment) {
        if env.broker.link() == BrokerLink::Blocked || !env.random.one_in(3) {
            return;
        }
        for position in std::mem::take(&mut self.diverted) {
            let outcome = if env.broker.link() == BrokerLink::Down || env.dead_letters_are_full {
                self.set_aside_failed(env)
            } else {
                env.audit.record(self.rows[&position].id, Fate::DeadLetter);
                self.remove(position, env);
                SetAsideOutcome::Diverted
            };
            self.machine.handle(env.now, Event::Finished(position, outcome));
        }
    }

    fn handle(&mut self, event: Event<(), Position>, env: &mut Environment) {
        self.machine.handle(env.now, event);
        while let Some(action) = self.machine.poll(env.now) {
            self.perform(action, env);
        }
    }

    fn perform(&mut self, action: Action<(), Position>, env: &mut Environment) {
        match action {
            Action::OpenOutlet => {
                self.outlet = Outlet::Opening;
                self.attempts.outlets += 1;
            }
            Action::Unlock(in_doubt) => self.lock = Some(in_doubt),
            Action::Read { rewind, limit, .. } => {
                let (messages, next) = self.read(if rewind { 0 } else { self.read_from }, limit, env);
                self.read_from = next;
                self.machine.handle(env.now, Event::Read(Ok(messages)));
            }
            Action::Scan { rewind } => {
                let (messages, next) = self.read(if rewind { 0 } else { self.scan_from }, SCAN_BATCH, env);
                self.scan_from = next;
                self.scanned += messages.len();
                self.machine.handle(env.now, Event::Scanned { is_end: messages.len() < SCAN_BATCH, messages });
            }
            Action::Load(positions) => {
                let found = positions.into_iter().filter(|position| self.rows.contains_key(position));
                let messages = found.map(|position| self.queued(position, env)).collect();
                self.machine.handle(env.now, Event::Loaded(messages));
            }
            Action::Survey { rewind } => {
                let (messages, next) = self.read(if rewind { 0 } else { self.survey_from }, SCAN_BATCH, env);
                self.survey_from = next;
                let messages = messages.iter().map(|message| self.surveyed(message, env)).collect();
                self.machine.handle(env.now, Event::Surveyed(Some(messages)));
            }
            Action::LoadProbe(position) => {
                let message = self.rows.contains_key(&position).then(|| self.queued(position, env));
                self.machine.handle(env.now, Event::ProbeLoaded(message));
            }
            Action::ReportOvertaken => env.audit.reported_overtaking += 1,
            Action::Publish(messages) => messages.iter().for_each(|message| self.publish(message, env)),
            Action::Remove(positions) => positions.into_iter().for_each(|position| self.remove(position, env)),
            Action::Drop(positions) => {
                assert_eq!(self.settings.unroutable, OnUnroutable::Drop);
                for position in positions {
                    env.audit.record(self.rows[&position].id, Fate::Dropped);
                    self.remove(position, env);
                }
            }
            Action::SetAside(refused) => {
                self.attempts.finished += refused.len();
                self.excuse(env.now);
                for (position, _) in refused {
                    self.set_aside(position, env);
                }
            }
            Action::Expire(messages) => {
                for QueuedMessage { position, .. } in messages {
                    assert_eq!(self.queued(position, env).time_left, Some(Duration::ZERO), "expired early");
                    self.set_aside(position, env);
                }
            }
            Action::Exit { .. } => self.restart_route(env.now),
            Action::ReportRetry(..) | Action::ReportWaiting | Action::ReportForwarding | Action::ReportFailing(_) => {}
        }
    }

    /// Returns up to `limit` messages and the cursor's next value.
    fn read(&self, from: u64, limit: usize, env: &Environment) -> (Vec<QueuedMessage<()>>, u64) {
        let rows = self.rows.range(Position::of_lowest_priority(from)..).take(limit);
        let messages: Vec<_> = rows.map(|(position, _)| self.queued(*position, env)).collect();
        let last = messages.last().map_or(self.arrivals, |message| message.position.arrival());
        (messages, last + 1)
    }

    fn queued(&self, position: Position, env: &Environment) -> QueuedMessage<()> {
        let row = &self.rows[&position];
        let record = &env.audit.messages[row.id];
        QueuedMessage {
            position,
            size: SIZE,
            sender: record.is_transactional.then(|| Guid::from_random([record.sender; 16])),
            time_left: record.expires.map(|at| at.saturating_since(env.now)),
            is_repeat: row.survived_crash,
            message: (),
        }
    }

    fn surveyed(&self, message: &QueuedMessage<()>, env: &Environment) -> SurveyedMessage {
        let record = &env.audit.messages[self.rows[&message.position].id];
        let sender = Guid::from_random([record.sender; 16]);
        SurveyedMessage { position: message.position, key: record.key, sender, is_ordered: record.is_transactional }
    }

    fn publish(&mut self, message: &QueuedMessage<()>, env: &mut Environment) {
        let position = message.position;
        if self.queued(position, env).time_left == Some(Duration::ZERO) {
            return self.set_aside(position, env);
        }
        self.check_is_idle(position);
        assert!(message.is_repeat || !self.rows[&position].has_copy, "an unmarked repeat");
        assert!(self.channel.len() < self.settings.max_in_flight, "the window is exceeded");
        let answer = (self.outlet != Outlet::Open).then(|| Err(DeliveryError::interrupted("channel closed")));
        self.channel.push_back(Publish { position, due: env.within(40), answer });
        self.machine.handle(env.now, Event::Published(position, SIZE));
    }

    fn set_aside(&mut self, position: Position, env: &mut Environment) {
        self.check_is_idle(position);
        if self.is_diskless() {
            return self.diverted.push(position);
        }
        let outcome = if env.dead_letters_are_full {
            self.set_aside_failed(env)
        } else {
            env.audit.record(self.rows[&position].id, Fate::DeadLetter);
            self.delete(position, env);
            SetAsideOutcome::Moved
        };
        self.machine.handle(env.now, Event::Finished(position, outcome));
    }

    fn set_aside_failed(&mut self, env: &Environment) -> SetAsideOutcome {
        self.excuse(env.now + Duration::from_secs(5));
        SetAsideOutcome::Failed(connector_api::Fault::unclassified("no space"))
    }

    fn remove(&mut self, position: Position, env: &mut Environment) {
        self.attempts.finished += 1;
        self.removals.insert(position, env.within(300));
        // A route that makes progress may leave an expired message until it reaches the head of the queue.
        self.excuse(env.now);
    }

    fn delete(&mut self, position: Position, env: &mut Environment) {
        let row = self.rows.remove(&position).expect("removed once");
        env.audit.messages[row.id].is_acknowledged = true;
    }

    fn excuse(&mut self, until: Moment) {
        self.excused_until = self.excused_until.max(until);
    }

    fn check_is_idle(&self, position: Position) {
        let is_in_flight = self.channel.iter().any(|it| it.position == position) || self.diverted.contains(&position);
        assert!(!is_in_flight && !self.removals.contains_key(&position), "{position} is handled twice");
        assert!(self.lock.is_none(), "{position} is handled without the lock");
    }

    pub(super) fn check_expiry(&self, env: &Environment) {
        for row in self.rows.values() {
            if let Some(expires) = env.audit.messages[row.id].expires {
                let late = env.now.saturating_since(expires.max(row.busy_at).max(self.excused_until));
                assert!(late <= EXPIRY_DELAY, "{row:?} is {late:?} overdue");
            }
        }
    }
}
