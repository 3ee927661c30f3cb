//! Seeded simulations that drive the bridge's state machines in virtual time.

mod balance;
mod pulling;
mod to_amqp;
mod to_msmq;
