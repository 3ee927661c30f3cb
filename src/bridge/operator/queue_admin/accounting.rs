//! Enters what an operator did to messages into the balances of their routes.

use std::collections::HashMap;
use std::time::Duration;

use msmq::net::Stop;
use msmq::wire::MessageClass;
use tokio::task::spawn_blocking;

use super::naming::{QueueKind, ResolvedQueue};
use super::origin::RouteRecord;
use super::selection::Selection;
use super::{QueueAdmin, QueueError};
use crate::bridge::services::balance::Account;
use crate::bridge::services::discard::{DiscardReason, MessageIdentity};
use crate::bridge::services::queue_names::{REFUSED, UNSENDABLE};
use crate::store::{QueueId, RoutedMessage, SetAside};

/// The pause before the earlier failed messages are counted again.
const RECOUNT_DELAY: Duration = Duration::from_secs(5);

impl QueueAdmin {
    /// Enters the failed messages that the shared queues held at the start into the balances of their routes. The start
    /// does not wait for that, because there can be millions. Ends only with `stop`.
    pub(crate) async fn count_earlier_failures(self, mut stop: Stop) {
        let count = async {
            loop {
                let released = self.services.balances.earlier_released();
                // The store reports its own failure.
                if self
                    .earlier_failures()
                    .await
                    .is_ok_and(|counts| self.services.balances.enter_earlier(counts, released))
                {
                    return std::future::pending().await;
                }
                self.services.clock.sleep(RECOUNT_DELAY).await;
            }
        };
        tokio::select! {
            () = count => {}
            () = stop.requested() => {}
        }
    }

    async fn earlier_failures(&self) -> Result<HashMap<Account, u32>, QueueError> {
        let mut counts = HashMap::new();
        let is_shared = |queue: &ResolvedQueue| queue.kind == QueueKind::DeadLetter;
        for queue in self.failed_queues().into_iter().filter(|it| is_shared(it) && self.store.depth(it.id).messages > 0)
        {
            let mut selection = self.select_in(queue, Vec::new())?;
            selection.skip_frames();
            let mut has_more = true;
            while has_more {
                let step = move || selection.count_earlier(&mut counts).map(|has_more| (has_more, selection, counts));
                (has_more, selection, counts) = spawn_blocking(step).await.map_err(|_| QueueError::Stopping)??;
            }
        }
        Ok(counts)
    }

    /// Counts a message that has left its queue, unless it stays with the route whose queue is `to`. The store counts it
    /// where it enters the queue of a route.
    pub(super) fn count_removed(&self, from: &ResolvedQueue, message: &RoutedMessage, to: Option<QueueId>) {
        let balances = &self.services.balances;
        self.release_refusal(from, message);
        if [REFUSED, UNSENDABLE].contains(&from.name.as_str()) {
            balances.end_overflow();
        }
        match (from.kind, balances.account_of(from.whole())) {
            // These are copies of messages that were delivered.
            (QueueKind::Journal, _) => {}
            (QueueKind::DeadLetter, _) => {
                let account = self.failure_account(from, message.stored.reason.as_ref(), message.route.as_deref());
                balances.released(account, message.stored.position);
            }
            // A replayed copy enters the outgoing queue as a new message.
            (kind, Account::Queue(own)) if Some(own) == to && kind != QueueKind::Sent => {}
            (_, account) => balances.withdrawn(account, 1),
        }
    }

    /// Counts a message that has entered a queue, if all routes share that.
    pub(super) fn count_entered(&self, to: &ResolvedQueue, why: Option<&SetAside>, route: Option<&str>) {
        if to.kind == QueueKind::DeadLetter {
            let account = self.failure_account(to, why, route);
            self.services.balances.accepted(account.clone());
            self.services.balances.kept(account, 1);
        }
    }

    pub(super) fn count_purged(&self, queue: &ResolvedQueue, message: &RoutedMessage) {
        let balances = &self.services.balances;
        match queue.kind {
            QueueKind::Journal => return,
            QueueKind::Sent => return balances.delivered(balances.account_of(&queue.name), 1),
            _ => self.count_removed(queue, message, None),
        }
        let account = self.failure_account(queue, message.stored.reason.as_ref(), message.route.as_deref());
        let route = self.route_of_account(&account);
        balances.accepted(account.clone());
        let identity = MessageIdentity {
            foreign_id: message.foreign_id.clone(),
            ..MessageIdentity::of_frame(&message.stored.frame)
        };
        balances.discard(account, route.as_deref(), &identity, DiscardReason::Purged);
    }

    /// Takes a refused message out of the problem that reports its refusal.
    fn release_refusal(&self, from: &ResolvedQueue, RoutedMessage { stored, route, .. }: &RoutedMessage) {
        let Some(why) = stored.reason.as_ref().filter(|_| route.is_none() && self.store.is_new(stored.position)) else {
            return;
        };
        let route = self.route_of_account(&self.failure_account(from, Some(why), None)).unwrap_or_default();
        self.services.counters.refusal_causes.release(&route, &why.reason);
    }

    fn route_of_account(&self, account: &Account) -> Option<String> {
        match account {
            Account::Route(name) => Some(name.clone()).filter(|name| !name.is_empty()),
            Account::Queue(queue) => self.admission.routes().by_queue(*queue).map(|route| route.config.name.clone()),
        }
    }

    /// Returns where a message of this queue counts as kept or discarded.
    fn failure_account(&self, queue: &ResolvedQueue, why: Option<&SetAside>, route: Option<&str>) -> Account {
        // It was counted without a route, even if its queue has one by now.
        let had_no_route = queue.name == REFUSED && why.is_some_and(|why| why.class == MessageClass::NACK_BAD_DST_Q.0);
        match queue.route_record(why, route) {
            RouteRecord::Name(name) => Account::Route(name.to_owned()),
            RouteRecord::Queue(origin) if !had_no_route => self.services.balances.account_of(origin),
            RouteRecord::Queue(_) | RouteRecord::Missing(_) => Account::Route(String::new()),
        }
    }
}

impl Selection {
    /// Counts the next messages that have failed before the start, and returns whether there may be more.
    fn count_earlier(&mut self, counts: &mut HashMap<Account, u32>) -> Result<bool, QueueError> {
        let Some(queue) = self.read()? else { return Ok(false) };
        while let Some(RoutedMessage { stored, route, .. }) = self.pop(&queue)? {
            if !self.admin.store.is_new(stored.position) {
                let account = self.admin.failure_account(&queue, stored.reason.as_ref(), route.as_deref());
                *counts.entry(account).or_default() += 1;
            }
        }
        Ok(true)
    }
}
