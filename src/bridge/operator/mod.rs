//! What an operator sees and does. No stage depends on it.

pub(crate) mod explain;
pub(crate) mod queue_admin;
pub(crate) mod review;
pub(crate) mod status;
