//! What senders, the broker, the machine and an operator can do.

use std::collections::BTreeMap;

use connector_api::IncomingMessage;
use connector_api::memory::PublishResponse;
use mqbridge::internals::bridge::{QueueError, Selector};
use mqbridge::internals::store::StoreError;
use msmq::wire::{
    DeliveryMode, FinalAckBody, MessageClass, MessageId, OrderAckBody, QueueField, UserMessage, WideText,
};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use super::audit::{body, number_in, place};
use super::site::{LARGE, MISTYPED_QUEUE, OUTWARD, Outward, Site, TOO_LARGE, UNKNOWN_HOST};
use crate::harness::orders_route::{FAILED, ORDERS, between, replay, treat};
use crate::harness::queue_admin::MoveRequest;
use crate::harness::sender::{connect, encoded, message_to, send_all};
use crate::harness::setup::incoming;

const REFUSED: &str = "system$;refused";
pub(super) const UNSENDABLE: &str = "system$;unsendable";
/// The time limit of the messages that have one, in seconds.
const LIFETIME: u32 = 3600;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sent {
    Good,
    Large,
    ShortLived,
    Expired,
    WrongQueue,
    WrongHost,
    LargeForWrongQueue,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Published {
    Good,
    ShortLived,
    TooLarge,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Order,
    Positive,
    Negative,
}

#[derive(Clone, Debug)]
pub(super) enum Step {
    Send(Vec<Sent>),
    Publish(Outward, Vec<Published>),
    /// The machine answers the transactional messages that the bridge still has.
    Answer(Answer),
    BrokerUp(bool),
    BrokerRefuses(bool),
    MachineOn(bool),
    Expire,
    Replay(String),
    Move {
        from: String,
        to: String,
        limit: u64,
    },
    Purge(String),
    /// Imports an export of `from`.
    Import {
        from: String,
        to: String,
    },
    Restart {
        is_crash: bool,
        corrects: bool,
    },
}

impl Step {
    pub(super) fn choose(random: &mut StdRng, site: &Site) -> Self {
        use Sent::{Expired, Good, Large, LargeForWrongQueue, ShortLived, WrongHost, WrongQueue};
        let route = *OUTWARD.choose(random).unwrap();
        let from = site.occupied_queues().choose(random).map_or_else(|| ORDERS.to_owned(), |queue| queue.name.clone());
        let own = OUTWARD.into_iter().find(|route| from == site.outgoing(*route) || from == site.sent(*route));
        let outgoing = site.outgoing(own.unwrap_or(route));
        let targets = [ORDERS, FAILED, REFUSED, "system$;deadletter", "system$;deadxact", outgoing.as_str()];
        let to = (*targets.choose(random).unwrap()).to_owned();
        match random.random_range(0..32) {
            0..6 => {
                let kinds = [Good, Good, Large, Large, ShortLived, Expired, WrongQueue, WrongHost, LargeForWrongQueue];
                Self::Send(some_of(&kinds, random))
            }
            6..12 => {
                let kinds = [Published::Good, Published::Good, Published::ShortLived, Published::TooLarge];
                Self::Publish(route, some_of(&kinds, random))
            }
            12..16 => Self::Answer(*[Answer::Order, Answer::Positive, Answer::Negative].choose(random).unwrap()),
            16..18 => Self::BrokerUp(!site.is_broker_up || random.random_ratio(1, 3)),
            18 => Self::BrokerRefuses(random.random()),
            19..21 => Self::MachineOn(!site.is_machine_on || random.random_ratio(1, 3)),
            21 => Self::Expire,
            22..25 => Self::Replay(from),
            25..28 => Self::Move { from, to, limit: random.random_range(1..5) },
            28 => Self::Purge(from),
            29 => Self::Import { to: if random.random() { from.clone() } else { to }, from },
            _ => Self::Restart { is_crash: random.random(), corrects: random.random_ratio(1, 4) },
        }
    }
}

fn some_of<T: Copy>(kinds: &[T], random: &mut StdRng) -> Vec<T> {
    (0..random.random_range(1..5)).map(|_| *kinds.choose(random).unwrap()).collect()
}

impl Site {
    pub(super) async fn perform(&mut self, step: Step) {
        match step {
            Step::Send(kinds) => self.send(&kinds).await,
            Step::Publish(route, kinds) => self.publish(route, &kinds),
            Step::Answer(answer) if self.is_machine_on => self.answer(answer).await,
            Step::BrokerUp(is_up) if is_up != self.is_broker_up => {
                self.is_broker_up = is_up;
                if is_up { self.setup.system.reconnect() } else { self.setup.system.disconnect("away") }
            }
            Step::BrokerRefuses(true) => treat(&self.setup, PublishResponse::Refuse),
            Step::BrokerRefuses(false) => treat(&self.setup, PublishResponse::Accept),
            Step::MachineOn(is_on) if is_on != self.is_machine_on => {
                self.is_machine_on = is_on;
                if is_on { self.machine.switch_on().await } else { self.machine.switch_off().await }
            }
            Step::Expire => {
                self.ahead += 2 * LIFETIME;
                self.setup.set_forward(self.ahead.into());
            }
            Step::Replay(queue) => self.check(replay(&self.running.bridge, &queue, Selector::default()).await),
            Step::Move { from, to, limit } => {
                self.check(self.running.order(MoveRequest { limit: Some(limit), ..between(&from, &to) }).await);
            }
            Step::Purge(queue) => self.purge(&queue).await,
            Step::Import { from, to } => self.check(self.running.import(&to, &self.running.export(&from)).await),
            Step::Answer(_) | Step::BrokerUp(_) | Step::MachineOn(_) | Step::Restart { .. } => {}
        }
    }

    /// Allows the errors with which the bridge declines a command.
    fn check<T>(&self, result: Result<T, QueueError>) {
        use QueueError::{Senseless, Store, Unknown};
        if let Err(error) = result {
            let is_declined = matches!(error, Senseless(_) | Unknown { .. } | Store(StoreError::QueueFull { .. }));
            assert!(is_declined, "{error}\n{}", self.describe());
        }
    }

    async fn send(&mut self, kinds: &[Sent]) {
        let (mut numbers, mut packets) = (Vec::new(), Vec::new());
        for &kind in kinds {
            let number = self.model.next_number();
            let (host, queue) = match kind {
                Sent::WrongQueue | Sent::LargeForWrongQueue => ("bridge01", MISTYPED_QUEUE),
                Sent::WrongHost => (UNKNOWN_HOST, "orders"),
                _ => ("bridge01", "orders"),
            };
            let size = if matches!(kind, Sent::Large | Sent::LargeForWrongQueue) { LARGE } else { 0 };
            let mut message = message_to(&format!(r"OS:{host}\private$\{queue}"), number);
            message.properties.set_body(body(number, size), 0);
            message.user.sent_time += self.ahead;
            if matches!(kind, Sent::ShortLived | Sent::Expired) {
                message.user.time_to_be_received = LIFETIME;
            }
            if kind == Sent::Expired {
                message.user.sent_time -= 2 * LIFETIME;
            }
            let is_admitted = matches!(kind, Sent::Good | Sent::Large | Sent::ShortLived);
            if !is_admitted || self.settings.on_quota == "refuse" {
                self.model.refusable.insert(number, (REFUSED, size));
            }
            numbers.push(number);
            packets.push((encoded(&message), true));
        }
        let mut session = connect(self.running.address).await.unwrap();
        // At its quota, a route that holds closes the session. The sender keeps the rest.
        if let Err((acknowledged, error)) = send_all(&mut session, &packets).await {
            assert!(self.settings.on_quota == "hold", "{error}\n{}", self.describe());
            numbers.truncate(acknowledged);
        }
        session.close().await;
        self.model.owed.extend(numbers);
    }

    fn publish(&mut self, route: Outward, kinds: &[Published]) {
        for &kind in kinds {
            let number = self.model.next_number();
            let size = if kind == Published::TooLarge { TOO_LARGE } else { 0 };
            let expiration = (kind == Published::ShortLived).then_some(u64::from(LIFETIME) * 1000);
            if kind == Published::TooLarge && self.settings.refused_quota == 0 {
                self.model.discardable.insert(number);
            }
            if expiration.is_some() && !route.keeps_dead_letters {
                self.model.discardable.insert(number);
            }
            self.model.owed.insert(number);
            let message_id = number.is_multiple_of(2).then(|| format!("id {number}"));
            let message = IncomingMessage { message_id, expiration, body: body(number, size), ..incoming("") };
            self.setup.system.put(route.name, message);
        }
    }

    async fn answer(&mut self, answer: Answer) {
        let mut acks = Vec::new();
        for route in OUTWARD.into_iter().filter(|route| route.is_transactional) {
            let open = [self.numbers_in(&self.outgoing(route)), self.numbers_in(&self.sent(route))].concat();
            let received = self.machine.inbox.messages().into_iter().filter(|it| it.transaction().is_some());
            let mut latest: BTreeMap<_, _> = received.map(|it| (number_in(&it.properties.body), it)).collect();
            latest.retain(|number, _| open.contains(number));
            for (number, message) in latest {
                let place = place(&message).unwrap();
                // The bridge has not applied this refusal yet, and a machine does not change its mind.
                let answer = if self.model.refused_by_machine.contains(&place) { Answer::Negative } else { answer };
                if answer == Answer::Negative {
                    self.model.refused_by_machine.insert(place);
                    self.model.discardable.extend((!route.keeps_dead_letters).then_some(number));
                }
                acks.push(self.acknowledgment(&message, answer));
            }
        }
        if !acks.is_empty() {
            crate::harness::bridge::send_as(self.machine.guid, self.running.address, acks).await;
        }
    }

    fn acknowledgment(&mut self, about: &UserMessage, answer: Answer) -> UserMessage {
        let header = about.transaction().unwrap();
        let (sequence_id, sequence_number) = (header.sequence_id, header.sequence_number);
        let previous_sequence_number = header.previous_sequence_number;
        let order = OrderAckBody { sequence_id, sequence_number, previous_sequence_number, reserved: [0; 20] };
        let last = FinalAckBody { sequence_id, sequence_number, previous_sequence_number, message: about.id() };
        let (class, body) = match answer {
            Answer::Order => (MessageClass::ORDER_ACK, order.encode()),
            Answer::Positive => (MessageClass::ACK_RECEIVE, last.encode()),
            Answer::Negative => (MessageClass::NACK_ACCESS_DENIED, last.encode()),
        };
        let id = MessageId { source: self.machine.guid, ordinal: self.model.next_number() };
        let queue = QueueField::PrivateOnDestination(UserMessage::ORDER_QUEUE_ID);
        let mut ack = UserMessage::new(id, 1, self.setup.guid, queue);
        // Also an order acknowledgment (A-12), so that the session acknowledges it sooner.
        ack.delivery = DeliveryMode::Recoverable;
        ack.properties.class = class;
        ack.properties.label = Some(WideText::from_text(UserMessage::ORDERING_LABEL));
        ack.properties.set_body(body, 0);
        ack
    }

    async fn purge(&mut self, queue: &str) {
        let before = self.numbers_in(queue);
        let purged = self.running.purge(queue).await.unwrap().messages;
        // Messages that only await their final acknowledgment count as delivered.
        if !queue.starts_with("sent:") {
            self.model.purge_discards += purged;
        }
        if purged > 0 {
            self.model.purged.extend(before);
        }
    }
}
