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
