//! One route of a run: its messages, and the faults that can touch them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use super::case::{Action, Case, Direction, Fault, Queue, RouteCase};
use super::config::Names;
use super::message::{Kind, Lane, Machine, Message};
use super::promise::Promise;
use super::sender::Sender;
use crate::harness::broker::unique;

pub(super) struct Route {
    pub(super) case: RouteCase,
    pub(super) names: Names,
    pub(super) messages: Vec<Message>,
    pub(super) promise: Promise,
    /// The machine that sends the messages of a route from MSMQ.
    pub(super) sender: Option<Sender>,
    /// The messages that another program has consumed.
    pub(super) taken: Arc<Mutex<BTreeSet<u32>>>,
    /// The messages before this index may never arrive, for example after a purge.
    pub(super) first_awaited: usize,
    /// Otherwise all messages pass the first bridge.
    uses_all_bridges: bool,
}

impl Route {
    pub(super) fn new(case: &Case, index: usize) -> Self {
        let mut route = case.routes[index].clone();
        if route.settings.declares {
            route.queue = Queue::declared_by(route.settings);
        }
        let sender = (route.settings.direction == Direction::ToAmqp).then(|| Sender::start(index, &route));
        Self {
            names: Names(unique("swarm")),
            messages: Vec::new(),
            promise: Promise::new(case, &route),
            taken: Arc::default(),
            first_awaited: 0,
            uses_all_bridges: sender.is_none() || route.settings.is_confirmed(),
            sender,
            case: route,
        }
    }

    pub(super) fn queue(&self) -> String {
        self.names.queue(self.case.settings)
    }

    /// Returns the lanes that the route's messages use in turn.
    pub(super) fn lanes(&self) -> Vec<Lane> {
        // A quorum queue of RabbitMQ 4 prefers those above 4.
        let priorities: &[_] = if self.case.workload.has_priorities { &[Some(1), Some(6)] } else { &[None] };
        let machines = self.case.settings.target.machines();
        priorities
            .iter()
            .flat_map(|&priority| machines.iter().map(move |&machine| Lane { machine, priority }))
            .collect()
    }

    /// Returns the last message of each lane that must arrive.
    pub(super) fn awaited(&self) -> Vec<Message> {
        let taken = self.taken.lock().unwrap();
        let mut last = BTreeMap::new();
        for &message in self.messages[self.first_awaited..].iter().rev().filter(|it| it.kind == Kind::Ordinary) {
            if !last.contains_key(&message.lane) && !taken.contains(&message.number) && !self.promise.may_lose(message)
            {
                last.insert(message.lane, message);
            }
        }
        last.into_values().collect()
    }

    pub(super) fn sends_to(&self, machine: Machine) -> bool {
        self.sender.is_none() && self.case.settings.target.machines().contains(&machine)
    }

    pub(super) const fn passes(&self, host: usize) -> bool {
        host == 0 || self.uses_all_bridges
    }

    pub(super) fn is_touched_by_fault(&self, fault: Fault, host: usize) -> bool {
        match fault {
            Fault::DiskHung | Fault::DiskFull => self.passes(host),
            Fault::OtherConsumer => self.sender.is_none() && self.case.queue.has_single_active_consumer,
            _ => fault.machine().is_none_or(|machine| self.sends_to(machine)),
        }
    }

    pub(super) fn is_touched_by_action(&self, action: Action, host: usize) -> bool {
        match action {
            Action::Kill | Action::KillAndLoseDisk | Action::Stop | Action::Purge => self.passes(host),
            Action::DropWindowsLink => self.sends_to(Machine::First),
            _ => true,
        }
    }
}
