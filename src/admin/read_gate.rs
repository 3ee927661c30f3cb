//! Runs disk reads one at a time and off the event loop, so that a stuck disk blocks only those requests, not sessions
//! or the watchdog.

use std::sync::Arc;

use tokio::sync::Semaphore;
use tokio::task::{JoinError, spawn_blocking};

/// A gate that runs one blocking read at a time. Clones share the gate.
#[derive(Clone, Debug)]
pub(super) struct BlockingReadGate(Arc<Semaphore>);

impl BlockingReadGate {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(1)))
    }

    /// Runs `what` on a blocking thread. If the future is dropped while it waits for the gate, nothing runs.
    ///
    /// # Errors
    /// Fails if `what` panics.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        what: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        // The semaphore is never closed. The read holds the permit until it ends, even if the caller is gone.
        let permit = Arc::clone(&self.0).acquire_owned().await;
        let read = spawn_blocking(move || {
            let found = what();
            drop(permit);
            found
        });
        read.await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    const TIMEOUT: Duration = Duration::from_mins(1);

    #[tokio::test]
    async fn reads_are_serialized_without_blocking_the_event_loop() {
        let turn = BlockingReadGate::new();
        let (begun, has_begun) = tokio::sync::oneshot::channel();
        let (disk, answer) = mpsc::channel();
        let first = tokio::spawn({
            let turn = turn.clone();
            async move {
                let slow = move || {
                    begun.send(()).unwrap();
                    answer.recv_timeout(TIMEOUT).unwrap()
                };
                turn.read(slow).await.unwrap()
            }
        });
        has_begun.await.unwrap();
        let second = tokio::spawn(async move { turn.read(|| "second").await.unwrap() });
        tokio::task::yield_now().await;
        assert!(!first.is_finished() && !second.is_finished());
        // This test is single-threaded, so reaching this line proves that the read does not block the event loop.
        disk.send("first").unwrap();
        assert_eq!((first.await.unwrap(), second.await.unwrap()), ("first", "second"));
    }
}
