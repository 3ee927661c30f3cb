//! Publishes the packets of messages that can't be forwarded to the exchanges that `[on_failure]` names.
//!
//! Each exchange has an outlet of its own: a broker closes the channel over a missing exchange, and the route's other messages
//! would lose their confirms with it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use connector_api::{Address, Body, Connector, DeliveryError, Headers, Message, Outlet, OutletOptions, Place, Value};
use futures_util::StreamExt;
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;

use super::set_aside::Misfit;
use crate::mqqb::Moment;
use crate::net::Clock;

const CONTENT_TYPE: &str = "application/vnd.msmq.packet";
/// Bursts in a row that settle nothing, before the route hears of it. A connector needs three to find the message over which the
/// broker closes the channel.
const ATTEMPTS: u32 = 3;
/// For an outlet, and for the answer whether an exchange is there. Longer than a connector pauses after failures.
const PATIENCE: Duration = Duration::from_secs(20);
/// How long an exchange counts as missing. Asking costs a connection.
const MISSING_FOR: Duration = Duration::from_secs(5);

/// How the publish of a packet ended.
pub(super) struct Diverted {
    pub(super) misfit: Misfit,
    pub(super) exchange: String,
    /// Only [`DeliveryError::Retry`] may pass.
    pub(super) outcome: Result<(), DeliveryError>,
}

/// The packets of one route that are on their way. An exchange gets one burst at a time, and the next one gathers meanwhile.
pub(super) struct RefusalExchanges {
    connector: Arc<dyn Connector>,
    options: OutletOptions,
    clock: Clock,
    exchanges: BTreeMap<String, Exchange>,
    bursts: FuturesUnordered<BoxFuture<'static, (Publisher, Vec<Diverted>)>>,
    len: usize,
}

struct Exchange {
    waiting: Vec<Misfit>,
    /// `None` while it has a burst.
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

    /// It is published by [`Self::poll_settled`].
    pub(super) fn push(&mut self, misfit: Misfit, exchange: &str) {
        let new = || Publisher {
            connector: Arc::clone(&self.connector),
            // A connector counts failures by this name, and those here are not the route's.
            options: OutletOptions { route: format!("{};exchange:{exchange}", self.options.route), ..self.options },
            clock: self.clock,
            address: Address { exchange: exchange.to_owned(), routing_key: self.options.route.clone() },
            outlet: None,
            missing: None,
            unsettled: Vec::new(),
        };
        let entry = self.exchanges.entry(exchange.to_owned());
        entry.or_insert_with(|| Exchange { waiting: Vec::new(), publisher: Some(new()) }).waiting.push(misfit);
        self.len += 1;
    }

    /// Publishes what waits, and gives what has ended. When that is nothing, the task is woken later.
    pub(super) fn poll_settled(&mut self, context: &mut Context<'_>) -> Vec<Diverted> {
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

/// Publishes to one exchange.
struct Publisher {
    connector: Arc<dyn Connector>,
    options: OutletOptions,
    clock: Clock,
    address: Address,
    outlet: Option<Box<dyn Outlet>>,
    /// Until when the exchange counts as missing, and what the broker said.
    missing: Option<(Moment, String)>,
    unsettled: Vec<Misfit>,
}

impl Publisher {
    /// Publishes until at least one packet has ended.
    async fn settle_some(&mut self) -> Vec<Diverted> {
        let mut diverted = Vec::new();
        for attempt in 1..=ATTEMPTS {
            let outcomes = self.publish().await.unwrap_or_else(|error| vec![Err(error); self.unsettled.len()]);
            let gives_up = attempt == ATTEMPTS && outcomes.iter().all(may_pass);
            for (misfit, outcome) in std::mem::take(&mut self.unsettled).into_iter().zip(outcomes) {
                if may_pass(&outcome) && !gives_up {
                    self.unsettled.push(misfit);
                } else {
                    diverted.push(Diverted { misfit, exchange: self.address.exchange.clone(), outcome });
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

    /// The outcome of each unsettled packet, or why none was published.
    async fn publish(&mut self) -> Result<Vec<Result<(), DeliveryError>>, DeliveryError> {
        if let Some((_, reason)) = self.missing.as_ref().filter(|(until, _)| self.clock.now() < *until) {
            return Err(DeliveryError::Refused { reason: reason.clone() });
        }
        let mut outlet = self.take_outlet().await?;
        let burst = self.unsettled.iter().map(|misfit| wrapped(misfit, &self.address)).collect();
        let settlements = outlet.deliver(burst).await;
        let outcomes = join_all(settlements).await;
        // Any other outcome may have closed the channel.
        if outcomes.iter().all(|outcome| matches!(outcome, Ok(()) | Err(DeliveryError::Unroutable { .. }))) {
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
            _ = status.wait_for(|status| !status.is_connected()) => Err(DeliveryError::retry("the connection is lost")),
            () = self.clock.sleep(PATIENCE) => {
                let why = self.connector.held_up(&self.options.route);
                Err(DeliveryError::retry(why.as_deref().unwrap_or("the broker opens no channel")))
            }
        }
    }

    /// A connector reports a missing exchange as a failure that may pass, so the broker is asked.
    async fn look_for_exchange(&mut self) {
        if !self.connector.status().borrow().is_connected() {
            return;
        }
        let place = [Place::Exchange(self.address.exchange.clone())];
        // Without an answer, the failure of the publish stands.
        if let Ok(mut missing) = self.connector.missing(&place, PATIENCE).await
            && let Some(reason) = missing.pop()
        {
            self.missing = Some((self.clock.now() + MISSING_FOR, reason));
            // No further pause before the next outlet: senders wait for it.
            self.connector.begin(&self.options.route);
        }
    }
}

const fn may_pass(outcome: &Result<(), DeliveryError>) -> bool {
    matches!(outcome, Err(DeliveryError::Retry { .. }))
}

/// The message whose body is the packet. It never expires.
fn wrapped(misfit: &Misfit, address: &Address) -> Message {
    let mut headers = Headers::new();
    headers.set("msmq-refused-class", Value::Int(i64::from(misfit.class.0)));
    headers.set("msmq-refused-reason", Value::Text(misfit.reason.clone()));
    headers.set("msmq-refused-route", Value::Text(address.routing_key.clone()));
    let unreadable = || format!("unreadable-{:08x}", crc32fast::hash(&misfit.packet));
    Message {
        address: address.clone(),
        message_id: misfit.id.map_or_else(unreadable, |id| id.to_string()),
        correlation_id: None,
        reply_to: None,
        timestamp: None,
        priority: misfit.position.priority(),
        durable: true,
        expiration: None,
        content_type: CONTENT_TYPE.to_owned(),
        headers,
        body: Body::Clear(misfit.packet.clone()),
    }
}
