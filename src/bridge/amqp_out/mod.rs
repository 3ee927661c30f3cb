//! A stored message goes to the foreign system, and leaves the store when that has it.

pub(super) mod forwarder;
pub(super) mod in_flight;
pub(super) mod machine;
pub(super) mod overdue;
mod preparation;
mod reading;
mod refusal_exchange;
pub(super) mod set_aside;
