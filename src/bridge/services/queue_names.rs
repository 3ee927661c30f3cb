//! The names in the store of queues that do not belong to a route.

/// The dead-letter queue for non-transactional messages.
pub(crate) const DEAD_LETTERS: &str = "system$;deadletter";
/// The dead-letter queue for transactional messages.
pub(crate) const TRANSACTIONAL_DEAD_LETTERS: &str = "system$;deadxact";
/// The queue for undecodable packets that their sender keeps resending.
pub(crate) const UNREADABLE: &str = "system$;unreadable";
/// The queue for messages from MSMQ that were refused on arrival.
pub(crate) const REFUSED: &str = "system$;refused";
/// The queue for deliveries that could not become MSMQ messages.
pub(crate) const UNSENDABLE: &str = "system$;unsendable";
/// The system journal, with copies of messages that the bridge sent.
pub(crate) const SYSTEM_JOURNAL: &str = "system$;journal";
/// The suffix of a queue's journal.
pub(crate) const JOURNAL: &str = "journal";
/// The name prefix of outgoing queues.
pub(crate) const PREFIX: &str = "outgoing:";
/// The name prefix of queues that hold sent messages until their final acknowledgment (`AwaitingFinalACKTable`).
pub(crate) const FINAL_PREFIX: &str = "sent:";
/// The prefix of the origin of a message that comes from a route to MSMQ and not from a queue.
pub(crate) const ROUTE_PREFIX: &str = "route:";
/// What commands call the messages of all sub-queues and dead-letter queues together.
pub(crate) const FAILED: &str = "failed";

/// The queues of failed messages that all routes share.
const SHARED: [&str; 5] = [REFUSED, UNSENDABLE, UNREADABLE, DEAD_LETTERS, TRANSACTIONAL_DEAD_LETTERS];

/// Returns the name of a queue without `system$;`, which a shell would interpret, if commands accept it so.
pub(crate) fn short_name(queue: &str) -> &str {
    queue.strip_prefix("system$;").filter(|_| SHARED.contains(&queue)).unwrap_or(queue)
}

/// Returns the queue that has this [`short_name`].
pub(crate) fn system_queue(short: &str) -> Option<&'static str> {
    SHARED.into_iter().find(|queue| short_name(queue).eq_ignore_ascii_case(short))
}
