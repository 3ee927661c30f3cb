//! The whole bridge, as a process, between real peers: the native protocol on one side, RabbitMQ on the other.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stderr,
    clippy::disallowed_methods,
    missing_docs,
    reason = "tests fail by panicking, run in real time and report what they saw"
)]

mod abuse;
mod admission;
mod amqp10;
mod backup;
mod bodies;
mod broker;
mod captured;
mod chaos;
mod commands;
mod copies;
mod credentials;
mod foreign_computers;
mod forms;
mod frameworks;
mod full_disk;
mod full_queue;
#[path = "../support/json_table.rs"]
mod json_table;
#[path = "../support/kept.rs"]
mod kept;
mod kubernetes;
mod machine;
mod operating;
mod page;
#[path = "../support/patience.rs"]
mod patience;
#[path = "../support/machine.rs"]
mod peer;
mod pilot;
mod prefetch;
#[path = "../support/process.rs"]
mod process;
#[path = "../support/projected.rs"]
mod projected;
mod read_only;
#[path = "../support/receiver/mod.rs"]
mod receiver;
mod refusal_exchange;
mod relay;
mod reload;
mod replies;
mod round_trip;
mod secrets;
mod security_advice;
#[path = "../support/dialed_sender.rs"]
mod sender;
mod signatures;
mod source;
mod standstill;
mod storm;
mod strangers;
mod upgrade;
mod volume;
