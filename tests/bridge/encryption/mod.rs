//! Signing and encryption by the bridge, for MSMQ machines and for AMQP consumers. The tests use an in-memory broker
//! and the keys of the test vectors.

mod command;
mod every_path;
mod fixture;
mod jose;
mod outgoing;
mod plaintext;
mod reencryption;
mod senders;
mod signing;
mod site;
mod transparent;

use test_support::wait::{eventually, pass, until};
