use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use lru::LruCache;
use msmq::net::Clock;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::rate_limit::{ADDRESSES, TokenBucket, TokenGrant};
use crate::bridge::services::peers::network::network;

/// Limits failed decryptions per sender address. An attacker who can submit altered copies of a body without limit, and
/// learns which ones decrypt, can recover the plaintext. Once an address has used up its failures, all its bodies wait
/// before decryption, valid ones too, so that timing reveals nothing.
#[derive(Debug)]
pub(crate) struct DecryptionThrottle {
    lines: Mutex<LruCache<IpAddr, Arc<AddressThrottle>>>,
    clock: Clock,
}

/// Failures allowed in a burst, so that a sender with a wrong key is noticed without being delayed.
const BURST: u32 = 16;
/// Interval at which an address regains one allowed failure.
const REFILL: Duration = Duration::from_secs(5);

/// The decryption attempts of one address, running and waiting.
#[derive(Debug)]
struct AddressThrottle {
    budget: Mutex<FailureBudget>,
    /// Held by the next attempt to start. The mutex is fair, so attempts start in order.
    head: tokio::sync::Mutex<()>,
    /// Wakes the holder of `head` when an attempt ends.
    ended: Notify,
}

#[derive(Debug)]
struct FailureBudget {
    failures: TokenBucket,
    /// Running attempts; never more than the remaining allowed failures.
    pending: u32,
}

/// Permission to decrypt one body. It counts as a failure when dropped, unless marked otherwise.
#[must_use = "dropping it counts as a failed attempt"]
#[derive(Debug)]
pub(crate) struct DecryptionAttempt {
    address: IpAddr,
    line: Arc<AddressThrottle>,
    clock: Clock,
    failed: bool,
}

impl DecryptionThrottle {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { lines: Mutex::new(LruCache::new(ADDRESSES)), clock }
    }

    /// Waits until a body from `address` may be decrypted. Cancel safe.
    pub(crate) async fn begin(&self, address: IpAddr) -> DecryptionAttempt {
        let line = self.line(address);
        // Do not yield if uncontended, so that the last messages of an ended session still get through.
        let head = match line.head.try_lock() {
            Ok(head) => head,
            Err(_) => line.head.lock().await,
        };
        while let Err(next) = line.try_begin(self.clock) {
            tokio::select! {
                () = line.ended.notified() => {}
                () = self.clock.sleep_until(next) => {}
            }
        }
        drop(head);
        DecryptionAttempt { address, line, clock: self.clock, failed: true }
    }

    fn line(&self, address: IpAddr) -> Arc<AddressThrottle> {
        let mut lines = self.lines.lock();
        let new = || {
            let failures = TokenBucket::full(BURST, REFILL, self.clock.now());
            let budget = Mutex::new(FailureBudget { failures, pending: 0 });
            Arc::new(AddressThrottle { budget, head: tokio::sync::Mutex::default(), ended: Notify::new() })
        };
        Arc::clone(lines.get_or_insert(network(address), new))
    }
}

impl AddressThrottle {
    /// Starts an attempt, or returns the time at which the next one is allowed.
    fn try_begin(&self, clock: Clock) -> Result<(), msmq::Moment> {
        let mut budget = self.budget.lock();
        if budget.failures.left(clock.now()) <= budget.pending {
            return Err(budget.failures.next());
        }
        budget.pending += 1;
        Ok(())
    }
}

impl DecryptionAttempt {
    /// Marks the attempt as harmless: the body decrypted, or the error reveals nothing secret.
    pub(crate) fn mark_harmless(mut self) {
        self.failed = false;
    }
}

impl Drop for DecryptionAttempt {
    fn drop(&mut self) {
        let mut budget = self.line.budget.lock();
        budget.pending = budget.pending.saturating_sub(1);
        let now = self.clock.now();
        if self.failed {
            let _ = budget.failures.take(now);
        }
        let is_news = self.failed && budget.failures.left(now) == 0 && budget.failures.take(now).is_news();
        drop(budget);
        self.line.ended.notify_one();
        if is_news {
            tracing::warn!(
                event = "bodies_slowed", address = %self.address,
                "too many message bodies from this address failed to decrypt; all its encrypted messages are \
                 now throttled"
            );
        }
    }
}

impl TokenGrant {
    const fn is_news(self) -> bool {
        matches!(self, Self::Spent { is_news: true })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> IpAddr {
        [192, 0, 2, last].into()
    }

    async fn fail(attempts: &DecryptionThrottle, address: IpAddr) {
        drop(attempts.begin(address).await);
    }

    /// Returns the duration of `work` in seconds.
    async fn seconds(attempts: &DecryptionThrottle, work: impl Future<Output = ()>) -> u64 {
        let began = attempts.clock.now();
        work.await;
        (attempts.clock.now() - began).as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_may_fail_sixteen_times_and_then_once_in_five_seconds() {
        let attempts = DecryptionThrottle::new(Clock::start());
        let many = async {
            for _ in 0..1000 {
                attempts.begin(address(1)).await.mark_harmless();
            }
            for _ in 0..16 {
                fail(&attempts, address(1)).await;
            }
        };
        assert_eq!(seconds(&attempts, many).await, 0, "what opens costs nothing");
        assert_eq!(seconds(&attempts, fail(&attempts, address(1))).await, 5);
        assert_eq!(seconds(&attempts, fail(&attempts, address(2))).await, 0, "another address has its own");
        // A valid body waits too, but does not delay the next one.
        let good = async || attempts.begin(address(1)).await.mark_harmless();
        assert_eq!(seconds(&attempts, good()).await, 5);
        assert_eq!(seconds(&attempts, good()).await, 0);
        fail(&attempts, address(1)).await;
        assert_eq!(seconds(&attempts, fail(&attempts, address(1))).await, 5);
    }

    /// The limit holds across concurrent sessions.
    #[tokio::test(start_paused = true)]
    async fn concurrent_attempts_are_limited_to_the_remaining_failure_allowance() {
        let attempts = DecryptionThrottle::new(Clock::start());
        let all = futures_util::future::join_all((0..26).map(|_| async {
            let attempt = attempts.begin(address(1)).await;
            tokio::task::yield_now().await;
            drop(attempt);
        }));
        assert_eq!(seconds(&attempts, async { drop(all.await) }).await, 50);
        // Valid bodies from a hundred sessions are not throttled.
        let all = futures_util::future::join_all((0..100).map(|_| async {
            let attempt = attempts.begin(address(2)).await;
            tokio::task::yield_now().await;
            attempt.mark_harmless();
        }));
        assert_eq!(seconds(&attempts, async { drop(all.await) }).await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_attempt_does_not_delay_others() {
        let attempts = DecryptionThrottle::new(Clock::start());
        for _ in 0..16 {
            fail(&attempts, address(1)).await;
        }
        let gone = tokio::time::timeout(Duration::from_secs(1), attempts.begin(address(1))).await;
        assert!(gone.is_err());
        assert_eq!(seconds(&attempts, fail(&attempts, address(1))).await, 4);
    }
}
