//! Waiting for what is going to happen.

use std::time::{Duration, Instant};

/// Much longer than anything takes: the machine may do other things first.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// Asks again and again until there is an answer.
pub async fn eventually<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(Instant::now() < deadline, "not in {PATIENCE:?}: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Asks again and again until it is so.
pub async fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    eventually(what, || is_so().then_some(())).await;
}

/// Lets time pass for the tasks of this thread. What is due by then has its turn.
pub async fn pass(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
    tokio::time::sleep(Duration::from_millis(20)).await;
}

/// Returns the median of several measurements. Unlike a single one, it is not spoiled by a stall of a busy machine; unlike
/// the minimum, it shows a delay that occurs most of the time.
pub fn median(measurements: &[Duration]) -> Duration {
    let mut sorted = measurements.to_vec();
    sorted.sort_unstable();
    sorted[sorted.len() / 2]
}
