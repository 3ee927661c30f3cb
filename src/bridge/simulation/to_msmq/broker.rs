//! A simulated broker. Deliveries and settlements take time, and are lost with their channel. The two ends of a channel
//! can notice its failure at different times.
//!
//! Its queues are those of RabbitMQ 4.2: returned messages come first, in the order of their return, and each return counts
//! towards the delivery limit. A cancellation returns all deliveries that are on their way, which is worse than what RabbitMQ
//! does.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::mpsc;

use connector_api::{Delivery, Disposition, IncomingMessage, QueueCounts, Receipt, Value};
use msmq::Moment;

use super::audit::Audit;
use super::{NEVER_DUE, QUEUES, Scenario, number};

/// A header that tells equal messages apart for the audit. The bridge ignores it.
const PLACE: &str = "x-opt-place";
const DELIVERY_LIMIT: u32 = 20;

pub(super) struct Broker {
    scenario: Scenario,
    /// Whether it ends each new channel of a bridge at once, as it does without the permission to read.
    pub(super) refuses_consumers: bool,
    /// By the order of publishing.
    queues: [BTreeMap<u32, Queued>; QUEUES],
    channels: BTreeMap<u64, Channel>,
    /// What the bridge still holds of channels that the broker has closed, and when it notices that.
    severed: BTreeMap<u64, (VecDeque<Delivery>, Moment)>,
    next_channel: u64,
    /// Numbers the deliveries and returns.
    next_turn: u64,
    now: Moment,
}

struct Queued {
    message: IncomingMessage,
    deliveries: u32,
    is_open: bool,
    /// When it was last delivered or returned.
    turn: u64,
    delivered_at: Moment,
}

struct Channel {
    queue: usize,
    prefetch: u16,
    open: BTreeSet<u32>,
    deliveries: VecDeque<Delivery>,
    settle: mpsc::Sender<InTransit>,
    in_transit: mpsc::Receiver<InTransit>,
    /// How many deliveries are ahead of the answer to a round trip.
    answer_behind: Option<usize>,
    /// Set when nothing passes any more: the time at which the broker closes the channel.
    closes_at: Option<Moment>,
    is_abandoned: bool,
    has_credit: bool,
    is_cancelled: bool,
}

enum InTransit {
    Settlement(u32, Disposition),
    RoundTrip,
    Credit(bool),
    Cancel,
}

impl Channel {
    fn consumes(&self, queue: usize) -> bool {
        self.queue == queue && !self.is_cancelled
    }
}

pub(super) fn place(message: &IncomingMessage) -> u32 {
    let Some(Value::Int(place)) = message.headers.get(PLACE) else { panic!("the header is missing") };
    u32::try_from(*place).unwrap()
}

impl Broker {
    pub(super) fn new(scenario: Scenario) -> Self {
        Self {
            scenario,
            refuses_consumers: false,
            queues: Default::default(),
            channels: BTreeMap::new(),
            severed: BTreeMap::new(),
            next_channel: 0,
            next_turn: 0,
            now: Moment::ZERO,
        }
    }

    pub(super) fn publish(&mut self, place: u32, mut message: IncomingMessage) {
        message.headers.set(PLACE, Value::Int(place.into()));
        for queue in &mut self.queues {
            let message = message.clone();
            queue.insert(place, Queued { message, deliveries: 0, is_open: false, turn: 0, delivered_at: self.now });
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queues.iter().all(BTreeMap::is_empty)
    }

    pub(super) fn bodies(&self, queue: usize) -> impl Iterator<Item = u32> {
        self.queues[queue].values().map(|queued| number(&queued.message.body))
    }

    pub(super) fn has(&self, queue: usize, place: u32) -> bool {
        self.queues[queue].contains_key(&place)
    }

    pub(super) fn counts(&self, queue: usize) -> QueueCounts {
        let ready = self.queues[queue].values().filter(|queued| !queued.is_open).count() as u32;
        let is_settling = |it: &Channel| it.queue == queue && !it.open.is_empty();
        let counts = |it: &Channel| it.consumes(queue) || !self.scenario.is_classic && is_settling(it);
        QueueCounts { ready, consumers: self.channels.values().any(counts).into() }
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
            answer_behind: None,
            closes_at: None,
            is_abandoned: false,
            has_credit: true,
            is_cancelled: false,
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

    /// Whether a channel is the one that gets its queue's messages.
    pub(super) fn is_active(&self, id: u64) -> bool {
        let Some(Channel { queue, is_cancelled: false, .. }) = self.channels.get(&id) else { return false };
        self.scenario.has_competing_consumers || self.channels.range(..id).all(|(_, other)| !other.consumes(*queue))
    }

    /// Whether deliveries of a queue are on their way to a consumer.
    pub(super) fn is_sending(&self, queue: usize) -> bool {
        self.channels.values().any(|channel| channel.queue == queue && !channel.deliveries.is_empty())
    }

    pub(super) fn unsettled(&self, id: u64) -> impl Iterator<Item = u32> {
        self.channels.get(&id).into_iter().flat_map(|channel| channel.open.iter().copied())
    }

    pub(super) fn receive(&mut self, id: u64) -> Option<Delivery> {
        if let Some((deliveries, _)) = self.severed.get_mut(&id) {
            return deliveries.pop_front();
        }
        let channel = self.channels.get_mut(&id).filter(|channel| channel.closes_at.is_none())?;
        channel.answer_behind = channel.answer_behind.map(|ahead| ahead.saturating_sub(1));
        channel.deliveries.pop_front()
    }

    pub(super) fn begin_round_trip(&mut self, id: u64) {
        self.channels.get(&id).inspect(|channel| channel.settle.send(InTransit::RoundTrip).unwrap());
    }

    pub(super) fn set_credit(&self, id: u64, has_credit: bool) {
        self.channels.get(&id).inspect(|channel| channel.settle.send(InTransit::Credit(has_credit)).unwrap());
    }

    pub(super) fn cancel(&self, id: u64) {
        self.channels.get(&id).inspect(|channel| channel.settle.send(InTransit::Cancel).unwrap());
    }

    pub(super) fn is_cancelled(&self, id: u64) -> bool {
        self.works(id) && self.channels[&id].is_cancelled
    }

    /// Applies the frames in transit, and returns whether the bridge has all that the broker will send without more.
    pub(super) fn has_window_arrived(&mut self, id: u64, audit: &mut Audit) -> bool {
        self.serve(id, usize::MAX, audit);
        self.works(id) && self.channels[&id].deliveries.is_empty()
    }

    pub(super) fn take_answer(&mut self, id: u64) -> bool {
        self.channels.get_mut(&id).is_some_and(|channel| channel.answer_behind.take_if(|ahead| *ahead == 0).is_some())
    }

    /// Lets up to `frames` frames of a channel arrive, and fills its prefetch window.
    pub(super) fn serve(&mut self, id: u64, frames: usize, audit: &mut Audit) {
        let Some(queue) = self.channels.get(&id).map(|channel| channel.queue) else { return };
        let is_active = self.is_active(id);
        let Some(channel) = self.channels.get_mut(&id) else { return };
        let mut on_their_way = BTreeSet::new();
        for frame in channel.in_transit.try_iter().take(if channel.closes_at.is_some() { 0 } else { frames }) {
            match frame {
                InTransit::RoundTrip => channel.answer_behind = Some(channel.deliveries.len()),
                InTransit::Credit(has_credit) => channel.has_credit = has_credit,
                InTransit::Cancel => {
                    channel.is_cancelled = true;
                    channel.answer_behind = channel.answer_behind.and(Some(0));
                    on_their_way.extend(channel.deliveries.drain(..).map(|delivery| place(&delivery.message)));
                    channel.open.retain(|place| !on_their_way.contains(place));
                }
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
        if channel.is_cancelled {
            return self.take_back(queue, &on_their_way, audit);
        }
        let room = if is_active && channel.has_credit { usize::from(channel.prefetch) - channel.open.len() } else { 0 };
        if room == 0 {
            return;
        }
        let mut ready: Vec<_> = self.queues[queue].iter_mut().filter(|(_, queued)| !queued.is_open).collect();
        if !self.scenario.is_classic {
            ready.sort_by_key(|(_, queued)| (queued.deliveries == 0, queued.turn, queued.message.priority.is_none()));
        }
        for (&place, queued) in ready.into_iter().take(room) {
            self.next_turn += 1;
            queued.turn = self.next_turn;
            queued.delivered_at = self.now;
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
        self.now = now;
        self.severed.retain(|_, (_, until)| now < *until);
        let is_overdue = |channel: &Channel| {
            let mut times = channel.open.iter().map(|place| self.queues[channel.queue][place].delivered_at);
            self.scenario.consumer_timeout.is_some_and(|timeout| times.any(|at| at + timeout <= now))
        };
        audit.timeouts += self.channels.values().filter(|channel| is_overdue(channel)).count();
        let due = self.channels.iter().filter(|(_, it)| it.closes_at.is_some_and(|at| at <= now) || is_overdue(it));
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
        audit.has_failed_at_quota[channel.queue] |= channel.is_cancelled && !channel.open.is_empty();
        self.take_back(channel.queue, &channel.open, audit);
        Some(channel)
    }

    fn take_back(&mut self, queue: usize, places: &BTreeSet<u32>, audit: &mut Audit) {
        let is_partial = self.queues[queue].values().any(|queued| queued.deliveries > 0 && !queued.is_open);
        audit.displaced[queue].extend(places.iter().filter(|_| is_partial));
        audit.returns += places.len();
        let mut returned: Vec<_> = self.queues[queue].iter_mut().filter(|(place, _)| places.contains(place)).collect();
        returned.sort_by_key(|(_, queued)| queued.turn);
        for (place, queued) in returned {
            self.next_turn += 1;
            queued.turn = self.next_turn;
            queued.is_open = false;
            if self.scenario.settle_after != NEVER_DUE && self.scenario.marks_redeliveries {
                assert!(queued.deliveries <= DELIVERY_LIMIT, "message {place} has reached the delivery limit");
            }
        }
    }
}
