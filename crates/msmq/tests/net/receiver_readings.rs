//! `Receiver` against a machine that follows each reading of the specification. The machine checks that it deletes
//! only messages that the program has acknowledged.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use msmq::Receiver;
use msmq::wire::{
    DeliveryMode, DirectField, FinalAckBody, Guid, MessageClass, MessageId, OrderAckBody, Packet, QueueField,
    SessionHeader, TransactionHeader, TxSequenceId, UserKind, UserMessage, WideText,
};
use tokio::time::timeout;

use crate::THEIRS;
use crate::readings::{ACK_DELAY, OF_SESSIONS, Reading, ScriptedSession, advance_time_in_steps};

const OF_SENDERS: [Reading; 5] = [
    Reading::Cumulative,
    Reading::SkippedNumbers,
    Reading::UnusedBits,
    Reading::OldestHasNoPredecessor,
    Reading::NewSequence,
];
/// The resend timer, 30 s, in units of `ACK_DELAY`.
const RESEND_AFTER: u32 = 60;

/// Returns each reading, with both readings of when a message is resent.
fn all_readings() -> impl Iterator<Item = [Reading; 2]> {
    let readings = OF_SESSIONS.into_iter().chain(OF_SENDERS);
    readings.flat_map(|reading| [[reading, Reading::AsTheBridge], [reading, Reading::ResendByTimer]])
}

/// The ordinals of the messages that the program has acknowledged.
type Consumed = RefCell<Vec<u32>>;

/// A sender as in MS-MQQB 3.1.5.5, 3.1.5.6 and 3.1.6.5.
struct Machine<'a> {
    readings: [Reading; 2],
    consumed: &'a Consumed,
    sequence: TxSequenceId,
    number: u32,
    ordinal: u32,
    /// By ordinal.
    kept: BTreeMap<u32, UserMessage>,
    /// The ordinals that have a session acknowledgment.
    acknowledged: BTreeSet<u32>,
    /// The previous number that each transactional message has named, until its final acknowledgment.
    awaiting_final: BTreeMap<u32, u32>,
}

impl<'a> Machine<'a> {
    const fn new(readings: [Reading; 2], consumed: &'a Consumed) -> Self {
        Self {
            readings,
            consumed,
            sequence: TxSequenceId { timestamp: 5, ordinal: 1 },
            number: 0,
            ordinal: 0,
            kept: BTreeMap::new(),
            acknowledged: BTreeSet::new(),
            awaiting_final: BTreeMap::new(),
        }
    }

    fn follows(&self, reading: Reading) -> bool {
        self.readings.contains(&reading)
    }

    /// Adds a message for each character: `t` is transactional, `r` recoverable and `e` express.
    fn add(&mut self, kinds: &str) {
        for kind in kinds.chars() {
            self.ordinal += 1;
            let name = WideText::from_text(r"TCP:127.0.0.1\private$\orders");
            let queue = QueueField::Direct(DirectField { name, ..DirectField::default() });
            let id = MessageId { source: THEIRS, ordinal: self.ordinal };
            let mut message = UserMessage::new(id, 1, Guid::NULL, queue);
            message.base.flags = if self.follows(Reading::UnusedBits) { 0xF000 } else { 0 };
            message.properties.set_body(self.ordinal.to_string().into(), 0);
            message.delivery = match kind {
                't' => DeliveryMode::Transactional(self.next_header()),
                'r' => DeliveryMode::Recoverable,
                _ => DeliveryMode::Express,
            };
            self.kept.insert(self.ordinal, message);
        }
    }

    fn next_header(&mut self) -> TransactionHeader {
        let previous_sequence_number = self.number;
        self.number += if self.follows(Reading::SkippedNumbers) { 3 } else { 1 };
        let unused = if self.follows(Reading::UnusedBits) { 0xFF00_0000 } else { 0 };
        TransactionHeader {
            flags: TransactionHeader::FIRST | TransactionHeader::LAST | TransactionHeader::FINAL_ACK | unused,
            sequence_id: self.sequence,
            sequence_number: self.number,
            previous_sequence_number,
            connector_queue_manager: None,
        }
    }

    /// Opens sessions until all messages are deleted.
    async fn deliver(&mut self, address: SocketAddr) {
        for _ in 0..3 {
            self.run_session(address).await;
            if self.kept.is_empty() {
                if self.follows(Reading::NewSequence) {
                    self.sequence.ordinal += 1;
                    self.number = 0;
                }
                return;
            }
        }
        panic!("{:?}: {:?} are not delivered", self.readings, self.kept.keys());
    }

    /// Returns when the session ends, or when all messages are deleted and nothing more arrives.
    async fn run_session(&mut self, address: SocketAddr) {
        let mut session = ScriptedSession::open(address, &self.readings).await;
        let is_left = |ordinal: &u32| self.follows(Reading::ResendByTimer) && self.acknowledged.contains(ordinal);
        let mut waiting: VecDeque<_> = self.kept.keys().copied().filter(|ordinal| !is_left(ordinal)).collect();
        let mut sent: Vec<UserMessage> = Vec::new();
        let mut covered = 0;
        let mut silences = 0;
        while silences < 3 * RESEND_AFTER {
            while sent.len() - covered < session.window().max(1).into()
                && let Some(ordinal) = waiting.pop_front()
            {
                let Some(message) = self.outgoing(ordinal) else { continue };
                sent.push(message.clone());
                session.send(message).await;
            }
            match timeout(ACK_DELAY, session.packet()).await {
                Ok(Some(Packet::SessionAck(ack))) => {
                    covered = ack.header.ack_sequence_number.into();
                    self.on_session_ack(&ack.header, &sent);
                }
                Ok(Some(Packet::User(ack))) => {
                    session.store(&ack);
                    self.on_message(&ack);
                }
                Ok(_) => return,
                Err(_) if self.kept.is_empty() && !session.owes() => return,
                Err(_) => {
                    session.acknowledge().await;
                    silences += 1;
                    if silences % RESEND_AFTER == 0 {
                        waiting = self.kept.keys().copied().collect();
                    }
                }
            }
        }
    }

    fn outgoing(&mut self, ordinal: u32) -> Option<UserMessage> {
        let mut message = self.kept.get(&ordinal)?.clone();
        if let DeliveryMode::Transactional(header) = &mut message.delivery {
            let is_oldest = self.kept.range(..ordinal).all(|(_, older)| older.transaction().is_none());
            if is_oldest && self.follows(Reading::OldestHasNoPredecessor) {
                header.previous_sequence_number = 0;
            }
            self.awaiting_final.insert(ordinal, header.previous_sequence_number);
        }
        Some(message)
    }

    fn on_session_ack(&mut self, header: &SessionHeader, sent: &[UserMessage]) {
        let mut numbers: Vec<_> = header.recoverable_acknowledged().collect();
        if self.follows(Reading::Cumulative) {
            numbers.extend(1..=header.recoverable_ack_sequence_number);
        }
        let recoverable: Vec<_> = sent.iter().filter(|message| message.is_recoverable()).collect();
        let stored = numbers.into_iter().map(|number| recoverable[usize::from(number) - 1]);
        let express = sent[..header.ack_sequence_number.into()].iter().filter(|message| !message.is_recoverable());
        for message in stored.chain(express) {
            self.acknowledged.insert(message.id().ordinal);
            if message.transaction().is_none() {
                self.delete(message.id().ordinal);
            }
        }
    }

    fn on_message(&mut self, ack: &UserMessage) {
        if ack.kind() == UserKind::FinalAck {
            let body = FinalAckBody::decode(&ack.properties.body).unwrap();
            assert!(ack.is_recoverable() && ack.properties.class == MessageClass::ACK_RECEIVE, "A-12");
            let previous = self.awaiting_final.remove(&body.message.ordinal);
            assert!(previous.is_none_or(|previous| previous == body.previous_sequence_number), "A-35");
            return;
        }
        assert_eq!(ack.kind(), UserKind::OrderAck);
        let body = OrderAckBody::decode(&ack.properties.body).unwrap();
        assert!(body.sequence_id == self.sequence && body.sequence_number > 0, "A-28: {body:?}");
        let is_covered = |ordinal: &u32| {
            let header = self.kept.get(ordinal).and_then(UserMessage::transaction);
            header.is_some_and(|header| header.sequence_number <= body.sequence_number)
        };
        for ordinal in self.acknowledged.iter().copied().filter(is_covered).collect::<Vec<_>>() {
            self.delete(ordinal);
        }
    }

    fn delete(&mut self, ordinal: u32) {
        assert!(self.consumed.borrow().contains(&ordinal), "{:?}: message {ordinal} is lost", self.readings);
        self.kept.remove(&ordinal);
    }
}

async fn receiver() -> Receiver {
    Receiver::bind("127.0.0.1:0".parse().unwrap()).await.unwrap()
}

/// Runs the program until `sending` ends. It drops the first delivery of the message `to_drop`.
async fn receive_during(
    receiver: &mut Receiver,
    consumed: &Consumed,
    mut to_drop: Option<u32>,
    sending: impl Future<Output = ()>,
) {
    let receiving = async {
        loop {
            let delivery = receiver.receive().await;
            let ordinal = delivery.message().id().ordinal;
            assert_eq!(delivery.text(), Some(ordinal.to_string()));
            if to_drop.take_if(|it| *it == ordinal).is_none() {
                consumed.borrow_mut().push(ordinal);
                delivery.acknowledge().await;
            }
        }
    };
    tokio::select! {
        () = Box::pin(sending) => {}
        () = Box::pin(receiving) => {}
    }
}

#[tokio::test(start_paused = true)]
async fn each_message_arrives_once_and_in_order_and_gets_its_acknowledgments() {
    advance_time_in_steps();
    for readings in all_readings() {
        let consumed = Consumed::default();
        let mut machine = Machine::new(readings, &consumed);
        let mut receiver = receiver().await;
        for kinds in ["trettertt", &"t".repeat(70), "re"] {
            machine.add(kinds);
            let sending = machine.deliver(receiver.address());
            receive_during(&mut receiver, &consumed, None, sending).await;
        }
        assert_eq!(*consumed.borrow(), (1..=machine.ordinal).collect::<Vec<_>>(), "{readings:?}");
        assert!(machine.awaiting_final.is_empty(), "{readings:?}: {:?}", machine.awaiting_final);
    }
}

#[tokio::test(start_paused = true)]
async fn a_delivery_that_the_program_drops_comes_again() {
    advance_time_in_steps();
    for readings in all_readings() {
        for (kinds, to_drop) in [("tttt", 1), ("tttt", 3), ("trer", 2)] {
            let consumed = Consumed::default();
            let mut machine = Machine::new(readings, &consumed);
            let mut receiver = receiver().await;
            machine.add(kinds);
            let sending = machine.deliver(receiver.address());
            receive_during(&mut receiver, &consumed, Some(to_drop), sending).await;
            let mut consumed = consumed.take();
            if kinds != "tttt" {
                consumed.sort_unstable();
            }
            assert_eq!(consumed, [1, 2, 3, 4], "{readings:?}, {kinds}");
        }
    }
}

/// A new `Receiver` lets a sequence start anywhere (A-16), so the order acknowledgment of its first message deletes all
/// that an earlier one has acknowledged on a session.
#[tokio::test(start_paused = true)]
async fn messages_that_were_out_of_order_survive_a_restart() {
    advance_time_in_steps();
    let another_receiver_takes_one: fn(&mut Machine<'_>) = |machine| machine.number += 1;
    let the_clock_goes_back: fn(&mut Machine<'_>) = |machine| machine.sequence.timestamp -= 1;
    for readings in all_readings() {
        for disturb in [another_receiver_takes_one, the_clock_goes_back] {
            let consumed = Consumed::default();
            let mut machine = Machine::new(readings, &consumed);
            let mut first = receiver().await;
            let address = first.address();
            let sending = async {
                machine.add("t");
                machine.deliver(address).await;
                disturb(&mut machine);
                machine.add("tt");
                let _ = timeout(Duration::from_secs(5), machine.run_session(address)).await;
            };
            receive_during(&mut first, &consumed, None, sending).await;
            first.close().await;

            let mut second = receiver().await;
            machine.add("t");
            let sending = machine.deliver(second.address());
            receive_during(&mut second, &consumed, None, sending).await;
            assert_eq!(*consumed.borrow(), [1, 2, 3, 4], "{readings:?}");
        }
    }
}
