//! The receiver's persistent state, and the rules of MS-MQQB 3.1.5.8 that change it.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use msmq::session::{Outgoing, SendToken};
use msmq::wire::{
    AckRequest, DeliveryMode, FinalAckBody, FormatName, Guid, MessageClass, MessageId, OrderAckBody, QueueField,
    TransactionHeader, TxSequenceId, UserHeader, UserMessage, WideText,
};

use super::{OrderAckMode, QueueCondition, guid_of};

/// Windows' default `RemoveDuplicateSize` (product note 25).
const HISTORY_SIZE: usize = 10_000;

/// Source queue manager and destination queue.
pub(super) type SequenceKey = (Guid, String);

#[derive(Default)]
pub struct ReceiverState {
    pub order_acks: OrderAckMode,
    pub queue: QueueCondition,
    /// Administration acknowledgments wait, as if their queue could not be reached.
    pub holds_answers: bool,
    /// The administration acknowledgments that wait for that, with the queue manager that gets them.
    pub held_answers: Vec<(Guid, UserMessage)>,
    /// The non-transactional messages that were not duplicates, whatever became of them.
    pub judged: usize,
    pub last_judged: Option<MessageId>,
    /// Contrary to 3.1.5.8.6, a message of an earlier sequence gets no order acknowledgment.
    pub ignores_obsolete: bool,
    /// No packets are read while `highest` is at least this.
    pub pause_at: Option<u32>,
    /// How many more messages are read; `None` for no limit.
    pub allowance: Option<u32>,
    /// The class of the final acknowledgments, if they are negative.
    pub refusal: Option<MessageClass>,
    /// No program reads the queue, so the final acknowledgments wait for [`purge`](Self::purge).
    pub keeps_messages: bool,
    /// How far the receiver's timers are ahead of real time.
    pub skipped: Duration,
    /// Sessions that were opened while `skipped` was less than this carry no order or final acknowledgments.
    pub mutes_sessions_before: Duration,
    /// The numbers of the accepted messages, in order of arrival.
    pub accepted: Vec<u32>,
    /// The messages of `accepted`, if a test has set this to `Some`.
    pub messages: Option<Vec<UserMessage>>,
    /// The numbers of the accepted messages that have had a negative final acknowledgment.
    pub refused: Vec<u32>,
    pub bytes_read: usize,
    /// The queue manager that sent the last accepted message.
    pub last_sender: Option<Guid>,
    pub highest: u32,
    /// The queue manager that sent `highest`.
    pub active_sender: Option<Guid>,
    /// The highest number that an order acknowledgment covers.
    pub order_acknowledged: u32,
    /// Duplicates, messages out of sequence, and those that the queue has refused.
    pub discarded: u32,
    pub final_acks_sent: usize,
    pub(super) machine: u8,
    /// Acknowledgments that wait for a session with a queue manager.
    pub(super) outboxes: HashMap<Guid, VecDeque<Outgoing>>,
    /// The number of open sessions with each queue manager, by whether the receiver has opened them.
    pub(super) sessions: HashMap<(Guid, bool), usize>,
    /// The queue managers that have sent to a `PUBLIC=` or `PRIVATE=` name.
    found_by_guid: HashSet<Guid>,
    history: DuplicateHistory,
    sequences: HashMap<SequenceKey, Sequence>,
    last_ordinal: u32,
}

impl ReceiverState {
    pub(super) fn is_paused(&self) -> bool {
        self.allowance == Some(0) || self.pause_at.is_some_and(|limit| self.highest >= limit)
    }

    /// Without a direct name, acknowledgments go to the machine that the directory lists for the sender's GUID, and not to
    /// the address that the message came from (3.1.7.17). Only a session that the receiver opens is known to lead there.
    pub(super) fn may_answer_on(&self, remote: Guid, is_dialed: bool) -> bool {
        is_dialed || !self.found_by_guid.contains(&remote)
    }

    /// Processes a message. If it is transactional, returns its sequence, which needs an order acknowledgment even if
    /// the message is discarded.
    pub fn receive(&mut self, message: &UserMessage, sender: Guid) -> Option<SequenceKey> {
        let number = number_of(message);
        self.allowance = self.allowance.map(|left| left.saturating_sub(1));
        let (is_accepted, key) = match message.transaction() {
            None => (self.history.insert(message.id()) && self.enqueue(message, sender), None),
            Some(header) => {
                let key = (message.id().source, message.destination_text().unwrap());
                self.found_by_guid
                    .extend((!matches!(message.user.destination, QueueField::Direct(_))).then_some(key.0));
                let sequence = self.sequences.entry(key.clone()).or_default();
                let is_ignored = self.ignores_obsolete && header.sequence_id < sequence.id;
                (sequence.accept(message, header, number), (!is_ignored).then_some(key))
            }
        };
        if is_accepted {
            self.accepted.push(number);
            self.messages.iter_mut().for_each(|messages| messages.push(message.clone()));
            self.last_sender = Some(sender);
            if number > self.highest {
                (self.highest, self.active_sender) = (number, Some(sender));
            }
        } else {
            self.discarded += 1;
        }
        key
    }

    /// Returns whether the queue takes a non-transactional message, and answers as its sender has requested (3.1.5.8.2,
    /// 3.1.5.8.8, 3.1.5.8.10).
    fn enqueue(&mut self, message: &UserMessage, sender: Guid) -> bool {
        (self.judged, self.last_judged) = (self.judged + 1, Some(message.id()));
        let (class, request) = match self.queue {
            QueueCondition::Open => (MessageClass::ACK_REACH_QUEUE, AckRequest::POSITIVE_ARRIVAL),
            QueueCondition::Transactional => (MessageClass::NACK_NOT_TRANSACTIONAL_MSG, AckRequest::NEGATIVE_ARRIVAL),
            QueueCondition::Full => (MessageClass::NACK_Q_EXCEED_QUOTA, AckRequest::NEGATIVE_ARRIVAL),
            // Without `SendInsecureNacks`, these are not reported (3.1.7.15).
            QueueCondition::Missing | QueueCondition::Restricted => return false,
        };
        if message.properties.ack_request.0 & request != 0 && message.user.admin != QueueField::None {
            self.last_ordinal += 1;
            let id = MessageId { source: guid_of(self.machine), ordinal: self.last_ordinal };
            self.held_answers.push((sender, administration_ack(id, message, class)));
        }
        self.queue == QueueCondition::Open
    }

    pub(super) fn release_answers(&mut self) {
        if self.holds_answers {
            return;
        }
        for (sender, answer) in self.held_answers.drain(..) {
            let (token, packet) = (SendToken(answer.id().ordinal.into()), answer.to_packet().unwrap());
            let answer = Outgoing { token, packet, recoverable: answer.is_recoverable(), alone: false };
            self.outboxes.entry(sender).or_default().push_back(answer);
        }
    }

    /// Sends the final acknowledgments for the messages that it has kept.
    pub fn read_kept(&mut self) {
        let keeps_messages = std::mem::take(&mut self.keeps_messages);
        for key in self.sequences.keys().cloned().collect::<Vec<_>>() {
            self.acknowledge(&key);
        }
        self.keeps_messages = keeps_messages;
    }

    /// Refuses the messages that it has kept.
    pub fn purge(&mut self) {
        (self.keeps_messages, self.refusal) = (false, Some(MessageClass::NACK_Q_PURGED));
        self.read_kept();
        self.refusal = None;
    }

    /// Queues a sequence's order acknowledgment (3.1.6.9) and its final acknowledgments.
    pub(super) fn acknowledge(&mut self, key: &SequenceKey) {
        let sequence = self.sequences.get_mut(key).unwrap();
        let (sequence_id, sequence_number) = (sequence.id, sequence.number);
        let Some(previous_sequence_number) = sequence_number.checked_sub(1) else { return };
        self.order_acknowledged = self.order_acknowledged.max(sequence.last_message);
        let order = OrderAckBody { sequence_id, sequence_number, previous_sequence_number, reserved: [0; 20] };
        let finals = if self.keeps_messages { Vec::new() } else { std::mem::take(&mut sequence.finals) };
        self.refused.extend(finals.iter().filter(|_| self.refusal.is_some()).map(|(number, _)| number));
        let class = self.refusal.unwrap_or(MessageClass::ACK_RECEIVE);
        let mut acks: Vec<_> = finals.into_iter().map(|(_, body)| (class, body.encode())).collect();
        let index = if self.order_acks == OrderAckMode::AtOnce { acks.len() } else { 0 };
        acks.insert(index, (MessageClass::ORDER_ACK, order.encode()));
        for (class, body) in acks {
            self.last_ordinal += 1;
            self.outboxes.entry(key.0).or_default().push_back(ack_packet(
                guid_of(self.machine),
                self.last_ordinal,
                class,
                body,
            ));
        }
    }
}

fn number_of(message: &UserMessage) -> u32 {
    let label = message.properties.label.as_ref().map_or_default(ToString::to_string);
    let in_label = label.strip_prefix('#').and_then(|number| number.parse().ok());
    in_label.unwrap_or_else(|| u32::from_be_bytes(*message.properties.body.first_chunk().unwrap()))
}

/// 3.1.7.15.
fn administration_ack(id: MessageId, about: &UserMessage, class: MessageClass) -> UserMessage {
    let mut ack = UserMessage::new(id, about.user.sent_time, Guid::NULL, about.user.admin.clone());
    ack.delivery = about.delivery.clone();
    ack.user.response = QueueField::naming(&about.destination().unwrap(), Guid::NULL).unwrap();
    ack.properties.class = class;
    ack.properties.correlation_id = about.id().to_wire();
    if class.is_negative() && !about.is_encrypted() {
        ack.properties.set_body(about.properties.body.clone(), 0);
    }
    ack
}

/// Builds an order or final acknowledgment packet (2.2.4, 2.2.5).
fn ack_packet(source: Guid, ordinal: u32, class: MessageClass, body: Bytes) -> Outgoing {
    let queue = QueueField::direct(&FormatName::parse_direct(r"TCP:127.0.0.1\PRIVATE$\order_queue$").unwrap());
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() as u32;
    let mut ack = UserMessage::new(MessageId { source, ordinal }, now, Guid::NULL, queue);
    let recoverable = class != MessageClass::ORDER_ACK;
    ack.delivery = if recoverable { DeliveryMode::Recoverable } else { DeliveryMode::Express };
    ack.base.set_priority(0);
    ack.properties.class = class;
    ack.properties.label = Some(WideText::from_text("QM Ordering Ack"));
    ack.properties.set_body(body, 0);
    Outgoing { token: SendToken(ordinal.into()), packet: ack.to_packet().unwrap(), recoverable, alone: true }
}

/// `MessageIDHistoryTable` (3.1.5.8.1, 3.1.5.8.2). Neither the queue nor the content of a message counts.
#[derive(Default)]
struct DuplicateHistory {
    last_seen: HashMap<MessageId, u64>,
    by_age: BTreeMap<u64, MessageId>,
    clock: u64,
}

impl DuplicateHistory {
    /// Returns whether the id is new.
    fn insert(&mut self, id: MessageId) -> bool {
        self.clock += 1;
        self.by_age.insert(self.clock, id);
        if let Some(earlier) = self.last_seen.insert(id, self.clock) {
            self.by_age.remove(&earlier);
            return false;
        }
        if self.by_age.len() > HISTORY_SIZE {
            self.last_seen.remove(&self.by_age.pop_first().unwrap().1);
        }
        true
    }
}

#[derive(Default)]
struct Sequence {
    /// `IncomingTxSequenceID`.
    id: TxSequenceId,
    /// `IncomingTxSequenceNumber`.
    number: u32,
    /// The number in the body of the last accepted message.
    last_message: u32,
    /// The final acknowledgments to send, each with the number of its message.
    finals: Vec<(u32, FinalAckBody)>,
}

impl Sequence {
    /// Applies the sequence check of 3.1.5.8.6. Only an accepted message advances the position; otherwise a duplicate
    /// would move it back.
    fn accept(&mut self, message: &UserMessage, header: &TransactionHeader, number: u32) -> bool {
        let TransactionHeader { sequence_id, sequence_number, previous_sequence_number, .. } = *header;
        let continues =
            sequence_id == self.id && sequence_number > self.number && previous_sequence_number <= self.number;
        let begins = sequence_id > self.id && previous_sequence_number == 0;
        if !continues && !begins {
            return false;
        }
        (self.id, self.number, self.last_message) = (sequence_id, sequence_number, number);
        let journals = UserHeader::POSITIVE_SOURCE_JOURNAL | UserHeader::NEGATIVE_SOURCE_JOURNAL;
        if header.has(TransactionHeader::FINAL_ACK) || message.user.flags & journals != 0 {
            let message = message.id();
            let body = FinalAckBody { sequence_id, sequence_number, previous_sequence_number, message };
            self.finals.push((number, body));
        }
        true
    }
}
