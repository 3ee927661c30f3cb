//! `queue replay`: returns a queue's messages to wherever the current configuration sends them.

mod planning;

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use self::planning::Plan;
use super::naming::{QueueKind, ResolvedQueue};
use super::{Condition, QueueAdmin, QueueError, QueueSnapshot, STEP, decode_beginning, step_size};
use crate::bridge::deliveries::tracker::SendOutcome;
use crate::bridge::security_checks::diagnosis::shortened;
use crate::store::{Reason, StoreError, StoredMessage};

/// The most destinations, and the most reasons, that are counted separately. Senders choose what is in them.
const MAX_GROUPS: usize = 20;

/// A request to replay the messages of a queue. Start from [`ReplayRequest::new`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ReplayRequest {
    /// The queue that holds the messages.
    pub queue: String,
    /// Only messages that meet all these conditions are replayed.
    pub conditions: Vec<Condition>,
    /// The most messages to move.
    pub limit: Option<u64>,
    /// The most messages to move per second.
    pub rate: Option<u32>,
    /// Run the checks and count, but move nothing.
    pub dry_run: bool,
}

impl ReplayRequest {
    /// Creates a request for all messages of a queue.
    pub fn new(queue: impl Into<String>) -> Self {
        Self { queue: queue.into(), conditions: Vec::new(), limit: None, rate: None, dry_run: false }
    }
}

/// The progress of a replay.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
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
pub struct Replay {
    queues: QueueAdmin,
    from: ResolvedQueue,
    request: ReplayRequest,
    messages: QueueSnapshot,
    read: VecDeque<StoredMessage>,
    /// The queues that had no room. Later messages for them stay too, so that none overtakes another.
    full: Vec<String>,
    counts: ReplayCounts,
}

impl QueueAdmin {
    /// Starts replaying the messages that are currently in a queue, in order.
    pub fn begin_replay(&self, request: ReplayRequest) -> Result<Replay, QueueError> {
        // A command that was copied from a log in JSON has its backslashes doubled.
        let from = self.find(&request.queue.replace(r"\\", r"\")).or_else(|_| self.find(&request.queue))?;
        let why = match from.kind {
            QueueKind::SubQueue | QueueKind::DeadLetter | QueueKind::NoRoute | QueueKind::Outgoing => {
                let messages = QueueSnapshot::of(self, &from)?;
                let (read, full, counts) = Default::default();
                return Ok(Replay { queues: self.clone(), from, request, messages, read, full, counts });
            }
            QueueKind::Route => "its route forwards them as soon as it can; mqbridge status shows what delays it",
            QueueKind::Journal => "they are copies of delivered messages; mqbridge queue move delivers them once more",
            QueueKind::Sent => "they have already arrived at their destination",
        };
        Err(QueueError::Senseless(format!("the messages in {} need no replay: {why}", from.name)))
    }
}

impl Replay {
    /// Returns the progress so far.
    pub const fn counts(&self) -> &ReplayCounts {
        &self.counts
    }

    /// Replays the next batch, and returns whether there may be more.
    pub async fn step(&mut self) -> Result<bool, QueueError> {
        self.queues.check_not_stopping()?;
        let ReplayRequest { limit, rate, dry_run, .. } = self.request;
        let most = step_size(self.counts.messages, limit, rate);
        if most == 0 {
            return Ok(false);
        }
        let reader_lock = if dry_run { None } else { self.queues.reader_lock(&self.from).await? };
        if self.read.is_empty() {
            self.read = self.messages.next(STEP)?.into();
            self.counts.unreadable = self.messages.unreadable;
        }
        if self.read.is_empty() {
            return Ok(false);
        }
        let (plans, before) = (self.plan(most).await, self.counts.messages);
        if dry_run {
            for (stored, plan) in plans {
                self.count_moved(&stored, plan.to);
            }
        } else {
            self.carry_out(plans).await?;
            drop(reader_lock);
            self.queues.pace(self.counts.messages - before, rate).await;
        }
        Ok(true)
    }

    /// Plans the moves of up to `most` matching messages, and counts those that cannot move.
    async fn plan(&mut self, most: usize) -> Vec<(StoredMessage, Plan)> {
        let (now, mut plans) = (self.queues.clock.unix_now(), Vec::new());
        while plans.len() < most
            && let Some(stored) = self.read.pop_front()
        {
            let conditions = &self.request.conditions;
            let message = if conditions.is_empty() { None } else { decode_beginning(&stored) };
            if !conditions.iter().all(|condition| condition.holds(&stored, message.as_ref(), now)) {
                continue;
            }
            match self.queues.plan_replay(&self.from, &stored, &self.request).await {
                Ok(plan) if self.full.contains(&plan.to) => self.count_skipped(no_room(&plan.to)),
                Ok(plan) => plans.push((stored, plan)),
                Err(why) => self.count_skipped(why),
            }
        }
        plans
    }

    async fn carry_out(&mut self, plans: Vec<(StoredMessage, Plan)>) -> Result<(), QueueError> {
        let moves =
            plans.into_iter().filter_map(|(stored, Plan { to, item })| item.map(|item| ((stored, to, item.to), item)));
        let (originals, items): (Vec<_>, Vec<_>) = moves.unzip();
        let results = self.queues.store.requeue_all(self.from.id, items, Reason::None).await?;
        let mut moved = Vec::new();
        for ((stored, name, queue), result) in originals.into_iter().zip(results) {
            match result {
                Ok(true) => {
                    moved.push(stored.position);
                    self.queues.count_requeued(&self.from, queue, &stored);
                    self.count_moved(&stored, name);
                }
                // It has been delivered, or another command has taken it.
                Ok(false) => {}
                Err(StoreError::QueueFull { .. }) => {
                    self.count_skipped(no_room(&name));
                    if !self.full.contains(&name) {
                        self.full.push(name);
                    }
                }
                Err(error) => self.count_skipped(error.to_string()),
            }
        }
        self.queues.deliveries.removed(self.from.id, &moved, SendOutcome::Removed);
        Ok(())
    }

    fn count_moved(&mut self, stored: &StoredMessage, to: String) {
        self.counts.messages += 1;
        self.counts.bytes += stored.frame.len() as u64;
        count(&mut self.counts.destinations, to, "other queues");
    }

    fn count_skipped(&mut self, why: String) {
        count(
            &mut self.counts.skipped,
            shortened(why),
            "other reasons; select these messages with --where to see them",
        );
    }
}

fn no_room(queue: &str) -> String {
    format!("{queue} has reached its quota; replay again when it has drained, or use --rate")
}

fn count(groups: &mut BTreeMap<String, u64>, group: String, rest: &str) {
    let group = if groups.len() < MAX_GROUPS || groups.contains_key(&group) { group } else { rest.to_owned() };
    *groups.entry(group).or_default() += 1;
}

impl Drop for Replay {
    fn drop(&mut self) {
        let ReplayCounts { messages, bytes, skipped, .. } = &self.counts;
        if !self.request.dry_run && *messages > 0 {
            tracing::info!(
                event = "queue_replayed", queue = %self.from.name, count = *messages, bytes = *bytes,
                skipped = skipped.values().sum::<u64>(), "an operator replayed messages"
            );
        }
    }
}
