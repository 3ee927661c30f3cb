//! A simulated broker whose queues have a single active consumer. Deliveries and settlements take time, and are lost
//! with their channel.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::mpsc;

use connector_api::{Delivery, Disposition, IncomingMessage, Receipt};

use super::audit::Audit;
use super::{QUEUES, number};

pub(super) const PREFETCH: u16 = 12;

pub(super) struct Broker {
    marks_redeliveries: bool,
    has_dead_letter_exchange: bool,
    /// Messages keep their queue position until they are settled.
    queues: [BTreeMap<u32, IncomingMessage>; QUEUES],
    channels: BTreeMap<u64, Channel>,
    next_channel: u64,
}

struct Channel {
    queue: usize,
    open: BTreeSet<u32>,
    deliveries: VecDeque<Delivery>,
    settle: mpsc::Sender<(u32, Disposition)>,
    settlements: mpsc::Receiver<(u32, Disposition)>,
}

impl Broker {
    pub(super) fn new(marks_redeliveries: bool, has_dead_letter_exchange: bool) -> Self {
        Self {
            marks_redeliveries,
            has_dead_letter_exchange,
            queues: Default::default(),
            channels: BTreeMap::new(),
            next_channel: 0,
        }
    }

    pub(super) fn publish(&mut self, place: u32, message: &IncomingMessage) {
        for queue in &mut self.queues {
            queue.insert(place, message.clone());
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queues.iter().all(BTreeMap::is_empty)
    }

    pub(super) fn bodies(&self, queue: usize) -> impl Iterator<Item = u32> {
        self.queues[queue].values().map(|message| number(&message.body))
    }

    pub(super) fn open(&mut self, queue: usize) -> u64 {
        let (settle, settlements) = mpsc::channel();
        self.next_channel += 1;
        let channel = Channel { queue, open: BTreeSet::new(), deliveries: VecDeque::new(), settle, settlements };
        self.channels.insert(self.next_channel, channel);
        self.next_channel
    }

    pub(super) fn is_open(&self, id: u64) -> bool {
        self.channels.contains_key(&id)
    }

    pub(super) fn unsettled(&self, id: u64) -> impl Iterator<Item = u32> {
        self.channels.get(&id).into_iter().flat_map(|channel| channel.open.iter().copied())
    }

    pub(super) fn receive(&mut self, id: u64) -> Option<Delivery> {
        self.channels.get_mut(&id)?.deliveries.pop_front()
    }

    /// Applies up to `settlements` settlements of a channel, and fills its prefetch window.
    pub(super) fn serve(&mut self, id: u64, settlements: usize, audit: &mut Audit) {
        let Some(queue) = self.channels.get(&id).map(|channel| channel.queue) else { return };
        let Some((_, channel)) =
            self.channels.iter_mut().find(|(_, it)| it.queue == queue).filter(|(first, _)| **first == id)
        else {
            return;
        };
        for (place, disposition) in channel.settlements.try_iter().take(settlements) {
            if disposition != Disposition::Requeue {
                assert!(channel.open.remove(&place));
                let body = number(&self.queues[queue].remove(&place).unwrap().body);
                audit.settled[queue].push(body);
                if disposition == Disposition::Refuse && self.has_dead_letter_exchange {
                    audit.dead_letters[queue].push(body);
                }
            }
        }
        for (&place, message) in self.queues[queue].iter_mut().take(PREFETCH.into()) {
            if channel.open.insert(place) {
                let settle = channel.settle.clone();
                let receipt = Receipt::new(move |disposition| settle.send((place, disposition)).unwrap_or_default());
                channel.deliveries.push_back(Delivery { message: message.clone(), receipt });
                message.redelivered = self.marks_redeliveries;
            }
        }
    }

    /// Ends a channel without applying the settlements in transit.
    pub(super) fn cut(&mut self, id: u64, audit: &mut Audit) {
        if let Some(Channel { queue, open, .. }) = self.channels.remove(&id) {
            audit.in_doubt[queue].extend(open.intersection(&audit.sent[queue]));
        }
    }
}
