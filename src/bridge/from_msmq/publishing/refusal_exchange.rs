//! Publishes the packets of messages that can't be forwarded to the exchanges that `[on_failure]` names.
//!
//! Each exchange has its own outlet: the broker closes a channel that publishes to a missing exchange, and the route's
//! other messages would lose their confirms.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use connector_api::{
    Address, Body, BrokerEntity, Connector, DeliveryError, FaultKind, Headers, Message, Outlet, OutletOptions, Value,
};
use futures_util::StreamExt;
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use msmq::Moment;
use msmq::net::Clock;

use super::set_aside::UndeliverableMessage;
use crate::bridge::services::pulled::PulledPacket;

const CONTENT_TYPE: &str = "application/vnd.msmq.packet";
/// The stored form of a pulled message: its origin, then the packet as Windows returned it.
const PULLED_CONTENT_TYPE: &str = "application/vnd.mqbridge.pulled-packet";
/// Consecutive bursts without a result before the failure is reported to the route. A connector needs three to identify
/// the message that makes the broker close the channel.
const ATTEMPTS: u32 = 3;
/// Timeout for opening an outlet and for checking that an exchange exists. Longer than a connector's back-off.
const TIMEOUT: Duration = Duration::from_secs(20);
/// How long a missing exchange is cached, because each check costs a connection.
const MISSING_FOR: Duration = Duration::from_secs(5);

/// The result of publishing a packet to a refusal exchange.
pub(super) struct DivertedMessage {
    pub(super) undeliverable: UndeliverableMessage,
    pub(super) exchange: String,
    /// Only [`DeliveryError::Retry`] is transient.
    pub(super) outcome: Result<(), DeliveryError>,
}

/// Publishes one route's undeliverable packets. Each exchange has one burst in flight while the next one accumulates.
pub(super) struct RefusalExchanges {
    connector: Arc<dyn Connector>,
    options: OutletOptions,
    clock: Clock,
    exchanges: BTreeMap<String, Exchange>,
    bursts: FuturesUnordered<BoxFuture<'static, (Publisher, Vec<DivertedMessage>)>>,
    len: usize,
}

struct Exchange {
    waiting: Vec<UndeliverableMessage>,
    /// `None` while a burst is in flight.
    publisher: Option<Publisher>,
}

impl RefusalExchanges {
    /// `options` are those of the route's own outlet.
    pub(super) fn new(connector: Arc<dyn Connector>, options: OutletOptions, clock: Clock) -> Self {
        Self { connector, options, clock, exchanges: BTreeMap::new(), bursts: FuturesUnordered::new(), len: 0 }
    }

    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// Queues a packet for [`Self::poll_settled`] to publish.
    pub(super) fn push(&mut self, undeliverable: UndeliverableMessage, exchange: &str) {
        let new = || Publisher {
            connector: Arc::clone(&self.connector),
            // The connector tracks failures by this name; keep them apart from the route's.
            options: OutletOptions { route: format!("{};exchange:{exchange}", self.options.route), ..self.options },
            clock: self.clock,
            address: Address { exchange: exchange.to_owned(), routing_key: self.options.route.clone() },
            outlet: None,
            missing: None,
            unsettled: Vec::new(),
        };
        let entry = self.exchanges.entry(exchange.to_owned());
        entry.or_insert_with(|| Exchange { waiting: Vec::new(), publisher: Some(new()) }).waiting.push(undeliverable);
        self.len += 1;
    }

    /// Publishes the queued packets and returns those that have a result. If there are none, the task is woken later.
    pub(super) fn poll_settled(&mut self, context: &mut Context<'_>) -> Vec<DivertedMessage> {
        if self.len == 0 {
            return Vec::new();
        }
        for exchange in self.exchanges.values_mut().filter(|exchange| !exchange.waiting.is_empty()) {
            if let Some(mut publisher) = exchange.publisher.take() {
                publisher.unsettled = std::mem::take(&mut exchange.waiting);
                self.bursts.push(Box::pin(async move {
                    let diverted = publisher.settle_some().await;
                    (publisher, diverted)
                }));
            }
        }
        let Poll::Ready(Some((mut publisher, diverted))) = self.bursts.poll_next_unpin(context) else {
            return Vec::new();
        };
        if let Some(exchange) = self.exchanges.get_mut(&publisher.address.exchange) {
            exchange.waiting.splice(..0, std::mem::take(&mut publisher.unsettled));
            exchange.publisher = Some(publisher);
        }
        self.len -= diverted.len();
        diverted
    }
}

/// Publishes undeliverable packets to one exchange.
struct Publisher {
    connector: Arc<dyn Connector>,
    options: OutletOptions,
    clock: Clock,
    address: Address,
    outlet: Option<Box<dyn Outlet>>,
    /// Until when the exchange is considered missing, and the broker's error.
    missing: Option<(Moment, String)>,
    unsettled: Vec<UndeliverableMessage>,
}

impl Publisher {
    /// Publishes until at least one packet has a final result.
    async fn settle_some(&mut self) -> Vec<DivertedMessage> {
        let mut diverted = Vec::new();
        for attempt in 1..=ATTEMPTS {
            let outcomes = self.publish().await.unwrap_or_else(|error| vec![Err(error); self.unsettled.len()]);
            let gives_up = attempt == ATTEMPTS && outcomes.iter().all(is_transient);
            for (undeliverable, outcome) in std::mem::take(&mut self.unsettled).into_iter().zip(outcomes) {
                if is_transient(&outcome) && !gives_up {
                    self.unsettled.push(undeliverable);
                } else {
                    diverted.push(DivertedMessage { undeliverable, exchange: self.address.exchange.clone(), outcome });
                }
            }
            if !diverted.is_empty() {
                break;
            }
            if attempt == 1 {
                self.look_for_exchange().await;
            }
        }
        diverted
    }

    /// Publishes the unsettled packets. Returns the result of each, or an error if none was published.
    async fn publish(&mut self) -> Result<Vec<Result<(), DeliveryError>>, DeliveryError> {
        if let Some((_, reason)) = self.missing.as_ref().filter(|(until, _)| self.clock.now() < *until) {
            return Err(DeliveryError::Refused(reason.clone()));
        }
        let mut outlet = self.take_outlet().await?;
        let burst = self.unsettled.iter().map(|undeliverable| wrapped(undeliverable, &self.address)).collect();
        let settlements = outlet.deliver(burst).await;
        let outcomes = join_all(settlements).await;
        // Any other outcome may have closed the channel.
        if outcomes.iter().all(|outcome| matches!(outcome, Ok(()) | Err(DeliveryError::Unroutable(_)))) {
            self.outlet = Some(outlet);
        }
        Ok(outcomes)
    }

    async fn take_outlet(&mut self) -> Result<Box<dyn Outlet>, DeliveryError> {
        if let Some(outlet) = self.outlet.take() {
            return Ok(outlet);
        }
        let mut status = self.connector.status();
        tokio::select! {
            biased;
            outlet = self.connector.outlet(self.options.clone()) => Ok(outlet),
            _ = status.wait_for(|status| !status.is_connected()) => Err(DeliveryError::interrupted("the connection to the broker was lost")),
            () = self.clock.sleep(TIMEOUT) => {
                let why = self.connector.held_up(&self.options.route);
                Err(why.map_or_else(|| DeliveryError::interrupted("timed out opening a channel to the broker"), DeliveryError::Retry))
            }
        }
    }

    /// Asks the broker whether the exchange exists, because a connector reports a missing exchange as a transient
    /// failure.
    async fn look_for_exchange(&mut self) {
        if !self.connector.status().borrow().is_connected() {
            return;
        }
        let place = [BrokerEntity::Exchange(self.address.exchange.clone())];
        // If the broker does not answer, the publish error stays as it is.
        if let Ok(mut missing) = self.connector.missing(&place, TIMEOUT).await
            && let Some(fault) = missing.pop()
            && fault.kind() != FaultKind::Connection
        {
            self.missing = Some((self.clock.now() + MISSING_FOR, fault.reveal().reason.clone()));
            // Reset the back-off: senders are waiting for the next outlet.
            self.connector.begin(&self.options.route);
        }
    }
}

const fn is_transient(outcome: &Result<(), DeliveryError>) -> bool {
    matches!(outcome, Err(DeliveryError::Retry(_)))
}

/// Wraps the raw packet in a broker message that never expires.
fn wrapped(undeliverable: &UndeliverableMessage, address: &Address) -> Message {
    let mut headers = Headers::new();
    headers.set("msmq-refused-class", Value::Int(i64::from(undeliverable.class.0)));
    headers.set("msmq-refused-reason", Value::Text(undeliverable.reason.clone()));
    headers.set("msmq-refused-route", Value::Text(address.routing_key.clone()));
    let content_type = if PulledPacket::is_frame(&undeliverable.packet) { PULLED_CONTENT_TYPE } else { CONTENT_TYPE };
    let unreadable = || format!("unreadable-{:08x}", crc32fast::hash(&undeliverable.packet));
    Message {
        address: address.clone(),
        message_id: undeliverable.id.map_or_else(unreadable, |id| id.to_string()),
        correlation_id: None,
        reply_to: None,
        timestamp: None,
        priority: undeliverable.position.priority(),
        durable: true,
        expiration: None,
        content_type: content_type.to_owned(),
        content_encoding: None,
        headers,
        body: Body::Clear(undeliverable.packet.clone()),
    }
}
