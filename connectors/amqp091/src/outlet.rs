use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use connector_api::{DeliveryError, Message, Outlet, Settlement};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use lapin::options::ConfirmSelectOptions;
use lapin::{Channel, PublisherConfirm};

use crate::CONNECTION_LOST;
use crate::channels::Place;
use crate::cork::Cork;
use crate::encode::Publish;
use crate::lanes::NotOpened;
use crate::link::Link;
use crate::publisher::{Patience, Publisher, Settled, write};
use crate::routes::Routes;

/// Opens an outlet on a channel in confirm mode. An error means that the caller should retry.
pub(crate) async fn outlet(
    link: Arc<Link>,
    route: String,
    routes: Arc<Routes>,
    confirm_timeout: Duration,
) -> Result<Box<dyn Outlet>, NotOpened> {
    let (channel, place) = open_channel(&link).await?;
    let publisher = Arc::new(Publisher::new(channel, write, route, routes));
    // The task ends when the outlet is dropped and everything is settled, when the connection is lost, or on a confirm
    // timeout.
    let patience = Patience { limit: confirm_timeout, blocked: link.blocked.subscribe() };
    let settling = Arc::clone(&publisher).run(link.lost.subscribe(), patience);
    tokio::spawn(async move {
        settling.await;
        drop(place);
    });
    Ok(Box::new(AmqpOutlet { publisher, frame_max: link.frame_max, cork: link.cork.clone() }))
}

async fn open_channel(link: &Link) -> Result<(Channel, Place), NotOpened> {
    let mut lost = link.lost.subscribe();
    let opened = async {
        let (channel, place) = link.channel().await?;
        channel.confirm_select(ConfirmSelectOptions::default()).await?;
        Ok((channel, place))
    };
    tokio::select! {
        opened = opened => opened,
        _ = lost.wait_for(Option::is_some) => Err(NotOpened::Other(CONNECTION_LOST.to_owned())),
    }
}

struct AmqpOutlet<W>
where
    W: Future<Output = lapin::Result<PublisherConfirm>> + Send + 'static,
{
    publisher: Arc<Publisher<W>>,
    frame_max: usize,
    cork: Cork,
}

impl<W> Outlet for AmqpOutlet<W>
where
    W: Future<Output = lapin::Result<PublisherConfirm>> + Send + 'static,
{
    fn deliver(&mut self, burst: Vec<Message>) -> BoxFuture<'_, Vec<Settlement>> {
        let settlements = burst.into_iter().map(|message| {
            let message_id = message.message_id.clone();
            match Publish::encode(message, self.frame_max) {
                Ok(publish) => settlement(self.publisher.start(message_id, publish)),
                Err(refusal) => std::future::ready(Err(refusal)).boxed(),
            }
        });
        let settlements =
            if settlements.len() > 1 { self.cork.around(|| settlements.collect()) } else { settlements.collect() };
        std::future::ready(settlements).boxed()
    }
}

fn settlement(settled: Settled) -> Settlement {
    async { settled.await.unwrap_or_else(|_| Err(DeliveryError::retry("the async runtime has shut down"))) }.boxed()
}

impl<W> Drop for AmqpOutlet<W>
where
    W: Future<Output = lapin::Result<PublisherConfirm>> + Send + 'static,
{
    fn drop(&mut self) {
        self.publisher.finish();
    }
}

impl<W> fmt::Debug for AmqpOutlet<W>
where
    W: Future<Output = lapin::Result<PublisherConfirm>> + Send + 'static,
{
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AmqpOutlet").finish_non_exhaustive()
    }
}
