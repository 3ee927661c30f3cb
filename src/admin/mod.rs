//! The administrative interfaces of a running bridge: the control socket, the HTTP port with its status page, and the
//! reload report.

pub(crate) mod client;
pub(crate) mod http;
pub(crate) mod page;
pub(crate) mod pin;
pub(crate) mod queues;
mod read_gate;
pub(crate) mod reload;
pub(crate) mod request;
pub(crate) mod socket;
pub(crate) mod tap;
