//! A model of a bridge's store and forwarder. `simulation::to_amqp` tests the real forwarder.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use msmq::Moment;
use rand::RngExt;

use super::Environment;
use super::audit::Id;
use crate::bridge::from_msmq::pulling::machine::Ticket;
use crate::bridge::simulation::balance::Place;
use crate::config::Acknowledge;

/// This many set-aside messages fill the route's quota.
const QUOTA: usize = 8;

/// A bridge's connection to the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Link {
    Up,
    /// The connection seems to be up, but nothing passes.
    Stalled,
    Down,
}

struct Row {
    id: Id,
    since: Moment,
    is_on_disk: bool,
    is_marked: bool,
    is_published: bool,
    /// The receives that wait until the message is safe.
    waiters: Vec<Ticket>,
}

pub(super) struct Store {
    pub(super) link: Link,
    pub(super) is_full: bool,
    pub(super) settlements: Vec<(Ticket, Result<(), String>)>,
    mode: Acknowledge,
    rows: VecDeque<Row>,
    /// Refused messages: in a sub-queue, or behind the exchange of a "confirmed" route.
    set_aside: BTreeSet<Id>,
    history: BTreeSet<Id>,
    /// The part of the history that a crash loses.
    unwritten_history: BTreeSet<Id>,
    is_stream_broken: bool,
}

impl Store {
    pub(super) const fn new(mode: Acknowledge) -> Self {
        Self {
            link: Link::Up,
            is_full: false,
            settlements: Vec::new(),
            mode,
            rows: VecDeque::new(),
            set_aside: BTreeSet::new(),
            history: BTreeSet::new(),
            unwritten_history: BTreeSet::new(),
            is_stream_broken: false,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns where a message is, if it would survive a crash.
    pub(super) fn find(&self, id: Id) -> Option<Place> {
        let is_waiting = self.rows.iter().any(|row| row.id == id && row.is_on_disk);
        if is_waiting { Some(Place::Waiting) } else { self.set_aside.contains(&id).then_some(Place::Kept) }
    }

    pub(super) fn purge_set_aside(&mut self, env: &mut Environment) {
        env.audit.purged.append(&mut self.set_aside);
    }

    pub(super) const fn restart_stream(&mut self) {
        self.is_stream_broken = false;
    }

    pub(super) fn offer(&mut self, ticket: Ticket, id: Id, is_marked: bool, now: Moment) {
        let is_full = self.is_full || self.set_aside.len() >= QUOTA;
        self.is_stream_broken |= is_full && self.mode != Acknowledge::Confirmed;
        if self.is_stream_broken {
            self.settlements.push((ticket, Err("full".to_owned())));
        } else if self.history.contains(&id) || self.unwritten_history.contains(&id) {
            self.settlements.push((ticket, Ok(())));
        } else if let Some(original) = self.rows.iter_mut().find(|row| row.id == id) {
            original.waiters.push(ticket);
        } else {
            let waiters = vec![ticket];
            self.rows.push_back(Row { id, since: now, is_on_disk: false, is_marked, is_published: false, waiters });
        }
    }

    /// The route restarts, and its new machine knows no tickets.
    pub(super) fn drop_waiters(&mut self) {
        self.settlements.clear();
        self.rows.iter_mut().for_each(|row| row.waiters.clear());
        self.restart_stream();
    }

    pub(super) fn crash(&mut self) {
        self.drop_waiters();
        self.unwritten_history.clear();
        self.rows.retain(|row| row.is_on_disk);
        self.lose_confirms();
    }

    fn lose_confirms(&mut self) {
        for row in &mut self.rows {
            row.is_marked |= std::mem::take(&mut row.is_published);
        }
    }

    pub(super) fn step(&mut self, env: &mut Environment) {
        self.write(env);
        match self.link {
            Link::Up => self.forward(env),
            Link::Stalled => {}
            Link::Down => self.lose_confirms(),
        }
    }

    fn write(&mut self, env: &mut Environment) {
        if env.random.random_ratio(1, 20) {
            self.history.append(&mut self.unwritten_history);
        }
        let delay = match self.mode {
            Acknowledge::Stored => Duration::ZERO,
            Acknowledge::Safe => Duration::from_millis(100),
            Acknowledge::Confirmed => return,
        };
        for row in self.rows.iter_mut().filter(|row| !row.is_on_disk && row.since + delay <= env.now) {
            row.is_on_disk = true;
            self.history.insert(row.id);
            self.settlements.extend(row.waiters.drain(..).map(|ticket| (ticket, Ok(()))));
        }
    }

    fn forward(&mut self, env: &mut Environment) {
        // The broker confirms in any order.
        for row in std::mem::take(&mut self.rows) {
            let is_refused = env.audit.is_refused(row.id);
            if (row.is_published || is_refused) && env.random.random_ratio(1, 3) {
                self.set_aside.extend(is_refused.then_some(row.id));
                self.unwritten_history.insert(row.id);
                self.settlements.extend(row.waiters.into_iter().map(|ticket| (ticket, Ok(()))));
            } else {
                self.rows.push_back(row);
            }
        }
        for row in self.rows.iter_mut().filter(|row| !row.is_published).take(env.random.random_range(0..4)) {
            if !env.audit.is_refused(row.id) {
                row.is_published = true;
                env.audit.arrived(row.id, row.is_marked);
            }
        }
    }
}
