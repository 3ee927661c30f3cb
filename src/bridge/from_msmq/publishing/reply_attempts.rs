//! Limits the attempts to publish a reply. Each requester chooses its own queue, and one that is full must not block the
//! replies to all others.

use std::collections::BTreeMap;

use connector_api::DeliveryError;

use crate::store::Position;

pub(in crate::bridge) const MAX_ATTEMPTS: u8 = 3;
/// More than a route has in flight. It is reached only if counted messages expire or are purged.
const MAX_COUNTED: usize = 1 << 17;

/// The failed attempts of each reply.
#[derive(Debug, Default)]
pub(super) struct ReplyAttempts(BTreeMap<Position, u8>);

impl ReplyAttempts {
    /// Records the outcome of an attempt, and makes it a refusal if it is the last.
    pub(super) fn record(&mut self, position: Position, outcome: &mut Result<(), DeliveryError>) {
        let attempts = self.0.remove(&position).unwrap_or(0) + 1;
        let Err(error @ DeliveryError::Retry(_)) = outcome else { return };
        if attempts == MAX_ATTEMPTS {
            let reason = format!("{MAX_ATTEMPTS} attempts failed, so the requester's queue may be full: {error}");
            *outcome = Err(DeliveryError::Refused(reason));
            return;
        }
        if self.0.len() == MAX_COUNTED {
            self.0.clear();
        }
        self.0.insert(position, attempts);
    }
}
