//! Consumes deliveries from a broker and stores them for their destinations.
//!
//! `gate` decides when a route takes messages, `consumer` what one channel does with them, and `task` does their I/O.
//! `sharing` is only for a route with a ledger.

pub(crate) mod consumer;
pub(crate) mod gate;
pub(crate) mod sharing;
pub(crate) mod task;

use connector_api::{Connector, Fault};

/// Returns the fault behind an error of an inlet or a ledger, whose addresses come from the configuration.
fn broker_fault(connector: &dyn Connector, error: &dyn std::error::Error) -> Fault {
    connector.fault(&error.to_string()).without_content()
}
