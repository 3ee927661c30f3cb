//! What the store calls the queues that no route names.

/// For messages that can't be forwarded or sent.
pub(crate) const DEAD_LETTERS: &str = "system$;deadletter";
/// The same for transactional ones.
pub(crate) const TRANSACTIONAL_DEAD_LETTERS: &str = "system$;deadxact";
/// For packets that can't be read and keep coming.
pub(crate) const UNREADABLE: &str = "system$;unreadable";
/// For copies of what was sent from here.
pub(crate) const SYSTEM_JOURNAL: &str = "system$;journal";
/// The suffix of a queue's journal.
pub(crate) const JOURNAL: &str = "journal";
/// Before the names of outgoing queues.
pub(crate) const PREFIX: &str = "outgoing:";
/// Before the names of queues whose messages were sent and wait for their final acknowledgment (`AwaitingFinalACKTable`).
pub(crate) const FINAL_PREFIX: &str = "sent:";
