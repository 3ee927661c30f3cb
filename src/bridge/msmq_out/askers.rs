use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::num::NonZeroUsize;
use std::sync::{Mutex, MutexGuard, PoisonError};

use lru::LruCache;

use crate::bridge::encryption::allowance::network;
use crate::mqqb::wire::FormatName;

/// Who asked last for acknowledgments to a queue: they may be due long after the message came. A machine may call itself by any
/// identifier, so that it is told by its address.
#[derive(Debug)]
pub(super) struct Askers {
    hashes: RandomState,
    by_queue: Mutex<LruCache<u64, IpAddr>>,
}

/// Queues that are remembered.
const QUEUES: NonZeroUsize = NonZeroUsize::new(16_384).unwrap();
/// Those that nobody remembers are one.
const FORGOTTEN: IpAddr = IpAddr::V6(Ipv6Addr::UNSPECIFIED);

impl Askers {
    pub(super) fn new() -> Self {
        Self { hashes: RandomState::new(), by_queue: Mutex::new(LruCache::new(QUEUES)) }
    }

    /// A message from `address` wants to have acknowledgments sent to `queue`.
    pub(super) fn note(&self, queue: &FormatName, address: IpAddr) {
        let key = self.hashes.hash_one(queue);
        self.locked().put(key, network(address));
    }

    pub(super) fn of(&self, queue: &FormatName) -> IpAddr {
        self.locked().peek(&self.hashes.hash_one(queue)).copied().unwrap_or(FORGOTTEN)
    }

    fn locked(&self) -> MutexGuard<'_, LruCache<u64, IpAddr>> {
        self.by_queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
