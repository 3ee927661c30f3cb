use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use connector_api::{BurstSettlement, DeliveryError, Message, Outlet, Settlement};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::OwnedSemaphorePermit;

use crate::burst::Burst;
use crate::confirm::ConfirmFuture;
use crate::connection::BrokerConnection;
use crate::cork::WriteCork;
use crate::declarations::{Declarations, Usage};
use crate::delayed_exchange::{has_delay, is_delayed};
use crate::direct_reply::{DirectReplies, is_direct_reply};
use crate::encode::Publish;
use crate::error::OpenError;
use crate::pool::{ConnectionPool, OwnConnection};
use crate::publisher::{ConfirmTimeout, Publisher, write};
use crate::reported;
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
        let channel = link.channel().await?;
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
            is_delayed: HashMap::new(),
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
    /// Whether an exchange is a delayed one, for those that got a message with a delay.
    is_delayed: HashMap<String, bool>,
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
        let has_direct_reply = messages.iter().any(|message| is_direct_reply(&message.address));
        if !has_direct_reply && self.unchecked_exchange(&messages).is_none() {
            return std::future::ready(settlement(self.publish(messages, |_| None))).boxed();
        }
        async move {
            while let Some(exchange) = self.unchecked_exchange(&messages) {
                match is_delayed(&self.opener.side, &self.peer, exchange).await {
                    Ok(is_delayed) => self.is_delayed.insert(exchange.to_owned(), is_delayed),
                    Err(fault) => {
                        let error = reported::retry(&self.opener.pool.settings.reporter, fault);
                        return settlement(self.publish(messages, |_| Some(error.clone())));
                    }
                };
            }
            let unreachable = self.opener.direct_replies.unreachable(&messages, &self.peer).await;
            settlement(self.publish(messages, |message| unreachable.get(&message.address.routing_key).cloned()))
        }
        .boxed()
    }

    fn unchecked_exchange<'a>(&self, messages: &'a [Message]) -> Option<&'a str> {
        let mut exchanges = messages.iter().filter(|message| has_delay(message)).map(|it| it.address.exchange.as_str());
        exchanges.find(|exchange| !self.is_delayed.contains_key(*exchange))
    }

    /// Returns whether the broker would return a mandatory message although it delivers it.
    fn is_always_returned(&self, message: &Message) -> bool {
        is_direct_reply(&message.address)
            || self.is_delayed.get(&message.address.exchange) == Some(&true) && has_delay(message)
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
                let mandatory = !self.is_always_returned(&message);
                match Publish::encode(message, self.frame_max) {
                    Ok(publish) => self.publisher.start(Publish { mandatory, ..publish }, settler),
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
