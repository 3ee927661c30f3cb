//! Consumes deliveries from a broker and stores them for their destinations.
//!
//! `gate` decides when a route takes messages, `consumer` what one channel does with them, and `task` does their I/O.
//! `sharing` is only for a route with a ledger.

pub(crate) mod consumer;
pub(crate) mod gate;
pub(crate) mod sharing;
pub(crate) mod task;

use connector_api::{Fault, InletError};

/// Returns the fault of an inlet or a ledger. Their addresses come from the configuration, so it quotes no message.
fn broker_fault(InletError(fault): &InletError) -> Fault {
    fault.clone().without_content()
}
