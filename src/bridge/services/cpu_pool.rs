use std::num::NonZeroUsize;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A pool for CPU-bound work: RSA, hashing and encrypting large bodies, and inspecting messages for operators. Jobs
/// run in FIFO order. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct CpuPool(Arc<Semaphore>);

impl CpuPool {
    /// Creates a pool that leaves one CPU free, for work that any MSMQ sender can cause.
    pub(crate) fn all_but_one() -> Self {
        Self::new(cpus().saturating_sub(1))
    }

    /// Creates a pool with all CPUs.
    pub(crate) fn all() -> Self {
        Self::new(cpus())
    }

    /// Creates a pool that runs `count` jobs at once, and at least one.
    pub(crate) fn new(count: usize) -> Self {
        Self(Arc::new(Semaphore::new(count.max(1))))
    }

    /// Waits for a permit, then runs `work` on a blocking thread. Returns `None` if it panicked.
    pub(crate) async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let permit = self.permit().await;
        // The job owns the permit, because it keeps running if the caller is cancelled.
        tokio::task::spawn_blocking(move || with(permit, work)).await.ok()
    }

    /// Blocks until a permit is free, then runs `work` on the current thread.
    pub(crate) fn run_here<T>(&self, work: impl FnOnce() -> T) -> T {
        with(futures_executor::block_on(self.permit()), work)
    }

    /// Acquires a permit. `None` would mean a closed semaphore, which cannot happen.
    async fn permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.0).acquire_owned().await.ok()
    }

    /// Blocks the pool until the returned guard is dropped.
    #[cfg(test)]
    pub(crate) async fn stop(&self) -> impl Drop + use<> {
        let all = u32::try_from(self.0.available_permits()).unwrap_or(1);
        Arc::clone(&self.0).acquire_many_owned(all).await.ok().into_iter().collect::<Vec<_>>()
    }
}

fn cpus() -> usize {
    std::thread::available_parallelism().map_or(1, NonZeroUsize::get)
}

fn with<T>(permit: Option<OwnedSemaphorePermit>, work: impl FnOnce() -> T) -> T {
    let done = work();
    drop(permit);
    done
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use futures_util::FutureExt;

    use super::*;

    const TIMEOUT: Duration = Duration::from_mins(1);

    #[tokio::test]
    async fn a_job_keeps_its_permit_when_the_caller_is_cancelled() {
        let cpu_pool = CpuPool::new(1);
        let (begun, has_begun) = tokio::sync::oneshot::channel();
        let (end, ending) = mpsc::channel();
        let requester = tokio::spawn({
            let cpu_pool = cpu_pool.clone();
            async move {
                let work = move || {
                    begun.send(()).unwrap();
                    ending.recv_timeout(TIMEOUT).unwrap();
                };
                cpu_pool.run(work).await
            }
        });
        has_begun.await.unwrap();
        requester.abort();
        assert!(requester.await.unwrap_err().is_cancelled());
        assert!(cpu_pool.permit().now_or_never().is_none(), "it still works");
        end.send(()).unwrap();
        assert_eq!(cpu_pool.run(|| 1).await, Some(1));
    }
}
