//! Enters what an operator did to messages into the balances of their routes.

use msmq::wire::MessageClass;

use super::QueueAdmin;
use super::naming::{QueueKind, ResolvedQueue};
use super::origin::RouteRecord;
use crate::bridge::services::balance::Account;
use crate::bridge::services::discard::{DiscardReason, MessageIdentity};
use crate::bridge::services::queue_names::{REFUSED, UNSENDABLE};
use crate::store::{QueueId, RoutedMessage, SetAside};

impl QueueAdmin {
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
        let identity = MessageIdentity::of_frame(&message.stored.frame);
        balances.discard(account, route.as_deref(), &identity, DiscardReason::Purged);
    }

    /// Takes a refused message out of the problem that reports its refusal.
    fn release_refusal(&self, from: &ResolvedQueue, RoutedMessage { stored, route }: &RoutedMessage) {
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
