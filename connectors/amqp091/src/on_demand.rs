//! An outlet that has a channel only while it is in use.
//!
//! Each channel costs the broker several processes and counts towards its limits, which matters with thousands of routes.

use std::sync::{Arc, Weak};
use std::time::Duration;

use connector_api::{BurstSettlement, DeliveryError, Fault, FaultKind, Message, Outlet, Settlement};
use futures_util::future::{BoxFuture, ready};
use futures_util::{FutureExt, StreamExt, stream};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::sleep;

use crate::connection::CHANNEL_RELEASE_DELAY;
use crate::outlet::{ChannelOutlet, OutletOpener};

/// A channel is closed after it was unused for between one and two of these.
const IDLE: Duration = Duration::from_secs(30);
/// How long a burst waits for its channel. After that the route fails, and waits for a channel like any other.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct OnDemandOutlet {
    opener: Arc<OutletOpener>,
    route: String,
    slot: Arc<Mutex<Slot>>,
}

#[derive(Default)]
struct Slot {
    /// `None` also while a burst is handed over.
    outlet: Option<Box<dyn ChannelOutlet>>,
    was_used: bool,
}

impl OnDemandOutlet {
    pub(crate) fn new(opener: Arc<OutletOpener>, route: String, outlet: Option<Box<dyn ChannelOutlet>>) -> Self {
        let this = Self { opener, route, slot: Arc::default() };
        if let Some(outlet) = outlet {
            this.put_back(outlet);
            this.close_when_idle();
        }
        this
    }

    async fn take(&self) -> Result<Box<dyn ChannelOutlet>, DeliveryError> {
        {
            let mut slot = lock(&self.slot);
            slot.was_used = true;
            if let Some(outlet) = slot.outlet.take() {
                return Ok(outlet);
            }
        }
        let pool = &self.opener.pool;
        // Boxed, so that its size does not add to the future of every other burst.
        let mut opening = Box::pin(self.opener.open(&self.route, None));
        tokio::select! {
            outlet = &mut opening => {
                self.close_when_idle();
                Ok(outlet)
            }
            () = sleep(OPEN_TIMEOUT) => {
                pool.routes.failed(&self.route);
                let fault = pool.held_up(&self.route).unwrap_or_else(no_channel);
                Err(DeliveryError::Retry(pool.settings.reporter.explain(fault)))
            }
        }
    }

    fn put_back(&self, outlet: Box<dyn ChannelOutlet>) {
        *lock(&self.slot) = Slot { outlet: Some(outlet), was_used: true };
    }

    fn close_when_idle(&self) {
        let (slot, pool) = (Arc::downgrade(&self.slot), Arc::downgrade(&self.opener.pool));
        tokio::spawn(async move {
            loop {
                sleep(IDLE).await;
                if close_if_idle(&slot) {
                    break;
                }
            }
            sleep(CHANNEL_RELEASE_DELAY).await;
            if let Some(pool) = pool.upgrade() {
                pool.close_unused();
            }
        });
    }
}

fn no_channel() -> Fault {
    let remedy = "check its load, its alarms and the network; the route tries again by itself";
    Fault::new(FaultKind::Other, "the broker has not opened a channel in time", remedy)
}

/// Returns whether the channel is gone. One with unconfirmed messages stays: a new channel could overtake them.
fn close_if_idle(slot: &Weak<Mutex<Slot>>) -> bool {
    let Some(slot) = slot.upgrade() else { return true };
    let mut slot = lock(&slot);
    !std::mem::take(&mut slot.was_used) && slot.outlet.take_if(|outlet| outlet.is_idle()).is_some()
}

impl Outlet for OnDemandOutlet {
    fn deliver(&mut self, burst: Vec<Message>) -> BoxFuture<'_, Vec<Settlement>> {
        async move {
            let mut outlet = match self.take().await {
                Ok(outlet) => outlet,
                Err(error) => return burst.iter().map(|_| ready(Err(error.clone())).boxed()).collect(),
            };
            let settlements = outlet.deliver(burst).await;
            self.put_back(outlet);
            settlements
        }
        .boxed()
    }

    fn deliver_burst(&mut self, burst: Vec<Message>) -> BoxFuture<'_, BurstSettlement> {
        async move {
            if burst.is_empty() {
                return stream::empty().boxed();
            }
            let mut outlet = match self.take().await {
                Ok(outlet) => outlet,
                Err(error) => return stream::iter([vec![Err(error); burst.len()]]).boxed(),
            };
            let settlement = outlet.deliver_burst(burst).await;
            self.put_back(outlet);
            settlement
        }
        .boxed()
    }
}

fn lock(slot: &Mutex<Slot>) -> MutexGuard<'_, Slot> {
    slot.lock()
}
