//! Keeps a busy task from starving the others.
//!
//! A task that wakes another one puts it into its own worker's LIFO slot, from which tokio's idle workers cannot steal.
//! The woken task then waits until the first one suspends. Tokio forces that after 128 operations on its channels and
//! sockets, but it counts neither the size of a message nor the channels of other libraries.

/// The bytes that count as one operation, so that a task suspends at least once for each MiB.
const BYTES_PER_OPERATION: usize = 8 << 10;

/// Charges the handling of `bytes` to the task's budget, and suspends whenever that is used up.
pub(crate) async fn charge(bytes: usize) {
    for _ in 0..=bytes / BYTES_PER_OPERATION {
        tokio::task::coop::consume_budget().await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    /// Returns how many messages a worker handles before a task that it has woken runs, up to 1,000.
    async fn handled_first(size: usize) -> usize {
        let busy = async move {
            let has_run = Arc::new(AtomicBool::new(false));
            let flag = Arc::clone(&has_run);
            tokio::spawn(async move { flag.store(true, Ordering::SeqCst) });
            let mut handled = 0;
            while handled < 1000 && !has_run.load(Ordering::SeqCst) {
                charge(size).await;
                handled += 1;
            }
            handled
        };
        tokio::spawn(busy).await.unwrap()
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_woken_task_waits_for_one_large_message_or_a_burst_of_small_ones() {
        assert_eq!(handled_first(1 << 20).await, 1);
        let small = handled_first(0).await;
        assert!((64..=256).contains(&small), "{small}");
    }
}
