//! The main paths of the program, end to end on one real RabbitMQ. Every run has these; the target `e2e` has the rest.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod crash_recovery;
mod deadlines;
mod delivery_mode;
mod expiry;
#[path = "../harness/mod.rs"]
mod harness;
mod key_change;
#[cfg(not(any(feature = "amqp10", feature = "kerberos")))]
mod lean_build;
mod many_routes;
mod readability;
mod round_trip;
mod security_modes;
mod transactions;

use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};

use mqbridge::internals::security::PrivateKey;
use testkit::{BrokerOptions, PrivateBroker, TestkitError};

use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::setup::Setup;

/// Returns the running broker. The tests take turns, because one of them kills it.
fn broker() -> MutexGuard<'static, PrivateBroker> {
    static BROKER: LazyLock<Result<Mutex<PrivateBroker>, TestkitError>> =
        LazyLock::new(|| PrivateBroker::new(BrokerOptions::default()).map(Mutex::new));
    let broker = BROKER.as_ref().unwrap_or_else(|error| panic!("{error}"));
    let broker = broker.lock().unwrap_or_else(PoisonError::into_inner);
    broker.start().unwrap();
    broker
}

/// Starts the machine `win01`, and adds it to the directory with this key.
fn machine_with_key(setup: &Setup, key: &PrivateKey) -> BlockingMachine {
    let machine = BlockingMachine::known_to(setup, "win01");
    setup.write("win01.pub", key.public().to_pem().unwrap());
    let directory = std::fs::read_to_string(setup.path().join("directory.toml")).unwrap();
    setup.write("directory.toml", directory + "key_files = ['win01.pub']\n");
    machine
}
