//! Seeded simulations that drive the bridge's state machines in virtual time.

mod to_amqp;
mod to_msmq;
