//! The system journal and the dead-letter queues, as used for outgoing messages.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use msmq::Moment;
use msmq::net::Clock;
use parking_lot::Mutex;

use super::dead_letters::DeadLetters;
use crate::bridge::services::Services;
use crate::bridge::services::queue_names::SYSTEM_JOURNAL;
use crate::bridge::services::replay_command::ReplayCommand;
use crate::bridge::services::stored::until_written;
use crate::store::{
    NewMessage, Position, QueueId, Reason, RetentionQueue, RowKey, SetAside, Store, StoreError, TransferItem,
};

/// The system queues for outgoing messages: the journal for delivered ones, and the dead-letter queues for
/// undeliverable ones (`SystemJournalQueue`, `SystemDeadletterQueue`, `SystemTransactionalDeadletterQueue`). Cheap to
/// clone.
#[derive(Clone, Debug)]
pub(crate) struct SystemQueues {
    store: Store,
    clock: Clock,
    journal: RetentionQueue,
    dead_letters: DeadLetters,
    pub(crate) replay: ReplayCommand,
    /// When the last warning about each full queue was logged.
    last_warning: Arc<Mutex<HashMap<&'static str, Moment>>>,
}

impl SystemQueues {
    /// Opens the system journal, creating it if necessary, with a quota in bytes.
    pub(crate) fn open(services: &Services, dead_letters: DeadLetters, journal_quota: u64) -> Result<Self, StoreError> {
        let (store, clock, replay) = (services.store.clone(), services.clock, services.replay.clone());
        let journal = RetentionQueue { queue: store.queue(SYSTEM_JOURNAL)?, quota: journal_quota };
        Ok(Self { store, clock, journal, dead_letters, replay, last_warning: Arc::default() })
    }

    /// Moves a delivered message to the journal, or removes it if the journal is full. Retries until it succeeds or the
    /// store is closed.
    pub(crate) async fn journal(&self, from: QueueId, position: Position) -> Result<(), StoreError> {
        let remove = || self.store.remove_keeping(from, vec![position], Vec::new(), Some(self.journal));
        let failed = |error: &StoreError| {
            tracing::debug!(event = "removal_failed", position = %position, reason = %error, "cannot move a delivered message to the journal; retrying");
        };
        if until_written(self.clock, remove(), remove, failed).await? > 0 {
            self.warn_queue_full(SYSTEM_JOURNAL, "sent messages are not journaled", None);
        }
        Ok(())
    }

    /// Copies a delivered message to the journal, if it is still in `from` and the journal has room.
    pub(crate) async fn copy_to_journal(&self, from: QueueId, position: Position) {
        let copy = async {
            let Some(stored) = self.store.message(from, position)? else { return Ok(()) };
            let row = NewMessage::plain(self.journal.queue, position.priority(), stored.frame, stored.received_at);
            let row = NewMessage { queue_quota: self.journal.quota, ..row };
            self.store.restore_routed(row, None, self.store.origin_of(from, position)?).await.map(drop)
        };
        match copy.await {
            Ok(()) => {}
            Err(StoreError::QueueFull { .. } | StoreError::Full { .. } | StoreError::VolumeFull { .. }) => {
                self.warn_queue_full(SYSTEM_JOURNAL, "sent messages are not journaled", None);
            }
            Err(error) => tracing::warn!(
                event = "removal_failed", position = %position, reason = %error,
                "cannot copy a delivered message to the journal"
            ),
        }
    }

    /// Moves an undeliverable message to its dead-letter queue. If that is full, the message stays where it is.
    /// Returns the name of the dead-letter queue.
    pub(crate) async fn dead_letter(
        &self,
        (from, position): RowKey,
        bytes: usize,
        is_transactional: bool,
        why: SetAside,
        companions: Vec<NewMessage>,
    ) -> Result<&'static str, StoreError> {
        let (queue, name) = self.dead_letters.of_kind(is_transactional);
        let item = TransferItem { position, is_repeat: false, companions };

        let quota = self.dead_letters.quota_for(bytes);
        let moved = self.store.move_one(from, queue, item, Reason::Set(why), quota).await.map(|()| name);
        if let Err(StoreError::QueueFull { .. }) = &moved {
            self.warn_queue_full(
                name,
                "failed messages stay in their current queue",
                Some(&self.replay.of(None, name)),
            );
        }
        moved
    }

    /// Warns that a queue is full, at most once a minute.
    fn warn_queue_full(&self, queue: &'static str, outcome: &str, replay: Option<&str>) {
        const EVERY: Duration = Duration::from_mins(1);
        let now = self.clock.now();
        let mut last_warning = self.last_warning.lock();
        if last_warning.get(queue).is_none_or(|before| now.saturating_since(*before) >= EVERY) {
            last_warning.insert(queue, now);
            let remedy = if replay.is_some() { "replay, or export and purge," } else { "export and purge" };
            tracing::warn!(
                event = "keepsakes_full",
                queue,
                outcome,
                replay,
                "the queue {queue} is full, so {outcome} -> {remedy} its messages with mqbridge queue"
            );
        }
    }
}
