//! The rule that every simulation audits: accepted = delivered + waiting + kept + discarded.

use std::fmt::Debug;

/// Where an accepted message is. One that has several copies counts once.
#[derive(Clone, Copy)]
pub(super) enum Place {
    Delivered,
    Waiting,
    Kept,
    Discarded,
}

/// Asserts the balance of the messages whose previous owner has deleted its copy.
pub(super) fn check_balance<T: Copy + Debug>(accepted: impl Iterator<Item = T>, find: impl Fn(T) -> Option<Place>) {
    let (mut total, mut counts, mut lost) = (0, [0_usize; 4], Vec::new());
    for message in accepted {
        total += 1;
        match find(message) {
            Some(place) => counts[place as usize] += 1,
            None => lost.push(message),
        }
    }
    let [delivered, waiting, kept, discarded] = counts;
    assert_eq!(total, delivered + waiting + kept + discarded, "the balance {counts:?} lacks {lost:?}");
}
