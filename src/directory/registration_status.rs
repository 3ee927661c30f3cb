//! Compares the bridge's own GUIDs with those registered in a directory.

use msmq::wire::Guid;

use super::{Machine, PathName, Queue};

/// Whether one of the bridge's own objects is registered in an external directory with the expected GUID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RegistrationStatus {
    /// The object is registered with the bridge's GUID for it.
    Agrees,
    /// The object is registered with this other GUID.
    Differs(Guid),
    /// The object is absent or hidden from the login; Active Directory does not distinguish the two.
    Missing,
}

impl RegistrationStatus {
    /// Compares a public queue's directory entry with its local GUID, `ours`.
    pub(crate) fn of_queue(found: Option<&Queue>, ours: Guid) -> Self {
        match found {
            None => Self::Missing,
            Some(queue) => queue.guid.map_or(Self::Agrees, |guid| Self::of(guid, ours)),
        }
    }

    /// Compares the queue manager's directory entry with its local GUID, `ours`.
    pub(crate) fn of_manager(found: Option<&Machine>, ours: Guid) -> Self {
        found.map_or(Self::Missing, |machine| Self::of(machine.guid, ours))
    }

    fn of(guid: Guid, ours: Guid) -> Self {
        if guid == ours { Self::Agrees } else { Self::Differs(guid) }
    }

    /// Describes the problem with the queue `path` and its remedy, if there is one.
    pub(crate) fn complaint_of_queue(self, path: &PathName, ours: Guid) -> Option<String> {
        match self {
            Self::Agrees => None,
            Self::Differs(guid) => Some(format!(
                "the directory has queue {path} as PUBLIC={guid}, but the bridge has it as PUBLIC={ours}, so \
                 messages from senders that look it up are refused; write guid = \"{guid}\" into [from] of the \
                 route"
            )),
            Self::Missing => Some(format!(
                "the directory has no queue {path}, or hides it from this login: no directory access list \
                 applies, so only the route's senders setting restricts who may send; if the bridge has seen the \
                 queue there before, messages are held instead. Register it with mqbridge directory register, \
                 let the login read it, or write in_directory = false into [from] of the route if it should have \
                 no directory object"
            )),
        }
    }

    /// Describes the problem with the queue manager `name` and its remedy, if there is one. A missing entry is not a
    /// problem, because senders do not need it.
    pub(crate) fn complaint_of_manager(self, name: &str, ours: Guid) -> Option<String> {
        match self {
            Self::Agrees | Self::Missing => None,
            Self::Differs(guid) => Some(format!(
                "the directory has queue manager {name} as {guid}, but this bridge is {ours}, so messages from \
                 senders that look it up are refused; stop the bridge and run mqbridge init --id {guid}"
            )),
        }
    }
}
