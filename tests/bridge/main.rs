//! A bridge in the test process, between an in-memory broker and fake MSMQ machines.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod controlled;
mod defaults;
mod encryption;
#[path = "../harness/mod.rs"]
mod harness;
mod management;
mod metrics;
mod pulled_messages;
mod pulling;
mod queues;
mod reload;
mod remote_client;
mod to_amqp;
mod to_msmq;
mod transactional;
mod upgrade;
