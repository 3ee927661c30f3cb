use std::collections::HashMap;
use std::pin::Pin;
use std::time::Duration;

use connector_api::reconnect;
use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::time::{Sleep, sleep};

use crate::connection::BrokerConnection;

/// For this long after a request has made the broker close a connection, other queues may have the same trouble.
const TROUBLE: Duration = Duration::from_mins(1);

/// The channel failure history of each route.
///
/// A route can keep failing while the connection is up, for example on a missing exchange or permission. Its outlets
/// are reopened with a backoff of up to ten seconds, to spare the broker.
///
/// The history also identifies a message that makes the broker close the channel. Closing loses the confirms of all
/// in-flight messages, so these are republished one at a time until the culprit is found.
///
/// A route is *isolated* after the broker has closed the connection over its request, or has not answered that. Until it
/// works again, it makes its attempts on connections of its own.
#[derive(Debug, Default)]
pub(crate) struct RouteFailures {
    records: Mutex<HashMap<String, FailureRecord>>,
    /// Elapses after [`TROUBLE`].
    trouble: Mutex<Option<Pin<Box<Sleep>>>>,
}

#[derive(Debug, Default)]
struct FailureRecord {
    /// The number of consecutive channel failures.
    failures: u32,
    /// The number of messages to publish one at a time.
    cautious: usize,
    /// The id of the last message that closed the channel while it was the only one in flight.
    suspect: Option<String>,
    is_isolated: bool,
}

impl RouteFailures {
    /// Records that the route lost a channel.
    pub(crate) fn failed(&self, route: &str) {
        let mut records = self.records.lock();
        let record = records.entry(route.to_owned()).or_default();
        record.failures = record.failures.saturating_add(1);
    }

    /// Resets the route's backoff after a success.
    pub(crate) fn reset_backoff(&self, route: &str) {
        if let Some(record) = self.records.lock().get_mut(route) {
            record.failures = 0;
        }
    }

    pub(crate) fn isolate(&self, route: &str) {
        self.records.lock().entry(route.to_owned()).or_default().is_isolated = true;
    }

    /// Isolates a route whose attempt has got no answer, unless the broker opens no channel for anybody.
    pub(crate) fn on_unanswered(&self, route: &str, link: &BrokerConnection) {
        if !link.unresponsive.is_cancelled() {
            self.isolate(route);
        }
    }

    pub(crate) fn end_isolation(&self, route: &str) {
        if let Some(record) = self.records.lock().get_mut(route) {
            record.is_isolated = false;
        }
    }

    pub(crate) fn is_isolated(&self, route: &str) -> bool {
        self.records.lock().get(route).is_some_and(|record| record.is_isolated)
    }

    /// Records that the broker has closed a connection over a request.
    pub(crate) fn on_connection_closed(&self) {
        *self.trouble.lock() = Some(Box::pin(sleep(TROUBLE)));
    }

    /// Returns whether the broker has recently closed a connection over a request of any route.
    pub(crate) fn has_trouble(&self) -> bool {
        let mut trouble = self.trouble.lock();
        trouble.take_if(|until| until.now_or_never().is_some());
        trouble.is_some()
    }

    /// Clears the route's history when it starts, since its configuration may have changed.
    pub(crate) fn begin(&self, route: &str) {
        self.records.lock().remove(route);
    }

    /// Returns the delay before the route's next outlet or inlet is opened.
    pub(crate) fn pause(&self, route: &str) -> Option<Duration> {
        self.records
            .lock()
            .get(route)
            .map(|record| record.failures)
            .filter(|failures| *failures > 0)
            .map(reconnect::delay)
    }

    /// Returns how many messages the route's next outlet must publish one at a time.
    pub(crate) fn cautious(&self, route: &str) -> usize {
        self.records.lock().get(route).map_or(0, |record| record.cautious)
    }

    /// Records that the broker closed the channel over one of `in_flight` messages, of which `message_id` is the first.
    /// Returns `true` if that message has now closed the channel on its own twice in a row.
    pub(crate) fn is_poison_message(&self, route: &str, in_flight: usize, message_id: &str) -> bool {
        let mut records = self.records.lock();
        let record = records.entry(route.to_owned()).or_default();
        if in_flight > 1 {
            record.cautious = in_flight;
            return false;
        }
        let again = record.suspect.take().is_some_and(|suspect| suspect == message_id);
        if again {
            *record = FailureRecord::default();
        } else {
            record.suspect = Some(message_id.to_owned());
        }
        again
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_poison_after_closing_the_channel_twice_on_its_own() {
        let routes = RouteFailures::default();
        assert!(!routes.is_poison_message("orders", 50, "first"));
        assert_eq!((routes.cautious("orders"), routes.cautious("other")), (50, 0));
        assert!(!routes.is_poison_message("orders", 1, "bad"));
        assert!(!routes.is_poison_message("other", 1, "bad"), "each route for itself");
        assert!(!routes.is_poison_message("orders", 1, "another"), "twice in a row");
        assert!(!routes.is_poison_message("orders", 1, "bad"));
        assert!(routes.is_poison_message("orders", 1, "bad"));
        assert_eq!((routes.cautious("orders"), routes.pause("orders")), (0, None));
        routes.failed("other");
        routes.begin("other");
        assert!(routes.pause("other").is_none() && !routes.is_poison_message("other", 1, "bad"));
    }
}
