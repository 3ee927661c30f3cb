//! Builds the acknowledgments for senders: administration, order and final acknowledgments, and trace reports.

pub(crate) mod arrival;
pub(crate) mod delayed_acks;
pub(crate) mod delivery_wait;
mod direct;
mod former_term;
pub(crate) mod order_acks;
pub(crate) mod received;
pub(crate) mod settlement;
pub(crate) mod takeovers;
pub(crate) mod trace_report;

use std::net::IpAddr;
use std::sync::Arc;

use bytes::BytesMut;
use msmq::acks;
use msmq::net::Clock;
use msmq::sequence::IncomingSequence;
use msmq::wire::{AckRequest, FormatName, Guid, MessageClass, MessageId, UserMessage};

use self::order_acks::is_direct;
use self::trace_report::{report, report_queue};
use crate::bridge::routes::admission::Admission;
use crate::bridge::services::peers::order_queue::order_queue;
use crate::bridge::services::peers::return_addresses::ReturnAddresses;
use crate::bridge::tracking::ids::ordinals::MessageIdAllocator;
use crate::bridge::tracking::queues::outgoing::{OutgoingQueues, QueuePurpose};
use crate::store::{NewMessage, QueueId, ReturnAddress};

/// Builds and addresses acknowledgment messages (MS-MQQB 3.1.7.15), so that they can be stored in the same transaction
/// as the change they report.
#[derive(Clone, Debug)]
pub(crate) struct Acknowledger {
    pub(crate) admission: Arc<Admission>,
    pub(crate) outgoing: OutgoingQueues,
    pub(crate) ordinals: MessageIdAllocator,
    pub(crate) clock: Clock,
    /// Whether to send negative acknowledgments that reveal security information (`SendInsecureNacks`).
    pub(crate) insecure_nacks: bool,
    /// Where acknowledgments for transactional messages go.
    pub(crate) return_addresses: ReturnAddresses,
}

/// Quota in bytes for acknowledgments waiting for one administration queue. The sender chooses that queue, and may name
/// an unreachable machine.
const QUOTA: u64 = 16 << 20;
/// Quota in bytes for order and final acknowledgments waiting for one machine, which keeps its messages until they
/// arrive.
const ORDER_QUOTA: u64 = 1 << 30;

impl Acknowledger {
    /// Builds all acknowledgments of this class for `message`: the requested administration acknowledgment, and the
    /// final acknowledgment of a transactional message.
    ///
    /// A negative final acknowledgment is always sent. A positive one is sent only on request (MS-MQQB 3.1.7.2.2);
    /// other senders delete the message on the order acknowledgment.
    pub(crate) fn all(&self, message: &UserMessage, class: MessageClass, called: IpAddr) -> Vec<NewMessage> {
        let final_ack = self.final_ack(message, class, None);
        self.companion(message, class, called).into_iter().chain(final_ack).collect()
    }

    /// Builds all acknowledgments for a transactional message that is refused on arrival from the address `from`. They
    /// use the smaller quota, because any peer can cause them. Returns `None` if the final acknowledgment cannot be
    /// sent.
    pub(crate) fn all_at_once(
        &self,
        message: &UserMessage,
        class: MessageClass,
        called: IpAddr,
        from: ReturnAddress,
    ) -> Option<Vec<NewMessage>> {
        let final_ack = self.final_ack(message, class, Some(from))?;
        Some(self.companion(message, class, called).into_iter().chain([final_ack]).collect())
    }

    /// Builds the final acknowledgment of a transactional message (MS-MQQB 3.1.7.17). Returns `None` for other messages
    /// and for classes that are not final. Unlike insecure administration acknowledgments, these are never withheld
    ///
    fn final_ack(
        &self,
        message: &UserMessage,
        class: MessageClass,
        refused_from: Option<ReturnAddress>,
    ) -> Option<NewMessage> {
        if class == MessageClass::ACK_REACH_QUEUE || !class.is_negative() && !acks::asks_for_final(message) {
            return None;
        }
        message.transaction()?;
        let machine = message.id().source;
        let last = || ReturnAddress { ip: self.return_addresses.ip_of(machine)?, direct: is_direct(message) }.into();
        let to = refused_from.filter(ReturnAddress::is_known).or_else(last).unwrap_or(ReturnAddress::UNKNOWN);
        let (purpose, quota) = match refused_from {
            Some(_) => (QueuePurpose::Refusals, QUOTA),
            None => (QueuePurpose::OrderAcknowledgments, ORDER_QUOTA),
        };
        let computer = self.admission.addressed_computer(message);
        self.to_order_queue(machine, computer, purpose, quota, |id, now| {
            acks::final_ack(id, now, direct_address(to), message, class)
        })
    }

    /// Builds the order acknowledgment for `machine`'s sequence up to `last`. `from` is the address of its latest
    /// message.
    pub(crate) fn order_ack(
        &self,
        machine: Guid,
        computer: Option<Guid>,
        last: IncomingSequence,
        from: ReturnAddress,
    ) -> Option<NewMessage> {
        let build = |id, now| Some(acks::order_ack(id, now, machine, direct_address(from), last));
        self.to_order_queue(machine, computer, QueuePurpose::OrderAcknowledgments, ORDER_QUOTA, build)
    }

    /// Builds the arrival report for a traced message. Returns `None` if it is not traced or the report cannot be sent.
    pub(crate) fn report(&self, message: &UserMessage) -> Option<NewMessage> {
        let to = report_queue(message)?;
        let not_sent = |reason: &dyn std::fmt::Display| {
            tracing::debug!(
                event = "report_not_sent", message_id = %message.id(), queue = %to, reason = %reason,
                "cannot send the trace report for a message"
            );
        };
        let queue = self.outgoing.queue(&to, QueuePurpose::Acknowledgments).map_err(|reason| not_sent(&reason)).ok()?;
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
        purpose: QueuePurpose,
        quota: u64,
        build: impl FnOnce(MessageId, u64) -> Option<UserMessage>,
    ) -> Option<NewMessage> {
        let not_sent = |reason: String| {
            tracing::warn!(
                event = "final_ack_not_sent", source_machine = %machine, reason = %reason,
                "cannot send an order or final acknowledgment; the sender keeps its transactional message"
            );
        };
        let Some(id) = self.ordinals.try_next() else {
            not_sent("cannot allocate a message ID because the store is not writable".to_owned());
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

    /// Returns the queue for the administration acknowledgments that `message` requests, if they can be sent.
    pub(crate) fn answers_queue(&self, message: &UserMessage, called: IpAddr) -> Option<QueueId> {
        if message.properties.ack_request == AckRequest::default() {
            return None;
        }
        // The error is logged later, when an acknowledgment is due.
        self.queue_of(&message.admin_queue()?, called).ok().flatten()
    }

    /// Resolves an administration queue to a route's queue or an outgoing queue. Returns `None` for the bridge's own
    /// acknowledgment queues.
    fn queue_of(&self, name: &FormatName, called: IpAddr) -> Result<Option<QueueId>, String> {
        match self.admission.find(name, called) {
            Ok(route) => Ok(Some(route.queue)),
            Err(_) if self.admission.is_acks(name, called) => Ok(None),
            Err(_) => self.outgoing.queue(name, QueuePurpose::Acknowledgments).map(Some).map_err(|why| why.to_string()),
        }
    }

    /// Builds the administration acknowledgment of this class, if the sender requested it and named a usable queue.
    /// `called` is the local address that the sender connected to.
    pub(crate) fn companion(&self, message: &UserMessage, class: MessageClass, called: IpAddr) -> Option<NewMessage> {
        if !acks::is_requested(message, class) || (is_insecure(class) && !self.insecure_nacks) {
            return None;
        }
        let to = message.admin_queue()?;
        let not_sent = |reason: String| {
            tracing::warn!(
                event = "acknowledgment_not_sent", message_id = %message.id(), class = %class, queue = %to, reason = %reason,
                "cannot send a requested acknowledgment"
            );
        };
        let id = self.ordinals.try_next().or_else(|| {
            not_sent("cannot allocate a message ID because the store is not writable".to_owned());
            None
        })?;
        let now = self.clock.unix_now();
        let acknowledgment = acks::administration_ack(id, now, &to, message, class);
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
        sent_time: 0,
        foreign: None,
        marks: 0,
        queue_quota,
        counts_too: None,
        stream: None,
        companions: Vec::new(),
        if_full: None,
    }
}

fn direct_address(to: ReturnAddress) -> Option<IpAddr> {
    to.direct.then_some(to.ip)
}

/// Returns whether the class reveals queues or security settings. Windows withholds these by default (3.1.7.15).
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
