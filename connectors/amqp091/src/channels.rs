//! Counts the channels of a connection and enforces the broker's channel limit.

use std::sync::Arc;

use connector_api::{Fault, FaultKind};
use parking_lot::{Mutex, MutexGuard};

use crate::error::OpenError;

/// The channel count and limit of one connection.
///
/// A broker can limit channels per user and per node. It closes a connection that exceeds the limit, which restarts all
/// routes on it. After that, the connection is reopened with the number of channels it had, and further channels are
/// requested on a separate connection, where a refusal affects no running route.
#[derive(Debug, Default)]
pub(crate) struct ChannelLimiter {
    limit: Option<ChannelLimit>,
    count: Arc<Mutex<ChannelCounts>>,
}

/// A channel limit of the broker, learned when it closed a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ChannelLimit {
    /// The number of channels that the previous connection was allowed. If zero, a refusal affects no other route.
    pub(crate) most: usize,
    /// The broker's reply text.
    pub(crate) reply: String,
}

#[derive(Debug, Default)]
struct ChannelCounts {
    /// Reserved slots, including channels that are still being opened.
    taken: usize,
    /// Open channels.
    open: usize,
    /// The highest number of channels open at once.
    peak: usize,
}

impl ChannelLimit {
    /// Returns a limit of `most` channels if `reason` shows that the broker closed the connection over a channel limit.
    pub(crate) fn of(reason: &str, most: usize) -> Option<Self> {
        // The reply code has other causes too, so match on the text.
        reason.contains("number of channels opened").then(|| Self { most, reply: reason.to_owned() })
    }

    /// Returns the fault of a route that waits for a channel.
    pub(crate) fn fault(&self) -> Fault {
        let cause = "the broker's channel limit is reached";
        let remedy = "raise the limit of the user (rabbitmqctl set_user_limits) or of the node (channel_max_per_node), or \
                      close channels of other clients";
        Fault::new(FaultKind::Other, cause, remedy).because(format!("{cause} ({}); {remedy}", self.reply))
    }
}

impl ChannelLimiter {
    pub(crate) fn within(limit: Option<ChannelLimit>) -> Self {
        Self { limit, count: Arc::default() }
    }

    pub(crate) const fn is_limited(&self) -> bool {
        self.limit.is_some()
    }

    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.count).taken == 0
    }

    /// Returns the highest number of channels that were open at once.
    pub(crate) fn peak(&self) -> usize {
        lock(&self.count).peak
    }

    /// Reserves a slot for a channel that is about to be opened.
    pub(crate) fn place(&self) -> Result<ChannelPermit, OpenError> {
        let mut count = lock(&self.count);
        match &self.limit {
            Some(limit) if limit.most == 0 && count.taken > 0 && count.peak == 0 => {
                return Err(OpenError::Other(limit.fault().reveal().reason.clone()));
            }
            Some(limit) if limit.most > 0 && count.taken >= limit.most => return Err(OpenError::Limited),
            _ => {}
        }
        count.taken += 1;
        Ok(ChannelPermit { count: Arc::clone(&self.count), is_open: false })
    }
}

/// A reserved channel slot; released when dropped.
#[derive(Debug)]
pub(crate) struct ChannelPermit {
    count: Arc<Mutex<ChannelCounts>>,
    is_open: bool,
}

impl ChannelPermit {
    /// Records that the broker has opened the channel.
    pub(crate) fn opened(mut self) -> Self {
        self.is_open = true;
        let mut count = lock(&self.count);
        count.open += 1;
        count.peak = count.peak.max(count.open);
        drop(count);
        self
    }
}

impl Drop for ChannelPermit {
    fn drop(&mut self) {
        let mut count = lock(&self.count);
        count.taken -= 1;
        count.open -= usize::from(self.is_open);
    }
}

fn lock(count: &Mutex<ChannelCounts>) -> MutexGuard<'_, ChannelCounts> {
    count.lock()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAID: &str =
        "530 NOT_ALLOWED - number of channels opened for this user has reached the maximum allowed user limit of (2)";

    #[test]
    fn a_reconnect_after_a_channel_limit_allows_the_previous_channel_count() {
        let first = ChannelLimiter::default();
        let (one, two) = (first.place().unwrap().opened(), first.place().unwrap().opened());
        let refused = first.place().unwrap();
        drop((one, two, refused));
        assert!(ChannelLimit::of("530 NOT_ALLOWED - vhost x not found", 2).is_none());
        let limit = ChannelLimit::of(SAID, first.peak()).unwrap();
        assert_eq!(limit.most, 2, "also when those who had them have gone");

        let again = ChannelLimiter::within(Some(limit));
        let (one, _two) = (again.place().unwrap().opened(), again.place().unwrap());
        assert!(matches!(again.place(), Err(OpenError::Limited)));
        drop(one);
        drop(again.place().unwrap());
    }

    #[test]
    fn with_a_limit_of_zero_only_one_channel_probes_the_broker() {
        let channels = ChannelLimiter::within(ChannelLimit::of(SAID, 0));
        let first = channels.place().unwrap();
        let Err(OpenError::Other(reason)) = channels.place() else { panic!("two ask") };
        assert!(reason.contains("limit of (2)") && reason.contains("set_user_limits"), "{reason}");
        let _first = first.opened();
        let _second = channels.place().unwrap();
        let _third = channels.place().unwrap();
    }
}
