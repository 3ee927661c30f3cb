//! Follows routing keys through bindings and alternate exchanges.

use std::collections::{BTreeMap, HashMap, HashSet};

use crate::queue::Queue;
use crate::topic::Keys;
use crate::topology::{Binding, Topology};

/// The longest chain of exchanges that is followed.
const MAX_DEPTH: usize = 32;
/// How often one search may enter an exchange with new keys.
const MAX_ENTRIES: usize = 100_000;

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
    /// The queues that certainly get each of them.
    certain: HashSet<&'a str>,
}

/// Some of a publisher's messages.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Share {
    pub(crate) keys: Keys,
    is_all: bool,
}

/// What a search finds out about each key.
#[derive(Clone, Copy)]
pub(crate) enum Question<'a> {
    /// Whether it certainly reaches a queue.
    IsRouted,
    /// The same, if every binding that does not go by keys matches.
    MayBeRouted,
    /// The same for the dead letters of this queue, but a queue that passes them on counts only if they come to rest.
    MayComeToRest(&'a Queue),
}

/// Its methods return whether the answer is yes for every key.
pub(crate) struct Search<'a> {
    topology: &'a Topology,
    question: Question<'a>,
    pub(crate) arrivals: Vec<(&'a Queue, Share)>,
    entered: HashMap<(&'a str, Share), bool>,
    is_complete: bool,
    #[cfg(test)]
    comparisons: usize,
}

impl Topology {
    /// Returns where messages with these keys go from `exchange`. The default exchange has the empty name.
    pub fn reach(&self, exchange: &str, keys: &Keys) -> Reach<'_> {
        let (is_always_routed, Search { arrivals, is_complete, .. }) = self.search(Question::IsRouted, exchange, keys);
        let queues: BTreeMap<_, _> = arrivals.iter().map(|(queue, _)| (queue.name(), *queue)).collect();
        let certain = arrivals.iter().filter(|(_, share)| share.is_all).map(|(queue, _)| queue.name()).collect();
        Reach { queues: queues.into_values().collect(), is_complete, is_always_routed, certain }
    }

    pub(crate) fn search<'a>(&'a self, question: Question<'a>, exchange: &str, keys: &Keys) -> (bool, Search<'a>) {
        let mut search = Search {
            topology: self,
            question,
            arrivals: Vec::new(),
            entered: HashMap::new(),
            is_complete: true,
            #[cfg(test)]
            comparisons: 0,
        };
        (search.exchange(exchange, Share { keys: keys.clone(), is_all: true }, 0), search)
    }
}

impl Reach<'_> {
    /// Returns why a queue may reject a message on a channel that has already had a confirm, or `None` if the API shows
    /// that none does.
    pub fn why_may_reject(&self) -> Option<String> {
        if !self.is_complete || self.queues.is_empty() {
            return Some("the queues that the route reaches are not known".to_owned());
        }
        // A confirm says nothing about a queue that did not get the message.
        let may_be_new =
            |queue: &Queue| queue.is_quorum() && self.queues.len() > 1 && !self.certain.contains(queue.name());
        let first = "gets only some of the messages, and rejects the first of a channel while it has no majority";
        let about = |queue: &Queue, why| format!("queue {:?} {why}", queue.name());
        let settings = self.queues.iter().find_map(|queue| Some(about(queue, queue.why_may_reject()?)));
        settings.or_else(|| self.queues.iter().find(|queue| may_be_new(queue)).map(|queue| about(queue, first)))
    }
}

impl<'a> Search<'a> {
    fn exchange(&mut self, name: &str, share: Share, depth: usize) -> bool {
        if let ("", Keys::One(queue)) = (name, &share.keys) {
            return self.queue(self.topology.queue(queue), &share, depth);
        }
        let is_within_limits = depth < MAX_DEPTH && self.entered.len() < MAX_ENTRIES;
        let found = self.topology.exchanges.get_key_value(name).filter(|_| !name.is_empty() && is_within_limits);
        let Some((name, exchange)) = found else {
            self.is_complete = false;
            return false;
        };
        self.is_complete &= !self.topology.has_down_queue;
        let entry = (name.as_str(), share.clone());
        if let Some(is_routed) = self.entered.get(&entry) {
            return *is_routed;
        }
        self.entered.insert(entry.clone(), false);
        let (mut is_routed, mut is_always_bound, mut all_lead_on, mut is_bound) = (false, false, true, false);
        for binding in exchange.bindings_for(&share.keys) {
            let Some(matches_all) = self.matches(&exchange.kind, binding, &share.keys) else { continue };
            let (is_all, parts) = match exchange.kind.as_str() {
                "direct" => (matches_all, vec![Keys::One(binding.key.clone())]),
                "topic" if !matches_all => (false, share.keys.matched_by(&binding.key)),
                kind => (["topic", "fanout"].contains(&kind), vec![share.keys.clone()]),
            };
            let mut leads_on = true;
            for part in parts.into_iter().map(|keys| Share { keys, is_all: is_all && share.is_all }) {
                leads_on &= if binding.is_to_queue {
                    self.queue(self.topology.queue(&binding.destination), &part, depth)
                } else {
                    self.exchange(&binding.destination, part, depth + 1)
                };
            }
            is_routed |= matches_all && leads_on;
            is_always_bound |= matches_all;
            all_lead_on &= leads_on;
            is_bound = true;
        }
        // RabbitMQ ignores an alternate exchange that does not exist.
        let alternate = exchange.alternate.as_ref().filter(|it| !is_always_bound && self.topology.has_exchange(it));
        if let Some(alternate) = alternate {
            let rest = Share { is_all: share.is_all && !is_bound, ..share };
            is_routed |= self.exchange(alternate, rest, depth + 1) && all_lead_on;
        }
        self.entered.insert(entry, is_routed);
        is_routed
    }

    /// Returns `None` if the binding matches no key, and otherwise whether it counts as matching all.
    fn matches(&mut self, kind: &str, binding: &Binding, keys: &Keys) -> Option<bool> {
        #[cfg(test)]
        {
            self.comparisons += 1;
        }
        match kind {
            "fanout" => Some(true),
            "direct" => keys.contains(&binding.key).then_some(matches!(keys, Keys::One(_))),
            "topic" => keys.may_match(&binding.key).then(|| keys.all_match(&binding.key)),
            // Each message goes to one of their bindings.
            "x-consistent-hash" | "x-modulus-hash" | "x-random" => Some(binding.is_to_queue),
            _ => {
                self.is_complete &= kind == "headers";
                Some(!matches!(self.question, Question::IsRouted))
            }
        }
    }

    fn queue(&mut self, queue: Option<&'a Queue>, share: &Share, depth: usize) -> bool {
        let Some(queue) = queue else {
            self.is_complete = false;
            return false;
        };
        self.arrivals.push((queue, share.clone()));
        let Question::MayComeToRest(origin) = self.question else { return true };
        match queue.dead_letter_target(&share.keys).filter(|_| queue.removes_messages()) {
            _ if queue.name == origin.name => false,
            Some((exchange, keys)) => depth < MAX_DEPTH && self.exchange(exchange, Share { keys, ..*share }, depth + 1),
            None => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;
    use crate::responses::Responses;

    /// Returns an exchange `shop` that binds a queue of the same name with each key.
    fn topology(kind: &str, keys: &[String]) -> Topology {
        let binding =
            |key| json!({ "source": "shop", "routing_key": key, "destination": key, "destination_type": "queue" });
        Topology::from(Responses {
            overview: from_value(json!({ "rabbitmq_version": "4.2.5" })).unwrap(),
            queues: keys.iter().map(|key| from_value(json!({ "name": key })).unwrap()).collect(),
            exchanges: from_value(json!([{ "name": "shop", "type": kind, "arguments": {} }])).unwrap(),
            bindings: keys.iter().map(|key| from_value(binding(key)).unwrap()).collect(),
            policies: Vec::new(),
            operator_policies: Vec::new(),
            consumers: None,
            statistics: Vec::new(),
        })
    }

    #[test]
    fn a_route_is_compared_only_with_its_own_binding_among_3000() {
        for (kind, binding, keys) in [
            ("direct", "N", "N"),
            ("topic", "N", "N"),
            ("topic", "N.#", "N.#"),
            ("topic", "orders.N.#", "orders.N.#"),
            ("topic", "orders.#.N", "orders.#.N"),
            ("topic", "*.N.#", "eu.N.#"),
            ("topic", "#.N.#", "eu.N.new"),
        ] {
            let numbered = |text: &str| Vec::from_iter((0..3000).map(|number| text.replace('N', &number.to_string())));
            let bindings = numbered(binding);
            let topology = topology(kind, &bindings);
            for (keys, binding) in numbered(keys).iter().zip(&bindings).step_by(100) {
                let (is_routed, search) = topology.search(Question::IsRouted, "shop", &Keys::of_pattern(keys));
                assert!(is_routed && search.arrivals[0].0.name() == binding, "{keys}");
                assert_eq!(search.comparisons, 1, "{keys}");
            }
        }
    }
}
