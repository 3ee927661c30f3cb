//! Reads and writes the stream of a route's shared ledger.

use bytes::Bytes;
use connector_api::{Address, Body, Headers, Message, Outlet, OutletOptions, Settlement, StreamReader};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::ConsumerTask;
use super::preparation::Packet;
use super::resending::TakeoverSession;
use crate::bridge::amqp_in::consumer::{Event, LEDGER_TIMEOUT, Sharing, SharingAction, SharingEvent};
use crate::bridge::services::backoff::Backoff;

/// The remedy for a stream that can't be repaired.
const NEW_LEDGER: &str = "to go on with a new ledger, write another name in from.ledger on all bridges; messages that \
                          were in transit may then arrive twice";

/// The connections of one channel's [`Sharing`].
pub(super) struct LedgerLink {
    pub(super) name: String,
    reader: Box<dyn StreamReader>,
    outlet: Box<dyn Outlet>,
    /// An entry counts when it is read back. Its confirm only tells why that will not happen.
    confirms: FuturesUnordered<Settlement>,
    pub(super) takeover: Option<TakeoverSession>,
}

impl LedgerLink {
    /// Waits for the next event. Never resolves without a link. Cancel safe.
    pub(super) async fn event(link: Option<&mut Self>, task: &ConsumerTask) -> Event<Packet> {
        let Some(Self { name, reader, confirms, takeover, .. }) = link else { return std::future::pending().await };
        tokio::select! {
            biased;
            event = task.takeover_event(takeover) => event,
            entry = next_entry(name, reader.as_mut(), confirms) => {
                entry.map_or_else(Event::ChannelLost, |entry| Event::Sharing(SharingEvent::Read(entry)))
            }
        }
    }

    async fn append(&mut self, entry: Bytes) {
        let message = Message {
            address: Address { exchange: String::new(), routing_key: self.name.clone() },
            message_id: "ledger".to_owned(),
            correlation_id: None,
            reply_to: None,
            timestamp: None,
            priority: 0,
            durable: true,
            expiration: None,
            content_type: "application/octet-stream".to_owned(),
            headers: Headers::new(),
            body: Body::Clear(entry),
        };
        self.confirms.extend(self.outlet.deliver(vec![message]).await);
    }
}

async fn next_entry(
    name: &str,
    reader: &mut dyn StreamReader,
    confirms: &mut FuturesUnordered<Settlement>,
) -> Result<Bytes, String> {
    loop {
        tokio::select! {
            biased;
            Some(confirm) = confirms.next() => {
                confirm.map_err(|error| format!("cannot write to the shared ledger {name:?}: {error}"))?;
            }
            entry = reader.next() => return entry.map_err(|error| format!("cannot read the shared ledger {name:?}: {error}")),
        }
    }
}

impl ConsumerTask {
    /// Reads the ledger to its end. While that fails, the route consumes nothing.
    pub(super) async fn open_ledger(&self, name: &str, backoff: &mut Backoff) -> (Sharing, LedgerLink) {
        loop {
            match self.read_ledger(name).await {
                Ok((sharing, _)) if sharing.is_stamp_taken() => self.rollback.begin_epoch(),
                Ok(opened) => return opened,
                Err(reason) => self.fail(reason),
            }
            self.services.clock.sleep(backoff.step((self.services.chance)())).await;
        }
    }

    async fn read_ledger(&self, name: &str) -> Result<(Sharing, LedgerLink), String> {
        let route = &self.route.config.name;
        let reader =
            self.connector.stream(route, name).await.map_err(|error| crate::config::unopened_ledger(name, &error))?;
        let outlet = self.connector.outlet(OutletOptions { route: route.clone(), max_in_flight: 2 }).await;
        let mut link =
            LedgerLink { name: name.to_owned(), reader, outlet, confirms: FuturesUnordered::new(), takeover: None };
        // No message id is used twice, not even after a restore, so one can identify the writer.
        let id = self.rollback.ordinals.next().await;
        let stamp = self.rollback.stamp().await;
        let writer = u64::from(stamp) << 32 | u64::from(id.ordinal);
        let (mut sharing, hello) = Sharing::new(self.fingerprinter.queue(), id.source, writer, stamp);
        link.append(hello).await;
        loop {
            let entry = tokio::select! {
                biased;
                entry = next_entry(name, link.reader.as_mut(), &mut link.confirms) => entry?,
                () = self.services.clock.sleep(LEDGER_TIMEOUT) => return Err(format!(
                    "the shared ledger {name:?} takes no entries; the broker may have a resource alarm, or most of \
                     the stream's nodes may be down"
                )),
            };
            let unusable = |error| format!("the shared ledger {name:?} can't be used: {error}; {NEW_LEDGER}");
            if sharing.catch_up(&entry).map_err(unusable)? {
                break;
            }
        }
        if !self.deliveries.with(|tracker, _| tracker.check_ledger(self.fingerprinter.source(), sharing.ledger())) {
            return Err(format!("the shared ledger {name:?} has lost its entries, so it was deleted; {NEW_LEDGER}"));
        }
        Ok((sharing, link))
    }

    /// Carries out an action. The error is the event that it has caused.
    pub(super) async fn share(&self, link: &mut LedgerLink, action: SharingAction) -> Result<(), Event<Packet>> {
        let route = &self.route.config.name;
        match action {
            SharingAction::Append(entry) => link.append(entry).await,
            // The caller has the inlet.
            SharingAction::Verify(_) => {}
            SharingAction::Repeat => self.repeat(&mut link.takeover).await?,
            SharingAction::SettleRefusals => link.takeover.iter_mut().for_each(TakeoverSession::settle_refusals),
            SharingAction::EndTakeover(bridge, count) => {
                self.end_takeover(&mut link.takeover);
                tracing::info!(
                    event = "takeover_finished", route = %route, bridge = %bridge, count,
                    "resent the messages that another bridge had left in doubt; the destination has each of them once"
                );
            }
            SharingAction::ReportActive => tracing::info!(
                event = "ledger_joined", route = %route, ledger = %link.name,
                "this bridge is now the one that sends the messages of the route"
            ),
            SharingAction::ReportFailure(bridge, count, reason) => {
                self.end_takeover(&mut link.takeover);
                tracing::warn!(
                    event = "takeover_failed", route = %route, bridge = %bridge, count, reason = %reason,
                    "cannot resend the messages that another bridge had left in doubt; they are sent as new ones and may \
                     arrive twice"
                );
            }
        }
        Ok(())
    }
}
