//! Tracks duplicate copies of messages in RabbitMQ.
//!
//! The bridge publishes a message unmarked once, and marks every later copy as redelivered. The unmarked copy can
//! arrive last: the broker may process data from a killed bridge or a broken connection after the marked copy.

use std::collections::HashMap;

use crate::harness::broker::ReceivedDelivery;

/// The copies that have arrived, keyed by message ID.
#[derive(Default)]
pub struct DuplicateTracker(HashMap<String, MessageCopies>);

#[derive(Clone, Copy, Default)]
struct MessageCopies {
    copies: u32,
    unmarked: u32,
    /// Whether the unmarked copy arrived after a marked one.
    is_late: bool,
}

impl DuplicateTracker {
    /// Records a copy. Panics on a second unmarked copy, which a consumer could not recognize as a duplicate.
    pub fn add(&mut self, message: &ReceivedDelivery) {
        self.note(&message.id(), message.redelivered()).unwrap_or_else(|wrong| panic!("{wrong}"));
    }

    pub fn note(&mut self, id: &str, is_marked: bool) -> Result<(), String> {
        let arrived = self.0.entry(id.to_owned()).or_default();
        arrived.is_late |= !is_marked && arrived.copies > 0;
        arrived.copies += 1;
        arrived.unmarked += u32::from(!is_marked);
        if arrived.unmarked > 1 {
            return Err(format!("{id} came {} times, and {} do not say so", arrived.copies, arrived.unmarked));
        }
        Ok(())
    }

    /// Returns the number of duplicates, not counting the first copy of each message.
    pub fn repeats(&self) -> u32 {
        self.0.values().map(|arrived| arrived.copies - 1).sum()
    }

    /// Returns the number of messages whose unmarked copy arrived after a marked one.
    pub fn late(&self) -> usize {
        self.0.values().filter(|arrived| arrived.is_late).count()
    }
}
