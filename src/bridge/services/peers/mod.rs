//! Other MSMQ machines: their addresses, and sessions with them.

pub(crate) mod addressing;
pub(crate) mod connections;
#[cfg(test)]
pub(crate) mod fake_dns;
pub(crate) mod locator;
pub(crate) mod moves;
pub(crate) mod network;
pub(crate) mod order_queue;
pub(crate) mod pulled_machines;
pub(crate) mod reachability;
pub(crate) mod return_addresses;

#[cfg(not(test))]
use msmq::net::resolve;

#[cfg(test)]
use self::fake_dns::resolve;
