//! The queues that no route owns, and removal from any queue.

pub(super) mod dead_letters;
pub(super) mod outgoing;
pub(super) mod refused;
pub(super) mod removals;
pub(super) mod system;
