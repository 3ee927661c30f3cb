//! A fake machine that sends transactional messages, and records the order and final acknowledgments.

use std::collections::HashSet;
use std::net::SocketAddr;

use bytes::Bytes;
use msmq::net::{PeerLocation, SendRequest, SessionHandle, SessionPool, StopSwitch};
use msmq::wire::{
    DeliveryMode, DirectField, FinalAckBody, Guid, MessageClass, MessageId, OrderAckBody, QueueField,
    TransactionHeader, TxSequenceId, UserKind, UserMessage, WideText,
};
use tokio::sync::mpsc;

use crate::machine::FakeQueueManager;
use crate::wait::until;

pub const SEQUENCE: TxSequenceId = TxSequenceId { timestamp: 1_700_000_000, ordinal: 1 };

pub struct TransactionalSender {
    pub machine: FakeQueueManager,
    queue: String,
    session: Option<(SessionPool, StopSwitch, SessionHandle)>,
}

impl TransactionalSender {
    pub fn new(name: &str, queue: &str) -> Self {
        Self { machine: FakeQueueManager::new(name), queue: queue.to_owned(), session: None }
    }

    pub async fn connect(&mut self, bridge: SocketAddr) {
        let (lanes, switch) = self.machine.call(bridge).await;
        let located = PeerLocation { addresses: vec![bridge], server: Guid::NULL };
        let lane = lanes.open("bridge", Guid::NULL, || std::future::ready(Ok(located))).await.unwrap();
        self.session = Some((lanes, switch, lane));
    }

    /// Drops the session without closing it.
    pub fn disconnect(&mut self) {
        if let Some((lanes, ..)) = self.session.take() {
            lanes.abandon();
        }
    }

    /// Returns the message with this sequence number and previous number. It requests a final acknowledgment.
    pub fn message(&self, previous: u32, number: u32) -> UserMessage {
        let name = WideText::from_text(&self.queue);
        let destination = QueueField::Direct(DirectField { name, ..Default::default() });
        let id = MessageId { source: self.machine.guid, ordinal: 1000 + number };
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs() as u32;
        let mut message = UserMessage::new(id, now, Guid::NULL, destination);
        message.delivery = DeliveryMode::Transactional(TransactionHeader {
            flags: TransactionHeader::FINAL_ACK | TransactionHeader::FIRST | TransactionHeader::LAST | 7 << 4,
            sequence_id: SEQUENCE,
            sequence_number: number,
            previous_sequence_number: previous,
            connector_queue_manager: None,
        });
        message.properties.set_body(Bytes::from(number.to_string()), 8);
        message
    }

    /// Sends the messages and waits for their session acknowledgment, which does not mean that they were accepted.
    pub async fn send(&self, messages: &[UserMessage]) {
        let (_, _, lane) = self.session.as_ref().unwrap();
        let (acknowledged, mut acknowledgments) = mpsc::unbounded_channel();
        for (token, message) in (0..).zip(messages) {
            let packet = message.to_packet().unwrap();
            let recoverable = message.is_recoverable();
            let consignment =
                SendRequest { token, packet, recoverable, alone: false, acknowledged: acknowledged.clone() };
            lane.send(consignment).await.unwrap();
        }
        for _ in messages {
            tokio::time::timeout(crate::wait::TIMEOUT, acknowledgments.recv()).await.unwrap().unwrap();
        }
    }

    /// Sends a message without waiting, for messages that may make the bridge close the session.
    pub async fn throw(&self, message: &UserMessage) {
        let (_, _, lane) = self.session.as_ref().unwrap();
        let (acknowledged, _) = mpsc::unbounded_channel();
        let packet = message.to_packet().unwrap();
        let _ = lane.send(SendRequest { token: 0, packet, recoverable: true, alone: false, acknowledged }).await;
    }

    /// Sends consecutive messages with these sequence numbers.
    pub async fn send_numbers(&self, numbers: std::ops::RangeInclusive<u32>) {
        let messages: Vec<_> = numbers.map(|number| self.message(number - 1, number)).collect();
        self.send(&messages).await;
    }

    /// Returns the received messages of this kind without duplicates. As in MSMQ, a message that a session did not
    /// acknowledge is sent again and recognised by its id.
    fn received(&self, kind: UserKind) -> Vec<UserMessage> {
        let mut seen = HashSet::new();
        let messages = self.machine.inbox.messages().into_iter();
        messages.filter(|message| message.kind() == kind && seen.insert(message.id())).collect()
    }

    /// Returns the sequence numbers of the order acknowledgments, in order of arrival.
    pub fn ordered(&self) -> Vec<u32> {
        self.received(UserKind::OrderAck).iter().map(|ack| order_body(ack).sequence_number).collect()
    }

    pub fn order_acks(&self) -> Vec<UserMessage> {
        self.received(UserKind::OrderAck)
    }

    pub async fn wait_for_order(&self, number: u32) {
        until(&format!("an order acknowledgment for {number}"), || self.ordered().last() == Some(&number)).await;
    }

    /// Returns the sequence number and class of each final acknowledgment.
    pub fn finals(&self) -> Vec<(u32, MessageClass)> {
        let acks = self.received(UserKind::FinalAck);
        acks.iter().map(|ack| (final_body(ack).sequence_number, ack.properties.class)).collect()
    }

    pub fn final_acks(&self) -> Vec<UserMessage> {
        self.received(UserKind::FinalAck)
    }

    pub async fn wait_for_finals(&self, wanted: &[(u32, MessageClass)]) {
        until(&format!("{wanted:?}"), || self.finals().len() >= wanted.len()).await;
        let mut finals = self.finals();
        finals.sort_by_key(|(number, _)| *number);
        assert_eq!(finals, wanted);
    }
}

pub fn order_body(ack: &UserMessage) -> OrderAckBody {
    OrderAckBody::decode(&ack.properties.body).unwrap()
}

pub fn final_body(ack: &UserMessage) -> FinalAckBody {
    FinalAckBody::decode(&ack.properties.body).unwrap()
}
