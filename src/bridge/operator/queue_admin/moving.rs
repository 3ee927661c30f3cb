//! `queue move`: moves messages to a queue that the operator chooses.

use std::sync::Arc;

use super::naming::{QueueKind, ResolvedQueue, destination};
use super::origin::fixed_destination;
use super::relocation::Relocation;
use super::selection::Purpose;
use super::{OperationCounts, QueueAdmin, QueueError, Selector};
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::services::queue_names::{PREFIX, REFUSED, UNSENDABLE};
use crate::config::names::queue_name::is_same_name;

/// A move in progress. Dropping it ends the move; messages already moved stay in the target.
pub struct Move(Relocation);

impl QueueAdmin {
    /// Starts moving the messages that are currently in a queue, in order. Later arrivals are not moved.
    pub fn begin_move(&self, from: &str, to: &str, selector: Selector) -> Result<Move, QueueError> {
        let mut selection = self.select_to_change(from, &selector, Purpose::General)?;
        if let Some(sender) = self.sender(selection.queue(), to)? {
            let destination = fixed_destination(&sender).ok_or_else(|| {
                QueueError::Senseless(format!("route {} has no fixed destination in to.queue", sender.config.name))
            })?;
            let to = self.find_or_make(&format!("{PREFIX}{destination}"), selector.dry_run)?;
            return Ok(Move(Relocation::new(self, selection, Some(to), Some(sender), selector)));
        }
        let to = self.find_or_make(to, selector.dry_run)?;
        match selection.queue() {
            Some(from) => self.check_move(from, &to)?,
            None => selection.exclude(&to),
        }
        Ok(Move(Relocation::new(self, selection, Some(to), None, selector)))
    }

    /// Returns the route to MSMQ that `to` names. Journal copies need a route, so for them its outgoing queue names it too.
    fn sender(&self, from: Option<&ResolvedQueue>, to: &str) -> Result<Option<Arc<ReturnEntry>>, QueueError> {
        let Ok(queue) = self.find_or_make(to, true) else { return Ok(self.return_route(to.trim())) };
        if queue.kind != QueueKind::Outgoing || from.is_none_or(|from| from.kind != QueueKind::Journal) {
            return Ok(None);
        }
        let name = destination(&queue.name)?;
        Ok(self.only_return_route(|route| fixed_destination(route).is_some_and(|own| is_same_name(own, &name))))
    }

    /// Returns the size in bytes up to which an operator may fill a queue.
    pub(super) fn quota(&self, queue: &ResolvedQueue) -> u64 {
        let quota = match queue.kind {
            QueueKind::Route | QueueKind::SubQueue => self.route(queue).map(|route| route.config.from.quota),
            QueueKind::Journal => self.route(queue).and_then(|route| route.config.from.journal),
            QueueKind::DeadLetter if [REFUSED, UNSENDABLE].contains(&queue.name.as_str()) => Some(self.refused_quota),
            QueueKind::DeadLetter => Some(self.dead_letter_quota),
            QueueKind::Outgoing | QueueKind::Sent | QueueKind::NoRoute => None,
        };
        quota.unwrap_or(u64::MAX)
    }
}

impl Move {
    /// Returns the counts of messages moved so far, or that a dry run would have moved.
    pub const fn tally(&self) -> &OperationCounts {
        &self.0.tally
    }

    /// Moves the next batch, and returns whether there may be more.
    pub async fn step(&mut self) -> Result<bool, QueueError> {
        self.0.step().await
    }
}
