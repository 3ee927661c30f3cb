//! The fake queue manager behind the `System.Messaging` stand-in, with fault injection.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use bytes::Bytes;
use msmq::sequence::{IncomingSequence, OrderCheck, SequencePosition};
use msmq::wire::{
    AckRequest, DeliveryMode, FinalAckBody, Guid, MessageClass, MessageId, TransactionHeader, TxSequenceId, UserHeader,
    UserKind, UserMessage,
};
use serde_json::{Value, json};
use test_support::remote_read::Rights;

use super::fault::InjectedFault;
use super::message;
use super::network::StandInSessions;
use super::powershell::{error, value};
use super::pulled_queues::PulledQueues;
use crate::harness::process::TIMEOUT;

const JOURNAL: &str = "SYSTEM$;JOURNAL";
const DEAD_LETTERS: &str = "SYSTEM$;DEADXACT";
/// The least time between two requests of the bridge, if the first stays unanswered.
const REQUEST_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct FakeQueueManager {
    pub(super) guid: Guid,
    pub(super) network: StandInSessions,
    pub(super) pulled: PulledQueues,
    peer: SocketAddr,
    /// The fault to inject, keyed by the name of the pilot's row.
    pub(super) faults: BTreeMap<&'static str, InjectedFault>,
    /// Whether the user has a certificate and may read the system queues.
    pub(super) is_privileged: bool,
    /// The only address in an administration queue's name that leads to the bridge. It is compared, never dialled.
    pub(super) bridge_address: &'static str,
    queues: BTreeMap<String, Vec<UserMessage>>,
    /// In bytes, keyed by path.
    quotas: BTreeMap<String, usize>,
    /// The sequence state of each transactional queue, keyed by path.
    incoming: BTreeMap<String, IncomingSequence>,
    acks_sent: u32,
    writers: BTreeSet<String>,
    /// The sent messages in ordinal order, starting at 1.
    pub(super) sent: Vec<UserMessage>,
    uncommitted: Vec<UserMessage>,
    sequences: BTreeMap<String, (TxSequenceId, u32)>,
    /// Number of responses for each row, including dropped ones.
    answers: BTreeMap<String, usize>,
}

impl FakeQueueManager {
    pub(super) fn start(peer: SocketAddr) -> Self {
        let guid = Guid::derived(Guid::NULL, "win01");
        Self {
            guid,
            network: StandInSessions::start(guid, peer),
            pulled: PulledQueues::start(),
            peer,
            faults: BTreeMap::new(),
            is_privileged: true,
            bridge_address: "127.0.0.1",
            queues: [JOURNAL, DEAD_LETTERS].map(|name| (name.to_owned(), Vec::new())).into(),
            quotas: BTreeMap::new(),
            incoming: BTreeMap::new(),
            acks_sent: 0,
            writers: BTreeSet::new(),
            sent: Vec::new(),
            uncommitted: Vec::new(),
            sequences: BTreeMap::new(),
            answers: BTreeMap::new(),
        }
    }

    /// Returns whether only the system queues are left, and those are empty.
    pub(super) fn is_clean(&self) -> bool {
        self.queues.len() == 2 && self.queues.values().all(Vec::is_empty) && self.pulled.is_clean()
    }

    pub(super) fn answer(&mut self, call: &Value, body: &Bytes) -> (Value, Bytes) {
        let name = call["name"].as_str().unwrap();
        let is_pulled = PulledQueues::has(name);
        if let Some(answer) = self.pulled.read(call["call"].as_str().unwrap(), name) {
            return answer;
        }
        match call["call"].as_str().unwrap() {
            "sleep" => self.pulled.wait_for_attempts(),
            "logons" => return value(self.pulled.logons(name)),
            "create" if is_pulled => return self.pulled.create(name, call["transactional"] == true),
            "delete" if is_pulled => self.pulled.delete(name),
            "allow" if is_pulled && call["rights"].as_u64().unwrap() & 3 == 3 => {
                self.pulled.set_rights(name, call["user"].as_str().unwrap(), Rights::PeekAndReceive);
            }
            "connect" => return value(TcpStream::connect(self.peer).is_ok()),
            "send" => return self.send(call, body),
            "receive" => return self.receive(path(name), call["id"].as_str(), call["wait"] == true),
            "create" => self.create(path(name), call["transactional"] == true),
            "delete" => assert!(self.queues.remove(path(name)).is_some()),
            "allow" => assert!(self.writers.insert(format!("{}: {}", path(name), call["user"].as_str().unwrap()))),
            "quota" => {
                self.quotas.insert(path(name).to_owned(), call["kilobytes"].as_u64().unwrap() as usize * 1024);
            }
            "commit" => self.commit(),
            "abort" => self.uncommitted.clear(),
            other => panic!("unexpected call: {other}"),
        }
        value(json!(null))
    }

    fn create(&mut self, queue: &str, is_transactional: bool) {
        assert!(self.queues.insert(queue.to_owned(), Vec::new()).is_none());
        if is_transactional {
            self.incoming.insert(queue.to_owned(), IncomingSequence::default());
        }
    }

    fn fault(&self, sent: &UserMessage) -> Option<InjectedFault> {
        self.faults.get(row(sent).as_str()).copied()
    }

    fn send(&mut self, call: &Value, body: &Bytes) -> (Value, Bytes) {
        let id = MessageId { source: self.guid, ordinal: self.sent.len() as u32 + 1 };
        let mut message = message::from_call(id, call, body.clone());
        let name = call["name"].as_str().unwrap();
        match self.fault(&message) {
            // MS-MQMP 3.1.5.2.
            _ if call["UseEncryption"] == true && name.starts_with("DIRECT=") => {
                return error("UnsupportedFormatNameOperation");
            }
            _ if message.is_signed() && !self.is_privileged => return error("NoInternalUserCertificate"),
            Some(InjectedFault::Error(code)) => return error(code),
            Some(InjectedFault::Altered(alter)) => alter(&mut message),
            Some(InjectedFault::Slow) if body.len() < 1024 => std::thread::sleep(REQUEST_INTERVAL),
            Some(InjectedFault::Misdirected(queue)) => {
                message.user.destination = message::queue(&format!(r"DIRECT=OS:bridge01\private$\{queue}"));
            }
            _ => {}
        }
        self.sent.push(message.clone());
        if call["transactional"] == true {
            self.uncommitted.push(message);
        } else if PulledQueues::has(name) {
            self.pulled.push(&message, body);
        } else if name.starts_with('.') {
            self.queues.get_mut(path(name)).unwrap().push(message);
        } else {
            self.network.outgoing.send(message).unwrap();
        }
        value(id.to_string())
    }

    fn commit(&mut self) {
        let count = self.uncommitted.len();
        for (index, mut message) in self.uncommitted.drain(..).enumerate() {
            let fresh = TxSequenceId { timestamp: message.user.sent_time, ordinal: message.id().ordinal };
            let (id, number) = self.sequences.entry(message.destination_text().unwrap()).or_insert((fresh, 0));
            *number += 1;
            let is_kept = message.user.has(UserHeader::POSITIVE_SOURCE_JOURNAL)
                || message.user.has(UserHeader::NEGATIVE_SOURCE_JOURNAL);
            let flag = |is_set: bool, flag: u32| if is_set { flag } else { 0 };
            let mut header = TransactionHeader {
                flags: flag(index == 0, TransactionHeader::FIRST)
                    | flag(index + 1 == count, TransactionHeader::LAST)
                    | flag(is_kept, TransactionHeader::FINAL_ACK),
                sequence_id: *id,
                sequence_number: *number,
                previous_sequence_number: *number - 1,
                connector_queue_manager: None,
            };
            header.set_transaction_index(self.sent.len() as u32);
            message.delivery = DeliveryMode::Transactional(header);
            message.base.set_priority(0);
            if PulledQueues::has(&message.destination_text().unwrap()) {
                self.pulled.push(&message, &message.properties.body);
            } else {
                self.network.outgoing.send(message).unwrap();
            }
        }
    }

    /// Receives a message. Times out exactly when no more can arrive, so that results do not depend on machine speed.
    fn receive(&mut self, queue: &str, id: Option<&str>, wait: bool) -> (Value, Bytes) {
        let is_system = [JOURNAL, DEAD_LETTERS].contains(&queue);
        if is_system && !self.is_privileged {
            return error("AccessDenied");
        }
        let deadline = Instant::now() + TIMEOUT;
        loop {
            for ack in self.pulled.acknowledgments() {
                self.queues.get_mut(path(&ack.destination_text().unwrap())).unwrap().push(ack);
            }
            let messages = self.queues.get_mut(queue).unwrap();
            if let Some(at) = messages.iter().position(|message| id.is_none_or(|id| message.id().to_string() == id)) {
                return message::to_answer(&messages.remove(at));
            }
            let is_hopeless = self.sent.last().is_some_and(|last| match self.fault(last) {
                Some(InjectedFault::Lost(_)) => self.answers.get(&row(last)) == Some(&3),
                Some(InjectedFault::FinalAckLost) => is_system,
                _ => false,
            });
            if is_hopeless || self.pulled.is_hopeless() || !wait {
                return error("IOTimeout");
            }
            assert!(Instant::now() < deadline, "no answer in the row {:?}", self.sent.last().map(row));
            // A deletion by a remote reader wakes nobody.
            let Ok(arrived) = self.network.incoming.recv_timeout(Duration::from_millis(10)) else { continue };
            match arrived.kind() {
                UserKind::Message => self.take(arrived),
                UserKind::FinalAck => self.settle(&arrived),
                UserKind::OrderAck => {}
            }
        }
    }

    fn take(&mut self, answer: UserMessage) {
        let queue = path(&answer.destination_text().unwrap()).to_owned();
        assert!(self.writers.contains(&format!("{queue}: ANONYMOUS-ANMELDUNG")), "{queue} does not admit the bridge");
        assert_eq!(answer.transaction().is_some(), self.incoming.contains_key(&queue), "{queue} refuses this kind");
        if answer.transaction().is_some_and(|header| !self.is_next(&queue, header)) {
            return;
        }
        let class = answer.properties.class;
        let is_echo = class == MessageClass::NORMAL;
        let correlation = answer.properties.correlation_id;
        let id = if !is_echo {
            MessageId::from_wire(correlation)
        } else if answer.id().source == self.guid {
            answer.id()
        } else {
            self.sent.iter().find(|sent| sent.properties.correlation_id == correlation).unwrap().id()
        };
        let so_far = &self.sent[..id.ordinal as usize];
        let original = so_far.last().unwrap();
        *self.answers.entry(row(original)).or_default() += 1;
        let fault = self.fault(original);
        let is_lost = match fault {
            Some(InjectedFault::Lost(classes)) => classes.contains(&class),
            Some(InjectedFault::Gap(at)) => {
                is_echo && so_far.iter().filter(|sent| row(sent) == row(original)).count() == at
            }
            _ => false,
        };
        if !is_lost {
            self.enqueue(&queue, answer, fault);
        }
    }

    /// Inserts or refuses a message, and acknowledges that if its sender has asked (MS-MQQB 3.1.5.8.8, 3.1.5.8.10).
    fn enqueue(&mut self, queue: &str, message: UserMessage, fault: Option<InjectedFault>) {
        let size =
            || self.queues[queue].iter().chain([&message]).map(|it| it.to_packet().unwrap().len()).sum::<usize>();
        let is_full = !matches!(fault, Some(InjectedFault::QuotaIgnored))
            && self.quotas.get(queue).is_some_and(|quota| size() > *quota);
        let (class, request) = if is_full {
            (MessageClass::NACK_Q_EXCEED_QUOTA, AckRequest::NEGATIVE_ARRIVAL)
        } else {
            (MessageClass::ACK_REACH_QUEUE, AckRequest::POSITIVE_ARRIVAL)
        };
        let bridge = format!(r"DIRECT=TCP:{}\", self.bridge_address);
        if message.properties.ack_request.asks(request)
            && message.admin_queue().is_some_and(|admin| admin.to_string().starts_with(&bridge))
            && !matches!(fault, Some(InjectedFault::Unreported(withheld)) if withheld == class)
        {
            let id = self.next_ack_id();
            self.network.outgoing.send(message::administration_ack(id, &message, class)).unwrap();
        }
        if !is_full {
            self.queues.get_mut(queue).unwrap().push(message);
        }
    }

    /// Uses ordinals that cannot collide with those in `sent`.
    const fn next_ack_id(&mut self) -> MessageId {
        self.acks_sent += 1;
        MessageId { source: self.guid, ordinal: 1_000_000 + self.acks_sent }
    }

    /// Accepts and acknowledges a transactional message if it is the next one in its sequence.
    fn is_next(&mut self, queue: &str, header: &TransactionHeader) -> bool {
        let sequence = self.incoming.get_mut(queue).unwrap();
        if !matches!(sequence.turn(SequencePosition::of(header)), OrderCheck::Now) {
            return false;
        }
        *sequence = IncomingSequence::after(SequencePosition::of(header));
        let id = self.next_ack_id();
        self.network.outgoing.send(message::order_ack(id, header)).unwrap();
        true
    }

    fn settle(&mut self, ack: &UserMessage) {
        let original = &self.sent[FinalAckBody::decode(&ack.properties.body).unwrap().message.ordinal as usize - 1];
        let (option, queue) = if ack.properties.class.is_negative() {
            (UserHeader::NEGATIVE_SOURCE_JOURNAL, DEAD_LETTERS)
        } else {
            (UserHeader::POSITIVE_SOURCE_JOURNAL, JOURNAL)
        };
        if original.user.has(option) && !matches!(self.fault(original), Some(InjectedFault::FinalAckLost)) {
            self.queues.get_mut(queue).unwrap().push(original.clone());
        }
    }
}

/// Returns the name of a message's row, which the pilot puts at the start of the label, and into the extension.
pub(super) fn row(sent: &UserMessage) -> String {
    match &sent.properties.label {
        Some(label) => label.to_text().split(':').next().unwrap().to_owned(),
        None => String::from_utf8(sent.properties.extension.to_vec()).unwrap(),
    }
}

fn path(name: &str) -> &str {
    name.rsplit('\\').next().unwrap()
}
