//! A route's file.

pub(super) mod admissibility;
pub(super) mod amqp_target;
pub(super) mod body;
pub(super) mod conflicts;
pub(super) mod draft;
pub(super) mod framework;
pub(super) mod ledger;
pub(super) mod msmq_source;
pub(super) mod on_failure;
pub(super) mod priority;
pub(super) mod properties;
pub(super) mod pull;
pub(super) mod replies;
pub(super) mod resolved;
pub(super) mod return_route;
pub(super) mod route;
pub(super) mod senders;
pub(super) mod shared;
pub(super) mod signing;
pub(super) mod strength;
pub(super) mod target;
pub(super) mod topology;
