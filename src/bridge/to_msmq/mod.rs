//! The way from a broker to MSMQ: `consuming` stores what `preparing` makes of a delivery, and `sending` takes it from
//! the store. `tracking::deliveries` then acknowledges the delivery.

pub(crate) mod consuming;
pub(crate) mod preparing;
pub(crate) mod sending;
