//! The connector against RabbitMQ and Qpid Proton. `cargo xtask test` skips the module of a missing broker by its name.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod client;
mod message_form_on_proton;
mod message_form_on_rabbitmq4;
mod on_proton;
mod on_rabbitmq4;
mod proxied_broker;
