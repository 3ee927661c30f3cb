//! Follows messages from queue to queue, through dead-letter exchanges.

use std::collections::HashSet;

use crate::queue::{Doubt, Overflow, Queue};
use crate::reach::Question;
use crate::topic::Keys;
use crate::topology::Topology;

/// A queue in which messages can come to rest.
#[derive(Debug)]
#[non_exhaustive]
pub struct RestingPlace<'a> {
    /// The queue.
    pub queue: &'a Queue,
    /// Why the messages that it removes can be lost, as the end of a sentence about it. `None` if they are kept.
    pub why_removed_are_lost: Option<&'static str>,
    /// Whether it loses the dead letters of another queue when it is full, because nobody sends them again.
    pub loses_incoming: bool,
}

/// Messages that arrive in a queue.
struct Arrival<'a> {
    queue: &'a Queue,
    keys: Keys,
    is_retried: bool,
}

impl Topology {
    /// Returns the queues that messages with these keys reach from `exchange`, at once or as dead letters. A queue
    /// appears again if other keys reach it.
    pub fn resting_places(&self, exchange: &str, keys: &Keys) -> Vec<RestingPlace<'_>> {
        self.follow(self.arrivals(exchange, keys, true))
    }

    /// Like [`resting_places`](Self::resting_places), for all that is published to `queue`.
    pub fn resting_places_from<'a>(&'a self, queue: &'a Queue) -> Vec<RestingPlace<'a>> {
        // A queue without bindings gets its messages from the default exchange.
        let own_name = queue.bound_keys.is_empty().then(|| Keys::One(queue.name.clone()));
        let keys = queue.bound_keys.iter().cloned().chain(own_name);
        self.follow(keys.map(|keys| Arrival { queue, keys, is_retried: true }).collect())
    }

    fn arrivals(&self, exchange: &str, keys: &Keys, is_retried: bool) -> Vec<Arrival<'_>> {
        let mut arrivals = self.search(Question::IsRouted, exchange, keys).1.arrivals;
        // Beside a lasting queue, a temporary one only watches.
        if arrivals.iter().any(|(queue, _)| !queue.is_temporary) {
            arrivals.retain(|(queue, _)| !queue.is_temporary);
        }
        arrivals.into_iter().map(|(queue, share)| Arrival { queue, keys: share.keys, is_retried }).collect()
    }

    /// Any queue with a dead-letter exchange may use it, because a consumer can reject a message.
    fn follow<'a>(&'a self, mut open: Vec<Arrival<'a>>) -> Vec<RestingPlace<'a>> {
        let (mut places, mut followed) = (Vec::new(), HashSet::new());
        while let Some(Arrival { queue, keys, is_retried }) = open.pop() {
            if queue.doubt == Some(Doubt::Down) {
                continue;
            }
            let why_removed_are_lost = self.why_removed_are_lost(queue, &keys);
            // A quorum queue takes a dead letter even when it is full.
            let loses_incoming = match queue.when_full().filter(|_| !is_retried && !queue.is_quorum()) {
                Some(Overflow::Reject) => true,
                Some(Overflow::RejectAndDeadLetter) => why_removed_are_lost.is_some(),
                Some(Overflow::DropHead) | None => false,
            };
            places.push(RestingPlace { queue, why_removed_are_lost, loses_incoming });
            let is_retried = queue.retries_dead_letters();
            if let Some((exchange, keys)) = queue.dead_letter_target(&keys)
                && followed.insert((exchange, keys.clone(), is_retried))
            {
                open.extend(self.arrivals(exchange, &keys, is_retried));
            }
        }
        places
    }

    fn why_removed_are_lost(&self, queue: &Queue, keys: &Keys) -> Option<&'static str> {
        let Some((exchange, keys)) = queue.dead_letter_target(keys) else { return Some("keeps no dead letters") };
        // The dead letters may go to a queue that is down.
        if queue.retries_dead_letters() || self.has_down_queue {
            return None;
        }
        if !self.search(Question::MayBeRouted, exchange, &keys).0 {
            return Some("its dead-letter exchange does not lead every key to a queue");
        }
        // RabbitMQ discards a message that would go round in a cycle.
        let (comes_to_rest, search) = self.search(Question::MayComeToRest(queue), exchange, &keys);
        let comes_back = search.arrivals.iter().any(|(other, _)| other.name == queue.name);
        (comes_back && !comes_to_rest).then_some("its dead letters come back to it")
    }
}

impl Queue {
    /// Returns the exchange and the keys with which it passes on messages that have `keys`.
    pub(crate) fn dead_letter_target(&self, keys: &Keys) -> Option<(&str, Keys)> {
        let (exchange, fixed) = self.dead_letters()?;
        Some((exchange, fixed.map_or_else(|| keys.clone(), |key| Keys::One(key.to_owned()))))
    }
}
