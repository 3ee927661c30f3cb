//! Resends messages in the name of the bridge that has recorded them in the shared ledger. They are not stored: the broker
//! keeps them until the destination has acknowledged them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;

use super::ConsumerTask;
use super::preparation::{Packet, PreparedPacket};
use crate::bridge::acks::takeovers::TakenAck;
use crate::bridge::amqp_in::consumer::{Event, SharingEvent, TranslationJob};
use crate::bridge::peers::addressing::addressed;
use crate::bridge::peers::connections::Connections;
use crate::bridge::queues::outgoing::inbox::Acknowledgment;
use crate::mqqb::Moment;
use crate::mqqb::sequence::SequencePosition;
use crate::mqqb::wire::{FormatName, Guid, MessageId, TxSequenceId};
use crate::net::{SendRequest, SessionHandle, SettlementHandle};

/// A destination that has accepted the bridge's own session, and closes that of a takeover within this time, rejects it.
const REJECTION_TIME: Duration = Duration::from_secs(5);
/// Each attempt counts against the delivery limit of a quorum queue.
const MAX_REJECTIONS: u32 = 4;

pub(super) struct TakeoverSession {
    bridge: Guid,
    session: SessionHandle,
    opened_at: Moment,
    acknowledgments: mpsc::Receiver<TakenAck>,
    /// Negative final acknowledgments stay with the destination until the shared ledger shows them.
    refusals: Vec<SettlementHandle>,
    last_packet: Bytes,
    /// The session must not outlast the takeover: the destination would go on sending the former bridge's
    /// acknowledgments on it.
    _connections: Connections,
}

impl TakeoverSession {
    pub(super) fn settle_refusals(&mut self) {
        self.refusals.drain(..).for_each(SettlementHandle::rejected);
    }
}

impl Drop for TakeoverSession {
    /// An order acknowledgment that is left unsettled would close the session that it came on.
    fn drop(&mut self) {
        self.acknowledgments.close();
        while let Ok((acknowledgment, verdict)) = self.acknowledgments.try_recv() {
            if let (Acknowledgment::Order { .. }, Some(verdict)) = (acknowledgment, verdict) {
                verdict.rejected();
            }
        }
    }
}

impl ConsumerTask {
    /// The error is the event that the failure has caused.
    pub(super) async fn resend(
        &self,
        takeover: &mut Option<TakeoverSession>,
        job: Box<TranslationJob>,
        id: MessageId,
        position: SequencePosition,
    ) -> Result<(), Event<Packet>> {
        let failed = |reason| Event::Sharing(SharingEvent::TakeoverFailed(id.source, reason));
        let PreparedPacket { message, packet, destination, .. } =
            match self.translate_as(&job.message, Some(job.number), id).await {
                Ok(prepared) => prepared,
                Err(why) if why.is_waited_for(&self.route.config.to.queue) => return Err(Event::ResendDeferred(job)),
                Err(why) => return Err(failed(why.into_reason())),
            };
        let open = match takeover {
            Some(open) => open,
            None => takeover.insert(self.open_takeover(&destination, id.source, position.id).await?),
        };
        open.last_packet = addressed(&packet, &message, Some(position), &open.session, &destination)
            .map_err(|malformed| failed(malformed.to_string()))?;
        self.route.counters.duplicate();
        tracing::debug!(
            event = "delivery_repeated", route = %self.route.config.name, foreign_id = job.message.message_id.as_deref(),
            "a delivery that another bridge had recorded is resent in its name"
        );
        self.repeat(takeover).await
    }

    /// Sends the last packet.
    pub(super) async fn repeat(&self, takeover: &mut Option<TakeoverSession>) -> Result<(), Event<Packet>> {
        let Some(open) = takeover else { return Ok(()) };
        // Only the order acknowledgment counts.
        let (packet, acknowledged) = (open.last_packet.clone(), mpsc::unbounded_channel().0);
        match open.session.send(SendRequest { token: 0, packet, recoverable: true, alone: false, acknowledged }).await {
            Ok(()) => Ok(()),
            Err(_) => Err(self.on_takeover_closed(takeover)),
        }
    }

    /// Waits for the next event of a takeover. Never resolves without one. Cancel safe.
    pub(super) async fn takeover_event(&self, takeover: &mut Option<TakeoverSession>) -> Event<Packet> {
        let Some(open) = takeover else { return std::future::pending().await };
        tokio::select! {
            biased;
            Some((acknowledgment, verdict)) = open.acknowledgments.recv() => Event::Sharing(match acknowledgment {
                Acknowledgment::Order { id, number } => {
                    verdict.into_iter().for_each(SettlementHandle::rejected);
                    SharingEvent::OrderAck(id, number)
                }
                Acknowledgment::Final { body, .. } => {
                    open.refusals.extend(verdict);
                    SharingEvent::Refused(body.message)
                }
            }),
            () = open.session.closed() => self.on_takeover_closed(takeover),
        }
    }

    pub(super) fn end_takeover(&self, takeover: &mut Option<TakeoverSession>) {
        *takeover = None;
        self.rejected_takeovers.store(0, Ordering::Relaxed);
    }

    async fn open_takeover(
        &self,
        destination: &FormatName,
        bridge: Guid,
        sequence: TxSequenceId,
    ) -> Result<TakeoverSession, Event<Packet>> {
        let key = self.connections.locator.session_key(destination);
        self.connections.open(&key, destination).await.map_err(|unreachable| Event::Unreachable(unreachable.reason))?;
        let connections = self.connections.for_queue_manager(bridge);
        let session =
            connections.open(&key, destination).await.map_err(|error| self.on_rejection(bridge, &error.reason))?;
        let is_own = bridge == self.connections.own;
        let acknowledgments = self.takeovers.subscribe(session.peer().queue_manager, sequence, is_own);
        let (opened_at, last_packet) = (self.services.clock.now(), Bytes::new());
        Ok(TakeoverSession {
            bridge,
            session,
            opened_at,
            acknowledgments,
            refusals: Vec::new(),
            last_packet,
            _connections: connections,
        })
    }

    fn on_takeover_closed(&self, takeover: &mut Option<TakeoverSession>) -> Event<Packet> {
        match takeover.take() {
            Some(closed) if self.services.clock.now() < closed.opened_at + REJECTION_TIME => {
                self.on_rejection(closed.bridge, &closed.session.reason())
            }
            closed => interrupted(&closed.map(|closed| closed.session.reason()).unwrap_or_default()),
        }
    }

    fn on_rejection(&self, bridge: Guid, reason: &str) -> Event<Packet> {
        if self.rejected_takeovers.fetch_add(1, Ordering::Relaxed) < MAX_REJECTIONS {
            return interrupted(reason);
        }
        let reason = format!("the destination does not accept a session in the name of that bridge: {reason}");
        Event::Sharing(SharingEvent::TakeoverFailed(bridge, reason))
    }
}

fn interrupted(reason: &str) -> Event<Packet> {
    Event::ChannelLost(format!("the messages of another bridge could not be resent yet: {reason}"))
}
