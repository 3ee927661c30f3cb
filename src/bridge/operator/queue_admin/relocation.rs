//! Carries out a move or a replay. They differ only in who chooses the queue of each message.

use std::collections::BTreeMap;
use std::sync::Arc;

use msmq::wire::MessageClass;

use super::move_refusal::MoveRefusal;
use super::naming::{QueueKind, ResolvedQueue};
use super::origin::RouteRecord;
use super::planning::{Admitted, Candidate, Plan};
use super::selection::Selection;
use super::{OperationCounts, QueueAdmin, QueueError, ReplayCounts, Selector, decode};
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::security_checks::diagnosis::shortened;
use crate::bridge::services::reader_lock::OperatorLockGuard;
use crate::bridge::tracking::deliveries::tracker::SendOutcome;
use crate::store::{
    Change, IfFull, NewMessage, Reason, Requeue, RoutedMessage, SetAside, StoreError, StoredMessage, Transfer,
    TransferItem,
};

/// The most destinations, and the most reasons, that are counted separately. Senders choose what is in them.
const MAX_GROUPS: usize = 20;

pub(super) struct Relocation {
    queues: QueueAdmin,
    selection: Selection,
    /// The queue that the operator has chosen; `None` for a replay.
    to: Option<ResolvedQueue>,
    /// The route that takes the messages over, if `to` is its outgoing queue.
    sender: Option<Arc<ReturnEntry>>,
    selector: Selector,
    /// The queues that had no room. Later messages for them stay too, so that none overtakes another.
    full: Vec<String>,
    /// The progress, as `queue move` and as `queue replay` report it.
    pub(super) tally: OperationCounts,
    pub(super) counts: ReplayCounts,
}

impl Relocation {
    pub(super) fn new(
        queues: &QueueAdmin,
        selection: Selection,
        to: Option<ResolvedQueue>,
        sender: Option<Arc<ReturnEntry>>,
        selector: Selector,
    ) -> Self {
        let (full, tally, counts) = Default::default();
        Self { queues: queues.clone(), selection, to, sender, selector, full, tally, counts }
    }

    /// Handles the next batch, and returns whether there may be more.
    pub(super) async fn step(&mut self) -> Result<bool, QueueError> {
        self.queues.check_not_stopping()?;
        if self.selection.check_step()? {
            return Ok(true);
        }
        let (before, is_dry_run) = (self.tally.messages, self.selector.dry_run);
        let most = self.selector.step_size(before);
        if most == 0 {
            return Ok(false);
        }
        let mut reader_lock = if is_dry_run { None } else { self.selection.lock().await? };
        let from = self.selection.read()?;
        (self.tally.unreadable, self.counts.unreadable) = (self.selection.unreadable, self.selection.unreadable);
        let Some(from) = from else { return Ok(false) };
        let mut plans = Vec::new();
        while plans.len() < most
            && let Some(message) = self.selection.pop(&from)?
        {
            match self.plan(&from, &message).await {
                Ok(plan) if self.full.contains(&plan.to) => self.count_skipped(&no_room(&plan.to)),
                Ok(plan) if is_dry_run || plan.item.is_some() => plans.push((message, plan)),
                Ok(_) => {}
                Err(why) => self.count_skipped(&why),
            }
        }
        if is_dry_run || plans.is_empty() {
            for (message, plan) in plans {
                self.count_moved(&message.stored, plan.to);
            }
            return Ok(true);
        }
        match self.to.clone().filter(|to| to.kind != QueueKind::Outgoing && !is_readmission(&from, to)) {
            Some(to) => self.transfer(&from, &to, &plans, reader_lock.as_mut()).await?,
            None => self.requeue(&from, plans).await?,
        }
        drop(reader_lock);
        self.queues.pace(self.tally.messages - before, self.selector.rate).await;
        Ok(self.tally.stopped.is_none())
    }

    async fn plan(
        &self,
        from: &ResolvedQueue,
        RoutedMessage { stored, route, .. }: &RoutedMessage,
    ) -> Result<Plan, MoveRefusal> {
        let queues = &self.queues;
        let route = route.as_deref();
        let candidate = Candidate::new(Some(from), stored, &self.selector);
        let record = from.route_record(stored.reason.as_ref(), route);
        let Some(to) = &self.to else { return queues.plan_replay(from, &candidate, record).await };
        if let Some(sender) = &self.sender {
            let is_own = matches!(record, RouteRecord::Name(name) if name == sender.config.name);
            return queues
                .plan_handover(from, &candidate, record, sender, is_own || self.selection.is_by_route())
                .await;
        }
        queues.check_move(from, to)?;
        let quota = queues.quota(to);
        let item = match queues.admit(&candidate, route, to).await? {
            _ if self.selector.dry_run => return Ok(Plan { to: to.name.clone(), item: None }),
            Admitted::Outgoing(packet) => queues.resend(&candidate, &packet, (to.id, quota), route)?,
            Admitted::Local(marks) => {
                Requeue { position: stored.position, to: to.id, quota, change: Change::Marks(marks), route: None }
            }
        };
        Ok(Plan { to: to.name.clone(), item: Some(item) })
    }

    /// Puts messages into queues as new arrivals.
    async fn requeue(&mut self, from: &ResolvedQueue, plans: Vec<(RoutedMessage, Plan)>) -> Result<(), QueueError> {
        let moves = plans
            .into_iter()
            .filter_map(|(message, Plan { to, item })| item.map(|item| ((message, to, item.to), item)));
        let (originals, items): (Vec<_>, Vec<_>) = moves.unzip();
        let results = self.queues.store.requeue_all(from.id, items, self.reason(from)).await?;
        let mut moved = Vec::new();
        for ((message, name, queue), result) in originals.into_iter().zip(results) {
            match result {
                Ok(true) => {
                    moved.push(message.stored.position);
                    self.queues.count_removed(from, &message, Some(queue));
                    self.count_moved(&message.stored, name);
                }
                // It has been delivered, or another command has taken it.
                Ok(false) => {}
                Err(error) if self.to.is_some() => self.tally.stopped = Some(format!("{name}: {error}")),
                Err(StoreError::QueueFull { .. }) => {
                    self.count_skipped(&no_room(&name));
                    if !self.full.contains(&name) {
                        self.full.push(name);
                    }
                }
                Err(error) => self.count_skipped(&MoveRefusal::other(error)),
            }
        }
        self.queues.deliveries.removed(from.id, &moved, SendOutcome::Removed);
        Ok(())
    }

    /// Moves messages unchanged.
    async fn transfer(
        &mut self,
        from: &ResolvedQueue,
        to: &ResolvedQueue,
        plans: &[(RoutedMessage, Plan)],
        reader_lock: Option<&mut OperatorLockGuard>,
    ) -> Result<(), QueueError> {
        // Mark possible duplicates: a sent but unacknowledged message may have arrived, and a journal copy was
        // forwarded.
        let always = matches!(from.kind, QueueKind::Outgoing | QueueKind::Sent | QueueKind::Journal);
        let items = plans.iter().map(|(RoutedMessage { stored, .. }, _)| {
            let position = stored.position;
            let published = reader_lock.as_ref().is_some_and(|reader_lock| reader_lock.published.contains(&position));
            TransferItem { position, is_repeat: always || published, companions: self.answers(from, to, stored) }
        });
        let (items, reason, quota) = (items.collect(), self.reason(from), self.queues.quota(to));
        let transfer = Transfer { from: from.id, to: to.id, items, reason, quota, if_full: IfFull::Stop };
        let done = self.queues.store.transfer(transfer).await?;
        if let Some(reader_lock) = reader_lock {
            for position in &done.moved {
                reader_lock.published.remove(position);
            }
        }
        self.queues.deliveries.removed(from.id, &done.moved, SendOutcome::Removed);
        let route_queue = self.queues.store.find(to.whole());
        let by_operator = self.by_operator(from);
        for (message, _) in plans.iter().filter(|(it, _)| done.moved.binary_search(&it.stored.position).is_ok()) {
            self.queues.count_entered(
                to,
                message.stored.reason.as_ref().or(Some(&by_operator)),
                message.route.as_deref(),
            );
            self.queues.count_removed(from, message, route_queue);
            self.count_moved(&message.stored, to.name.clone());
        }
        self.tally.stopped = done.stopped.map(|error| format!("{}: {error}", to.name));
        Ok(())
    }

    fn reason(&self, from: &ResolvedQueue) -> Reason {
        match &self.to {
            Some(to) if to.kind.holds_failed_messages() => Reason::KeepOr(self.by_operator(from)),
            _ => Reason::None,
        }
    }

    fn by_operator(&self, from: &ResolvedQueue) -> SetAside {
        SetAside {
            origin: from.whole().to_owned(),
            class: MessageClass::NORMAL.0,
            reason: "moved by an operator".to_owned(),
            at: self.queues.services.clock.unix_now(),
        }
    }

    /// Returns the negative acknowledgments for a message that a move dead-letters.
    fn answers(&self, from: &ResolvedQueue, to: &ResolvedQueue, stored: &StoredMessage) -> Vec<NewMessage> {
        if to.kind != QueueKind::DeadLetter || !from.kind.owes_acknowledgments() {
            return Vec::new();
        }
        let class = stored.reason.as_ref().map(|why| MessageClass(why.class));
        let class = class.filter(|class| class.is_negative()).unwrap_or(MessageClass::NACK_Q_PURGED);
        self.queues.answers(decode(stored).as_ref(), class)
    }

    fn count_moved(&mut self, stored: &StoredMessage, to: String) {
        self.tally.messages += 1;
        self.tally.bytes += stored.frame.len() as u64;
        (self.counts.messages, self.counts.bytes) = (self.tally.messages, self.tally.bytes);
        count(&mut self.counts.destinations, to, "other queues");
    }

    fn count_skipped(&mut self, why: &MoveRefusal) {
        let why = shortened(why.to_string());
        self.tally.unfit += 1;
        self.tally.unfit_reason.get_or_insert_with(|| why.clone());
        count(&mut self.counts.skipped, why, "other reasons; select these messages with --where to see them");
    }
}

/// Whether dead letters return to a route.
fn is_readmission(from: &ResolvedQueue, to: &ResolvedQueue) -> bool {
    from.kind == QueueKind::DeadLetter && to.kind != QueueKind::DeadLetter
}

fn no_room(queue: &str) -> MoveRefusal {
    MoveRefusal::Other(format!("{queue} has reached its quota; replay again when it has drained, or use --rate"))
}

fn count(groups: &mut BTreeMap<String, u64>, group: String, rest: &str) {
    let group = if groups.len() < MAX_GROUPS || groups.contains_key(&group) { group } else { rest.to_owned() };
    *groups.entry(group).or_default() += 1;
}

impl Drop for Relocation {
    fn drop(&mut self) {
        let (OperationCounts { messages, bytes, unfit, .. }, queue) = (&self.tally, &self.selection.name);
        if self.selector.dry_run || *messages == 0 {
            return;
        }
        if let Some(to) = &self.to {
            tracing::info!(
                event = "queue_moved", queue = %queue, to = %to.name, count = *messages, bytes = *bytes,
                "an operator moved messages"
            );
        } else {
            tracing::info!(
                event = "queue_replayed", queue = %queue, count = *messages, bytes = *bytes, skipped = *unfit,
                "an operator replayed messages"
            );
        }
    }
}
