//! The queues that no route owns, and removal from any queue.

pub(crate) mod dead_letters;
pub(crate) mod outgoing;
pub(crate) mod refused;
pub(crate) mod removals;
pub(crate) mod system;
