//! A simulated broker. Deliveries and settlements take time, and are lost with their channel. The two ends of a channel
//! can notice its failure at different times.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::mpsc;

use connector_api::{Delivery, Disposition, IncomingMessage, Receipt, Value};

use super::audit::Audit;
use super::{NEVER_DUE, QUEUES, Scenario, number};
use crate::mqqb::Moment;

/// A header that tells equal messages apart for the audit. The bridge ignores it.
const PLACE: &str = "x-opt-place";

pub(super) struct Broker {
    scenario: Scenario,
    /// Messages keep their queue position until they are settled.
    queues: [BTreeMap<u32, Queued>; QUEUES],
    channels: BTreeMap<u64, Channel>,
    /// What the bridge still holds of channels that the broker has closed, and when it notices that.
    severed: BTreeMap<u64, (VecDeque<Delivery>, Moment)>,
    next_channel: u64,
}

struct Queued {
    message: IncomingMessage,
    deliveries: u32,
    is_open: bool,
}

struct Channel {
    queue: usize,
    prefetch: u16,
    open: BTreeSet<u32>,
    deliveries: VecDeque<Delivery>,
    settle: mpsc::Sender<InTransit>,
    in_transit: mpsc::Receiver<InTransit>,
    is_answered: bool,
    /// Set when nothing passes any more: the time at which the broker closes the channel.
    closes_at: Option<Moment>,
    is_abandoned: bool,
}

enum InTransit {
    Settlement(u32, Disposition),
    RoundTrip,
}

pub(super) fn place(message: &IncomingMessage) -> u32 {
    let Some(Value::Int(place)) = message.headers.get(PLACE) else { panic!("the header is missing") };
    u32::try_from(*place).unwrap()
}

impl Broker {
    pub(super) fn new(scenario: Scenario) -> Self {
        Self {
            scenario,
            queues: Default::default(),
            channels: BTreeMap::new(),
            severed: BTreeMap::new(),
            next_channel: 0,
        }
    }

    pub(super) fn publish(&mut self, place: u32, mut message: IncomingMessage) {
        message.headers.set(PLACE, Value::Int(place.into()));
        for queue in &mut self.queues {
            queue.insert(place, Queued { message: message.clone(), deliveries: 0, is_open: false });
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queues.iter().all(BTreeMap::is_empty)
    }

    pub(super) fn bodies(&self, queue: usize) -> impl Iterator<Item = u32> {
        self.queues[queue].values().map(|queued| number(&queued.message.body))
    }

    pub(super) fn open(&mut self, queue: usize, prefetch: u16) -> u64 {
        let (settle, in_transit) = mpsc::channel();
        self.next_channel += 1;
        let channel = Channel {
            queue,
            prefetch,
            open: BTreeSet::new(),
            deliveries: VecDeque::new(),
            settle,
            in_transit,
            is_answered: false,
            closes_at: None,
            is_abandoned: false,
        };
        self.channels.insert(self.next_channel, channel);
        self.next_channel
    }

    /// Whether the bridge takes the channel for open.
    pub(super) fn seems_open(&self, id: u64) -> bool {
        self.channels.get(&id).is_some_and(|channel| !channel.is_abandoned) || self.severed.contains_key(&id)
    }

    pub(super) fn works(&self, id: u64) -> bool {
        self.channels.get(&id).is_some_and(|channel| channel.closes_at.is_none())
    }

    pub(super) fn unsettled(&self, id: u64) -> impl Iterator<Item = u32> {
        self.channels.get(&id).into_iter().flat_map(|channel| channel.open.iter().copied())
    }

    pub(super) fn receive(&mut self, id: u64) -> Option<Delivery> {
        match self.severed.get_mut(&id) {
            Some((deliveries, _)) => deliveries.pop_front(),
            None => self.channels.get_mut(&id).filter(|channel| channel.closes_at.is_none())?.deliveries.pop_front(),
        }
    }

    pub(super) fn begin_round_trip(&mut self, id: u64) {
        self.channels.get(&id).inspect(|channel| channel.settle.send(InTransit::RoundTrip).unwrap());
    }

    pub(super) fn take_answer(&mut self, id: u64) -> bool {
        self.channels.get_mut(&id).is_some_and(|channel| std::mem::take(&mut channel.is_answered))
    }

    /// Lets up to `frames` frames of a channel arrive, and fills its prefetch window.
    pub(super) fn serve(&mut self, id: u64, frames: usize, audit: &mut Audit) {
        let Some(queue) = self.channels.get(&id).map(|channel| channel.queue) else { return };
        let is_active = self.scenario.has_competing_consumers
            || self.channels.iter().find(|(_, it)| it.queue == queue).is_some_and(|(first, _)| *first == id);
        let Some(channel) = self.channels.get_mut(&id) else { return };
        for frame in channel.in_transit.try_iter().take(if channel.closes_at.is_some() { 0 } else { frames }) {
            match frame {
                InTransit::RoundTrip => channel.is_answered = true,
                InTransit::Settlement(_, Disposition::Requeue) => {}
                InTransit::Settlement(place, disposition) => {
                    assert!(channel.open.remove(&place));
                    let Queued { message, deliveries, .. } = self.queues[queue].remove(&place).unwrap();
                    let is_taken_for_a_repeat = deliveries == 1 && !audit.taken_as_new[queue].contains(&place);
                    assert!(!is_taken_for_a_repeat, "the first delivery of message {place} was taken for a repeat");
                    audit.settled[queue].push(number(&message.body));
                    if disposition == Disposition::Refuse && self.scenario.has_dead_letter_exchange {
                        audit.dead_letters[queue].push(number(&message.body));
                    }
                }
            }
        }
        let room = if is_active { usize::from(channel.prefetch) - channel.open.len() } else { 0 };
        for (&place, queued) in self.queues[queue].iter_mut().filter(|(_, queued)| !queued.is_open).take(room) {
            let settle = channel.settle.clone();
            let receipt = Receipt::new(move |it| settle.send(InTransit::Settlement(place, it)).unwrap_or_default());
            // The count makes deliveries due, so the scenarios in which none may be have a queue without one.
            if self.scenario.settle_after != NEVER_DUE {
                queued.message.headers.set("x-delivery-count", Value::Int(queued.deliveries.into()));
            }
            let redelivered = queued.deliveries > 0 && self.scenario.marks_redeliveries;
            channel
                .deliveries
                .push_back(Delivery { message: IncomingMessage { redelivered, ..queued.message.clone() }, receipt });
            channel.open.insert(place);
            (queued.deliveries, queued.is_open) = (queued.deliveries + 1, true);
        }
    }

    pub(super) fn step(&mut self, now: Moment, audit: &mut Audit) {
        self.severed.retain(|_, (_, until)| now < *until);
        let due = self.channels.iter().filter(|(_, channel)| channel.closes_at.is_some_and(|at| at <= now));
        for id in due.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.close(id, audit);
        }
    }

    /// Lets nothing pass on a channel, which the broker notices only at `until`.
    pub(super) fn stall(&mut self, id: u64, until: Moment) {
        self.channels.entry(id).and_modify(|channel| channel.closes_at = channel.closes_at.or(Some(until)));
    }

    /// Ends a channel at the broker. The bridge notices that only at `until`.
    pub(super) fn sever(&mut self, id: u64, until: Moment, audit: &mut Audit) {
        if let Some(channel) = self.close(id, audit).filter(|channel| !channel.is_abandoned) {
            self.severed.insert(id, (channel.deliveries, until));
        }
    }

    /// Ends a channel at the bridge, without applying the settlements in transit. The broker notices that at once, unless
    /// the channel is stalled.
    pub(super) fn cut(&mut self, id: u64, audit: &mut Audit) {
        self.severed.remove(&id);
        match self.channels.get_mut(&id).filter(|channel| channel.closes_at.is_some()) {
            Some(stalled) => stalled.is_abandoned = true,
            None => drop(self.close(id, audit)),
        }
    }

    /// Deletes requeued messages, as if they had expired.
    pub(super) fn expire(&mut self, mut is_chosen: impl FnMut() -> bool, audit: &mut Audit) {
        for (queue, vanished) in self.queues.iter_mut().zip(&mut audit.vanished) {
            let expired = queue.extract_if(.., |_, queued| queued.deliveries > 0 && !queued.is_open && is_chosen());
            vanished.extend(expired.map(|(_, queued)| number(&queued.message.body)));
        }
    }

    fn close(&mut self, id: u64, audit: &mut Audit) -> Option<Channel> {
        let channel = self.channels.remove(&id)?;
        audit.in_doubt[channel.queue].extend(channel.open.intersection(&audit.sent[channel.queue]));
        audit.ended_channels[channel.queue] += 1;
        for place in &channel.open {
            self.queues[channel.queue].entry(*place).and_modify(|queued| queued.is_open = false);
        }
        Some(channel)
    }
}
