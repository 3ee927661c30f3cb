//! Invariants that must hold for any input. Each fuzz target is one call into this module, and the ordinary tests replay
//! the fuzz corpora through the same functions.

pub mod bodies;
pub mod queued_packet;
pub mod rpc;
pub mod session;
pub mod wire;
