//! The way from a broker to MSMQ: `consuming` stores a message, and `sending` takes it from the store.

pub(crate) mod consuming;
pub(crate) mod sending;
