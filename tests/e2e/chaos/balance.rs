//! Checks the balances in `status --json` at the end of a run.

use std::thread::sleep;
use std::time::{Duration, Instant};

use mqbridge::internals::bridge::RouteBalance;
use serde_json::Value;

use crate::harness::process::TIMEOUT;

/// Asserts that every route's balance adds up, and that nothing was discarded: no run asks for that. The figures are
/// exact only at rest, so this asks again until the last message has been counted.
pub(super) fn assert_balanced(status: impl Fn() -> Value) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let balances: Vec<RouteBalance> = serde_json::from_value(status()["balances"].take()).unwrap();
        assert!(balances.iter().any(|it| !it.route.is_empty()), "no route has a balance: {balances:#?}");
        assert!(balances.iter().all(|it| it.discarded == 0), "messages were discarded: {balances:#?}");
        if balances.iter().all(|it| it.accepted == it.delivered + it.waiting + it.kept + it.discarded) {
            return;
        }
        assert!(Instant::now() < deadline, "a balance does not add up: {balances:#?}");
        sleep(Duration::from_millis(100));
    }
}
