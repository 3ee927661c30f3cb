//! One bridge: the real state machine, with a model of its connection. Checks that only safe messages are deleted.

use std::collections::BTreeMap;
use std::time::Duration;

use msmq::Moment;
use rand::seq::IndexedRandom;
use test_support::remote_read::{Access, Ack, Handle, Share};

use super::audit::Id;
use super::store::{Link, Store};
use super::{Environment, QUEUE};
use crate::bridge::from_msmq::pulling::machine::{Action, PullMachine, Settings, Ticket};
use crate::config::Acknowledge;

const RETRY_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    Cut,
    Crash,
}

enum Call {
    /// On its way to Windows, or waiting there until the given time.
    Sent(Action, Moment),
    Answered(Answer),
}

enum Answer {
    Opened,
    NotOpened,
    Message(Ticket, Id),
    Empty,
    Done,
    Failed,
}

pub(super) struct Node {
    pub(super) store: Store,
    /// The name that the route opens.
    pub(super) queue: &'static str,
    settings: Settings,
    machine: PullMachine,
    handle: Option<Handle>,
    call: Option<Call>,
    locks: BTreeMap<Ticket, Id>,
    frozen_until: Moment,
}

impl Node {
    pub(super) fn new(mode: Acknowledge, prefetch: usize) -> Self {
        let yields_queue = mode == Acknowledge::Confirmed;
        let settings = Settings { prefetch, exclusive: true, yields_queue, retry_interval: RETRY_INTERVAL };
        Self {
            store: Store::new(mode),
            queue: QUEUE,
            settings,
            machine: PullMachine::new(settings, Moment::ZERO),
            handle: None,
            call: None,
            locks: BTreeMap::new(),
            frozen_until: Moment::ZERO,
        }
    }

    /// Stops the route for a reload.
    pub(super) fn stop(&mut self, now: Moment) {
        self.machine.stop(now + Duration::from_secs(2));
    }

    /// Suspends the process, so that its locks may expire.
    pub(super) const fn freeze(&mut self, until: Moment) {
        self.frozen_until = until;
    }

    pub(super) fn fail(&mut self, failure: Failure, env: &mut Environment) {
        // Windows notices a closed socket at once, and a power cut only after the locks have expired.
        let delay = Duration::from_secs(*[0, 10, 90].choose(&mut env.random).unwrap());
        env.lost_handles.extend(self.handle.take().map(|handle| (handle, env.now + delay)));
        self.call = None;
        self.locks.clear();
        self.machine.disconnected(env.now);
        self.store.restart_stream();
        if failure == Failure::Crash {
            self.store.crash();
            self.machine = PullMachine::new(self.settings, env.now);
        }
    }

    pub(super) fn step(&mut self, env: &mut Environment) {
        let is_running = self.frozen_until <= env.now;
        if is_running {
            self.store.step(env);
        }
        match self.call.take() {
            Some(Call::Sent(action, until)) => self.deliver(action, until, env),
            Some(Call::Answered(answer)) if is_running => self.on_answer(&answer, env),
            call => self.call = call,
        }
        while is_running && self.call.is_none() && self.poll(env) {}
    }

    /// Returns whether the machine had an action.
    fn poll(&mut self, env: &mut Environment) -> bool {
        for (ticket, outcome) in self.store.settlements.drain(..) {
            self.machine.settled(ticket, outcome);
        }
        self.machine.set_can_take(env.now, self.store.link != Link::Down);
        match self.machine.poll(env.now) {
            None => return false,
            Some(Action::Unwind { .. }) => self.store.restart_stream(),
            Some(Action::Exit) => {
                assert!(self.handle.is_none() && self.locks.is_empty(), "the route left its queue open");
                self.store.drop_waiters();
                self.machine = PullMachine::new(self.settings, env.now);
            }
            Some(action @ Action::Start { wait, .. }) => self.call = Some(Call::Sent(action, env.now + wait)),
            Some(action) => self.call = Some(Call::Sent(action, env.now)),
        }
        true
    }

    fn deliver(&mut self, action: Action, until: Moment, env: &mut Environment) {
        let is_empty = |handle| env.windows.peek(handle, env.now.since_start()) == Ok(None);
        if env.now < until && self.handle.is_some_and(is_empty) {
            self.call = Some(Call::Sent(action, until));
            return;
        }
        let planned = env.planned.filter(|(point, _)| point / 2 == env.calls);
        env.calls += 1;
        if planned.is_none_or(|(point, _)| point % 2 == 1) {
            self.call = Some(Call::Answered(self.execute(&action, env)));
        }
        if let Some((_, failure)) = planned {
            env.hit = Some(name(&action));
            self.fail(failure, env);
        }
    }

    fn execute(&mut self, action: &Action, env: &mut Environment) -> Answer {
        let (windows, now) = (&mut env.windows, env.now.since_start());
        let Some(handle) = self.handle else {
            assert_eq!(*action, Action::Open);
            self.handle = windows.open(self.queue, Access::Receive, Share::Exclusive).ok();
            return if self.handle.is_some() { Answer::Opened } else { Answer::NotOpened };
        };
        let (ticket, ack) = match *action {
            Action::Start { ticket, .. } => {
                let Some(message) = windows.start_receive(handle, ticket.request_id(), now).unwrap() else {
                    return Answer::Empty;
                };
                self.locks.insert(ticket, message.lookup_id);
                assert!(self.locks.len() <= self.settings.prefetch);
                return Answer::Message(ticket, message.lookup_id);
            }
            Action::Close => {
                assert!(self.locks.is_empty(), "a closed handle keeps its locks");
                windows.close(handle).unwrap();
                self.handle = None;
                return Answer::Done;
            }
            Action::Delete(ticket) => (ticket, Ack::Delete),
            Action::GiveBack(ticket) => (ticket, Ack::GiveBack),
            _ => panic!("{action:?} with an open queue"),
        };
        let (oldest, id) = self.locks.pop_first().unwrap();
        assert_eq!(ticket, oldest, "receives end in order");
        let is_safe = env.audit.find(id).or_else(|| self.store.find(id)).is_some();
        assert!(is_safe || ack == Ack::GiveBack, "{id} was deleted before it was safe");
        let is_delete = ack == Ack::Delete;
        let Ok(()) = windows.end_receive(handle, ticket.request_id(), ack, now) else { return Answer::Failed };
        env.audit.deleted.extend(is_delete.then_some(id));
        Answer::Done
    }

    fn on_answer(&mut self, answer: &Answer, env: &mut Environment) {
        match *answer {
            Answer::Opened => self.machine.opened(),
            Answer::NotOpened => self.machine.not_opened(env.now, RETRY_INTERVAL),
            Answer::Message(..) if self.machine.is_stopping() => self.machine.declined(env.now),
            Answer::Message(ticket, id) => {
                let is_in_doubt = self.machine.received(env.now, 1000, env.audit.priority(id));
                self.store.offer(ticket, id, is_in_doubt, env.now);
            }
            Answer::Empty => self.machine.found_nothing(),
            Answer::Done => {}
            Answer::Failed => self.fail(Failure::Cut, env),
        }
    }
}

fn name(action: &Action) -> &'static str {
    match action {
        Action::Open => "open",
        Action::Start { .. } => "start",
        Action::Delete(_) => "delete",
        Action::GiveBack(_) => "give back",
        Action::Close => "close",
        Action::Unwind { .. } | Action::Exit => panic!("{action:?} is no call"),
    }
}
