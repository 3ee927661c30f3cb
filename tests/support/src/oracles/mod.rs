//! Invariants that must hold for any input. Each fuzz target is one call into this module, and the ordinary tests replay
//! the fuzz corpora through the same functions.

pub mod bodies;
#[cfg(feature = "bridge")]
pub mod captures;
#[cfg(feature = "bridge")]
pub mod frameworks;
#[cfg(feature = "bridge")]
pub mod published;
pub mod queued_packet;
pub mod rpc;
#[cfg(feature = "bridge")]
pub mod security;
pub mod session;
#[cfg(feature = "bridge")]
pub mod store;
pub mod wire;
