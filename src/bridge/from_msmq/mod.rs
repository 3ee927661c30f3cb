//! The way from MSMQ to a broker: `receiving` or `pulling` stores a message, and `publishing` takes it from the store.

pub(crate) mod publishing;
pub(crate) mod pulling;
pub(crate) mod receiving;
