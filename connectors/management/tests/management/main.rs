//! The client against a real RabbitMQ.
#![cfg(test)]

mod client;
mod rabbitmq;
