//! The administrative interfaces of a running bridge: the control socket, the HTTP port with its status page, and the
//! reload report.

pub mod client;
pub mod http;
pub mod page;
pub(crate) mod pin;
pub mod queues;
mod read_gate;
pub mod reload;
pub(crate) mod request;
pub mod socket;
pub(crate) mod tap;
