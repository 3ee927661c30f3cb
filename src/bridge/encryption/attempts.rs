use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use lru::LruCache;
use tokio::sync::Notify;

use super::allowance::{ADDRESSES, Allowance, Grant, network};
use crate::net::Clock;

/// Attempts at encrypted bodies, by the address that they come from. Whoever may try altered copies of a body as often as he
/// likes, and learns which of them open, reads it; so each address may fail only so often. When that is used up, its bodies
/// wait before anybody looks into them, good ones too: how long they take tells nothing of them.
#[derive(Debug)]
pub(crate) struct Attempts {
    lines: Mutex<LruCache<IpAddr, Arc<Line>>>,
    clock: Clock,
}

/// Failures of an address at first: a sender with a wrong key is noticed, and does not wait for the first of them.
const MOST: u32 = 16;
/// How long it takes until it may fail once more.
const REFILL: Duration = Duration::from_secs(5);

/// All bodies from an address.
#[derive(Debug)]
struct Line {
    purse: Mutex<Purse>,
    /// Held by the one whose turn is next. Given in the order of asking.
    head: tokio::sync::Mutex<()>,
    /// Wakes that one.
    ended: Notify,
}

#[derive(Debug)]
struct Purse {
    failures: Allowance,
    /// Attempts under way. There are never more than may fail.
    pending: u32,
}

/// The right to look into one body. Dropped, it counts as failed.
#[must_use = "it counts as failed"]
#[derive(Debug)]
pub(crate) struct Attempt {
    address: IpAddr,
    line: Arc<Line>,
    clock: Clock,
    failed: bool,
}

impl Attempts {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { lines: Mutex::new(LruCache::new(ADDRESSES)), clock }
    }

    /// Waits for the turn of a body from `address`. Cancel safe.
    pub(crate) async fn begin(&self, address: IpAddr) -> Attempt {
        let line = self.line(address);
        // At once when nobody stands in line: also for the last messages of a session that has ended.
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
        Attempt { address, line, clock: self.clock, failed: true }
    }

    fn line(&self, address: IpAddr) -> Arc<Line> {
        let mut lines = self.lines.lock().unwrap_or_else(PoisonError::into_inner);
        let new = || {
            let failures = Allowance::full(MOST, REFILL, self.clock.now());
            let purse = Mutex::new(Purse { failures, pending: 0 });
            Arc::new(Line { purse, head: tokio::sync::Mutex::default(), ended: Notify::new() })
        };
        Arc::clone(lines.get_or_insert(network(address), new))
    }
}

impl Line {
    /// Or when there is more.
    fn try_begin(&self, clock: Clock) -> Result<(), crate::mqqb::Moment> {
        let mut purse = self.purse.lock().unwrap_or_else(PoisonError::into_inner);
        if purse.failures.left(clock.now()) <= purse.pending {
            return Err(purse.failures.next());
        }
        purse.pending += 1;
        Ok(())
    }
}

impl Attempt {
    /// It tells nobody anything: the body opened, or something else was wrong that everybody sees.
    pub(crate) fn forgive(mut self) {
        self.failed = false;
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        let mut purse = self.line.purse.lock().unwrap_or_else(PoisonError::into_inner);
        purse.pending = purse.pending.saturating_sub(1);
        let now = self.clock.now();
        if self.failed {
            let _ = purse.failures.take(now);
        }
        let is_news = self.failed && purse.failures.left(now) == 0 && purse.failures.take(now).is_news();
        drop(purse);
        self.line.ended.notify_one();
        if is_news {
            tracing::warn!(
                event = "bodies_slowed", address = %self.address,
                "too many encrypted bodies from an address can't be opened; all from there have to wait now"
            );
        }
    }
}

impl Grant {
    const fn is_news(self) -> bool {
        matches!(self, Self::Spent { is_news: true })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn address(last: u8) -> IpAddr {
        [192, 0, 2, last].into()
    }

    async fn fail(attempts: &Attempts, address: IpAddr) {
        drop(attempts.begin(address).await);
    }

    /// How many seconds that takes.
    async fn seconds(attempts: &Attempts, work: impl Future<Output = ()>) -> u64 {
        let began = attempts.clock.now();
        work.await;
        (attempts.clock.now() - began).as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_may_fail_sixteen_times_and_then_once_in_five_seconds() {
        let attempts = Attempts::new(Clock::start());
        let many = async {
            for _ in 0..1000 {
                attempts.begin(address(1)).await.forgive();
            }
            for _ in 0..16 {
                fail(&attempts, address(1)).await;
            }
        };
        assert_eq!(seconds(&attempts, many).await, 0, "what opens costs nothing");
        assert_eq!(seconds(&attempts, fail(&attempts, address(1))).await, 5);
        assert_eq!(seconds(&attempts, fail(&attempts, address(2))).await, 0, "another address has its own");
        // A good one waits as well, and the next one does not when it was good.
        let good = async || attempts.begin(address(1)).await.forgive();
        assert_eq!(seconds(&attempts, good()).await, 5);
        assert_eq!(seconds(&attempts, good()).await, 0);
        fail(&attempts, address(1)).await;
        assert_eq!(seconds(&attempts, fail(&attempts, address(1))).await, 5);
    }

    /// However many sessions try at the same time.
    #[tokio::test(start_paused = true)]
    async fn attempts_at_once_are_no_more_than_may_fail() {
        let attempts = Attempts::new(Clock::start());
        let all = futures_util::future::join_all((0..26).map(|_| async {
            let attempt = attempts.begin(address(1)).await;
            tokio::task::yield_now().await;
            drop(attempt);
        }));
        assert_eq!(seconds(&attempts, async { drop(all.await) }).await, 50);
        // Good ones from a hundred sessions don't wait for time.
        let all = futures_util::future::join_all((0..100).map(|_| async {
            let attempt = attempts.begin(address(2)).await;
            tokio::task::yield_now().await;
            attempt.forgive();
        }));
        assert_eq!(seconds(&attempts, async { drop(all.await) }).await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn whoever_goes_away_keeps_nobody_waiting() {
        let attempts = Attempts::new(Clock::start());
        for _ in 0..16 {
            fail(&attempts, address(1)).await;
        }
        let gone = tokio::time::timeout(Duration::from_secs(1), attempts.begin(address(1))).await;
        assert!(gone.is_err());
        assert_eq!(seconds(&attempts, fail(&attempts, address(1))).await, 4);
    }
}
