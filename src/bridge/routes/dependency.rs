//! What a session's messages can wait for. It tells which problem explains why the session has failed.

use crate::store::QueueId;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Dependency {
    /// The route that has this queue.
    Route(QueueId),
    Directory,
}

impl Dependency {
    /// Returns its number in [`TurnedAway::dependencies`](msmq::net::TurnedAway::dependencies).
    pub(crate) fn number(self) -> u32 {
        match self {
            Self::Route(queue) => queue.number(),
            Self::Directory => u32::MAX,
        }
    }
}
