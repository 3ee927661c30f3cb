//! Who is told what became of a message: acknowledgments that its sender asked for, and those that the protocol has.

pub(super) mod answers_first;
pub(super) mod consumed;
pub(super) mod delivery_wait;
pub(super) mod ordered;
pub(super) mod trace_report;

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use bytes::BytesMut;

use self::ordered::{is_direct, order_queue};
use self::trace_report::{report, report_queue};
use crate::bridge::ids::ordinals::Ordinals;
use crate::bridge::msmq_out::{Purpose, WeakOutgoing};
use crate::bridge::peers::return_addresses::ReturnAddresses;
use crate::bridge::routes::admission::Admission;
use crate::mqqb::sequence::IncomingSequence;
use crate::mqqb::wire::{
    AckRequest, DeliveryMode, FormatName, Guid, MessageClass, MessageId, QueueField, TransactionHeader, UserHeader,
    UserMessage,
};
use crate::net::{Clock, Peer, Verdict};
use crate::store::{NewMessage, QueueId, ReturnAddress};

/// The acknowledger, once everything that it needs is there.
pub(super) type AcknowledgerCell = Arc<OnceLock<Acknowledger>>;

/// Builds administration acknowledgments (MS-MQQB 3.1.7.15) and addresses them, ready to be stored together with what
/// they say.
#[derive(Clone, Debug)]
pub struct Acknowledger {
    pub(super) admission: Arc<Admission>,
    pub(super) outgoing: WeakOutgoing,
    pub(super) ordinals: Ordinals,
    pub(super) clock: Clock,
    /// `SendInsecureNacks`.
    pub(super) insecure_nacks: bool,
    /// Where acknowledgments for transactional messages go.
    pub(super) return_addresses: ReturnAddresses,
}

/// Bytes of acknowledgments that wait for one administration queue: whoever asks for them also says where they go, and may
/// name a machine that is never there.
const QUOTA: u64 = 16 << 20;
/// Bytes of order and final acknowledgments that wait for one machine. Its senders keep their messages until those come.
const ORDER_QUOTA: u64 = 1 << 30;

impl Acknowledger {
    /// Everything that the sender of `message` is told with this class: the administration acknowledgment that it asked
    /// for, and the final one of a transactional message.
    ///
    /// A positive final one only when it asks for that (MS-MQQB 3.1.7.2.2): to any other sender it says nothing new, for the order
    /// acknowledgment has let it forget the message. What has come to nothing it is told always.
    pub fn all(&self, message: &UserMessage, class: MessageClass, called: IpAddr) -> Vec<NewMessage> {
        let final_ack = self.final_ack(message, class, None);
        self.companion(message, class, called).into_iter().chain(final_ack).collect()
    }

    /// The same for a transactional message that is refused when it comes, `from` there; `None` when the final one can't be
    /// sent. Of those anybody can send as many as he likes.
    pub fn all_at_once(
        &self,
        message: &UserMessage,
        class: MessageClass,
        called: IpAddr,
        from: ReturnAddress,
    ) -> Option<Vec<NewMessage>> {
        let final_ack = self.final_ack(message, class, Some(from))?;
        Some(self.companion(message, class, called).into_iter().chain([final_ack]).collect())
    }

    /// The final acknowledgment of a transactional message (3.1.7.17); `None` for any other, and for a class that says
    /// nothing final. Those are never withheld.
    fn final_ack(
        &self,
        message: &UserMessage,
        class: MessageClass,
        refused_from: Option<ReturnAddress>,
    ) -> Option<NewMessage> {
        if class == MessageClass::ACK_REACH_QUEUE || !class.is_negative() && !asks_for_final(message) {
            return None;
        }
        message.transaction()?;
        let machine = message.id().source;
        let last = || ReturnAddress { ip: self.return_addresses.ip_of(machine)?, direct: is_direct(message) }.into();
        let to = refused_from.filter(ReturnAddress::is_known).or_else(last).unwrap_or(ReturnAddress::UNKNOWN);
        let (purpose, quota) = match refused_from {
            Some(_) => (Purpose::Refusals, QUOTA),
            None => (Purpose::OrderAcknowledgments, ORDER_QUOTA),
        };
        let computer = self.admission.addressed_computer(message);
        self.to_order_queue(machine, computer, purpose, quota, |id, now| {
            ordered::final_ack(id, now, to, message, class)
        })
    }

    /// An order acknowledgment: the sequence of `machine`, whose last message came `from` there, has come so far.
    pub(super) fn order_ack(
        &self,
        machine: Guid,
        computer: Option<Guid>,
        last: IncomingSequence,
        from: ReturnAddress,
    ) -> Option<NewMessage> {
        let build = |id, now| Some(ordered::order_ack(id, now, machine, from, last));
        self.to_order_queue(machine, computer, Purpose::OrderAcknowledgments, ORDER_QUOTA, build)
    }

    /// The report that a traced message has come; `None` when nobody traces it, or nothing can be sent to whoever does.
    pub fn report(&self, message: &UserMessage) -> Option<NewMessage> {
        let to = report_queue(message)?;
        let not_sent = |reason: &dyn std::fmt::Display| {
            tracing::debug!(
                event = "report_not_sent", message_id = %message.id(), queue = %to, reason = %reason,
                "a message is traced, and the report of it can't be sent"
            );
        };
        let queue = self.outgoing.queue(&to, Purpose::Acknowledgments).map_err(|reason| not_sent(&reason)).ok()?;
        let now = self.clock.unix_now();
        let report = report(message, self.ordinals.try_next()?, &to, now);
        let mut packet = BytesMut::new();
        report.encode(&mut packet).map_err(|malformed| not_sent(&malformed)).ok()?;
        Some(companion(queue, packet, &report, now, QUOTA))
    }

    fn to_order_queue(
        &self,
        machine: Guid,
        computer: Option<Guid>,
        purpose: Purpose,
        quota: u64,
        build: impl FnOnce(MessageId, u64) -> Option<UserMessage>,
    ) -> Option<NewMessage> {
        let not_sent = |reason: String| {
            tracing::warn!(
                event = "final_ack_not_sent", source_machine = %machine, reason = %reason,
                "an acknowledgment of a transactional message can't be sent; its sender keeps the message"
            );
        };
        let Some(id) = self.ordinals.try_next() else {
            not_sent("the store does not write".to_owned());
            return None;
        };
        let queue = match self.outgoing.queue(&order_queue(machine, computer), purpose) {
            Ok(queue) => queue,
            Err(reason) => {
                not_sent(reason.to_string());
                return None;
            }
        };
        let now = self.clock.unix_now();
        let message = build(MessageId { source: computer.unwrap_or(id.source), ..id }, now)?;
        let mut packet = BytesMut::new();
        if let Err(malformed) = message.encode(&mut packet) {
            not_sent(malformed.to_string());
            return None;
        }
        Some(companion(queue, packet, &message, now, quota))
    }

    /// Sends final acknowledgments where a session is open. Resolves to what has to be stored.
    pub(super) fn tell(
        &self,
        acknowledgments: Vec<NewMessage>,
    ) -> impl Future<Output = Vec<NewMessage>> + Send + use<> {
        self.outgoing.clone().tell(acknowledgments)
    }

    /// What has come of a transactional message that was sent from here.
    pub(super) fn take(&self, acknowledgment: &UserMessage, peer: Peer, verdict: Verdict) {
        self.outgoing.take_acknowledgment(acknowledgment, peer, verdict);
    }

    /// The queue for the administration acknowledgments that the sender of `message` asks for, when they can be sent.
    pub(super) fn answers_queue(&self, message: &UserMessage, called: IpAddr) -> Option<QueueId> {
        if message.properties.ack_request == AckRequest::default() {
            return None;
        }
        // The log says why they can't be when one is due.
        self.queue_of(&message.admin_queue()?, called).ok().flatten()
    }

    /// An administration queue of our own is one of our routes' queues, or the one that only the log reads.
    fn queue_of(&self, name: &FormatName, called: IpAddr) -> Result<Option<QueueId>, String> {
        match self.admission.find(name, called) {
            Ok(route) => Ok(Some(route.queue)),
            Err(_) if self.admission.is_acks(name, called) => Ok(None),
            Err(_) => self.outgoing.queue(name, Purpose::Acknowledgments).map(Some).map_err(|why| why.to_string()),
        }
    }

    /// The acknowledgment of this class for `message`, when its sender asked for it and named a queue that can be sent
    /// to. `called` is the address of ours that the sender connected to.
    pub fn companion(&self, message: &UserMessage, class: MessageClass, called: IpAddr) -> Option<NewMessage> {
        if !is_wanted(message, class) || (is_insecure(class) && !self.insecure_nacks) {
            return None;
        }
        let to = message.admin_queue()?;
        let not_sent = |reason: String| {
            tracing::warn!(
                event = "acknowledgment_not_sent", message_id = %message.id(), class = %class, queue = %to, reason = %reason,
                "an acknowledgment that was asked for can't be sent"
            );
        };
        let id = self.ordinals.try_next().or_else(|| {
            not_sent("the store does not write".to_owned());
            None
        })?;
        let now = self.clock.unix_now();
        let acknowledgment = build(message, class, &to, id, now);
        let mut packet = BytesMut::new();
        if let Err(malformed) = acknowledgment.encode(&mut packet) {
            not_sent(malformed.to_string());
            return None;
        }
        let queue = self.queue_of(&to, called).map_err(not_sent).ok().flatten()?;
        Some(companion(queue, packet, &acknowledgment, now, QUOTA))
    }
}

fn companion(queue: QueueId, packet: BytesMut, message: &UserMessage, now: u64, queue_quota: u64) -> NewMessage {
    NewMessage {
        queue,
        priority: message.base.priority(),
        frame: packet.freeze(),
        received_at: now,
        duplicate_key: None,
        sequence: None,
        foreign: None,
        marks: 0,
        queue_quota,
        counts_too: None,
        stream: None,
        companions: Vec::new(),
        if_full: None,
    }
}

/// Whether the sender asked for it. Acknowledgments are never acknowledged.
fn is_wanted(message: &UserMessage, class: MessageClass) -> bool {
    /// Classes from here on are about reading (MS-MQMQ 2.2.18.1.6: bit R).
    const ABOUT_READING: u16 = 0x4000;
    let about_reading = class.0 & ABOUT_READING != 0;
    let bit = match (class.is_negative(), about_reading) {
        (false, false) => AckRequest::POSITIVE_ARRIVAL,
        (false, true) => AckRequest::POSITIVE_READ,
        (true, false) => AckRequest::NEGATIVE_ARRIVAL,
        (true, true) => AckRequest::NEGATIVE_READ,
    };
    message.properties.ack_request.asks(bit) && !message.properties.class.is_acknowledgment()
}

/// Whether the sender of a transactional message keeps it until it knows that it was read.
fn asks_for_final(message: &UserMessage) -> bool {
    message.user.has(UserHeader::POSITIVE_SOURCE_JOURNAL)
        || message.user.has(UserHeader::NEGATIVE_SOURCE_JOURNAL)
        || message.transaction().is_some_and(|header| header.has(TransactionHeader::FINAL_ACK))
}

/// Those that tell strangers what is there; Windows holds them back.
const fn is_insecure(class: MessageClass) -> bool {
    matches!(
        class,
        MessageClass::NACK_BAD_DST_Q
            | MessageClass::NACK_BAD_ENCRYPTION
            | MessageClass::NACK_BAD_SIGNATURE
            | MessageClass::NACK_ACCESS_DENIED
            | MessageClass::NACK_UNSUPPORTED_CRYPTO_PROVIDER
    )
}

/// Correlation identifier, response queue, delivery and body as 3.1.7.15 has them; label, application value, extension
/// and priority as Windows documents them for acknowledgment messages: those of the original.
fn build(original: &UserMessage, class: MessageClass, to: &FormatName, id: MessageId, now: u64) -> UserMessage {
    let machine = match to {
        FormatName::Private { machine, .. } => *machine,
        _ => Guid::NULL,
    };
    let destination = QueueField::naming(to, machine).unwrap_or_default();
    let mut message = UserMessage::new(id, u32::try_from(now).unwrap_or(u32::MAX), machine, destination);
    message.base.flags = u16::from(original.base.priority());
    message.delivery = if original.is_recoverable() { DeliveryMode::Recoverable } else { DeliveryMode::Express };
    if let Some(queue) = original.destination() {
        message.user.response = QueueField::naming(&queue, machine).unwrap_or_default();
    }
    let properties = &mut message.properties;
    properties.class = class;
    properties.correlation_id = original.id().to_wire();
    properties.label.clone_from(&original.properties.label);
    properties.app_specific = original.properties.app_specific;
    properties.extension = original.properties.extension.clone();
    if class.is_negative() && !original.is_encrypted() {
        properties.set_body(original.properties.body.clone(), original.properties.body_type);
    }
    message
}
