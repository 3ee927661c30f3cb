//! What the bridge owes for a message or remembers of it, between the stages.

pub(crate) mod acks;
pub(crate) mod deliveries;
pub(crate) mod ids;
pub(crate) mod queues;
pub(crate) mod requests;
