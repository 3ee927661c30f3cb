use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use connector_api::{BurstSettlement, DeliveryError, Message, Outlet, Settlement};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use lapin::Channel;
use lapin::options::ConfirmSelectOptions;
use tokio::sync::OwnedSemaphorePermit;

use crate::burst::Burst;
use crate::channels::ChannelPermit;
use crate::confirm::ConfirmFuture;
use crate::connection::BrokerConnection;
use crate::cork::WriteCork;
use crate::declarations::{Declarations, Usage};
use crate::direct_reply::{DirectReplies, is_direct_reply};
use crate::encode::Publish;
use crate::error::{CONNECTION_LOST, OpenError};
use crate::pool::ConnectionPool;
use crate::publisher::{ConfirmTimeout, Publisher, write};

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
    pub(crate) direct_replies: Arc<DirectReplies>,
}

impl OutletOpener {
    /// Opens a channel in confirm mode, and retries until that succeeds.
    pub(crate) async fn open(&self, route: &str, declarations: Option<&Declarations>) -> Box<dyn ChannelOutlet> {
        let open = |link: Arc<BrokerConnection>, permit| async move {
            if let Some(declarations) = declarations {
                declarations.declare(route, &link, Usage::Publishing).await?;
            }
            self.open_on(&link, route, permit).await
        };
        self.pool.open(route, open).await
    }

    async fn open_on(
        &self,
        link: &BrokerConnection,
        route: &str,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<Box<dyn ChannelOutlet>, OpenError> {
        let (channel, place) = open_channel(link).await?;
        let (routes, reporter) = (Arc::clone(&self.pool.routes), Arc::clone(&self.pool.settings.reporter));
        let publisher =
            Arc::new(Publisher::new(channel, write, route.to_owned(), routes, reporter, link.lost.subscribe()));
        // The task ends when the outlet is dropped and everything is settled, when the connection is lost, or on a
        // confirm timeout.
        let confirm_wait = ConfirmTimeout { limit: self.confirm_timeout, blocked: link.blocked.subscribe() };
        let settling = Arc::clone(&publisher).run(link.lost.subscribe(), confirm_wait);
        tokio::spawn(async move {
            settling.await;
            drop((place, permit));
        });
        let (frame_max, cork, peer) = (link.frame_max, link.cork.clone(), link.peer.clone());
        Ok(Box::new(AmqpOutlet {
            publisher,
            frame_max,
            cork,
            peer,
            direct_replies: Arc::clone(&self.direct_replies),
            standing: None,
        }))
    }
}

async fn open_channel(link: &BrokerConnection) -> Result<(Channel, ChannelPermit), OpenError> {
    let mut lost = link.lost.subscribe();
    let opened = async {
        let (channel, place) = link.channel().await?;
        channel.confirm_select(ConfirmSelectOptions::default()).await?;
        Ok((channel, place))
    };
    tokio::select! {
        opened = opened => opened,
        _ = lost.wait_for(Option::is_some) => Err(OpenError::Other(CONNECTION_LOST.to_owned())),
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
    direct_replies: Arc<DirectReplies>,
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
        &self,
        messages: Vec<Message>,
        settlement: fn(Arc<Burst>) -> T,
    ) -> BoxFuture<'_, T> {
        if !messages.iter().any(|message| is_direct_reply(&message.address.exchange, &message.address.routing_key)) {
            return std::future::ready(settlement(self.publish(messages, None))).boxed();
        }
        async move {
            let unreachable = self.direct_replies.unreachable(&messages, &self.peer).await;
            settlement(self.publish(messages, Some(&unreachable)))
        }
        .boxed()
    }

    /// Messages for the `unreachable` routing keys fail without being published.
    fn publish(&self, messages: Vec<Message>, unreachable: Option<&HashMap<String, DeliveryError>>) -> Arc<Burst> {
        let burst = Burst::new(messages.iter().map(|message| message.message_id.as_str()));
        let is_single = messages.len() <= 1;
        let start_all = || {
            for (message, settler) in messages.into_iter().zip(burst.settlers()) {
                if let Some(error) = unreachable.and_then(|errors| errors.get(&message.address.routing_key)) {
                    settler.settle(Err(error.clone()));
                    continue;
                }
                match Publish::encode(message, self.frame_max) {
                    Ok(publish) => self.publisher.start(publish, settler),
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
