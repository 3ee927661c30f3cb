//! Hands pulled messages to the store, and reports when each is safe.

use std::collections::VecDeque;
use std::sync::Arc;

use msmq::wire::{Guid, MessageId, UserHeader};
use tokio::sync::mpsc;

use super::machine::Ticket;
use crate::bridge::routes::RouteEntry;
use crate::bridge::services::Services;
use crate::bridge::services::pulled::PulledPacket;
use crate::bridge::services::stored::read_user_flags;
use crate::store::{Enqueued, NewMessage, Offer, OfferCallback, Position, StoreError, Stream};
use crate::telemetry::Kind;

/// How many deleted messages stay in the duplicate history, in case Windows crashes before it has recorded their deletion.
/// Each takes a row, so a backlog would otherwise fill the history that all routes share.
const REMEMBERED: usize = 128;

/// The store's result for one message. An error means that it is not safe.
pub(super) type Settlement = (Ticket, Result<(), String>);

/// Offers the messages of one route.
pub(super) struct Offers<'a> {
    route: &'a Arc<RouteEntry>,
    services: &'a Arc<Services>,
    /// Identifies the queue on Windows.
    source: Guid,
    /// The source of the ids that the store reserves. After a crash it marks all messages in a reserved range.
    reserved: Guid,
    stream: Stream,
    /// The duplicate keys of the messages that were offered in this stream and not deleted yet.
    held_keys: VecDeque<(Ticket, MessageId)>,
    deleted_keys: VecDeque<MessageId>,
    /// Unbounded, because at most `prefetch` messages are unsettled.
    settlements: mpsc::UnboundedSender<Settlement>,
}

impl<'a> Offers<'a> {
    pub(super) fn new(
        route: &'a Arc<RouteEntry>,
        services: &'a Arc<Services>,
        is_exclusive: bool,
    ) -> (Self, mpsc::UnboundedReceiver<Settlement>) {
        let (settlements, receiver) = mpsc::unbounded_channel();
        let source = Guid::derived(Guid::NULL, &route.path);
        // The state machine knows better what is in doubt in an exclusive queue, so each run gets ranges of its own.
        let run = || Guid::derived(source, &services.clock.since_epoch().as_nanos().to_string());
        let reserved = if is_exclusive { run() } else { source };
        let (held_keys, deleted_keys) = (VecDeque::new(), VecDeque::new());
        (
            Self { route, services, source, reserved, stream: Stream::new(), held_keys, deleted_keys, settlements },
            receiver,
        )
    }

    /// Abandons the messages that wait for memory, and accepts new ones even if an earlier one failed.
    pub(super) fn restart(&mut self) {
        self.services.store.end_stream(&std::mem::take(&mut self.stream));
        self.held_keys.clear();
    }

    /// Records that Windows has deleted a message.
    pub(super) fn deleted(&mut self, ticket: Ticket) {
        self.deleted_keys.extend(self.held_keys.pop_front_if(|(oldest, _)| *oldest == ticket).map(|(_, key)| key));
        if self.deleted_keys.len() > REMEMBERED
            && let Some(key) = self.deleted_keys.pop_front()
        {
            self.services.store.forget(key);
        }
    }

    pub(super) fn offer(&mut self, ticket: Ticket, pulled: &PulledPacket, may_be_repeated: bool) {
        let Services { store, clock, .. } = &**self.services;
        let (now, counters) = (clock.unix_now(), &self.route.counters);
        counters.pull.pulled(now.saturating_sub(pulled.arrived.into()));
        let key = duplicate_key(self.source, pulled);
        self.held_keys.push_back((ticket, key));
        // Windows has applied the priorities, and the task the quota: a message that exceeds it alone must pass too.
        let message = NewMessage {
            duplicate_key: Some(key),
            stream: Some(self.stream.clone()),
            ..NewMessage::plain(self.route.queue, 0, pulled.to_frame(), now)
        };
        let waiter = Box::new(PulledMessage {
            route: Arc::clone(self.route),
            services: Arc::clone(self.services),
            id: pulled.message_id(),
            kind: kind_of(&pulled.packet),
            size: pulled.packet.len(),
            reply: Some((ticket, self.settlements.clone())),
        });
        // Consecutive ids let the store reserve thousands with one write, however many senders there are.
        let id = MessageId { source: self.reserved, ordinal: pulled.lookup_id as u32 };
        store.offer(Offer { message, id, writing: self.route.write_policy(), may_be_repeated, waiter });
    }
}

impl Drop for Offers<'_> {
    fn drop(&mut self) {
        self.services.store.end_stream(&self.stream);
    }
}

/// Returns a key that is equal only for the same queue, lookup id, arrival time and message id. The message id alone
/// would discard a message that was put back into the queue on purpose.
fn duplicate_key(queue: Guid, pulled: &PulledPacket) -> MessageId {
    let message = format!("{} {} {}", pulled.lookup_id, pulled.arrived, pulled.message_id().unwrap_or_default());
    MessageId { source: Guid::derived(queue, &message), ordinal: 0 }
}

/// Reads the delivery mode for the counters, without decoding the packet.
fn kind_of(packet: &[u8]) -> Kind {
    const RECOVERABLE: u32 = 1 << 5;
    let flags = read_user_flags(packet).unwrap_or(0);
    if flags & UserHeader::TRANSACTION_HEADER != 0 {
        Kind::Transactional
    } else if flags & RECOVERABLE != 0 {
        Kind::Recoverable
    } else {
        Kind::Express
    }
}

struct PulledMessage {
    route: Arc<RouteEntry>,
    services: Arc<Services>,
    id: Option<MessageId>,
    kind: Kind,
    size: usize,
    reply: Option<(Ticket, mpsc::UnboundedSender<Settlement>)>,
}

impl PulledMessage {
    fn reply(&mut self, outcome: impl FnOnce() -> Result<(), String>) {
        if let Some((ticket, settlements)) = self.reply.take() {
            // The receiver is gone if the route has stopped; Windows then has the message again.
            let _ = settlements.send((ticket, outcome()));
        }
    }
}

impl OfferCallback for PulledMessage {
    fn taken(&mut self, position: Position) {
        let Services { clock, senders, .. } = &*self.services;
        self.route.counters.received(self.kind, self.size);
        self.route.counters.latency.stored(position.arrival(), clock.now());
        if let Some(id) = self.id {
            senders.accepted(id.source, None, &self.route.config.name, None, clock.unix_now());
        }
        tracing::debug!(
            event = "message_pulled", route = %self.route.config.name, queue = %self.route.queue_name,
            message_id = self.id.map(tracing::field::display), "pulled message is in its queue"
        );
    }

    fn settled(mut self: Box<Self>, outcome: Result<Enqueued, StoreError>) {
        if outcome == Ok(Enqueued::Duplicate) {
            self.route.counters.duplicate();
            self.route.counters.pull.repeated();
            tracing::debug!(
                event = "pull_repeated", route = %self.route.config.name, queue = %self.route.queue_name,
                message_id = self.id.map(tracing::field::display),
                "a message was pulled again; the original is already stored or forwarded"
            );
        }
        self.reply(|| match outcome {
            Ok(Enqueued::Stored(_) | Enqueued::Duplicate) => Ok(()),
            Ok(refused) => Err(format!("the store did not accept the message: {refused:?}")),
            Err(error) => Err(error.to_string()),
        });
    }
}

impl Drop for PulledMessage {
    fn drop(&mut self) {
        self.reply(|| Err(StoreError::Closed.to_string()));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use msmq::wire::{DeliveryMode, QueueField, UserMessage};

    use super::*;
    use crate::harness::orders_route::{message, transactional};

    fn key(queue: u8, lookup_id: u64, arrived: u32, sender: u8, ordinal: u32) -> MessageId {
        let id = MessageId { source: Guid::from_random([sender; 16]), ordinal };
        let packet = UserMessage::new(id, 0, Guid::NULL, QueueField::PrivateOnDestination(1)).to_packet().unwrap();
        duplicate_key(
            Guid::from_random([queue; 16]),
            &PulledPacket { origin: String::new(), lookup_id, arrived, packet },
        )
    }

    #[test]
    fn messages_are_counted_by_their_delivery_mode() {
        let express = UserMessage { delivery: DeliveryMode::Express, ..message(1) };
        let kinds = [express, message(1), transactional(1)].map(|message| kind_of(&message.to_packet().unwrap()));
        assert_eq!(kinds, [Kind::Express, Kind::Recoverable, Kind::Transactional]);
    }

    #[test]
    fn the_duplicate_key_covers_queue_lookup_id_arrival_and_message_id() {
        let keys = [
            key(1, 1, 1, 1, 1),
            key(2, 1, 1, 1, 1),
            key(1, 2, 1, 1, 1),
            key(1, 1 << 32 | 1, 1, 1, 1),
            key(1, 1, 2, 1, 1),
            key(1, 1, 1, 2, 1),
            key(1, 1, 1, 1, 2),
        ];
        assert_eq!(keys.iter().map(|key| key.source).collect::<BTreeSet<_>>().len(), keys.len());
        assert_eq!(keys[0], key(1, 1, 1, 1, 1));
    }
}
