//! Follows routing keys through bindings and alternate exchanges.

use std::collections::{BTreeMap, HashMap};

use crate::topic::Keys;
use crate::topology::{Binding, Queue, Topology};

/// The longest chain of exchanges that is followed.
const MAX_DEPTH: usize = 32;

/// Where the messages of one publisher can arrive.
#[derive(Debug)]
#[non_exhaustive]
pub struct Reach<'a> {
    /// The queues that may get one, by name.
    pub queues: Vec<&'a Queue>,
    /// Whether no other queue can.
    pub is_complete: bool,
    /// Whether each of them certainly reaches a queue.
    pub is_always_routed: bool,
}

struct Search<'a, 'k> {
    topology: &'a Topology,
    keys: &'k Keys,
    queues: BTreeMap<&'a str, &'a Queue>,
    /// For each exchange that was entered, whether it routes all keys.
    entered: HashMap<&'a str, bool>,
    is_complete: bool,
}

impl Topology {
    /// Returns where messages with these keys go from `exchange`. The default exchange has the empty name.
    pub fn reach(&self, exchange: &str, keys: &Keys) -> Reach<'_> {
        let mut search =
            Search { topology: self, keys, queues: BTreeMap::new(), entered: HashMap::new(), is_complete: true };
        let is_always_routed = search.exchange(exchange, 0);
        Reach { queues: search.queues.into_values().collect(), is_complete: search.is_complete, is_always_routed }
    }
}

/// The methods return whether every key ends in a queue.
impl Search<'_, '_> {
    fn exchange(&mut self, name: &str, depth: usize) -> bool {
        if let ("", Keys::One(queue)) = (name, self.keys) {
            return self.queue(queue);
        }
        let found = self.topology.exchanges.get_key_value(name).filter(|_| !name.is_empty() && depth < MAX_DEPTH);
        let Some((name, exchange)) = found else {
            self.is_complete = false;
            return false;
        };
        if let Some(is_routed) = self.entered.get(name.as_str()) {
            return *is_routed;
        }
        self.entered.insert(name, false);
        let (mut is_routed, mut is_always_bound, mut all_lead_on) = (false, false, true);
        for binding in &exchange.bindings {
            let Some(matches_all) = self.matches(&exchange.kind, binding) else { continue };
            let leads_on = if binding.is_to_queue {
                self.queue(&binding.destination)
            } else {
                self.exchange(&binding.destination, depth + 1)
            };
            is_routed |= matches_all && leads_on;
            is_always_bound |= matches_all;
            all_lead_on &= leads_on;
        }
        // RabbitMQ ignores an alternate exchange that does not exist.
        let alternate = exchange.alternate.as_ref().filter(|it| !is_always_bound && self.topology.has_exchange(it));
        if let Some(alternate) = alternate {
            is_routed |= self.exchange(alternate, depth + 1) && all_lead_on;
        }
        self.entered.insert(name, is_routed);
        is_routed
    }

    /// Returns `None` if the binding matches no key, and otherwise whether it certainly matches all.
    fn matches(&mut self, kind: &str, binding: &Binding) -> Option<bool> {
        match kind {
            "fanout" => Some(true),
            "direct" => self.keys.contains(&binding.key).then_some(matches!(self.keys, Keys::One(_))),
            "topic" => self.keys.may_match(&binding.key).then(|| self.keys.all_match(&binding.key)),
            "headers" => Some(false),
            // Each message goes to one of their bindings.
            "x-consistent-hash" | "x-modulus-hash" | "x-random" => Some(binding.is_to_queue),
            _ => {
                self.is_complete = false;
                Some(false)
            }
        }
    }

    fn queue(&mut self, name: &str) -> bool {
        let queue = self.topology.queue(name);
        self.queues.extend(queue.map(|queue| (queue.name(), queue)));
        self.is_complete &= queue.is_some();
        queue.is_some()
    }
}
