//! Publishes stored messages to the broker, and removes them from the store once they are confirmed.

mod bursts;
pub(crate) mod dry_run;
pub(crate) mod forwarder;
pub(crate) mod in_flight;
pub(crate) mod late_admission;
pub(crate) mod machine;
pub(crate) mod overdue;
pub(crate) mod preparation;
mod reading;
mod refusal_exchange;
pub(crate) mod reply_attempts;
pub(crate) mod set_aside;
