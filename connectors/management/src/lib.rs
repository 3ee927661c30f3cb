//! Reads what AMQP does not show, from RabbitMQ's management API: bindings, policies and consumers.
//!
//! [`Client::read`] returns the [`Topology`] of one virtual host, and [`Topology::reach`] follows routing keys through
//! it. Nothing here changes the broker.

mod client;
mod dead_letters;
mod error;
mod key_index;
mod queue;
mod reach;
mod responses;
mod topic;
mod topology;

pub use self::client::{ApiUrl, Client, Login};
pub use self::dead_letters::RestingPlace;
pub use self::error::{ReadError, UrlError};
pub use self::key_index::KeyIndex;
pub use self::queue::Queue;
pub use self::reach::Reach;
pub use self::topic::Keys;
pub use self::topology::Topology;
