//! The sending links of a session: sends messages in order as credit allows, and collects their outcomes.

mod links;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use connector_api::{DeliveryError, Fault, FaultKind, Message, Reporter};
use fe2o3_amqp::frames::amqp::FrameBody;
use fe2o3_amqp::types::definitions::Role;
use fe2o3_amqp::types::messaging::DeliveryState;
use fe2o3_amqp::types::performatives::{Disposition, Flow};
use tokio::sync::oneshot;

use self::links::{Link, LinkPhase};
use crate::address::{AddressLimit, forbids_topic};
use crate::connection::Connection;
use crate::encode;
use crate::error::{BrokerError, TOO_LARGE};
use crate::frame_stream::malformed;
use crate::link::{credit_in, has_node};

type OutcomeSender = oneshot::Sender<Result<(), DeliveryError>>;

#[expect(clippy::large_enum_variant, reason = "the large variant is the common one")]
pub(crate) enum Content {
    Message(Message),
    Encoded { to: String, payload: Bytes },
}

pub(crate) struct QueuedMessage {
    pub(crate) content: Content,
    pub(crate) answer: OutcomeSender,
}

struct PendingDelivery {
    to: String,
    size: usize,
    answer: OutcomeSender,
}

impl PendingDelivery {
    fn settle(self, outcome: Result<(), DeliveryError>) {
        // The receiver may have been dropped.
        let _ = self.answer.send(outcome);
    }
}

pub(crate) struct Sender {
    pub(crate) connection: Connection,
    /// How long the sender has been waiting for a reply from the broker.
    pub(crate) unanswered: Duration,
    /// How long the next message has waited for credit or window.
    pub(crate) starved: Duration,
    pub(crate) has_succeeded: bool,
    /// Whether it replaces a connection without the route's knowledge. Until a message is accepted, it then sends one at
    /// a time and none after a rejection, because RabbitMQ can reject the first of a session and accept the next.
    pub(crate) is_replacement: bool,
    route: String,
    reporter: Arc<Reporter>,
    address_limit: Option<AddressLimit>,
    /// The links, by local handle.
    links: BTreeMap<u32, Link>,
    waiting: VecDeque<(PendingDelivery, Bytes)>,
    /// The handle, id and remaining bytes of a delivery that the session window interrupted.
    partial: Option<(u32, u32, Bytes)>,
    /// The unsettled deliveries, by delivery id.
    unsettled: BTreeMap<u32, PendingDelivery>,
    /// The size of the last message that the broker rejected as too large; 0 if there was none.
    too_large: usize,
}

impl Sender {
    pub(crate) const fn new(
        connection: Connection,
        route: String,
        address_limit: Option<AddressLimit>,
        reporter: Arc<Reporter>,
    ) -> Self {
        Self {
            connection,
            unanswered: Duration::ZERO,
            starved: Duration::ZERO,
            has_succeeded: false,
            is_replacement: false,
            route,
            reporter,
            address_limit,
            links: BTreeMap::new(),
            waiting: VecDeque::new(),
            partial: None,
            unsettled: BTreeMap::new(),
            too_large: 0,
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.unsettled.is_empty()
    }

    pub(crate) fn push(&mut self, burst: Vec<QueuedMessage>) {
        let dialect = self.connection.dialect;
        for QueuedMessage { content, answer } in burst {
            let (to, payload) = match content {
                Content::Message(message) => {
                    let to = dialect.target(&message.address);
                    let limit = self.address_limit.as_ref().filter(|_| message.address.exchange.is_empty());
                    let payload = match limit.and_then(|limit| dialect.added_syntax(&to, limit)) {
                        Some(syntax) => Err(DeliveryError::Refused(format!(
                            "a placeholder put {syntax:?} into the address {to:?}, which the broker would read as syntax"
                        ))),
                        None => encode::sections(&message, dialect.split(&to).address, self.connection.form),
                    };
                    (to, payload)
                }
                Content::Encoded { to, payload } => (to, Ok(payload)),
            };
            let ticket = PendingDelivery { to, size: payload.as_ref().map_or(0, Bytes::len), answer };
            match payload {
                _ if matches!(dialect.split(&ticket.to).address, "" | "/queues/") => {
                    let cause = "its address is empty";
                    let fault = Fault::new(FaultKind::Other, cause, "correct to.address").because(cause);
                    ticket.settle(Err(DeliveryError::Unroutable(self.reporter.explain(fault))));
                }
                Ok(payload) => self.waiting.push_back((ticket, payload)),
                Err(error) => ticket.settle(Err(error)),
            }
        }
    }

    /// Sends queued messages until one has to wait for credit, window or a link.
    pub(crate) fn send(&mut self) -> Result<(), BrokerError> {
        while self.connection.session.window > 0 {
            if let Some((handle, id, mut rest)) = self.partial.take() {
                self.connection.session.transfer(handle, id, false, &mut rest)?;
                self.partial = (!rest.is_empty()).then_some((handle, id, rest));
                self.starved = Duration::ZERO;
                continue;
            }
            let must_wait = self.is_replacement && !self.has_succeeded && !self.unsettled.is_empty();
            let Some((next, _)) = self.waiting.front().filter(|_| !must_wait) else { break };
            let Some((handle, link)) = self.links.iter_mut().find(|(_, link)| link.serves(&next.to)) else {
                return self.make_room();
            };
            let is_ready = link.phase == LinkPhase::Attached && link.credit > 0;
            let Some((ticket, payload)) = self.waiting.pop_front_if(|_| is_ready) else { break };
            if let Some(limit) = link.max_size.filter(|limit| ticket.size as u64 > *limit) {
                let PendingDelivery { to, size, .. } = &ticket;
                let reason = format!("the message has {size} bytes, and the max-message-size of {to:?} is {limit}");
                ticket.settle(Err(DeliveryError::Refused(reason)));
                continue;
            }
            let id = self.connection.session.next_delivery_id();
            link.credit -= 1;
            link.delivery_count = link.delivery_count.wrapping_add(1);
            link.last_delivery = Some(id);
            self.unsettled.insert(id, ticket);
            self.partial = Some((*handle, id, payload));
        }
        Ok(())
    }

    /// Returns the flow control that blocks sending, if the sender is not waiting for a reply instead.
    pub(crate) fn hold(&self) -> Option<Fault> {
        if self.connection.session.window == 0 && (self.partial.is_some() || !self.waiting.is_empty()) {
            let cause = "the broker has closed the session window";
            return Some(Fault::new(FaultKind::Other, cause, "check whether it is low on memory or disk"));
        }
        let (next, _) = self.waiting.front()?;
        let owes_nothing =
            self.unsettled.is_empty() && self.links.values().all(|link| link.phase == LinkPhase::Attached);
        let no_credit = |to: &str| {
            Fault::new(
                FaultKind::Other,
                format!("the broker gives no credit for {to:?}"),
                "check whether the queue is full",
            )
        };
        owes_nothing.then(|| Fault::quoting(&next.to, no_credit))
    }

    pub(crate) fn pass(&mut self, time: Duration) {
        if self.hold().is_some() { self.starved += time } else { self.unanswered += time }
    }

    pub(crate) fn on_frame(&mut self, frame: FrameBody) -> Result<(), BrokerError> {
        match frame {
            FrameBody::Attach(answer) => {
                if let Some(link) = self.links.values_mut().find(|link| link.name == answer.name) {
                    link.their_handle = Some(answer.handle.0);
                    link.max_size = answer.max_message_size.filter(|size| *size > 0);
                    link.phase = if has_node(&answer) { LinkPhase::Attached } else { LinkPhase::Attaching };
                    self.unanswered = Duration::ZERO;
                }
                Ok(())
            }
            FrameBody::Flow(flow) => self.on_flow(&flow),
            FrameBody::Disposition(disposition) if disposition.role == Role::Receiver => {
                self.on_disposition(disposition)
            }
            FrameBody::Detach(detach) => self.on_detach(&detach),
            _ => Ok(()),
        }
    }

    fn on_flow(&mut self, flow: &Flow) -> Result<(), BrokerError> {
        let Some(theirs) = &flow.handle else { return Ok(()) };
        let is_meant = |link: &Link| link.their_handle == Some(theirs.0) && link.phase == LinkPhase::Attached;
        if let Some(link) = self.links.values_mut().find(|link| is_meant(link)) {
            link.credit = credit_in(flow, link.delivery_count).unwrap_or(link.credit);
        }
        if !flow.drain && !flow.echo {
            return Ok(());
        }
        self.send()?;
        let Some((handle, link)) = self.links.iter_mut().find(|(_, link)| is_meant(link)) else { return Ok(()) };
        if flow.drain {
            link.delivery_count = link.delivery_count.wrapping_add(std::mem::take(&mut link.credit));
        }
        let ours =
            Flow { drain: flow.drain, ..self.connection.session.link_flow(*handle, link.delivery_count, link.credit) };
        self.connection.session.send(FrameBody::Flow(ours))
    }

    fn on_disposition(
        &mut self,
        Disposition { first, last, settled, state, .. }: Disposition,
    ) -> Result<(), BrokerError> {
        let (last, dialect) = (last.unwrap_or(first), self.connection.dialect);
        let state = state.filter(|state| !matches!(state, DeliveryState::Received(_)));
        if state.is_none() && !settled {
            return Ok(());
        }
        // Delivery ids are serial numbers (RFC 1982). A backward range would cover nearly all of them.
        let span = last.wrapping_sub(first);
        if span > u32::MAX / 2 {
            return Err(malformed(format!("a disposition from {first} back to {last}")));
        }
        let covers_partial = self.partial.as_ref().is_some_and(|(_, id, _)| id.wrapping_sub(first) <= span);
        if covers_partial && matches!(state, Some(DeliveryState::Accepted(_))) {
            return Err(BrokerError::new("the broker accepted a message before it was completely sent"));
        }
        let is_too_large = matches!(&state, Some(DeliveryState::Rejected(rejected))
            if BrokerError::told("", rejected.error.as_ref()).condition == TOO_LARGE);
        let ranges = if first <= last { [Some(first..=last), None] } else { [Some(first..=u32::MAX), Some(0..=last)] };
        for range in ranges.into_iter().flatten() {
            for (_, ticket) in self.unsettled.extract_if(range, |_, _| true) {
                let outcome = state.as_ref().and_then(|state| dialect.outcome(state, &ticket.to, &self.reporter));
                let outcome = outcome.unwrap_or_else(|| {
                    let cause = "the broker settled the message without an outcome";
                    let remedy = "see the broker's log; the bridge sends the message again";
                    Err(DeliveryError::Retry(Fault::new(FaultKind::Other, cause, remedy)))
                });
                if is_too_large {
                    self.too_large = ticket.size;
                }
                self.has_succeeded |= outcome.is_ok();
                self.unanswered = Duration::ZERO;
                if let Err(DeliveryError::Retry(fault)) = &outcome
                    && self.is_replacement
                    && !self.has_succeeded
                {
                    return Err(fault.clone().into());
                }
                ticket.settle(outcome);
            }
        }
        state
            .filter(|_| !settled)
            .map_or(Ok(()), |state| self.connection.session.settle(Role::Sender, first, last, state))
    }

    /// After a size error, refuses the link's largest unsettled message, unless the broker has already rejected a
    /// larger one.
    fn refuse_largest(&mut self, link: &Link, fault: &BrokerError) {
        let own = self.unsettled.iter().filter(|(_, ticket)| link.serves(&ticket.to) && ticket.size >= self.too_large);
        let largest = own.max_by_key(|(_, ticket)| ticket.size).map(|(id, _)| *id);
        if fault.condition == TOO_LARGE
            && let Some(ticket) = largest.and_then(|id| self.unsettled.remove(&id))
        {
            self.too_large = ticket.size;
            ticket.settle(Err(DeliveryError::Refused(fault.to_string())));
        }
    }

    /// Refuses the messages that made the broker end the session. Returns whether a message was the cause.
    pub(crate) fn refuse_culprits(self, fault: &BrokerError) -> bool {
        let mut found = fault.condition == TOO_LARGE && self.too_large > 0;
        for ticket in self.unsettled.into_values().filter(|ticket| forbids_topic(fault, &ticket.to)) {
            ticket.settle(Err(DeliveryError::Refused(fault.to_string())));
            found = true;
        }
        found
    }
}

pub(crate) fn log_idle(route: &str, fault: &BrokerError) {
    let reason = fault.text();
    tracing::info!(event = "link_closed", route, reason, "an idle link was closed; it is reopened when needed");
}
