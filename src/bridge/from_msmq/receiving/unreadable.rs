//! Handles packets that are correctly framed but cannot be parsed. The sender resends such a packet in every session,
//! which blocks all later messages. After a few attempts it is therefore stored unchanged and acknowledged.

use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::sync::Arc;

use lru::LruCache;
use msmq::net::{Peer, SettlementHandle};
use msmq::sequence::OrderCheck;
use msmq::wire::{BaseHeader, Guid, MessageClass, MessageId, UndecodableMessage, UserMessage};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tracing::field::DisplayValue;

use super::ingress::Ingress;
use super::log_events::MessageLogFields;
use crate::bridge::routes::RouteEntry;
use crate::bridge::services::balance::Account;
use crate::bridge::services::queue_names::UNREADABLE;
use crate::bridge::tracking::acks::order_acks::{DestinationKeys, in_sequence};
use crate::store::{Enqueued, InSequence, NewMessage, Refusal, SetAside, StoreError, Stream};

/// How many times a packet must arrive before it is stored. A packet damaged in transit is resent intact.
const TIMES: u8 = 3;
/// Maximum number of sender addresses tracked.
const ADDRESSES: NonZeroUsize = NonZeroUsize::new(1024).unwrap();
/// Maximum number of packets tracked per address, so that one sender cannot evict the entries of others.
const PACKETS: NonZeroUsize = NonZeroUsize::new(16).unwrap();

/// Hash that identifies a packet and its sending machine.
type Fingerprint = [u8; 32];

/// Counts how often each unparsable packet has arrived, across sessions. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct UnreadablePacketCounts(Arc<Mutex<LruCache<IpAddr, LruCache<Fingerprint, u8>>>>);

impl Default for UnreadablePacketCounts {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(LruCache::new(ADDRESSES))))
    }
}

impl UnreadablePacketCounts {
    /// Counts a packet. Returns `true` if it has arrived often enough to be stored.
    fn note(&self, address: IpAddr, packet: Fingerprint) -> bool {
        let mut addresses = self.0.lock();
        let packets = addresses.get_or_insert_mut(address, || LruCache::new(PACKETS));
        let times = packets.get_or_insert_mut(packet, || 0);
        *times = times.saturating_add(1);
        *times >= TIMES
    }
}

fn fingerprint(packet: &UndecodableMessage, machine: Guid) -> Fingerprint {
    let flags = packet.frame().base().flags & !BaseHeader::SESSION_HEADER;
    let mut hash = Sha256::new_with_prefix(machine.to_wire());
    hash.update(flags.to_le_bytes());
    for part in packet.lasting() {
        hash.update(part);
    }
    hash.finalize().into()
}

/// An unparsable packet that is about to be stored.
pub(crate) struct UnreadablePacket {
    packet: UndecodableMessage,
    fingerprint: Fingerprint,
    /// The leading headers, if they can be parsed.
    beginning: Option<UserMessage>,
    /// The destination queue, if it can be parsed.
    origin: Option<String>,
    route: Option<Arc<RouteEntry>>,
    /// Sequence position; `None` unless the packet is transactional and has a route.
    sequence: Option<InSequence>,
    peer: Peer,
    verdict: SettlementHandle,
}

impl UnreadablePacket {
    /// Returns `None` if the packet has not arrived often enough yet; the session must then be closed.
    pub(crate) fn new(
        ingress: &Ingress,
        packet: UndecodableMessage,
        peer: Peer,
        verdict: SettlementHandle,
        destinations: &mut DestinationKeys,
    ) -> Option<Self> {
        let fingerprint = fingerprint(&packet, peer.queue_manager);
        if !ingress.unreadable.note(peer.address.ip(), fingerprint) {
            return None;
        }
        destinations.note_machine(&ingress.acknowledger.return_addresses, peer);
        let beginning = packet.beginning();
        let (mut origin, mut route, mut sequence) = (None, None, None);
        if let Some(message) = &beginning
            && let Some(name) = message.destination()
        {
            route = ingress.admission.find(&name, peer.local.ip()).ok();
            if route.is_some() && has_plausible_sequence(message, ingress.services.clock.unix_now()) {
                sequence = in_sequence(message, peer, destinations);
            }
            let queue = route.as_ref().map(|route| route.queue_name.clone());
            origin = Some(queue.unwrap_or_else(|| name.to_string()));
        }
        Some(Self { packet, fingerprint, beginning, origin, route, sequence, peer, verdict })
    }

    /// Stores and acknowledges the packet. Returns `false` if storing failed, which ends the session.
    pub(crate) async fn keep(self, ingress: &Ingress, stream: &Stream) -> bool {
        let now = ingress.services.clock.unix_now();
        let stored = match ingress.services.store.queue_when_made(UNREADABLE).await {
            Ok(queue) => {
                let message = NewMessage {
                    queue,
                    priority: self.packet.frame().base().priority(),
                    frame: self.packet.frame().bytes().clone(),
                    received_at: now,
                    duplicate_key: Some(self.duplicate_key_of()),
                    sequence: None,
                    sent_time: 0,
                    foreign: None,
                    marks: 0,
                    queue_quota: ingress.dead_letters.quota_for(self.packet.frame().bytes().len()),
                    counts_too: None,
                    stream: Some(stream.clone()),
                    companions: Vec::new(),
                    if_full: None,
                };
                ingress.services.store.restore(message, Some(self.reason(now))).await
            }
            Err(error) => Err(error),
        };
        if let Err(error) = &stored {
            self.note_held(error);
            self.verdict.hold(error.to_string());
            return false;
        }
        if let Ok(Enqueued::Stored(_)) = stored {
            let account =
                self.route.as_ref().map_or(Account::Route(String::new()), |route| Account::Queue(route.queue));
            ingress.services.balances.accepted(account.clone());
            ingress.services.balances.kept(account, 1);
            self.note_kept();
        }
        self.acknowledge(ingress, stream, now);
        true
    }

    /// Acknowledges the packet. A transactional one advances its sequence only as a refused message does, because its
    /// sender is not verified.
    fn acknowledge(self, ingress: &Ingress, stream: &Stream, now: u64) {
        let Self { beginning, sequence, peer, verdict, .. } = self;
        let Some((sequence, message)) = sequence.zip(beginning) else { return verdict.stored() };
        let refusal = Refusal { sequence, received_at: now, stream: Some(stream.clone()), companions: Vec::new() };
        let (counters, stream) = (Arc::clone(&ingress.services.counters), stream.clone());
        let route = message.destination().and_then(|name| ingress.admission.find(&name, peer.local.ip()).ok());
        let reply = ingress.reply(route.as_ref(), &message, peer, Some(sequence), verdict);
        ingress.services.store.refuse(refusal, move |outcome| match outcome {
            Ok(Enqueued::OutOfTurn(turn, last)) => {
                // An unverified packet cannot advance another sender's sequence; that is not a gap.
                if turn != OrderCheck::NotYet || !stream.has_seen(&sequence) {
                    MessageLogFields::of(&message, peer).out_of_turn(&counters, None, &sequence, turn, last);
                }
                reply.up_to(last, SettlementHandle::rejected);
            }
            Ok(_) => reply.done(SettlementHandle::stored),
            Err(error) => reply.verdict.hold(error.to_string()),
        });
    }

    fn note_kept(&self) {
        let Self { packet, peer, .. } = self;
        let stays = packet.is_transactional() && self.sequence.is_none();
        let consequence = if stays {
            "the sender keeps the packet too, and its later messages to that queue wait until it is removed there"
        } else {
            "it is acknowledged, so that the sender can continue"
        };
        tracing::warn!(
            event = "packet_unreadable", route = self.route_name(), queue = UNREADABLE, peer = %peer,
            source_machine = %peer.queue_manager, message_id = self.message_id(), bytes = packet.frame().bytes().len(),
            outcome = if stays { "stays-with-sender" } else { "acknowledged" }, reason = %packet.why(),
            "an unparsable packet has arrived repeatedly, so the bridge has stored it without delivering its message; \
             {consequence} -> inspect the packet with mqbridge queue peek, export it for a bug report, and have the \
             message sent in another way"
        );
    }

    fn note_held(&self, error: &StoreError) {
        tracing::warn!(
            event = "message_held", route = self.route_name(), queue = UNREADABLE, peer = %self.peer,
            source_machine = %self.peer.queue_manager, message_id = self.message_id(), reason = %error,
            "cannot store an unparsable packet; its session is closed and the sender keeps the packet"
        );
    }

    fn route_name(&self) -> Option<&str> {
        self.route.as_ref().map(|route| route.config.name.as_str())
    }

    fn message_id(&self) -> Option<DisplayValue<MessageId>> {
        self.beginning.as_ref().map(|message| tracing::field::display(message.id()))
    }

    /// Returns a duplicate key that cannot collide with that of a message.
    fn duplicate_key_of(&self) -> MessageId {
        let [a, b, c, d, rest @ ..] = self.fingerprint;
        let source = Guid::derived(self.peer.queue_manager, &format!("unreadable {rest:?}"));
        MessageId { source, ordinal: u32::from_le_bytes([a, b, c, d]) }
    }

    /// Builds the set-aside record with the packet's destination and sender.
    fn reason(&self, now: u64) -> SetAside {
        const LONGEST: usize = 4096;
        let mut origin = self.origin.clone().unwrap_or_else(|| UNREADABLE.to_owned());
        origin.truncate(origin.floor_char_boundary(LONGEST));
        let Peer { address, queue_manager, .. } = self.peer;
        let reason = format!("{}; it came from {}, queue manager {queue_manager}", self.packet.why(), address.ip());
        SetAside { origin, class: MessageClass::NORMAL.0, reason, at: now }
    }
}

/// Returns whether the transaction header is plausible. In a malformed packet it may be arbitrary bytes, and advancing
/// to a position that the sender never used would block the sequence. Sequence IDs contain their start time.
fn has_plausible_sequence(message: &UserMessage, now: u64) -> bool {
    const DAY: u64 = 24 * 60 * 60;
    message.transaction().is_some_and(|header| {
        let began = u64::from(header.sequence_id.timestamp);
        header.previous_sequence_number < header.sequence_number
            && began <= now.max(u64::from(message.user.sent_time)) + DAY
    })
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use bytes::Bytes;
    use msmq::Moment;
    use msmq::session::{Session, SessionSettings};
    use msmq::wire::{
        ConnectionParameters, DeliveryMode, EstablishConnection, Frame, QueueField, SessionHeader, TransactionHeader,
        TxSequenceId, append_session_header,
    };

    use super::*;

    fn transactional(number: u32, previous: u32, began: u32) -> UserMessage {
        let id = MessageId { source: Guid::from_wire([7; 16]), ordinal: number };
        let mut message = UserMessage::new(id, 1_700_000_000, Guid::NULL, QueueField::PrivateOnDestination(1));
        message.delivery = DeliveryMode::Transactional(TransactionHeader {
            flags: 0,
            sequence_id: TxSequenceId { timestamp: began, ordinal: 1 },
            sequence_number: number,
            previous_sequence_number: previous,
            connector_queue_manager: None,
        });
        message
    }

    /// Returns the packet as a session reports it when it cannot parse it, here because of a reserved delivery mode.
    fn unreadable(message: &Bytes) -> UndecodableMessage {
        let now = Moment::default();
        let mut session = Session::acceptor(SessionSettings::new(Guid::from_wire([1; 16])), now);
        let mut bytes = bytes::BytesMut::new();
        EstablishConnection::request(Guid::from_wire([7; 16]), Guid::NULL, 1, false).encode(&mut bytes);
        session.handle_frame(now, Frame::new(bytes.split().freeze()).unwrap());
        ConnectionParameters::new(500, 20_000, 64).encode(&mut bytes);
        session.handle_frame(now, Frame::new(bytes.split().freeze()).unwrap());
        let mut packet = message.to_vec();
        packet[16 + 44] |= 0x3 << 5;
        session.handle_readable_frame(now, Frame::new(packet.into()).unwrap()).unwrap_err()
    }

    #[test]
    fn the_fingerprint_ignores_fields_that_change_on_a_resend() {
        let message = transactional(9, 8, 1_700_000_000);
        let (machine, other) = (Guid::from_wire([7; 16]), Guid::from_wire([8; 16]));
        let first = unreadable(&message.to_packet().unwrap());
        let known = fingerprint(&first, machine);
        let mut again = transactional(9, 0, 1_700_000_000);
        again.base.reserved = 0xCD;
        again.base.time_to_reach_queue = 17;
        again.user.time_to_be_received = 18;
        let again = append_session_header(
            &again.to_packet().unwrap(),
            &SessionHeader { window_size: 64, ..Default::default() },
        );
        assert_eq!(fingerprint(&unreadable(&again), machine), known);
        assert_ne!(fingerprint(&first, other), known);
        assert_ne!(fingerprint(&unreadable(&transactional(10, 8, 1_700_000_000).to_packet().unwrap()), machine), known);
    }

    #[test]
    fn one_address_cannot_evict_the_packet_counts_of_another() {
        let sightings = UnreadablePacketCounts::default();
        let address = |last| IpAddr::V4(Ipv4Addr::new(10, 0, 0, last));
        assert!(!sightings.note(address(1), [1; 32]));
        assert!(!sightings.note(address(1), [1; 32]));
        for number in 0..100_000_u32 {
            let mut packet = [0; 32];
            packet[..4].copy_from_slice(&number.to_le_bytes());
            sightings.note(address(2), packet);
        }
        assert!(sightings.note(address(1), [1; 32]));
        assert!(sightings.0.lock().iter().all(|(_, packets)| packets.len() <= PACKETS.get()));
    }

    #[test]
    fn an_implausible_sequence_position_is_detected() {
        const NOW: u64 = 1_700_000_100;
        assert!(has_plausible_sequence(&transactional(9, 8, 1_700_000_000), NOW));
        assert!(!has_plausible_sequence(&transactional(9, 9, 1_700_000_000), NOW));
        assert!(!has_plausible_sequence(&transactional(9, 8, 0xFFFF_0000), NOW));
    }
}
