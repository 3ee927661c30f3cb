//! `queue replay`: returns failed messages to wherever the current configuration sends them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::naming::{QueueKind, outgoing_destination};
use super::relocation::Relocation;
use super::selection::Purpose;
use super::{QueueAdmin, QueueError, Selector};

/// The progress of a replay.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplayCounts {
    /// The number of messages that were moved, or that a dry run would move.
    pub messages: u64,
    /// The total size of those messages, in bytes.
    pub bytes: u64,
    /// Those messages by the queue that they went to.
    pub destinations: BTreeMap<String, u64>,
    /// The messages that matched and stay where they are, by reason.
    pub skipped: BTreeMap<String, u64>,
    /// The number of damaged messages, which stay too.
    pub unreadable: u64,
}

/// A replay in progress. Dropping it ends the replay; messages already moved stay where they went.
pub struct Replay(Relocation);

impl QueueAdmin {
    /// Starts replaying the messages that are currently in a queue, in order.
    pub fn begin_replay(&self, name: &str, selector: Selector) -> Result<Replay, QueueError> {
        // A command that was copied from a log in JSON has its backslashes doubled.
        let select = |name: &str| self.select_to_change(name, &selector, Purpose::Failures);
        let selection = select(&name.replace(r"\\", r"\")).or_else(|_| select(name))?;
        let why = match selection.queue().map(|queue| queue.kind) {
            Some(QueueKind::Route) => "its route forwards them as soon as it can; mqbridge status shows what delays it",
            Some(QueueKind::Journal) => {
                "they are copies of delivered messages; mqbridge queue move delivers them once more"
            }
            Some(QueueKind::Sent) if !self.has_copies(&selection.name) => {
                "they have already arrived at their destination"
            }
            _ => return Ok(Replay(Relocation::new(self, selection, None, None, selector))),
        };
        Err(QueueError::Senseless(format!("the messages in {} need no replay: {why}", selection.name)))
    }

    /// Whether a queue `sent:` has non-transactional messages, which may not have arrived.
    fn has_copies(&self, name: &str) -> bool {
        let queue = outgoing_destination(name).and_then(|name| self.outgoing.by_name(&name.ok()?));
        queue.is_some_and(|queue| !queue.copies().is_empty())
    }
}

impl Replay {
    /// Returns the progress so far.
    pub const fn counts(&self) -> &ReplayCounts {
        &self.0.counts
    }

    /// Replays the next batch, and returns whether there may be more.
    pub async fn step(&mut self) -> Result<bool, QueueError> {
        self.0.step().await
    }
}
