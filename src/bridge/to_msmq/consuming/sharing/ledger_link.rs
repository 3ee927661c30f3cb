//! Reads and writes the stream of a route's shared ledger.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use connector_api::{
    Address, Body, Connector, Fault, FaultKind, Headers, InletError, Message, Outlet, OutletOptions, Settlement,
    StreamReader,
};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use msmq::net::Peer;
use msmq::wire::{FormatName, MessageId};
use tokio::sync::{mpsc, watch};

use super::resending::TakeoverSession;
use super::{LEDGER_TIMEOUT, Sharing, SharingAction, SharingEvent};
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::services::Services;
use crate::bridge::services::backoff::Backoff;
use crate::bridge::services::peers::connections::Connections;
use crate::bridge::services::peers::reachability::Machines;
use crate::bridge::to_msmq::consuming::broker_fault;
use crate::bridge::to_msmq::consuming::consumer::Event;
use crate::bridge::tracking::acks::received::AckReceiver;
use crate::bridge::tracking::acks::takeovers::{Interest, SharedVerdict, Subscription, TakenAck};
use crate::bridge::tracking::deliveries::ledger::{Presence, Tail};
use crate::bridge::tracking::deliveries::{Deliveries, Fingerprinter};
use crate::bridge::tracking::ids::rollback::RollbackGuard;
use crate::bridge::tracking::queues::outgoing::inbox::Acknowledgment;

/// The acknowledgments that can wait for a route: a final one for each open delivery, and some more.
pub(super) const MAX_ACKNOWLEDGMENTS: usize = 1 << 17;
/// Without a farewell, the other bridges only take longer to notice.
const FAREWELL_TIMEOUT: Duration = Duration::from_millis(500);
/// The remedy for a stream that can't be repaired.
const NEW_LEDGER: &str = "to go on with a new ledger, write another name in from.ledger on all bridges; messages that \
                          were in transit may then arrive twice";

/// What one route needs for its shared ledger. It opens a [`LedgerLink`] for each channel.
pub(crate) struct LedgerClient {
    pub(crate) name: String,
    pub(crate) route: Arc<ReturnEntry>,
    pub(crate) fingerprinter: Fingerprinter,
    pub(crate) connector: Arc<dyn Connector>,
    pub(crate) services: Arc<Services>,
    pub(crate) deliveries: Deliveries,
    pub(crate) connections: Arc<Connections>,
    pub(crate) machines: Machines,
    pub(crate) ack_receiver: Arc<AckReceiver>,
    pub(crate) rollback: RollbackGuard,
    pub(crate) bridge_name: String,
    pub(crate) process: u64,
}

/// The connections of one channel's [`Sharing`].
pub(crate) struct LedgerLink {
    pub(crate) client: Arc<LedgerClient>,
    reader: Box<dyn StreamReader>,
    outlet: Box<dyn Outlet>,
    /// An entry counts when it is read back. Its confirm only tells why that will not happen.
    confirms: FuturesUnordered<Settlement>,
    pub(crate) takeover: Option<TakeoverSession>,
    pub(super) acknowledgments: (mpsc::Sender<TakenAck>, mpsc::Receiver<TakenAck>),
    /// Final acknowledgments stay with the destination until the ledger shows them.
    verdicts: Vec<SharedVerdict>,
    given_up: watch::Receiver<Option<MessageId>>,
    /// The machine when the channel began.
    destination: Peer,
    _subscription: Subscription,
}

impl LedgerLink {
    /// Waits for the next event. Never resolves without a link. Cancel safe.
    pub(crate) async fn event<P>(link: Option<&mut Self>) -> Event<P> {
        let Some(Self { client, reader, confirms, takeover, acknowledgments, verdicts, given_up, .. }) = link else {
            return std::future::pending().await;
        };
        let given_up = async {
            given_up.changed().await.ok()?;
            *given_up.borrow()
        };
        tokio::select! {
            biased;
            Some((acknowledgment, verdict)) = acknowledgments.1.recv() => {
                verdicts.extend(verdict);
                Event::Sharing(match acknowledgment {
                    Acknowledgment::Order { id, number } => SharingEvent::OrderAck(id, number),
                    Acknowledgment::Final { body, class } => SharingEvent::FinalAck(body.message, class),
                })
            }
            Some(event) = TakeoverSession::interruption(takeover) => event,
            entry = client.next_entry(reader.as_mut(), confirms) => {
                entry.map_or_else(Event::ChannelLost, |entry| Event::Sharing(SharingEvent::Read(entry)))
            }
            Some(id) = given_up => Event::Sharing(SharingEvent::GiveUp(id)),
        }
    }

    pub(crate) async fn perform(&mut self, action: SharingAction) {
        let LedgerClient { name, route, ack_receiver, machines, .. } = &*self.client;
        let route = &route.config.name;
        match action {
            SharingAction::Append(entry) | SharingAction::Announce(entry) => self.append(entry).await,
            // The caller has the inlet.
            SharingAction::Verify(_) | SharingAction::Subscribe => {}
            SharingAction::SettleFinalAcks => self.verdicts.drain(..).for_each(SharedVerdict::settle),
            SharingAction::ApplyAcks(acks) => {
                ack_receiver.apply_relayed(acks, machines.latest().unwrap_or(self.destination));
            }
            SharingAction::EndTakeover(bridge, count) => {
                self.takeover = None;
                tracing::info!(
                    event = "takeover_finished", route = %route, bridge = %bridge, count,
                    "resent the messages that another bridge had left in doubt; the destination has each of them once"
                );
            }
            SharingAction::ReportActive => tracing::info!(
                event = "ledger_joined", route = %route, ledger = %name,
                "this bridge is now the one that sends the messages of the route"
            ),
            SharingAction::ReportGivenUp(bridge, count) => {
                self.takeover = None;
                tracing::warn!(
                    event = "takeover_failed", route = %route, bridge = %bridge, count,
                    reason = "an operator has run mqbridge route resend",
                    "the messages that another bridge had left in doubt are sent as new ones, and may arrive twice"
                );
            }
        }
    }

    /// Appends the channel's last note.
    pub(crate) async fn close(mut self, farewell: Bytes) {
        let confirmed = async {
            self.append(farewell).await;
            while self.confirms.next().await.is_some() {}
        };
        let _ = tokio::time::timeout(FAREWELL_TIMEOUT, confirmed).await;
    }

    async fn append(&mut self, entry: Bytes) {
        let message = Message {
            address: Address { exchange: String::new(), routing_key: self.client.name.clone() },
            message_id: "ledger".to_owned(),
            correlation_id: None,
            reply_to: None,
            timestamp: None,
            priority: 0,
            durable: true,
            expiration: None,
            content_type: "application/octet-stream".to_owned(),
            content_encoding: None,
            headers: Headers::new(),
            body: Body::Clear(entry),
        };
        self.confirms.extend(self.outlet.deliver(vec![message]).await);
    }
}

impl LedgerClient {
    /// Reads the tail of the ledger. While that fails, the route consumes nothing.
    pub(crate) async fn open(self: &Arc<Self>, destination: &FormatName) -> (Sharing, LedgerLink) {
        let mut backoff = Backoff::new();
        loop {
            match self.read(destination).await {
                Ok((sharing, _)) if sharing.is_stamp_taken() => self.rollback.begin_epoch(),
                Ok(opened) => return opened,
                Err(fault) => self.fail(fault),
            }
            self.services.clock.sleep(backoff.step((self.services.chance)())).await;
        }
    }

    async fn read(self: &Arc<Self>, destination: &FormatName) -> Result<(Sharing, LedgerLink), Fault> {
        let name = &self.name;
        let mut link = self.link(destination).await?;
        // No message id is used twice, not even after a restore, so one can identify the writer.
        let id = self.rollback.ordinals.next().await;
        let stamp = self.rollback.stamp().await;
        let writer = u64::from(stamp) << 32 | u64::from(id.ordinal);
        let prefetch = self.route.config.from.prefetch;
        let settings = [("to.queue", destination.to_string()), ("from.prefetch", prefetch.to_string())];
        let presence = Presence {
            guid: id.source.to_string(),
            name: self.bridge_name.clone(),
            process: self.process,
            settings: settings.map(|(key, value)| (key.to_owned(), value)).into(),
            ..Presence::default()
        };
        let (mut sharing, hello) = Sharing::new(self.fingerprinter.queue(), id.source, writer, stamp, presence);
        link.append(hello.clone()).await;
        let mut entries = Vec::new();
        while entries.last() != Some(&hello) {
            entries.push(self.in_time(self.next_entry(link.reader.as_mut(), &mut link.confirms)).await??);
        }
        let has_rows = self.deliveries.with(|tracker, _| tracker.has_unresolved_rows(self.fingerprinter.source()));
        let mut tail = Tail::new(prefetch, has_rows.then_some(id.source));
        while !entries.is_empty() {
            tail.prepend(std::mem::take(&mut entries));
            if !tail.is_complete() {
                entries = self.in_time(link.reader.earlier()).await?.map_err(|error| self.unreadable(&error))?;
            }
        }
        for entry in tail.oldest_first() {
            let unusable = |error| {
                Fault::new(FaultKind::Other, format!("the shared ledger {name:?} can't be used: {error}"), NEW_LEDGER)
            };
            sharing.catch_up(&entry, self.services.clock.now()).map_err(unusable)?;
        }
        if !self.deliveries.with(|tracker, _| tracker.check_ledger(self.fingerprinter.source(), sharing.ledger())) {
            let cause =
                format!("the shared ledger {name:?} has lost its entries, so somebody must have deleted its stream");
            return Err(Fault::new(FaultKind::Other, cause, NEW_LEDGER));
        }
        Ok((sharing, link))
    }

    async fn link(self: &Arc<Self>, destination: &FormatName) -> Result<LedgerLink, Fault> {
        let name = &self.name;
        let route = &self.route.config.name;
        let reader = self.connector.stream_tail(route, name).await;
        let reader = reader.map_err(|error| crate::config::unopened_ledger(name, broker_fault(&error)))?;
        let outlet = self.connector.outlet(OutletOptions { route: route.clone(), max_in_flight: 8 }).await;
        let destination = self.connections.wait_until_reachable(destination, |fault| self.fail(fault)).await;
        self.machines.add(destination);
        let acknowledgments = mpsc::channel(MAX_ACKNOWLEDGMENTS);
        let interest = Interest::FinalAcksExcept(self.connections.own);
        let subscription =
            self.ack_receiver.takeovers.subscribe(self.machines.clone(), interest, acknowledgments.0.clone());
        let mut given_up = self.route.sharing.given_up.subscribe();
        given_up.mark_changed();
        Ok(LedgerLink {
            client: Arc::clone(self),
            reader,
            outlet,
            confirms: FuturesUnordered::new(),
            takeover: None,
            acknowledgments,
            verdicts: Vec::new(),
            given_up,
            destination,
            _subscription: subscription,
        })
    }

    async fn in_time<T>(&self, reading: impl Future<Output = T>) -> Result<T, Fault> {
        tokio::select! {
            biased;
            read = reading => Ok(read),
            () = self.services.clock.sleep(LEDGER_TIMEOUT) => Err(Fault::new(
                FaultKind::Other,
                format!("the shared ledger {:?} takes no entries", self.name),
                "the broker may have a resource alarm, or most of the stream's nodes may be down",
            )),
        }
    }

    async fn next_entry(
        &self,
        reader: &mut dyn StreamReader,
        confirms: &mut FuturesUnordered<Settlement>,
    ) -> Result<Bytes, Fault> {
        loop {
            tokio::select! {
                biased;
                Some(confirm) = confirms.next() => {
                    confirm.map_err(|error| {
                        // The connector's remedies are for the address of a route.
                        let fault = Fault::plain(error.fault().kind(), error.to_string());
                        fault.within(&format!("cannot write to the shared ledger {:?}", self.name))
                    })?;
                }
                entry = reader.next() => return entry.map_err(|error| self.unreadable(&error)),
            }
        }
    }

    fn unreadable(&self, error: &InletError) -> Fault {
        broker_fault(error).within(&format!("cannot read the shared ledger {:?}", self.name))
    }

    fn fail(&self, fault: Fault) {
        self.services.states.fail(&self.route.config.name, fault, self.services.clock.unix_now());
    }
}
