use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use connector_api::{BurstSettlement, DeliveryError, Fault, Message, Outlet, Settlement};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::OwnedSemaphorePermit;

use crate::broker_channel::BrokerChannel;
use crate::burst::Burst;
use crate::confirm::ConfirmFuture;
use crate::connection::BrokerConnection;
use crate::cork::WriteCork;
use crate::declarations::{Declarations, Usage};
use crate::delayed_exchange::{ExchangeType, declare_again, has_delay, type_of};
use crate::direct_reply::{DirectReplies, is_direct_reply};
use crate::encode::{Publish, Routing};
use crate::error::{OpenError, closed_channel, fault_of};
use crate::pool::{ConnectionPool, OwnConnection};
use crate::publisher::{ConfirmTimeout, Publisher, write};
use crate::side_connections::SideConnections;

/// An outlet with its own channel.
pub(crate) trait ChannelOutlet: Outlet {
    /// Returns whether every message is settled.
    fn is_idle(&self) -> bool;

    /// Keeps a permit until the outlet is dropped.
    fn hold(&mut self, permit: OwnedSemaphorePermit);
}

/// Opens the channels of a connector's outlets.
pub(crate) struct OutletOpener {
    pub(crate) pool: Arc<ConnectionPool>,
    pub(crate) confirm_timeout: Duration,
    pub(crate) direct_replies: DirectReplies,
    pub(crate) side: Arc<SideConnections>,
}

impl OutletOpener {
    /// Opens a channel in confirm mode, and retries until that succeeds.
    pub(crate) async fn open(
        self: &Arc<Self>,
        route: &str,
        declarations: Option<&Declarations>,
    ) -> Box<dyn ChannelOutlet> {
        let open = |link: Arc<BrokerConnection>| async move {
            if let Some(declarations) = declarations {
                declarations.declare(route, &link, Usage::Publishing).await?;
            }
            if self.pool.routes.is_isolated(route)
                && let Some((link, own)) = self.pool.own_connection(route, &link).await
                && let opened @ (Ok(_) | Err(OpenError::Unanswered(_))) = self.open_on(&link, route, Some(own)).await
            {
                return opened;
            }
            self.open_on(&link, route, None).await
        };
        self.pool.open(route, open).await
    }

    async fn open_on(
        self: &Arc<Self>,
        link: &BrokerConnection,
        route: &str,
        own: Option<OwnConnection>,
    ) -> Result<Box<dyn ChannelOutlet>, OpenError> {
        let channel = Arc::new(link.channel().await?);
        let weak_channel = Arc::downgrade(&channel);
        channel.select_confirms().await?;
        let (routes, reporter) = (Arc::clone(&self.pool.routes), Arc::clone(&self.pool.settings.reporter));
        let publisher = Arc::new(Publisher::new(
            channel.raw.clone(),
            write,
            route.to_owned(),
            routes,
            reporter,
            link.lost.subscribe(),
        ));
        // The task ends when the outlet is dropped and everything is settled, when the connection is lost, or on a
        // confirm timeout.
        let confirm_wait = ConfirmTimeout { limit: self.confirm_timeout, blocked: link.blocked.subscribe() };
        let settling = Arc::clone(&publisher).run(link.lost.subscribe(), confirm_wait);
        tokio::spawn(async move {
            settling.await;
            drop((channel, own));
        });
        Ok(Box::new(AmqpOutlet {
            publisher,
            frame_max: link.frame_max,
            cork: link.cork.clone(),
            peer: link.peer.clone(),
            opener: Arc::clone(self),
            channel: weak_channel,
            exchange_types: HashMap::new(),
            standing: None,
        }))
    }
}

struct AmqpOutlet<W>
where
    W: Future<Output = lapin::Result<ConfirmFuture>> + Send + 'static,
{
    publisher: Arc<Publisher<W>>,
    frame_max: usize,
    cork: WriteCork,
    peer: String,
    opener: Arc<OutletOpener>,
    /// The task that settles the messages owns it.
    channel: Weak<BrokerChannel>,
    /// The exchanges that got a message with a delay.
    exchange_types: HashMap<String, ExchangeType>,
    standing: Option<OwnedSemaphorePermit>,
}

impl<W> ChannelOutlet for AmqpOutlet<W>
where
    W: Future<Output = lapin::Result<ConfirmFuture>> + Send + 'static,
{
    fn is_idle(&self) -> bool {
        self.publisher.is_idle()
    }

    fn hold(&mut self, permit: OwnedSemaphorePermit) {
        self.standing = Some(permit);
    }
}

impl<W> Outlet for AmqpOutlet<W>
where
    W: Future<Output = lapin::Result<ConfirmFuture>> + Send + 'static,
{
    fn deliver(&mut self, burst: Vec<Message>) -> BoxFuture<'_, Vec<Settlement>> {
        self.check_and_publish(burst, |burst| burst.settlements())
    }

    fn deliver_burst(&mut self, burst: Vec<Message>) -> BoxFuture<'_, BurstSettlement> {
        self.check_and_publish(burst, Burst::into_stream)
    }
}

impl<W> AmqpOutlet<W>
where
    W: Future<Output = lapin::Result<ConfirmFuture>> + Send + 'static,
{
    fn check_and_publish<T: Send + 'static>(
        &mut self,
        messages: Vec<Message>,
        settlement: fn(Arc<Burst>) -> T,
    ) -> BoxFuture<'_, T> {
        if !messages.iter().any(|message| is_direct_reply(&message.address) || has_delay(message)) {
            return std::future::ready(settlement(self.publish(messages, |_| None))).boxed();
        }
        async move {
            if let Err(fault) = self.check_delayed_exchanges(&messages).await {
                let error = DeliveryError::Retry(self.opener.pool.settings.reporter.explain(fault));
                return settlement(self.publish(messages, |_| Some(error.clone())));
            }
            let unreachable = self.opener.direct_replies.unreachable(&messages, &self.peer).await;
            settlement(self.publish(messages, |message| unreachable.get(&message.address.routing_key).cloned()))
        }
        .boxed()
    }

    /// A delayed exchange is checked before each burst, because another one in its place would drop messages unnoticed.
    async fn check_delayed_exchanges(&mut self, messages: &[Message]) -> Result<(), Fault> {
        let with_delay = messages.iter().filter(|message| has_delay(message));
        let exchanges: BTreeSet<_> = with_delay.map(|message| message.address.exchange.as_str()).collect();
        for exchange in exchanges {
            match self.exchange_types.get(exchange) {
                Some(&ExchangeType::Delayed(options)) => {
                    let channel = self.channel.upgrade().ok_or_else(closed_channel)?;
                    declare_again(&channel, exchange, options).await.map_err(|error| fault_of(&error))?;
                }
                Some(_) => {}
                None => {
                    let found = type_of(&self.opener.side, &self.peer, exchange).await?;
                    self.exchange_types.insert(exchange.to_owned(), found);
                }
            }
        }
        Ok(())
    }

    fn routing_of(&self, message: &Message) -> Routing {
        match self.exchange_types.get(&message.address.exchange).filter(|_| has_delay(message)) {
            Some(ExchangeType::Delayed(_)) => Routing::Unreported,
            Some(ExchangeType::Unknown) => Routing::MandatoryButPerhapsDelayed,
            _ if is_direct_reply(&message.address) => Routing::Unreported,
            _ => Routing::Mandatory,
        }
    }

    /// A message for which `failure` returns an error fails without being published.
    fn publish(&self, messages: Vec<Message>, failure: impl Fn(&Message) -> Option<DeliveryError>) -> Arc<Burst> {
        let burst = Burst::new(messages.iter().map(|message| message.message_id.as_str()));
        let is_single = messages.len() <= 1;
        let start_all = || {
            for (message, settler) in messages.into_iter().zip(burst.settlers()) {
                if let Some(error) = failure(&message) {
                    settler.settle(Err(error));
                    continue;
                }
                let routing = self.routing_of(&message);
                match Publish::encode(message, self.frame_max) {
                    Ok(publish) => self.publisher.start(Publish { routing, ..publish }, settler),
                    Err(refusal) => settler.settle(Err(refusal)),
                }
            }
        };
        if is_single {
            start_all();
        } else {
            self.cork.around(start_all);
        }
        burst
    }
}

impl<W> Drop for AmqpOutlet<W>
where
    W: Future<Output = lapin::Result<ConfirmFuture>> + Send + 'static,
{
    fn drop(&mut self) {
        self.publisher.finish();
    }
}

impl<W> fmt::Debug for AmqpOutlet<W>
where
    W: Future<Output = lapin::Result<ConfirmFuture>> + Send + 'static,
{
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AmqpOutlet").finish_non_exhaustive()
    }
}
