//! Seeded simulations that drive the bridge's state machines in virtual time.

mod balance;
mod pulling;
mod to_amqp;
mod to_msmq;

/// Returns `count` seeds from 0, unless `cargo xtask soak` requests others.
fn seeds(count: u64) -> std::ops::Range<u64> {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = number("MQBRIDGE_FIRST_SEED", 0);
    first..first + number("MQBRIDGE_SEEDS", count)
}
