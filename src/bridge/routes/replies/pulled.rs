//! The queues on Windows from which routes pull replies.

use std::collections::HashMap;

use msmq::wire::FormatName;

use crate::config::main_file::machines::PullSource;
use crate::config::names::queue_name::{identity, is_destination};
use crate::config::names::reply_to::find_target;
use crate::config::{Brokers, Config};

/// A queue that a service can reply to, and that a route pulls from.
#[derive(Debug)]
pub(crate) struct PulledQueue {
    source: PullSource,
    pub(crate) connector: String,
    /// Whether the route publishes to `{reply_to}`.
    pub(crate) is_by_reply_to: bool,
}

impl PulledQueue {
    /// Returns the name by which Windows knows the queue.
    pub(crate) fn name(&self) -> FormatName {
        FormatName::Direct(self.source.queue.clone())
    }

    fn is_on_machine_of(&self, queue: &FormatName) -> bool {
        matches!(queue, FormatName::Direct(direct) if self.source.is_on(&direct.address))
    }
}

#[derive(Debug, Default)]
pub(crate) struct PulledQueues {
    all: Vec<PulledQueue>,
    /// Indexes of `all`, by the queue's lower-case path.
    by_path: HashMap<String, Vec<usize>>,
    /// By the exchange and fixed routing key of the route.
    by_address: HashMap<(String, String), Vec<usize>>,
    by_reply_to: Vec<usize>,
    brokers: Brokers,
}

impl PulledQueues {
    pub(super) fn new(config: &Config) -> Self {
        let mut queues = Self { brokers: Brokers::of(config), ..Self::default() };
        for route in config.routes.iter().filter(|route| is_destination(&route.from.queue)) {
            let Some(source) = route.from.pull.as_ref() else { continue };
            let (index, is_by_reply_to) = (queues.all.len(), route.to.routing_key.is_reply_to());
            queues.by_path.entry(identity(&source.queue.queue)).or_default().push(index);
            if is_by_reply_to {
                queues.by_reply_to.push(index);
            } else if let Some(key) = route.to.reply_key() {
                queues.by_address.entry((route.to.exchange.clone(), key)).or_default().push(index);
            }
            queues.all.push(PulledQueue {
                source: source.clone(),
                connector: route.to.connector.clone(),
                is_by_reply_to,
            });
        }
        queues
    }

    /// Returns the pulled queue that has this name.
    pub(crate) fn named(&self, name: &FormatName) -> Option<&PulledQueue> {
        let FormatName::Direct(direct) = name else { return None };
        self.at(self.by_path.get(&identity(&direct.queue))?).find(|queue| queue.is_on_machine_of(name))
    }

    /// Returns a queue whose route leads to `reply_to` on the broker of `connector`. One on the machine of `service`, the
    /// queue of the request, is preferred.
    pub(crate) fn leading_to(&self, reply_to: &str, connector: &str, service: &FormatName) -> Option<&PulledQueue> {
        let best = |indexes: &[usize]| {
            let usable = self.at(indexes).filter(|queue| self.brokers.is_same(&queue.connector, connector));
            usable.min_by_key(|queue| !queue.is_on_machine_of(service))
        };
        find_target(reply_to, |exchange, key| best(self.by_address.get(&(exchange.to_owned(), key.to_owned()))?))
            .or_else(|| best(&self.by_reply_to))
    }

    fn at<'a>(&'a self, indexes: &[usize]) -> impl Iterator<Item = &'a PulledQueue> {
        indexes.iter().filter_map(|index| self.all.get(*index))
    }
}
