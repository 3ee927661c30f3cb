//! The auditor's record of the messages that one machine sends to the other.

use std::collections::BTreeSet;

use msmq::wire::MessageId;

use crate::disk::{DESTINATIONS, SimulatedMessage};

#[derive(Default)]
pub(crate) struct DeliveryAudit {
    /// All messages created, each with its sender's epoch.
    made: Vec<(SimulatedMessage, u64)>,
    /// The ordinals of messages that are safe or refused.
    settled: BTreeSet<u32>,
    /// Settled messages that the receiver forgot in a crash. Only these may be delivered again.
    pub(crate) forgotten: BTreeSet<u32>,
    pub(crate) repeats: u64,
    acknowledged: BTreeSet<u32>,
    /// The number of duplicates that reached the disk.
    pub(crate) duplicates: u64,
    pub(crate) acknowledgments: u64,
}

impl DeliveryAudit {
    pub(crate) fn made(&mut self, letter: SimulatedMessage, life: u64) {
        let latest = self.made.last().map_or(0, |(latest, _)| latest.ordinal);
        assert!(letter.ordinal > latest, "ordinal {} is given out after {latest}", letter.ordinal);
        self.made.push((letter, life));
    }

    pub(crate) fn settled(&mut self, letter: SimulatedMessage) {
        assert!(self.made.iter().any(|(made, _)| *made == letter), "{letter:?} was never sent");
        if !self.settled.insert(letter.ordinal) {
            assert!(self.forgotten.remove(&letter.ordinal), "{letter:?} is stored twice");
            self.repeats += 1;
        }
    }

    /// Records that the sender got an acknowledgment, and asserts that the message is settled.
    pub(crate) fn acknowledged(&mut self, letter: SimulatedMessage) {
        assert!(self.settled.contains(&letter.ordinal), "{letter:?} is acknowledged and not safe");
        self.acknowledged.insert(letter.ordinal);
        self.acknowledgments += 1;
    }

    /// Compares the receiver's inbox with the created messages at the end of a run. `life` is the sender's last epoch.
    pub(crate) fn audit(&self, inbox: &[(MessageId, SimulatedMessage)], life: u64) {
        let mut there = BTreeSet::new();
        let firsts: Vec<_> = inbox.iter().filter(|(_, letter)| there.insert(letter.ordinal)).collect();
        assert!((inbox.len() - firsts.len()) as u64 <= self.repeats, "something is there twice");
        for (letter, made_in) in &self.made {
            // Unacknowledged express messages exist only in the sender's memory.
            let may_be_lost = !letter.recoverable && *made_in != life && !self.acknowledged.contains(&letter.ordinal);
            let is_there = there.contains(&letter.ordinal);
            assert!(may_be_lost || is_there != letter.is_refused(), "{letter:?} never arrived, or was refused");
        }
        for destination in 0..DESTINATIONS {
            // Messages in flight during a sender crash may arrive after those sent since the restart. Recoverable ones
            // are then duplicates, but express ones arrive out of order.
            let counts =
                |letter: &SimulatedMessage| letter.destination == destination && (letter.recoverable || life == 0);
            let ordinals: Vec<u32> =
                firsts.iter().filter(|(_, letter)| counts(letter)).map(|(_, letter)| letter.ordinal).collect();
            assert!(ordinals.is_sorted(), "queue {destination} is out of order: {ordinals:?}");
        }
    }
}
