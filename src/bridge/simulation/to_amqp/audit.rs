//! Records the fate of every simulated message, and checks the invariants that hold across bridges.

use crate::mqqb::Moment;

/// An index into [`Audit::messages`].
pub(super) type Id = usize;

#[derive(Debug, Default)]
pub(super) struct Record {
    pub(super) sender: u8,
    pub(super) is_transactional: bool,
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
    Refused,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Delivered,
    DeadLetter,
    Dropped,
    /// An operator purged the message, or restored a backup from before its arrival.
    Deleted,
}

#[derive(Debug, Default)]
pub(super) struct Audit {
    pub(super) messages: Vec<Record>,
    /// Transactional messages that arrived before an earlier one of their sender.
    pub(super) overtaking: usize,
}

impl Audit {
    pub(super) fn record(&mut self, id: Id, fate: Fate) {
        self.messages[id].fate.get_or_insert(fate);
    }

    pub(super) fn delivered(&mut self, id: Id, now: Moment) {
        let message = &self.messages[id];
        let is_owed = |earlier: &Record| {
            earlier.sender == message.sender && earlier.fate.is_none() && earlier.expires.is_none_or(|at| now < at)
        };
        self.overtaking += usize::from(message.is_transactional && self.messages[..id].iter().any(is_owed));
        self.record(id, Fate::Delivered);
    }

    pub(super) fn count(&self, fate: Fate) -> usize {
        self.messages.iter().filter(|message| message.fate == Some(fate)).count()
    }

    pub(super) fn check_nothing_is_lost(&self, is_queued: impl Fn(Id) -> bool) {
        for (id, message) in self.messages.iter().enumerate() {
            assert!(message.fate.is_some() || !message.is_acknowledged || is_queued(id), "lost {id}: {message:?}");
        }
    }
}
