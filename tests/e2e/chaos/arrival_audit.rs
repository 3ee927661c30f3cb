//! Detects lost, reordered and unmarked duplicate messages in a chaos run.

use std::collections::{HashMap, HashSet};

use super::reader::Delivery;

#[derive(Default)]
pub(super) struct ArrivalAudit {
    senders: HashMap<String, SenderArrivals>,
    /// Number of distinct messages.
    pub(super) messages: u32,
    pub(super) repeats: u32,
    /// Number of copies marked as redelivered, including first arrivals.
    pub(super) marked: u32,
    /// Messages that first arrived after a later message of the same sender.
    pub(super) out_of_order: Vec<String>,
    /// Messages that arrived unmarked twice from the same state directory. `duplicates.rs` explains why one unmarked copy
    /// may arrive late.
    pub(super) unmarked: Vec<String>,
}

#[derive(Default)]
struct SenderArrivals {
    highest: u32,
    numbers: HashSet<u32>,
    unmarked: HashSet<(u32, String)>,
}

impl ArrivalAudit {
    pub(super) fn add(&mut self, Delivery { routing_key, id, is_marked, body }: &Delivery) {
        let (sender, ordinal) = id.rsplit_once('\\').unwrap();
        assert_eq!(body, ordinal.as_bytes(), "another message came as {id}");
        self.note(sender, ordinal.parse().unwrap(), routing_key, *is_marked);
    }

    fn note(&mut self, sender: &str, number: u32, life: &str, is_marked: bool) {
        let arrived = self.senders.entry(sender.to_owned()).or_default();
        if arrived.numbers.insert(number) {
            self.messages += 1;
            if number < arrived.highest {
                self.out_of_order.push(format!("{sender}\\{number} of {life} behind {}", arrived.highest));
            }
            arrived.highest = arrived.highest.max(number);
        } else {
            self.repeats += 1;
        }
        self.marked += u32::from(is_marked);
        if !is_marked && !arrived.unmarked.insert((number, life.to_owned())) {
            self.unmarked.push(format!("{sender}\\{number} of {life}"));
        }
    }

    /// Returns those of a sender's first `sent` messages that did not arrive.
    pub(super) fn lost(&self, sender: &str, sent: u32) -> Vec<String> {
        let arrived = self.senders.get(sender);
        let missing = (1..=sent).filter(|number| !arrived.is_some_and(|arrived| arrived.numbers.contains(number)));
        missing.map(|number| format!("{sender}\\{number}")).collect()
    }
}

#[test]
fn loss_disorder_and_missing_marks_are_found() {
    let mut tally = ArrivalAudit::default();
    for (number, life, is_marked) in
        [(1, "old", false), (3, "old", false), (1, "old", true), (1, "new", false), (2, "new", true), (3, "old", false)]
    {
        tally.note("a", number, life, is_marked);
    }
    assert_eq!((tally.messages, tally.repeats), (3, 3));
    assert_eq!(tally.lost("a", 4), [r"a\4"]);
    assert_eq!(tally.out_of_order, [r"a\2 of new behind 3"]);
    assert_eq!(tally.unmarked, [r"a\3 of old"]);
}
