//! Enters what an operator did to messages into the balances of their routes.

use super::QueueAdmin;
use super::naming::{QueueKind, ResolvedQueue};
use crate::bridge::services::balance::Account;
use crate::bridge::services::discard::{DiscardReason, MessageIdentity};
use crate::store::{QueueId, StoredMessage};

impl QueueAdmin {
    /// Counts messages that were moved out of a queue of a route. The store counts them where they enter.
    pub(super) fn count_moved(&self, from: &ResolvedQueue, to: &ResolvedQueue, count: usize) {
        let balances = &self.services.balances;
        match (from.kind, to.kind) {
            (QueueKind::Journal | QueueKind::DeadLetter, _) => {}
            (_, QueueKind::DeadLetter) => balances.kept(self.account(from), count),
            _ if from.whole() == to.whole() => {}
            _ => balances.withdrawn(self.account(from), count),
        }
    }

    /// Counts a message that was put back into a route's queue, one of its sub-queues, or an outgoing queue.
    pub(super) fn count_requeued(&self, from: &ResolvedQueue, to: QueueId, stored: &StoredMessage) {
        let balances = &self.services.balances;
        if from.kind == QueueKind::DeadLetter {
            balances.released(stored.reason.as_ref());
        } else if self.account(from) != Account::Queue(to) {
            balances.withdrawn(self.account(from), 1);
        }
    }

    pub(super) fn count_purged(&self, queue: &ResolvedQueue, stored: &StoredMessage) {
        let balances = &self.services.balances;
        let account = match queue.kind {
            // These are copies of messages that were delivered.
            QueueKind::Journal => return,
            QueueKind::Sent => return balances.delivered(self.account(queue), 1),
            QueueKind::DeadLetter => {
                let account = balances.released(stored.reason.as_ref());
                balances.accepted(account.clone());
                account
            }
            _ => self.account(queue),
        };
        let route = match &account {
            Account::Route(name) => Some(name.clone()).filter(|name| !name.is_empty()),
            Account::Queue(queue) => match self.admission.routes().by_queue(*queue) {
                Some(route) => Some(route.config.name.clone()),
                None => balances.sender_of(*queue),
            },
        };
        balances.discard(account, route.as_deref(), &MessageIdentity::of_frame(&stored.frame), DiscardReason::Purged);
    }

    fn account(&self, queue: &ResolvedQueue) -> Account {
        self.services.balances.account_of(queue.whole())
    }
}
