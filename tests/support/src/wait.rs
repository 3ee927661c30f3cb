//! Waits and measurements that also work on a busy machine.

use std::time::{Duration, Instant};
use std::{fs, io};

use connector_api::memory::MemoryBroker;

/// Much longer than any operation takes, even a shutdown (30 s), so that tests also pass on a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// Polls until `ask` returns a value. Panics after the timeout.
pub async fn eventually<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        let asked = Instant::now();
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(began.elapsed() < TIMEOUT, "not in {TIMEOUT:?}: {what}");
        // A bridge often shares this thread, which gets only a few percent of a busy processor. So a long wait asks a
        // costly question less often.
        let pause = (asked.elapsed() * 100).min(began.elapsed() / 10);
        tokio::time::sleep(pause.clamp(Duration::from_millis(10), Duration::from_secs(1))).await;
    }
}

/// Polls until the condition holds. Panics after the timeout.
pub async fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    eventually(what, || is_so().then_some(())).await;
}

/// Waits until `count` further deliveries of a queue have been rejected, at once or one by one.
pub async fn rejections(broker: &MemoryBroker, queue: &str, count: usize) {
    let mut rejected = 0;
    until("the rejections", || {
        rejected += broker.refused(queue).len();
        rejected == count
    })
    .await;
}

/// Returns whether a thread of a process waits for the real disk. A disk that a test has hung only sleeps.
pub fn waits_for_disk(pid: u32) -> bool {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let mut lines = threads.flat_map(|thread| fs::read_to_string(thread.path().join("stat")));
    lines.any(|line| line.rsplit_once(") ").is_some_and(|(_, state)| state.starts_with('D')))
}

/// Advances this runtime's clock, and lets the tasks that become due run. It first lets writes finish, because a bridge
/// would take one that spans the jump for a hung disk.
#[cfg(feature = "virtual-time")]
pub async fn pass(time: Duration) {
    tokio::time::pause();
    let deadline = Instant::now() + TIMEOUT;
    while waits_for_disk(std::process::id()) {
        assert!(Instant::now() < deadline, "the disk does not come to rest");
        // An asynchronous sleep would advance the paused clock.
        std::thread::sleep(Duration::from_millis(1));
    }
    tokio::time::advance(time).await;
    tokio::time::resume();
    tokio::time::sleep(Duration::from_millis(20)).await;
}

/// Repeats a socket read that a signal has interrupted. Linux does not restart a read with a timeout, and the exit of a
/// child process of any test can interrupt it.
pub fn retry_interrupted<T>(mut read: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match read() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

/// Returns the median of several measurements. Unlike a single one, it is not spoiled by a stall of a busy machine; unlike
/// the minimum, it shows a delay that occurs most of the time.
pub fn median(measurements: &[Duration]) -> Duration {
    let mut sorted = measurements.to_vec();
    sorted.sort_unstable();
    sorted[sorted.len() / 2]
}
