use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::time::Duration;

use lru::LruCache;
use msmq::Moment;
use parking_lot::Mutex;

use crate::bridge::services::peers::network::network;

/// Limits the rate of RSA operations per sender address; beyond it, senders wait in the throttled queue. A normal
/// machine uses one key for minutes or hours and rarely reaches the limit. A sender with a new key in each message
/// reaches it at once, across all its sessions and whether or not its bodies decrypt.
#[derive(Debug)]
pub(crate) struct RsaRateLimiter(Mutex<LruCache<IpAddr, TokenBucket>>);

/// The result of taking a token from a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenGrant {
    Given,
    /// The bucket is empty.
    Spent {
        /// Whether this is the first refusal since the bucket was at least half full.
        is_news: bool,
    },
}

/// A token bucket that starts full and gains one token per interval.
#[derive(Debug)]
pub(crate) struct TokenBucket {
    most: u32,
    refill: Duration,
    /// Tokens left at the time `since`.
    left: u32,
    since: Moment,
    /// Whether the empty bucket has been reported.
    told: bool,
}

/// Bucket capacity per address; enough for many machines behind one address, or for a restarted one.
const BURST: u32 = 64;
/// Interval at which a bucket gains a token.
const REFILL: Duration = Duration::from_secs(1);
/// Maximum number of addresses tracked. An evicted address gets a full bucket, which gives no advantage to a sender
/// with that many addresses.
pub(crate) const ADDRESSES: NonZeroUsize = NonZeroUsize::new(4096).unwrap();

impl TokenBucket {
    pub(crate) const fn full(most: u32, refill: Duration, now: Moment) -> Self {
        Self { most, refill, left: most, since: now, told: false }
    }

    /// Refills the bucket and returns the number of tokens.
    pub(crate) fn left(&mut self, now: Moment) -> u32 {
        let whiles = now.saturating_since(self.since).as_nanos() / self.refill.as_nanos().max(1);
        let refilled = whiles.min(self.most.into()) as u32;
        self.left = (self.left + refilled).min(self.most);
        // Carry over the partial interval, unless the bucket is full.
        self.since = if self.left == self.most { now } else { self.since + self.refill * refilled };
        self.left
    }

    /// Returns when the next token is added.
    pub(crate) fn next(&self) -> Moment {
        self.since + self.refill
    }

    pub(crate) fn take(&mut self, now: Moment) -> TokenGrant {
        if let Some(left) = self.left(now).checked_sub(1) {
            self.told &= left < self.most / 2;
            self.left = left;
            return TokenGrant::Given;
        }
        TokenGrant::Spent { is_news: !std::mem::replace(&mut self.told, true) }
    }
}

impl RsaRateLimiter {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(LruCache::new(ADDRESSES)))
    }

    /// Takes one operation for `address`, if there is one left.
    pub(crate) fn take(&self, address: IpAddr, now: Moment) -> TokenGrant {
        let mut allowances = self.0.lock();
        let full = || TokenBucket::full(BURST, REFILL, now);
        allowances.get_or_insert_mut(network(address), full).take(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(milliseconds: u64) -> Moment {
        Moment::from_start(Duration::from_millis(milliseconds))
    }

    /// Returns how many operations are granted before the bucket is empty.
    fn left(allowances: &RsaRateLimiter, address: &str, now: Moment) -> usize {
        (0..1000).take_while(|_| allowances.take(address.parse().unwrap(), now) == TokenGrant::Given).count()
    }

    #[test]
    fn an_address_gets_a_burst_and_then_one_token_per_second() {
        let allowances = RsaRateLimiter::new();
        let (one, other) = ("192.0.2.1", "192.0.2.2");
        assert_eq!(left(&allowances, one, at(0)), 64);
        assert_eq!(left(&allowances, one, at(999)), 0);
        assert_eq!(left(&allowances, other, at(999)), 64, "what one has used up is not missing to another");
        // A refused request does not consume later tokens.
        assert_eq!(left(&allowances, one, at(1000)), 1);
        assert_eq!(left(&allowances, one, at(2999)), 1);
        assert_eq!(left(&allowances, one, at(3000)), 1);
        assert_eq!(left(&allowances, one, at(1_000_000)), 64);
        assert_eq!(left(&allowances, one, at(1_000_999)), 0);
    }

    #[test]
    fn exhaustion_is_reported_once() {
        let allowances = RsaRateLimiter::new();
        let spent = |now| {
            let address = "192.0.2.1".parse().unwrap();
            let grants = std::iter::repeat_with(|| allowances.take(address, now));
            grants.take(1000).find(|grant| *grant != TokenGrant::Given).unwrap()
        };
        assert_eq!(spent(at(0)), TokenGrant::Spent { is_news: true });
        assert_eq!(spent(at(0)), TokenGrant::Spent { is_news: false });
        assert_eq!(spent(at(10_000)), TokenGrant::Spent { is_news: false }, "it goes on");
        assert_eq!(spent(at(60_000)), TokenGrant::Spent { is_news: true });
    }

    #[test]
    fn an_ipv6_network_shares_one_limit() {
        let allowances = RsaRateLimiter::new();
        assert_eq!(left(&allowances, "2001:db8:0:1::1", at(0)), 64);
        assert_eq!(left(&allowances, "2001:db8:0:1:ffff::2", at(0)), 0);
        assert_eq!(left(&allowances, "2001:db8:0:2::1", at(0)), 64);
        assert_eq!(left(&allowances, "192.0.2.1", at(0)), 64);
        assert_eq!(left(&allowances, "::ffff:192.0.2.1", at(0)), 0);
    }
}
