//! End-to-end tests of the bridge process, with MSMQ peers on one side and RabbitMQ on the other.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod added_protection;
mod admission;
mod amqp10;
mod amqp_publishers;
mod backup;
mod bad_input;
mod bodies;
mod captured;
mod chaos;
mod command_output;
mod commands;
mod converted_messages;
mod credentials;
mod dotnet;
mod drill;
mod encryption;
mod first_steps;
mod foreign_computers;
mod frameworks;
mod full_disk;
mod full_queue;
#[path = "../harness/mod.rs"]
mod harness;
mod kept_messages;
mod kubernetes;
mod management;
mod message_format;
mod msmq_crate;
mod on_scapy;
mod on_wine;
mod page;
mod pilot;
mod prefetch;
mod pulling;
mod read_only;
mod recipes;
mod refusal_exchange;
mod relay;
mod reload;
mod replies;
mod schemas;
mod security_advice;
mod shared_ledger;
mod signatures;
mod simulated_sender;
mod stalled_peers;
mod stopping;
mod swarm;
mod tapping;
mod text_readers;
mod transparent_examples;
mod upgrade;
mod volume;
