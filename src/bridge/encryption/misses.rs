//! Counts key cache misses per source machine, and reports those that a larger cache would have avoided.

use std::cmp::Reverse;
use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::time::Duration;

use lru::LruCache;
use msmq::Moment;
use msmq::wire::Guid;
use parking_lot::Mutex;

use crate::security::CacheLimit;

/// Senders choose their GUIDs, so the table needs a limit. A machine that misses often is never the least recently
/// used.
const TRACKED: NonZeroUsize = NonZeroUsize::MIN.saturating_add(4095);
const NAMED: usize = 5;
const REPORT_INTERVAL: Duration = Duration::from_hours(1);

#[derive(Debug)]
pub(super) struct KeyCacheMisses {
    /// Misses by source machine, with its latest address.
    machines: Mutex<LruCache<Guid, (u64, IpAddr)>>,
    /// When each [`CacheLimit`] may be reported again.
    next_report: Mutex<[Moment; 3]>,
}

impl KeyCacheMisses {
    pub(super) fn new() -> Self {
        Self { machines: Mutex::new(LruCache::sparse(TRACKED)), next_report: Mutex::default() }
    }

    pub(super) fn count(&self, machine: Guid, address: IpAddr) {
        let mut machines = self.machines.lock();
        let entry = machines.get_or_insert_mut(machine, || (0, address));
        *entry = (entry.0 + 1, address);
    }

    /// Warns that a machine has used a key that was evicted for `limit`.
    pub(super) fn report_eviction(&self, limit: CacheLimit, machine: Guid, now: Moment) {
        let [memory, machines, keys] = &mut *self.next_report.lock();
        let (setting, next_report) = match limit {
            CacheLimit::Memory => ("memory", memory),
            CacheLimit::Machines => ("machines", machines),
            CacheLimit::KeysPerMachine => ("keys_per_machine", keys),
        };
        if now < *next_report {
            return;
        }
        *next_report = now + REPORT_INTERVAL;
        let remedy = format!("raise {setting} in [key_cache], and restart the bridge");
        tracing::warn!(
            event = "key_cache_too_small",
            source_machine = %machine,
            remedy,
            "the key cache has evicted a key that is still in use, which costs an RSA operation each time -> {remedy}"
        );
    }

    /// Returns the machines with the most misses, as `GUID (ADDRESS): COUNT, …`; `None` before the first miss.
    pub(super) fn most(&self) -> Option<String> {
        let mut machines: Vec<_> = self.machines.lock().iter().map(|(machine, entry)| (*machine, *entry)).collect();
        machines.sort_by_key(|(_, (misses, _))| Reverse(*misses));
        let named = machines.iter().take(NAMED);
        let named: Vec<_> =
            named.map(|(machine, (misses, address))| format!("{machine} ({address}): {misses}")).collect();
        (!named.is_empty()).then(|| named.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_machine_with_the_most_cache_misses_is_reported_first() {
        let (misses, address) = (KeyCacheMisses::new(), IpAddr::from([192, 0, 2, 1]));
        assert_eq!(misses.most(), None);
        let frequent = Guid::derived(Guid::NULL, "frequent");
        for other in 0..10_000 {
            misses.count(Guid::derived(Guid::NULL, &other.to_string()), address);
            if other % 1000 == 0 {
                misses.count(frequent, address);
            }
        }
        let most = misses.most().unwrap_or_default();
        assert!(most.starts_with(&format!("{frequent} (192.0.2.1): 10, ")), "{most}");
        assert_eq!((most.split(", ").count(), misses.machines.lock().len()), (NAMED, TRACKED.get()));
    }
}
