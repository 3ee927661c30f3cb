//! Records the fate of every simulated message, and checks the invariants that hold across bridges.

use msmq::Moment;

use crate::bridge::simulation::balance::{Place, check_balance};

/// An index into [`Audit::messages`].
pub(super) type Id = usize;

#[derive(Debug, Default)]
pub(super) struct Record {
    pub(super) sender: u8,
    pub(super) is_transactional: bool,
    /// Stands for the routing key.
    pub(super) key: u64,
    pub(super) expires: Option<Moment>,
    pub(super) flaw: Option<InjectedFailure>,
    /// The sender has deleted its copy.
    pub(super) is_acknowledged: bool,
    /// The first final outcome recorded for the message.
    pub(super) fate: Option<Fate>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InjectedFailure {
    Unroutable,
    /// Unroutable, on a route that lets other keys go first.
    UnboundKey,
    Refused,
    /// No route has its queue, until an operator corrects the configuration and replays it.
    WrongName,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Delivered,
    DeadLetter,
    Dropped,
    /// It was refused, and the refused quota was full.
    NotKept,
    /// An operator purged the message, or restored a backup from before its arrival.
    Deleted,
}

#[derive(Debug, Default)]
pub(super) struct Audit {
    pub(super) messages: Vec<Record>,
    /// Transactional messages that arrived before an earlier one of their sender.
    pub(super) overtaking: usize,
    pub(super) reported_overtaking: usize,
}

impl Audit {
    pub(super) fn record(&mut self, id: Id, fate: Fate) {
        self.messages[id].fate.get_or_insert(fate);
    }

    pub(super) fn delivered(&mut self, id: Id, now: Moment) {
        let message = &self.messages[id];
        let is_owed = |earlier: &Record| {
            earlier.sender == message.sender
                && earlier.fate.is_none()
                && earlier.flaw != Some(InjectedFailure::UnboundKey)
                && earlier.expires.is_none_or(|at| now < at)
        };
        self.overtaking += usize::from(message.is_transactional && self.messages[..id].iter().any(is_owed));
        self.record(id, Fate::Delivered);
    }

    pub(super) fn count(&self, fate: Fate) -> usize {
        self.messages.iter().filter(|message| message.fate == Some(fate)).count()
    }

    /// Asserts the balance. `find` looks for a message in the bridges' stores.
    pub(super) fn check_accounts(&self, find: impl Fn(Id) -> Option<Place>) {
        let accepted = (0..self.messages.len()).filter(|id| self.messages[*id].is_acknowledged);
        check_balance(accepted, |id| match self.messages[id].fate {
            Some(Fate::Delivered) => Some(Place::Delivered),
            Some(Fate::DeadLetter) => Some(Place::Kept),
            Some(Fate::Dropped | Fate::NotKept | Fate::Deleted) => Some(Place::Discarded),
            None => find(id),
        });
    }
}
