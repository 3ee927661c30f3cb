//! Decides about deliveries without an id that equal settled ones, by looking at what follows them.

use crate::bridge::tracking::deliveries::DeliveryIdentity;
use crate::bridge::tracking::deliveries::tracker::{ChannelId, DeliveryTracker, Evidence};

/// The candidates at the front of a consumer's backlog.
#[derive(Debug, Default)]
pub(super) struct Lookahead {
    length: usize,
    /// Whether they are repeats; `None` while that depends on the next delivery.
    are_proven: Option<bool>,
}

impl Lookahead {
    /// Returns the evidence for the first of `backlog`, which the caller must then admit. Returns `None` to wait for
    /// another delivery, unless `is_complete`.
    pub(super) fn next<'a>(
        &mut self,
        tracker: &DeliveryTracker,
        channel: ChannelId,
        mut backlog: impl Iterator<Item = &'a DeliveryIdentity>,
        is_complete: bool,
    ) -> Option<Evidence> {
        let first = backlog.next()?;
        let evidence = tracker.evidence(channel, first);
        if self.length == 0 {
            let Evidence::Candidate(_) = evidence else { return Some(evidence) };
            *self = Self { length: 1, are_proven: None };
        }
        if self.are_proven.is_none() {
            for delivery in backlog.skip(self.length - 1) {
                match tracker.evidence(channel, delivery) {
                    _ if delivery.priority != first.priority => self.are_proven = Some(false),
                    Evidence::Candidate(_) => self.length += 1,
                    evidence => self.are_proven = Some(tracker.is_proof(evidence)),
                }
                if self.are_proven.is_some() {
                    break;
                }
            }
        }
        self.are_proven = Some(self.are_proven.or(is_complete.then_some(false))?);
        self.length -= 1;
        Some(match evidence {
            Evidence::Candidate(number) if self.are_proven == Some(true) => Evidence::Repeat(number),
            evidence => evidence,
        })
    }
}
