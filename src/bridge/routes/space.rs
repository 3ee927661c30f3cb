//! Whether the quotas leave a route room for its messages.

use std::time::Duration;

use connector_api::{Fault, FaultKind};
use msmq::Moment;
use parking_lot::Mutex;

use super::RouteEntry;
use super::rejection::Rejection;
use crate::bridge::services::Services;
use crate::bridge::services::store_fault::full_store;
use crate::config::{Acknowledge, OnQuota};
use crate::store::Store;

/// A sender that has not offered its message again for this long no longer has it.
const RETRY_HORIZON: Duration = Duration::from_mins(15);

/// The size of the last message that did not fit, and when it was offered.
#[derive(Debug, Default)]
pub(crate) struct LastOverflow(Mutex<Option<(u64, Moment)>>);

impl LastOverflow {
    pub(crate) fn note(&self, bytes: usize, now: Moment) {
        *self.0.lock() = Some((bytes as u64, now));
    }

    fn bytes(&self, now: Moment) -> Option<u64> {
        let last = *self.0.lock();
        last.filter(|(_, at)| now.saturating_since(*at) < RETRY_HORIZON).map(|(bytes, _)| bytes)
    }
}

impl RouteEntry {
    /// Refuses a message that would not fit even into an empty queue. Its sender would otherwise offer it for ever,
    /// and never get to its later messages.
    pub(crate) fn check_size(&self, size: usize, store: &Store) -> Result<(), Rejection> {
        let from = &self.config.from;
        let (key, quota) =
            if from.quota <= store.quota() { ("from.quota", from.quota) } else { ("[store] quota", store.quota()) };
        // With "confirmed", messages wait in memory.
        if size as u64 <= quota || from.acknowledge == Acknowledge::Confirmed {
            return Ok(());
        }
        Err(Rejection::QueueFull(format!("the message can never fit into its queue, because {key} is {quota} bytes")))
    }

    /// Returns whether senders keep new messages because the route's backlog fills `from.quota`.
    pub(crate) fn is_holding_senders(&self, services: &Services) -> bool {
        let (from, store) = (&self.config.from, &services.store);
        let used = || store.depth(self.queue).bytes + store.sub_queue_depth(self.queue).bytes;
        from.on_quota != OnQuota::Refuse
            && self.last_overflow.bytes(services.clock.now()).is_some_and(|needed| used() + needed > from.quota)
    }

    /// Returns why the route has no room for messages. A backlog within `from.quota` is no reason,
    /// because it clears without an operator.
    pub(crate) fn lack_of_space(&self, services: &Services) -> Option<Fault> {
        let (from, store) = (&self.config.from, &services.store);
        if from.acknowledge == Acknowledge::Confirmed {
            return None;
        }
        let needed = self.last_overflow.bytes(services.clock.now());
        let set_aside = store.sub_queue_depth(self.queue).bytes;
        if set_aside > 0 && set_aside + needed.unwrap_or(1) > from.quota {
            let fate = if from.on_quota == OnQuota::Refuse { "fail" } else { "stay on Windows" };
            let (cause, effect) = ("failed messages fill from.quota", format!("new messages {fate}"));
            let remedy = format!(
                "raise the quota, or export and purge them, or remove their cause and run: {}",
                services.replay.of(Some(&self.config.name), &self.queue_name)
            );
            let fault = Fault::new(FaultKind::Other, cause, &remedy)
                .because(format!("{cause} ({} bytes), so {effect}; {remedy}", from.quota));
            return Some(fault.edit(|it| it.effect = Some(effect.clone())));
        }
        store.check_quota(self.queue, needed?).is_err().then(|| {
            full_store().edit(|it| {
                it.effect = Some("senders keep new messages".to_owned());
                it.reason =
                    format!("{}, so new messages stay on Windows; mqbridge queue list shows what fills it", it.cause);
            })
        })
    }
}
