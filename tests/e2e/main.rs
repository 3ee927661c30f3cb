//! End-to-end tests of the bridge process, with MSMQ peers on one side and RabbitMQ on the other.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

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
mod first_steps;
mod foreign_computers;
mod forms;
mod frameworks;
mod full_disk;
mod full_queue;
mod kubernetes;
mod machine;
mod operating;
mod page;
mod pilot;
mod prefetch;
mod read_only;
mod refusal_exchange;
mod relay;
mod reload;
mod replies;
mod round_trip;
mod secrets;
mod security_advice;
mod signatures;
mod source;
mod standstill;
mod storm;
mod strangers;
mod tools;
mod upgrade;
mod volume;
