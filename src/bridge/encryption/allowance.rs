use std::net::{IpAddr, Ipv6Addr};
use std::num::NonZeroUsize;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use lru::LruCache;

use crate::mqqb::Moment;

/// RSA operations that the machines at an address may ask for before they have to wait in the slow line. A machine uses a
/// key for minutes or hours, so that honest ones hardly ever get there; whoever brings a new key with each message does at
/// once, over however many sessions, and whether or not the bodies open.
#[derive(Debug)]
pub(crate) struct Allowances(Mutex<LruCache<IpAddr, Allowance>>);

/// Whether an address may have an operation at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Grant {
    Given,
    /// All is used up.
    Spent {
        /// For the first time since there was plenty.
        is_news: bool,
    },
}

/// A token bucket: full at first, and one token more after each interval.
#[derive(Debug)]
pub(crate) struct Allowance {
    most: u32,
    refill: Duration,
    /// What is left at the moment `since`.
    left: u32,
    since: Moment,
    /// Somebody was told that nothing is left.
    told: bool,
}

/// What an address has at first, and at most: keys of many machines behind it, or of one that was started anew.
const MOST: u32 = 64;
/// How long it takes until it has one more.
const REFILL: Duration = Duration::from_secs(1);
/// Addresses that are remembered. A forgotten one begins anew: whoever has so many addresses does not need that.
pub(crate) const ADDRESSES: NonZeroUsize = NonZeroUsize::new(4096).unwrap();

impl Allowance {
    pub(crate) const fn full(most: u32, refill: Duration, now: Moment) -> Self {
        Self { most, refill, left: most, since: now, told: false }
    }

    /// How many are left.
    pub(crate) fn left(&mut self, now: Moment) -> u32 {
        let whiles = now.saturating_since(self.since).as_nanos() / self.refill.as_nanos().max(1);
        let refilled = whiles.min(self.most.into()) as u32;
        self.left = (self.left + refilled).min(self.most);
        // What is over of a while counts for the next one, unless nothing is missing.
        self.since = if self.left == self.most { now } else { self.since + self.refill * refilled };
        self.left
    }

    /// When there will be one more.
    pub(crate) fn next(&self) -> Moment {
        self.since + self.refill
    }

    pub(crate) fn take(&mut self, now: Moment) -> Grant {
        if let Some(left) = self.left(now).checked_sub(1) {
            self.told &= left < self.most / 2;
            self.left = left;
            return Grant::Given;
        }
        Grant::Spent { is_news: !std::mem::replace(&mut self.told, true) }
    }
}

impl Allowances {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(LruCache::new(ADDRESSES)))
    }

    /// Takes one operation for `address`, if there is one left.
    pub(crate) fn take(&self, address: IpAddr, now: Moment) -> Grant {
        let mut allowances = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let full = || Allowance::full(MOST, REFILL, now);
        allowances.get_or_insert_mut(network(address), full).take(now)
    }
}

/// Whom an address belongs to: with IPv6 everybody has 2^64 of them.
pub(crate) fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn at(milliseconds: u64) -> Moment {
        Moment::from_start(Duration::from_millis(milliseconds))
    }

    /// How many operations there are before one has to wait.
    fn left(allowances: &Allowances, address: &str, now: Moment) -> usize {
        (0..1000).take_while(|_| allowances.take(address.parse().unwrap(), now) == Grant::Given).count()
    }

    #[test]
    fn an_address_gets_some_at_once_and_then_one_a_second() {
        let allowances = Allowances::new();
        let (one, other) = ("192.0.2.1", "192.0.2.2");
        assert_eq!(left(&allowances, one, at(0)), 64);
        assert_eq!(left(&allowances, one, at(999)), 0);
        assert_eq!(left(&allowances, other, at(999)), 64, "what one has used up is not missing to another");
        // Asking in vain costs nothing of what comes in.
        assert_eq!(left(&allowances, one, at(1000)), 1);
        assert_eq!(left(&allowances, one, at(2999)), 1);
        assert_eq!(left(&allowances, one, at(3000)), 1);
        assert_eq!(left(&allowances, one, at(1_000_000)), 64);
        assert_eq!(left(&allowances, one, at(1_000_999)), 0);
    }

    #[test]
    fn that_nothing_is_left_is_news_once() {
        let allowances = Allowances::new();
        let spent = |now| {
            let address = "192.0.2.1".parse().unwrap();
            let grants = std::iter::repeat_with(|| allowances.take(address, now));
            grants.take(1000).find(|grant| *grant != Grant::Given).unwrap()
        };
        assert_eq!(spent(at(0)), Grant::Spent { is_news: true });
        assert_eq!(spent(at(0)), Grant::Spent { is_news: false });
        assert_eq!(spent(at(10_000)), Grant::Spent { is_news: false }, "it goes on");
        assert_eq!(spent(at(60_000)), Grant::Spent { is_news: true });
    }

    #[test]
    fn a_network_of_ipv6_is_one_address() {
        let allowances = Allowances::new();
        assert_eq!(left(&allowances, "2001:db8:0:1::1", at(0)), 64);
        assert_eq!(left(&allowances, "2001:db8:0:1:ffff::2", at(0)), 0);
        assert_eq!(left(&allowances, "2001:db8:0:2::1", at(0)), 64);
        assert_eq!(left(&allowances, "192.0.2.1", at(0)), 64);
        assert_eq!(left(&allowances, "::ffff:192.0.2.1", at(0)), 0);
    }
}
