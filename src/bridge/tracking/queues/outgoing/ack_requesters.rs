//! Remembers which peer requested acknowledgments to which queue, for per-peer limits.

use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::num::NonZeroUsize;

use lru::LruCache;
use msmq::wire::FormatName;
use parking_lot::Mutex;

use crate::bridge::services::peers::network::network;

/// Remembers which peer last requested acknowledgments to each queue; they may be due long after the message arrived.
/// Peers are identified by address, because a machine can claim any GUID.
#[derive(Debug)]
pub(super) struct AckRequesters {
    hashes: RandomState,
    by_queue: Mutex<LruCache<u64, IpAddr>>,
}

/// The most queues that are remembered.
const QUEUES: NonZeroUsize = NonZeroUsize::new(16_384).unwrap();
/// The address shared by all requesters that are not remembered.
const FORGOTTEN: IpAddr = IpAddr::V6(Ipv6Addr::UNSPECIFIED);

impl AckRequesters {
    pub(super) fn new() -> Self {
        Self { hashes: RandomState::new(), by_queue: Mutex::new(LruCache::new(QUEUES)) }
    }

    /// Records that a message from `address` requests acknowledgments to `queue`.
    pub(super) fn note(&self, queue: &FormatName, address: IpAddr) {
        let key = self.hashes.hash_one(queue);
        self.by_queue.lock().put(key, network(address));
    }

    pub(super) fn of(&self, queue: &FormatName) -> IpAddr {
        self.by_queue.lock().peek(&self.hashes.hash_one(queue)).copied().unwrap_or(FORGOTTEN)
    }
}
